// Generated from src/client-core/outage-log.ts by "npm run generate -- code". Do not edit.
/** A call that fails for less than this, as during an election, is no outage. */
export const LASTING_MS = 3_000;
const REPEAT_MS = 60_000;
/** Reports an outage once a minute, and its end once, however many calls of a worker it affects. */
export class OutageLog {
    #what;
    #warn;
    #warnedMs;
    /** @param what completes "still trying to" */
    constructor(what, warn) {
        this.#what = what;
        this.#warn = warn;
    }
    /** A call that first failed at `sinceMs` has failed again. */
    failed(sinceMs, nowMs, failure) {
        if (this.#warnedMs !== undefined && nowMs - this.#warnedMs < REPEAT_MS)
            return;
        this.#warnedMs = nowMs;
        const seconds = Math.round((nowMs - sinceMs) / 1_000);
        this.#warn(`still trying to ${this.#what} after ${seconds} s: ${failure.message}`, failure);
    }
    /** Such a call has succeeded. */
    ended(sinceMs, nowMs) {
        if (this.#warnedMs === undefined)
            return;
        this.#warnedMs = undefined;
        const seconds = Math.round((nowMs - sinceMs) / 1_000);
        this.#warn(`the outage has ended after ${seconds} s; continuing to ${this.#what}`);
    }
}
