/* Batches that their senders have routed before the topic grew (ADR 109). */

import { hasReason, ProglogError } from "../../base/errors.ts";
import { type Generation, hasSplit } from "../../base/generations.ts";
import { partitionName, topicOfName } from "../../base/partitions.ts";
import { errorOfMisrouted } from "../../topics/producers/misrouted-batches.ts";
import { NEVER_UNCHANGED } from "../../topics/records/appends.ts";
import { grownError, type PartitionedTopic } from "../../topics/records/partitioning.ts";
import type { Acknowledgement, Appending, Partition, ProduceBatch } from "../../topics/topics.ts";
import type { NodeSource } from "../node-source.ts";
import type { TopicRequest } from "../operation.ts";

type Batch = ProduceBatch & Pick<TopicRequest, "topicId">;

/** The layout by which a batch was routed. */
export interface BatchLayout {
  /** Set if that is this generation, so that the batch can only be a retry. */
  readonly earlier?: Generation | undefined;
  /** The topic's number of partitions when the server routed the request. After a split, no later batch of it is appended. */
  readonly partitionCount: number | undefined;
}

export interface BatchPlace extends BatchLayout {
  readonly topic: Partition;
}

/** The earlier generation for which a batch that names the topic is meant. A producer can have been opened only on a single partition. */
function namedGenerationOf(
  { producer, topicId }: Batch,
  { generations, id }: PartitionedTopic,
): Generation | undefined {
  if (topicId) return topicId === id ? undefined : generations?.find((one) => one.id === topicId);
  return producer && generations?.find(({ partitionCount }) => partitionCount === 1);
}

/** Whether the batch means the same in the partitions that its keys have now. */
function followsSplits(batch: Batch, { generations }: PartitionedTopic): boolean {
  const { expectedNextOffset, fencingToken, producer } = batch;
  return hasSplit(generations) && (producer ?? fencingToken ?? expectedNextOffset) === undefined;
}

/** The earlier generation by which a batch that names the topic has to be routed. Such a batch can only be a retry. */
export function earlierGenerationOf(batch: Batch, topic: PartitionedTopic): Generation | undefined {
  return followsSplits(batch, topic) ? undefined : namedGenerationOf(batch, topic);
}

/** Makes the refusal of a batch retryable if a new stream would route it by the partitions of a split. */
export function errorOfStream(
  { view }: NodeSource,
  { routedIn, topic: name }: Pick<TopicRequest, "routedIn" | "topic">,
  batch: Batch,
  thrown: unknown,
): unknown {
  if (!hasReason(thrown, "PARTITION_REQUIRED") && !hasReason(thrown, "WRONG_PARTITION"))
    return thrown;
  const topic = routedIn?.name ?? name;
  const grown = topic === topicOfName(name) ? view.partitioned(topic) : undefined;
  if (
    grown === undefined ||
    grown.id === routedIn?.id ||
    batch.topicId ||
    !followsSplits(batch, grown)
  )
    return thrown;
  const message = `Cannot continue the stream to topic "${topic}": it has grown to ${grown.partitionCount} partitions. Send the unacknowledged batches in a new stream`;
  return new ProglogError("NOT_LEADER", message, {
    metadata: { topic, outcome: "none" },
    cause: thrown,
  });
}

/**
 * @param request has been routed to the partition, or names it
 * @param before the layout of a stream so far. It stays, because no batch may be appended behind one that is refused
 * @throws as `NodeSource.topicOf`
 */
export function placeOfBatch(
  node: NodeSource,
  request: TopicRequest,
  batch: Batch,
  before?: BatchLayout,
): BatchPlace {
  const { topic, earlier = before?.earlier } = locate(node, request, batch);
  const partitionCount = before?.partitionCount ?? topic.splitGate?.partitionCount;
  return { topic, earlier, partitionCount };
}

function locate(
  node: NodeSource,
  request: TopicRequest,
  batch: Batch,
): Pick<BatchPlace, "earlier" | "topic"> {
  const { routedIn, topic: name } = request;
  if (routedIn !== undefined && namedGenerationOf(batch, routedIn) !== undefined)
    return { topic: node.topicOf({ topic: name }), earlier: earlierGenerationOf(batch, routedIn) };
  try {
    return { topic: node.topicOf(request) };
  } catch (thrown) {
    const grown = node.view.partitioned(topicOfName(name));
    if (!hasReason(thrown, "PARTITION_REQUIRED") || grown === undefined) throw thrown;
    const earlier = namedGenerationOf(batch, grown);
    // A stream still has the name that its topic had with one partition.
    const isPlain = name === grown.name;
    if (earlier === undefined || (isPlain && earlier.partitionCount > 1)) throw thrown;
    return { topic: node.topicOf({ topic: isPlain ? partitionName(name, 0) : name }), earlier };
  }
}

/** Returns the first response if the batch is a retry. @throws PARTITION_REQUIRED otherwise */
export async function answerRetry(
  topic: Partition,
  earlier: Generation,
  batch: ProduceBatch,
  options: Appending,
): Promise<Acknowledgement> {
  const grown = topic.partition?.topic;
  if (grown === undefined || hasSplit(grown.generations))
    return await topic.produce(batch, { ...options, partitionCount: earlier.partitionCount });
  const refusal = grownError(grown, earlier);
  const hasProducer = batch.producer !== undefined;
  if (!hasProducer && !batch.options?.some(({ id }) => id)) throw refusal;
  try {
    return await topic.produce({ ...batch, unchanged: NEVER_UNCHANGED }, options);
  } catch (thrown) {
    throw errorOfMisrouted(thrown, refusal, hasProducer);
  }
}
