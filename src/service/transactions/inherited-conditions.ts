/* A condition that was read before a split holds for the partition that has inherited its key, at the same offset (ADR 109). */
import { ancestorIdsOf, hasSplit, ownIdOf } from "../../base/generations.ts";
import {
  allPartitions,
  parsePartitionName,
  partitionName,
  partitionOfKey,
  topicOfName,
} from "../../base/partitions.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type { UnchangedKeys } from "../../topics/records/appends.ts";
import type { PartitionedTopic } from "../../topics/records/partitioning.ts";
import type { Split } from "../../topics/state/splits.ts";
import type { TopicRequest } from "../operation.ts";

export type Condition = TopicRequest & UnchangedKeys;

/** Whether a split may have moved a key of the condition. */
export function mayBeInherited(view: ClusterView, { topic }: Condition): boolean {
  return hasSplit(view.partitioned(topicOfName(topic))?.generations);
}

/**
 * Gives the keys that a split has moved conditions on their new partitions. Any other key stays, so that its partition refuses it.
 * @throws TRANSACTION_PENDING
 */
export async function followSplits(
  view: ClusterView,
  conditions: readonly Condition[],
): Promise<Condition[]> {
  const asked = new Map<number, readonly Split[]>();
  const followed: Condition[] = [];
  for (const condition of conditions) {
    const topic = view.partitioned(topicOfName(condition.topic));
    const origin = topic && hasSplit(topic.generations) ? originOf(condition, topic) : undefined;
    const hasLeft = (key: Uint8Array) => partitionOfKey(key, topic?.partitionCount ?? 1) !== origin;
    if (topic === undefined || origin === undefined || !condition.keys.some(hasLeft)) {
      followed.push(condition);
      continue;
    }
    const idOf = (partition: number) => ownIdOf(topic.id, topic.generations, partition);
    const splits =
      asked.get(idOf(origin)) ?? (await view.transactions.call(idOf(origin), "splits", {}));
    asked.set(idOf(origin), splits);
    const heirOf = (key: Uint8Array) => {
      const hasMoved = ({ count, countBefore, offset }: Split) =>
        condition.since <= offset &&
        partitionOfKey(key, countBefore) === origin &&
        partitionOfKey(key, count) !== origin;
      return splits.some(hasMoved) ? (partitionOfKey(key, topic.partitionCount) ?? origin) : origin;
    };
    for (const [heir, keys] of Map.groupBy(condition.keys, heirOf)) {
      const name = partitionName(topic.name, heir);
      followed.push({ topic: name, topicId: idOf(heir), since: condition.since, keys });
    }
  }
  return followed;
}

/** The partition whose offset the condition has. Undefined if its ID is neither a partition's nor one of the topic's. */
function originOf(
  { keys, topic: name, topicId = 0 }: Condition,
  { generations = [], id, partitionCount }: PartitionedTopic,
): number | undefined {
  const named = parsePartitionName(name)?.partition;
  const generation = generations.find((one) => one.id === topicId);
  if (generation === undefined) {
    if (named !== undefined && !ancestorIdsOf(id, generations, named).includes(topicId))
      return undefined;
    return allPartitions(partitionCount).find((one) => ownIdOf(id, generations, one) === topicId);
  }
  if (named !== undefined) return named < generation.partitionCount ? named : undefined;
  const [hashed, other] = new Set(
    keys.map((key) => partitionOfKey(key, generation.partitionCount)),
  );
  return other === undefined ? hashed : undefined;
}
