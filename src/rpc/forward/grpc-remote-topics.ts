import { ERASE_AUTO } from "../../base/setting-definitions.ts";
import { Partitioning, type Topic, TopicService } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { Attempt, ConsistentRead, TopicRequest } from "../../service/operation.ts";
import type { RemoteTopics } from "../../service/remote-topics.ts";
import { AttemptError } from "../../service/routing/errors.ts";
import type { CreateRequest, GrowRequest, UpdateRequest } from "../../service/topics.ts";
import { DEFAULT_TOPIC_SETTINGS, effectiveSettings } from "../../topics/definitions/settings.ts";
import type { DeletedTopic, TopicInfo } from "../../topics/topics.ts";
import { readKafkaConfigs, toKafkaConfigsField } from "../messages/kafka-configs-field.ts";
import { TOPIC_FIELDS } from "../messages/setting-fields.ts";
import { callMethod, toTimeUs } from "./call-method.ts";
import type { ForwardingClient } from "./forwarding-client.ts";
import { toConsistencyField } from "./grpc-remote-log.ts";

const { method: METHODS } = TopicService;

/** Forwards typed requests about topics as calls of `TopicService`. */
export class GrpcRemoteTopics implements RemoteTopics {
  readonly #client: ForwardingClient;

  constructor(client: ForwardingClient) {
    this.#client = client;
  }

  async create(attempt: Attempt, { settings, topic }: CreateRequest): Promise<TopicInfo> {
    const fields = {
      topic,
      settings: TOPIC_FIELDS.toMessage(settings),
      kafkaConfigs: toKafkaConfigsField(settings),
    };
    return toInfo(await callMethod(this.#client, attempt, METHODS.createTopic, fields));
  }

  async get(attempt: Attempt, request: ConsistentRead): Promise<TopicInfo> {
    const fields = { topic: request.topic, consistency: toConsistencyField(request) };
    return toInfo(await callMethod(this.#client, attempt, METHODS.getTopic, fields));
  }

  async update(attempt: Attempt, { changes, cleared, topic }: UpdateRequest): Promise<TopicInfo> {
    const updateMask = TOPIC_FIELDS.toUpdateMask(changes, cleared);
    const kafkaConfigs = toKafkaConfigsField(changes, cleared);
    const fields = { topic, settings: TOPIC_FIELDS.toMessage(changes), updateMask, kafkaConfigs };
    return toInfo(await callMethod(this.#client, attempt, METHODS.updateTopic, fields));
  }

  async grow(attempt: Attempt, request: GrowRequest): Promise<number> {
    const { topic, partitionCount: partitions, validateOnly } = request;
    const fields = {
      topic,
      partitions,
      validateOnly,
      ...(request.isByClient && { partitioning: Partitioning.CLIENT }),
    };
    return (await callMethod(this.#client, attempt, METHODS.addPartitions, fields))
      .previousPartitions;
  }

  async delete(attempt: Attempt, { topic, topicId = 0 }: TopicRequest): Promise<DeletedTopic> {
    return await callMethod(this.#client, attempt, METHODS.deleteTopic, {
      topic,
      topicId: BigInt(topicId),
    });
  }
}

function toInfo({ topic }: { readonly topic?: Topic | undefined }): TopicInfo {
  if (topic?.createTime === undefined) throw new AttemptError("The response has no topic", true);
  const { changes: configs } = readKafkaConfigs(topic.kafkaConfigs);
  return {
    name: topic.name,
    id: Number(topic.id),
    createTimeUs: toTimeUs(topic.createTime),
    settings: { ...TOPIC_FIELDS.read(topic.settings), ...configs },
    effectiveSettings: effectiveSettings(
      { eraseDeletedKeys: ERASE_AUTO, ...TOPIC_FIELDS.read(topic.effectiveSettings), ...configs },
      DEFAULT_TOPIC_SETTINGS,
    ),
  };
}
