import assert from "node:assert/strict";
import { create, toBinary } from "@bufbuild/protobuf";
import { encodeText, spansOf } from "../../../../src/base/bytes.ts";
import { PARTITION_COUNT_MAX } from "../../../../src/base/partitions.ts";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { ServerReflection } from "../../../../src/gen/grpc/reflection/v1/reflection_pb.ts";
import { ServerReflection as ServerReflectionAlpha } from "../../../../src/gen/grpc/reflection/v1alpha/reflection_pb.ts";
import { Health } from "../../../../src/gen/health/v1/health_pb.ts";
import { Log } from "../../../../src/gen/log/v1/log_pb.ts";
import { AccessService, Action } from "../../../../src/gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../../../../src/gen/proglog/v1/backup_service_pb.ts";
import { ClusterService } from "../../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import {
  GroupOrder,
  GroupService,
  Outcome,
} from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadDirection, RecordSchema } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning, TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { SETTLED_OFFSETS_MAX, SUBSCRIPTIONS_MAX } from "../../../../src/service/limits.ts";
import {
  COMPRESSED_CONTENT_BYTES_MAX,
  compressBlock,
  encodeBlock,
} from "../../../../src/storage/record-block.ts";
import type { HttpRequest } from "../../../access/matrix/sender.ts";
import { startProducer } from "../../../kafka/support/transactions.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import { SERVICES } from "../../../support/all-services.ts";
import { takeCutWith } from "../../../support/cuts.ts";
import type { Row } from "./row.ts";
import { rpc } from "./rpc-row.ts";
import { KEY, type Scene } from "./scene.ts";

const WAIT = { seconds: 60n };
const PAGE = { pageSize: 1_000 };
const GROUP = "workers";
const LONGEST_TEXT = "x".repeat(1_024);

function times<T>(length: number, item: (at: number) => T): T[] {
  return Array.from({ length }, (_, at) => item(at));
}

/** Distinct keys of a few bytes. */
const KEYS = times(1_000, (at) => encodeText(`${at}`));

/** Records of at most 100 KiB that nearly fill a request, also in base64. */
function largeRecords({ scale }: Scene) {
  const value = new Uint8Array(100 * KIB);
  return times(Math.floor(scale.requestBytes / (value.length + 64)), () => ({ value }));
}

/** The most records, each with a key and an ID, under the largest condition. */
async function manyRecords(scene: Scene) {
  const { batchRecords } = scene.scale;
  const topic = await scene.topic();
  const { topicId } = await scene.admin(LogService).consume({ topic });
  return {
    topic,
    topicId,
    records: times(batchRecords, (at) => ({ key: encodeText(`k${at}`) })),
    recordOptions: times(batchRecords, (index) => ({ index, id: `${index}` })),
    unchangedKeys: KEYS,
    unchangedSince: 0n,
  };
}

/** The largest headers. They differ, so that HTTP/2 cannot share them between requests. */
function withLargestHeaders(request: HttpRequest) {
  return (number: number) => {
    const fields = times(200, (at) => [`x-${at}`, `${number}`.padStart(30, "x")]);
    return { ...request, headers: { ...request.headers, ...Object.fromEntries(fields) } };
  };
}

/** Repeats the message of a request stream. */
function repeated(count: (scene: Scene) => number) {
  return (request: HttpRequest, scene: Scene) => ({
    ...request,
    body: Buffer.concat(Array(count(scene)).fill(request.body)),
  });
}

const log = LogService.method;

