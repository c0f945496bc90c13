import { KIB, MIB } from "../../../base/units.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import { ownerOf } from "../../admission/request-memory.ts";
import type { RequestContext } from "../../context.ts";
import { STREAM_BYTES_MAX } from "../../limits.ts";

/** The objects with which a tail follows one partition. */
const FEED_BYTES = 1.5 * KIB;

/** The room for pages that a tail always has, for each partition. */
const OWN_PAGE_BYTES = KIB / 2;

/** The most that a tail borrows while it has a backlog. */
const BORROWED_BYTES_MAX = 64 * MIB;

const PAGE_BYTES_MIN = 4 * KIB;

/** The arrays of a run have this many bytes for each record. */
const PLACE_BYTES = 24;

/** A page may take this part of a partition's room as stored. The rest is for its arrays. */
const STORED_PART = 0.75;

/**
 * The memory of a tail for its partitions, and for the records that wait for their turn in the merge. Such pages only save
 * reads: one that does not fit is dropped and read again later. So the tail never waits for this memory.
 */
export class PageMemory {
  readonly #context: RequestContext;
  readonly #partitionCount: number;
  #heldBytes = 0;
  #borrowedBytes = 0;
  #giveBack: (() => void) | undefined;

  /** @throws RATE_LIMITED */
  constructor(context: RequestContext, partitionCount: number) {
    const refusal = context.retain(partitionCount * (FEED_BYTES + OWN_PAGE_BYTES));
    if (refusal !== undefined) throw refusal;
    this.#context = context;
    this.#partitionCount = partitionCount;
  }

  get #bytesMax(): number {
    return this.#partitionCount * OWN_PAGE_BYTES + this.#borrowedBytes;
  }

  /** The size of a read with which the pages of so many partitions fit. */
  pageBytes(feedCount: number): number {
    this.#borrow();
    const bytes = Math.floor((STORED_PART * this.#bytesMax) / feedCount);
    return Math.min(STREAM_BYTES_MAX, Math.max(PAGE_BYTES_MIN, bytes));
  }

  /** Takes as much room for a backlog as the server can spare. */
  #borrow(): void {
    const { access, budgets } = this.#context;
    let bytes = Math.min(BORROWED_BYTES_MAX, this.#partitionCount * STREAM_BYTES_MAX);
    for (; this.#giveBack === undefined && bytes >= STREAM_BYTES_MAX; bytes /= 2) {
      this.#giveBack = budgets.account?.addOptional(bytes, ownerOf(access));
      if (this.#giveBack !== undefined) this.#borrowedBytes = bytes;
    }
  }

  /** Call it when no page is kept. */
  giveBack(): void {
    this.#giveBack?.();
    this.#giveBack = undefined;
    this.#borrowedBytes = 0;
  }

  /** @returns the bytes to {@link release} later; 0 if the page does not fit */
  keep(run: RecordRun): number {
    const size = memoryOf(run);
    if (this.#heldBytes + size > this.#bytesMax) this.#borrow();
    if (this.#heldBytes + size > this.#bytesMax) return 0;
    this.#heldBytes += size;
    return size;
  }

  release(size: number): void {
    this.#heldBytes -= size;
  }

  close(): void {
    this.giveBack();
    this.#context.free(this.#partitionCount * (FEED_BYTES + OWN_PAGE_BYTES));
  }
}

export function memoryOf({ bytes, starts }: RecordRun): number {
  return bytes.length + PLACE_BYTES * starts.length;
}
