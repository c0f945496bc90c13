// Generated from src/base/retries.ts by "npm run generate -- code". Do not edit.
/* The back-off of a consumer group, for the server and for the clients that explain or choose its settings. */
import { DAY_MS } from "./units.js";
/** How long a new consumer group retries a record by default. */
export const RETRY_FOR_MS = DAY_MS;
/** The limit on the exponential back-off between attempts. */
export const RETRY_DELAY_MS_MAX = 600_000;
/** The highest `max_attempts` of a consumer group. */
export const ATTEMPTS_MAX = 10_000;
/** Returns how long a record waits after its failed attempt number `attempt`, which starts at 1. */
export function retryDelayMs(firstDelayMs, attempt) {
    return Math.min(firstDelayMs * 2 ** Math.min(attempt - 1, 20), RETRY_DELAY_MS_MAX);
}
/** Returns the least time from the first failure of a record to its last attempt. */
export function retriesLastMs(firstDelayMs, attemptsMax) {
    let totalMs = 0;
    for (let attempt = 1; attempt < attemptsMax; attempt += 1) {
        totalMs += retryDelayMs(firstDelayMs, attempt);
    }
    return totalMs;
}
/** Returns the least `max_attempts` whose retries last `durationMs`, or undefined if it exceeds {@link ATTEMPTS_MAX}. */
export function attemptsFor(firstDelayMs, durationMs) {
    let totalMs = 0;
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
        if (totalMs >= durationMs)
            return attempt;
        totalMs += retryDelayMs(firstDelayMs, attempt);
    }
    return undefined;
}
