import type { ArchiveStore } from "../archive/stores/store.ts";
import type { BufferPool } from "../base/buffer-pool.ts";
import type { Clock, Logger, Random, Tracer } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import type { ProcessIdentity } from "../platform/process.ts";
import type { RaftCore } from "../raft/core.ts";
import { DEFAULT_RAFT_LIMITS, type RaftLimits } from "../raft/raft-node.ts";
import { DEFAULT_TOPIC_SETTINGS, type EffectiveSettings } from "../topics/definitions/settings.ts";
import type { Topics } from "../topics/topics.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { NodeNetwork } from "./peers/peers.ts";

export interface NodeOptions {
  /** Its root is the data directory. */
  readonly fs: FileSystem;
  /** The path of that root, for messages. */
  readonly dataDir?: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Raft itself, or how to come by it: a node that is alone never does. Its partitions are this node's. */
  readonly core: RaftCore | (() => Promise<RaftCore>);
  /** The way to other nodes; absent: there is none. It is closed with the node. */
  readonly network?: NodeNetwork;
  /** How it comes to its cluster; absent: it creates one of its own, without an address for others. */
  readonly cluster?: ClusterOptions;
  /** What is not given has its default. */
  readonly settings?: Partial<NodeSettings>;
  /** The pool for entries and frames. Default: a poisoning pool, so that tests and simulations notice a use after release. */
  readonly buffers?: BufferPool;
  /** Where ids of topics begin in a cluster that this node founds. Default: at a random number, so that the ids of two clusters differ. */
  readonly firstTopicId?: number | undefined;
  /** Where topics are archived as they grow; absent: nowhere. With "off" the node also asks the cluster to give up its archive. */
  readonly archive?: ArchiveOptions | "off" | undefined;
  /** Records the steps of appends that are part of traces; absent: there are no traces. */
  readonly tracer?: Tracer | undefined;
  /** This process, as others see it in the directory's lock. */
  readonly identity: ProcessIdentity;
  readonly isAlive: (holder: ProcessIdentity) => boolean | Promise<boolean>;
  /** Aborted when the node is to stop although it is not open yet: it may be waiting for others. */
  readonly signal?: AbortSignal;
  /** Calls of clients since the start; absent: they are not counted. */
  readonly callCount?: () => number;
  /** Called with what the node waits for before it is open, if that depends on other servers; undefined: the wait is over. */
  readonly onWaiting?: (what: string | undefined) => void;
  /** Called once if the node has created a second cluster. All requests of clients must then be refused with this error. */
  readonly onRefusal?: (error: ProglogError) => void;
  /** Called before data from an older release waits for the other servers. Only the members of the cluster can be used yet. */
  readonly onBelowFloor?: (node: {
    readonly topics: Topics;
    readonly cluster: ClusterView;
  }) => Promise<void>;
  /**
   * Called once when the node cannot go on: the disk failed, or an entry is not understood.
   * The process must end; nothing is acknowledged any more.
   */
  readonly onFailure: (error: unknown) => void;
  /**
   * What happens when an assertion about one topic fails (ADR 3). A server quarantines the topic's partition. The default
   * calls {@link onFailure}, so that no test or simulation can overlook the bug.
   */
  readonly onBrokenInvariant?: "quarantine" | "fail";
}

/** Where a node keeps an archive of the topics that it leads. */
export interface ArchiveOptions {
  /** For people. */
  readonly name: string;
  open(signal: AbortSignal): Promise<ArchiveStore>;
  readonly intervalMs: number;
  /** How long records stay in the archive that their topic has removed. Undefined: as long as the archive says. */
  readonly retentionMs: number | undefined;
  /** How often the whole archive is read back; 0 or absent: never. */
  readonly verifyIntervalMs?: number;
}

