// Generated from src/sdk/keys/conflict-timeout.ts by "npm run generate -- code". Do not edit.
import { LogError } from "../log-error.js";
/** Ends the retries of one `transact` or `transaction` when the client's timeout has passed since its first conflict. */
export class ConflictTimeout {
    #clock;
    #timeoutMs;
    #endMs;
    /** The read offset of each partition's last conflict. */
    #offsets = new Map();
    #error;
    constructor(clock, timeoutMs) {
        this.#clock = clock;
        this.#timeoutMs = timeoutMs;
    }
    /** @throws {LogError} after the timeout: TRANSACTION_PENDING if the read offset has not advanced, or else the conflict */
    note(conflict) {
        const { topic = "", unchangedSince: offset = "" } = conflict.metadata;
        const nowMs = this.#clock.monotonicMs();
        this.#endMs ??= nowMs + this.#timeoutMs;
        if (nowMs >= this.#endMs) {
            this.#error ??=
                this.#offsets.get(topic) === offset ? blocked(conflict, topic, offset) : late(conflict);
            throw this.#error;
        }
        this.#offsets.set(topic, offset);
    }
}
function blocked(cause, topic, stableOffset) {
    return new LogError(`Cannot use the keys of topic "${topic}" yet: an open transaction holds up the records from offset ${stableOffset} on; try again`, {
        code: "unavailable",
        reason: "TRANSACTION_PENDING",
        metadata: { topic, stableOffset },
        isRetryable: true,
        cause,
    });
}
function late(cause) {
    const message = `Every attempt until the timeout had a conflict: ${cause.message}`;
    return new LogError(message, { ...cause, isRetryable: true, cause });
}
