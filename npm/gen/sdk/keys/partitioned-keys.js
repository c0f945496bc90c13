// Generated from src/sdk/keys/partitioned-keys.ts by "npm run generate -- code". Do not edit.
/** What `latest` and `transact` need on partitioned topics. This code is loaded on first use. */
import { forEachOf } from "../../base/for-each.js";
import { partitionIdOf, partitionName, partitionOfKey, topicOfName, } from "../../base/partitions.js";
import { CALLS_AT_ONCE, layoutOf } from "../../client-core/partition-layout.js";
import { placeOf, placeOfKey } from "../append/placement.js";
import { inPartition, keysSpanPartitions, wrongPartition } from "../partition-errors.js";
import { readLatest } from "../read/read-latest.js";
/**
 * Reads each key in its own partition of a topic that is partitioned by key.
 * @param refusal the error for keys of several partitions
 * @throws {LogError} if one of those partitions cannot be read
 */
export async function readEach(sender, keys, signal, refusal) {
    const { partitionCount } = layoutOf(refusal.metadata);
    const { name } = sender.topic;
    if (topicOfName(name) !== name)
        throw refusal;
    const places = new Map();
    for (const [at, key] of keys.entries()) {
        const partition = partitionOfKey(key, partitionCount) ?? 0;
        if (!places.get(partition)?.push(at))
            places.set(partition, [at]);
    }
    const records = keys.map(() => undefined);
    const failed = new AbortController();
    const stopping = AbortSignal.any([signal, failed.signal]);
    await forEachOf([...places], CALLS_AT_ONCE, async ([partition, indexes]) => {
        const own = indexes.map((at) => keys[at]);
        const where = { name: partitionName(name, partition), topicId: 0 };
        const found = await readLatest(sender, own, stopping, where).catch((thrown) => {
            stopping.throwIfAborted();
            failed.abort(inPartition(sender.calls.failureOf(thrown), name, partition));
            throw failed.signal.reason;
        });
        for (const [index, at] of indexes.entries())
            records[at] = found.records[index];
    });
    return records;
}
/**
 * Finds the record of each key with the latest append time in any partition. Of equal times, the highest partition wins.
 * @param required the server's refusal to select a partition
 * @throws {LogError} if any partition cannot be read
 */
export async function searchAll(sender, keys, signal, required) {
    const { topicId, partitionCount } = layoutOf(required.metadata);
    const { name } = sender.topic;
    const records = keys.map(() => undefined);
    const timesUs = keys.map(() => -1);
    const failed = new AbortController();
    const stopping = AbortSignal.any([signal, failed.signal]);
    let next = 0;
    const search = async () => {
        for (let partition = next; partition < partitionCount; partition = next) {
            next += 1;
            const where = { name: partitionName(name, partition), topicId };
            const found = await readLatest(sender, keys, stopping, where).catch((thrown) => {
                stopping.throwIfAborted();
                failed.abort(inPartition(sender.calls.failureOf(thrown), name, partition));
                throw failed.signal.reason;
            });
            for (const [at, record] of found.records.entries()) {
                const lead = (found.timesUs[at] ?? 0) - (timesUs[at] ?? 0);
                if (record === undefined || (lead || partition - (records[at]?.partition ?? 0)) < 0)
                    continue;
                records[at] = record;
                timesUs[at] = found.timesUs[at] ?? 0;
            }
        }
    };
    try {
        await Promise.all(Array.from({ length: CALLS_AT_ONCE }, search));
        return records;
    }
    catch (thrown) {
        const error = thrown;
        if (error?.metadata?.["grownFrom"] === undefined)
            throw thrown;
        return await searchAll(sender, keys, signal, error);
    }
}
/** The error for keys that a server has found in several partitions only in a later request of one read. */
export function spanError(topic, keys, wrong) {
    const { partitionCount } = layoutOf(wrong.metadata);
    const [first, ...others] = keys.flatMap((key) => placeOfKey(key, partitionCount) ?? []);
    const other = others.find(({ partition }) => partition !== first?.partition);
    return first && other ? keysSpanPartitions(topic, partitionCount, first, other) : wrong;
}
/**
 * The producer for the records that a `transact` has decided on.
 * @param isNamed the caller has chosen the partition
 * @throws {LogError} if a record belongs to another partition than the keys that were read
 */
export async function senderFor(appender, { partition = 0, topicId }, keys, records, isNamed) {
    const layouts = await appender.layouts();
    let layout = await layouts.current();
    // A partition keeps its ID when its topic grows and gets a higher one.
    const mayBeOlder = !layout.isByKey && topicId < layout.topicId;
    if (!mayBeOlder && partitionIdOf(layout.topicId, partition) !== topicId) {
        appender.router.retire(layout);
        layout = await layouts.current();
    }
    const { name } = appender.sender.topic;
    for (const record of layout.isByKey ? records : []) {
        const placed = placeOf(record, layout.partitionCount);
        if (placed === undefined || placed.partition === partition)
            continue;
        const selector = keys[0];
        if (!isNamed)
            throw keysSpanPartitions(name, layout.partitionCount, { selector, partition }, placed);
        if (typeof placed.selector !== "string")
            throw wrongPartition(name, placed, partition);
    }
    return appender.router.queueOf(layout, partition).sender;
}
