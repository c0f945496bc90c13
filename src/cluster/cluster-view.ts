import type { ClusterAccess } from "../access/access-control.ts";
import type { AccessCommand, AccessOutcome } from "../access/access-state.ts";
import type { Damage } from "../archive/verifying/verify.ts";
import type { Abortable } from "../base/abortable.ts";
import type { FailureTolerance } from "../base/failure-tolerance.ts";
import type { Freshness } from "../base/freshness.ts";
import type { RetentionHold } from "../base/retention-hold.ts";
import type { Member, MemberState } from "../metadata/members.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import type { KeySelector, Waiting } from "../topics/records/reads.ts";
import type { SplitGate } from "../topics/replica/split-gate.ts";
import type { KafkaCluster } from "./kafka/kafka-cluster.ts";
import type { ClusterTransactions } from "./transactions/cluster-transactions.ts";
import type { TransactionSummary } from "./transactions/messages.ts";

export const TOPIC_IDS_MAX = 1_000;

/** Topics, named as far as there is room. */
export interface TopicSet {
  readonly topicIds: readonly number[];
  readonly count: number;
}

/** See `SplitStatus` in topic_service.proto. */
export interface SplitStatus {
  readonly isPruning: boolean;
  readonly awaitedCount: number;
  readonly replicas: readonly {
    readonly nodeId: string;
    readonly pendingBytes: number | undefined;
  }[];
}

export interface DiskState {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** Appends are refused, or will be when the next journal file is needed. */
  readonly isFull: boolean;
}

/** Replicas on a node that lack entries which are some seconds old. */
export interface Behind {
  readonly nodeId: string;
  readonly replicas: number;
  /** That the one furthest behind lacks. */
  readonly entries: number;
  /** About how many bytes of records they lack together. Undefined if their node has not told. */
  readonly bytes?: number | undefined;
  /** The topics of these replicas, as far as there is room. */
  readonly topicIds?: readonly number[];
}

/** What clients did a second, in the last seconds. */
export interface Rates {
  /** Batches that were acknowledged. */
  readonly appends: number;
  readonly appendedRecords: number;
  readonly appendedBytes: number;
  /** Given to readers, once for each. */
  readonly readRecords: number;
  readonly readBytes: number;
  /** From the call to the acknowledgement; undefined: there were none. */
  readonly appendP50Seconds?: number | undefined;
  readonly appendP99Seconds?: number | undefined;
}

export const HISTORY_INTERVAL_MS = 5_000;
/** Ten minutes. */
export const HISTORY_LENGTH = 120;

/** One value for each of the last intervals, oldest first, up to now. Undefined stands for an unknown value. */
export type History<Value> = readonly (Value | undefined)[];

/** What the servers remember of the last minutes, for charts. It is kept in memory only. */
export interface Histories {
  /** The load on all servers. Takes up to a second. @param topic empty for all topics @throws TOPIC_NOT_FOUND */
  load(topic: string): Promise<History<Rates>>;
  /** The lag of a consumer group, since this server has led its topic. */
  lag(topicId: number, group: string): History<number>;
}

export interface ServerLoad {
  readonly callsPerSecond: number;
  readonly rates: Rates;
  /** The busiest first. */
  readonly topics: readonly TopicRates[];
}

export interface TopicRates {
  readonly topic: string;
  readonly rates: Rates;
  /** Entries that the follower lacks which is furthest behind. */
  readonly lagEntries: number;
}

/** A disk that has stalled, or is much slower than those of the other servers. */
export interface SlowDisk {
  /** The path of the data directory. */
  readonly directory: string;
  /** How long a sync takes, or has taken so far. */
  readonly syncMs: number;
  readonly isStalled: boolean;
}

