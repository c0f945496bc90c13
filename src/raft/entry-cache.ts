import { EMPTY_BYTES } from "../base/bytes.ts";
import { assert } from "../base/errors.ts";
import { ENTRY_NO_OP, type LogEntry } from "./entries.ts";

const NOTHING: readonly never[] = [];

/** The most applied entries that are kept. Only payloads are counted in bytes, and a small entry takes several times as much. */
const KEPT_ENTRIES_MAX = 256;

/** Bytes that the caches of all partitions of a node hold together. */
export interface EntryCacheBudget {
  readonly bytesMax: number;
  bytes: number;
}

/** The end of a log in memory: without gaps up to the last entry, durable or not. */
export class EntryCache<B> {
  readonly #budget: EntryCacheBudget;
  readonly #bytesMax: number;
  /** In the order of their indexes. Those before `#head` were dropped. */
  #entries: LogEntry<B>[] = [];
  #head = 0;
  /** The entries up to this index no longer refer to their proposals. */
  #settledIndex = 0;
  /** The memory of all payloads here. */
  bytes = 0;

  constructor(budget: EntryCacheBudget, bytesMax: number) {
    this.#budget = budget;
    this.#bytesMax = bytesMax;
  }

  /** True when too much is in memory: payloads that the journal has should be dropped. */
  get isOver(): boolean {
    return this.bytes > this.#bytesMax || this.#budget.bytes > this.#budget.bytesMax;
  }

  get isEmpty(): boolean {
    return this.#head === this.#entries.length;
  }

  /** Undefined when there is none. */
  get lastIndex(): number | undefined {
    return this.isEmpty ? undefined : this.#entries.at(-1)?.index;
  }

  at(index: number): LogEntry<B> | undefined {
    const first = this.#entries[this.#head];
    if (first === undefined || index < first.index) return undefined;
    return this.#entries[this.#head + index - first.index];
  }

  /** Adds an entry, whose index must follow the last one. */
  add(entry: LogEntry<B>): void {
    const last = this.isEmpty ? undefined : this.#entries.at(-1);
    assert(last === undefined || entry.index === last.index + 1, "The cache of a log has a gap");
    this.#entries.push(entry);
    this.#count(heldBytes(entry));
  }

  /** Drops `index` and all above it. @returns them */
  cutFrom(index: number): readonly LogEntry<B>[] {
    const first = this.#entries[this.#head];
    if (first === undefined || index >= first.index + this.#entries.length - this.#head) {
      return NOTHING;
    }
    const dropped = this.#entries.splice(this.#head + Math.max(0, index - first.index));
    for (const entry of dropped) this.#count(-heldBytes(entry));
    return dropped;
  }

  /** Drops `index` and all below it. */
  dropThrough(index: number): void {
    for (let entry = this.#entries[this.#head]; entry !== undefined && entry.index <= index;) {
      this.#count(-heldBytes(entry));
      // The list keeps its front for a while.
      entry.payload = undefined;
      entry.buffer?.release();
      this.#head += 1;
      entry = this.#entries[this.#head];
    }
    if (this.#head * 2 < this.#entries.length || this.#head === 0) return;
    if (this.isEmpty) this.#entries.length = 0;
    else this.#entries = this.#entries.slice(this.#head);
    this.#head = 0;
  }

  /** Drops applied entries, except the last ones of up to `keptBytes`, which slow replicas may need. */
  dropApplied(appliedIndex: number, keptBytes: number): void {
    const first = this.#entries[this.#head];
    if (first === undefined || first.index > appliedIndex) return;
    if (keptBytes === 0) {
      this.dropThrough(appliedIndex);
      return;
    }
    this.#releaseProposals(first.index, appliedIndex);
    this.dropThrough(appliedIndex - KEPT_ENTRIES_MAX);
    for (let entry = this.#entries[this.#head]; entry !== undefined;) {
      if (entry.index > appliedIndex || (this.bytes <= keptBytes && !this.isOver)) return;
      if (this.#entries.length - this.#head <= 1) return;
      this.dropThrough(entry.index);
      entry = this.#entries[this.#head];
    }
  }

  /** A proposal refers to its request and its connection, which no budget counts once it has been answered. */
  #releaseProposals(firstIndex: number, appliedIndex: number): void {
    const from = Math.max(firstIndex, this.#settledIndex + 1);
    for (let index = from; index <= appliedIndex; index += 1) {
      const entry = this.at(index);
      if (entry !== undefined) entry.batch = undefined;
    }
    this.#settledIndex = appliedIndex;
  }

  /** The payload is durable. Drops it if too much is in memory, and no proposal here waits for it. */
  releasePayload(entry: LogEntry<B>): void {
    if (entry.payload === undefined || entry.batch !== undefined || !this.isOver) return;
    // An entry that was cut while it was being written is not counted any more.
    if (this.at(entry.index) !== entry) return;
    this.#count(-heldBytes(entry));
    entry.payload = undefined;
    entry.buffer?.release();
    entry.buffer = undefined;
  }

  /** Makes it an entry without a command or proposals. */
  clearEntry(entry: LogEntry<B>): void {
    this.#count(-heldBytes(entry));
    entry.kind = ENTRY_NO_OP;
    entry.batch = undefined;
    entry.payload = EMPTY_BYTES;
    entry.buffer = undefined;
    entry.crc = undefined;
    entry.payloadBytes = 0;
  }

  #count(bytes: number): void {
    this.bytes += bytes;
    this.#budget.bytes += bytes;
  }
}

/** The memory that an entry's payload keeps in use. */
function heldBytes({ payload, buffer }: LogEntry<unknown>): number {
  return payload === undefined ? 0 : (buffer?.capacity ?? payload.length);
}
