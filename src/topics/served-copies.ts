/*
 * The copies that other replicas read from this one, and how long they may delay its maintenance (ADR 28).
 *
 * A replica that has installed a snapshot applies the entries after it. Their conditions may look back on records that a
 * later compaction or erasure removes, so the copy must read the files as they were before such a removal.
 *
 * | the removal is planned | what happens |
 * | --- | --- |
 * | before the snapshot | It is part of the snapshot's state, so the copy may lack these records. |
 * | between the snapshot and its copy | The copy is refused, and the leader sends a newer snapshot. It plans nothing until that copy begins. |
 * | during the copy | The copy reads the old files, which are kept for it. If it is slow, it is ended, and continues with a newer snapshot. |
 */

import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import type { StoredFrames } from "../storage/frame-run.ts";
import type { Log } from "../storage/log.ts";
import { endOfFrames } from "../storage/peer-frames.ts";

/** The longest time for which copies delay a plan, or the deletion of files. */
export const COPY_WAIT_MS_MAX = 30_000;

type Pieces = AsyncGenerator<StoredFrames, void, void>;

/** The next offsets of the snapshots that one replica was sent. Its request names a snapshot only by that offset. */
interface Offers {
  first: number;
  last: number;
  /** The snapshots up to this one are older than a removal. */
  outdated: number;
  /** Since when requests for `first` have been refused. An idle topic gives several snapshots the same offset. */
  refusedSinceMs?: number | undefined;
}

interface OpenCopy {
  readonly pieces: Pieces;
  readonly endOffset: number;
  nextOffset: number;
  /** Since when files have been kept for it. */
  keptSinceMs: number | undefined;
  isEnded: boolean;
}

export class ServedCopies {
  readonly #log: Pick<Log, "isRemovalWaiting">;
  readonly #clock: Clock;
  /** By replica ID, until the copy for the last snapshot is requested. */
  readonly #offers = new Map<number, Offers>();
  readonly #open = new Set<OpenCopy>();
  /** The last entry that has planned a removal. */
  #plannedIndex = 0;
  /** Only the next plan resets it, so refusals cannot extend the wait. */
  #hold: { readonly untilMs: number; readonly replicaIds: Set<number> } | undefined;

  constructor(log: Pick<Log, "isRemovalWaiting">, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  /** True while no removal may be planned, so that a replica whose copy was refused can begin the next one. */
  get holdsPlans(): boolean {
    const hold = this.#hold;
    if (hold === undefined) return false;
    return hold.replicaIds.size > 0 && this.#clock.monotonicMs() < hold.untilMs;
  }

  /** A snapshot of the entries up to `index` was sent to that replica. */
  offered(replicaId: number, index: number, nextOffset: number): void {
    const known = this.#offers.get(replicaId);
    // Once it was refused its only offset, the replica's next request for that offset is for this snapshot.
    const isAnswered = known?.refusedSinceMs !== undefined && known.first === nextOffset;
    const offers = (isAnswered ? undefined : known) ?? { first: nextOffset, last: 0, outdated: -1 };
    offers.first = Math.min(offers.first, nextOffset);
    offers.last = nextOffset;
    if (index < this.#plannedIndex) offers.outdated = nextOffset;
    this.#offers.set(replicaId, offers);
  }

  /** The state now allows more records to be removed. @param index of the entry that has planned it, if that is known */
  removalPlanned(index = this.#plannedIndex): void {
    this.#plannedIndex = index;
    this.#hold = undefined;
    for (const offers of this.#offers.values()) offers.outdated = offers.last;
  }

  /**
   * Passes on the `pieces` of a range that another replica has requested.
   * @throws DRAINING if the replica needs a newer snapshot
   */
  async *serve(
    replicaId: number,
    { firstOffset, endOffset }: { readonly firstOffset: number; readonly endOffset: number },
    pieces: Pieces,
  ): Pieces {
    this.#admit(replicaId, endOffset);
    const copy: OpenCopy = {
      pieces,
      endOffset,
      nextOffset: firstOffset,
      keptSinceMs: undefined,
      isEnded: false,
    };
    this.#open.add(copy);
    try {
      for await (const piece of pieces) {
        copy.nextOffset = endOfFrames(piece);
        yield piece;
      }
    } finally {
      this.#open.delete(copy);
    }
    if (copy.isEnded) throw needsNewerSnapshot("its files were compacted or trimmed");
  }

  /** Ends the copies for which files have been kept too long. Their replicas keep what they have received. */
  async endSlow(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    for (const copy of this.#open) {
      const isKept = this.#log.isRemovalWaiting(copy.nextOffset, copy.endOffset);
      copy.keptSinceMs = isKept ? (copy.keptSinceMs ?? nowMs) : undefined;
      if (nowMs - (copy.keptSinceMs ?? nowMs) < COPY_WAIT_MS_MAX) continue;
      copy.isEnded = true;
      this.#open.delete(copy);
      // This releases the files even if the replica never reads again.
      await copy.pieces.return();
    }
  }

  /** Repairs and comparisons request ranges too. A refusal does not last, so a request that is mistaken for a copy succeeds later. */
  #admit(replicaId: number, endOffset: number): void {
    const offers = this.#offers.get(replicaId);
    if (offers === undefined || endOffset < offers.first || endOffset > offers.last) return;
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = (endOffset === offers.first ? offers.refusedSinceMs : undefined) ?? nowMs;
    if (endOffset > offers.outdated || nowMs - sinceMs >= COPY_WAIT_MS_MAX) {
      if (endOffset === offers.last) this.#offers.delete(replicaId);
      offers.first = endOffset + 1;
      offers.refusedSinceMs = undefined;
      this.#hold?.replicaIds.delete(replicaId);
      return;
    }
    offers.first = endOffset;
    offers.refusedSinceMs = sinceMs;
    this.#hold ??= { untilMs: nowMs + COPY_WAIT_MS_MAX, replicaIds: new Set() };
    this.#hold.replicaIds.add(replicaId);
    throw needsNewerSnapshot("a compaction was planned after its snapshot");
  }
}

function needsNewerSnapshot(why: string): ProglogError {
  return new ProglogError("DRAINING", `The copy continues with a newer snapshot, because ${why}`);
}
