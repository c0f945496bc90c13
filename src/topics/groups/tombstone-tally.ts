import { OffsetRanges } from "../records/offset-ranges.ts";

/** Beyond this number of separate runs of tombstones, a count that ends among the older ones is an estimate. */
const RANGES_MAX = 1_024;

/**
 * The tombstones that the leader has found ahead of a consumer group that skips them (`delivery/skipped-tombstones.ts`). It is
 * not replicated, so no command may depend on it.
 */
export class TombstoneTally {
  /** The records from the last position up to this offset have been read. */
  end = 0;
  #start = 0;
  offsets = new OffsetRanges(RANGES_MAX);

  /** Forgets what lies before the position, and everything if the position has left the part that was read. */
  follow(position: number): void {
    if (position < this.#start || position > this.end) {
      this.offsets = new OffsetRanges(RANGES_MAX);
      this.end = position;
    }
    this.#start = position;
    this.offsets.trim(position);
  }

  /** Whether all records in [from, end) have been read. */
  covers(from: number, end: number): boolean {
    return from >= end || (this.#start <= from && end <= this.end);
  }
}
