import type { PickedDelivery, Turn, WaitingMember } from "./picker.ts";

/** While both kinds wait, this many first attempts start for each retry, so retries slow them by at most a half. */
const FIRST_ATTEMPTS_PER_RETRY = 2;

/** Retries, and lanes that are behind, wait for at most this many deliveries in a row that only pass records. */
export const PASSING_DELIVERIES_MAX = 32;

/**
 * Divides what the members and the quota can take between retries and first attempts, so that neither starves the other.
 * Any record that was delivered before counts as a retry: a failed, postponed, released or expired one.
 *
 * Retries go first, and each creates a debt to the first attempts. The next deliveries have only first attempts, until the
 * debt is paid or none can start. The debt is not replicated, so a new leader begins with the retries.
 */
export class Turns {
  #debt = 0;
  #passingCount = 0;
  #hadSuspects = false;

  get next(): Turn {
    if (this.#debt > 0) return "firstAttempts";
    return this.#hadSuspects ? "retries" : "suspects";
  }

  /** Notes a delivery that is proposed. */
  count({ turn, recordCount, retryCount, hasSuspects }: PickedDelivery<WaitingMember>): void {
    const firstCount = recordCount - retryCount;
    this.#debt = Math.max(0, this.#debt + FIRST_ATTEMPTS_PER_RETRY * retryCount - firstCount);
    if (retryCount > 0) this.#hadSuspects = hasSuspects;
    this.#passingCount = turn === "firstAttempts" && recordCount === 0 ? this.#passingCount + 1 : 0;
    if (this.#passingCount >= PASSING_DELIVERIES_MAX) this.cancelDebt();
  }

  /** Notes that no more first attempts can start. */
  cancelDebt(): void {
    this.#debt = 0;
    this.#passingCount = 0;
  }
}
