import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { type Topic, TopicService } from "../../gen/proglog/v1/topic_service_pb.ts";
import type { ConsistentRead, TopicRequest } from "../../service/operation.ts";
import type { RemoteTopics } from "../../service/remote-topics.ts";
import { AttemptError } from "../../service/routing/errors.ts";
import type { Attempt } from "../../service/service.ts";
import type { CreateRequest, UpdateRequest } from "../../service/topics.ts";
import { DEFAULT_TOPIC_SETTINGS, effectiveSettings } from "../../topics/settings.ts";
import type { TopicInfo } from "../../topics/topics.ts";
import { readKafkaConfigs, toKafkaConfigsField } from "../services/kafka-configs-field.ts";
import { TOPIC_FIELDS } from "../services/setting-fields.ts";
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
    return toInfo(await this.#call(attempt, METHODS.createTopic, fields));
  }

  async get(attempt: Attempt, request: ConsistentRead): Promise<TopicInfo> {
    const fields = { topic: request.topic, consistency: toConsistencyField(request) };
    return toInfo(await this.#call(attempt, METHODS.getTopic, fields));
  }

  async update(attempt: Attempt, { changes, cleared, topic }: UpdateRequest): Promise<TopicInfo> {
    const updateMask = TOPIC_FIELDS.toUpdateMask(changes, cleared);
    const kafkaConfigs = toKafkaConfigsField(changes, cleared);
    const fields = { topic, settings: TOPIC_FIELDS.toMessage(changes), updateMask, kafkaConfigs };
    return toInfo(await this.#call(attempt, METHODS.updateTopic, fields));
  }

  async delete(attempt: Attempt, { topic, topicId = 0 }: TopicRequest): Promise<void> {
    await this.#call(attempt, METHODS.deleteTopic, { topic, topicId: BigInt(topicId) });
  }

  async #call<Input extends DescMessage, Output extends DescMessage>(
    { context, leader }: Attempt,
    { input, name, output, parent }: DescMethodUnary<Input, Output>,
    fields: MessageInitShape<Input>,
  ): Promise<MessageShape<Output>> {
    const request = toBinary(input, create(input, fields));
    const method = `${parent.typeName}/${name}`;
    return fromBinary(output, await this.#client.unary(leader, context, method, request));
  }
}

function toInfo({ topic }: { readonly topic?: Topic | undefined }): TopicInfo {
  if (topic?.createTime === undefined) throw new AttemptError("The response has no topic", true);
  const { nanos, seconds } = topic.createTime;
  const { changes: configs } = readKafkaConfigs(topic.kafkaConfigs);
  return {
    name: topic.name,
    id: Number(topic.id),
    createTimeUs: Number(seconds) * 1_000_000 + Math.floor(nanos / 1_000),
    settings: { ...TOPIC_FIELDS.read(topic.settings), ...configs },
    effectiveSettings: effectiveSettings(
      { ...TOPIC_FIELDS.read(topic.effectiveSettings), ...configs },
      DEFAULT_TOPIC_SETTINGS,
    ),
  };
}
