// Generated from src/sdk/append/batch-sender.ts by "npm run generate". Do not edit.
import { Backoff } from "../../base/backoff.js";
import { ByteWriter, concat } from "../../base/bytes.js";
import { pause } from "../../base/pause.js";
import { encodeRequestHead } from "../../client-core/produce-request.js";
import { ProducerState } from "../../client-core/producer-state.js";
import { randomId } from "../../client-core/random.js";
import { numberIn, splitFields } from "../../client-core/wire.js";
import { LogError, toReport, withMore } from "../log-error.js";
/**
 * Sends batches to one topic, one after the other, and retries each until it is appended or refused, or its deadline has
 * passed. It is an idempotent producer, so a batch that is sent again is appended once.
 */
export class BatchSender {
    /** The memory of the appends that wait to be sent, here or to a partition. */
    waitingBytes = 0;
    /** Only work that runs {@link inTurn} may use this state. */
    producer;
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
        this.producer = new ProducerState(id === undefined ? "private" : "shared");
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
        const error = this.#failure ?? this.calls.error("deadline_exceeded", message);
        return withMore(error, { mayBeDone: false });
    }
    async whenIdle() {
        while (!this.isIdle)
            await this.#last;
    }
    /** Starts a new epoch, so that the server refuses batches with this ID that are still in flight. @throws {LogError} */
    fence() {
        return this.inTurn(() => {
            this.producer.fence();
            return this.open(this.deadlineMs());
        }).catch((thrown) => {
            throw this.calls.failureOf(thrown);
        });
    }
    /** Takes its turn after the batches before, and fails at `endMs` at the latest. @throws {LogError} */
    send(records, conditions, endMs = this.deadlineMs()) {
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
                return await this.deliver(records, conditions, endMs);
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
    /**
     * Sends the oldest unacknowledged batch until it is appended or refused, or its deadline has passed.
     * @param records encoded as fields of a request
     * @throws {LogError}
     */
    async deliver(records, conditions = {}, endMs = this.deadlineMs()) {
        const { calls, producer } = this;
        const backoff = new Backoff(calls.random);
        let error;
        for (;;) {
            try {
                await this.open(endMs);
                const { topicId = 0 } = conditions;
                const head = encodeRequestHead(this.topic.name, topicId, producer.stamp(0), conditions);
                return this.appended(await this.call("LogService/Produce", concat([head, records]), endMs));
            }
            catch (thrown) {
                error = toReport(calls.failureOf(thrown), error);
                this.#failure = error.isRetryable ? error : undefined;
                const mayRetry = producer.callFailed(error);
                const delayMs = backoff.nextDelayMs();
                const isLate = calls.clock.monotonicMs() + delayMs > endMs;
                if (isLate || !mayRetry)
                    throw withMore(error, { mayBeDone: producer.giveUp(error) });
                await pause(calls.clock, delayMs);
            }
        }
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
        this.producer.acknowledge();
        return {
            firstOffset: numberIn(answer, /* PRODUCE_RESPONSE_FIRST_OFFSET_TAG */ 0x08),
            time: new Date(timeUs / 1_000),
            answer,
        };
    }
    /** Opens the producer unless it is open. */
    async open(endMs) {
        if (this.producer.isOpen)
            return;
        const request = new ByteWriter().u8(/* OPEN_PRODUCER_REQUEST_TOPIC_TAG */ 0x0a).text(this.topic.name);
        request.u8(/* OPEN_PRODUCER_REQUEST_PRODUCER_ID_TAG */ 0x12).text(this.#id);
        const answer = await this.call("LogService/OpenProducer", request.finish(), endMs);
        this.producer.open({ id: this.#id, epoch: numberIn(answer, /* OPEN_PRODUCER_RESPONSE_EPOCH_TAG */ 0x08) });
        this.#timeUs = 0;
    }
    call(method, request, endMs) {
        return this.calls.callOnce(method, request, endMs - this.calls.clock.monotonicMs());
    }
}
