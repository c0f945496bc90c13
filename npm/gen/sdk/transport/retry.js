// Generated from src/sdk/transport/retry.ts by "npm run generate -- code". Do not edit.
import { Backoff } from "../../base/backoff.js";
import { pause } from "../../base/pause.js";
import { warningOnce } from "../../base/warnings.js";
import { toReport } from "../log-error.js";
/**
 * Makes a call until it succeeds, with backoff.
 * @param timeoutMs no attempt begins after this time @param mayRetry decides about each retryable error
 * @throws the last error, or the signal's reason
 */
export async function withRetries({ clock, random, failureOf }, timeoutMs, signal, mayRetry, call) {
    const endMs = clock.monotonicMs() + timeoutMs;
    const backoff = new Backoff(random);
    let reported;
    for (;;) {
        try {
            return await call();
        }
        catch (thrown) {
            const error = failureOf(thrown);
            reported = toReport(error, reported);
            const last = reported === error ? thrown : reported;
            if (!error.isRetryable || !mayRetry(error))
                throw last;
            const delayMs = backoff.nextDelayMs();
            if (clock.monotonicMs() + delayMs > endMs)
                throw last;
            await pause(clock, delayMs, signal);
        }
    }
}
const warnOnce = /* @__PURE__ */ warningOnce();
/** Workers and followers retry indefinitely, so a limit would otherwise stall them silently. */
export function warnOfLimit({ reason, message }) {
    if (reason === "RATE_LIMITED" || reason === "GROUP_MEMBERS_FULL")
        warnOnce(`a worker or a read is retrying after ${reason}. `, message);
}
