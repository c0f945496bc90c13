import { KAFKA_CODES, KafkaError } from "../../base/kafka-errors.ts";
import {
  type ClusterMetadata,
  DESCRIBE_BROKERS,
  DESCRIBE_TOPICS,
  type PartitionMetadata,
  type TopicMetadata,
} from "../../service/kafka/metadata.ts";
import { brokerForClient } from "../../service/kafka/reachable-brokers.ts";
import {
  kafkaClusterId,
  resolveTopic,
  type TopicReference,
  topicIdOf,
  uuidOf,
} from "../addressing.ts";
import { createTopic, withDefaults } from "../admin/creation.ts";
import { type AdminOptions, serveItems } from "../admin/items.ts";
import { type Api, api } from "../api.ts";
import { clusterOperations, topicOperations } from "../authorized-operations.ts";
import { brokerFields } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { CLUSTER_CODES, denialsAs, type ErrorCodes, errorFields, isDenial } from "../errors.ts";
import {
  DESCRIBE_CLUSTER,
  type DescribeClusterRequest,
  METADATA,
  type MetadataRequest,
  type MetadataResponse,
} from "../gen/messages.ts";
import { type Init, NO_UUID } from "../wire/schema.ts";

type TopicFields = Init<MetadataResponse["topics"][number]>;

const TOPIC_CODES: ErrorCodes = {
  byReason: {
    ...denialsAs("TOPIC_AUTHORIZATION_FAILED"),
    TOPIC_NOT_FOUND: "UNKNOWN_TOPIC_OR_PARTITION",
    TOPIC_NAME_INVALID: "INVALID_TOPIC_EXCEPTION",
  },
  otherwise: "LEADER_NOT_AVAILABLE",
};

const CREATION_CODES: ErrorCodes = {
  ...TOPIC_CODES,
  byReason: { ...TOPIC_CODES.byReason, TOPIC_LIMIT: "UNKNOWN_TOPIC_OR_PARTITION" },
};

const BROKER_ENDPOINTS = 1;

export function metadataApis(options: AdminOptions): Api[] {
  return [
    api(METADATA, (request, call) => serveMetadata(request, call, options), {
      describedItems: partitionsOf,
    }),
    api(DESCRIBE_CLUSTER, describeCluster),
  ];
}

function isForAll({ topics }: MetadataRequest, { version }: KafkaCall): boolean {
  return topics === null || (version === 0 && topics.length === 0);
}

function partitionsOf(request: MetadataRequest, call: KafkaCall): number {
  const { service } = call;
  if (isForAll(request, call)) return service.kafka.partitionCount;
  let count = 0;
  for (const { name, topicId } of request.topics ?? []) {
    const key = topicId === NO_UUID ? (name ?? "") : topicIdOf(topicId);
    count += service.kafka.findTopic(key)?.partitionCount ?? 0;
  }
  return Math.min(count, service.kafka.partitionCount);
}

async function serveMetadata(
  request: MetadataRequest,
  call: KafkaCall,
  options: AdminOptions,
): Promise<Init<MetadataResponse>> {
  const isAll = isForAll(request, call);
  const references = request.topics ?? [];
  if (call.refusal !== undefined && isDenial(call.refusal)) return deniedMetadata(references, call);
  const names = new Set<string>();
  const unknownIds = new Set<string>();
  for (const { name, topicId } of references) {
    const found = topicId === NO_UUID ? name : nameOfUuid(topicId, call);
    if (found === null) unknownIds.add(topicId);
    else names.add(found);
  }
  const mayCreate = request.allowAutoTopicCreation && options.autoCreatePartitions > 0;
  const waitingClient =
    request.allowAutoTopicCreation && !mayCreate
      ? { clientId: call.clientId, address: call.session.socket.remoteAddress }
      : undefined;
  const describe = () =>
    call.run(DESCRIBE_TOPICS, { names: isAll ? undefined : [...names], waitingClient });
  const byName = new Set(references.map(({ name, topicId }) => topicId === NO_UUID && name));
  let described = await describe();
  const missing = described.filter(
    (one) =>
      mayCreate && "error" in one && one.error.reason === "TOPIC_NOT_FOUND" && byName.has(one.name),
  );
  const refusals = await createOnFirstUse(missing, call, options);
  if (missing.length > 0) described = await describe();
  const cluster = await call.run(DESCRIBE_BROKERS, undefined);
  const topics = described.map((topic): TopicFields => {
    if (!("error" in topic)) {
      call.session.layouts.note(topic.id, topic.partitions.length);
      const fields = topicFields(topic, cluster.clusterId);
      if (!request.includeTopicAuthorizedOperations) return fields;
      return {
        ...fields,
        topicAuthorizedOperations: topicOperations(call.access.caller, topic.name),
      };
    }
    const errorCode = refusals.get(topic.name) ?? errorFields(topic.error, TOPIC_CODES).errorCode;
    if (byName.has(topic.name)) return { name: topic.name, errorCode };
    // A caller that has only guessed the ID of a topic must not learn its name.
    const id = call.service.kafka.findTopic(topic.name)?.id ?? 0;
    return { name: null, topicId: uuidOf(cluster.clusterId, id), errorCode };
  });
  for (const topicId of unknownIds)
    topics.push({ name: null, topicId, errorCode: KAFKA_CODES.UNKNOWN_TOPIC_ID });
  return { ...clusterFields(cluster, request, call), topics };
}

