// Generated from src/sdk/append/batch-sender.ts by "npm run generate -- code". Do not edit.
import { ByteWriter, concat } from "../../base/bytes.js";
import { pause } from "../../base/pause.js";
import { BatchQueue } from "../../client-core/append/batch-queue.js";
import { encodeRequestHead } from "../../client-core/produce-request.js";
import { randomId } from "../../client-core/random.js";
import { numberIn, splitFields } from "../../client-core/wire.js";
import { LogError, toReport, withMore } from "../log-error.js";
/** Drives the {@link BatchQueue} of one topic or partition with unary calls, for callers that take turns. */
export class BatchSender {
    /** Makes each call. */
    supervise = (call, endMs) => call(endMs);
    #id;
    /** The append time of the last batch of this epoch. */
    #timeUs = 0;
    #last = Promise.resolve();
    #waitingCount = 0;
    /** Why the last attempt failed, if a retry may succeed. */
    #failure;
    /**
     * @param topic is referred to, and so not forgotten, as long as a batch is in flight
     * @param timeoutMs how long a batch may take, including the wait for its turn
     * @param id of a producer that is shared with others; default: a random one
     */
    constructor(calls, topic, timeoutMs, id) {
        this.calls = calls;
        this.topic = topic;
        this.timeoutMs = timeoutMs;
        this.#id = id ?? randomId();
        const kind = id === undefined ? "private" : "shared";
        this.queue = new BatchQueue({ kind, random: calls.random, hasProducer: true });
        this.producer = this.queue.producer;
    }
    get isIdle() {
        return this.#waitingCount === 0;
    }
    get isFailing() {
        return this.#failure !== undefined;
    }
    /** The deadline of an operation that begins now, in monotonic time. */
    deadlineMs() {
        return this.calls.clock.monotonicMs() + this.timeoutMs;
    }
    /** The error of a batch whose deadline passed before it was sent: that of the batches before it, if they failed. */
    expired() {
        const message = `Cannot append: the record was not sent within ${this.timeoutMs} ms (timeoutMs)`;
        const error = this.#failure ?? this.calls.timeoutError(message);
        return withMore(error, { mayBeDone: false });
    }
    async whenIdle() {
        while (!this.isIdle)
            await this.#last;
    }
    /** Starts a new epoch, so that the server refuses batches with this ID that are still in flight. @throws {LogError} */
    fence(endMs) {
        return this.inTurn(() => {
            this.producer.fence();
            return this.begin(endMs ?? this.deadlineMs());
        }).catch((thrown) => {
            throw this.calls.failureOf(thrown);
        });
    }
    /** Takes its turn after the batches before, and fails at `endMs` at the latest. @throws {LogError} */
    send(records, conditions = {}, endMs = this.deadlineMs()) {
        const { clock } = this.calls;
        return new Promise((resolve, reject) => {
            let isExpired = false;
            const cancel = clock.schedule(Math.max(0, endMs - clock.monotonicMs()), () => {
                isExpired = true;
                reject(this.expired());
            });
            this.inTurn(async () => {
                cancel();
                if (isExpired || clock.monotonicMs() >= endMs)
                    throw this.expired();
                this.queue.push({ bytes: records, conditions });
                return await this.deliver(endMs);
            }).then(resolve, reject);
        });
    }
    /** Runs `work` after all earlier work has finished. The methods below may be called only from such work. */
    inTurn(work) {
        this.#waitingCount += 1;
        const done = this.#last.then(work);
        this.#last = done
            .catch(() => { })
            .then(() => {
            this.#waitingCount -= 1;
        });
        return done;
    }
    /** Sends the oldest batch until it is appended. @throws {LogError} when the queue has given up all of its batches */
    async deliver(endMs = this.deadlineMs()) {
        const { calls, queue } = this;
        let error;
        for (;;) {
            try {
                await this.begin(endMs);
                return this.appended(await this.call("LogService/Produce", concat(this.take()), endMs));
            }
            catch (thrown) {
                error = toReport(calls.failureOf(thrown), error);
                this.#failure = error.isRetryable ? error : undefined;
                const retry = queue.failed(error, calls.clock.monotonicMs(), endMs);
                if (!retry)
                    throw withMore(error, { mayBeDone: queue.giveUp(error).unknown.length > 0 });
                await pause(calls.clock, retry.delayMs);
            }
        }
    }
    /** The two parts of the ProduceRequest for the next batch of this attempt. */
    take() {
        const [{ bytes, conditions = {} }, stamp] = this.queue.take();
        return [encodeRequestHead(this.topic.name, conditions.topicId ?? 0, stamp, conditions), bytes];
    }
    /**
     * Counts the next batch as appended.
     * @param answer the server's, a ProduceResponse
     * @throws PRODUCER_UNKNOWN for a duplicate that is older than the previous batch: below feature level 8, a restored
     *   topic may know the epoch from an earlier topic of that name
     */
    appended(answer) {
        const timeUs = numberIn(answer, /* PRODUCE_RESPONSE_APPEND_TIME_UNIX_US_TAG */ 0x18);
        const isOld = timeUs < this.#timeUs && numberIn(answer, /* PRODUCE_RESPONSE_DUPLICATE_TAG */ 0x28) === 1;
        // Records that repeat an ID have the time of the first one.
        if (isOld &&
            splitFields(answer).every(({ no }) => no !== /* PRODUCE_RESPONSE_DUPLICATE_RECORDS_NUMBER */ 7)) {
            const failed = { code: "failed_precondition", reason: "PRODUCER_UNKNOWN" };
            throw new LogError("Cannot append: the topic was replaced", failed);
        }
        this.#failure = undefined;
        this.#timeUs = timeUs;
        this.queue.acknowledge();
        return {
            firstOffset: numberIn(answer, /* PRODUCE_RESPONSE_FIRST_OFFSET_TAG */ 0x08),
            time: new Date(timeUs / 1_000),
            answer,
        };
    }
    /** Begins an attempt, and opens the producer if necessary. */
    async begin(endMs) {
        this.queue.begin(this.calls.clock.monotonicMs());
        if (!this.queue.needsOpening)
            return;
        const request = new ByteWriter().u8(/* OPEN_PRODUCER_REQUEST_TOPIC_TAG */ 0x0a).text(this.topic.name);
        request.u8(/* OPEN_PRODUCER_REQUEST_PRODUCER_ID_TAG */ 0x12).text(this.#id);
        const answer = await this.call("LogService/OpenProducer", request.finish(), endMs);
        this.queue.open({ id: this.#id, epoch: numberIn(answer, /* OPEN_PRODUCER_RESPONSE_EPOCH_TAG */ 0x08) });
        this.#timeUs = 0;
    }
    call(method, request, endMs) {
        const { calls } = this;
        const call = (byMs) => calls.callOnce(method, request, byMs - calls.clock.monotonicMs());
        return this.supervise(call, endMs);
    }
}
