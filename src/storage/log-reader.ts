import type { PooledBuffer } from "../base/buffer-pool.ts";
import { concat, EMPTY_BYTES } from "../base/bytes.ts";
import { assert, elementAt } from "../base/errors.ts";
import { type Offset, toOffset } from "../base/units.ts";
import { type BatchFrame, batchFrameOf, type DecodedBatch } from "./batches/batch-frame.ts";
import { framesOfBatch, ordinaryFramesFrom, runOfBatches } from "./batches/batch-reads.ts";
import { DECLARED_BYTES_MAX } from "./batches/stored-batch.ts";
import { damagedRecord, ifSound, offsetOutOfRange } from "./errors.ts";
import { type FrameBatch, sizeOfFrames } from "./frame.ts";
import { decodeFrames, type FrameRun, type StoredFrames } from "./frame-run.ts";
import type { LogFiles } from "./log-files.ts";
import type { LogOptions, LogRecord } from "./log-types.ts";
import { withoutPadding } from "./overwritten-frames.ts";
import { joinRemoved, toPeerFrames } from "./peer-frames.ts";
import type { PendingQueue } from "./pending-queue.ts";
import { READ_BUFFER_BYTES } from "./read-buffers.ts";
import type { BatchLimits, FrameLimits, FrameRange, OffsetRange } from "./read-types.ts";
import { RunBuilder } from "./run-builder.ts";
import { HEADER_BYTES } from "./scan.ts";
import { leased, type Segment } from "./segment.ts";
import { ENTRY_BYTES } from "./segment-index.ts";
import type { SegmentList } from "./segment-list.ts";
import { type BatchFrames, NO_BATCH_FRAMES } from "./sparse-reader.ts";
import { framesFrom, runsOf } from "./stored-runs.ts";

/** What {@link LogReader.scan} reads at once. */
const SCAN_BYTES = 1024 * 1024;

/** A read of scattered records works on so many segments at once, which share this much memory for their pieces. */
const SEGMENTS_AT_ONCE = 8;
const PIECES_BYTES = 1024 * 1024;

/** The offsets of a list that are in one segment. */
interface SegmentOffsets {
  readonly segment: Segment;
  readonly offsets: number[];
}

/** Reads a log: from its files, and from memory what is not written yet. See `Log` for the contract. */
export class LogReader {
  readonly #segments: SegmentList;
  readonly #pending: PendingQueue;
  readonly #files: Pick<LogFiles, "touch" | "read">;
  readonly #check: LogOptions["check"];

  constructor(
    segments: SegmentList,
    pending: PendingQueue,
    files: Pick<LogFiles, "touch" | "read">,
    check?: LogOptions["check"],
  ) {
    this.#segments = segments;
    this.#pending = pending;
    this.#files = files;
    this.#check = check;
  }

