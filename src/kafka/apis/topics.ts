import { hasReason } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { DELETE_KAFKA_RECORDS, LIST_REASSIGNMENTS } from "../../service/kafka/topics.ts";
import { DELETE_TOPIC } from "../../service/topics.ts";
import { resolvePartition, resolveTopic, unknownTopicId } from "../addressing.ts";
import { SETTINGS_ITEMS } from "../admin/config-descriptions.ts";
import { createTopic } from "../admin/creation.ts";
import { addPartitions } from "../admin/growth.ts";
import {
  ADMIN_CODES,
  type AdminOptions,
  change,
  distinct,
  refuseRepeated,
  serveItems,
} from "../admin/items.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { CLUSTER_CODES, type ErrorCodes, OF_PARTITIONS } from "../errors.ts";
import {
  CREATE_PARTITIONS,
  CREATE_TOPICS,
  type CreatePartitionsRequest,
  type CreateTopicsRequest,
  DELETE_RECORDS,
  DELETE_TOPICS,
  type DeleteRecordsRequest,
  type DeleteTopicsRequest,
  LIST_PARTITION_REASSIGNMENTS,
  type ListPartitionReassignmentsRequest,
} from "../gen/messages.ts";
import { NO_UUID } from "../wire/schema.ts";

/** After NOT_CONTROLLER, clients repeat the request themselves. */
const CATALOGUE_CODES: ErrorCodes = {
  ...ADMIN_CODES,
  byReason: {
    ...ADMIN_CODES.byReason,
    NOT_LEADER: "NOT_CONTROLLER",
    NO_QUORUM: "NOT_CONTROLLER",
    DRAINING: "NOT_CONTROLLER",
  },
};

const TRIM_CODES: ErrorCodes = {
  byReason: { ...OF_PARTITIONS, OFFSET_OUT_OF_RANGE: "OFFSET_OUT_OF_RANGE" },
  otherwise: "REQUEST_TIMED_OUT",
};

/** The settings of a topic take a hundred times the memory of its name, so a response has them only for this many. */
export const DESCRIBED_TOPICS_MAX = 1_000;

/** Java's client expects settings whenever it gets the number of partitions, and fails the whole call otherwise. */
const UNDESCRIBED = { numPartitions: -1, replicationFactor: -1, configs: null };

/** The offset by which DeleteRecords names the end of a partition. */
const HIGH_WATERMARK = -1;

export function topicApis(options: AdminOptions): Api[] {
  return [
    api(CREATE_TOPICS, (request, call) => createTopics(request, call, options), {
      describedItems: ({ topics }) =>
        SETTINGS_ITEMS * Math.min(topics.length, DESCRIBED_TOPICS_MAX),
    }),
    api(CREATE_PARTITIONS, (request, call) => createPartitions(request, call, options)),
    api(DELETE_TOPICS, (request, call) => deleteTopics(request, call, options)),
    api(DELETE_RECORDS, deleteRecords),
    api(LIST_PARTITION_REASSIGNMENTS, listReassignments),
  ];
}

async function createTopics(request: CreateTopicsRequest, call: KafkaCall, options: AdminOptions) {
  call.limitTime(request.timeoutMs);
  const wanted = distinct(request.topics, ({ name }) => name);
  const items = wanted.map((topic) => ({ name: topic.name, topic }));
  let createdCount = 0;
  const topics = await serveItems(call, items, CATALOGUE_CODES, async ({ topic }) => {
    refuseRepeated(topic);
    const fields = await createTopic(call, topic, options, request.validateOnly);
    createdCount += 1;
    return createdCount > DESCRIBED_TOPICS_MAX ? { ...fields, ...UNDESCRIBED } : fields;
  });
  return { topics };
}

async function createPartitions(
  request: CreatePartitionsRequest,
  call: KafkaCall,
  options: AdminOptions,
) {
  call.limitTime(request.timeoutMs);
  const items = distinct(request.topics, ({ name }) => name);
  const results = await serveItems(call, items, CATALOGUE_CODES, async (item) => {
    refuseRepeated(item);
    await addPartitions(call, item, options, request.validateOnly);
    return {};
  });
  return { results };
}

async function deleteTopics(request: DeleteTopicsRequest, call: KafkaCall, options: AdminOptions) {
  call.limitTime(request.timeoutMs);
  const named = request.topicNames.map((name) => ({ name, topicId: NO_UUID }));
  const items = distinct([...request.topics, ...named], ({ name, topicId }) => topicId + name);
  const responses = await serveItems(call, items, CATALOGUE_CODES, async (item) => {
    refuseRepeated(item);
    const isById = item.topicId !== NO_UUID;
    if (isById === (item.name !== null)) {
      const message = "Cannot delete a topic: give either its name or its ID";
      throw new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
    }
    const found = resolveTopic(call, item);
    const target = { topic: found.name, topicId: isById ? found.id : 0 };
    try {
      await change(call, "DeleteTopics", (nested) =>
        nested.run(DELETE_TOPIC, target, (to) => options.remoteTopics.delete(to, target)),
      );
    } catch (thrown) {
      const isGone = hasReason(thrown, "TOPIC_NOT_FOUND") || hasReason(thrown, "TOPIC_REPLACED");
      throw isById && isGone ? unknownTopicId() : thrown;
    }
    return { name: found.name };
  });
  return { responses };
}

async function deleteRecords({ timeoutMs, topics }: DeleteRecordsRequest, call: KafkaCall) {
  call.limitTime(timeoutMs);
  const items = topics.flatMap(({ name, partitions }) =>
    partitions.map((partition) => ({ ...partition, name, lowWatermark: -1 })),
  );
  const results = await serveItems(call, items, TRIM_CODES, async (item) => {
    const address = resolvePartition(call, item, item.partitionIndex);
    const before = item.offset === HIGH_WATERMARK ? "end" : item.offset;
    const { firstOffset } = await change(call, "DeleteRecords", (nested) =>
      nested.run(DELETE_KAFKA_RECORDS, { ...address, before }),
    );
    return { lowWatermark: firstOffset };
  });
  let end = 0;
  return {
    topics: topics.map(({ name, partitions: { length } }) => {
      end += length;
      return { name, partitions: results.slice(end - length, end) };
    }),
  };
}

async function listReassignments({ topics }: ListPartitionReassignmentsRequest, call: KafkaCall) {
  try {
    const moving = await call.run(LIST_REASSIGNMENTS, undefined);
    const wanted = new Map(topics?.map((one) => [one.name, new Set(one.partitionIndexes)]));
    const selected = moving.map(({ name, partitions }) => ({
      name,
      partitions: partitions.filter(
        ({ partitionIndex }) => topics === null || wanted.get(name)?.has(partitionIndex),
      ),
    }));
    return { errorMessage: null, topics: selected.filter((one) => one.partitions.length > 0) };
  } catch (thrown) {
    return call.report(thrown, CLUSTER_CODES);
  }
}
