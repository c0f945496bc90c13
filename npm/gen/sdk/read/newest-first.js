// Generated from src/sdk/read/newest-first.ts by "npm run generate -- code". Do not edit.
/** Loads the pages of partitions, newest first. Lists of keys and `readPage` use it. */
import { forEachOf } from "../../base/for-each.js";
import { NewestFirst } from "../../base/newest-first.js";
import { parsePartitionName, partitionName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { CALLS_AT_ONCE } from "../../client-core/partition-layout.js";
import { toCount } from "../input.js";
import { LogError } from "../log-error.js";
import { inPartition } from "../partition-errors.js";
import { addData } from "../values/schema.js";
import { Received } from "../values/values.js";
import { retrier } from "./retrier.js";
/** The first pages of many partitions are small, because few of their records may be needed. Later ones double. */
const PAGE_RECORDS_MIN = 10;
const PAGE_RECORDS_MAX = 1_000;
/** The records of one partition, newest first. */
export class Pages {
    waiting = [];
    hasMore = true;
    target;
    #call;
    #recordsMax;
    /** @param recordCount how many records the caller expects to need from this partition */
    constructor(call, target, recordCount) {
        this.#call = call;
        this.target = target;
        this.#recordsMax = Math.max(PAGE_RECORDS_MIN, Math.ceil(recordCount));
    }
    get partition() {
        return this.target.partition ?? 0;
    }
    /** Loads the next page, which may be empty. Nothing may be waiting. @throws {LogError} */
    async load(signal) {
        const { log } = this.#call;
        const fetch = () => retrier(log, signal)(() => this.fetch(this.#recordsMax, signal));
        const page = await fetch().catch((thrown) => {
            const isGrown = thrown instanceof LogError && thrown.metadata["grownFrom"] !== undefined;
            const { name } = this.target;
            if (!isGrown || parsePartitionName(name) !== undefined)
                throw thrown;
            // A topic that gets partitions keeps its records and its ID in the first one.
            this.target = { ...this.target, name: partitionName(name, 0), partition: 0 };
            return fetch();
        });
        this.target = { ...this.target, topicId: page.topicId, partition: page.partition };
        page.forEachRecord(new ConsumedRecord(), (record) => {
            const timeUs = record.appendTimeUs;
            return this.waiting.push({ record: new Received(record, page.partition), timeUs }) > 0;
        });
        this.waiting.reverse();
        this.#recordsMax = Math.min(2 * this.#recordsMax, PAGE_RECORDS_MAX);
    }
}
export function merge(call, all) {
    return new NewestFirst(all, (some) => forEachPartition(call, some, (pages, signal) => pages.load(signal)));
}
/** Works on a few partitions at a time, and ends after all work has. @throws the first error, which names its partition */
export async function forEachPartition(call, all, work) {
    const failed = new AbortController();
    const signal = AbortSignal.any([call.signal, failed.signal]);
    await forEachOf(all, CALLS_AT_ONCE, async (one) => {
        if (signal.aborted)
            return;
        await work(one, signal).catch((thrown) => {
            const { partition } = one.target;
            const isNamed = thrown instanceof LogError && partition !== undefined;
            failed.abort(isNamed ? inPartition(thrown, call.sender.topic.name, partition) : thrown);
        });
    });
    signal.throwIfAborted();
}
/** Calls `open` with the partition that the caller has named, or else with the topic. */
export async function openNamed({ sender, options: { partition } }, open) {
    const { name } = sender.topic;
    if (partition === undefined)
        return await open(name);
    try {
        return await open(partitionName(name, toCount(partition, "partition")));
    }
    catch (thrown) {
        // The only partition of a topic has the topic's own name.
        if (partition > 0 || thrown?.reason !== "TOPIC_NOT_FOUND")
            throw thrown;
        return await open(name);
    }
}
/** Applies the topic's schema. @returns false if the record is to be skipped @throws {SchemaError} */
export async function isValid({ schema, options }, record) {
    const error = schema && (await addData(schema, record));
    if (error === undefined)
        return true;
    if (options.onInvalid === undefined)
        throw error;
    await options.onInvalid(error);
    return false;
}
