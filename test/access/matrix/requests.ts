import assert from "node:assert/strict";
import { create, type DescMethod, type Message } from "@bufbuild/protobuf";
import { newNonce } from "../../../src/access/cluster-proofs.ts";
import { encodeText } from "../../../src/base/bytes.ts";
import { partitionName, partitionOfKey } from "../../../src/base/partitions.ts";
import { AccessService, Action } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../../../src/gen/proglog/v1/backup_service_pb.ts";
import { ClusterService } from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import { GroupOrder, GroupService, Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning, TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { takeCutWith } from "../../support/cuts.ts";
import type { GuardedCluster } from "./cluster.ts";

/** The value of every stored record. Its length is a multiple of three, so that its base64 is found too. */
export const SECRET = "card 4111-11";

export const KEY = "key";
const RECORDS = [{ key: encodeText(KEY), value: encodeText(SECRET) }];
export const GROUP = "workers";
const GRANTS = [{ actions: [Action.CONSUME], topic: "guarded*" }];

export type Fields = Readonly<Record<string, unknown>>;

export const NAME_PREFIX = "guarded-";

let nameCount = 0;

/** A name that was not used before. The callers' grants cover it as the name of a topic. */
export function newName(): string {
  nameCount += 1;
  return `${NAME_PREFIX}${nameCount}`;
}

/** Each server has one of them, so a call that fans out is both served and forwarded. */
export const PARTITION_COUNT = 2;

/** The partition of {@link KEY}, which has the records of a partitioned scene. */
export const PARTITION = partitionOfKey(encodeText(KEY), PARTITION_COUNT) ?? assert.fail();

/**
 * A topic with records and a consumer group. The record at offset 0 is set aside, and the one at 1 is in flight.
 * A partitioned one also has a name that only feature level 9 allows: with capitals, and as long as a name can be.
 */
export class Scene {
  readonly cluster: GuardedCluster;
  readonly isPartitioned: boolean;
  /** The name of the topic. */
  readonly name: string;
  deliveryId = 0n;
  /** The partition that requests name. Undefined: they name the topic. */
  partition: number | undefined;
  #hasTransaction = false;
  #hasPrefix = false;

  private constructor(cluster: GuardedCluster, isPartitioned: boolean) {
    this.cluster = cluster;
    this.isPartitioned = isPartitioned;
    this.name = this.newTopicName();
  }

  /** What requests have in the field `topic`. */
  get topic(): string {
    return this.addressOf(this.name);
  }

  /** The settings of the scene's topics. */
  get settings() {
    return this.isPartitioned ? { partitions: PARTITION_COUNT } : {};
  }

  addressOf(topic: string): string {
    return this.partition === undefined ? topic : partitionName(topic, this.partition);
  }

  /** The name by which the log with the records of {@link KEY} is addressed. */
  logOf(topic: string): string {
    return this.isPartitioned ? partitionName(topic, PARTITION) : topic;
  }

  newTopicName(): string {
    return this.isPartitioned ? `${newName()}_Wide.`.padEnd(249, "X") : newName();
  }

  /** A key that was not used before, in the partition of {@link KEY}. */
  newKey(): string {
    for (;;) {
      const key = newName();
      if (partitionOfKey(encodeText(key), PARTITION_COUNT) === PARTITION) return key;
    }
  }

  static async create(cluster: GuardedCluster, isPartitioned = false): Promise<Scene> {
    const scene = new Scene(cluster, isPartitioned);
    const { name: topic } = scene;
    await cluster.admin(TopicService).createTopic({ topic, settings: scene.settings });
    const records = Array.from({ length: 50 }, () => RECORDS).flat();
    await cluster.admin(LogService).produce({ topic, records });
    await cluster.admin(LogService).produce({ topic: "default", records: RECORDS });
    const groups = cluster.admin(GroupService);
    const settings = { order: GroupOrder.NONE, lease: { seconds: 3_600n } };
    await groups.createGroup({ topic, group: GROUP, settings });
    const member = { topic, group: GROUP, member: "first" };
    const { deliveryId } = await groups.receive({ ...member, sequence: 1n, maxRecords: 2 });
    const settlements = [{ deliveryId, offsets: [0n], outcome: Outcome.SET_ASIDE }];
    await groups.settle({ ...member, sequence: 2n, settlements });
    scene.deliveryId = deliveryId;
    return scene;
  }

  async append(key: string): Promise<void> {
    const records = [{ key: encodeText(key), value: encodeText(SECRET) }];
    await this.cluster.admin(LogService).produce({ topic: this.name, records });
  }

  /** Indexes {@link NAME_PREFIX} and appends a record under it, unless it has done so. */
  async ensurePrefix(): Promise<void> {
    if (this.#hasPrefix) return;
    this.#hasPrefix = true;
    const settings = { prefixDelimiter: NAME_PREFIX.slice(-1) };
    await this.cluster.admin(TopicService).updateTopic({ topic: this.name, settings });
    await this.append(this.newKey());
  }

  /** Commits one transaction in the scene's topic and a new one, unless it has done so. */
  async ensureTransaction(): Promise<void> {
    if (this.#hasTransaction) return;
    this.#hasTransaction = true;
    const coordinator = newName();
    await this.cluster.admin(TopicService).createTopic({ topic: coordinator });
    const appends = [coordinator, this.name].map((topic) => ({ topic, records: RECORDS }));
    await this.cluster.settle();
    await this.cluster.admin(TransactionService).commit({ id: newName(), appends });
  }

  /** The id of the server that has the topic, and that of the other one. */
  async serverIds(): Promise<readonly [string, string]> {
    const { servers } = await this.cluster.admin(ClusterService).listServers({});
    const topic = this.logOf(this.name);
    const { status } = await this.cluster.admin(TopicService).getTopic({ topic });
    const holder = status?.leader?.serverId ?? assert.fail();
    return [holder, servers.find(({ id }) => id !== holder)?.id ?? assert.fail()];
  }

  /** The request that begins to restore this topic under another name. */
  async restoreRequest() {
    const backups = this.cluster.admin(BackupService);
    const { state, nextOffset } = await backups.captureTopic({ topic: this.logOf(this.name) });
    const source = this.isPartitioned ? "matrix" : "";
    return { request: { topic: this.newTopicName(), state, source }, endOffset: nextOffset };
  }

  /** Begins to restore this topic under another name, and sends its records if `isFilled`. */
  async restoring(isFilled: boolean) {
    const backups = this.cluster.admin(BackupService);
    const { request, endOffset } = await this.restoreRequest();
    const { block } = await backups.readBlock({ topic: this.logOf(this.name), endOffset });
    const { topicId } = await backups.beginRestore(request);
    const { topic, state } = request;
    const source = this.isPartitioned ? `matrix#${PARTITION}/` : "matrix";
    if (isFilled) await backups.restoreBlock({ topic: this.logOf(topic), topicId, source, block });
    return { target: { topic: this.addressOf(topic), topicId, source }, block, state, endOffset };
  }
}

/** Values by the names of fields. They make a valid request of most methods, including new ones. */
function samplesOf({ deliveryId, topic }: Scene): Fields {
  return {
    topic,
    group: GROUP,
    member: newName(),
    sequence: 1n,
    producerId: "producer",
    transaction: "1:1",
    transactionalId: "missing",
    records: RECORDS,
    record: encodeText(SECRET),
    keys: [encodeText(KEY)],
    batches: [{ topic, records: RECORDS }],
    subscriptions: [{ id: 1n, read: { topic } }],
    offsets: [0n],
    maxRecords: 1,
    beforeOffset: 1n,
    endOffset: 2n,
    name: newName(),
    grants: GRANTS,
    nonce: newNonce(),
    settlements: [{ deliveryId, offsets: [1n], outcome: Outcome.DONE }],
  };
}

async function newJob({ cluster, name: topic }: Scene): Promise<Fields> {
  const { firstOffset } = await cluster.admin(LogService).produce({ topic, records: RECORDS });
  return { offset: firstOffset };
}

/** What some methods need in place of the samples, by their names. Called for each request that is to succeed. */
const PREPARATIONS: Readonly<Record<string, (scene: Scene) => Fields | Promise<Fields>>> = {
  CreateTopic: (scene) => ({
    topic: scene.addressOf(scene.newTopicName()),
    settings: scene.settings,
  }),
  // An end offset would need a partition.
  ConsumeStream: () => ({
    endOffset: undefined,
    end: { case: "endTimeUnixUs", value: BigInt(Date.now() * 1_000) },
  }),
  UpdateTopic: () => ({ settings: { maxRecordBytes: 4_096 } }),
  AddPartitions: async (scene) => {
    const topic = scene.newTopicName();
    const partitioning = Partitioning.CLIENT;
    await scene.cluster
      .admin(TopicService)
      .createTopic({ topic, settings: { ...scene.settings, partitioning } });
    return {
      topic: scene.addressOf(topic),
      partitions: (scene.settings.partitions ?? 1) + 1,
      partitioning,
    };
  },
  DeleteTopic: async (scene) => {
    const topic = scene.newTopicName();
    await scene.cluster.admin(TopicService).createTopic({ topic, settings: scene.settings });
    return { topic: scene.addressOf(topic) };
  },
  ListKeys: () => ({ beforeOffset: 0n }),
  DeleteKeys: async (scene) => {
    await scene.append(KEY);
    return { key: encodeText(KEY) };
  },
  FindOffset: () => ({ start: { case: "lastRecords", value: 1n } }),
  Commit: ({ topic }) => ({ id: newName(), appends: [{ topic, records: RECORDS }] }),

  CreateGroup: () => ({ group: newName() }),
  UpdateGroup: () => ({ settings: { maxAttempts: 7 } }),
  DeleteGroup: async ({ cluster, name: topic }) => {
    const group = newName();
    await cluster.admin(GroupService).createGroup({ topic, group });
    return { group };
  },
  // A request with an offset would have to name a partition.
  MoveGroup: ({ isPartitioned }) => ({
    start: isPartitioned ? { case: "lastRecords", value: 0n } : { case: "offset", value: 10n },
  }),
  DeleteSchedule: async ({ cluster, name: topic }) => {
    const name = newName();
    await cluster.admin(GroupService).registerSchedule({ topic, name });
    return { name };
  },
  GetKafkaGroup: existingKafkaGroup,
  ResetKafkaOffsets: () => ({ group: newName() }),
  DeleteKafkaOffsets: existingKafkaGroup,
  RetryAside: ({ isPartitioned }) => (isPartitioned ? { offsets: [] } : {}),
  GetJob: () => ({ offset: 0n }),
  CancelJob: async (scene) => ({ ...(await newJob(scene)), includeRunning: true }),
  RescheduleJob: newJob,
  CancelDelayed: async ({ cluster, name: topic }) => {
    const recordOptions = [{ due: { case: "delay", value: { seconds: 3_600n } } as const }];
    const request = { topic, records: RECORDS, recordOptions };
    return { offsets: [(await cluster.admin(LogService).produce(request)).firstOffset] };
  },

  AddServer: ({ cluster }) => ({ address: cluster.servers[1]?.address }),
  UpdateServer: async (scene) => ({
    server: { id: (await scene.serverIds())[0], zone: newName() },
  }),
  RemoveServer: async (scene) => ({ serverId: (await scene.serverIds())[0] }),
  TransferLeadership: async (scene) => ({ serverId: (await scene.serverIds())[0] }),
  MoveReplica: async (scene) => {
    const [targetServerId, sourceServerId] = await scene.serverIds();
    return { sourceServerId, targetServerId };
  },
  Rebalance: () => ({ validateOnly: true }),

  CreateTicket: () => ({ key: KEY }),
  ReplaceToken: existingToken,
  RevokeToken: existingToken,
  RevokeAccess: async ({ cluster }) => {
    const name = newName();
    await cluster.admin(AccessService).grantAccess({ name, grants: GRANTS });
    return { name };
  },
  RestoreAccess: async (scene) => {
    const access = scene.cluster.admin(AccessService);
    const { name } = await existingToken(scene);
    const { state } = await access.captureAccess({});
    await access.revokeToken({ name });
    return { state };
  },

  TakeCut: async (scene) => {
    await scene.ensureTransaction();
    return { topics: [scene.name] };
  },
  ReadCut: async (scene) => {
    await scene.ensureTransaction();
    const { read } = await takeCutWith(scene.cluster.admin(BackupService), scene.logOf(scene.name));
    return { ...read, topic: scene.topic };
  },
  BeginRestore: async (scene) => {
    const { request } = await scene.restoreRequest();
    return { ...request, topic: scene.addressOf(request.topic) };
  },
  RestoreBlock: async (scene) => {
    const { target, block } = await scene.restoring(false);
    return { ...target, block };
  },
  RestoreState: async (scene) => {
    const { target, state } = await scene.restoring(true);
    return { ...target, stateId: "state", totalBytes: BigInt(state.length), piece: state };
  },
  GetRestore: async (scene) => ({ topic: (await scene.restoring(true)).target.topic }),
  CheckRestore: async (scene) => {
    const { target, endOffset } = await scene.restoring(true);
    return { ...target, endOffset };
  },
  EndRestore: async (scene) => {
    const { target, state, endOffset } = await scene.restoring(true);
    return { ...target, state, endOffset };
  },

  ServerReflectionInfo: () => ({ messageRequest: { case: "listServices", value: "" } }),
};

async function existingKafkaGroup({ cluster, name: topic }: Scene) {
  const group = newName();
  await cluster.admin(GroupService).resetKafkaOffsets({ topic, group });
  return { group };
}

async function existingToken({ cluster }: Scene) {
  const name = newName();
  await cluster.admin(AccessService).createToken({ name, grants: GRANTS });
  return { name };
}

/**
 * Methods that would rearrange the cluster get requests that are well formed but change nothing. An authorized caller
 * gets this error, which only the method itself can report.
 */
export const HARMLESS_ERRORS: Readonly<Record<string, RegExp>> = {
  AddServer: /^SERVER_EXISTS$/,
  RemoveServer: /^(?:SERVER_HAS_REPLICAS|QUORUM_AT_RISK)$/,
  MoveReplica: /^REPLICA_(?:EXISTS|MISSING)$/,
  DeleteCoordinator: /^TRANSACTION_STATE_INVALID$/,
  // The transaction and the ID do not exist.
  AbortTransaction: /^TRANSACTION_STATE_INVALID$/,
  DeleteTransactionalId: /^TRANSACTION_NOT_FOUND$/,
  // The stream does not exist. The `Follow` row shows that each subscription is authorized.
  ChangeSubscriptions: /^FOLLOW_NOT_FOUND$/,
  // A connection alternates between the two steps of the handshake, and this is the first one.
  Authenticate: /^(?:ok|SERVER_UNPROVEN)$/,
};

/** A valid request of a method, with the state that it needs. @returns also the topic that it would change */
export async function requestOf(
  { input, name }: DescMethod,
  scene: Scene,
  more: Fields,
): Promise<{ readonly message: Message; readonly topic: string }> {
  const fields = { ...samplesOf(scene), ...(await PREPARATIONS[name]?.(scene)), ...more };
  return { message: create(input, fields), topic: `${fields["topic"]}` };
}
