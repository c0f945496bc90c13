// Generated from src/client-core/append/producer-state.ts by "npm run generate -- code". Do not edit.
/** Reasons for which a condition does not hold. */
export const FAILED_CONDITIONS = [
    "OFFSET_MISMATCH",
    "KEY_CHANGED",
    "CONDITION_EXPIRED",
];
/** The topic does not have the producer's epoch and sequence: it has forgotten them, or another topic has its name. */
export const OUT_OF_STEP = [
    "PRODUCER_UNKNOWN",
    "SEQUENCE_GAP",
    "SEQUENCE_TOO_OLD",
];
/** The reasons for which each kind of producer is reopened. */
const REOPENING_REASONS = {
    /** No other client uses its ID, so only a restored topic can have a higher epoch for it. */
    private: [...OUT_OF_STEP, "PRODUCER_FENCED"],
    /** Another client may open the same ID, and this one must then stay fenced. */
    shared: OUT_OF_STEP,
    /** The command line keeps a stream open, and finds the topic again when it reopens the producer. */
    streaming: ["TOPIC_REPLACED", "PRODUCER_UNKNOWN"],
};
export class ProducerState {
    #reopeningReasons;
    /** This is undefined while the state is closed. */
    #producer;
    /** The sequence number of the oldest unacknowledged batch. */
    #sequence = 0;
    /** The sequence numbers of the batches that may have been appended. Invariant: none is below `#sequence`. */
    #unknown = new Set();
    constructor(kind) {
        this.#reopeningReasons = REOPENING_REASONS[kind];
    }
    get isOpen() {
        return this.#producer !== undefined;
    }
    /** True if the unacknowledged batches may be sent in another epoch: none of them can have been appended. */
    get canRenumber() {
        return this.#unknown.size === 0;
    }
    /** Starts an epoch, in which the unacknowledged batches are numbered from 0. Requires {@link canRenumber}. */
    open(producer) {
        this.#producer = producer;
        this.#sequence = 0;
    }
    /** Ends the epoch, and forgets the batches whose outcome is unknown. The writer must not send those again. */
    fence() {
        this.#producer = undefined;
        this.#unknown.clear();
    }
    /** Returns the stamp of an unacknowledged batch, or undefined while the state is closed. */
    stamp(index) {
        return this.#producer && { ...this.#producer, sequence: this.#sequence + index };
    }
    /** Records that the server has acknowledged the oldest batch. */
    acknowledge() {
        this.#unknown.delete(this.#sequence);
        this.#sequence += 1;
    }
    /** Records that the batches from `start` up to, but not including, `end` were sent and their outcome is unknown. */
    markUnknown(start, end) {
        for (let index = start; index < end; index += 1)
            this.#unknown.add(this.#sequence + index);
    }
    /** True if any attempt to send this batch had an unknown outcome. A later refusal does not change that. */
    mayBeAppended(index) {
        return this.#unknown.has(this.#sequence + index);
    }
    /** True if this failure calls for a new epoch, and the unacknowledged batches can safely be sent in it. */
    needsReopening({ reason, mayBeDone }) {
        return this.#reopeningReasons.includes(reason) && !mayBeDone && this.canRenumber;
    }
    /**
     * Records the failure of a call for the oldest `sentCount` batches, and closes the producer if it has to be reopened.
     * @returns true if another attempt may succeed
     */
    callFailed(failure, sentCount = 1) {
        // If the producer is not open, the failure is that of OpenProducer, and the batch was not sent.
        if (this.isOpen && failure.mayBeDone)
            this.markUnknown(0, sentCount);
        if (!this.needsReopening(failure))
            return failure.isRetryable;
        this.fence();
        return true;
    }
    /** Gives up the oldest batch after its last failure. @returns true if it may have been appended */
    giveUp({ reason }) {
        if (!this.mayBeAppended(0))
            return false;
        this.fence();
        // The server recognizes a retry before it checks conditions, so a failed condition proves that no attempt succeeded.
        return !FAILED_CONDITIONS.includes(reason);
    }
    /**
     * Gives up the oldest batch after a failed call, so that another partition can take its records.
     * @returns false, and changes nothing, if the batch may have been appended
     */
    release({ mayBeDone }) {
        if (!this.canRenumber || (this.isOpen && mayBeDone))
            return false;
        this.fence();
        return true;
    }
}
