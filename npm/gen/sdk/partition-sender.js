// Generated from src/sdk/partition-sender.ts by "npm run generate". Do not edit.
import { isUnavailable } from "../client-core/servers.js";
import { BatchSender } from "./batch-sender.js";
import { LogError, withMore } from "./log-error.js";
/** The calls that the partitions of a topic make at a time. Outside browsers, each needs a connection. */
const CALLS_MAX = 32;
/** A call that takes longer probably waits for a leader. */
const SLOW_MS = 1_000;
/** After a failure, a partition gets no records that can go elsewhere for this time. */
const AVOIDED_MS = 10_000;
/** Limits concurrent calls. A slow one no longer counts, so that partitions without a leader do not block the others. */
class CallLimit {
    #waiting = [];
    #count = 0;
    async run(clock, call) {
        if (this.#count < CALLS_MAX)
            this.#count += 1;
        else
            await new Promise((resolve) => this.#waiting.push(resolve));
        let isCounted = true;
        const release = () => {
            if (!isCounted)
                return;
            isCounted = false;
            const next = this.#waiting.shift();
            if (next === undefined)
                this.#count -= 1;
            else
                next();
        };
        const cancel = clock.schedule(SLOW_MS, release);
        try {
            return await call();
        }
        finally {
            cancel();
            release();
        }
    }
}
/** What the senders of one topic share. Retries have their own limit, so that they do not delay first attempts. */
export class CallLimits {
    first = new CallLimit();
    retries = new CallLimit();
}
/** The idempotent producer of one partition. */
export class PartitionSender extends BatchSender {
    /** Asked when a plain batch has failed without effect. If it returns true, the batch is not retried here. */
    givesUp = () => false;
    /** Told whenever a call finds the partition unavailable. */
    onUnavailable = () => { };
    #topicId;
    #limits;
    #isPlain = false;
    /** When the last call failed, if it did. */
    #failedMs;
    /** When the call in flight began. */
    #calledMs;
    /** @param topicId keeps a batch out of a later topic of this name, whose partitions may have other keys */
    constructor(root, name, topicId, limits) {
        super(root.calls, { name }, root.timeoutMs);
        this.#topicId = topicId;
        this.#limits = limits;
    }
    /** False if it has failed recently, or is slow to respond. */
    get isHealthy() {
        const nowMs = this.calls.clock.monotonicMs();
        if (this.#failedMs !== undefined && (!this.isIdle || nowMs - this.#failedMs < AVOIDED_MS))
            return false;
        return nowMs - (this.#calledMs ?? nowMs) < SLOW_MS;
    }
    deliver(...[records, conditions, endMs]) {
        this.#isPlain = conditions?.unchanged === undefined;
        return super.deliver(records, { topicId: this.#topicId, ...conditions }, endMs);
    }
    async call(method, request, endMs) {
        const { clock, failureOf } = this.calls;
        const { producer } = this;
        const hasFailed = this.#failedMs !== undefined;
        const mayGiveUp = () => this.#isPlain && producer.canRenumber && this.givesUp();
        try {
            const answer = await this.#limits[hasFailed ? "retries" : "first"].run(clock, () => {
                const nowMs = clock.monotonicMs();
                if (nowMs >= endMs)
                    throw this.expired();
                this.#calledMs = nowMs;
                // Opening the producer tests a partition that has failed, without putting records at risk.
                const isTest = hasFailed && !producer.isOpen && mayGiveUp();
                return super.call(method, request, isTest ? Math.min(endMs, nowMs + SLOW_MS) : endMs);
            });
            this.#failedMs = undefined;
            return answer;
        }
        catch (thrown) {
            const error = failureOf(thrown);
            const isLate = error.code === "deadline_exceeded";
            if (!isLate && !isUnavailable(error))
                throw thrown;
            this.#failedMs = clock.monotonicMs();
            this.onUnavailable();
            if ((producer.isOpen && error.mayBeDone) || !mayGiveUp())
                throw thrown;
            producer.close();
            throw withMore(error, { isRetryable: false, cause: GIVEN_UP });
        }
        finally {
            this.#calledMs = undefined;
        }
    }
}
const GIVEN_UP = Symbol();
/** True for the error of a batch that was not appended, and that {@link PartitionSender.givesUp} has released. */
export function isGivenUp(error) {
    return error instanceof LogError && error.cause === GIVEN_UP;
}
