import type { Clock, Logger } from "../base/environment.ts";
import { assert, type ProglogError } from "../base/errors.ts";
import { type Offset, type Position, toOffset } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import type { BlockCache } from "./block-cache.ts";
import type { StoredFrames } from "./frame-run.ts";
import type { OpenSegments } from "./open-segments.ts";
import type { FrameCheck, ScanStop } from "./scan.ts";
import type { WriteBuffer } from "./write-buffer.ts";

/** When a segment is closed and a new one begun. */
export interface SegmentLimits {
  /** Closed when its store has reached so many bytes; 1 or more. */
  readonly segmentBytesMax: number;
  /** Closed when it has so many records; 1 or more. */
  readonly segmentRecordsMax: number;
}

export interface LogOptions extends SegmentLimits {
  readonly fs: FileSystem;
  /** Directory of the log; made when it is missing. May hold other files too. */
  readonly dir: string;
  readonly logger: Logger;
  /** For the pauses between attempts while the disk is full. */
  readonly clock: Clock;
  /** Appended bytes that may wait for their write; default 16 MiB. Above it `hasRoom()` is false. */
  readonly pendingBytesMax?: number | undefined;
  /** Replaces the sizes of the pieces in which copies, compactions and repairs read the log. */
  readonly pieceBytesMax?: number | undefined;
  /** Shared by the logs of a server. Without it, batches are written at the end of the turn in which they are appended. */
  readonly writeBuffer?: WriteBuffer | undefined;
  /**
   * The owner's check of a frame's data, in recovery scans, `read` and `scan` (not in
   * `readFrames`). Absent: any data will do, so frames of another implementation are fine,
   * and a tail of zeros is a run of empty records.
   */
  readonly check?: ((data: Uint8Array, offset: Offset) => FrameCheck) | undefined;
  /**
   * Called once, when a write failed for another reason than lack of space, or a sync
   * failed: the log takes no more writes, and the owner must end. With the cause.
   */
  readonly onFailure?: ((error: unknown) => void) | undefined;
  /** Shared by logs that together may have so many files open. Default: few of its own. */
  readonly openSegments?: OpenSegments | undefined;
  /** Shared by the logs of a server. The default holds one batch. */
  readonly batchCache?: BatchCache | undefined;
  /** Shared by the logs of a server, and used only by `readRun`. The default holds nothing. */
  readonly blockCache?: BlockCache | undefined;
}

/** What is known of a sparse segment that may have batch frames. It needs feature level 13. */
export interface BatchTotals {
  /** The number of frames, and so of index entries. */
  readonly frames: number;
  /** About the size that the store would have without batch frames. */
  readonly decodedBytes: number;
  /** The bytes of the store that compression has yet to consider. */
  readonly uncompressedBytes: number;
}

export interface SegmentInfo {
  readonly base: Offset;
  /** See `storeName`; absent: 0. */
  readonly generation?: number;
  /** Offset after its last record. */
  readonly nextOffset: Offset;
  readonly storeBytes: number;
  readonly indexBytes: number;
  readonly batches?: BatchTotals;
  /** See {@link SegmentExtent.deadBytes}. */
  readonly deadBytes?: number;
  /** True for the newest one, which takes the appends. */
  readonly isOpen: boolean;
}

/** How much of one segment there is. */
export interface SegmentExtent {
  readonly base: number;
  readonly records: number;
  readonly storeBytes: number;
  /** Of the files, see `storeName`; absent: 0. */
  readonly generation?: number;
  readonly batches?: BatchTotals;
  /** The bytes of the store that overwriting has left unused; absent: 0. After a crash it is too low until the next scrub. */
  readonly deadBytes?: number;
}

/** A whole valid log, as a checkpoint keeps it: segments without gaps, the last one is open. */
export interface LogExtent {
  readonly segments: readonly SegmentExtent[];
  /** What compaction has done to these files; absent: nothing. */
  readonly compacted?: CompactedExtent | undefined;
}

