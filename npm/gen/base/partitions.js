// Generated from src/base/partitions.ts by "npm run generate -- code". Do not edit.
// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/**
 * How a partitioned topic names its partitions and assigns records to them (ADR 57). Servers and clients share this
 * file, because they must agree on both.
 */
export const PARTITION_COUNT_MAX = 1_024;
/** Begins the keys of the records that hold the states of HTTP streams. */
export const STREAM_STATE_PREFIX = "$stream/";
/** No topic name contains it. */
const SEPARATOR = "~";
const PARTITION_NAME = /^([^~]+)~(0|[1-9][0-9]{0,3})$/;
/** The name by which requests address one partition, such as `events~3`. */
export function partitionName(topic, partition) {
    return `${topic}${SEPARATOR}${partition}`;
}
/** Returns undefined if `name` is not the name of a partition. */
export function parsePartitionName(name) {
    if (!name.includes(SEPARATOR))
        return undefined;
    const [, topic, partition] = PARTITION_NAME.exec(name) ?? [];
    return topic === undefined ? undefined : { topic, partition: Number(partition) };
}
/** The topic that `name` belongs to: `events` for both `events~3` and `events`. */
export function topicOfName(name) {
    return parsePartitionName(name)?.topic ?? name;
}
/** The most partitions that one message names. */
const NAMED_MAX = 10;
/** For example `partition 3`, or `partitions 3, 7 and 2 more`. */
export function namePartitions(partitions) {
    const rest = partitions.length - NAMED_MAX;
    const named = partitions.slice(0, NAMED_MAX).join(", ") + (rest > 0 ? ` and ${rest} more` : "");
    return `${partitions.length === 1 ? "partition" : "partitions"} ${named}`;
}
/** The numbers of all partitions of a topic. */
export function allPartitions(partitionCount) {
    return Array.from({ length: partitionCount }, (_, partition) => partition);
}
/** The IDs of a topic's partitions follow the ID that it had when they were added. See `generations.ts`. */
export function partitionIdOf(topicId, partition) {
    return topicId + 1 + partition;
}
/** The partition of the topic that has this ID. Undefined if the ID belongs to another topic. */
export function partitionWithId(partitionId, topicId, partitionCount) {
    const partition = partitionId - partitionIdOf(topicId, 0);
    return partition >= 0 && partition < partitionCount ? partition : undefined;
}
/** The number of topics that the names of topics and partitions belong to. */
export function countTopics(named) {
    return new Set(named.map(({ name }) => topicOfName(name))).size;
}
/**
 * The partition of the key in `bytes` from `start` to `end`, which must not be empty. It is the one that Kafka's Java
 * client selects, except for the state of an HTTP stream, which stays with the records of its stream.
 * @returns undefined for the keys of a stream's evicted producers, which belong to the partition of their batch
 */
export function partitionOfKey(bytes, partitionCount, start = 0, end = bytes.length) {
    const from = afterStatePrefix(bytes, start, end);
    if (from > start && afterStatePrefix(bytes, from, end) > from)
        return undefined;
    return (murmur2(bytes, from, end) & 0x7fffffff) % partitionCount;
}
/** The partition of a record that has an ID and no key. */
export function partitionOfId(id, partitionCount) {
    const bytes = new TextEncoder().encode(id);
    return (murmur2(bytes, 0, bytes.length) & 0x7fffffff) % partitionCount;
}
function afterStatePrefix(bytes, start, end) {
    const { length } = STREAM_STATE_PREFIX;
    if (end - start < length)
        return start;
    for (let at = 0; at < length; at += 1) {
        if (bytes[start + at] !== STREAM_STATE_PREFIX.charCodeAt(at))
            return start;
    }
    return start + length;
}
const KAFKA_SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;
/** Austin Appleby's 32-bit MurmurHash2, with the seed that Kafka uses. */
function murmur2(bytes, start, end) {
    let hash = KAFKA_SEED ^ (end - start);
    let at = start;
    for (; at + 4 <= end; at += 4) {
        const low = bytes[at] | (bytes[at + 1] << 8);
        const high = bytes[at + 2] | (bytes[at + 3] << 8);
        const word = Math.imul(low | (high << 16), MULTIPLIER);
        hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(word ^ (word >>> 24), MULTIPLIER);
    }
    if (at < end) {
        for (let shift = 0; at < end; at += 1, shift += 8)
            hash ^= bytes[at] << shift;
        hash = Math.imul(hash, MULTIPLIER);
    }
    hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
    return hash ^ (hash >>> 15);
}
