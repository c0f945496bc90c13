// Generated from src/client-core/append/batch-queue.ts by "npm run generate -- code". Do not edit.
/**
 * The unacknowledged batches of one partition, without I/O. Every writer drives this machine with its own transport:
 *
 *     push --> begin --> open, if needsOpening --> take ... --> acknowledge ...
 *                ^                 |                  |
 *                +---- a delay -- failed <------------+
 *                                  +--> giveUp, which returns the outcome of each batch
 *
 * docs/internals/append-rules.md has the rules, and the options in which the writers differ.
 */
import { Backoff } from "../../base/backoff.js";
import { ProducerState } from "./producer-state.js";
/** The window of unacknowledged batches. A server remembers its responses to the last 32 batches of a producer. */
export const WINDOW_BATCHES = 16;
const WINDOW_BYTES = 16 * 2 ** 20;
/** Reasons for which a smaller batch may be appended. */
export const TOO_MUCH = ["BATCH_TOO_LARGE", "REQUEST_TOO_LARGE"];
export class BatchQueue {
    #options;
    #backoff;
    /** Oldest first. `producer` names them by their index here. */
    #batches = [];
    #byteCount = 0;
    /** How many of them the current attempt has taken. Invariant: #sentCount <= #batches.length. */
    #sentCount = 0;
    #windowBatches = WINDOW_BATCHES;
    #isOutdated = false;
    #beganMs = 0;
    #failingSinceMs;
    constructor(options) {
        this.#options = options;
        this.producer = new ProducerState(options.kind);
        this.#backoff = new Backoff(options.random);
    }
    get batches() {
        return this.#batches;
    }
    get sentCount() {
        return this.#sentCount;
    }
    /** How many batches an attempt may have in flight. */
    get windowBatches() {
        return this.#windowBatches;
    }
    get needsOpening() {
        return this.#options.hasProducer ? !this.producer.isOpen : this.#isOutdated;
    }
    /** One batch always fits. The size of the window is unknown until the producer is open. */
    get hasRoom() {
        const { length } = this.#batches;
        const isFull = length >= this.#windowBatches || this.#byteCount >= WINDOW_BYTES;
        return length === 0 || !(isFull || this.needsOpening);
    }
    push(batch) {
        this.#batches.push(batch);
        this.#byteCount += batch.bytes.length;
    }
    /** Removes all batches, so that their records can be pushed in another form. None of them may have been appended. */
    takeBack() {
        this.#sentCount = 0;
        this.#byteCount = 0;
        return this.#batches.splice(0);
    }
    /** Begins an attempt, which sends the batches from the oldest one on. */
    begin(nowMs) {
        this.#beganMs = nowMs;
        if (!this.needsOpening)
            this.#sentCount = 0;
    }
    /** Numbers the batches from 0. @param inFlightMax the server's limit for the producer */
    open(producer, inFlightMax = WINDOW_BATCHES) {
        if (producer !== undefined)
            this.producer.open(producer);
        this.#windowBatches = Math.min(WINDOW_BATCHES, inFlightMax);
        this.#isOutdated = false;
        this.#sentCount = 0;
    }
    /** Returns the next batch of this attempt, which must exist. */
    take() {
        const index = this.#sentCount++;
        return [this.#batches[index], this.producer.stamp(index)];
    }
    /** Removes the oldest batch, which the server has acknowledged. */
    acknowledge() {
        const batch = this.#batches.shift();
        if (batch === undefined)
            return undefined;
        this.producer.acknowledge();
        this.#sentCount -= 1;
        this.#byteCount -= batch.bytes.length;
        this.#resetRetries();
        return batch;
    }
    /** Ends an attempt without a verdict on the batches that it has taken. */
    lost() {
        if (!this.needsOpening)
            this.producer.markUnknown(0, this.#sentCount);
    }
    /**
     * Ends an attempt that has failed, either to open the producer or to send.
     * @param endMs the deadline of the oldest batch
     * @returns when to begin the next attempt, or undefined if the writer has to {@link giveUp}
     */
    failed(failure, nowMs, endMs = Number.POSITIVE_INFINITY) {
        const { retryMs = Number.POSITIVE_INFINITY } = this.#options;
        // Opening waits for a leader, and that time counts.
        this.#failingSinceMs ??= this.needsOpening ? this.#beganMs : nowMs;
        const reopens = this.producer.needsReopening(failure);
        if (reopens)
            this.#isOutdated = true;
        else if (failure.mayBeDone)
            this.lost();
        else
            this.#markBehind(failure);
        // A batch without a stamp may be sent again only if none can have been appended.
        const mayRetry = this.producer.callFailed(failure, this.#sentCount) &&
            (this.producer.isOpen || this.producer.canRenumber);
        const delayMs = this.#backoff.nextDelayMs();
        const isLate = nowMs + delayMs > endMs || nowMs - this.#failingSinceMs > retryMs;
        return mayRetry && !isLate ? { delayMs, reopens } : undefined;
    }
    /**
     * Removes all batches after the last failure. Only the `unknown` ones may have been appended.
     * @returns also the batch that a stream has `refused`, and as `missing` the others that the last attempt has sent
     */
    giveUp(failure) {
        const { producer } = this;
        if (isNeverStored(failure))
            producer.fence();
        else
            this.#markBehind(failure);
        const sentCount = this.#sentCount;
        const batches = this.takeBack();
        const isUnknown = batches.map((_, index) => producer.mayBeAppended(index));
        // Earlier attempts had the same records. Any other refusal says nothing about those attempts.
        const isInvalid = "recordNumber" in failure.metadata || TOO_MUCH.includes(failure.reason);
        isUnknown[0] = producer.giveUp(failure) && !(isRefusal(failure) && isInvalid);
        if (!producer.canRenumber)
            producer.fence();
        const refused = isRefusal(failure) && !isUnknown[0] ? batches.slice(0, 1) : [];
        const unknown = batches.filter((_, index) => isUnknown[index]);
        const sent = batches.slice(refused.length, sentCount);
        this.#resetRetries();
        return { refused, unknown, missing: sent.filter((batch) => !unknown.includes(batch)) };
    }
    /** A server that refuses the oldest batch of a stream may still append those behind it, unless the topic has grown. */
    #markBehind(failure) {
        if (isRefusal(failure) && !("grownFrom" in failure.metadata))
            this.producer.markUnknown(1, this.#sentCount);
    }
    #resetRetries() {
        this.#backoff.reset();
        this.#failingSinceMs = undefined;
    }
}
/**
 * True if a topic that has grown has found that no attempt has appended the oldest batch. None can have appended a later batch
 * either, whose sequence number is higher.
 */
function isNeverStored({ metadata, mayBeDone }) {
    return metadata["stored"] === "no" && !mayBeDone;
}
/** True when the server has refused one batch of a stream, and not only ended the stream at one. */
export function isRefusal({ metadata, mayBeDone }) {
    return "batchNumber" in metadata && !mayBeDone;
}
