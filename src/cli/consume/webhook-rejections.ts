import { retryDelayMs } from "../../base/retries.ts";

/** From this delay on, a postponed record is exempt from the group's limit on pending records. */
const FIRST_DELAY_MS = 1_000;
const REMEMBERED_MAX = 50_000;

/**
 * Decides whether a rejection, such as status 404, uses one of the record's attempts. Its cause can be the record, but also
 * a wrong URL or a deployment, which must not turn the backlog into dead letters. It counts in two cases:
 *
 * - No other record has been rejected since the last success.
 * - The record was rejected before, and another one has succeeded in between.
 */
export class Rejections {
  /** By idempotency key. A record that another worker has finished stays until it is the oldest. */
  readonly #records = new Map<string, { count: number; successCount: number }>();
  #successCount = 0;
  /** The number of different records that were rejected since the last success. */
  #streak = 0;

  get streak(): number {
    return this.#streak;
  }

  noteSuccess(key: string): void {
    this.#records.delete(key);
    this.#successCount += 1;
    this.#streak = 0;
  }

  /** @returns how long to postpone the record, or undefined if the attempt counts */
  noteRejection(key: string): number | undefined {
    const before = this.#records.get(key);
    const isInStreak = before?.successCount === this.#successCount;
    if (!isInStreak) this.#streak += 1;
    const count = (before?.count ?? 0) + 1;
    this.#records.set(key, { count, successCount: this.#successCount });
    if (this.#records.size > REMEMBERED_MAX) {
      const [oldest = ""] = this.#records.keys();
      this.#records.delete(oldest);
    }
    const counts = this.#streak === 1 || (before !== undefined && !isInStreak);
    return counts ? undefined : retryDelayMs(FIRST_DELAY_MS, count);
  }
}
