// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { ProglogError, shortened } from "../../base/errors.ts";
import {
  ancestorIdsOf,
  type Generation,
  type Generations,
  hasSplit,
} from "../../base/generations.ts";
import { parsePartitionName, partitionName, partitionOfKey } from "../../base/partitions.ts";
import {
  PARTITIONED_BY_CLIENT,
  PARTITIONED_BY_KEY,
  type TopicSettings,
} from "../definitions/settings.ts";
import { findKey, type RecordKey } from "./key-hash.ts";

/** A topic with several partitions. */
export interface PartitionedTopic {
  readonly name: string;
  /** It changes when the topic grows. */
  readonly id: number;
  readonly generations?: Generations;
  readonly partitionCount: number;
  /** The hash of a key determines its partition. Otherwise clients choose the partitions. */
  readonly isByKey: boolean;
}

export interface PartitionOfTopic {
  readonly topic: PartitionedTopic;
  readonly index: number;
}

/** An entry of the catalogue, which is a topic with one partition, or one partition of a partitioned topic. */
interface Entry {
  readonly name: string;
  readonly id: number;
  readonly settings: TopicSettings;
  readonly generations?: Generations;
}

/** The ID of the topic whose partition `index` has the ID `partitionId`. */
export function topicIdOf(partitionId: number, index: number): number {
  return partitionId - 1 - index;
}

/** Returns undefined for a topic that is not partitioned. */
export function partitionOf({
  id,
  name,
  settings,
  generations,
}: Entry): PartitionOfTopic | undefined {
  const parsed = parsePartitionName(name);
  if (parsed === undefined) return undefined;
  const present = generations?.at(-1);
  const topic = {
    name: parsed.topic,
    id: topicIdOf(id, parsed.partition),
    partitionCount: settings.partitions ?? 1,
    isByKey: settings.partitioning !== PARTITIONED_BY_CLIENT,
    ...(present && {
      id: present.id,
      partitionCount: present.partitionCount,
      isByKey: hasSplit(generations),
      generations,
    }),
  };
  return { topic, index: parsed.partition };
}

/** As {@link ancestorIdsOf}, for any entry. */
export function ancestorsOf(entry: Entry): number[] {
  const { index, topic } = (entry.generations && partitionOf(entry)) ?? {};
  return topic === undefined ? [entry.id] : ancestorIdsOf(topic.id, topic.generations, index ?? 0);
}

/** The ID with which a topic was created. */
export function firstIdOf({ id, generations }: Pick<Entry, "id" | "generations">): number {
  return generations?.[0]?.id ?? id;
}

/** A partition stores the layout with which it was created. This returns its settings with the present one. */
export function withLayout<Settings extends TopicSettings>(
  settings: Settings,
  generations: Generations,
): Settings {
  const partitions = generations?.at(-1)?.partitionCount;
  if (partitions === undefined) return settings;
  const origin = generations?.[0]?.partitionCount === 1 && { grownFromOne: "" };
  const partitioning = hasSplit(generations) ? PARTITIONED_BY_KEY : PARTITIONED_BY_CLIENT;
  return { ...settings, ...origin, partitions, partitioning };
}

/** @throws PARTITION_REQUIRED if the topic had this ID before it grew, because the caller would miss partitions */
export function checkNotGrown(topic: PartitionedTopic | undefined, topicId: number): void {
  const earlier = topic?.generations?.find(({ id }) => id === topicId);
  if (topic !== undefined && earlier !== undefined && topicId !== topic.id)
    throw grownError(topic, earlier);
}

/** The error for a request that was routed by an earlier generation of its topic. */
export function grownError(topic: PartitionedTopic, earlier: Generation): ProglogError {
  return new ProglogError(
    "PARTITION_REQUIRED",
    `Cannot continue with topic "${topic.name}": it has grown from ${earlier.partitionCount} to ${topic.partitionCount} partitions. ` +
      `Start again. In the API, set topic_id to ${topic.id}, and include the new partitions`,
    { metadata: { ...metadataOf(topic), grownFrom: earlier.id } },
  );
}