const LOG_ROWS = [
  rpc(
    log.produce,
    async (scene) => ({ topic: await scene.topic(), records: largeRecords(scene) }),
    { count: 18 },
  ),
  rpc(log.produce, manyRecords, {
    variant: "with many records",
    count: 6,
  }),
  rpc(
    log.produceStream,
    async (scene) => ({ batches: [{ topic: await scene.topic(), records: largeRecords(scene) }] }),
    { count: 10, alter: repeated(() => 2) },
  ),
  rpc(
    log.produceStream,
    async (scene) => {
      const topic = await scene.topic();
      return { batches: times(scene.scale.batchRecords / 4, () => ({ topic, records: [{}] })) };
    },
    { variant: "with many batches", count: 5 },
  ),
  rpc(
    TransactionService.method.commit,
    async (scene) => ({
      id: "large",
      appends: [{ topic: await scene.topic(), records: largeRecords(scene) }],
    }),
    { count: 18 },
  ),
  rpc(
    TransactionService.method.commit,
    async (scene) => {
      const { recordOptions, records, topic, topicId } = await manyRecords(scene);
      return {
        id: "many",
        appends: [{ topic, records, recordOptions }],
        conditions: [{ topic, topicId, keys: KEYS }],
      };
    },
    { variant: "with many records", count: 6 },
  ),
  rpc(log.openProducer, async (scene) => ({
    topic: await scene.topic(),
    producerId: "p".repeat(64),
  })),
  rpc(log.consume, async (scene) => ({ topic: await scene.large() }), { count: 14 }),
  rpc(log.consume, async (scene) => ({ topic: await scene.large() }), {
    variant: "that accepts gzip",
    count: 14,
    alter: (request) => ({
      ...request,
      headers: { ...request.headers, "accept-encoding": "gzip" },
    }),
  }),
  rpc(log.consume, async (scene) => ({ topic: await scene.compressed(), key: encodeText(KEY) }), {
    variant: "by key of a compressed topic",
    count: 14,
  }),
  rpc(log.consumeStream, async (scene) => ({ topic: await scene.compressed() }), {
    variant: "of a compressed topic",
    count: 12,
    waits: true,
  }),
  rpc(log.consume, async (scene) => ({ topic: await scene.tiny(), maxRecords: 100_000 }), {
    variant: "of tiny records",
    count: 7,
  }),
  rpc(
    log.consume,
    async (scene) => ({ topic: await scene.empty(), key: encodeText(LONGEST_TEXT), wait: WAIT }),
    { variant: "that waits", count: 70, waits: true },
  ),
  rpc(log.consumeStream, async (scene) => ({ topic: await scene.large() }), {
    count: 12,
    waits: true,
  }),
  rpc(
    log.consumeStream,
    async (scene) => {
      const value = new Uint8Array(Math.min(scene.scale.requestBytes, MIB) - 2 * KIB);
      return { topic: await scene.fill(await scene.topic(), 1, value) };
    },
    { variant: "of one recent record", count: 60, waits: true },
  ),
  rpc(log.consumeStream, async (scene) => ({ topic: await scene.tiny() }), {
    variant: "of tiny records",
    count: 6,
    waits: true,
  }),
  rpc(
    log.consumeStream,
    async (scene) => ({
      topic: await scene.large(),
      key: encodeText(KEY),
      direction: ReadDirection.NEWEST_FIRST,
    }),
    { variant: "from the newest record", count: 6 },
  ),
  rpc(log.consumeStream, async (scene) => ({ topic: await scene.empty() }), {
    variant: "that waits",
    count: 100,
    waits: true,
  }),
  rpc(log.consumeStream, async (scene) => ({ topic: await scene.empty() }), {
    variant: "over HTTP/1.1",
    isHttp1: true,
    count: 100,
    waits: true,
  }),
  rpc(
    log.getLatest,
    async (scene) => ({ topic: await scene.large(), keys: KEYS.map(() => encodeText(KEY)) }),
    { count: 7 },
  ),
  rpc(Log.method.produce, () => ({ record: new Uint8Array(100 * KIB) })),
  rpc(
    Log.method.consume,
    async (scene) => {
      const record = new Uint8Array(Math.min(1_000 * KIB, scene.scale.requestBytes - KIB));
      const { offset } = await scene.admin(Log).produce({ record });
      return { offset };
    },
    { count: 18 },
  ),
];

function subscriptions(topic: string, count = SUBSCRIPTIONS_MAX) {
  return times(count, (at) => ({ id: BigInt(at + 1), read: { topic } }));
}

const { follow, changeSubscriptions } = FollowService.method;

