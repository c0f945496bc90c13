// Generated from src/sdk/append/layouts.ts by "npm run generate -- code". Do not edit.
import { partitionName } from "../../base/partitions.js";
import { pause } from "../../base/pause.js";
import { PartitionChooser } from "../../client-core/append/partition-chooser.js";
import { ONE_PARTITION, SLOW_MS, } from "../../client-core/append/record-router.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { isUnavailable } from "../../client-core/servers.js";
import { numberIn } from "../../client-core/wire.js";
import { withMore } from "../log-error.js";
import { inPartition } from "../partition-errors.js";
import { withRetries } from "../transport/retry.js";
import { BatchSender } from "./batch-sender.js";
import { placeOf, refusalOf } from "./placement.js";
export * as extras from "./extras.js";
/** The wait for a server that still reports the layout that another one has refused. */
const OUTDATED_MS = 100;
/** The calls that the partitions of a topic make at a time. Outside browsers, each needs a connection. */
const CALLS_MAX = 32;
/** The time for opening a producer, if the records can go elsewhere or there are none. */
const TEST_MS = 2_000;
/** A partition that has failed is tested again after this time. */
const RETEST_MS = 5_000;
export class Layouts {
    #appender;
    #chooser;
    #clock;
    /** Retries have their own limit, so that they do not delay first attempts. */
    #limits = { first: new CallLimit(), retries: new CallLimit() };
    #finding;
    #lastTopicId;
    constructor(appender) {
        this.#appender = appender;
        const { clock, random } = appender.sender.calls;
        this.#clock = clock;
        this.#chooser = new PartitionChooser(appender.router, random.safeInteger());
    }
    /** @throws {LogError} */
    async current() {
        const { router } = this.#appender;
        while (router.layout === undefined) {
            this.#finding ??= this.#find().finally(() => {
                this.#finding = undefined;
            });
            await this.#finding;
        }
        return router.layout;
    }
    /** Routes the unrouted records, unless the layout proves to be outdated. @throws {LogError} if it cannot be found */
    async route() {
        const { router } = this.#appender;
        const layout = await this.current();
        const added = [...router.added];
        for (const { checked } of added)
            if (checked)
                await checked;
        // Only a layout that is newer than a record may refuse it: the topic may have been replaced.
        const isRefused = (one) => !one.isDropped && layout.refusalOf(one) !== undefined;
        const refusesAny = router.returned.some(isRefused) || added.some(isRefused);
        if (refusesAny && (await this.#ask()).topicId !== layout.topicId)
            router.retire(layout);
        if (layout !== router.layout)
            return;
        const nowMs = this.#clock.monotonicMs();
        const { ready, avoided, refused } = this.#chooser.route(layout, added.length, nowMs);
        for (const [one, by] of refused)
            one.reject(by instanceof Error ? by : this.named(by.sender.expired(), by));
        for (const queue of avoided)
            this.#retest(queue);
        for (const queue of ready)
            this.#appender.drain(queue);
    }
    /** Adds the partition to an error, if the topic has several. */
    named(error, { layout, partition }) {
        const { name } = this.#appender.sender.topic;
        return layout.partitionCount > 1 ? inPartition(error, name, partition) : error;
    }
    async #find() {
        const { router, sender, required } = this.#appender;
        const { calls, topic, timeoutMs } = sender;
        await this.#appender.whenDrained();
        const isKnown = required !== undefined && this.#lastTopicId === undefined;
        const found = isKnown ? layoutOf(required.metadata) : await this.#ask();
        const { topicId, partitionCount } = found;
        if (topicId === this.#lastTopicId)
            await pause(this.#clock, OUTDATED_MS);
        this.#lastTopicId = topicId;
        const layout = {
            ...found,
            partitionOf: (one) => one.partition ?? placeOf(one, partitionCount)?.partition,
            refusalOf: (one) => refusalOf(topic.name, found, one),
            createSender: (queue) => {
                const name = partitionCount > 1 ? partitionName(topic.name, queue.partition) : topic.name;
                const own = new BatchSender(calls, { name }, timeoutMs);
                own.supervise = (call, endMs) => this.#supervise(queue, call, endMs);
                return own;
            },
        };
        router.adopt(layout);
    }
    /** Asks a server for the layout: it opens a producer on the topic's own name, which only a topic with one partition accepts. */
    async #ask() {
        const { sender } = this.#appender;
        const [never, open] = [new AbortController().signal, () => sender.fence()];
        try {
            await withRetries(sender.calls, sender.timeoutMs, never, () => true, open);
            return ONE_PARTITION;
        }
        catch (thrown) {
            const { reason, metadata } = sender.calls.failureOf(thrown);
            if (reason !== "PARTITION_REQUIRED")
                throw thrown;
            return layoutOf(metadata);
        }
    }
    /** Finds out in the background whether a partition that has failed works again, without putting records at risk. */
    #retest(queue) {
        const nowMs = this.#clock.monotonicMs();
        if (!queue.sender.isIdle || nowMs - (queue.failedMs ?? nowMs) < RETEST_MS)
            return;
        queue.failedMs = nowMs;
        // `#supervise` notes the outcome.
        queue.sender.fence(nowMs + TEST_MS).catch(() => { });
    }
    /** Makes a call for a partition within the topic's limits, and tells the router how it went. */
    async #supervise(queue, call, endMs) {
        const { router } = this.#appender;
        const { sender } = queue;
        const [batch] = sender.queue.batches;
        // Tests and transactions use the sender too.
        const isRouted = batch !== undefined && batch.conditions?.unchanged === undefined;
        const limit = this.#limits[queue.failedMs === undefined ? "first" : "retries"];
        try {
            const answer = await limit.run(this.#clock, () => {
                const nowMs = this.#clock.monotonicMs();
                if (nowMs >= endMs)
                    throw sender.expired();
                queue.calledMs = nowMs;
                // If another partition works, a slow start is not the fault of the connection.
                const works = (other) => other.sender.producer.isOpen && other.isHealthy(nowMs);
                const mayLeave = isRouted && !sender.producer.isOpen && this.#chooser.canMove(queue, nowMs);
                const isTest = mayLeave && [...router.queues.values()].some(works);
                return call(isTest ? Math.min(endMs, nowMs + TEST_MS) : endMs);
            });
            queue.failedMs = undefined;
            // Once the producer is open, its calls are appends.
            if (sender.producer.isOpen)
                queue.layout.hasLimitedGroup =
                    numberIn(answer, /* PRODUCE_RESPONSE_HAS_LIMITED_GROUP_TAG */ 0x48) === 1;
            return answer;
        }
        catch (thrown) {
            const error = sender.calls.failureOf(thrown);
            const isLate = error.code === "deadline_exceeded";
            if (!isLate && !isUnavailable(error))
                throw thrown;
            // If no server can be reached, another partition is no better.
            const own = isRouted && (isLate || error.reason !== undefined) ? error : undefined;
            const isReleased = this.#chooser.unavailable(queue, this.#clock.monotonicMs(), own);
            this.#appender.route();
            throw isReleased ? withMore(error, { isRetryable: false }) : thrown;
        }
        finally {
            queue.calledMs = undefined;
        }
    }
}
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
