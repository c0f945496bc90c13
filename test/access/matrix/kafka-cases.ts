import type { WideAction } from "../../../src/access/grants.ts";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../src/kafka/wire/schema.ts";
import { BROKER_RESOURCE, TOPIC_RESOURCE } from "../../kafka/support/admin.ts";
import { batchOf } from "../../kafka/support/batches.ts";
import { GROUP_RESOURCE } from "../../kafka/support/shares.ts";
import { addPartitionsRequest, TRANSACTIONAL } from "../../kafka/support/transactions.ts";
import { encodeRequest, type WireClient } from "../../kafka/support/wire-client.ts";
import { type GroupKind, type GroupSubject, joinRequest, newGroupId } from "./kafka-groups.ts";
import type { TransactionKind, TransactionSubject } from "./kafka-transactions.ts";
import { GROUP, KEY, newName, PARTITION } from "./requests.ts";
import type { NarrowRule } from "./rules.ts";

/* The access that each of Kafka's APIs must need, as docs/reference/kafka.md describes it, and a valid request for it. */

export type KafkaRule =
  /** The action on the topic of the request. */
  | Exclude<WideAction, "monitor" | "admin">
  /** Any action on the topic of the request. */
  | "sight"
  /** Any action on any topic. */
  | "some sight"
  /** `produce` or `append` on any topic. */
  | "some produce"
  /** No invalid credentials. */
  | "identity";

/** What a request is about. It may or may not exist. */
export interface Subject extends GroupSubject, TransactionSubject {
  readonly name: string;
  readonly topicId: string;
  /** A name that no topic has. The grants that cover `name` cover it too. */
  readonly newName: string;
  /** Of the server that gets the request. */
  readonly brokerId: number;
}

export interface KafkaCase {
  readonly name: string;
  readonly spec: ApiSpec;
  /** Its keys in the server's table of rules. */
  readonly guardNames: readonly string[];
  readonly rule: KafkaRule;
  readonly narrow?: NarrowRule;
  /** The request names the topic by its ID only. */
  readonly isById?: true;
  /** The request names no topic, and the response omits this unless the caller may see it. */
  readonly lists?: "name" | "topicId" | "groupId" | "transactionalId";
  /** The group that the request needs. */
  readonly group?: GroupKind;
  /** The transaction that the request needs. */
  readonly transaction?: TransactionKind;
  /** The caller that may send it, if the creator of the group may not. */
  readonly holder?: string;
  /** A caller without access is told this in place of a denial. */
  readonly hiddenAs?: "GROUP_ID_NOT_FOUND" | "INVALID_PRODUCER_ID_MAPPING";
  /** An authorized request changes the state. */
  readonly changes?: true;
  /** Only one server serves it. The other answers with this code. */
  readonly elsewhere?: "NOT_LEADER_OR_FOLLOWER" | "NOT_COORDINATOR" | "omitted";
  /** The code that a caller with the rule's grant gets. */
  readonly allowed?:
    | "POLICY_VIOLATION"
    | "SECURITY_DISABLED"
    | "GROUP_AUTHORIZATION_FAILED"
    | "INVALID_RECORD_STATE";
  /** Whether the request contains the name of the subject's topic. */
  names(subject: Subject): boolean;
  send(client: WireClient, subject: Subject): Promise<unknown>;
}

type Options = Partial<KafkaCase> & { readonly version?: number; readonly variant?: string };

function of<Request>(
  spec: ApiSpec<Request>,
  rule: KafkaRule,
  request: (subject: Subject) => NoInfer<Init<Request>>,
  { variant, version, ...options }: Options = {},
): KafkaCase {
  return {
    spec,
    rule,
    guardNames: [`kafka/${spec.name}`],
    name: [spec.name, variant, options.isById && "by ID"].filter(Boolean).join(" "),
    names: (subject) =>
      encodeRequest(spec, request(subject), version ?? spec.last).includes(subject.name),
    send: (client, subject) => client.call(spec, request(subject), version),
    ...options,
  };
}

const AT_LEADER = { elsewhere: "NOT_LEADER_OR_FOLLOWER" } as const;
const APPEND = { ...AT_LEADER, narrow: ["append", "own"], changes: true } as const;
const READ = { ...AT_LEADER, narrow: ["read", "whole"] } as const;

function produce(value: string) {
  const partitionData = [{ index: PARTITION, records: batchOf([{ key: KEY, value }]) }];
  return (topic: Subject) => ({ acks: -1, topicData: [{ ...topic, partitionData }] });
}