const FOLLOW_ROWS = [
  rpc(follow, async (scene) => ({ subscriptions: subscriptions(await scene.empty()) }), {
    count: 2,
    waits: true,
  }),
  rpc(follow, async (scene) => ({ subscriptions: subscriptions(await scene.large(), 4) }), {
    variant: "with large records",
    count: 6,
    waits: true,
  }),
  rpc(
    follow,
    async (scene) => ({
      subscriptions: subscriptions(await scene.empty(), 500).map((one) => ({ ...one, token: "x" })),
    }),
    { variant: "with refused subscriptions", count: 2, waits: true },
  ),
  rpc(
    changeSubscriptions,
    async (scene) => ({
      streamId: LONGEST_TEXT,
      added: subscriptions(await scene.empty(), scene.scale.listItems),
    }),
    { expected: /^FOLLOW_NOT_FOUND$/ },
  ),
];

/** Fills the list of topics, with the longest names. */
function manyTopics(scene: Scene): Promise<unknown> {
  const create = (at: number) => scene.topic(`${at}`.padStart(249, "t"));
  return scene.once("topics", async () => {
    for (let at = 0; at < scene.scale.listItems; at += 1) await create(at);
  });
}

/** A partitioned topic with a consumer group. */
function wide(scene: Scene) {
  return scene.once("wide", async () => {
    const partitions = Math.min(PARTITION_COUNT_MAX, scene.scale.listItems / 10);
    const target = { topic: await scene.topic("wide", partitions), group: GROUP };
    await scene.admin(GroupService).createGroup(target);
    return target;
  });
}

const topics = TopicService.method;

const TOPIC_ROWS = [
  rpc(topics.createTopic, (scene) => ({ topic: scene.newName().padEnd(249, "x") }), {
    expected: /^(?:ok|TOPIC_EXISTS)$/,
  }),
  rpc(topics.getTopic, wide),
  rpc(topics.listTopics, (scene) => manyTopics(scene).then(() => PAGE), { count: 35 }),
  rpc(topics.updateTopic, async (scene) => ({
    topic: (await wide(scene)).topic,
    settings: { maxRecordBytes: 4_096 },
  })),
  rpc(topics.addPartitions, async (scene) => ({
    topic: await scene.topic(),
    partitions: 4,
    partitioning: Partitioning.CLIENT,
  })),
  rpc(topics.deleteTopic, async (scene) => ({ topic: await scene.topic() }), {
    expected: /^(?:ok|TOPIC_NOT_FOUND)$/,
  }),
  rpc(topics.trimTopic, async (scene) => ({ topic: await scene.empty() })),
  rpc(topics.eraseDeletedKeys, async (scene) => ({ topic: (await wide(scene)).topic })),
  rpc(topics.getSchema, async (scene) => ({ topic: await scene.empty(), schemaId: 1 })),
  rpc(topics.findOffset, async (scene) => ({
    topic: await scene.tiny(),
    start: { case: "appendTimeUnixUs", value: BigInt(Date.now() * 1_000) } as const,
  })),
];

async function groupOf(scene: Scene, topic: string) {
  const target = { topic, group: scene.newName() };
  const settings = { order: GroupOrder.NONE, maxOpenRecords: 10_000 };
  await scene.admin(GroupService).createGroup({ ...target, settings });
  return target;
}

/** A topic with a full page of delayed records, and one of records that await a retry. */
function withWaitingRecords(scene: Scene) {
  return scene.once("waiting records", async () => {
    const topic = scene.newName();
    await scene.admin(TopicService).createTopic({ topic });
    const records = times(8, () => ({ value: new Uint8Array(30_000) }));
    const delay = { seconds: 86_400n };
    const recordOptions = times(4, (index) => ({
      index,
      due: { case: "delay", value: delay } as const,
    }));
    await scene.admin(LogService).produce({ topic, records, recordOptions });
    const member = { ...(await groupOf(scene, topic)), member: "first" };
    const { deliveryId } = await scene.admin(GroupService).receive(member);
    const settlement = { deliveryId, offsets: [4n, 5n, 6n, 7n], outcome: Outcome.FAILED, delay };
    await scene
      .admin(GroupService)
      .settle({ ...member, settlements: [{ ...settlement, reason: LONGEST_TEXT }] });
    return { topic, group: member.group };
  });
}

