/*
 * Removes records from a segment in place (ADR 107). Each round takes these steps:
 *
 * 1. The new frames are synced to the redo file.
 * 2. Readers get them from memory, and the reads that began earlier end.
 * 3. They are written to the store, and synced.
 * 4. The redo file is deleted.
 */
import { elementAt } from "../base/errors.ts";
import { KIB, MIB, toOffset } from "../base/units.ts";
import type { FrameBatch } from "./frame.ts";
import { singleFrame } from "./frame.ts";
import type { LogFiles } from "./log-files.ts";
import {
  deadBytesOf,
  type IsRemoved,
  removedShareOf,
  replacementOf,
} from "./overwritten-frames.ts";
import { type Patch, patchOf } from "./patches.ts";
import type { OffsetRange } from "./read-types.ts";
import type { Segment } from "./segment.ts";
import { ENTRY_BYTES } from "./segment-index.ts";
import { UNVERIFIED_BYTES_MAX } from "./sparse-walk.ts";

/** Records that are to leave a segment. */
export interface Removal {
  /** `nextFrom` returns the first of them from an offset on, or infinity. They may include some that are gone already. */
  readonly removed: { nextFrom(offset: number): number };
  /** Called with the bytes that were read or written: the caller limits the load. Rejects to stop. */
  readonly pace: (bytes: number) => Promise<void>;
  /** False when the files must not change. */
  readonly mayReplace: () => boolean;
}

export interface RemovalPlan {
  /** About the size of the files that a rewrite would make. */
  readonly rewriteRoomBytes: number;
  /** The most that overwriting needs at a time, where the file system overwrites in place. */
  readonly overwriteRoomBytes: number;
  /** Overwriting writes fewer pages than a rewrite, and leaves less than half of the segment dead. */
  readonly prefersOverwriting: boolean;
}

/** The unit in which a device is written. */
const PAGE_BYTES = 4 * KIB;

/** A rewrite also writes a checkpoint, and the last pages of its two files are partly empty. */
const REWRITE_EXTRA_BYTES = 2 * PAGE_BYTES;

/** About what a frame without a record takes, in a store or in the redo file. */
const BARE_FRAME_BYTES = 32;

/** A round ends when its redo file has reached this size. */
const ROUND_BYTES = MIB;

/** A read is twice as large as the previous one if it continues near that, within these bounds. */
const WINDOW_BYTES_MIN = 2 * PAGE_BYTES;
const WINDOW_BYTES_MAX = 256 * KIB;

/** A larger frame is verified in several reads, between which it must not change. */
const FRAME_BYTES_MAX = UNVERIFIED_BYTES_MAX;

/** A frame that loses records. */
interface AffectedFrame extends FrameBatch {
  readonly position: number;
  readonly removedShare: number;
}

/** The removal of some records of one segment. */
export class SegmentRemoval {
  readonly #segment: Segment;
  readonly #files: LogFiles;
  readonly #range: OffsetRange;
  readonly #removal: Removal;

  /** @param range written offsets of the segment, which must be leased. No others are removed */
  constructor(segment: Segment, files: LogFiles, range: OffsetRange, removal: Removal) {
    this.#segment = segment;
    this.#files = files;
    this.#range = range;
    this.#removal = removal;
  }

