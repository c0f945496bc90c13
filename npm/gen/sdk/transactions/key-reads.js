// Generated from src/sdk/transactions/key-reads.ts by "npm run generate -- code". Do not edit.
/** The requests with which a transaction reads keys. */
import { forEachOf } from "../../base/for-each.js";
import { allPartitions, partitionName, partitionOfKey, topicOfName, } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { CALLS_AT_ONCE, layoutOf } from "../../client-core/partition-layout.js";
import { read } from "../../client-core/reader.js";
import { readSnapshot } from "../keys/keys.js";
import { Received } from "../values/values.js";
const TRIES_MAX = 10;
/** Reads keys of any partitions. A topic that is partitioned by client gives a state for each key in each partition. */
export async function readStates(source, keys) {
    const { log, partition: chosen, signal } = source;
    const topic = topicOfName(source.name);
    const sender = { calls: log.calls, timeoutMs: log.timeoutMs, topic: source };
    try {
        const found = await readSnapshot({ sender, options: { partition: chosen }, signal }, keys);
        const { records, partition, topicId, readOffset: since = 0 } = found;
        const name = partition === undefined ? topic : partitionName(topic, partition);
        return keys.map((key, at) => ({
            name,
            topicId,
            since,
            key,
            last: records[at] ?? null,
            isNamed: namesPartition(source),
        }));
    }
    catch (thrown) {
        const { reason, metadata } = Object(thrown);
        if (reason === "PARTITION_REQUIRED" && chosen === undefined)
            return await searchAll(source, keys, layoutOf(metadata).partitionCount);
        if (reason !== "KEYS_SPAN_PARTITIONS")
            throw thrown;
        const partitions = keys.map((key) => partitionOfKey(key, layoutOf(metadata).partitionCount));
        const parts = [...new Set(partitions)].map((one) => keys.filter((_, at) => partitions[at] === one));
        if (parts.length < 2)
            throw thrown;
        return (await Promise.all(parts.map((part) => readStates(source, part)))).flat();
    }
}
function namesPartition({ name, partition }) {
    return partition !== undefined || name !== topicOfName(name);
}
async function searchAll(source, keys, partitionCount) {
    const states = await forEachOf(allPartitions(partitionCount), CALLS_AT_ONCE, (partition) => readStates({ ...source, partition }, keys));
    return states.flat();
}
/**
 * Reads the records of a key in one partition, from an offset on.
 *
 * @throws {LogError} OFFSET_OUT_OF_RANGE if retention or compaction may have removed some of them
 */
export async function readHistory(source, key, from) {
    try {
        return await readRecords(source, key, from);
    }
    catch (thrown) {
        const { reason } = Object(thrown);
        // The only partition of a topic has the topic's own name.
        if (reason === "TOPIC_NOT_FOUND" && source.partition === 0)
            return await readHistory({ ...source, partition: undefined }, key, from);
        throw thrown;
    }
}
async function readRecords(source, key, from) {
    const { log, partition: chosen, signal } = source;
    const { calls } = log;
    const topic = topicOfName(source.name);
    const messages = read({
        calls,
        clock: calls.clock,
        random: calls.random,
        topic: chosen === undefined ? source.name : partitionName(source.name, chosen),
        topicId: 0,
        start: { offset: from },
        selection: { key, isNewestFirst: false, requiresUncompacted: true },
        end: "end",
        triesMax: TRIES_MAX,
        waitsForServer: true,
        signal,
    });
    const records = [];
    const record = new ConsumedRecord();
    let end = { name: topic, topicId: 0, since: 0 };
    for await (const message of messages) {
        const { partition, topicId, resumeOffset: since } = message;
        message.forEachRecord(record, () => records.push(new Received(record, partition)) > 0);
        end = {
            name: partition === undefined ? topic : partitionName(topic, partition),
            topicId,
            since,
        };
    }
    const last = records.at(-1) ?? (from === 0 ? null : undefined);
    return { records, state: { ...end, key, last, isNamed: namesPartition(source) } };
}
