/** A partition remembers this many. */
const HOLDS_MAX = 64;

/** The time during which a transaction kept readers from the records at `firstOffset` and above. */
interface Hold {
  readonly firstOffset: number;
  readonly beginUs: number;
  readonly endUs: number;
}

/**
 * Where transactions that have ended held up readers, for a reader that reaches the partition late. It is in no snapshot,
 * so it differs between replicas, and applying a command must never depend on it.
 */
export class RecentHolds {
  readonly #holds: Hold[] = [];

  /** Beyond the limit, it forgets the hold that is shortest for its age. An outage, which makes readers late, makes holds long. */
  add(hold: Hold): void {
    const holds = this.#holds;
    if (holds.push(hold) <= HOLDS_MAX) return;
    const weightOf = ({ beginUs, endUs }: Hold) =>
      (endUs - beginUs + 1) / (Math.abs(hold.endUs - endUs) + 1);
    const least = holds.reduce((one, other) => (weightOf(other) < weightOf(one) ? other : one));
    holds.splice(holds.indexOf(least), 1);
  }

  /** The lowest offset that was held at or after this time; Infinity if none was. */
  firstOffsetSince(timeUs: number): number {
    const since = this.#holds.filter(({ endUs }) => endUs >= timeUs);
    return Math.min(...since.map(({ firstOffset }) => firstOffset));
  }
}
