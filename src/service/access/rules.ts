import type { NarrowAction, WideAction } from "../../access/grants.ts";
import type { RequestLimits } from "../limits.ts";
import type { TopicUse } from "./topic-use.ts";

/** What a request reads or changes. Every method declares it, so the guard never inspects the shape of a request. */
export type Resource = TopicResource | TopicsResource | typeof NO_TOPIC;

/** A request that is refused unless the caller may do all of these things. */
interface TopicsResource {
  readonly kind: "topics";
  readonly claims: readonly TopicClaim[];
}

/**
 * Returns the keys that a request deletes, as in `TopicUse.deleted`. It is called only if the caller may not delete all keys.
 * @param isImport the request may write the states of HTTP streams
 * @throws why the request is invalid
 */
export type DeletedKeys = (limits: RequestLimits, isImport: boolean) => readonly string[];

export interface TopicClaim {
  readonly topic: string;
  readonly deleted?: DeletedKeys;
  readonly action: WideAction;
  /** Another action that is enough. */
  readonly orAction?: WideAction;
  /** The action `read` on all keys is enough. Conditions compare hashes, which would reveal the changes of other keys. */
  readonly isRead?: boolean;
  /** The action `work` on this consumer group is enough. */
  readonly group?: string;
}

export interface TopicResource {
  readonly kind: "topic";
  readonly topic: string;
  /** Another action than its method's that is enough for this request. */
  readonly orAction?: WideAction | undefined;
  /**
   * Says what the request uses of the topic. Without it, the narrow action of the method is not enough.
   * @throws why the request is invalid
   */
  readonly use?: ((limits: RequestLimits) => TopicUse) | undefined;
  /** For a caller with the wide action of the method, which does not include `delete`. */
  readonly deleted?: DeletedKeys | undefined;
}

/** The resource of a request that is about no single topic. A method that needs a topic is refused with it. */
export const NO_TOPIC = { kind: "no topic" } as const;

export function topicResource({ topic }: { readonly topic: string }): TopicResource {
  return { kind: "topic", topic };
}

export type AccessRule =
  /** Nothing: the method is public. */
  | { readonly needs: "nothing" }
  /** Any caller without invalid credentials. */
  | { readonly needs: "identity" }
  /** The action on the topic of the request. */
  | {
      readonly needs: "topic";
      readonly action: WideAction;
      /** The action that is enough for some requests: their resource names it. */
      readonly orAction?: WideAction;
      /** The action that is enough too, if it is granted on everything that the request uses. */
      readonly narrow?: NarrowAction;
      /** Only the narrow action is enough, because the wide one does not include it. */
      readonly isNarrowOnly?: true;
      /** Whether the method's changes are logged. Default: those that need `manage`. */
      readonly isAudited?: boolean;
    }
  /** Any action on the topic of the request. If `narrow` is set, the other narrow actions do not count. */
  | { readonly needs: "sight"; readonly narrow?: NarrowAction }
  /** The action on at least one topic. The method authorizes each topic that it touches. */
  | {
      readonly needs: "some topic";
      readonly action: WideAction;
      readonly orAction?: WideAction | NarrowAction;
      readonly narrow?: NarrowAction;
      /** Whether the method's changes are logged. Default: false. */
      readonly isAudited?: boolean;
    }
  /** Any action on at least one topic. The method omits the topics that the caller may not see. */
  | { readonly needs: "some sight" }
  /** The action on the whole server. */
  | { readonly needs: "server"; readonly action: WideAction }
  /** Only servers of the cluster. */
  | { readonly needs: "peer" };

/** Whether anybody may use the method, or the page with that path. */
export function isPublic(name: string): boolean {
  return ACCESS_RULES[name]?.needs === "nothing";
}

/** Whether the method's requests must name a topic, on which the decision depends. */
export function isAboutTopic({ needs }: AccessRule): boolean {
  return needs === "topic" || needs === "sight";
}

