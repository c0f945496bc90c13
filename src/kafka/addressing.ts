import { mayKnow } from "../access/caller.ts";
import { ownIdOf } from "../base/generations.ts";
import { KafkaError } from "../base/kafka-errors.ts";
import { PARTITION_COUNT_MAX, partitionName } from "../base/partitions.ts";
import { isTopicName } from "../base/topic-names.ts";
import type { TopicRequest } from "../service/operation.ts";
import type { KafkaCall } from "./call.ts";
import { NO_UUID } from "./wire/schema.ts";

/* Translates between Kafka's identifiers and ours (ADR 57). */

/** How a request names a topic: by its UUID if that is not {@link NO_UUID}, and otherwise by its name. */
export interface TopicReference {
  readonly name: string | null;
  readonly topicId?: string | undefined;
}

/** The first eight bytes of the cluster's ID, followed by the topic's ID. */
export function uuidOf(clusterId: string, topicId: number): string {
  return clusterId.padEnd(16, "0").slice(0, 16) + topicId.toString(16).padStart(16, "0");
}

/** The inverse of {@link uuidOf}. It does not check the cluster. */
export function topicIdOf(uuid: string): number {
  return Number.parseInt(uuid.slice(16), 16);
}

/** The cluster's ID in the form that Kafka's tools expect: 16 bytes in base64url. */
export function kafkaClusterId(clusterId: string): string {
  return Buffer.from(clusterId, "hex").toString("base64url");
}

/**
 * Finds a topic. One that this server does not know gets the ID 0 and one partition. A name that does not exist is not refused here, so that the
 * caller is authorized before it learns that. IDs are easy to guess, so that of a topic on which the caller has no grant
 * counts as unknown.
 * @throws the refusal of the call; UNKNOWN_TOPIC_ID; UNKNOWN_TOPIC_OR_PARTITION for a name that no topic can have
 */
export function resolveTopic(
  { access: { caller }, refusal, service }: KafkaCall,
  { name, topicId = NO_UUID }: TopicReference,
) {
  if (refusal !== undefined) throw refusal;
  if (topicId === NO_UUID) {
    if (name !== null && isTopicName(name))
      return (
        service.kafka.findTopic(name) ?? { name, id: 0, partitionCount: 1, generations: undefined }
      );
    const message = "Cannot use the topic: its name is not valid";
    throw new KafkaError("UNKNOWN_TOPIC_OR_PARTITION", "TOPIC_NAME_INVALID", message);
  }
  const id = topicIdOf(topicId);
  const topic = uuidOf(service.clusterId, id) === topicId ? service.kafka.findTopic(id) : undefined;
  if (topic !== undefined && (caller === undefined || mayKnow(caller, topic.name))) return topic;
  throw unknownTopicId();
}

export function unknownTopicId(): KafkaError {
  return new KafkaError("UNKNOWN_TOPIC_ID", "TOPIC_NOT_FOUND", "No topic has this ID");
}

/** The address of a partition in the service's requests. @throws as {@link resolveTopic} */
export function resolvePartition(
  call: KafkaCall,
  reference: TopicReference,
  index: number,
): Required<Pick<TopicRequest, "topic" | "topicId">> {
  const found = resolveTopic(call, reference);
  const { id: topicId, partitionCount } = found;
  // A caller without a grant must not learn of a split.
  const { caller } = call.access;
  if (caller === undefined || mayKnow(caller, found.name))
    call.session.layouts.note(topicId, partitionCount);
  if (index === 0 && partitionCount === 1) return { topic: found.name, topicId };
  if (index >= 0 && index < partitionCount)
    return {
      topic: partitionName(found.name, index),
      topicId: ownIdOf(topicId, found.generations, index),
    };
  // No topic has a partition with this number.
  return { topic: partitionName(found.name, PARTITION_COUNT_MAX), topicId };
}
