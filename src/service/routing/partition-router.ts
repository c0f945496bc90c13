import { hasReason, ProglogError, withMetadata } from "../../base/errors.ts";
import { ancestorIdsOf, hasSplit } from "../../base/generations.ts";
import { parsePartitionName, partitionName, partitionWithId } from "../../base/partitions.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import { topicReplaced } from "../../topics/definitions/errors.ts";
import {
  checkNotGrown,
  firstIdOf,
  type PartitionedTopic,
} from "../../topics/records/partitioning.ts";
import type { Partition } from "../../topics/topics.ts";
import type { Rule, TopicRequest } from "../operation.ts";
import { notLeader } from "./errors.ts";
import { ANY_PARTITION, type ChosenPartition } from "./partition-choice.ts";

/** Selects the partition for a request that names only its topic. */
export class PartitionRouter {
  /** The partition of each topic that took the last batch without keys. */
  readonly #last = new WeakMap<PartitionedTopic, number>();

  /**
   * @param forwardedId `partitionIdOf` the partition that a forwarding server has selected, from the topic's present ID
   * @param choose finds the partition from the content of the request
   * @returns undefined if the request has to name its partition
   * @throws what `choose` throws; NOT_LEADER if another server has selected a partition of another topic of this name
   */
  select(
    topic: PartitionedTopic,
    forwardedId: number | undefined,
    view: ClusterView,
    choose: () => ChosenPartition,
  ): number | undefined {
    if (forwardedId !== undefined) {
      const partition = partitionWithId(forwardedId, topic.id, topic.partitionCount);
      // One of the two servers is behind. The other one tries again until they agree.
      if (partition === undefined) throw notLeader(topic.name, undefined);
      return partition;
    }
    const chosen = choose();
    return chosen === ANY_PARTITION ? this.#next(topic, view) : chosen;
  }

  /** Takes the partitions in turn, and skips those that are known to have no leader. */
  #next(topic: PartitionedTopic, view: ClusterView): number {
    const { name, partitionCount } = topic;
    // Servers begin at different partitions, because their IDs differ.
    const last = this.#last.get(topic) ?? view.nodeId.charCodeAt(view.nodeId.length - 1);
    let partition = last;
    for (let tried = 0; tried <= partitionCount; tried += 1) {
      partition = (partition + 1) % partitionCount;
      const route = view.routePartition({ topic: partitionName(name, partition) }, "leader");
      if (route.kind === "here") break;
      if (route.kind === "there" && !view.isDown(route.leader.nodeId)) break;
    }
    this.#last.set(topic, partition);
    return partition;
  }
}

/**
 * Tells a caller that has the ID of a deleted topic so, before it is told to name a partition. A higher ID may be that
 * of a topic which this server does not know yet.
 * @throws TOPIC_REPLACED; as {@link checkNotGrown}
 */
export function checkNotReplaced({ topicId = 0 }: TopicRequest, topic: PartitionedTopic): void {
  checkNotGrown(topic, topicId);
  if (topicId !== 0 && topicId < firstIdOf(topic))
    throw topicReplaced(topic.name, topic.id, topicId);
}

/** True if the request has the ID of one of the generations of a topic that has grown. */
export function isIdOf({ topicId }: TopicRequest, topic: PartitionedTopic | undefined): boolean {
  return topic?.generations?.some(({ id }) => id === topicId) === true;
}

/** True if the request has the ID of the partition that its content selects, or of one from which that was split. */
export function hasAncestorId<Request>(
  { followsKey, partitionOf }: Rule<Request>,
  request: Request,
  topic: PartitionedTopic,
): boolean {
  const { topicId } = request as TopicRequest;
  if (!followsKey || !topicId || !hasSplit(topic.generations)) return false;
  try {
    const chosen = partitionOf?.(request, topic);
    if (typeof chosen !== "number") return false;
    return ancestorIdsOf(topic.id, topic.generations, chosen).includes(topicId);
  } catch (thrown) {
    if (needsSeveral(thrown)) return false;
    throw thrown;
  }
}

/** True if the request's ID may be that of a generation which this server does not know yet. */
export function mayHaveGrown(request: TopicRequest, topic: PartitionedTopic | undefined): boolean {
  return topic !== undefined && (request.topicId ?? 0) > topic.id + topic.partitionCount;
}

/**
 * Must directly precede a change that all partitions share, which would otherwise miss partitions that are being added.
 * @param routed the topic as it was when the request was routed, if the request has waited since
 * @throws NOT_LEADER, after which the request is routed again
 */
export function unlessGrowing(
  topic: Partition,
  routed: Pick<Partition, "partition"> = topic,
): Partition {
  if (topic.isGrowing || topic.partition !== routed.partition)
    throw notLeader(topic.info.name, undefined);
  return topic;
}

/** The request for one partition of the topic that it names. */
export function toPartition<Request>(
  request: Request,
  topic: PartitionedTopic,
  partition: number,
): Request {
  return { ...request, topic: partitionName(topic.name, partition), routedIn: topic };
}

/** True if a request has failed without effect, possibly because this server routed it by outdated cluster metadata. */
export function mayBeMisrouted(thrown: unknown): boolean {
  if (!(thrown instanceof ProglogError) || thrown.metadata["outcome"] === "unknown") return false;
  const reasons = ["TOPIC_NOT_FOUND", "WRONG_PARTITION", "PARTITION_REQUIRED"] as const;
  return reasons.some((reason) => hasReason(thrown, reason));
}

/** True if no single partition can serve the request. */
export function needsSeveral(thrown: unknown): boolean {
  return hasReason(thrown, "PARTITION_REQUIRED") || hasReason(thrown, "KEYS_SPAN_PARTITIONS");
}

/** PARTITION_REQUIRED tells a producer the layout. This adds whether it should spread small bulks (ADR 27). */
export async function withGroupHint(
  thrown: unknown,
  topic: PartitionedTopic,
  view: ClusterView,
): Promise<unknown> {
  if (!hasReason(thrown, "PARTITION_REQUIRED")) return thrown;
  const isSpread = await view.hasLimitedGroup(topic);
  return isSpread ? withMetadata(thrown, { mayHaveGroups: "true" }) : thrown;
}

/** Refuses the name of a partition for something that belongs to the whole topic. @throws FIELD_INVALID */
export function checkWholeTopic(name: string): void {
  const named = parsePartitionName(name);
  if (named === undefined) return;
  throw new ProglogError(
    "FIELD_INVALID",
    `Cannot change only partition ${named.partition} of topic "${named.topic}": this request applies to all partitions, so name the topic "${named.topic}"`,
    { metadata: { field: "topic" } },
  );
}
