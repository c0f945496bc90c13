import type { BufferPool } from "../base/buffer-pool.ts";
import type { Clock, Logger, Random } from "../base/environment.ts";
import type { HasLevel } from "../base/features.ts";
import type { Journal } from "../journal/journal.ts";
import type { FileSystem } from "../platform/file-system.ts";
import type { RaftNode, ReplicaListener } from "../raft/raft-node.ts";
import type { BatchCache } from "../storage/batches/batch-cache.ts";
import type { OpenSegments } from "../storage/open-segments.ts";
import type { WriteBuffer } from "../storage/write-buffer.ts";
import type { KeyMemory } from "../topics/keys/memory.ts";
import type { RecentRecordsMemory } from "../topics/reading/recent-records.ts";
import type { PartitionUsage } from "../topics/records/usage.ts";
import type { BacklogMemory } from "../topics/replica/backlog-memory.ts";
import type { ClockWatch } from "./clock-watch.ts";
import type { MemberDirectory } from "./control/directory.ts";
import type { LeaderPins } from "./control/leader-pins.ts";
import type { ErrorPolicy } from "./error-policy.ts";
import type { DiskSpace } from "./fitness/disk-space.ts";
import type { FitnessMonitor } from "./fitness/fitness-monitor.ts";
import type { ShareDeliveries } from "./kafka/share-deliveries.ts";
import type { LocalServer } from "./local-server.ts";
import type { NodeSettings } from "./node-options.ts";
import type { NodeNetwork, PeerCalls } from "./peers/peers.ts";
import type { Reserve } from "./startup/reserve.ts";
import type { UnsyncedMark } from "./startup/unsynced-mark.ts";
import type { ChangeNotifier } from "./waiting.ts";

/** What the parts of a node share. */
export interface NodeContext {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly clockWatch: ClockWatch;
  readonly random: Random;
  readonly logger: Logger;
  readonly settings: NodeSettings;
  readonly server: LocalServer;
  readonly journal: Journal;
  readonly unsynced: UnsyncedMark;
  readonly reserve: Reserve;
  readonly space: DiskSpace;
  readonly network: NodeNetwork;
  readonly peers: PeerCalls;
  readonly directory: MemberDirectory;
  readonly fitness: FitnessMonitor;
  readonly pins: LeaderPins;
  readonly shareDeliveries: ShareDeliveries;
  readonly raft: RaftNode;
  readonly openSegments: OpenSegments;
  readonly writeBuffer: WriteBuffer;
  readonly buffers: BufferPool;
  /** The memory for the recent records of all topics. */
  readonly recentMemory: RecentRecordsMemory;
  readonly batchCache: BatchCache;
  readonly backlogMemory: BacklogMemory;
  /** For finding keys, of all topics together. */
  readonly keyMemory: KeyMemory;
  /** What was found damaged since the start in all partitions, and what was done about it. */
  readonly damage: {
    /** Bytes that were read to look for damage. */
    scrubbedBytes: number;
    /** Ranges of offsets, and files that a start needs, that were found damaged. */
    found: number;
    /** Of them, those that were repaired. */
    repaired: number;
  };
  readonly usage: PartitionUsage;
  /** What may be proposed and written: see `base/features.ts`. */
  readonly hasLevel: HasLevel;
  /** The level at which the files of the topics were written. While they are recovered, it can be below the floor. */
  readonly storedLevel: () => number;
  /** Notified when a leader, a replica here or the catalogue has changed. */
  readonly changes: ChangeNotifier;
  /** Whether the node keeps running after a failed assertion about one topic: see `NodeOptions.onBrokenInvariant`. */
  readonly containsBugs: boolean;
  readonly errors: ErrorPolicy;
  readonly listener: NodeListener;
}

/** Hears what happens in the replicas here. Its methods are cheap and do not throw. */
export interface NodeListener extends ReplicaListener {
  /** Also when the replica here was made, removed or set aside. */
  partitionChanged(partitionId: number): void;
  /**
   * A command has changed the catalogue, or a snapshot has come.
   * @param partitionIds the only partitions that have another placement now; undefined: servers have changed, or anything may have
   */
  catalogueChanged(partitionIds: readonly number[] | undefined): void;
  /**
   * Quarantines a topic's partition on this node if `error` is a failed assertion that concerns nothing else.
   * @returns false if the error cannot be contained; the caller must then treat it as fatal
   */
  contain(error: unknown, partitionId: number): boolean;
  /** A checkpoint of this replica would let files go. */
  checkpointWanted(replicaId: number): void;
  /** An entry has begun an erasure of keys, or the removal of foreign records, in a replica here. */
  keysErased(delayMs?: number): void;
  /** The replica here has been read by key for the first time since it was opened. */
  readByKey(partitionId: number): void;
  /** Another replica has another record at this offset than the one here. */
  recordDiffers(partitionId: number, replicaId: number, offset: number): void;
  /** Whether the replica here is known to differ from that one. */
  differsFrom(partitionId: number, otherId: number): boolean;
  /** @throws NO_QUORUM if the sender of a snapshot differs from the replica here, or from another one and has no majority */
  checkSnapshotSource(
    partitionId: number,
    source: { readonly nodeId: string; readonly replicaId: number },
    signal: AbortSignal,
  ): Promise<void>;
}