export interface ServerReport {
  /** It serves, and has not just begun to recover. */
  readonly isReady: boolean;
  /** Undefined: not known. */
  readonly disk: DiskState | undefined;
  readonly slowDisk?: SlowDisk;
  /** See {@link ClusterView.largestHold}. */
  readonly hold?: RetentionHold;
  /** Its view of the cluster may be out of date, so it sends its clients away. */
  readonly isStale?: boolean;
  /** With an empty data directory, it would create a cluster without asking another server. */
  readonly bootstrapsAlone?: boolean;
  /** Servers of another cluster expect one of their members at its address. */
  readonly isAddressClaimed?: boolean;
  /** When its certificate expires, in milliseconds since 1970; undefined: it has none. */
  readonly certificateExpireMs: number | undefined;
  /** A sentence for each CA in use that expires soon or has expired. */
  readonly expiringAuthorities?: readonly string[];
  /** The address and the error for each peer that it cannot connect to with its new certificate. */
  readonly renewalProblems?: readonly string[];
  /** Members that it sees as down. */
  readonly downNodes: readonly string[];
  /** Topics with a replica there that have no leader. */
  readonly leaderless: TopicSet;
  /** Topics with a replica there that have too few. */
  readonly underReplicated: TopicSet;
  /** Topics whose replica there is quarantined. It is absent if there are none. */
  readonly quarantined?: TopicSet;
  /** Describes each replica there that has records which the others have lost. It is absent if there are none. */
  readonly diverged?: readonly string[];
  /** It is absent if there are none. */
  readonly disagreements?: readonly Disagreement[];
  /** Absent until the catalogue is open. */
  readonly catalogue?: CatalogueFingerprint;
  readonly behind: readonly Behind[];
  /** See `status/tolerance.ts`. It is absent if the server cannot tell. */
  readonly tolerance?: FailureTolerance;
  /** Undefined: its version does not say it. */
  readonly load: ServerLoad | undefined;
  /** How far its replicas of compacted topics are. Absent: it has none. */
  readonly compacted?: readonly CompactedPartition[];
  /** Consumer groups of the topics that it leads that deliver nothing until somebody looks at their dead letters. */
  readonly stoppedGroups: readonly StoppedGroup[];
  /** Consumer groups that it has stopped because an invariant is broken. It is absent if there are none. */
  readonly failedGroups?: readonly StoppedGroup[];
  /** What fails in its continuous archive, as the end of a sentence about the server. Absent: nothing. */
  readonly archiveFailure?: string | undefined;
  /** Absent: neither it nor the cluster has an archive, or its version does not verify. */
  readonly archive?: ArchiveReport | undefined;
  /** Topics that do not exist, and that Kafka's clients wait for there. It is absent if there are none. */
  readonly missingTopics?: readonly string[];
  /** Sentences about transactions that have been open for too long. It is absent if there are none. */
  readonly oldTransactions?: readonly string[];
  /** The ends of sentences about the server, on maintenance that makes no progress. It is absent if there are none. */
  readonly overdueMaintenance?: readonly string[];
  /** The largest key indexes that it is building. It is absent if there are none. */
  readonly keyIndexBuilds?: readonly KeyIndexBuild[];
  /** Its voters that might have to lead without their index of keys or IDs. It is absent if there are none. */
  readonly unindexedVoterCount?: number;
}

export interface KeyIndexBuild {
  readonly topic: string;
  readonly remainingRecords: number;
}

/** What a server has found in the archives of the partitions that it leads. */
export interface ArchiveReport {
  /** Partitions that are known to have been verified. */
  readonly verifiedCount: number;
  /** The oldest of their times; undefined: there is none. */
  readonly oldestVerifiedUs: number | undefined;
  /** In these two counts, the cluster's lists of topics count as one more partition. */
  readonly damagedCount: number;
  readonly overdueCount: number;
  /** The damage, as the end of a sentence about the server. */
  readonly damage: string | undefined;
  /** Only the server that saves the cuts reports it. */
  readonly cut?: CutReport;
  /** Undefined if the server has not read the retention of the cluster's archive. */
  readonly retentionMissing?: boolean | undefined;
}

/** The latest usable cut of the continuous archive. `ArchiveCut` of the API describes the fields. */
export interface CutReport {
  readonly state: "unknown" | "unneeded" | "missing" | "behind" | "current";
  readonly latest?: { readonly number: number; readonly timeUs: number; readonly ageMs: number };
  readonly delaying: readonly string[];
  readonly delayingCount: number;
}

/** What the leader of a partition knows about its archive. */
export interface ArchiveStatus {
  /** When the last complete verification began; undefined: there was none. */
  readonly verifiedUs: number | undefined;
  /** What could not be repaired, the worst first. */
  readonly damage: readonly Damage[];
}

export interface StoppedGroup {
  readonly topic: string;
  readonly group: string;
}

