// Generated from src/base/backoff.ts by "npm run generate -- code". Do not edit.
/** Makes every delay its nominal value, for retries that do not compete with those of other processes. */
export const NO_JITTER = { safeInteger: () => 2 ** 52 };
/** The shortest and the longest nominal delay of the clients. */
const DELAY_MS_MIN = 100;
const DELAY_MS_MAX = 2_000;
/** A delay differs from its nominal value by at most this share, in either direction. */
const JITTER = 0.25;
/**
 * Computes the delays between the attempts of an operation: exponential backoff with jitter.
 *
 *     consecutive failures     1     2     3     4      5   6 or more
 *     nominal delay in ms    100   200   400   800  1,600   2,000
 *
 * Without jitter, clients that lose the same leader would all retry at the same instants. The jitter is symmetric, so
 * that a number of attempts spans the nominal time on average. The caller decides what to retry and when to give up.
 */
export class Backoff {
    #random;
    #delayMsMin;
    #delayMsMax;
    /** The nominal value of the next delay. Invariant: #delayMsMin <= #nominalMs <= #delayMsMax. */
    #nominalMs;
    constructor(random, delayMsMin = DELAY_MS_MIN, delayMsMax = DELAY_MS_MAX) {
        this.#random = random;
        this.#delayMsMin = delayMsMin;
        this.#delayMsMax = delayMsMax;
        this.#nominalMs = delayMsMin;
    }
    /** Counts a failure, and returns how many whole milliseconds to wait before the next attempt. */
    nextDelayMs() {
        const nominalMs = this.#nominalMs;
        this.#nominalMs = Math.min(2 * nominalMs, this.#delayMsMax);
        const deviation = this.#random.safeInteger() / 2 ** 52 - 1; // from -1 to 1
        return Math.round(nominalMs * (1 + JITTER * deviation));
    }
    /** Halves the next delay, which undoes one failure. */
    relax() {
        this.#nominalMs = Math.max(this.#nominalMs / 2, this.#delayMsMin);
    }
    /** Counts a success: the next delay is the shortest one again. */
    reset() {
        this.#nominalMs = this.#delayMsMin;
    }
}