  async plan(): Promise<RemovalPlan> {
    let [pageCount, nextPage, redoBytes, largestBytes] = [0, 0, 0, 0];
    let [deadBytes, entryBytes, runEnd] = [this.#segment.deadBytes, 0, -1];
    for await (const frames of this.#affectedFrames()) {
      for (const { bytes, count, firstOffset, position, removedShare } of frames) {
        const endPage = Math.ceil((position + bytes.length) / PAGE_BYTES);
        pageCount += endPage - Math.max(nextPage, Math.floor(position / PAGE_BYTES));
        nextPage = endPage;
        largestBytes = Math.max(largestBytes, bytes.length);
        deadBytes += removedShare * (bytes.length - deadBytesOf(bytes, firstOffset));
        redoBytes += removedShare < 1 ? bytes.length : BARE_FRAME_BYTES;
        if (removedShare < 1) continue;
        // A rewrite leaves one frame for each run of removed records.
        entryBytes += firstOffset === runEnd ? -ENTRY_BYTES : BARE_FRAME_BYTES;
        runEnd = firstOffset + count;
      }
    }
    const { appended, diskBytes } = this.#segment;
    const rewriteRoomBytes = Math.max(0, Math.ceil(diskBytes - deadBytes + entryBytes));
    const writtenBytes = (pageCount + Math.ceil(redoBytes / PAGE_BYTES)) * PAGE_BYTES;
    return {
      rewriteRoomBytes,
      overwriteRoomBytes: PAGE_BYTES + Math.min(redoBytes, ROUND_BYTES + largestBytes),
      prefersOverwriting:
        writtenBytes <= rewriteRoomBytes + REWRITE_EXTRA_BYTES &&
        2 * deadBytes < appended.bytes &&
        largestBytes <= FRAME_BYTES_MAX,
    };
  }

  /**
   * @param write makes a round durable
   * @returns false at a frame that cannot be overwritten
   */
  async overwrite(write: (patches: readonly Patch[]) => Promise<void>): Promise<boolean> {
    const { pace } = this.#removal;
    let round = { patches: [] as Patch[], redoBytes: 0, storeBytes: 0, deadBytes: 0 };
    const endRound = async () => {
      const { deadBytes, patches, redoBytes, storeBytes } = round;
      if (patches.length === 0) return;
      round = { patches: [], redoBytes: 0, storeBytes: 0, deadBytes: 0 };
      // A scrub may count the new frames meanwhile.
      const deadBytesAfter = this.#segment.deadBytes + deadBytes;
      await write(patches);
      this.#segment.foundDead(deadBytesAfter);
      await pace(redoBytes + storeBytes);
    };
    for await (const frames of this.#affectedFrames()) {
      for (const frame of frames) {
        const { bytes, firstOffset, position } = frame;
        if (bytes.length > FRAME_BYTES_MAX) return false;
        const replacement = replacementOf(frame, this.#isRemoved);
        if (replacement === undefined) return false;
        const patch = patchOf(replacement, position);
        round.patches.push(patch);
        round.redoBytes += patch.head.length + BARE_FRAME_BYTES;
        round.storeBytes += bytes.length;
        round.deadBytes += deadBytesOf(replacement, firstOffset) - deadBytesOf(bytes, firstOffset);
        if (round.redoBytes >= ROUND_BYTES) await endRound();
        // Other work can run between two batches.
        else if (frame.isBatch) await pace(bytes.length);
      }
    }
    await endRound();
    return true;
  }

  readonly #isRemoved: IsRemoved = (offset) =>
    offset >= this.#range.first &&
    offset < this.#range.end &&
    this.#removal.removed.nextFrom(offset) === offset;

  /** Yields the frames that lose records, those of one read at a time. @throws STORE_CORRUPT */
  async *#affectedFrames(): AsyncGenerator<AffectedFrame[], void, void> {
    const { pace, removed } = this.#removal;
    let windowBytes = WINDOW_BYTES_MIN;
    for (let next = removed.nextFrom(this.#range.first); next < this.#range.end;) {
      const from = toOffset(next);
      const { bytes, ends, offsets, position } = await this.#files.read(this.#segment, (segment) =>
        segment.readStored(from, windowBytes),
      );
      const frames: AffectedFrame[] = [];
      for (const [at, end] of ends.entries()) {
        const [start, endOffset] = [ends[at - 1] ?? 0, elementAt(offsets, at + 1)];
        if (next >= endOffset) continue;
        const frame = singleFrame(bytes.subarray(start, end), elementAt(offsets, at));
        const removedShare = removedShareOf(frame, this.#isRemoved);
        if (removedShare > 0) frames.push({ ...frame, position: position + start, removedShare });
        next = removed.nextFrom(endOffset);
      }
      const readEnd = elementAt(offsets, ends.length);
      const isNear = next - readEnd < readEnd - from;
      windowBytes = isNear ? Math.min(WINDOW_BYTES_MAX, 2 * windowBytes) : WINDOW_BYTES_MIN;
      yield frames;
      await pace(bytes.length);
    }
  }
}