/** Whether the method's changes are logged with their caller: those of topics, groups, the cluster and access. */
export function isAudited(needs: AccessRule): boolean {
  if (needs.needs === "topic") return needs.isAudited ?? needs.action === "manage";
  if (needs.needs === "some topic") return needs.isAudited ?? false;
  return needs.needs === "server";
}

/** The requests by which a Kafka client connects, stays in its group and controls transactions. They carry no records. */
export const KAFKA_SESSION_METHODS: ReadonlySet<string> = new Set([
  "kafka/ApiVersions",
  "kafka/SaslHandshake",
  "kafka/SaslAuthenticate",
  "kafka/Metadata",
  "kafka/FindCoordinator",
  "kafka/JoinGroup",
  "kafka/SyncGroup",
  "kafka/Heartbeat",
  "kafka/ConsumerGroupHeartbeat",
  "kafka/ShareGroupHeartbeat",
  "kafka/ShareAcknowledge",
  "kafka/LeaveGroup",
  "kafka/OffsetCommit",
  "kafka/OffsetFetch",
  "kafka/InitProducerId",
  "kafka/AddPartitionsToTxn",
  "kafka/AddOffsetsToTxn",
  "kafka/TxnOffsetCommit",
  "kafka/EndTxn",
]);

const NOTHING = { needs: "nothing" } as const;
const IDENTITY = { needs: "identity" } as const;
const SIGHT = { needs: "sight" } as const;
const SOME_SIGHT = { needs: "some sight" } as const;
const GROUP_SIGHT = { needs: "sight", narrow: "work" } as const;
const APPEND = { needs: "topic", action: "produce", narrow: "append" } as const;
const CONSUME = { needs: "topic", action: "consume" } as const;
const READ = { ...CONSUME, narrow: "read" } as const;
const WORK = { ...CONSUME, narrow: "work" } as const;
const FOLLOW = { ...READ, needs: "some topic" } as const;
const MANAGE = { needs: "topic", action: "manage" } as const;
/** The operation writes the audit entry, which has the counts. */
const DELETE = { ...MANAGE, narrow: "delete", isNarrowOnly: true, isAudited: false } as const;
const MONITOR = { needs: "server", action: "monitor" } as const;
const ADMIN = { needs: "server", action: "admin" } as const;
export const PEER = { needs: "peer" } as const;

const CHANGE_GROUP = { ...CONSUME, isAudited: true } as const;
/** The coordinator authorizes each topic of the group (`service/kafka/groups/requester.ts`). */
const KAFKA_GROUP = { ...CONSUME, needs: "some topic" } as const;
/** The coordinator decides which calls are administrative changes. */
const CHANGE_KAFKA_GROUP = { ...KAFKA_GROUP, isAudited: true } as const;
/** The operation authorizes the transactional ID and each topic (`service/kafka/transactions/id-access.ts`). */
const KAFKA_TRANSACTION = { needs: "some topic", action: "produce" } as const;
/** One of the many calls of a restore, which is logged with its first and its last call. */
const RESTORE_STEP = { ...MANAGE, isAudited: false } as const;