/** See the message of the same name in topic_service.proto. */
export interface KeyErasureStatus {
  readonly erasedOffset: number;
  readonly waitingCount: number | undefined;
  readonly waitingFor: "nothing" | "index" | "due-time" | "transaction" | "archive" | "job";
  readonly dueTimeUs: number | undefined;
  readonly rewritingNodeIds: readonly string[];
  /** The topic is too old for `tombstone-retention` to apply without compaction. */
  readonly keepsTombstones?: true;
  /** The first jobs for which tombstones wait. */
  readonly jobs: readonly NamedJob[];
}

export interface NamedJob {
  readonly group: string;
  /** It is empty if the job's record is corrupt. */
  readonly jobId: string;
}

export interface ErasureCall {
  readonly topic: string;
  readonly topicId: number;
  /** The call waits only for the jobs of these keys. By default, it waits for those of all deleted keys. */
  readonly selector?: KeySelector | undefined;
  /** With "requested", only the tombstones of `DeleteKeys` erase, and the others keep their deadline. */
  readonly scope?: "all" | "requested";
  readonly caller: Abortable;
  /** When the wait ends, in monotonic time. */
  readonly endMs: number;
}

export interface CompactedPartition {
  readonly replicaId: number;
  /** Below this offset each key has one record at most there, also after a power cut. */
  readonly cleanOffset: number;
  /** Below this one it has no aborted record, also after a power cut. */
  readonly abortedErasedEnd: number;
  /** See `JournalPurge.erasedOffsetOf`. */
  readonly keysErasedOffset: number;
}

export function topicSetOf(entries: readonly { readonly id: number }[]): TopicSet {
  const topicIds = entries.slice(0, TOPIC_IDS_MAX).map(({ id }) => id);
  return { topicIds, count: entries.length };
}

/**
 * Names a partition, which is the unit of replication: one Raft log with its replicas. It is a topic with one partition,
 * a partition such as `events~3`, or the catalogue, under the name `_cluster`.
 */
export interface PartitionAddress {
  readonly topic: string;
  /** The call reads by key, so a follower that is still building its key index leaves it to the leader. */
  readonly isByKey?: boolean | undefined;
}

/** A partition, and those from which it was split. */
export interface Ancestry {
  /** Oldest first. */
  readonly ids: readonly number[];
  /** Of the oldest. */
  readonly createTimeUs: number;
}

/** Which replicas can serve a call on a topic. */
export type TopicNeed =
  /** Writes, and reads that must see everything acknowledged: the topic's leader. */
  | "leader"
  /** Reads of what is committed: any replica, this server's own first. */
  | "replica";

export type PartitionRoute =
  /** This server can; for need "leader", in this term. */
  | { readonly kind: "here"; readonly term?: number }
  | { readonly kind: "there"; readonly leader: LeaderPlace }
  /** The topic exists, but its leader is not known at the moment. */
  | { readonly kind: "unknown" }
  /** The catalogue here has no such topic; it may be behind: see {@link ClusterView.confirmCatalogue}. */
  | { readonly kind: "missing" };

/** The server that leads a partition (for need "replica": that has one), as far as is known here. */
export interface LeaderPlace {
  readonly nodeId: string;
  /** `host:port`. */
  readonly address: string;
  readonly term: number;
}

export interface MemberInfo extends Omit<Member, "clusterReplicaId" | "folderNonce"> {
  /** As this server sees it; undefined: not known yet. */
  readonly isUp: boolean | undefined;
}

export type ReplicaRoleInfo = "leader" | "voter" | "learner";

export interface ReplicaFilter {
  readonly topic?: string;
  readonly nodeId?: string;
  /** Only those behind this one. */
  readonly after?: { readonly topic: string; readonly nodeId: string };
  /** Most that are given; default: all. */
  readonly limit?: number;
}

export interface ReplicaInfo {
  readonly topic: string;
  readonly topicId: number;
  readonly nodeId: string;
  readonly role: ReplicaRoleInfo;
  /** Raft entries that the leader has committed and the replica is not known to have; known on the leader only. */
  readonly lagEntries: number | undefined;
}

