import { ProglogError } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type { TopicPartition } from "../../cluster/kafka/committed-offsets.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";

export interface NamedPartition {
  readonly topic: string;
  /** If it is set, only the topic with this ID is accepted. */
  readonly topicId?: number | undefined;
  readonly partition: number;
}

/** Authorizes each topic once, and then finds the partitions. */
export function locatePartitions(
  partitions: readonly NamedPartition[],
  view: ClusterView,
  authorize: (topic: string) => void,
) {
  // Responses with several topics have only codes, and thousands of errors would take much memory.
  let missingTopic: ProglogError | undefined;
  const find = (name: string) => {
    try {
      authorize(name);
      const found = view.kafka.topic(name);
      if (found !== undefined) return found;
      missingTopic ??= topicNotFound(name);
      return missingTopic;
    } catch (thrown) {
      if (thrown instanceof ProglogError) return thrown;
      throw thrown;
    }
  };
  const names = new Set(partitions.map(({ topic }) => topic));
  const topics = new Map(Array.from(names, (name) => [name, find(name)]));
  let missing: ProglogError | undefined;
  return partitions.map(({ partition, topic, topicId }): TopicPartition | ProglogError => {
    const found = topics.get(topic);
    if (found instanceof ProglogError) return found;
    const isFound = found !== undefined && (topicId ?? found.id) === found.id;
    if (isFound && partition >= 0 && partition < found.partitionCount)
      return { topic, topicId: found.id, partition };
    missing ??= new ProglogError("TOPIC_NOT_FOUND", "The topic has no such partition");
    return missing;
  });
}

/** Call it in the same turn as {@link locatePartitions}, because the topic could be replaced. */
export function idOfPartition(
  { transactions }: ClusterView,
  { partition, topic }: TopicPartition,
): number {
  const id =
    transactions.partitionIdOf(partitionName(topic, partition)) ??
    transactions.partitionIdOf(topic);
  if (id === undefined) throw topicNotFound(topic);
  return id;
}