/** The access that each method and page of the port needs. One that is missing here cannot be served. */
export const ACCESS_RULES: Readonly<Record<string, AccessRule>> = {
  "proglog.v1.LogService/Produce": APPEND,
  "proglog.v1.LogService/ProduceStream": APPEND,
  "proglog.v1.LogService/OpenProducer": APPEND,
  "proglog.v1.LogService/Consume": READ,
  "proglog.v1.LogService/ConsumeStream": READ,
  "proglog.v1.LogService/GetLatest": READ,
  "proglog.v1.LogService/ListKeys": READ,
  "proglog.v1.LogService/DeleteKeys": DELETE,

  // Each subscription is checked as a ConsumeStream.
  "proglog.v1.FollowService/Follow": FOLLOW,
  "proglog.v1.FollowService/ChangeSubscriptions": FOLLOW,

  "proglog.v1.TopicService/CreateTopic": MANAGE,
  "proglog.v1.TopicService/GetTopic": SIGHT,
  "proglog.v1.TopicService/ListTopics": SOME_SIGHT,
  "proglog.v1.TopicService/UpdateTopic": MANAGE,
  "proglog.v1.TopicService/AddPartitions": MANAGE,
  "proglog.v1.TopicService/DeleteTopic": MANAGE,
  "proglog.v1.TopicService/TrimTopic": MANAGE,
  "proglog.v1.TopicService/EraseDeletedKeys": { ...MANAGE, narrow: "delete" },
  "proglog.v1.TopicService/FindOffset": READ,
  "proglog.v1.TopicService/GetSchema": CONSUME,

  "proglog.v1.GroupService/CreateGroup": { ...CHANGE_GROUP, orAction: "manage" },
  "proglog.v1.GroupService/GetGroup": GROUP_SIGHT,
  "proglog.v1.GroupService/ListGroups": GROUP_SIGHT,
  "proglog.v1.GroupService/ListKafkaGroups": CONSUME,
  "proglog.v1.GroupService/GetKafkaGroup": CONSUME,
  "proglog.v1.GroupService/ResetKafkaOffsets": CHANGE_GROUP,
  "proglog.v1.GroupService/DeleteKafkaOffsets": CHANGE_GROUP,
  "proglog.v1.GroupService/UpdateGroup": MANAGE,
  "proglog.v1.GroupService/DeleteGroup": MANAGE,
  "proglog.v1.GroupService/Receive": WORK,
  "proglog.v1.GroupService/Settle": WORK,
  "proglog.v1.GroupService/FindReadyPartitions": WORK,
  "proglog.v1.GroupService/MoveGroup": CHANGE_GROUP,
  "proglog.v1.GroupService/ListAside": CONSUME,
  "proglog.v1.GroupService/RetryAside": CHANGE_GROUP,
  "proglog.v1.GroupService/SkipAside": CHANGE_GROUP,
  "proglog.v1.GroupService/ListSchedules": CONSUME,
  "proglog.v1.GroupService/RegisterSchedule": APPEND,
  "proglog.v1.GroupService/DeleteSchedule": { needs: "topic", action: "produce", isAudited: true },
  "proglog.v1.GroupService/ListRetrying": CONSUME,
  "proglog.v1.GroupService/ListDelayed": CONSUME,
  "proglog.v1.GroupService/CancelDelayed": CHANGE_GROUP,
  "proglog.v1.GroupService/GetJob": WORK,
  "proglog.v1.GroupService/CancelJob": CHANGE_GROUP,
  "proglog.v1.GroupService/RescheduleJob": CHANGE_GROUP,
  "proglog.v1.GroupService/ListQueued": WORK,
  "proglog.v1.GroupService/ListRunning": CONSUME,
  "proglog.v1.GroupService/ListBlocking": CONSUME,

  // Its resource lists the action that it needs on each topic.
  "proglog.v1.TransactionService/Commit": {
    needs: "some topic",
    action: "produce",
    narrow: "work",
    orAction: "read",
  },
  "proglog.v1.TransactionService/ListTransactions": SIGHT,
  "proglog.v1.TransactionService/ListClusterTransactions": MONITOR,
  "proglog.v1.TransactionService/AbortTransaction": MANAGE,
  "proglog.v1.TransactionService/DeleteTransactionalId": ADMIN,
  "proglog.v1.TransactionService/DeleteCoordinator": ADMIN,

  "proglog.v1.ClusterService/GetStatus": MONITOR,
  "proglog.v1.ClusterService/ListServers": MONITOR,
  "proglog.v1.ClusterService/ListReplicas": MONITOR,
  "proglog.v1.ClusterService/GetLoadHistory": MONITOR,
  "proglog.v1.ClusterService/AddServer": ADMIN,
  "proglog.v1.ClusterService/UpdateServer": ADMIN,
  "proglog.v1.ClusterService/RemoveServer": ADMIN,
  "proglog.v1.ClusterService/TransferLeadership": ADMIN,
  "proglog.v1.ClusterService/MoveReplica": ADMIN,
  "proglog.v1.ClusterService/Rebalance": ADMIN,
  "proglog.v1.ClusterService/RaiseFeatureLevel": ADMIN,

  "proglog.v1.AccessService/WhoAmI": IDENTITY,
  "proglog.v1.AccessService/CreateTicket": READ,
  "proglog.v1.AccessService/CreateToken": ADMIN,
  "proglog.v1.AccessService/ReplaceToken": ADMIN,
  "proglog.v1.AccessService/ListTokens": ADMIN,
  "proglog.v1.AccessService/RevokeToken": ADMIN,
  "proglog.v1.AccessService/GrantAccess": ADMIN,
  "proglog.v1.AccessService/RevokeAccess": ADMIN,
  "proglog.v1.AccessService/ListAccess": ADMIN,
  "proglog.v1.AccessService/CaptureAccess": ADMIN,
  "proglog.v1.AccessService/RestoreAccess": ADMIN,

  "proglog.v1.BackupService/CaptureTopic": CONSUME,
  "proglog.v1.BackupService/ReadBlock": CONSUME,
  "proglog.v1.BackupService/TakeCut": { ...CONSUME, needs: "some topic" },
  "proglog.v1.BackupService/ReadCut": CONSUME,
  "proglog.v1.BackupService/FindDeletedTopics": ADMIN,
  "proglog.v1.BackupService/GetRestore": RESTORE_STEP,
  "proglog.v1.BackupService/BeginRestore": MANAGE,
  "proglog.v1.BackupService/RestoreBlock": RESTORE_STEP,
  "proglog.v1.BackupService/RestoreState": RESTORE_STEP,
  "proglog.v1.BackupService/CheckRestore": RESTORE_STEP,
  "proglog.v1.BackupService/EndRestore": MANAGE,

  // Requests for streams, whose topic is in their path.
  "streams/Write": APPEND,
  "streams/Read": READ,
  "streams/Follow": READ,

  // Kafka's protocol. A connection negotiates versions and authenticates before it has credentials.
  "kafka/ApiVersions": NOTHING,
  "kafka/SaslHandshake": NOTHING,
  "kafka/SaslAuthenticate": NOTHING,
  // Checks the credentials in a SaslAuthenticate request.
  "kafka/Authenticate": IDENTITY,
  "kafka/Metadata": SOME_SIGHT,
  "kafka/DescribeCluster": SOME_SIGHT,
  "kafka/DescribeLogDirs": SOME_SIGHT,
  "kafka/ListConfigResources": SOME_SIGHT,
  "kafka/FindCoordinator": SOME_SIGHT,
  "kafka/InitProducerId": { ...APPEND, needs: "some topic" },
  "kafka/Produce": APPEND,
  "kafka/AddPartitionsToTxn": KAFKA_TRANSACTION,
  "kafka/AddOffsetsToTxn": KAFKA_TRANSACTION,
  "kafka/TxnOffsetCommit": CHANGE_KAFKA_GROUP,
  "kafka/EndTxn": KAFKA_TRANSACTION,
  "kafka/DescribeTransactions": KAFKA_TRANSACTION,
  "kafka/ListTransactions": KAFKA_TRANSACTION,
  "kafka/DescribeProducers": CONSUME,
  "kafka/WriteTxnMarkers": MANAGE,
  "kafka/Fetch": READ,
  "kafka/ListOffsets": READ,
  "kafka/JoinGroup": KAFKA_GROUP,
  "kafka/SyncGroup": KAFKA_GROUP,
  "kafka/Heartbeat": KAFKA_GROUP,
  "kafka/ConsumerGroupHeartbeat": KAFKA_GROUP,
  "kafka/OffsetFetch": KAFKA_GROUP,
  "kafka/ListGroups": KAFKA_GROUP,
  "kafka/DescribeGroups": KAFKA_GROUP,
  "kafka/ConsumerGroupDescribe": KAFKA_GROUP,
  "kafka/LeaveGroup": CHANGE_KAFKA_GROUP,
  "kafka/OffsetCommit": CHANGE_KAFKA_GROUP,
  "kafka/OffsetDelete": CHANGE_KAFKA_GROUP,
  "kafka/DeleteGroups": CHANGE_KAFKA_GROUP,
  "kafka/ShareGroupHeartbeat": { ...WORK, needs: "some topic" },
  "kafka/ShareFetch": WORK,
  "kafka/ShareAcknowledge": WORK,
  "kafka/ShareGroupDescribe": KAFKA_GROUP,
  "kafka/DescribeShareGroupOffsets": KAFKA_GROUP,
  "kafka/AlterShareGroupOffsets": KAFKA_GROUP,
  "kafka/DeleteShareGroupOffsets": KAFKA_GROUP,
  // What those APIs do with the consumer group in one topic, with the rules of the same RPCs.
  "kafka/GetGroup": GROUP_SIGHT,
  "kafka/CreateGroup": CHANGE_GROUP,
  "kafka/MoveGroup": CHANGE_GROUP,
  "kafka/UpdateGroup": MANAGE,
  "kafka/DeleteGroup": MANAGE,
  "kafka/CreateTopics": MANAGE,
  "kafka/CreatePartitions": MANAGE,
  "kafka/DeleteTopics": MANAGE,
  "kafka/DeleteRecords": MANAGE,
  "kafka/AlterConfigs": MANAGE,
  "kafka/IncrementalAlterConfigs": MANAGE,
  "kafka/DescribeConfigs": SIGHT,
  // The items of DescribeConfigs that name a broker. They show the defaults of topics, as ListTopics does.
  "kafka/DescribeBrokerConfigs": SOME_SIGHT,
  "kafka/ListPartitionReassignments": SOME_SIGHT,
  // Always refused.
  "kafka/DescribeAcls": IDENTITY,
  "kafka/CreateAcls": IDENTITY,
  "kafka/DeleteAcls": IDENTITY,

  "log.v1.Log/Produce": APPEND,
  "log.v1.Log/Consume": READ,

  // Load balancers and tools have no credentials. The responses contain nothing that is not in the program itself,
  // except the server's random ID in a header of Check.
  "grpc.health.v1.Health/Check": NOTHING,
  "grpc.health.v1.Health/List": NOTHING,
  "grpc.health.v1.Health/Watch": NOTHING,
  "grpc.reflection.v1.ServerReflection/ServerReflectionInfo": NOTHING,
  "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": NOTHING,

  // Servers prove with it that they are servers.
  "proglog.internal.v1.PeerService/Authenticate": NOTHING,
  "proglog.internal.v1.PeerService/Control": PEER,
  "proglog.internal.v1.PeerService/Payload": PEER,
  "proglog.internal.v1.PeerService/CopyRange": PEER,
  "proglog.internal.v1.PeerService/Join": PEER,
  "proglog.internal.v1.PeerService/Propose": PEER,
  "proglog.internal.v1.PeerService/CallKafka": PEER,
  "proglog.internal.v1.PeerService/CallTransactions": PEER,
  "proglog.internal.v1.PeerService/CallCuts": PEER,
  "proglog.internal.v1.PeerService/CallReplicas": PEER,
  "proglog.internal.v1.PeerService/FlushArchive": PEER,
  "proglog.internal.v1.PeerService/ConfirmArchived": PEER,
  "proglog.internal.v1.PeerService/PinLeader": PEER,
  "proglog.internal.v1.PeerService/Report": PEER,
  "proglog.internal.v1.PeerService/ReportHistory": PEER,
  "proglog.internal.v1.PeerService/PromiseGenesis": PEER,
  "proglog.internal.v1.PeerService/Invite": PEER,

  "/": NOTHING,
  "/console/app.css": NOTHING,
  "/console/app.js": NOTHING,
  "/console/decoder.js": NOTHING,
  "/openapi.json": NOTHING,
  "/livez": NOTHING,
  "/readyz": NOTHING,
  "/metrics": MONITOR,
};

/** Whether an entrance with this rule is one for producers. */
export function isAppend(rule: AccessRule | undefined): boolean {
  return rule?.needs === "topic" && rule.action === "produce";
}
