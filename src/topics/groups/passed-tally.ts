import type { Lane } from "./lane.ts";
import type { LaneView } from "./lanes.ts";

/** A snapshot of where the passed records are, so that they can be counted while the consumer group continues. */
export interface PassedRange {
  readonly startOffset: number;
  readonly endOffset: number;
  /** For each lane that is behind, the offset from which its records count. */
  readonly firstOffsets: Pick<ReadonlyMap<Lane, number>, "get">;
  /** Returns false once a trim or a seek has made the count useless. */
  isValid(): boolean;
  /** Stores the count, corrected for the records that were passed and delivered meanwhile. */
  report(count: number): void;
}

/**
 * One replica's number of the passed records of a consumer group, which is part of its lag. It is not replicated and may
 * differ between replicas, so `GroupState` reports changes to it, and never reads it.
 */
export class PassedTally {
  readonly #lanes: LaneView;
  /** A reset replaces the object. */
  #tally = { count: 0, isKnown: true };

  constructor(lanes: LaneView) {
    this.#lanes = lanes;
  }

  /**
   * It is undefined after a restore, and after retention has removed some passed records, until the leader has counted
   * them in the log (`delivery/passed-counter.ts`).
   */
  get count(): number | undefined {
    const { count, isKnown } = this.#tally;
    // A count in the log omits compacted records, which the leader may still pick afterwards.
    return isKnown && count >= 0 ? count : undefined;
  }

  add(change: number): void {
    this.#tally.count += change;
  }

  /** Notes that the last delivery moved the position past this many hidden or aborted records, which were not passed. */
  skipped(count: number): void {
    if (this.#lanes.hasPassed) this.#tally.count -= count;
  }

  /** Forgets the number. Without lanes that are behind, it is known to be 0. */
  reset(): void {
    this.#tally = { count: 0, isKnown: !this.#lanes.hasPassed };
  }

  /** @param position the consumer group's position, or a lower offset if the count is not reported */
  rangeBelow(position: number): PassedRange {
    const tally = this.#tally;
    const countBefore = tally.count;
    const firstOffsets = new Map<Lane, number>();
    const packed = this.#lanes.packed.lanes.snapshot();
    const get = (lane: Lane) => {
      const next = firstOffsets.get(lane) ?? packed.get(lane)?.next;
      return next === -1 ? undefined : next;
    };
    let startOffset = Math.min(position, this.#lanes.packed.lanes.oldestNext);
    for (const { lane, next } of this.#lanes.behind()) {
      firstOffsets.set(lane, next);
      startOffset = Math.min(startOffset, next);
    }
    return {
      startOffset,
      endOffset: position,
      firstOffsets: { get },
      isValid: () => this.#tally === tally,
      report: (count) => {
        tally.count += count - countBefore;
        tally.isKnown = true;
      },
    };
  }
}
