// Generated from src/sdk/append/partitioned-appends.ts by "npm run generate". Do not edit.
/**
 * Distributes the appends to a topic over its partitions. This code is loaded when a server first refuses an append with
 * PARTITION_REQUIRED, or a call names a partition.
 *
 *     Appender of the topic --> queue --> an appender for each partition in use, with its own batches and producer
 *                                 ^                |
 *                                 +----------------+   records without a key that a partition could not take,
 *                                                      and all records if the topic was replaced
 *
 * The records of a key stay in order because they take one appender. After a replacement, nothing leaves the queue until
 * every old appender has returned its records, which go first.
 */
import { partitionName } from "../../base/partitions.js";
import { pause } from "../../base/pause.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { withMore } from "../log-error.js";
import { inPartition, noSuchPartition, partitionRequired, wrongPartition, } from "../partition-errors.js";
import { withRetries } from "../transport/retry.js";
import { Appender, WAITING_BYTES_MAX } from "./appender.js";
import * as extras from "./extras.js";
import { CallLimits, isGivenUp, PartitionSender } from "./partition-sender.js";
import { placeOf } from "./placement.js";
/** That of a topic with one partition. */
const UNPARTITIONED = { topicId: 0, partitionCount: 1, isByKey: true };
/** The topic is not the one whose layout was used. */
export const REPLACED = [
    "TOPIC_REPLACED",
    "TOPIC_NOT_FOUND",
    "PARTITION_REQUIRED",
];
/** The wait for a server that still reports the layout that another one has refused. */
const OUTDATED_MS = 100;
/** @param sender that of the topic's own name @param required its refusal, which has the layout */
export function partitionsOf(sender, required) {
    sender.partitions ??= new PartitionedAppends(sender, required && layoutOf(required.metadata));
    return sender.partitions;
}
export class PartitionedAppends {
    root;
    limits = new CallLimits();
    /** Undefined while it has to be found. */
    #layout;
    #finding;
    #retiredId;
    #appenders = new Map();
    /** The records that appenders have given back, and the newer ones. */
    #returned = [];
    #queue = [];
    #routing;
    /** The partition that took the last records without a key. */
    #turn;
    constructor(root, layout) {
        this.root = root;
        this.#layout = layout;
        this.#turn = root.calls.random.safeInteger() % 2 ** 30;
    }
    add(records) {
        this.#hold(this.#queue, records);
    }
    /** Takes back records that an appender has not appended. */
    takeBack(records) {
        this.#hold(this.#returned, records);
    }
    async whenIdle() {
        do {
            await this.#routing;
            await this.#whenAppendersIdle();
        } while (this.#routing !== undefined ||
            [...this.#appenders.values()].some((appender) => !appender.isIdle));
    }
    /** @throws {LogError} */
    async layout() {
        while (this.#layout === undefined) {
            this.#finding ??= this.#find().finally(() => {
                this.#finding = undefined;
            });
            await this.#finding;
        }
        return this.#layout;
    }
    isCurrent(layout) {
        return layout === this.#layout;
    }
    /** Forgets a layout that has proved to be outdated. */
    retire(layout) {
        if (!this.isCurrent(layout))
            return;
        this.#layout = undefined;
        this.#retiredId = layout.topicId;
    }
    /** The appender of an outdated layout is not kept. The server refuses what it sends. */
    appenderOf(layout, partition) {
        if (!this.isCurrent(layout))
            return new PartitionAppender(this, layout, partition);
        const appender = this.#appenders.get(partition) ?? new PartitionAppender(this, layout, partition);
        this.#appenders.set(partition, appender);
        return appender;
    }
    /** True if a partition other than this one can probably take records. */
    hasOther({ partitionCount }, partition) {
        if (this.#appenders.size < partitionCount)
            return true;
        return [...this.#appenders].some(([other, { sender }]) => other !== partition && sender.isHealthy);
    }
    /** True if any partition is known to work. */
    hasOpen() {
        for (const { sender } of this.#appenders.values())
            if (sender.producer.isOpen && sender.isHealthy)
                return true;
        return false;
    }
    #hold(list, records) {
        for (const one of records) {
            one.isSent = false;
            this.root.waitingBytes += one.memoryBytes;
            list.push(one);
        }
        this.#routing ??= this.#route();
    }
    /** Never rejects. */
    async #route() {
        do {
            const queuedCount = this.#queue.length;
            try {
                const layout = await this.layout();
                const judgedCount = this.#queue.length;
                // Only a layout that is newer than a record may refuse it: the topic may have been replaced.
                if (this.#refusesAny(layout) && (await this.#ask()).topicId !== layout.topicId)
                    this.retire(layout);
                if (this.isCurrent(layout))
                    this.#dispatch(layout, this.#take(judgedCount));
            }
            catch (thrown) {
                // Later records have time left for another attempt.
                const error = withMore(this.root.calls.failureOf(thrown), { mayBeDone: false });
                for (const one of this.#take(queuedCount))
                    one.reject(error);
            }
        } while (this.#returned.length + this.#queue.length > 0);
        this.#routing = undefined;
    }
    /** Removes the returned records, and the first ones of the queue. */
    #take(queuedCount) {
        const taken = this.#returned.concat(this.#queue.slice(0, queuedCount));
        this.#returned = [];
        this.#queue = this.#queue.slice(queuedCount);
        for (const { memoryBytes } of taken)
            this.root.waitingBytes -= memoryBytes;
        return taken;
    }
    #refusesAny(layout) {
        const isRefused = (one) => !one.isDropped && this.#refusalOf(layout, one) !== undefined;
        return this.#returned.some(isRefused) || this.#queue.some(isRefused);
    }
    #dispatch(layout, records) {
        let spread;
        for (const one of records) {
            if (one.isDropped)
                continue;
            try {
                const refusal = this.#refusalOf(layout, one);
                if (refusal !== undefined)
                    throw refusal;
                let partition = one.partition ?? placeOf(one, layout.partitionCount)?.partition;
                if (partition === undefined)
                    partition = spread ??= this.#next(layout);
                this.appenderOf(layout, partition).accept(one);
            }
            catch (thrown) {
                one.reject(thrown);
            }
        }
    }
    /** Why a topic with this layout cannot take the record, if it cannot. */
    #refusalOf(layout, one) {
        const { name } = this.root.topic;
        const { partitionCount, isByKey } = layout;
        const { partition } = one;
        if (partition === undefined) {
            if (one.nextOffset === undefined || partitionCount === 1)
                return undefined;
            return partitionRequired(name, layout, "append with ifNextOffset");
        }
        if (partition >= partitionCount)
            return noSuchPartition(name, partition, partitionCount);
        const placed = isByKey ? placeOf(one, partitionCount) : undefined;
        // The server would refuse the whole batch, with the records of other callers.
        const isWrong = placed?.selector instanceof Uint8Array && placed.partition !== partition;
        return isWrong ? wrongPartition(name, placed, partition) : undefined;
    }
    /** Takes the partitions in turn. It prefers an idle one, and then any that works. */
    #next({ partitionCount }) {
        let busy;
        for (let step = 1; step <= partitionCount; step += 1) {
            const partition = (this.#turn + step) % partitionCount;
            const appender = this.#appenders.get(partition);
            if (appender?.sender.isHealthy === false) {
                appender.sender.retest();
                continue;
            }
            if (appender === undefined || appender.isIdle) {
                this.#turn = partition;
                return partition;
            }
            busy ??= partition;
        }
        this.#turn = busy ?? (this.#turn + 1) % partitionCount;
        return this.#turn;
    }
    async #find() {
        await this.#whenAppendersIdle();
        this.#appenders.clear();
        const layout = await this.#ask();
        if (layout.topicId === this.#retiredId)
            await pause(this.root.calls.clock, OUTDATED_MS);
        this.#layout = layout;
        return layout;
    }
    /** Asks a server for the layout: it opens a producer on the topic's own name, which only a topic with one partition accepts. */
    async #ask() {
        const { root } = this;
        const never = new AbortController().signal;
        try {
            await withRetries(root.calls, root.timeoutMs, never, () => true, () => root.fence());
            return { ...UNPARTITIONED };
        }
        catch (thrown) {
            const { reason, metadata } = root.calls.failureOf(thrown);
            if (reason !== "PARTITION_REQUIRED")
                throw thrown;
            return layoutOf(metadata);
        }
    }
    async #whenAppendersIdle() {
        for (const appender of this.#appenders.values()) {
            await appender.whenIdle();
            await appender.sender.whenIdle();
        }
    }
}
/** The appends to one partition. */
class PartitionAppender extends Appender {
    #owner;
    #layout;
    #partition;
    #inFlight = [];
    constructor(owner, layout, partition) {
        const { root, limits } = owner;
        const isPartitioned = layout.partitionCount > 1;
        const name = isPartitioned ? partitionName(root.topic.name, partition) : root.topic.name;
        super(new PartitionSender(root, name, layout.topicId, limits), async () => ({ partitionsOf }), root);
        this.#owner = owner;
        this.#layout = layout;
        this.#partition = partition;
        this.extras = isPartitioned
            ? { ...extras, resultsOf: (batch, count) => extras.resultsOf(batch, count, partition) }
            : extras;
        this.sender.givesUp = () => this.#inFlight.some(this.#isMovable) && owner.hasOther(layout, partition);
        this.sender.isOtherOpen = () => owner.hasOpen();
        this.sender.onUnavailable = () => this.#releaseWaiting();
    }
    get isIdle() {
        return this.waiting.length + this.#inFlight.length === 0;
    }
    /** @throws {LogError} if the partition fails, and the others need the rest of the topic's buffer */
    accept(one) {
        const isTight = one.memoryBytes > 0 && this.#owner.root.waitingBytes > WAITING_BYTES_MAX / 2;
        if (isTight && this.sender.isFailing && !this.isIdle)
            throw this.#named(this.sender.expired());
        this.push(one);
    }
    async send(records) {
        const owner = this.#owner;
        if (!owner.isCurrent(this.#layout))
            return owner.takeBack(records);
        // The batches in flight count too, because there may be one for each partition.
        const memoryBytes = records.reduce((sum, one) => sum + one.memoryBytes, 0);
        owner.root.waitingBytes += memoryBytes;
        this.#inFlight = records;
        try {
            const strict = records.findLast(({ extendedEndMs }) => extendedEndMs === undefined);
            await this.deliver(records, strict?.endMs ?? records.at(-1)?.extendedEndMs);
        }
        catch (thrown) {
            const error = thrown;
            for (const one of records)
                one.isSent = error.mayBeDone;
            if (isGivenUp(error)) {
                this.requeue(records.filter((one) => !this.#isMovable(one)));
                owner.takeBack(records.filter(this.#isMovable));
            }
            else if (REPLACED.includes(error.reason) && !error.mayBeDone) {
                owner.retire(this.#layout);
                owner.takeBack(records);
            }
            else
                this.refuse(records, this.#named(error));
        }
        this.#inFlight = [];
        owner.root.waitingBytes -= memoryBytes;
    }
    #isMovable = (one) => one.partition === undefined && placeOf(one, this.#layout.partitionCount) === undefined;
    /** Gives back the waiting records that another partition can take. */
    #releaseWaiting() {
        const movable = this.waiting.filter(this.#isMovable);
        if (movable.length === 0 || !this.#owner.hasOther(this.#layout, this.#partition))
            return;
        this.waiting = this.waiting.filter((one) => !this.#isMovable(one));
        for (const { memoryBytes } of movable)
            this.#owner.root.waitingBytes -= memoryBytes;
        this.#owner.takeBack(movable);
    }
    #named(error) {
        const { name } = this.#owner.root.topic;
        return this.#layout.partitionCount > 1 ? inPartition(error, name, this.#partition) : error;
    }
}