function largestSchedule(topic: string, index: number) {
  return {
    topic,
    name: `${index}`.padEnd(200, "n"),
    cron: "c".repeat(1_000),
    timeZone: "z".repeat(100),
  };
}

/** A topic with a full page of schedules. */
function withSchedules(scene: Scene) {
  return scene.once("schedules", async () => {
    const topic = scene.newName();
    await scene.admin(TopicService).createTopic({ topic });
    for (let index = 0; index < 100; index += 1)
      await scene.admin(GroupService).registerSchedule(largestSchedule(topic, index));
    return topic;
  });
}

/** A group with four dead letters, four running jobs, and four jobs that the dead letters block. */
function withJobs(scene: Scene) {
  return scene.once("jobs", async () => {
    const names = { topic: await scene.topic(), group: "jobs" };
    const value = new Uint8Array(20_000);
    const records = times(12, (at) => ({ key: Uint8Array.of(at % 8), value }));
    await scene.admin(LogService).produce({ topic: names.topic, records });
    const groups = scene.admin(GroupService);
    await groups.createGroup({ ...names, settings: { lease: { seconds: 3_600n } } });
    const member = { ...names, member: "first" };
    const { deliveryId } = await groups.receive(member);
    const dead = { deliveryId, offsets: [0n, 1n, 2n, 3n], outcome: Outcome.SET_ASIDE };
    await groups.settle({ ...member, settlements: [{ ...dead, reason: LONGEST_TEXT }] });
    return names;
  });
}

/** A group whose dead letters are the large records. */
function withDeadLetters(scene: Scene) {
  return scene.once("dead letters", async () => {
    const groups = scene.admin(GroupService);
    const member = { ...(await groupOf(scene, await scene.large())), member: "first" };
    const { deliveryId, records } = await groups.receive(member);
    const offsets = records.map(({ record }) => record?.offset ?? 0n);
    await groups.settle({
      ...member,
      settlements: [{ deliveryId, offsets, outcome: Outcome.SET_ASIDE, reason: LONGEST_TEXT }],
    });
    return { topic: member.topic, group: member.group };
  });
}

/** More than a page of packed dead letters, whose long reasons take little memory until they are listed. */
function withPackedLetters(scene: Scene, name: string) {
  return scene.once(name, async () => {
    const groups = scene.admin(GroupService);
    const member = { ...(await groupOf(scene, await scene.topic())), member: "first" };
    const { topic, group } = member;
    for (let batch = 0; batch < 30; batch += 1) {
      const records = times(100, (at) => ({ key: Uint8Array.of(batch, at) }));
      await scene.admin(LogService).produce({ topic, records });
      const { deliveryId, records: received } = await groups.receive(member);
      const settlements = received.map(({ record }) => {
        const offsets = [record?.offset ?? 0n];
        return {
          deliveryId,
          offsets,
          outcome: Outcome.SET_ASIDE,
          reason: `${offsets}`.padEnd(1_000, "x"),
        };
      });
      await groups.settle({ ...member, settlements });
    }
    return { topic, group };
  });
}

/** The most settlements, with the most offsets. They concern no delivery, so they can be repeated. */
function settlements({ scale }: Scene) {
  const count = scale.listItems;
  const offsets = times(Math.min(SETTLED_OFFSETS_MAX, scale.batchRecords) / count, BigInt);
  return times(count, () => ({ deliveryId: 1n, offsets, outcome: Outcome.FAILED, reason: "why" }));
}

function offsets({ scale }: Scene): bigint[] {
  return times(Math.min(SETTLED_OFFSETS_MAX, scale.batchRecords), (at) => BigInt(1_000 + at));
}

const groups = GroupService.method;

