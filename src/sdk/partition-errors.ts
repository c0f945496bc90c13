/** The errors that the client reports itself for partitioned topics. They have the reasons that a server would give. */
import type { PartitionLayout } from "../client-core/partition-layout.ts";
import { LogError } from "./log-error.ts";

const SHOWN_CHARACTERS_MAX = 100;

/** A key, or the ID of a record without a key, with its partition. */
export interface Placed {
  readonly selector: Uint8Array | string;
  readonly partition: number;
}

/** Adds the partition to an error of a call for it. */
export function inPartition(error: LogError, topic: string, partition: number): LogError {
  return new LogError(`${error.message} (partition ${partition} of topic "${topic}")`, {
    ...error,
    cause: error.cause,
    metadata: { ...error.metadata, partition: `${partition}` },
  });
}

/** @param what continues "Cannot" @param advice what to do instead */
export function partitionRequired(
  topic: string,
  { topicId, partitionCount, isByKey }: PartitionLayout,
  what: string,
  advice = "pass the option partition",
): LogError {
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

export function noSuchPartition(topic: string, partition: number, count: number): LogError {
  const has = count === 1 ? "only partition 0" : `partitions 0 to ${count - 1}`;
  return new LogError(`Cannot use partition ${partition}: topic "${topic}" has ${has}`, {
    code: "not_found",
    reason: "TOPIC_NOT_FOUND",
    metadata: { topic, partition: `${partition}`, partitionCount: `${count}` },
  });
}

export function wrongPartition(topic: string, placed: Placed, partition: number): LogError {
  const key = shown(placed.selector);
  const message = `Cannot use key ${JSON.stringify(key)} in partition ${partition} of topic "${topic}": the key belongs to partition ${placed.partition}`;
  return new LogError(message, {
    code: "invalid_argument",
    reason: "WRONG_PARTITION",
    metadata: { topic, key, partition: `${partition}`, expectedPartition: `${placed.partition}` },
  });
}

export function keysSpanPartitions(
  topic: string,
  partitionCount: number,
  one: Placed,
  other: Placed,
): LogError {
  const named = ({ selector }: Placed) =>
    `${typeof selector === "string" ? "record ID" : "key"} ${JSON.stringify(shown(selector))}`;
  const message =
    `Cannot use ${named(one)} and ${named(other)} of topic "${topic}" in one call: they belong to ` +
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

function shown(selector: Uint8Array | string): string {
  const text = typeof selector === "string" ? selector : new TextDecoder().decode(selector);
  return text.length > SHOWN_CHARACTERS_MAX ? `${text.slice(0, SHOWN_CHARACTERS_MAX)}...` : text;
}