  async read(offset: Offset): Promise<Uint8Array> {
    const range = await this.readFrames(offset, { bytesMax: 1, recordsMax: 1 });
    if (range.ends.length === 0) throw offsetOutOfRange(offset, this.#segments);
    return this.#dataOf(range, 0);
  }

  async readFrames(from: Offset, limits: FrameLimits): Promise<FrameRange> {
    const { firstOffset, nextOffset } = this.#segments;
    if (!(from >= firstOffset && from <= nextOffset)) throw offsetOutOfRange(from, this.#segments);
    assert(limits.bytesMax > 0 && limits.recordsMax > 0, "Cannot read: limits must be above 0");
    const end = Math.min(limits.end ?? nextOffset, nextOffset);
    if (from >= end) return { bytes: EMPTY_BYTES, first: from, ends: [] };
    const recordsMax = Math.min(limits.recordsMax, end - from);
    const bounded = { bytesMax: limits.bytesMax, recordsMax, keepsRuns: limits.keepsRuns };
    if (this.#isWritten(from))
      return await this.#inSegment(from, (segment) => segment.read(from, bounded));
    const [pending] = this.#pending.from(from);
    const runs = pending && runsOf(pending.batch);
    if (runs !== undefined) return framesFrom(runs, from, bounded);
    const batch = this.#decodePending(from);
    return batch === undefined
      ? this.#pending.read(from, bounded)
      : framesOfBatch(batch, from, bounded);
  }

  async readRun(from: Offset, limits: FrameLimits): Promise<FrameRun | undefined> {
    const { firstOffset, nextOffset } = this.#segments;
    if (!(from >= firstOffset && from <= nextOffset)) throw offsetOutOfRange(from, this.#segments);
    if (this.#isWritten(from))
      return await ifSound(this.#inSegment(from, (segment) => segment.readRun(from, limits)));
    const batch = from < nextOffset ? this.#decodePending(from) : undefined;
    return batch && runOfBatches(batch, from, limits);
  }

  async readScattered(
    offsets: readonly number[],
    into: RunBuilder,
    endsAtBatch: boolean,
  ): Promise<number> {
    const [first, end] = [this.#segments.firstOffset, this.#writtenEnd];
    const parts: SegmentOffsets[] = [];
    let expectedBytes = 0;
    for (const offset of offsets) {
      if (offset < first || offset >= end) break;
      let part = parts.at(-1);
      if (part === undefined || offset < part.segment.base || offset >= part.segment.nextOffset) {
        if (parts.length === (endsAtBatch ? 1 : SEGMENTS_AT_ONCE)) break;
        const segment = this.#segments.find(toOffset(offset));
        if (offset >= segment.nextOffset) break;
        part = { segment, offsets: [] };
        parts.push(part);
      }
      expectedBytes += part.segment.decodedBytes / part.segment.appended.records;
      // What a segment has read is lost if an earlier one exceeds its share of the limit.
      if (parts.length > 1 && 2 * expectedBytes > into.bytesLeft) break;
      part.offsets.push(offset);
    }
    if (parts.length === 0 || into.isFull) return 0;
    const pieceBytesMax = Math.min(READ_BUFFER_BYTES, Math.floor(PIECES_BYTES / parts.length));
    const read = ({ segment, offsets: some }: SegmentOffsets, target: RunBuilder) =>
      this.#in(segment, () => segment.readScattered(some, target, { pieceBytesMax, endsAtBatch }));
    if (parts.length === 1) return await read(elementAt(parts, 0), into);
    return await readSideBySide(parts, into, read);
  }

  async readBatches(from: Offset, limits: BatchLimits): Promise<BatchFrames> {
    const { firstOffset, nextOffset } = this.#segments;
    if (from < firstOffset || from >= Math.min(limits.end, nextOffset)) return NO_BATCH_FRAMES;
    if (!this.#isWritten(from)) return this.#pendingBatches(from, limits);
    return (
      (await ifSound(this.#inSegment(from, (segment) => segment.readBatches(from, limits)))) ??
      NO_BATCH_FRAMES
    );
  }

  #pendingBatches(from: Offset, { bytesMax, end, givesBack }: BatchLimits): BatchFrames {
    const frames: BatchFrame[] = [];
    const buffers: (PooledBuffer | undefined)[] = [];
    let byteCount = 0;
    for (const { batch } of this.#pending.from(from)) {
      const { buffer, bytes, count, firstOffset, isBatch } = batch;
      const frame =
        isBatch && firstOffset >= from ? batchFrameOf(bytes, firstOffset, batch.body) : undefined;
      byteCount += sizeOfFrames(batch);
      if (frame === undefined || frame.endOffset > end || byteCount > bytesMax) {
        if (frames.length > 0) break;
        return {
          frames,
          retryOffset: isBatch ? firstOffset + count : undefined,
          isTooLarge: frame !== undefined && frame.endOffset <= end,
        };
      }
      frames.push(frame);
      if (givesBack) buffer?.retain();
      else buffer?.detach();
      buffers.push(buffer);
    }
    const giveBack = () => {
      for (const buffer of buffers) buffer?.release();
    };
    return givesBack ? { frames, giveBack } : { frames };
  }

  async frameAt(offset: Offset): Promise<{ readonly first: number; readonly end: number }> {
    if (!this.#isWritten(offset)) return { first: offset, end: offset + 1 };
    return await this.#inSegment(offset, (segment) => segment.frameAt(offset));
  }

  async diskBytesOf(ranges: readonly OffsetRange[]): Promise<number[]> {
    // The sizes are those at the call, whatever is appended or replaced meanwhile.
    const parts = this.#segments.all().map((segment) => {
      return { segment, end: segment.nextOffset, bytes: segment.diskBytes };
    });
    let [at, passedBytes] = [0, 0];
    const bytesBefore = async (offset: number) => {
      for (; at < parts.length && elementAt(parts, at).end <= offset; at += 1)
        passedBytes += elementAt(parts, at).bytes;
      const segment = parts[at]?.segment;
      if (segment === undefined || offset <= segment.base) return passedBytes;
      const bytes = this.#isWritten(toOffset(offset))
        ? await segment.diskBytesBefore(offset)
        : segment.diskBytes - this.#pendingBytesFrom(segment, toOffset(offset));
      if (segment.isOpen) this.#files.touch(segment);
      return passedBytes + bytes;
    };
    const segments = parts.map(({ segment }) => segment);
    return await leased(segments, async () => {
      const sizes: number[] = [];
      for (const { first, end } of ranges) {
        const start = await bytesBefore(first);
        sizes.push(Math.max(0, (await bytesBefore(end)) - start));
      }
      return sizes;
    });
  }

  /** The bytes of store and index that a segment has from a pending offset on. Within a batch, it is an estimate. */
  #pendingBytesFrom(segment: Segment, offset: Offset): number {
    let total = 0;
    for (const pending of this.#pending.from(offset)) {
      if (pending.segment !== segment) break;
      const { count, ends, firstOffset } = pending.batch;
      const part = Math.min(1, (firstOffset + count - offset) / count);
      total += Math.round(part * (sizeOfFrames(pending.batch) + ends.length * ENTRY_BYTES));
    }
    return total;
  }

  #isWritten(offset: Offset): boolean {
    return offset < this.#writtenEnd;
  }

  get #writtenEnd(): Offset {
    return this.#pending.firstOffset ?? this.#segments.nextOffset;
  }

  /** The batch that holds a pending offset; undefined if the offset has a frame of its own. */
  #decodePending(offset: Offset): DecodedBatch | undefined {
    const [pending] = this.#pending.from(offset);
    if (pending?.batch.isBatch !== true) return undefined;
    const { batch, segment } = pending;
    const frame = batchFrameOf(batch.bytes, batch.firstOffset, batch.body);
    return frame && segment.batchCache.decode(segment, frame);
  }

  /** The next piece of a copy for a peer: see `peer-frames.ts`. @throws STORE_CORRUPT */
  async readForPeer(from: Offset, { bytesMax, end }: BatchLimits): Promise<StoredFrames> {
    let found = await this.readBatches(from, { bytesMax, end });
    if (found.isTooLarge && found.retryOffset !== undefined)
      found = await this.readBatches(from, {
        bytesMax: DECLARED_BYTES_MAX,
        end: toOffset(found.retryOffset),
      });
    if (found.frames.length > 0)
      return {
        firstOffset: from,
        frames: found.frames.map(({ firstOffset, parts }) => {
          const bytes = parts.length === 1 ? elementAt(parts, 0) : concat(parts);
          return withoutPadding(bytes, firstOffset).subarray(HEADER_BYTES);
        }),
      };
    const range = await this.readFrames(from, {
      bytesMax,
      recordsMax: Number.MAX_SAFE_INTEGER,
      end,
      keepsRuns: true,
    });
    const { bytes, ends, file, position } = range;
    const count = ends.lastIndexOf(decodeFrames({ bytes, first: from }).endAt) + 1;
    if (count === 0) throw damagedRecord({ offset: from, file, position }, "a valid checksum");
    return joinRemoved(toPeerFrames(range, count));
  }

  #inSegment<T>(offset: Offset, read: (segment: Segment) => Promise<T>): Promise<T> {
    return this.#in(this.#segments.find(offset), read);
  }

  /** While `read` runs, the segment's files stay. */
  async #in<T>(segment: Segment, read: (segment: Segment) => Promise<T>): Promise<T> {
    segment.lease();
    try {
      return await this.#files.read(segment, read);
    } finally {
      segment.release();
    }
  }

  async *scan(from: Offset): AsyncGenerator<LogRecord, void, void> {
    const end = this.#segments.nextOffset;
    let next = from;
    do {
      const limits = { bytesMax: SCAN_BYTES, recordsMax: Number.MAX_SAFE_INTEGER, end };
      const range = await this.readFrames(next, limits);
      for (let at = 0; at < range.ends.length; at += 1) {
        yield { offset: toOffset(next + at), data: this.#dataOf(range, at) };
      }
      next = toOffset(next + range.ends.length);
    } while (next < end);
  }

  /** The data of frame number `at`. @throws STORE_CORRUPT when the owner's check does not pass it */
  #dataOf(range: FrameRange, at: number): Uint8Array {
    const start = at === 0 ? 0 : elementAt(range.ends, at - 1);
    const data = range.bytes.subarray(start + HEADER_BYTES, range.ends[at]);
    const offset = toOffset(range.first + at);
    if (this.#check === undefined || this.#check(data, offset) === "valid") return data;
    const position = range.position === undefined ? undefined : range.position + start;
    throw damagedRecord({ offset, file: range.file, position }, "a valid checksum");
  }
}

/** Reads the offsets of several segments at once, and adds their records in order. @returns how many offsets are done */
async function readSideBySide(
  parts: readonly SegmentOffsets[],
  into: RunBuilder,
  read: (part: SegmentOffsets, target: RunBuilder) => Promise<number>,
): Promise<number> {
  const shareBytes = into.bytesLeft / parts.reduce((sum, part) => sum + part.offsets.length, 0);
  const reads = parts.map(async (part) => {
    const { offsets } = part;
    const records = new RunBuilder(offsets.length, Math.floor(shareBytes * offsets.length));
    return { offsets, records, count: offsets.length === 0 ? 0 : await read(part, records) };
  });
  let doneCount = 0;
  for (const { offsets, records, count } of await Promise.all(reads)) {
    for (let at = 0; at < records.count; at += 1)
      if (!into.addFrom(records, at))
        return doneCount + offsets.indexOf(elementAt(records.offsets, at));
    doneCount += count;
    if (count < offsets.length) break;
  }
  return doneCount;
}

/** Frames that follow each other, as they were read. */
interface FrameRanges {
  readonly ranges: readonly FrameRange[];
  readonly nextOffset: Offset;
}

/**
 * Reads what is in the files from `from` on.
 * @param limits.end where that ends now: it may grow meanwhile
 * @returns undefined when it is more than `bytesMax`
 */
export async function readWritten(
  log: Pick<LogReader, "readFrames">,
  from: Offset,
  { end, bytesMax }: { readonly end: () => Offset; readonly bytesMax: number },
): Promise<FrameRanges | undefined> {
  const ranges: FrameRange[] = [];
  let nextOffset = from;
  let bytes = 0;
  while (nextOffset < end()) {
    const limits = { bytesMax, recordsMax: Number.MAX_SAFE_INTEGER, end: end() };
    const range = await log.readFrames(nextOffset, limits);
    bytes += range.bytes.length;
    if (bytes > bytesMax) return undefined;
    ranges.push(range);
    nextOffset = toOffset(nextOffset + range.ends.length);
  }
  return { ranges, nextOffset };
}

/** One batch of ordinary frames: what was read, and what is pending after it. Undefined if that exceeds `bytesMax`, or has runs. */
export function withPending(
  { ranges, nextOffset }: FrameRanges,
  pending: PendingQueue,
  { end, bytesMax }: { readonly end: Offset; readonly bytesMax: number },
): FrameBatch | undefined {
  const parts: Uint8Array[] = [];
  const ends: number[] = [];
  const add = (frames: Pick<FrameBatch, "bytes" | "ends">) => {
    const size = ends.at(-1) ?? 0;
    for (const frameEnd of frames.ends) ends.push(size + frameEnd);
    parts.push(frames.bytes);
  };
  for (const range of ranges) add(range);
  for (const { batch } of nextOffset < end ? pending.from(nextOffset) : []) {
    if (batch.offsets !== undefined) return undefined;
    add(ordinaryFramesFrom(batch, toOffset(Math.max(nextOffset, batch.firstOffset))));
    if (elementAt(ends, ends.length - 1) > bytesMax) return undefined;
  }
  return {
    bytes: concat(parts),
    ends,
    count: ends.length,
    firstOffset: ranges[0]?.first ?? nextOffset,
  };
}