const GROUP_ROWS = [
  rpc(groups.createGroup, async (scene) => ({ ...(await wide(scene)), group: scene.newName() }), {
    expected: /^(?:ok|GROUP_EXISTS)$/,
  }),
  rpc(groups.getGroup, async (scene) => ({ ...(await wide(scene)), includeLagHistory: true })),
  rpc(groups.listGroups, async (scene) => ({ ...(await wide(scene)), ...PAGE })),
  rpc(groups.listKafkaGroups, async (scene) => ({ ...(await wide(scene)), maxGroups: 10_000 })),
  rpc(groups.getKafkaGroup, async (scene) => {
    const request = await wide(scene);
    await scene.admin(GroupService).resetKafkaOffsets(request);
    return { ...request, includeLagHistory: true };
  }),
  rpc(groups.resetKafkaOffsets, wide),
  rpc(groups.deleteKafkaOffsets, async (scene) => ({ ...(await wide(scene)), group: "missing" }), {
    expected: /^GROUP_NOT_FOUND$/,
  }),
  rpc(groups.updateGroup, async (scene) => ({
    ...(await wide(scene)),
    settings: { maxAttempts: 7 },
  })),
  rpc(groups.deleteGroup, async (scene) => ({ ...(await wide(scene)), group: "missing" }), {
    expected: /^GROUP_NOT_FOUND$/,
  }),
  // Each retry of a call gets the records of its first response again.
  rpc(
    groups.receive,
    async (scene) => {
      const request = { ...(await groupOf(scene, await scene.large())), member: "m", sequence: 1n };
      await scene.admin(GroupService).receive(request);
      return request;
    },
    { count: 12 },
  ),
  rpc(
    groups.receive,
    async (scene) => ({
      ...(await groupOf(scene, await scene.empty())),
      member: "m",
      sequence: 1n,
      wait: WAIT,
      settlements: settlements(scene),
    }),
    { variant: "that waits", count: 18, waits: true },
  ),
  rpc(
    groups.receive,
    async (scene) => ({ ...(await wide(scene)), member: "m", sequence: 1n, wait: WAIT }),
    { variant: "that waits for all partitions", count: 42, waits: true },
  ),
  rpc(
    groups.receive,
    async (scene) => {
      const topic = await scene.topic("large-jobs", 2);
      const records = times(8, () => ({ key: Buffer.from("k"), value: new Uint8Array(30_000) }));
      await scene.admin(LogService).produce({ topic, records });
      const request = { ...(await groupOf(scene, topic)), member: "m", sequence: 1n };
      await scene.admin(GroupService).receive(request);
      return request;
    },
    { variant: "from a partitioned topic", count: 12 },
  ),
  rpc(groups.settle, async (scene) => ({
    ...(await groupOf(scene, await scene.empty())),
    member: "m",
    settlements: settlements(scene),
  })),
  rpc(groups.findReadyPartitions, async (scene) => ({ ...(await wide(scene)), wait: WAIT }), {
    count: 42,
    waits: true,
  }),
  rpc(groups.moveGroup, async (scene) => ({
    ...(await wide(scene)),
    start: { case: "lastRecords", value: 0n } as const,
  })),
  rpc(
    groups.listAside,
    async (scene) => ({ ...(await withDeadLetters(scene)), ...PAGE, includeRecords: true }),
    { count: 21 },
  ),
  ...[groups.listRetrying, groups.listDelayed].map((method) =>
    rpc(
      method,
      async (scene) => ({ ...(await withWaitingRecords(scene)), ...PAGE, includeRecords: true }),
      { count: 21 },
    ),
  ),
  rpc(groups.listSchedules, async (scene) => ({ topic: await withSchedules(scene), ...PAGE })),
  rpc(groups.registerSchedule, async (scene) => largestSchedule(await withSchedules(scene), 0)),
  rpc(groups.deleteSchedule, async (scene) => ({
    topic: await withSchedules(scene),
    name: "retired",
  })),
  rpc(
    groups.listQueued,
    async (scene) => ({
      ...(await scene.once("queued", async () => groupOf(scene, await scene.large()))),
      ...PAGE,
      includeRecords: true,
    }),
    { count: 21 },
  ),
  ...[groups.listRunning, groups.listBlocking].map((method) =>
    rpc(method, async (scene) => ({ ...(await withJobs(scene)), ...PAGE, includeRecords: true }), {
      count: 21,
    }),
  ),
  rpc(
    groups.getJob,
    async (scene) => ({ ...(await withDeadLetters(scene)), offset: 0n, includeRecord: true }),
    { count: 21 },
  ),
  rpc(groups.getJob, async (scene) => ({ ...(await withJobs(scene)), offset: 8n, wait: WAIT }), {
    variant: "that waits",
    count: 42,
    waits: true,
  }),
  rpc(groups.cancelJob, async (scene) => ({ ...(await withJobs(scene)), offset: 9n })),
  rpc(
    groups.cancelJob,
    async (scene) => ({ ...(await withJobs(scene)), offset: 7n, includeRunning: true }),
    {
      variant: "that is running",
    },
  ),
  rpc(groups.rescheduleJob, async (scene) => ({ ...(await withJobs(scene)), offset: 10n })),
  rpc(groups.cancelDelayed, async (scene) => ({
    ...(await withWaitingRecords(scene)),
    offsets: offsets(scene),
  })),
  rpc(
    groups.listAside,
    async (scene) => ({
      ...(await withPackedLetters(scene, "listed letters")),
      ...PAGE,
      includeRecords: true,
    }),
    { variant: "of packed dead letters", count: 21 },
  ),
  rpc(groups.retryAside, (scene) => withPackedLetters(scene, "retried letters"), {
    variant: "of all packed dead letters",
  }),
  ...[groups.retryAside, groups.skipAside].map((method) =>
    rpc(method, async (scene) => ({ ...(await withDeadLetters(scene)), offsets: offsets(scene) })),
  ),
];