/** @returns the error codes of the topics that were not created */
async function createOnFirstUse(
  topics: readonly { readonly name: string }[],
  call: KafkaCall,
  options: AdminOptions,
): Promise<ReadonlyMap<string, number | undefined>> {
  const results = await serveItems(call, topics, CREATION_CODES, async ({ name }) => {
    await createTopic(call, withDefaults(name), options);
    return { errorCode: undefined };
  });
  return new Map(results.map(({ errorCode, name }) => [name, errorCode]));
}

function nameOfUuid(topicId: string, call: KafkaCall): string | null {
  try {
    return resolveTopic(call, { name: null, topicId }).name;
  } catch (thrown) {
    if (thrown instanceof KafkaError) return null;
    throw thrown;
  }
}

/** Clients ignore a response without brokers, and would never report the denial. So it names this server alone. */
function deniedMetadata(
  references: readonly TopicReference[],
  call: KafkaCall,
): Init<MetadataResponse> {
  const self = brokerForClient(call.service.kafka.broker, call);
  const errorCode = KAFKA_CODES.TOPIC_AUTHORIZATION_FAILED;
  return {
    brokers: [brokerFields({ ...self, zone: "" }, call)],
    controllerId: self.id,
    topics: references.map((reference) => ({ ...reference, errorCode })),
  };
}

function topicFields({ id, name, partitions }: TopicMetadata, clusterId: string): TopicFields {
  // proglog does not create this topic, but if someone does, patterns skip it as they do in Kafka.
  const isInternal = name === "__consumer_offsets";
  return {
    name,
    isInternal,
    topicId: uuidOf(clusterId, id),
    partitions: partitions.map(partitionFields),
  };
}

/** The leader epoch keeps its default of -1: readers never see uncommitted records, so no log is ever truncated. */
function partitionFields(partition: PartitionMetadata, partitionIndex: number) {
  const { leaderId, replicas, inSync, offline } = partition;
  return {
    partitionIndex,
    errorCode: leaderId === undefined ? KAFKA_CODES.LEADER_NOT_AVAILABLE : KAFKA_CODES.NONE,
    leaderId: leaderId ?? -1,
    replicaNodes: replicas,
    isrNodes: inSync,
    offlineReplicas: offline,
  };
}

function clusterFields(
  { brokers, clusterId, controllerId }: ClusterMetadata,
  { includeClusterAuthorizedOperations }: MetadataRequest | DescribeClusterRequest,
  call: KafkaCall,
) {
  return {
    ...(includeClusterAuthorizedOperations && {
      clusterAuthorizedOperations: clusterOperations(call.access.caller),
    }),
    clusterId: kafkaClusterId(clusterId),
    controllerId: controllerId ?? -1,
    brokers: brokers.map((broker) => brokerFields(broker, call)),
  };
}

async function describeCluster(request: DescribeClusterRequest, call: KafkaCall) {
  try {
    const cluster = await call.run(DESCRIBE_BROKERS, undefined);
    const { brokers, ...rest } = clusterFields(cluster, request, call);
    if (request.endpointType === BROKER_ENDPOINTS)
      return {
        ...rest,
        brokers: brokers.map((broker) => ({ ...broker, brokerId: broker.nodeId })),
      };
    const message = "proglog has no controller endpoints; connect with bootstrap.servers";
    throw new KafkaError("MISMATCHED_ENDPOINT_TYPE", "FIELD_INVALID", message);
  } catch (thrown) {
    return call.report(thrown, CLUSTER_CODES);
  }
}