export interface NodeSettings {
  /** Whether a batch is synced before it is acknowledged. */
  readonly sync: "always" | "none";
  /** What applies to topics that say nothing else. */
  readonly topicDefaults: EffectiveSettings;
  readonly topicCountMax: number;
  /** Between two looks for records to remove. */
  readonly retentionIntervalMs: number;
  readonly journalFileBytes: number;
  /** Bytes of journal between two rounds of checkpoints. */
  readonly checkpointBytes: number;
  /** Bytes of journal above which appends are slowed. At twice as many they stop. */
  readonly journalBytesMax: number;
  /** Bytes of batches in flight: proposed and not yet in their topic's files. */
  readonly inFlightBytesMax: number;
  readonly topicInFlightBytesMax: number;
  /** Bytes of entries of all topics that are held in memory until they are applied. Others are read from the journal. */
  readonly unappliedBytesMax: number;
  /** Memory for the copies of partitions that this node receives. */
  readonly copyBytesMax: number;
  /** Segments of all topics whose files are open at a time. */
  readonly openSegmentsMax: number;
  /** The interval at which topics take turns to write small batches to their files, and the memory in which these wait. */
  readonly writeDelayMs: number;
  readonly writeBufferBytesMax: number;
  /** Bytes of the last records of all topics, and of one, that are kept in memory for readers at the end. */
  readonly recentBytesMax: number;
  readonly topicRecentBytesMax: number;
  /** The batches of compressed topics that were decoded last. */
  readonly decodedBytesMax: number;
  /** The records that consumer groups have read ahead for their blocked keys. */
  readonly readAheadBytesMax: number;
  /** Memory for finding the records of a key, of all topics. The block cache has what remains. */
  readonly keyBytesMax: number;
  /** Memory for the members of Kafka's groups, while this node coordinates them. */
  readonly kafkaGroupBytesMax: number;
  /** The size from which most budgets for the state of clients follow: see `NODE_BUDGETS`. */
  readonly clientStateBytesMax: number;
  /** Memory for the packed dead letters in all replicas. Their reasons may take a quarter as much again. */
  readonly deadLetterBytesMax: number;
  /** A split is refused if the states of all replicas would then take more memory. */
  readonly replicaBytesMax: number;
  /** Memory for the keys of all topics that are being compacted. Keys that do not fit are spilled to disk. */
  readonly compactionKeyBytesMax: number;
  /** Bytes and calls that wait because of these two; beyond them calls are refused (RATE_LIMITED). */
  readonly waitingBytesMax: number;
  readonly waitingCountMax: number;

  // Only tests and simulations set the following, to reach code that otherwise needs megabytes or minutes.
  readonly raftLimits?: Partial<RaftLimits>;
  /** See `LogOptions.pieceBytesMax`. */
  readonly pieceBytesMax?: number;
  /** The size from which an open segment is split after most of its records were trimmed. */
  readonly splitBytesMin?: number;
  /** The records that the smallest key file covers. */
  readonly keyFileRecords?: number;
  /** See `KeyMemory.bufferBytesMax`. */
  readonly keyBufferBytes?: number;
  /** The record IDs that a topic keeps in memory, if this server leads it when it gets its first one. */
  readonly idTableSize?: number;
  /** Between two comparisons of the outcomes of replicas. */
  readonly comparisonIntervalMs?: number;
}

export const DEFAULT_NODE_SETTINGS: NodeSettings = {
  sync: "always",
  topicDefaults: DEFAULT_TOPIC_SETTINGS,
  topicCountMax: 20_000,
  retentionIntervalMs: 10_000,
  journalFileBytes: 64 * MIB,
  checkpointBytes: 64 * MIB,
  journalBytesMax: 256 * MIB,
  inFlightBytesMax: 64 * MIB,
  topicInFlightBytesMax: 16 * MIB,
  unappliedBytesMax: DEFAULT_RAFT_LIMITS.cachesBytesMax,
  copyBytesMax: DEFAULT_RAFT_LIMITS.copyBytesMax,
  openSegmentsMax: 2_048,
  writeDelayMs: 20,
  writeBufferBytesMax: 16 * MIB,
  recentBytesMax: 32 * MIB,
  topicRecentBytesMax: 4 * MIB,
  decodedBytesMax: 32 * MIB,
  readAheadBytesMax: 64 * MIB,
  keyBytesMax: 64 * MIB,
  kafkaGroupBytesMax: 128 * MIB,
  clientStateBytesMax: 128 * MIB,
  deadLetterBytesMax: 256 * MIB,
  replicaBytesMax: 1_024 * MIB,
  compactionKeyBytesMax: 64 * MIB,
  waitingBytesMax: 64 * MIB,
  waitingCountMax: 4_096,
};

/** How a node comes to its cluster, and what it says of itself there. */
export interface ClusterOptions {
  /** Servers to ask, `host:port`; used while the node belongs to no cluster, and when it cannot find the others. */
  readonly join: readonly string[];
  /** Found the cluster together with so many servers, all of them named in `join`; 0: do not wait for others. */
  readonly bootstrapExpect: number;
  /** Where others reach this node, `host:port`; empty: they cannot. Asked when it is needed: ports may be chosen late. */
  readonly address: () => string;
  /** The advertised address of the external listener, if there is one. */
  readonly externalAddress?: string | undefined;
  /** Where Kafka's clients reach this node, if that is not `address`. */
  readonly kafkaAddress?: string | undefined;
  /** When the certificate that it shows expires, in milliseconds since 1970; undefined: it has none. */
  readonly certificateExpireMs?: () => number | undefined;
  /** A sentence for each CA in use that expires soon or has expired. */
  readonly expiringAuthorities?: () => readonly string[];
  /** The address and the error for each peer that it cannot connect to with its new certificate. */
  readonly renewalProblems?: () => readonly string[];
  /** Rack or zone; empty: none. */
  readonly zone: string;
  readonly version: string;
}

/** A cluster of one, without an address for others. */
export const ALONE: ClusterOptions = {
  join: [],
  bootstrapExpect: 0,
  address: () => "",
  zone: "",
  version: "",
};
