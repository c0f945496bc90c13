// Generated from src/sdk/read/newest-first.ts by "npm run generate -- code". Do not edit.
/** Merges the pages of several partitions by append time, newest first. Lists of keys and `readPage` use it. */
import { parsePartitionName, partitionName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { toCount } from "../input.js";
import { LogError } from "../log-error.js";
import { inPartition } from "../partition-errors.js";
import { addData } from "../values/schema.js";
import { Received } from "../values/values.js";
import { retrier } from "./retrier.js";
/** The partitions that are called at a time. Browsers have six connections to a server. */
const CALLS_MAX = 4;
/** The first pages of many partitions are small, because few of their records may be needed. Later ones double. */
const PAGE_RECORDS_MIN = 10;
const PAGE_RECORDS_MAX = 1_000;
/** The records of one partition, newest first. */
export class Pages {
    /** The records that have not been taken. The next one is last. */
    waiting = [];
    /** False once the last page has arrived. */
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
export class NewestFirst {
    #call;
    /** Those with a waiting record. The one with the newest is last. */
    #ready = [];
    /** Those whose next record must be known before any can be taken. */
    #unknown;
    #loading;
    constructor(call, all) {
        this.#call = call;
        this.#unknown = new Set(all);
    }
    /** Returns undefined at the end. After a failure, the next call continues at the same record. @throws {LogError} */
    async take() {
        this.#call.signal.throwIfAborted();
        while (this.#unknown.size > 0)
            await this.load();
        const pages = this.#ready.pop();
        const next = pages?.waiting.pop();
        if (pages !== undefined)
            this.#place(pages);
        return next?.record;
    }
    /** Loads pages until each partition has a waiting record or has ended. @throws {LogError} */
    load() {
        this.#loading ??= forEachPartition(this.#call, [...this.#unknown], async (pages, signal) => {
            while (pages.hasMore && pages.waiting.length === 0)
                await pages.load(signal);
            this.#unknown.delete(pages);
            this.#place(pages);
        }).finally(() => {
            this.#loading = undefined;
        });
        return this.#loading;
    }
    #place(pages) {
        if (pages.waiting.length > 0) {
            const at = this.#ready.findLastIndex((other) => isNewer(pages, other));
            this.#ready.splice(at + 1, 0, pages);
        }
        else if (pages.hasMore)
            this.#unknown.add(pages);
    }
}
/** Of equal times, the highest partition comes first. That is the reverse of the order of `read`. */
function isNewer(one, other) {
    const lead = (one.waiting.at(-1)?.timeUs ?? 0) - (other.waiting.at(-1)?.timeUs ?? 0);
    return (lead || (one.target.partition ?? 0) - (other.target.partition ?? 0)) > 0;
}
/** Works on a few partitions at a time, and ends after all work has. @throws the first error, which names its partition */
export async function forEachPartition(call, all, work) {
    const failed = new AbortController();
    const signal = AbortSignal.any([call.signal, failed.signal]);
    const left = all.values();
    const run = async () => {
        for (const one of left) {
            if (signal.aborted)
                return;
            await work(one, signal).catch((thrown) => {
                const { partition } = one.target;
                const isNamed = thrown instanceof LogError && partition !== undefined;
                failed.abort(isNamed ? inPartition(thrown, call.sender.topic.name, partition) : thrown);
            });
        }
    };
    await Promise.all(Array.from({ length: Math.min(CALLS_MAX, all.length) }, run));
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