/** How far compaction has come in the files of one replica, and what it has freed there. */
export interface CompactedExtent {
  /** Below this offset each key has one record at most. */
  readonly cleanOffset: number;
  /** Below this one there are no tombstones. */
  readonly removedTombstonesEnd: number;
  /** Tombstones that are left below `cleanOffset`. */
  readonly tombstoneCount: number;
  readonly removedRecords: number;
  readonly freedBytes: number;
  /** The last erasure of copies of delayed records that was carried out; absent: none. */
  readonly orphanErasureId?: number;
  /** The files lack what the tombstones below this offset erase. It is 0 after a repair, and absent before the first erasure. */
  readonly keysErasedOffset?: number;
  /** The files lack the tombstones of the `RemovalStep` with this mark. It is absent before the first one, and after a repair. */
  readonly tombstonesMark?: number;
  /** Below `endOffset`, the files lack the records that the split into so many partitions has made foreign. */
  readonly divided?: { readonly partitionCount: number; readonly endOffset: number };
}

export const NOT_COMPACTED: CompactedExtent = {
  cleanOffset: 0,
  removedTombstonesEnd: 0,
  tombstoneCount: 0,
  removedRecords: 0,
  freedBytes: 0,
};

/** One record as readers of frames see it. */
export interface LogRecord {
  readonly offset: Offset;
  /** A view, not to be written to. */
  readonly data: Uint8Array;
}

/** What opening a log found and did. */
export interface LogRecovery {
  /** Bytes after the last whole record of the newest store: cut off, or left there when read-only. */
  readonly cutBytes: number;
  /** Why there were any; undefined when there were none, or when an extent said where to cut. */
  readonly stopped: ScanStop | undefined;
  /** Indexes that did not fit their store and were written anew (or, read-only, are not used). */
  readonly rebuiltIndexes: number;
  /** Files that were deleted: newer or older than the extent, or an index without its store. */
  readonly removedFiles: number;
  /** Closed segments that do not fit. Only from `openReadOnly`: the others refuse to open. */
  readonly damaged: readonly ProglogError[];
  /**
   * Only from `openReadOnly`, and only without a check: the first of the empty records at the end of the newest store that
   * have no entry in the index. They were most likely never appended: proglog-rs extends its files with zeros, and leaves
   * them there when it is killed.
   */
  readonly unvouchedFrom: { readonly offset: Offset; readonly position: Position } | undefined;
}

export function emptyExtent(base: Offset): LogExtent {
  return { segments: [{ base, records: 0, storeBytes: 0 }] };
}

/** Offset after the last record; 0 without segments. */
export function extentEnd(extent: LogExtent): Offset {
  const last = extent.segments.at(-1);
  return toOffset(last === undefined ? 0 : last.base + last.records);
}

/**
 * Leaves out the segments whose records all lie below `start`: a trim that came after the
 * extent may have deleted their files. `Log.openAt` deletes what is left of them. When that
 * is all, the log begins, empty, where the extent ended.
 */
export function extentFrom(extent: LogExtent, start: Offset): LogExtent {
  const kept = extent.segments.filter((segment) => segment.base + segment.records > start);
  return { ...extent, ...(kept.length > 0 ? { segments: kept } : emptyExtent(extentEnd(extent))) };
}

/** An extent comes out of a checked checkpoint: one that makes no sense is a bug. */
export function assertExtent({ segments }: LogExtent): void {
  let next: number | undefined;
  for (const [at, { base, records, storeBytes }] of segments.entries()) {
    const isEmptyInside = records === 0 && at < segments.length - 1;
    const isPossible = Number.isSafeInteger(base) && records >= 0 && storeBytes >= 0;
    const follows = next === undefined || base === next;
    assert(isPossible && follows && !isEmptyInside, `Cannot open at an extent with ${base} wrong`);
    next = base + records;
  }
}

/** Called after each step of `Log.scrubFiles`. It may pause, or end the work by throwing. */
export type ScrubVisitor = (readBytes: number, verified: StoredFrames | undefined) => Promise<void>;

/** The result of `Log.scrubFiles`. */
export interface ScrubbedFiles {
  /** The frames below this offset were sound, and the visitor has seen them. */
  readonly soundEnd: number;
  /** They are all that the files had at the call. */
  readonly isComplete: boolean;
  readonly damage: SegmentDamage | undefined;
}

/** What a read of the records does not show. */
export interface SegmentDamage {
  readonly kind: "storeLost" | "indexRebuilt";
  readonly file: string;
}