function fetch({ name: topic, topicId }: Subject) {
  const partitions = [{ partition: PARTITION, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  return { topics: [{ topic, topicId, partitions }] };
}

/** Adds the partition to a session, so that only an incremental request names it. */
async function fetchInSession(client: WireClient, subject: Subject) {
  const other = { topic: "unrelated", partitions: [0] };
  const opening = { sessionEpoch: 0, topics: [{ ...other, partitions: [{}] }] };
  const { sessionId } = await client.call(APIS.FETCH, opening, 12);
  const session = { sessionId, sessionEpoch: 1, forgottenTopicsData: [other] };
  const response = await client.call(APIS.FETCH, { ...fetch(subject), ...session }, 12);
  // The matrix compares responses, and every session has another ID.
  return { ...response, sessionId: Math.sign(response.sessionId) };
}

function configs({ name }: Subject) {
  const config = { name: "retention.ms", value: "86400000" };
  return { resources: [{ resourceType: TOPIC_RESOURCE, resourceName: name, configs: [config] }] };
}

const CLASSIC = { group: "classic", elsewhere: "NOT_COORDINATOR" } as const;
const CONSUMER = { ...CLASSIC, group: "consumer" } as const;
const EMPTY = { ...CLASSIC, group: "empty" } as const;
const HIDDEN = { ...EMPTY, hiddenAs: "GROUP_ID_NOT_FOUND" } as const;

function commit({ generationId, groupId, memberId, name, topicId }: Subject) {
  const topics = [
    { name, topicId, partitions: [{ partitionIndex: PARTITION, committedOffset: 2 }] },
  ];
  return { groupId, memberId, generationIdOrMemberEpoch: generationId, topics };
}

function offsets({ groupId, name, topicId }: Subject) {
  return { groups: [{ groupId, topics: [{ name, topicId, partitionIndexes: [PARTITION] }] }] };
}

const NEW_MEMBER = { memberId: "new", rebalanceTimeoutMs: 1_000 };

const GROUP_CASES: readonly KafkaCase[] = [
  of(APIS.JOIN_GROUP, "consume", ({ groupId, name }) => joinRequest(groupId, name), {
    ...EMPTY,
    changes: true,
  }),
  // Some of the refused callers may consume this topic, but not that of the member that they would replace.
  of(APIS.JOIN_GROUP, "consume", ({ groupId }) => joinRequest(groupId, "other"), {
    ...CLASSIC,
    variant: "with another topic",
    allowed: "GROUP_AUTHORIZATION_FAILED",
  }),
  of(APIS.SYNC_GROUP, "consume", (member) => member, CLASSIC),
  of(APIS.HEARTBEAT, "consume", (member) => member, CLASSIC),
  of(
    APIS.LEAVE_GROUP,
    "consume",
    ({ groupId, memberId }) => ({ groupId, members: [{ memberId }] }),
    { ...CLASSIC, changes: true },
  ),
  of(
    APIS.CONSUMER_GROUP_HEARTBEAT,
    "consume",
    ({ groupId, name }) => ({ groupId, ...NEW_MEMBER, subscribedTopicNames: [name] }),
    { ...EMPTY, changes: true },
  ),
  of(APIS.CONSUMER_GROUP_HEARTBEAT, "consume", (member) => ({ ...member, memberEpoch: -1 }), {
    ...CONSUMER,
    variant: "that leaves",
    changes: true,
  }),
  of(
    APIS.CONSUMER_GROUP_HEARTBEAT,
    "consume",
    () => ({ groupId: newGroupId(), ...NEW_MEMBER, subscribedTopicRegex: "guarded.*" }),
    { ...EMPTY, variant: "with a pattern", lists: "topicId" },
  ),
  of(APIS.OFFSET_COMMIT, "consume", commit, { ...CLASSIC, version: 9, changes: true }),
  of(APIS.OFFSET_COMMIT, "consume", commit, { ...EMPTY, isById: true, changes: true }),
  of(APIS.OFFSET_FETCH, "consume", offsets, { ...EMPTY, version: 9 }),
  of(APIS.OFFSET_FETCH, "consume", offsets, { ...EMPTY, isById: true }),
  of(APIS.OFFSET_FETCH, "consume", ({ groupId }) => ({ groups: [{ groupId, topics: null }] }), {
    ...EMPTY,
    version: 9,
    variant: "of all topics",
    lists: "name",
  }),
  of(APIS.OFFSET_DELETE, "consume", commit, { ...HIDDEN, changes: true }),
  of(APIS.LIST_GROUPS, "consume", () => ({}), {
    ...CLASSIC,
    lists: "groupId",
    elsewhere: "omitted",
  }),
  of(APIS.DESCRIBE_GROUPS, "consume", ({ groupId }) => ({ groups: [groupId] }), CLASSIC),
  of(APIS.DESCRIBE_GROUPS, "consume", ({ groupId }) => ({ groups: [groupId] }), {
    ...HIDDEN,
    variant: "without members",
  }),
  of(APIS.CONSUMER_GROUP_DESCRIBE, "consume", ({ groupId }) => ({ groupIds: [groupId] }), CONSUMER),
  of(APIS.DELETE_GROUPS, "consume", ({ groupId }) => ({ groupsNames: [groupId] }), {
    ...HIDDEN,
    changes: true,
  }),
];

const SHARE = { ...CLASSIC, group: "share" } as const;
const EMPTY_SHARE = { ...CLASSIC, group: "empty share", changes: true } as const;
const DELETES_SHARE = {
  ...EMPTY_SHARE,
  holder: "all-but-produce",
  hiddenAs: "GROUP_ID_NOT_FOUND",
} as const;
const WORK = { ...AT_LEADER, narrow: ["work", "own"], isById: true } as const;

function shareJoin(groupId: string, topic: string) {
  return { groupId, memberId: newName(), subscribedTopicNames: [topic] };
}

function shareRequest(
  { topicId }: Subject,
  acknowledgementBatches: { acknowledgeTypes: number[] }[],
) {
  const topics = [{ topicId, partitions: [{ partitionIndex: PARTITION, acknowledgementBatches }] }];
  return { groupId: GROUP, memberId: "member", topics };
}

function shareOffsets({ groupId, name: topicName }: Subject) {
  return {
    groupId,
    topics: [{ topicName, partitions: [{ partitionIndex: PARTITION, startOffset: 1 }] }],
  };
}

function groupConfigs(resourceName: string) {
  const config = { name: "share.delivery.count.limit", value: "7" };
  return { resources: [{ resourceType: GROUP_RESOURCE, resourceName, configs: [config] }] };
}

const SHARE_CASES: readonly KafkaCase[] = [
  of(APIS.SHARE_FETCH, "consume", (topic) => ({ ...shareRequest(topic, []), maxRecords: 1 }), {
    ...WORK,
    changes: true,
  }),
  of(
    APIS.SHARE_ACKNOWLEDGE,
    "consume",
    (topic) => ({ ...shareRequest(topic, [{ acknowledgeTypes: [1] }]), shareSessionEpoch: -1 }),
    { ...WORK, allowed: "INVALID_RECORD_STATE" },
  ),
  of(APIS.SHARE_GROUP_HEARTBEAT, "consume", ({ name }) => shareJoin(GROUP, name), {
    elsewhere: "NOT_COORDINATOR",
    narrow: WORK.narrow,
  }),
  of(APIS.SHARE_GROUP_HEARTBEAT, "consume", ({ name }) => shareJoin(newName(), name), {
    variant: "that creates a consumer group",
    elsewhere: "NOT_COORDINATOR",
    changes: true,
    guardNames: ["kafka/CreateGroup"],
  }),
  of(APIS.SHARE_GROUP_HEARTBEAT, "consume", (member) => ({ ...member, memberEpoch: -1 }), {
    ...SHARE,
    variant: "that leaves",
    changes: true,
  }),
  of(APIS.SHARE_GROUP_DESCRIBE, "consume", ({ groupId }) => ({ groupIds: [groupId] }), SHARE),
  of(
    APIS.DESCRIBE_SHARE_GROUP_OFFSETS,
    "consume",
    ({ groupId, name }) => ({
      groups: [{ groupId, topics: [{ topicName: name, partitions: [PARTITION] }] }],
    }),
    { group: "share", guardNames: ["kafka/DescribeShareGroupOffsets", "kafka/GetGroup"] },
  ),
  of(
    APIS.DESCRIBE_SHARE_GROUP_OFFSETS,
    "consume",
    ({ groupId }) => ({ groups: [{ groupId, topics: null }] }),
    { group: "share", variant: "of all topics", lists: "topicId" },
  ),
  of(APIS.ALTER_SHARE_GROUP_OFFSETS, "consume", shareOffsets, {
    ...EMPTY_SHARE,
    guardNames: ["kafka/AlterShareGroupOffsets", "kafka/MoveGroup"],
  }),
  of(APIS.DELETE_SHARE_GROUP_OFFSETS, "manage", shareOffsets, {
    ...DELETES_SHARE,
    guardNames: ["kafka/DeleteShareGroupOffsets", "kafka/DeleteGroup"],
  }),
  of(APIS.DELETE_GROUPS, "manage", ({ groupId }) => ({ groupsNames: [groupId] }), {
    ...DELETES_SHARE,
    variant: "of a ShareGroup",
  }),
  of(APIS.DESCRIBE_CONFIGS, "sight", ({ groupId }) => groupConfigs(groupId), {
    group: "share",
    variant: "of a ShareGroup",
    guardNames: [],
  }),
  of(APIS.INCREMENTAL_ALTER_CONFIGS, "manage", ({ groupId }) => groupConfigs(groupId), {
    group: "share",
    variant: "of a ShareGroup",
    holder: "only-manage",
    changes: true,
    guardNames: ["kafka/UpdateGroup"],
  }),
];

const OPEN = { transaction: "empty", elsewhere: "NOT_COORDINATOR" } as const;
const WRITTEN = { ...AT_LEADER, transaction: "with a record", changes: true } as const;

function partitionOf({ name }: Subject) {
  return { topics: [{ name, partitionIndexes: [PARTITION] }] };
}

function produceInTransaction({
  name,
  producerEpoch: epoch,
  producerId: id,
  transactionalId,
}: Subject) {
  const records = batchOf([{ key: KEY }], {
    attributes: TRANSACTIONAL,
    producer: { id, epoch, sequence: 1 },
  });
  return {
    transactionalId,
    acks: -1,
    topicData: [{ name, partitionData: [{ index: PARTITION, records }] }],
  };
}

const TRANSACTION_CASES: readonly KafkaCase[] = [
  of(
    APIS.INIT_PRODUCER_ID,
    "produce",
    ({ transactionalId }) => ({ transactionalId, transactionTimeoutMs: 1 }),
    { ...OPEN, variant: "of a Txn", changes: true },
  ),
  of(APIS.ADD_PARTITIONS_TO_TXN, "produce", (one) => addPartitionsRequest(one, one.name, [0]), {
    ...OPEN,
    version: 3,
    changes: true,
  }),
  of(APIS.ADD_OFFSETS_TO_TXN, "produce", (one) => one, {
    ...OPEN,
    hiddenAs: "INVALID_PRODUCER_ID_MAPPING",
  }),
  of(APIS.TXN_OFFSET_COMMIT, "consume", (one) => ({ ...one, ...commit(one) }), {
    ...OPEN,
    ...EMPTY,
    isById: true,
    changes: true,
  }),
  of(APIS.END_TXN, "produce", (one) => one, { ...OPEN, changes: true }),
  of(
    APIS.DESCRIBE_TRANSACTIONS,
    "produce",
    (one) => ({ transactionalIds: [one.transactionalId] }),
    OPEN,
  ),
  of(APIS.LIST_TRANSACTIONS, "produce", () => ({}), {
    ...OPEN,
    lists: "transactionalId",
    elsewhere: "omitted",
  }),
  of(APIS.DESCRIBE_PRODUCERS, "consume", partitionOf, AT_LEADER),
  of(APIS.PRODUCE, "produce", produceInTransaction, {
    ...WRITTEN,
    version: 12,
    variant: "in a Txn",
  }),
  of(APIS.WRITE_TXN_MARKERS, "manage", (one) => ({ markers: [{ ...one, ...partitionOf(one) }] }), {
    ...WRITTEN,
    holder: "only-manage",
  }),
];

/** `matrix.test.ts` checks these by themselves, because they precede authentication. */
export const HANDSHAKE_APIS = [APIS.API_VERSIONS, APIS.SASL_HANDSHAKE, APIS.SASL_AUTHENTICATE];

export const KAFKA_CASES: readonly KafkaCase[] = [
  of(APIS.METADATA, "sight", ({ name }) => ({ topics: [{ name }], allowAutoTopicCreation: false })),
  of(APIS.METADATA, "sight", ({ topicId }) => ({ topics: [{ name: null, topicId }] }), {
    isById: true,
  }),
  of(APIS.METADATA, "sight", () => ({ topics: null }), { variant: "of all topics", lists: "name" }),
  of(
    APIS.METADATA,
    "manage",
    ({ newName: name }) => ({ topics: [{ name }], allowAutoTopicCreation: true }),
    {
      variant: "that creates a topic",
      changes: true,
      guardNames: ["kafka/CreateTopics"],
    },
  ),
  of(APIS.DESCRIBE_CLUSTER, "some sight", () => ({})),
  of(
    APIS.DESCRIBE_LOG_DIRS,
    "sight",
    ({ name }) => ({ topics: [{ topic: name, partitions: [PARTITION] }] }),
    { lists: "name", elsewhere: "omitted" },
  ),
  of(APIS.LIST_CONFIG_RESOURCES, "sight", () => ({}), { lists: "name" }),
  of(APIS.FIND_COORDINATOR, "some sight", () => ({ coordinatorKeys: ["group"] })),
  of(APIS.INIT_PRODUCER_ID, "some produce", () => ({ transactionalId: null }), {
    narrow: ["append", "any"],
  }),

  of(APIS.PRODUCE, "produce", produce("x"), { ...APPEND, version: 12 }),
  of(APIS.PRODUCE, "produce", produce("x"), { ...APPEND, isById: true }),
  of(APIS.PRODUCE, "produce", produce("x".repeat(66_000)), {
    ...APPEND,
    version: 12,
    variant: "of a large batch",
  }),
  of(APIS.FETCH, "consume", fetch, { ...READ, version: 12 }),
  of(APIS.FETCH, "consume", fetch, { ...READ, isById: true }),
  of(APIS.FETCH, "consume", fetch, {
    ...READ,
    version: 12,
    variant: "in a session",
    send: fetchInSession,
  }),
  of(
    APIS.LIST_OFFSETS,
    "consume",
    ({ name }) => ({
      topics: [{ name, partitions: [{ partitionIndex: PARTITION, timestamp: -1 }] }],
    }),
    { ...READ, narrow: ["read", "any"] },
  ),

  ...[false, true].map((validateOnly) =>
    of(
      APIS.CREATE_TOPICS,
      "manage",
      ({ newName: name }) => ({
        topics: [{ name, numPartitions: 1, replicationFactor: 1 }],
        validateOnly,
      }),
      validateOnly ? { variant: "that only validates" } : { changes: true },
    ),
  ),
  // Only a caller that may manage the topic learns that it is partitioned by key.
  of(APIS.CREATE_PARTITIONS, "manage", ({ name }) => ({ topics: [{ name, count: 9 }] }), {
    allowed: "POLICY_VIOLATION",
  }),
  of(APIS.DELETE_TOPICS, "manage", ({ name }) => ({ topics: [{ name }] }), { changes: true }),
  of(APIS.DELETE_TOPICS, "manage", ({ topicId }) => ({ topics: [{ name: null, topicId }] }), {
    changes: true,
    isById: true,
  }),
  of(
    APIS.DELETE_RECORDS,
    "manage",
    ({ name }) => ({ topics: [{ name, partitions: [{ partitionIndex: PARTITION, offset: 1 }] }] }),
    { ...AT_LEADER, changes: true },
  ),
  of(APIS.DESCRIBE_CONFIGS, "sight", configs),
  of(
    APIS.DESCRIBE_CONFIGS,
    "some sight",
    ({ brokerId }) => ({
      resources: [{ resourceType: BROKER_RESOURCE, resourceName: `${brokerId}` }],
    }),
    {
      variant: "of a broker",
      guardNames: ["kafka/DescribeBrokerConfigs"],
    },
  ),
  of(APIS.ALTER_CONFIGS, "manage", configs, { changes: true }),
  of(APIS.INCREMENTAL_ALTER_CONFIGS, "manage", configs, { changes: true }),
  of(APIS.LIST_PARTITION_REASSIGNMENTS, "some sight", () => ({ topics: null })),

  ...GROUP_CASES,
  ...SHARE_CASES,
  ...TRANSACTION_CASES,

  of(APIS.DESCRIBE_ACLS, "identity", () => ({}), { allowed: "SECURITY_DISABLED" }),
  of(APIS.CREATE_ACLS, "identity", () => ({ creations: [{}] }), { allowed: "SECURITY_DISABLED" }),
  of(APIS.DELETE_ACLS, "identity", () => ({ filters: [{}] }), { allowed: "SECURITY_DISABLED" }),
];

/** The rules that the matrix for Kafka's protocol covers. */
export const KAFKA_GUARD_NAMES: readonly string[] = [
  ...HANDSHAKE_APIS.map(({ name }) => `kafka/${name}`),
  "kafka/Authenticate",
  ...KAFKA_CASES.flatMap(({ guardNames }) => guardNames),
];
