// Generated from src/client-core/append/record-router.ts by "npm run generate -- code". Do not edit.
import { TOO_MUCH } from "./batch-queue.js";
export const BATCH_RECORDS_MAX = 10_000;
export const BATCH_BYTES_MAX = 2 ** 20;
/** After a batch that was too large, the next ones grow again by this factor each. */
const GROWTH = 1.1;
/** The deadlines within a batch differ by at most this share of the timeout, so no record is overdue by more. */
const DEADLINE_SPREAD = 0.1;
/** The memory of the records for one topic. Only a program that does not await its appends reaches it. */
export const BUFFER_BYTES = 64 * 2 ** 20;
/** A call that takes longer probably waits for a leader. */
export const SLOW_MS = 1_000;
/** The topic is not the one whose layout was used. */
export const REPLACED = [
    "TOPIC_REPLACED",
    "TOPIC_NOT_FOUND",
    "PARTITION_REQUIRED",
];
export const ONE_PARTITION = { topicId: 0, partitionCount: 1, isByKey: true };
export class PartitionQueue {
    waiting = [];
    inFlight = [];
    recordsMax = BATCH_RECORDS_MAX;
    /** The driver may raise it for a distant server. */
    bytesMax = BATCH_BYTES_MAX;
    /** The last call has given up the batch in flight, so that other partitions can take its records. */
    isReleased = false;
    constructor(layout, partition) {
        this.layout = layout;
        this.partition = partition;
        this.sender = layout.createSender(this);
    }
    get isIdle() {
        return this.waiting.length + this.inFlight.length === 0;
    }
    isHealthy(nowMs) {
        return this.failedMs === undefined && nowMs - (this.calledMs ?? nowMs) < SLOW_MS;
    }
    isMovable = (record) => this.layout.partitionOf(record) === undefined;
}
export class RecordRouter {
    queues = new Map();
    /** The unrouted records: those that queues have given back, and the newer ones. */
    returned = [];
    added = [];
    #timeoutMs;
    #heldBytes = 0;
    /** @param sender that of the topic's own name */
    constructor(sender, timeoutMs) {
        this.#timeoutMs = timeoutMs;
        this.layout = {
            ...ONE_PARTITION,
            partitionOf: () => 0,
            refusalOf: () => undefined,
            createSender: () => sender,
        };
        this.assumed = new PartitionQueue(this.layout, 0);
    }
    get isAssuming() {
        return this.layout === this.assumed.layout;
    }
    get hasUnrouted() {
        return this.returned.length + this.added.length > 0;
    }
    hasRoom(memoryBytes) {
        return this.#heldBytes === 0 || this.#heldBytes + memoryBytes <= BUFFER_BYTES;
    }
    add(record) {
        this.#heldBytes += record.memoryBytes;
        (this.isAssuming ? this.assumed.waiting : this.added).push(record);
    }
    /** Forgets a layout that has proved to be outdated. */
    retire(layout) {
        if (layout === this.layout)
            this.layout = undefined;
    }
    /** Requires that all queues are idle. */
    adopt(layout) {
        this.queues.clear();
        this.layout = layout;
    }
    /** The queue of an outdated layout is not kept. The server refuses what it sends. */
    queueOf(layout, partition) {
        if (layout !== this.layout)
            return new PartitionQueue(layout, partition);
        const queue = this.queues.get(partition) ?? new PartitionQueue(layout, partition);
        this.queues.set(partition, queue);
        return queue;
    }
    /** Removes the returned records, and the first `addedCount` of the others. */
    takeUnrouted(addedCount) {
        return this.#count(this.returned.splice(0).concat(this.added.splice(0, addedCount)), -1);
    }
    /** @returns false if the partition is failing, and the others need the rest of the buffer */
    enqueue(queue, record) {
        const isTight = record.memoryBytes > 0 && this.#heldBytes > BUFFER_BYTES / 2;
        if (isTight && queue.sender.isFailing && !queue.isIdle)
            return false;
        this.#heldBytes += record.memoryBytes;
        queue.waiting.push(record);
        return true;
    }
    /** Removes the records of a queue's next batch, for {@link start}. A record with a condition is alone. */
    take({ layout, waiting, recordsMax, bytesMax }) {
        let [count, byteCount] = [0, 0];
        const firstEndMs = waiting[0]?.endMs ?? 0;
        for (const { nextOffset, bytes, endMs, partition } of waiting) {
            byteCount += bytes.length;
            // A record that another partition has given back is older than those before it.
            const isApart = Math.abs(endMs - firstEndMs) > this.#timeoutMs * DEADLINE_SPREAD;
            if (count > 0 && (nextOffset !== undefined || isApart || byteCount > bytesMax))
                break;
            // Tombstones and IDs cover the topic only for a batch whose partition was not named.
            if (!layout.isByKey && partition !== waiting[0]?.partition)
                break;
            count += 1;
            if (nextOffset !== undefined || count === recordsMax)
                break;
        }
        return this.#count(waiting.splice(0, count), -1);
    }
    /** @returns the batch to send and its deadline, unless its records were dropped or have to be routed again */
    start(queue, taken) {
        const records = taken.filter(({ isDropped }) => !isDropped);
        const isAssumed = queue === this.assumed;
        if (isAssumed && records.some(({ partition }) => partition !== undefined))
            this.retire(queue.layout);
        if (queue.layout !== this.layout || records.length === 0)
            return this.#giveBack(records);
        for (const one of records)
            one.isSent = true;
        // Batches in flight count towards the buffer if there may be one for each of many partitions.
        queue.inFlight = isAssumed ? records : this.#count(records, 1);
        const strict = records.findLast(({ extendedEndMs }) => extendedEndMs === undefined);
        return { records, endMs: strict?.endMs ?? records.at(-1)?.extendedEndMs };
    }
    /** Records that the first `count` records in flight were appended, and returns them. The others are sent again. */
    finish(queue, count = BATCH_RECORDS_MAX) {
        const records = this.#land(queue);
        queue.waiting.unshift(...this.#count(records.slice(count), 1));
        // The limit may have been one of bytes, and the next records smaller.
        queue.recordsMax = Math.min(Math.ceil(queue.recordsMax * GROWTH), BATCH_RECORDS_MAX);
        return records.slice(0, count);
    }
    /** Records that the batch in flight was given up. @returns the records that fail; the others are sent again */
    failed(queue, failure) {
        const { reason, mayBeDone } = failure;
        const { isReleased } = queue;
        const records = this.#land(queue);
        if (mayBeDone)
            return records;
        for (const one of records)
            one.isSent = false;
        if (queue === this.assumed ? reason === "PARTITION_REQUIRED" : REPLACED.includes(reason)) {
            this.retire(queue.layout);
            this.#giveBack(records);
            return [];
        }
        const wrong = records[Number(failure.metadata?.["recordNumber"])];
        if (!isReleased && wrong === undefined) {
            if (records.length === 1 || !TOO_MUCH.includes(reason))
                return records;
            queue.recordsMax = Math.ceil(records.length / 2);
        }
        const others = records.filter((one) => one !== wrong);
        queue.waiting.unshift(...this.#count(others, 1));
        if (isReleased)
            this.moveWaiting(queue);
        return wrong === undefined ? [] : [wrong];
    }
    /** Takes back the waiting records that another partition can take. */
    moveWaiting(queue) {
        for (const one of queue.waiting.splice(0))
            (queue.isMovable(one) ? this.returned : queue.waiting).push(one);
    }
    #giveBack(records) {
        this.returned.push(...this.#count(records, 1));
    }
    #land(queue) {
        const records = queue.inFlight;
        queue.inFlight = [];
        queue.isReleased = false;
        return queue === this.assumed ? records : this.#count(records, -1);
    }
    /** Adds the memory of the records to the buffer, or subtracts it. */
    #count(records, sign) {
        for (const { memoryBytes } of records)
            this.#heldBytes += sign * memoryBytes;
        return records;
    }
}