export interface ClusterStatus {
  readonly clusterId: string;
  readonly nodeId: string;
  /** Of `_cluster`. */
  readonly leader: LeaderPlace | undefined;
  readonly featureLevel: number;
  readonly members: number;
  readonly membersDown: number;
  readonly topics: number;
  /** A partitioned topic counts once if any of its partitions is affected. */
  readonly topicsLeaderless: number;
  readonly topicsUnderReplicated: number;
  /** A topic that is not partitioned has one. */
  readonly partitions: number;
  readonly partitionsLeaderless: number;
  readonly partitionsUnderReplicated: number;
  /** Topics that shall have more replicas than there are servers for. */
  readonly topicsWantingServers: number;
}

/** The replicas of a topic that differ from the one on the reporting server. */
export interface Disagreement {
  readonly topic: string;
  readonly nodeIds: readonly string[];
  /** A majority of the voters agrees with the reporting server. */
  readonly hasMajority: boolean;
}

export interface Problem {
  readonly kind:
    | "serverDown"
    | "serversSeparated"
    | "serverNotReady"
    | "clusterLeaderless"
    | "topicsLeaderless"
    | "topicsUnderReplicated"
    | "replicasBehind"
    | "replicasMisplaced"
    | "replicasQuarantined"
    | "replicasDiffer"
    | "keyIndexMissing"
    | "recordsLost"
    | "diskFull"
    | "diskSlow"
    | "certificateExpires"
    | "groupStopped"
    | "archiveDamaged"
    | "transactionOpen"
    | "maintenanceOverdue"
    | "retentionDiffers"
    | "addressTaken"
    | "addressClaimed"
    | "joinMissing"
    | "externalAddressMissing"
    | "archiveFailing";
  /** Empty: it is not one server's. */
  readonly nodeId: string;
  /** For people. */
  readonly message: string;
  /** As long as it lasts, the restart of another server may stop writes. */
  readonly blocksRestart: boolean;
}

/** What the members say together. */
export interface ClusterSurvey {
  /** As {@link ClusterView.status}, with what others know of topics that have no replica here. */
  readonly status: ClusterStatus;
  /** The worst first. */
  readonly problems: readonly Problem[];
  /** By node id, of those that have answered. */
  readonly reports: ReadonlyMap<string, ServerReport>;
  /** Undefined if it is unknown. */
  readonly tolerance?: FailureTolerance | undefined;
}

export interface ReplicaMove {
  readonly topic: string;
  readonly sourceNodeId: string;
  readonly targetNodeId: string;
}

export interface RebalancePlan {
  readonly moves: readonly ReplicaMove[];
  readonly transfers: readonly Omit<ReplicaMove, "sourceNodeId">[];
}

/**
 * The cluster as the services see it: who leads what, who belongs to it, and how that is changed. `rpc/` routes calls by
 * it, and translates ClusterService.
 */
