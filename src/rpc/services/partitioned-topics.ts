import { equals, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type GetTopicResponse,
  type GetTopicResponseSchema,
  type Topic,
  TopicSettingsSchema,
  type UpdateTopicResponse,
  type UpdateTopicResponseSchema,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { requireAll } from "../../service/routing/all-partitions.ts";
import type { SpanningRequest } from "../../service/service.ts";
import type { PartitionedTopic } from "../../topics/records/partitioning.ts";

/* The responses of TopicService for a partitioned topic, made from those of its partitions. */

/** A partition that cannot be reached is reported as unknown. The call fails only if none can be. */
export async function getPartitionedTopic({
  topic,
  serveAll,
}: SpanningRequest<unknown, GetTopicResponse>): Promise<
  MessageInitShape<typeof GetTopicResponseSchema>
> {
  const outcomes = await serveAll();
  const [first] = outcomes.flatMap((outcome) => (outcome.error ? [] : (outcome.value.topic ?? [])));
  if (first === undefined) throw outcomes[0]?.error;
  const partitions = outcomes.map((outcome) => {
    const { partition } = outcome;
    if (outcome.error) return { partition, error: outcome.error.message };
    const { status, topic: own } = outcome.value;
    return { partition, ...(status && { status }), settingsDiffer: !hasSameSettings(own, first) };
  });
  return { topic: asTopic(first, topic), partitions };
}

export async function updatePartitionedTopic({
  topic,
  serveAll,
}: SpanningRequest<unknown, UpdateTopicResponse>): Promise<
  MessageInitShape<typeof UpdateTopicResponseSchema>
> {
  const first = requireAll(await serveAll())[0]?.topic;
  return first === undefined ? {} : { topic: asTopic(first, topic) };
}

function asTopic(partition: Topic, { id, name }: PartitionedTopic): Topic {
  return { ...partition, name, id: BigInt(id) };
}

function hasSameSettings(one: Topic | undefined, { kafkaConfigs, settings }: Topic): boolean {
  if (one?.kafkaConfigs.join() !== kafkaConfigs.join()) return false;
  if (one?.settings === undefined || settings === undefined) return one?.settings === settings;
  return equals(TopicSettingsSchema, one.settings, settings);
}