/** A topic with open transactions, which have the longest IDs. */
function withOpenTransactions(scene: Scene) {
  return scene.once("open transactions", async () => {
    const topic = await scene.topic();
    const client = await WireClient.connect(scene.address);
    await client.authenticate((await scene.callers()).at(-1)?.secret ?? "");
    for (let at = 0; at < scene.scale.listItems / 2; at += 1) {
      const producer = await startProducer(client, `${at}`.padEnd(512, "語"));
      assert.equal(await producer.produce(topic, ["x"]), "NONE");
    }
    client.close();
    return { topic, maxTransactions: 1_000 };
  });
}

const transactions = TransactionService.method;
const NOT_OPEN = { expected: /^TRANSACTION_STATE_INVALID$/ };

const TRANSACTION_ROWS = [
  ...[transactions.listTransactions, transactions.listClusterTransactions].map((method) =>
    rpc(method, withOpenTransactions),
  ),
  rpc(
    transactions.abortTransaction,
    async (scene) => ({ topic: await scene.empty(), transaction: "1:1" }),
    NOT_OPEN,
  ),
  rpc(transactions.deleteTransactionalId, () => ({ transactionalId: "missing".padEnd(512, "x") }), {
    expected: /^TRANSACTION_NOT_FOUND$/,
  }),
  rpc(transactions.deleteCoordinator, () => ({}), NOT_OPEN),
];

async function serverIdOf(scene: Scene): Promise<string> {
  return (await scene.admin(ClusterService).listServers({})).servers[0]?.id ?? "";
}

const cluster = ClusterService.method;

/** Requests that would rearrange the cluster fail in the method itself, because there is only one server. */
const CLUSTER_ROWS = [
  rpc(cluster.getStatus, () => ({})),
  rpc(cluster.listServers, () => ({ ...PAGE, isDetailed: true })),
  rpc(cluster.listReplicas, (scene) => manyTopics(scene).then(() => PAGE)),
  rpc(cluster.getLoadHistory, async (scene) => ({ topic: (await wide(scene)).topic })),
  rpc(cluster.addServer, ({ address }) => ({ address }), { expected: /^SERVER_EXISTS$/ }),
  rpc(cluster.updateServer, async (scene) => ({
    server: { id: await serverIdOf(scene), zone: "zone" },
  })),
  rpc(cluster.removeServer, () => ({ serverId: "missing" }), { expected: /^SERVER_NOT_FOUND$/ }),
  rpc(cluster.transferLeadership, async (scene) => ({
    topic: await scene.empty(),
    serverId: await serverIdOf(scene),
  })),
  rpc(
    cluster.moveReplica,
    async (scene) => ({
      topic: await scene.empty(),
      sourceServerId: await serverIdOf(scene),
      targetServerId: "missing",
    }),
    { expected: /^SERVER_NOT_FOUND$/ },
  ),
  rpc(cluster.rebalance, () => ({ validateOnly: true })),
  rpc(cluster.raiseFeatureLevel, () => ({})),
];

