import { ownIdOf } from "../../base/generations.ts";
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { topicOf } from "./cluster-archive.ts";
import type { ArchivedTopic } from "./partition-archive.ts";

/** Partitions that are copied at the same time. Each holds up to two parts in memory. */
export const CONCURRENT_PARTITIONS_MAX = 4;

/**
 * A topic in an archive. Each partition of a partitioned topic has an archive of its own. The topic then has its own name
 * and its first ID here, and the state of {@link newestPartition}.
 */
export interface WholeTopic extends ArchivedTopic {
  /** By their numbers. An element is undefined if the archive has nothing of that partition. */
  readonly partitions?: readonly (ArchivedTopic | undefined)[];
  /** The partition that was saved last, if possible of those with which the topic was created. */
  readonly newestPartition?: ArchivedTopic;
}

/**
 * Combines partitions by the ID of their topic, so those of two topics with one name stay apart.
 * @param archived by rising ID, as the result is
 */
export function wholeTopics(archived: readonly ArchivedTopic[]): WholeTopic[] {
  const byId = Map.groupBy(archived, (one) => one.generations?.[0]?.id ?? topicOf(one).topicId);
  const topics = Array.from(byId, ([topicId, found]) => combine(topicId, found));
  return topics.sort((left, right) => left.topicId - right.topicId);
}

function combine(topicId: number, found: readonly ArchivedTopic[]): WholeTopic {
  // Some partitions may have been saved before the topic grew.
  const { generations } = greatest(found, (one) => one.generations?.length ?? 0);
  const [first, second] = generations ?? [];
  const original = found.filter((one) => second === undefined || one.topicId < second.id);
  const newest = greatest(
    original.length > 0 ? original : found,
    ({ state }) => state?.timeUs ?? 0,
  );
  const name = topicOfName(newest.name);
  if (name === newest.name && generations === undefined) return newest;
  // Version 0.4.0 can back up a partition by its name, but does not record the count.
  const { partitionCount } = greatest(found, (one) => one.partitionCount ?? 0);
  const byId = new Map(found.map((one) => [one.topicId, one]));
  const partitions = Array.from({ length: partitionCount ?? 0 }, (_, at) => {
    const one = byId.get(ownIdOf(topicId, generations, at));
    return one && { ...one, name: partitionName(name, at) };
  });
  const grown = first && { generations, createTimeUs: first.createTimeUs };
  return {
    ...newest,
    ...grown,
    name,
    topicId,
    partitionCount,
    partitions,
    newestPartition: newest,
  };
}

function greatest<T>(items: readonly T[], measure: (item: T) => number): T {
  return items.reduce((best, one) => (measure(one) > measure(best) ? one : best));
}

/** A topic as it was before it grew beyond this number of partitions. */
export function beforeGrowth(
  { partitions = [], ...topic }: WholeTopic,
  partitionCount: number,
): WholeTopic {
  if (partitionCount === 1) return { ...topic, partitionCount: undefined };
  return { ...topic, partitionCount, partitions: partitions.slice(0, partitionCount) };
}

/** The archived partitions of a topic, or the topic itself if it is not partitioned. */
export function membersOf(topic: WholeTopic): ArchivedTopic[] {
  return topic.partitions?.filter((partition) => partition !== undefined) ?? [topic];
}

/** The partitions that have no complete backup. */
export function missingPartitions({ partitions = [] }: WholeTopic): number[] {
  return partitions.flatMap((partition, at) => (partition?.state === undefined ? [at] : []));
}

/** A cluster creates fewer topics of its largest size between its last backup and its end. */
const PARTITIONED_TOPICS_LOST_MAX = 16;

/**
 * The IDs that a cluster may have given to partitions after its last backup. A restore skips them, in addition to those
 * that the server skips, so that fencing tokens keep rising.
 */
export function lostPartitionIds(topics: readonly WholeTopic[]): number {
  const largest = topics.reduce(
    (most, { partitionCount = 0 }) => Math.max(most, partitionCount),
    0,
  );
  return largest * PARTITIONED_TOPICS_LOST_MAX;
}

/** Such as `partition 3` or `partitions 0-5, 9`. @param partitions rising */
export function printPartitions(partitions: readonly number[]): string {
  const ranges: string[] = [];
  let first = 0;
  for (const [at, partition] of partitions.entries()) {
    if (partitions[at + 1] === partition + 1) continue;
    ranges.push(at === first ? `${partition}` : `${partitions[first]}-${partition}`);
    first = at + 1;
  }
  return `${partitions.length === 1 ? "partition" : "partitions"} ${ranges.join(", ")}`;
}
