// Generated from src/sdk/keys/conflict-timeout.ts by "npm run generate -- code". Do not edit.
import { LogError } from "../log-error.js";
/**
 * Ends the retries of one `transact` or `transaction` that an open transaction blocks. Under ordinary contention, each run
 * reads at a later offset, and the retries continue.
 */
export class ConflictTimeout {
    #clock;
    #timeoutMs;
    /** The read offset of each partition's last conflict, and the time of the first conflict with that offset. */
    #last = new Map();
    constructor(clock, timeoutMs) {
        this.#clock = clock;
        this.#timeoutMs = timeoutMs;
    }
    /** @throws {LogError} TRANSACTION_PENDING if the read offset has not advanced within the timeout */
    note(conflict) {
        const { topic = "", unchangedSince: offset = "" } = conflict.metadata;
        const nowMs = this.#clock.monotonicMs();
        const last = this.#last.get(topic);
        if (last?.offset !== offset)
            this.#last.set(topic, { offset, sinceMs: nowMs });
        else if (nowMs - last.sinceMs >= this.#timeoutMs)
            throw new LogError(`Cannot use the keys of topic "${topic}" yet: an open transaction holds up the records from offset ${offset} on; try again`, {
                code: "unavailable",
                reason: "TRANSACTION_PENDING",
                metadata: { topic, stableOffset: offset },
                isRetryable: true,
                cause: conflict,
            });
    }
}