/** The error as a reader gets it. See `earlierIdOf`. */
export function asErrorOfRead(error: ProglogError): ProglogError {
  const { grownFrom: splitFrom, ...rest } = error.metadata;
  if (splitFrom === undefined || rest["partitioning"] !== "key") return error;
  const advice =
    "Each of those continues from the position of the partition that it was split from. A library or CLI that reports this error must be upgraded";
  const options = { metadata: { ...rest, splitFrom }, cause: error };
  return new ProglogError(error.reason, `${error.message}. ${advice}`, options);
}

/** @throws WRONG_PARTITION if the key belongs to another partition, where its records would be missed */
export function checkKeyBelongs(
  partition: PartitionOfTopic | undefined,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): void {
  if (partition === undefined || !partition.topic.isByKey || start === end) return;
  const { index, topic } = partition;
  const expected = partitionOfKey(bytes, topic.partitionCount, start, end) ?? index;
  if (expected === index) return;
  const key = shownKey(bytes.subarray(start, end));
  throw new ProglogError(
    "WRONG_PARTITION",
    `Cannot use key ${JSON.stringify(key)} in partition ${index} of topic "${topic.name}": the key belongs to partition ${expected}. ` +
      `Name "${partitionName(topic.name, expected)}", use the murmur2 partitioner of Kafka's Java client (in librdkafka, set partitioner=murmur2_random), ` +
      "or create the topic with --partitioning client (PARTITIONING_CLIENT in the API)",
    { metadata: { ...metadataOf(topic), key, partition: index, expectedPartition: expected } },
  );
}

/** Shared by all calls, which are synchronous. */
const found: RecordKey = { start: 0, end: 0, isDeletion: false };

/** As {@link checkKeyBelongs}, for the keys of records. */
export function checkRecordsBelong(partition: PartitionOfTopic, records: RecordSpans): void {
  if (!partition.topic.isByKey) return;
  const { bytes, starts, ends, count } = records;
  for (let at = 0; at < count; at += 1) {
    if (findKey(bytes, starts[at]!, ends[at]!, found))
      checkKeyBelongs(partition, bytes, found.start, found.end);
  }
}

/** The error for a request that needs one partition. @param why continues "and" */
export function partitionRequired(
  topic: PartitionedTopic,
  why = "this request applies to only one",
  advice = `Name a partition, ${rangeOf(topic)}`,
): ProglogError {
  const { name, partitionCount } = topic;
  return new ProglogError(
    "PARTITION_REQUIRED",
    `Cannot use topic "${name}": it has ${partitionCount} partitions, and ${why}. ${advice}`,
    { metadata: metadataOf(topic) },
  );
}

/** The error for an offset without a partition. */
export function offsetNeedsPartition(
  topic: PartitionedTopic,
  advice = `Name a partition, ${rangeOf(topic)}`,
): ProglogError {
  return partitionRequired(topic, "each has its own offsets", advice);
}

/** The names of a topic's partitions, for a message. */
export function rangeOf({ name, partitionCount }: PartitionedTopic): string {
  return `from "${partitionName(name, 0)}" to "${partitionName(name, partitionCount - 1)}"`;
}

/** What a client needs in order to address the partitions itself. */
export function metadataOf({ id, isByKey, name, partitionCount }: PartitionedTopic) {
  return { topic: name, topicId: id, partitionCount, partitioning: isByKey ? "key" : "client" };
}

const SHOWN_CHARACTERS_MAX = 100;

/** A key as text for an error. */
export function shownKey(key: Uint8Array): string {
  const text = new TextDecoder().decode(key.subarray(0, 4 * SHOWN_CHARACTERS_MAX + 4));
  return shortened(text, SHOWN_CHARACTERS_MAX);
}