/** The most grants of a token or a name. */
const GRANTS = times(100, (at) => ({ actions: [Action.CONSUME], topic: `${at}`.padEnd(249, "t") }));

/** Fills the lists of tokens and of names. */
function manyHolders(scene: Scene): Promise<unknown> {
  return scene.once("holders", async () => {
    for (let at = 0; at < scene.scale.listItems / 20; at += 1) {
      await scene.admin(AccessService).createToken({ name: scene.newName(), grants: GRANTS });
      await scene.admin(AccessService).grantAccess({ name: scene.newName(), grants: GRANTS });
    }
  });
}

const access = AccessService.method;

const ACCESS_ROWS = [
  rpc(access.whoAmI, () => ({})),
  rpc(access.createTicket, async (scene) => ({
    topic: await scene.empty(),
    key: "k".repeat(1_000),
  })),
  rpc(access.createToken, (scene) => ({ name: scene.newName(), grants: GRANTS }), {
    expected: /^(?:ok|TOKEN_EXISTS)$/,
  }),
  rpc(access.replaceToken, async (scene) => {
    const name = scene.newName();
    await scene.admin(AccessService).createToken({ name, grants: GRANTS });
    return { name };
  }),
  rpc(access.revokeToken, () => ({ name: "missing" }), { expected: /^TOKEN_NOT_FOUND$/ }),
  rpc(access.listTokens, (scene) => manyHolders(scene).then(() => PAGE), { count: 21 }),
  rpc(access.grantAccess, (scene) => ({ name: scene.newName(), grants: GRANTS })),
  rpc(access.revokeAccess, () => ({ name: "missing", grants: GRANTS }), {
    expected: /^GRANT_NOT_FOUND$/,
  }),
  rpc(access.listAccess, (scene) => manyHolders(scene).then(() => PAGE)),
  rpc(access.captureAccess, (scene) => manyHolders(scene).then(() => ({}))),
  rpc(access.restoreAccess, async (scene) => {
    await scene.callers();
    const { state } = await scene.admin(AccessService).captureAccess({});
    return { state };
  }),
];

/** Begins to restore the topic with the large records under another name. */
async function restoring(scene: Scene) {
  const backups = scene.admin(BackupService);
  const topic = scene.newName();
  const { state } = await backups.captureTopic({ topic: await scene.large() });
  const { topicId } = await backups.beginRestore({ topic, state });
  const { block } = await backups.readBlock({ topic: await scene.large(), endOffset: 1n });
  const target = { topic, topicId, source: "matrix" };
  await backups.restoreBlock({ ...target, block });
  return { ...target, state, block };
}

/** About a hundred bytes that decompress to the largest size that is allowed. */
function mostCompressedBlock(): Uint8Array {
  const value = new Uint8Array(COMPRESSED_CONTENT_BYTES_MAX - 16);
  const records = spansOf([toBinary(RecordSchema, create(RecordSchema, { value }))]);
  const places = { offsets: Float64Array.of(1), appendTimesUs: Float64Array.of(1) };
  return compressBlock(encodeBlock({ ...records, ...places, firstOffset: 1, endOffset: 2 }));
}

/** A topic that a transaction has used, and whose state has more than one piece. */
function withLargeState(scene: Scene) {
  return scene.once("large state", async () => {
    const topic = await scene.topic();
    for (let first = 0; first < 850; first += 10) {
      const schedules = times(10, (at) => largestSchedule(topic, first + at));
      await Promise.all(schedules.map((one) => scene.admin(GroupService).registerSchedule(one)));
    }
    const appends = [topic, await scene.topic()].map((name) => ({ topic: name, records: [{}] }));
    await scene.admin(TransactionService).commit({ id: "cut", appends });
    return topic;
  });
}

