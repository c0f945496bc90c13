import { gzipSync } from "node:zlib";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { GroupOrder, GroupService } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { Partitioning, TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { ANONYMOUS_ITEMS_MAX, SMALL_REQUEST_BYTES } from "../../../../src/kafka/api.ts";
import * as APIS from "../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../src/kafka/wire/schema.ts";
import { GROUP_MEMBERS_MAX } from "../../../../src/service/kafka/groups/room.ts";
import { VALUES_MAX } from "../../../../src/service/limits.ts";
import { BROKER_RESOURCE, TOPIC_RESOURCE } from "../../../kafka/support/admin.ts";
import { batchOf } from "../../../kafka/support/batches.ts";
import { joinAlone, subscriptionOf } from "../../../kafka/support/groups.ts";
import { GROUP_RESOURCE } from "../../../kafka/support/shares.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import { kafkaSender } from "./kafka-flood.ts";
import type { Caller, Row } from "./row.ts";
import type { Scene } from "./scene.ts";

/* Most requests cost the most if each of their items fails, so their rows name topics or groups that do not exist. */

/** The topic of {@link wide}. */
export const WIDE = "kafka-wide";

/** Leaves room for the other items and fields of a request. */
const SPARE_ITEMS = 16;
const SPARE_BYTES = KIB;

const SMALL_SCALE_ITEMS = 256;

interface Sizes {
  /** The most list items that the caller may send, or fewer at a small scale. */
  readonly items: number;
  /** The same for the bytes of one field. */
  readonly bytes: number;
  readonly callerName: string;
}

interface Options extends Partial<Omit<Row, "name" | "prepare">> {
  readonly variant?: string;
  readonly version?: number;
}

type RequestOf<Request> = (sizes: Sizes) => Init<Request>;

/** @param prepare creates the state that the request needs */
export function prepared<Request>(
  spec: ApiSpec<Request, unknown>,
  { variant, version, ...more }: Options,
  prepare: (scene: Scene) => Promise<RequestOf<NoInfer<Request>>>,
): Row {
  return {
    name: [`kafka/${spec.name}`, variant].filter(Boolean).join(" "),
    entrances: [`kafka/${spec.name}`],
    ...more,
    async prepare(scene) {
      const requestOf = await prepare(scene);
      return kafkaSender(scene.nextAddress, spec, (one) => requestOf(sizesOf(scene, one)), {
        ...(version !== undefined && { version }),
        waits: more.waits === true,
      });
    },
  };
}

/** A row that needs no state but the topic {@link WIDE}. */
export function row<Request>(
  spec: ApiSpec<Request, unknown>,
  options: Options,
  requestOf: RequestOf<NoInfer<Request>>,
): Row {
  return prepared(spec, options, async (scene) => {
    await wide(scene);
    return requestOf;
  });
}

function sizesOf({ scale }: Scene, { name, secret }: Caller): Sizes {
  const isAnonymous = secret === undefined;
  const itemsMax = isAnonymous ? ANONYMOUS_ITEMS_MAX : VALUES_MAX;
  const items = scale.requestBytes < MIB ? SMALL_SCALE_ITEMS : itemsMax;
  const bytes = Math.min(isAnonymous ? SMALL_REQUEST_BYTES : MIB, scale.requestBytes);
  return { items: items - SPARE_ITEMS, bytes: bytes - SPARE_BYTES, callerName: name };
}

export function list<T>(length: number, itemOf: (at: number) => T): T[] {
  return Array.from({ length }, (_, at) => itemOf(at));
}

/** Distinct names that no topic or group has. */
export function names(count: number): string[] {
  return list(count, (at) => `kafka${at.toString(36)}`);
}

/** An empty topic with many partitions. @returns their number */
export function wide(scene: Scene): Promise<number> {
  return scene.once(WIDE, async () => {
    const partitions = Math.min(1_000, 2 * scene.scale.listItems);
    const settings = { partitions, partitioning: Partitioning.CLIENT };
    await scene.admin(TopicService).createTopic({ topic: WIDE, settings });
    return partitions;
  });
}

/** Runs `use` with a connection of the caller that has a token. */
export async function withToken<T>(
  scene: Scene,
  use: (client: WireClient) => Promise<T>,
): Promise<T> {
  const client = await WireClient.connect(scene.address);
  const caller = (await scene.callers()).find(({ name }) => name === "token");
  await client.authenticate(caller?.secret ?? "");
  return await use(client).finally(() => client.close());
}

/** A classic group whose member has a large subscription, and never joins again. */
function stalledGroup(scene: Scene, groupId: string) {
  const metadata = Buffer.concat([
    subscriptionOf([WIDE]),
    Buffer.alloc(scene.scale.requestBytes / 16),
  ]);
  const fields = { rebalanceTimeoutMs: 300_000, protocols: [{ name: "range", metadata }] };
  return scene.once(groupId, async () => {
    await wide(scene);
    return await withToken(scene, (client) => joinAlone(client, groupId, [WIDE], fields));
  });
}

function produceOf(name: string, batches: readonly (Uint8Array | null)[]) {
  const partitionData = batches.map((records) => ({ records }));
  return { acks: -1, timeoutMs: 600_000, topicData: [{ name, partitionData }] };
}

function fetchOf(topic: string, partitionCount: number, maxWaitMs = 0) {
  const partitions = list(partitionCount, (partition) => ({
    partition,
    partitionMaxBytes: 64 * MIB,
  }));
  return { maxWaitMs, minBytes: 1, topics: [{ topic, partitions }] };
}

function configsOf({ items }: Sizes) {
  const resourceOf = (resourceName: string) => ({ resourceType: TOPIC_RESOURCE, resourceName });
  return { resources: names(items).map(resourceOf) };
}

function offsetsOf({ items }: Sizes) {
  const partitions = list(items, (partitionIndex) => ({ partitionIndex, committedOffset: 0 }));
  return { groupId: "kafka-offsets", topics: [{ name: WIDE, partitions }] };
}

export const NO_TOPIC = { expected: /^UNKNOWN_TOPIC_OR_PARTITION$/ };
const NO_MEMBER = { expected: /^UNKNOWN_MEMBER_ID$/ };
const NO_GROUP = { expected: /^GROUP_ID_NOT_FOUND$/ };
const NO_ACLS = { expected: /^SECURITY_DISABLED$/ };
/** A batch that could not wait for memory gets the second code. */
const APPENDS = { version: 12, expected: /^(?:ok|REQUEST_TIMED_OUT)$/ };

/** The APIs with a limit of 64 KiB for every caller. */
const SMALL = { items: 4_000, text: "x".repeat(30_000) };

const RECORD_ROWS: readonly Row[] = [
  prepared(APIS.PRODUCE, { ...APPENDS, variant: "with large batches", count: 8 }, async (scene) => {
    const record = "x".repeat(Math.min(scene.scale.requestBytes / 2, 1_000_000));
    const request = produceOf(
      await scene.topic(),
      Array(Math.ceil((1.5 * scene.scale.requestBytes) / record.length)).fill(batchOf([record])),
    );
    return () => request;
  }),
  prepared(APIS.PRODUCE, { ...APPENDS, variant: "with tiny batches" }, async (scene) => {
    const topic = await scene.topic();
    return ({ items }) => produceOf(topic, Array(items).fill(batchOf([""])));
  }),
  prepared(
    APIS.PRODUCE,
    {
      version: 12,
      variant: "with batches that grow",
      expected: /^(?:ok|REQUEST_TIMED_OUT|MESSAGE_TOO_LARGE)$/,
    },
    async (scene) => {
      const records = Array(16).fill("x".repeat(scene.scale.requestBytes / 17));
      const batch = batchOf(records, { attributes: 1, compress: (body) => gzipSync(body) });
      const request = produceOf(await scene.topic(), [batch, batch]);
      return () => request;
    },
  ),
  row(
    APIS.PRODUCE,
    { ...NO_TOPIC, version: 12, variant: "with long names", count: 8 },
    ({ bytes }) => ({
      acks: -1,
      topicData: list(Math.floor(bytes / 30_000), () => ({
        name: SMALL.text,
        partitionData: [{ records: null }],
      })),
    }),
  ),
  prepared(
    APIS.PRODUCE,
    {
      version: 12,
      variant: "to a compressed topic",
      expected: /^(?:ok|REQUEST_TIMED_OUT|MESSAGE_TOO_LARGE)$/,
    },
    async (scene) => {
      const request = produceOf(await scene.topic(undefined, undefined, true), [
        scene.compressedBatch(),
      ]);
      return () => request;
    },
  ),
  prepared(
    APIS.FETCH,
    { version: 12, variant: "of a compressed topic", count: 16 },
    async (scene) => {
      const request = fetchOf(await scene.compressed(), 1);
      return () => request;
    },
  ),
  row(APIS.INIT_PRODUCER_ID, {}, () => ({ transactionalId: null })),
  prepared(APIS.FETCH, { version: 12, variant: "of large records", count: 16 }, async (scene) => {
    const request = fetchOf(await scene.large(), 1);
    return () => request;
  }),
  prepared(
    APIS.FETCH,
    { version: 12, variant: "that waits", count: 64, waits: true },
    async (scene) => {
      const request = fetchOf(WIDE, await wide(scene), 60_000);
      return () => request;
    },
  ),
  prepared(
    APIS.FETCH,
    { version: 12, variant: "that opens a session", count: 64 },
    async (scene) => {
      const request = { ...fetchOf(WIDE, await wide(scene)), sessionEpoch: 0 };
      return () => request;
    },
  ),
  row(
    APIS.FETCH,
    { ...NO_TOPIC, version: 12, variant: "that keeps long names", count: 8 },
    ({ bytes }) => ({
      sessionEpoch: 0,
      topics: names(Math.floor(bytes / 30_100)).flatMap(
        (name) => fetchOf(name + SMALL.text, 1).topics,
      ),
    }),
  ),
  row(APIS.FETCH, { ...NO_TOPIC, version: 4, variant: "of missing partitions" }, ({ items }) =>
    fetchOf(WIDE, items),
  ),
  row(APIS.LIST_OFFSETS, NO_TOPIC, ({ items }) => ({
    topics: [
      {
        name: WIDE,
        partitions: list(items, (partitionIndex) => ({ partitionIndex, timestamp: 0 })),
      },
    ],
  })),
];

const TOPIC_ROWS: readonly Row[] = [
  row(APIS.METADATA, { variant: "of all topics", count: 8 }, () => ({ topics: null })),
  row(APIS.METADATA, { ...NO_TOPIC, version: 9, variant: "of missing topics" }, ({ items }) => ({
    topics: names(items).map((name) => ({ name })),
  })),
  row(APIS.DESCRIBE_CLUSTER, {}, () => ({})),
  row(APIS.DESCRIBE_LOG_DIRS, { variant: "of all topics", count: 8 }, () => ({ topics: null })),
  row(APIS.DESCRIBE_LOG_DIRS, { variant: "of missing topics" }, ({ items }) => ({
    topics: names(items).map((topic) => ({ topic })),
  })),
  row(APIS.LIST_CONFIG_RESOURCES, {}, ({ items }) => ({
    resourceTypes: Array(items).fill(TOPIC_RESOURCE),
  })),
  row(APIS.CREATE_TOPICS, {}, ({ items }) => ({
    topics: names(items).map((name) => ({ name, numPartitions: 1, replicationFactor: 1 })),
    timeoutMs: 600_000,
    validateOnly: true,
  })),
  // Each item is a command of the catalogue.
  row(APIS.DELETE_TOPICS, { ...NO_TOPIC, version: 5 }, ({ items }) => ({
    topicNames: names(items >> 4),
    timeoutMs: 600_000,
  })),
  row(APIS.CREATE_PARTITIONS, NO_TOPIC, ({ items }) => ({
    topics: names(items >> 4).map((name) => ({ name, count: 2 })),
    timeoutMs: 600_000,
  })),
  row(APIS.DELETE_RECORDS, NO_TOPIC, ({ items }) => ({
    topics: [{ name: WIDE, partitions: list(items, (at) => ({ partitionIndex: 1_000 + at })) }],
    timeoutMs: 600_000,
  })),
  row(APIS.LIST_PARTITION_REASSIGNMENTS, {}, ({ items }) => ({
    topics: names(items).map((name) => ({ name })),
  })),
  row(
    APIS.DESCRIBE_CONFIGS,
    {
      expected: /^UNKNOWN_TOPIC_OR_PARTITION(?:,REQUEST_TIMED_OUT)?$/,
      entrances: ["kafka/DescribeConfigs", "kafka/DescribeBrokerConfigs"],
    },
    (sizes) => ({
      resources: [
        { resourceType: BROKER_RESOURCE, resourceName: "1" },
        { resourceType: TOPIC_RESOURCE, resourceName: WIDE },
        ...configsOf(sizes).resources,
      ],
      includeSynonyms: true,
    }),
  ),
  row(APIS.ALTER_CONFIGS, NO_TOPIC, configsOf),
  row(APIS.INCREMENTAL_ALTER_CONFIGS, NO_TOPIC, configsOf),
];

const GROUP_ROWS: readonly Row[] = [
  row(APIS.FIND_COORDINATOR, {}, ({ items }) => ({ coordinatorKeys: names(items) })),
  prepared(
    APIS.JOIN_GROUP,
    { version: 3, count: 16, waits: true, expected: /^GROUP_MAX_SIZE_REACHED$/ },
    async (scene) => {
      const { groupId } = await stalledGroup(scene, "kafka-joined");
      const timeouts = { sessionTimeoutMs: 6_000, rebalanceTimeoutMs: 300_000 };
      return ({ bytes }) => {
        const metadata = Buffer.concat([subscriptionOf([WIDE]), Buffer.alloc(bytes)]);
        return {
          groupId,
          ...timeouts,
          protocolType: "consumer",
          protocols: [{ name: "range", metadata }],
        };
      };
    },
  ),
  row(APIS.SYNC_GROUP, NO_MEMBER, ({ items }) => ({
    groupId: "kafka",
    assignments: names(items).map((memberId) => ({ memberId })),
  })),
  row(APIS.HEARTBEAT, NO_MEMBER, () => ({ groupId: "kafka", memberId: "member" })),
  prepared(APIS.LEAVE_GROUP, NO_MEMBER, async (scene) => {
    const { groupId } = await stalledGroup(scene, "kafka-described");
    return ({ items }) => ({
      groupId,
      members: names(Math.min(items, GROUP_MEMBERS_MAX)).map((memberId) => ({ memberId })),
    });
  }),
  row(
    APIS.CONSUMER_GROUP_HEARTBEAT,
    { expected: /^(?:ok|GROUP_MAX_SIZE_REACHED|UNKNOWN_MEMBER_ID)$/ },
    ({ callerName, items }) => ({
      groupId: `kafka ${callerName}`,
      memberId: "member",
      rebalanceTimeoutMs: 1_000,
      subscribedTopicNames: [WIDE, ...names(items)],
      topicPartitions: [],
    }),
  ),
  row(APIS.OFFSET_COMMIT, { ...NO_TOPIC, version: 9 }, offsetsOf),
  row(APIS.OFFSET_FETCH, { version: 9, variant: "of many partitions" }, ({ items }) => ({
    groups: [
      {
        groupId: "kafka-offsets",
        topics: [{ name: WIDE, partitionIndexes: list(items, (at) => at) }],
      },
    ],
  })),
  row(APIS.OFFSET_FETCH, { version: 9, variant: "of many groups" }, ({ items }) => ({
    groups: names(items).map((groupId) => ({ groupId, topics: null })),
  })),
  row(
    APIS.OFFSET_DELETE,
    { expected: /^(?:GROUP_ID_NOT_FOUND|UNKNOWN_TOPIC_OR_PARTITION)$/ },
    offsetsOf,
  ),
  row(APIS.LIST_GROUPS, {}, ({ items }) => ({ statesFilter: [...names(items), "Stable"] })),
  prepared(APIS.DESCRIBE_GROUPS, { variant: "of a large group", count: 8 }, async (scene) => {
    const { groupId } = await stalledGroup(scene, "kafka-described");
    return () => ({ groups: [groupId] });
  }),
  row(APIS.DESCRIBE_GROUPS, { ...NO_GROUP, variant: "of missing groups" }, ({ items }) => ({
    groups: names(items),
    includeAuthorizedOperations: true,
  })),
  row(APIS.CONSUMER_GROUP_DESCRIBE, NO_GROUP, ({ items }) => ({ groupIds: names(items) })),
  row(
    APIS.DELETE_GROUPS,
    { expected: /^GROUP_ID_NOT_FOUND(?:,COORDINATOR_\w+)?$/ },
    ({ items }) => ({ groupsNames: names(items) }),
  ),
];

/** The first request of a member of a new group. Its leases are short, so that the same records are delivered many times. */
async function shareFetchOf(scene: Scene, topic: string, partitionCount: number) {
  const groupId = scene.newName();
  const settings = { order: GroupOrder.NONE, lease: { seconds: 1n }, maxAttempts: 100 };
  await scene.admin(GroupService).createGroup({ topic, group: groupId, settings });
  const found = await withToken(scene, (client) =>
    client.call(APIS.METADATA, { topics: [{ name: topic }] }),
  );
  const partitions = list(partitionCount, (partitionIndex) => ({ partitionIndex }));
  return {
    groupId,
    memberId: "member",
    maxRecords: 500,
    topics: found.topics.map(({ topicId }) => ({ topicId, partitions })),
  };
}

/** A share group of {@link WIDE} without members. @returns the request that has created it */
async function emptyShareGroup(scene: Scene) {
  const partitions = list(await wide(scene), (partitionIndex) => ({ partitionIndex }));
  const request = { groupId: "kafka-shared", topics: [{ topicName: WIDE, partitions }] };
  await scene.once(request.groupId, () =>
    withToken(scene, (client) => client.call(APIS.ALTER_SHARE_GROUP_OFFSETS, request)),
  );
  return request;
}

const SHARE_ROWS: readonly Row[] = [
  row(
    APIS.SHARE_GROUP_HEARTBEAT,
    {
      expected: /^(?:ok|GROUP_MAX_SIZE_REACHED)$/,
      entrances: ["kafka/ShareGroupHeartbeat", "kafka/CreateGroup"],
    },
    ({ callerName, items }) => ({
      groupId: callerName.replace(" ", "-"),
      memberId: "member",
      subscribedTopicNames: [WIDE, ...names(items)],
    }),
  ),
  prepared(APIS.SHARE_FETCH, { variant: "of large records" }, async (scene) => {
    const request = await shareFetchOf(scene, await scene.large(), 1);
    return () => request;
  }),
  prepared(APIS.SHARE_FETCH, { variant: "that waits", count: 8, waits: true }, async (scene) => {
    const request = await shareFetchOf(scene, WIDE, await wide(scene));
    return () => ({ ...request, maxWaitMs: 60_000 });
  }),
  prepared(
    APIS.SHARE_ACKNOWLEDGE,
    { expected: /^INVALID_RECORD_STATE,UNKNOWN_TOPIC_OR_PARTITION$/ },
    async (scene) => {
      const request = await shareFetchOf(scene, await scene.empty(), 1);
      const acknowledgementBatches = [{ lastOffset: 2 ** 50, acknowledgeTypes: [1] }];
      return ({ items }) => {
        const partitions = list(Math.floor(items / 3), (partitionIndex) => ({
          partitionIndex,
          acknowledgementBatches,
        }));
        return {
          ...request,
          shareSessionEpoch: -1,
          topics: request.topics.map((one) => ({ ...one, partitions })),
        };
      };
    },
  ),
  row(APIS.SHARE_GROUP_DESCRIBE, NO_GROUP, ({ items }) => ({ groupIds: names(items) })),
  prepared(
    APIS.DESCRIBE_SHARE_GROUP_OFFSETS,
    {
      entrances: ["kafka/DescribeShareGroupOffsets", "kafka/GetGroup"],
      // The groups that are left at the request's deadline get this code, which clients retry.
      expected: /^(?:ok|COORDINATOR_NOT_AVAILABLE)$/,
    },
    async (scene) => {
      const { groupId } = await emptyShareGroup(scene);
      return ({ items }) => ({
        groups: [groupId, ...names(items >> 4)].map((id) => ({ groupId: id, topics: null })),
      });
    },
  ),
  prepared(
    APIS.ALTER_SHARE_GROUP_OFFSETS,
    { entrances: ["kafka/AlterShareGroupOffsets", "kafka/MoveGroup"] },
    async (scene) => {
      const request = await emptyShareGroup(scene);
      return () => request;
    },
  ),
  prepared(
    APIS.DELETE_SHARE_GROUP_OFFSETS,
    { ...NO_TOPIC, entrances: ["kafka/DeleteShareGroupOffsets", "kafka/DeleteGroup"] },
    async (scene) => {
      const { groupId } = await emptyShareGroup(scene);
      return ({ items }) => ({ groupId, topics: names(items).map((topicName) => ({ topicName })) });
    },
  ),
  prepared(
    APIS.INCREMENTAL_ALTER_CONFIGS,
    {
      variant: "of a ShareGroup",
      entrances: ["kafka/IncrementalAlterConfigs", "kafka/UpdateGroup"],
    },
    async (scene) => {
      const { groupId: resourceName } = await emptyShareGroup(scene);
      const configs = [{ name: "share.delivery.count.limit", value: "7" }];
      return () => ({ resources: [{ resourceType: GROUP_RESOURCE, resourceName, configs }] });
    },
  ),
];

const SMALL_ROWS: readonly Row[] = [
  row(APIS.API_VERSIONS, { version: 4, count: 32 }, () => ({
    clientSoftwareName: SMALL.text,
    clientSoftwareVersion: SMALL.text,
  })),
  row(APIS.SASL_HANDSHAKE, {}, () => ({ mechanism: "PLAIN" })),
  row(
    APIS.SASL_AUTHENTICATE,
    {
      expected: /^ILLEGAL_SASL_STATE$/,
      entrances: ["kafka/SaslAuthenticate", "kafka/Authenticate"],
    },
    () => ({ authBytes: Buffer.from(`\0\0${SMALL.text}${SMALL.text}`) }),
  ),
  row(APIS.DESCRIBE_ACLS, NO_ACLS, () => ({ resourceNameFilter: SMALL.text })),
  row(APIS.CREATE_ACLS, NO_ACLS, ({ items }) => ({
    creations: Array(Math.min(items, SMALL.items)).fill({}),
  })),
  row(APIS.DELETE_ACLS, NO_ACLS, ({ items }) => ({
    filters: Array(Math.min(items, SMALL.items)).fill({}),
  })),
];

export const KAFKA_ROWS: readonly Row[] = [
  ...RECORD_ROWS,
  ...TOPIC_ROWS,
  ...GROUP_ROWS,
  ...SHARE_ROWS,
  ...SMALL_ROWS,
];
