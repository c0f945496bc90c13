// Generated from src/sdk/partition-errors.ts by "npm run generate -- code". Do not edit.
import { LogError } from "./log-error.js";
const SHOWN_CHARACTERS_MAX = 100;
/** Adds the partition to an error of a call for it. */
export function inPartition(error, topic, partition) {
    return new LogError(`${error.message} (partition ${partition} of topic "${topic}")`, {
        ...error,
        cause: error.cause,
        metadata: { ...error.metadata, partition: `${partition}` },
    });
}
/** @param what continues "Cannot" @param advice what to do instead */
export function partitionRequired(topic, { topicId, partitionCount, isByKey }, what, advice = "pass the option partition") {
    const message = `Cannot ${what}: topic "${topic}" has ${partitionCount} partitions; ${advice}`;
    return new LogError(message, {
        code: "failed_precondition",
        reason: "PARTITION_REQUIRED",
        metadata: {
            topic,
            topicId: `${topicId}`,
            partitionCount: `${partitionCount}`,
            partitioning: isByKey ? "key" : "client",
        },
    });
}
export function noSuchPartition(topic, partition, count) {
    const has = count === 1 ? "only partition 0" : `partitions 0 to ${count - 1}`;
    return new LogError(`Cannot use partition ${partition}: topic "${topic}" has ${has}`, {
        code: "not_found",
        reason: "TOPIC_NOT_FOUND",
        metadata: { topic, partition: `${partition}`, partitionCount: `${count}` },
    });
}
export function wrongPartition(topic, placed, partition) {
    const key = shown(placed.selector);
    const message = `Cannot use key ${JSON.stringify(key)} in partition ${partition} of topic "${topic}": the key belongs to partition ${placed.partition}`;
    return new LogError(message, {
        code: "invalid_argument",
        reason: "WRONG_PARTITION",
        metadata: { topic, key, partition: `${partition}`, expectedPartition: `${placed.partition}` },
    });
}
export function keysSpanPartitions(topic, partitionCount, one, other) {
    const named = ({ selector }) => `${typeof selector === "string" ? "record ID" : "key"} ${JSON.stringify(shown(selector))}`;
    const message = `Cannot use ${named(one)} and ${named(other)} of topic "${topic}" in one call: they belong to ` +
        `partitions ${one.partition} and ${other.partition}, and a call is atomic only within one partition`;
    return new LogError(message, {
        code: "invalid_argument",
        reason: "KEYS_SPAN_PARTITIONS",
        metadata: {
            topic,
            partitionCount: `${partitionCount}`,
            key: shown(one.selector),
            otherKey: shown(other.selector),
            partition: `${one.partition}`,
            otherPartition: `${other.partition}`,
        },
    });
}
function shown(selector) {
    const text = typeof selector === "string" ? selector : new TextDecoder().decode(selector);
    return text.length > SHOWN_CHARACTERS_MAX ? `${text.slice(0, SHOWN_CHARACTERS_MAX)}...` : text;
}