export interface ClusterView {
  readonly nodeId: string;
  /** Empty until this server belongs to a cluster. */
  readonly clusterId: string;
  /** Undefined unless `name` is that of a partitioned topic. It is called for every request, so it must be cheap. */
  partitioned(name: string): PartitionedTopic | undefined;
  /** Whether the topic is known to have a consumer group with a concurrency or rate limit. It may ask other servers. */
  hasLimitedGroup(topic: PartitionedTopic): Promise<boolean>;
  /** Undefined if this server does not know the partition. */
  ancestryOf(partitionId: number): Ancestry | undefined;
  /** Says which server can serve a request for the partition. It is called for every request, so it must be cheap. */
  routePartition(address: PartitionAddress, need: TopicNeed): PartitionRoute;
  /** Undefined unless this server has a replica of the partition. It is as cheap. */
  splitGateOf(address: PartitionAddress): SplitGate | undefined;
  /** Undefined unless the replica here has an unfinished split. */
  splitStatusOf(partitionId: number): Promise<SplitStatus | undefined>;
  /**
   * Reports an assertion that failed during a request for the partition, and quarantines its replica on this server.
   * @returns false if the error cannot be contained, so that the server must exit
   */
  contain(error: unknown, address: PartitionAddress): boolean;
  /** Resolves at the next change of a leader or of the catalogue; rejects when the caller gives up. */
  changed(waiting: Waiting): Promise<void>;
  /**
   * Resolves when the catalogue here has everything acknowledged before the call.
   * @throws NO_QUORUM, CANCELED, DEADLINE_EXCEEDED
   */
  confirmCatalogue(waiting: Waiting): Promise<void>;
  /** Who may do what, as far as it is known here. */
  readonly access: ClusterAccess;
  /** Whether this server's view of the cluster may be out of date. */
  readonly freshness: Freshness;
  /** Stores the public key with which this server signs tickets, unless the catalogue has it. @throws NO_QUORUM */
  announceTicketKey(key: Uint8Array): Promise<void>;
  status(): ClusterStatus;
  /** Topics that take no writes, as far as is known here. */
  leaderlessCount(): number;
  /** Asks all members how they are: takes up to a second when one does not answer. */
  survey(): Promise<ClusterSurvey>;
  readonly histories: Histories;
  /** While a disk is nearly full: the consumer group that keeps the most of this server's disk beyond retention. */
  largestHold(): RetentionHold | undefined;
  /** The archive of a partition, as this server knows it. Undefined: the cluster has no archive. */
  archiveStatusOf(topicId: number): ArchiveStatus | "unknown" | undefined;
  /** The open transactions of a replica on this server; undefined if it has none. */
  openTransactionsOf(partitionId: number): TransactionSummary | undefined;
  /** Undefined unless this server leads the partition, and that erases deleted keys or has not finished doing so. */
  keyErasureOf(partitionId: number): Promise<KeyErasureStatus | undefined>;
  /**
   * Erases the keys that are deleted by now in a partition that this server leads, and waits for all its replicas.
   * @throws ERASURE_OFF, ERASURE_PENDING, NOT_LEADER, FEATURE_LEVEL_LOW; the caller's reason
   */
  eraseDeletedKeys(call: ErasureCall): Promise<void>;
  readonly kafka: KafkaCluster;
  readonly transactions: ClusterTransactions;
  /** The advertised address of a server's external listener; empty if none is known. */
  externalAddressOf(nodeId: string): string;
  /** True if this server has lost contact with that one. */
  isDown(nodeId: string): boolean;
  /** In id order. */
  members(): readonly MemberInfo[];
  /** In order of topic name and node id. What a page costs does not depend on how many topics there are. */
  replicas(filter: ReplicaFilter): readonly ReplicaInfo[];

  /*
   * Changes: to be called where `_cluster` is led (route the call by `routePartition({ topic: "_cluster" }, "leader")`);
   * NOT_LEADER elsewhere. SERVER_NOT_FOUND when a server is named that is no member.
   */

  /** Asks the server at `address`, which waits for its cluster, to join. @throws SERVER_EXISTS, CLUSTER_FOREIGN, SERVER_UNREACHABLE */
  addServer(address: string, waiting: Waiting): Promise<MemberInfo>;
  updateServer(
    nodeId: string,
    change: { readonly state?: MemberState; readonly zone?: string },
    waiting: Waiting,
  ): Promise<MemberInfo>;
  /** @throws SERVER_HAS_REPLICAS, QUORUM_AT_RISK */
  removeServer(nodeId: string, force: boolean, waiting: Waiting): Promise<void>;
  /** @throws TOPIC_NOT_FOUND, REPLICA_EXISTS, REPLICA_MISSING */
  moveReplica(move: ReplicaMove, waiting: Waiting): Promise<void>;
  /** Decides and begins it, unless `validateOnly`. */
  rebalance(validateOnly: boolean, waiting: Waiting): Promise<RebalancePlan>;

  /** @throws what the catalogue refuses it for: TOKEN_EXISTS, GRANT_NOT_FOUND, ACCESS_LIMIT */
  changeAccess(command: AccessCommand, waiting: Waiting): Promise<AccessOutcome>;

  /**
   * 0: to the highest level that every member knows. @returns the level in force
   * @throws SERVER_TOO_OLD
   */
  raiseFeatureLevel(featureLevel: number, waiting: Waiting): Promise<number>;

  /**
   * To be called where the topic is led. `targetNodeId` empty: the voter that is furthest. Resolves when
   * the new leader is known. @throws NOT_LEADER, NOT_A_VOTER, TOPIC_NOT_FOUND
   */
  transferLeadership(topic: string, targetNodeId: string, waiting: Waiting): Promise<LeaderPlace>;
}

/** Identifies the content of the catalogue after the entry at `index`. */
export interface CatalogueFingerprint {
  readonly index: number;
  readonly hash: string;
}
