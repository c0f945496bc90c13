import type { Clock, Logger, Random } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import type { FileSystem } from "../platform/file-system.ts";

/** The part of Raft's state, besides the log, that must survive a restart. */
export interface HardState {
  readonly term: number;
  /** Replica id that was voted for in `term`; 0 for none. */
  readonly vote: number;
  /** Highest index known to be committed. On disk it may be behind, never ahead. */
  readonly commit: number;
}

/** A replica with its log in this journal, and its hard state. */
export interface ReplicaRecord extends HardState {
  readonly replicaId: number;
  readonly partitionId: number;
  /** The replica's checkpoint includes everything up to this index: earlier entries are not needed. */
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
}

/** An entry to be journalled, without its replica. */
export interface NewEntry {
  /** At most one above the replica's last; a lower one replaces that entry and drops all above it. */
  readonly index: number;
  readonly term: number;
  /** The owner's, 0 to 255. */
  readonly kind: number;
  /** Bytes one after the other, as parts that are not joined first. Not changed until `done`. */
  readonly payload: readonly Uint8Array[];
  /** The CRC-32 of the payload, if the caller knows it. The frame's checksum may then be derived from it. */
  readonly crc?: number | undefined;
}

/** One write of a replica: all of it becomes durable, or nothing. In the order of its parts. */
export interface RaftWrite {
  readonly replicaId: number;
  /**
   * A leader's snapshot, which replaces all entries of the replica. Its index is not below any checkpoint, and the
   * next entry follows it.
   */
  readonly snapshot?: { readonly index: number; readonly term: number } | undefined;
  /** Dense, ascending. Entries up to the checkpoint are left out: they arrive late. */
  readonly entries: readonly NewEntry[];
  /** Its term never goes back; its commit is not above the last entry, this write's included. */
  readonly hardState?: HardState;
  /**
   * True: synced also with sync "none". A write with a snapshot, or another term or vote than the
   * one before, is so in any case.
   */
  readonly mustSync?: boolean;
  /**
   * True for what makes room (a trim): it is not refused while the disk is full, and may use the
   * reserve. Default: true for a write without entries, else false.
   */
  readonly isUrgent?: boolean;
}

export interface StoredEntry {
  readonly index: number;
  readonly term: number;
  readonly kind: number;
  readonly payload: Uint8Array;
}

export interface ReplicaEntry extends StoredEntry {
  readonly replicaId: number;
}

/**
 * Called once for each write, in order; only a refusal (DISK_FULL) may come before the answers of those
 * that are being written. Must not throw.
 */
export type AppendDone = (error?: ProglogError) => void;

/** The part of a replica's durable entries that is in memory; undefined for others. */
export interface EntryFacts {
  termAt(index: number): number | undefined;
  kindAt(index: number): number | undefined;
  payloadBytesAt(index: number): number | undefined;
}

/** What is still needed of the journal's oldest files. */
export interface JournalUsage {
  /** The oldest first. */
  readonly files: readonly { sequence: number; bytes: number; liveBytes: number }[];
  /** The replicas that have entries in these files. */
  readonly replicas: readonly { replicaId: number; liveBytes: number }[];
}

/** The part of the journal that a replica uses: `Journal`, or a fake in tests. */
export interface ReplicaJournal {
  /**
   * All of the write becomes durable in one flush, or nothing. `done` is called in the order of the calls of one
   * replica, never before this returns. DISK_FULL: nothing was written, and nothing of this replica that was handed
   * in later until then.
   */
  appendRaft(write: RaftWrite, done: AppendDone): void;
  /** See `Journal.beforeFlush`. */
  beforeFlush(fill: () => void): void;
  firstIndex(replicaId: number): number;
  lastIndex(replicaId: number): number;
  termAt(replicaId: number, index: number): number | undefined;
  entryTable(replicaId: number): EntryFacts;
  /** Durable ones in [fromIndex, endIndex); ends early at one that is gone. */
  entries(replicaId: number, fromIndex: number, endIndex?: number): AsyncIterable<StoredEntry>;
  replica(replicaId: number): HardState | undefined;
  readonly isDiskFull: boolean;
  /** There was no room for the next file, so writes that wait may yet be refused. */
  readonly isOutOfSpace?: boolean;
  /** At least half of the space for urgent writes is left. The other half is for trims and deletions. */
  readonly hasSpareReserve: boolean;
}

/** Disk space that the owner reserves to recover from a full disk. */
export interface DiskReserve {
  /** Releases some of it. @returns false when there is none left */
  spend(): Promise<boolean>;
  /** Reserves the released space again. @returns false when the disk has no room for all of it */
  fill(): Promise<boolean>;
}

export interface JournalOptions {
  readonly fs: FileSystem;
  /** For repeated attempts while the disk is full. */
  readonly clock: Clock;
  /** For the salts of files: nobody outside may guess them. */
  readonly random: Random;
  readonly logger: Logger;
  /** Used when even a file that was made ahead cannot be written. Default: none. */
  readonly reserve?: DiskReserve | undefined;
  /** Size of a file, without its reserve; a multiple of 4096, at least 16 KiB. Default 64 MiB. */
  readonly fileBytes?: number;
  /** Size from which a flush takes no more appends; one append may be larger. Default 8 MiB. */
  readonly flushBytesMax?: number;
  /** "none": `done` means written to the page cache. Hard states and replicas are synced all the same. */
  readonly sync: "always" | "none";
  /**
   * Called once, when a write or sync failed (DISK_FAILED) or an invariant broke: the journal takes
   * nothing more, the owner ends the process.
   */
  readonly onFailure: (error: Error) => void;
}

/** The options with their defaults. */
export type JournalSettings = JournalOptions &
  Required<Pick<JournalOptions, "fileBytes" | "flushBytesMax">>;

export interface JournalRecovery {
  /** True when nothing was appended after the last clean stop. */
  readonly isCleanStop: boolean;
  readonly fileCount: number;
  readonly flushCount: number;
  /** Frames of entries that were read, also of those that were dropped later. */
  readonly entryCount: number;
  /** Bytes that were read as flushes. */
  readonly flushBytes: number;
  /** Where the journal ends: a file's name in `journal/` and a byte in it. */
  readonly endFile: string;
  readonly endPosition: number;
  readonly endReason: string;
  /** True when bytes of a flush that nobody was told about were found there, and cleared. */
  readonly isTorn: boolean;
  /** False when there are flushes that were written before those in front of them were synced, as with sync "none". */
  readonly isAlwaysSynced: boolean;
}