const backup = BackupService.method;

const BACKUP_ROWS = [
  rpc(backup.captureTopic, async (scene) => {
    // The state of a topic includes the IDs of its records.
    const request = await manyRecords(scene);
    await scene.admin(LogService).produce(request);
    return { topic: request.topic };
  }),
  rpc(backup.readBlock, async (scene) => ({ topic: await scene.large(), endOffset: 10n }), {
    count: 7,
  }),
  rpc(
    backup.takeCut,
    async (scene) => {
      await manyTopics(scene);
      const others = times(scene.scale.listItems - 1, (at) => `${at}`.padStart(249, "t"));
      return { topics: [await withLargeState(scene), ...others] };
    },
    { count: 35, expected: /^(?:ok|TRANSACTION_PENDING)$/ },
  ),
  rpc(
    backup.readCut,
    async (scene) => {
      const { read } = await takeCutWith(scene.admin(BackupService), await withLargeState(scene));
      const { piece, totalBytes } = await scene.admin(BackupService).readCut(read);
      assert.ok(piece.length < totalBytes, "the last piece could be read only once");
      return read;
    },
    { count: 14 },
  ),
  rpc(backup.findDeletedTopics, async (scene) => ({
    clusterId: (await scene.admin(ClusterService).getStatus({})).clusterId,
    topicIds: times(1_000, BigInt),
  })),
  rpc(backup.beginRestore, async (scene) => ({ ...(await restoring(scene)), source: "" })),
  rpc(backup.restoreBlock, restoring),
  rpc(
    backup.restoreBlock,
    async (scene) => ({ ...(await restoring(scene)), block: mostCompressedBlock() }),
    { variant: "compressed", count: 20 },
  ),
  rpc(backup.restoreState, async (scene) => {
    const piece = new Uint8Array(scene.scale.requestBytes / 4);
    const totalBytes = BigInt(2 * piece.length);
    return { ...(await restoring(scene)), stateId: "state", totalBytes, piece };
  }),
  rpc(backup.getRestore, restoring),
  rpc(backup.checkRestore, async (scene) => ({
    ...(await restoring(scene)),
    endOffset: 1n,
    ignored: new Uint8Array(scene.scale.requestBytes / 4),
  })),
  rpc(backup.endRestore, restoring, { expected: /^OFFSET_MISMATCH$/ }),
];

const STANDARD_ROWS = [
  rpc(Health.method.check, () => ({})),
  rpc(Health.method.list, () => ({})),
  rpc(Health.method.watch, () => ({ service: LONGEST_TEXT }), { count: 100, waits: true }),
  rpc(Health.method.watch, () => ({}), {
    variant: "with the largest headers",
    count: 60,
    waits: true,
    alter: withLargestHeaders,
  }),
  ...[ServerReflection, ServerReflectionAlpha].map(({ method }) =>
    rpc(
      method.serverReflectionInfo,
      () => ({
        messageRequest: { case: "fileContainingSymbol", value: GroupService.typeName } as const,
      }),
      { alter: repeated(({ scale }) => scale.listItems / 25) },
    ),
  ),
];

/** No caller of the matrix is a server, so the methods of servers refuse even the token before they read a request. */
const PEER_ROWS = SERVICES.filter(({ typeName }) => typeName.startsWith("proglog.internal."))
  .flatMap(({ methods }) => methods)
  .map((method) =>
    rpc(method, () => ({}), {
      expected: /^(?:denied|FIELD_INVALID)$/,
      alter: (request, { scale }) =>
        method.name === "Authenticate"
          ? request
          : { ...request, body: new Uint8Array(scale.requestBytes) },
    }),
  );

export const RPC_ROWS: readonly Row[] = [
  ...[...LOG_ROWS, ...FOLLOW_ROWS, ...TOPIC_ROWS, ...GROUP_ROWS, ...CLUSTER_ROWS],
  ...[...TRANSACTION_ROWS, ...ACCESS_ROWS, ...BACKUP_ROWS, ...STANDARD_ROWS, ...PEER_ROWS],
];
