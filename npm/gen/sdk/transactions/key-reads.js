// Generated from src/sdk/transactions/key-reads.ts by "npm run generate -- code". Do not edit.
/** The requests with which a transaction reads keys. */
import { partitionName, topicOfName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { read } from "../../client-core/reader.js";
import { openNamed } from "../read/named-partition.js";
import { readLatest } from "../read/read-latest.js";
import { Received } from "../values/values.js";
const TRIES_MAX = 10;
/**
 * Reads keys of any partitions. A topic that is partitioned by client gives a state for each key in each partition, of which
 * only the one with the newest record has `last`.
 */
export async function readStates(source, keys) {
    const found = await readLatest(source.log, source, keys);
    return found.flatMap(({ record, snapshots }, at) => snapshots.map(({ partition, topicId, readOffset }) => ({
        name: nameOf(source, partition),
        topicId,
        since: readOffset,
        key: keys[at],
        last: record && record.partition === partition ? record : null,
        isNamed: namesPartition(source) || snapshots.length > 1,
    })));
}
function namesPartition({ name, partition }) {
    return partition !== undefined || name !== topicOfName(name);
}
function nameOf({ name }, partition) {
    return partition === undefined ? topicOfName(name) : partitionName(topicOfName(name), partition);
}
/**
 * Reads the records of a key in one partition, from an offset on.
 *
 * @throws {LogError} OFFSET_OUT_OF_RANGE if retention or compaction may have removed some of them
 */
export function readHistory(source, key, from) {
    return openNamed(source.name, source.partition, (name) => readRecords({ ...source, name, partition: undefined }, key, from));
}
async function readRecords(source, key, from) {
    const { log, name, signal } = source;
    const { calls } = log;
    const messages = read({
        calls,
        clock: calls.clock,
        random: calls.random,
        topic: name,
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
    let end = { name, topicId: 0, since: 0 };
    for await (const message of messages) {
        const { partition, topicId, resumeOffset: since } = message;
        message.forEachRecord(record, () => records.push(new Received(record, partition)) > 0);
        end = { name: nameOf(source, partition), topicId, since };
    }
    const last = records.at(-1) ?? (from === 0 ? null : undefined);
    return { records, state: { ...end, key, last, isNamed: namesPartition(source) } };
}
