// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import type { BufferPool } from "../base/buffer-pool.ts";
import {
  ByteWriter,
  concat,
  MalformedBytesError,
  NewerFormatError,
  type RecordSpans,
  readU32,
  readVarint,
  type Varint,
  varintSize,
  writeU32,
} from "../base/bytes.ts";
import type { Generations } from "../base/generations.ts";
import { KIB, MIB, type Offset } from "../base/units.ts";
import { decompressOwnZstd } from "../platform/codecs/decompress.ts";
import { compressZstd, withoutEmptyFrame } from "../platform/codecs/zstd.ts";
import { copyBytes } from "../platform/copy-bytes.ts";
import { crc32 } from "../platform/crc32.ts";
import {
  encodeRemoved,
  encodeRun,
  type FrameBatch,
  headBytesOf,
  writeRecordFrame,
} from "./frame.ts";

/** All of a partition but its records, at one moment: what a backup begins with. */
export interface CapturedPartition {
  readonly clusterId: string;
  readonly topicId: number;
  readonly name: string;
  /** When the topic was created. */
  readonly createTimeUs?: number | undefined;
  /** Set for a partition of a partitioned topic. */
  readonly partitionCount?: number | undefined;
  /** Set if partitions have been added to the topic. */
  readonly generations?: Generations;
  /** By the clock of the topic's leader, and not before the last record's append time. */
  readonly timeUs: number;
  readonly startOffset: number;
  /** The stable offset. */
  readonly nextOffset: number;
  readonly diskBytes: number;
  /** How many topics the cluster has made. */
  readonly topicsMade: number;
  /** As `PartitionState.encode` gives it. */
  readonly state: Uint8Array;
  /** The sizes that retention uses (`topics/state/record-sizes.ts`). */
  readonly sizes?: Uint8Array;
  /** The cluster has ever had a token or a grant. */
  readonly isGuarded?: boolean | undefined;
  /** Absent if no transaction has used the topic. */
  readonly transactions?: CapturedTransactions | undefined;
}

/** See `CapturedTransactions` in backup_service.proto. */
export interface CapturedTransactions {
  readonly lastUseUs: number;
  readonly openSinceUs?: number | undefined;
  readonly hasConsumers: boolean;
  readonly logEndOffset: number;
  readonly heldCount: number;
  readonly heldSinceUs?: number | undefined;
}

/** Records of a topic as backups read them. */
export interface ArchivedBlock {
  /** See `record-block.ts`. */
  readonly block: Uint8Array;
  /** Offset after it. */
  readonly endOffset: number;
  /** Deletion marks below this offset may have gone before it was read. */
  readonly marksBefore: number;
  /** How far the replica was compacted; 0 while it was still removing records. Undefined: the source does not say. */
  readonly cleanOffset?: number | undefined;
  /** The offsets without a record that are known to be those of aborted transactions. */
  readonly abortedCount?: number;
  /** Set if there is no record from the start of the block up to this offset, which lies beyond the block. */
  readonly removedEnd?: number | undefined;
}

/**
 * A block: records with their offsets and append times, without what belongs to one cluster. Backups, archives and
 * restores pass the same bytes on:
 *
 *     [crc32 u32 of what follows][version u8 = 1][first offset][end offset - first offset][record count]
 *     per record: [offsets since the record before][append time - that of the record before, see zigzag][length]
 *     [bodies of all records]
 *
 * Numbers are varints. The first record counts from the first offset and from time 0. Offsets without a record were
 * removed by compaction, or aborted.
 *
 * What follows the record count is the block's content. Version 2 has `[size of the content][zstd frame of the content]`
 * in its place. Two servers may compress the same content to different bytes.
 */
const VERSION_PLAIN = 1;
const VERSION_COMPRESSED = 2;
const CRC_BYTES = 4;

/** What a block may hold; a single record may be larger. Small enough that appends do not wait long for one. */
export const BLOCK_BYTES_MAX = 256 * KIB;
export const BLOCK_OFFSETS_MAX = 8_192;

/** A restore may send a block without records that has this many offsets. Archives have none. */
export const EMPTY_BLOCK_OFFSETS_MAX = 2 ** 24;

/** A larger content stays uncompressed. This bounds what a small request or entry can make a server allocate. */
export const COMPRESSED_CONTENT_BYTES_MAX = 2 * MIB;

/** Records in one buffer, as readers of a topic get them. */
interface BlockRecords extends RecordSpans<Uint32Array> {
  readonly offsets: Float64Array;
  readonly appendTimesUs: Float64Array;
}

interface BlockRange {
  readonly firstOffset: number;
  /** Offset after the last one; equal to the first when there is none. */
  readonly endOffset: number;
  readonly count: number;
}

export interface RecordBlock extends BlockRecords, BlockRange {
  /** It was decoded from a compressed block. */
  readonly isCompressed: boolean;
}

interface BlockHeader extends BlockRange {
  readonly isCompressed: boolean;
  readonly contentStart: number;
  /** The size of the content when it is not compressed. */
  readonly contentBytes: number;
  /** The same for the whole block. */
  readonly plainBytes: number;
}

/** Numbers that may be negative, as varints: 0, -1, 1, -2, ... */
function toZigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

function fromZigzag(value: number): number {
  return (value & 1) === 1 ? -(value + 1) / 2 : value / 2;
}

function beginBlock(
  version: number,
  { firstOffset, endOffset, count }: BlockRange,
  roomBytes = 0,
): ByteWriter {
  const writer = new ByteWriter(64 + roomBytes).u32(0).u8(version);
  return writer
    .varint(firstOffset)
    .varint(endOffset - firstOffset)
    .varint(count);
}

function withChecksum(bytes: Uint8Array): Uint8Array {
  writeU32(bytes, 0, crc32(bytes.subarray(CRC_BYTES)));
  return bytes;
}

/** Encodes an uncompressed block. @param block records whose offsets rise from `firstOffset`, all below `endOffset` */
export function encodeBlock(block: BlockRecords & BlockRange): Uint8Array {
  const { bytes, starts, ends, offsets, appendTimesUs, count, firstOffset } = block;
  const writer = beginBlock(VERSION_PLAIN, block, 8 * count);
  let nextOffset = firstOffset;
  let lastTimeUs = 0;
  let bodyBytes = 0;
  for (let at = 0; at < count; at += 1) {
    const offset = offsets[at]!;
    const timeUs = appendTimesUs[at]!;
    const length = ends[at]! - starts[at]!;
    writer
      .varint(offset - nextOffset)
      .varint(toZigzag(timeUs - lastTimeUs))
      .varint(length);
    nextOffset = offset + 1;
    lastTimeUs = timeUs;
    bodyBytes += length;
  }
  const head = writer.bytes;
  const result = new Uint8Array(head.length + bodyBytes);
  result.set(head);
  let end = head.length;
  for (let at = 0; at < count; at += 1) {
    copyBytes(bytes, starts[at]!, ends[at]!, result, end);
    end += ends[at]! - starts[at]!;
  }
  return withChecksum(result);
}

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/** The number of records that a block declares, without checking the block; 0 when its header is cut off. */
export function blockRecordCount(bytes: Uint8Array): number {
  varint.next = CRC_BYTES + 1;
  for (let field = 0; field < 3 && varint.next >= 0; field += 1)
    readVarint(bytes, varint.next, varint);
  const countMax = isCompressedBlock(bytes) ? BLOCK_OFFSETS_MAX : bytes.length;
  return varint.next < 0 ? 0 : Math.min(varint.value, countMax);
}

/** The bytes that decompressing a block may produce, without checking it; 0 if it is uncompressed or its header is invalid. */
export function decompressedBytesOf(bytes: Uint8Array): number {
  try {
    return isCompressedBlock(bytes) ? blockHeader(bytes).contentBytes : 0;
  } catch (error) {
    if (error instanceof MalformedBytesError) return 0;
    throw error;
  }
}

/** A cheap test of whether a block with a first offset from `from` to before `to` may begin at `position`. */
export function startsLikeBlock(
  bytes: Uint8Array,
  from: number,
  to: number,
  position = 0,
): boolean {
  const version = bytes[position + CRC_BYTES];
  if (version !== VERSION_PLAIN && version !== VERSION_COMPRESSED) return false;
  readVarint(bytes, position + CRC_BYTES + 1, varint);
  return varint.next >= 0 && varint.value >= from && varint.value < to;
}

/** Reads the number at `varint.next`. */
function nextNumber(bytes: Uint8Array): number {
  const first = bytes[varint.next] ?? 128;
  if (first >= 128) return nextLongNumber(bytes);
  varint.next += 1;
  return first;
}

function nextLongNumber(bytes: Uint8Array): number {
  readVarint(bytes, varint.next, varint);
  if (varint.next < 0)
    throw new MalformedBytesError("A block of records is truncated inside a number");
  return varint.value;
}

/** Reads the header without verifying the checksum. @throws as {@link decodeBlock} */
export function blockHeader(bytes: Uint8Array): BlockHeader {
  const isCompressed = isCompressedBlock(bytes);
  if (!isCompressed && bytes[CRC_BYTES] !== VERSION_PLAIN) {
    throw new NewerFormatError(`A block of records has the unknown version ${bytes[CRC_BYTES]}`);
  }
  varint.next = CRC_BYTES + 1;
  const firstOffset = nextNumber(bytes);
  const endOffset = firstOffset + nextNumber(bytes);
  const count = nextNumber(bytes);
  const plainHeaderBytes = varint.next;
  const contentBytes = isCompressed ? nextNumber(bytes) : bytes.length - plainHeaderBytes;
  // Each record has three numbers at least.
  if (
    count > endOffset - firstOffset ||
    3 * count > contentBytes ||
    !Number.isSafeInteger(endOffset)
  ) {
    throw new MalformedBytesError(
      `A block of offsets ${firstOffset} to ${endOffset} has ${count} records`,
    );
  }
  if (isCompressed && !mayBeCompressed(count, contentBytes)) {
    throw new MalformedBytesError(
      `A compressed block may have ${BLOCK_OFFSETS_MAX} records and ${COMPRESSED_CONTENT_BYTES_MAX} decompressed bytes, got ${count} and ${contentBytes}`,
    );
  }
  const [contentStart, plainBytes] = [varint.next, plainHeaderBytes + contentBytes];
  return { firstOffset, endOffset, count, isCompressed, contentStart, contentBytes, plainBytes };
}

/** Verifies the checksum and reads the header, without decompressing anything. @throws as {@link decodeBlock} */
export function checkedBlockHeader(bytes: Uint8Array): BlockHeader {
  if (bytes.length <= CRC_BYTES || readU32(bytes, 0) !== crc32(bytes.subarray(CRC_BYTES))) {
    throw new MalformedBytesError("A block of records is corrupt: checksum mismatch");
  }
  return blockHeader(bytes);
}

export function isCompressedBlock(bytes: Uint8Array): boolean {
  return bytes[CRC_BYTES] === VERSION_COMPRESSED;
}

function mayBeCompressed(count: number, contentBytes: number): boolean {
  return count <= BLOCK_OFFSETS_MAX && contentBytes <= COMPRESSED_CONTENT_BYTES_MAX;
}

/**
 * The content of a compressed block, which is valid until the next decompression. Only a standard frame is accepted, so
 * that all replicas decode a restored block alike. Releases up to 0.16.4 sometimes wrote an empty frame after it.
 */
function decompressedContent(
  bytes: Uint8Array,
  { contentStart, contentBytes }: BlockHeader,
): Uint8Array {
  const frames = bytes.subarray(contentStart);
  const decode = (frame: Uint8Array | undefined) => frame && decompressOwnZstd(frame, contentBytes);
  const content = decode(frames) ?? decode(withoutEmptyFrame(frames));
  if (content?.length === contentBytes) return content;
  throw new MalformedBytesError(
    `A compressed block must contain one standard zstd frame that decompresses to ${contentBytes} bytes`,
  );
}

/** Returns the compressed form of an intact block, or the block itself if that is not larger or cannot be compressed. */
export function compressBlock(bytes: Uint8Array): Uint8Array {
  const header = blockHeader(bytes);
  const { count, contentStart, contentBytes } = header;
  if (header.isCompressed || count === 0 || !mayBeCompressed(count, contentBytes)) return bytes;
  const head = beginBlock(VERSION_COMPRESSED, header).varint(contentBytes).bytes;
  const frame = compressZstd(bytes.subarray(contentStart));
  return head.length + frame.length < bytes.length ? withChecksum(concat([head, frame])) : bytes;
}

/** Returns the uncompressed form of a block. @throws as {@link decodeBlock} */
export function decompressBlock(bytes: Uint8Array): Uint8Array {
  if (!isCompressedBlock(bytes)) return bytes;
  const header = checkedBlockHeader(bytes);
  const head = beginBlock(VERSION_PLAIN, header).bytes;
  return withChecksum(concat([head, decompressedContent(bytes, header)]));
}

/** Returns the block in a form that every release can decode: see {@link decompressedContent}. @throws as {@link decodeBlock} */
export function withSingleFrame(bytes: Uint8Array): Uint8Array {
  if (!isCompressedBlock(bytes) || withoutEmptyFrame(bytes) === undefined) return bytes;
  return compressBlock(decompressBlock(bytes));
}

/**
 * Reads a block. The records of an uncompressed one are places in `bytes`, not copies.
 * @throws MalformedBytesError when it is damaged; NewerFormatError for an unknown version
 */
export function decodeBlock(encoded: Uint8Array): RecordBlock {
  const header = checkedBlockHeader(encoded);
  const { firstOffset, endOffset, count, isCompressed } = header;
  const bytes = isCompressed
    ? new Uint8Array(decompressedContent(encoded, header))
    : encoded.subarray(header.contentStart);
  varint.next = 0;
  const starts = new Uint32Array(count);
  const ends = new Uint32Array(count);
  const offsets = new Float64Array(count);
  const appendTimesUs = new Float64Array(count);
  let nextOffset = firstOffset;
  let timeUs = 0;
  let end = 0;
  for (let at = 0; at < count; at += 1) {
    nextOffset += nextNumber(bytes);
    timeUs += fromZigzag(nextNumber(bytes));
    starts[at] = end;
    end += nextNumber(bytes);
    // Also keeps a sum of lengths that is wrong from wrapping around.
    if (end > bytes.length || !(timeUs >= 0 && Number.isSafeInteger(timeUs))) {
      throw new MalformedBytesError("A block of records has impossible lengths or times");
    }
    ends[at] = end;
    offsets[at] = nextOffset;
    appendTimesUs[at] = timeUs;
    nextOffset += 1;
  }
  const bodies = bytes.subarray(varint.next);
  if (nextOffset > endOffset || end !== bodies.length) {
    throw new MalformedBytesError("A block of records does not match its declared length");
  }
  const records = { bytes: bodies, starts, ends, offsets, appendTimesUs, count };
  return { ...records, firstOffset, endOffset, isCompressed };
}

/** True when an offset of the block has no record, apart from so many aborted ones. It reads only the header. */
export function hasRemovedRecords({
  block,
  abortedCount = 0,
}: Pick<ArchivedBlock, "block" | "abortedCount">): boolean {
  const { firstOffset, endOffset, count } = blockHeader(block);
  return count + abortedCount < endOffset - firstOffset;
}

/**
 * The frames of a block, which a topic's log takes as one batch.
 * @param usesRuns consecutive offsets without a record share one frame
 * @param buffers the pool for the frames. The caller holds the batch's `buffer`
 */
export function framesOfBlock(
  block: RecordBlock,
  raftIndex: number,
  usesRuns = false,
  buffers?: BufferPool,
): FrameBatch {
  const { offsets, appendTimesUs, count, firstOffset, endOffset } = block;
  const bytesMax = frameBytesMaxOf(block, raftIndex, usesRuns);
  const buffer = buffers?.take(bytesMax);
  const bytes = buffer?.bytes ?? new Uint8Array(bytesMax);
  const hasRuns = usesRuns && count < endOffset - firstOffset;
  const [frameOffsets, ends]: [number[], number[]] = [[firstOffset], []];
  // Describes the next frame.
  const mark = { offset: firstOffset as Offset, raftIndex, appendTimeUs: 0, lastOfEntry: false };
  let end = 0;
  const advanceTo = (offset: number) => {
    mark.offset = offset as Offset;
    ends.push(end);
    if (hasRuns) frameOffsets.push(offset);
  };
  const removeTo = (offset: number) => {
    while (mark.offset < offset) {
      const after = usesRuns ? offset : mark.offset + 1;
      mark.lastOfEntry = after === endOffset;
      const frame = usesRuns
        ? encodeRun({ ...mark, count: after - mark.offset })
        : encodeRemoved(mark)!;
      bytes.set(frame, end);
      end += frame.length;
      advanceTo(after);
    }
  };
  for (let at = 0; at < count; at += 1) {
    const offset = offsets[at]!;
    mark.appendTimeUs = appendTimesUs[at]!;
    removeTo(offset);
    mark.lastOfEntry = offset + 1 === endOffset;
    end = writeRecordFrame(bytes, end, mark, block, at);
    advanceTo(offset + 1);
  }
  removeTo(endOffset);
  return {
    bytes: bytes.subarray(0, end),
    ends,
    count: endOffset - firstOffset,
    firstOffset: firstOffset as Offset,
    ...(hasRuns && { offsets: frameOffsets }),
    ...(buffer && { buffer }),
  };
}

/** The room for {@link framesOfBlock}. It is exact unless the block has runs, or times of different lengths. */
function frameBytesMaxOf(block: RecordBlock, raftIndex: number, usesRuns: boolean): number {
  const { starts, ends, offsets, appendTimesUs, count, firstOffset, endOffset } = block;
  let [bodyBytes, gapCount, appendTimeUs, next] = [0, 0, 0, firstOffset];
  for (let at = 0; at < count; at += 1) {
    bodyBytes += ends[at]! - starts[at]!;
    if (appendTimesUs[at]! > appendTimeUs) appendTimeUs = appendTimesUs[at]!;
    if (offsets[at]! > next) gapCount += 1;
    next = offsets[at]! + 1;
  }
  if (endOffset > next) gapCount += 1;
  const headBytes = headBytesOf({ raftIndex, appendTimeUs });
  const removedCount = endOffset - firstOffset - count;
  const gapBytes = usesRuns
    ? gapCount * (headBytes + varintSize(removedCount))
    : removedCount * headBytes;
  return count * headBytes + bodyBytes + gapBytes;
}

/** Encodes the records of a block from `firstOffset` to before `endOffset`, compressed if it was, and counts them. */
export function sliceBlock(
  block: RecordBlock,
  firstOffset: number,
  endOffset: number,
): { readonly bytes: Uint8Array; readonly count: number } {
  const { offsets } = block;
  const first = offsets.filter((offset) => offset < firstOffset).length;
  const after = offsets.filter((offset) => offset < endOffset).length;
  const count = after - first;
  const bytes = encodeBlock({
    bytes: block.bytes,
    firstOffset,
    endOffset,
    count,
    starts: block.starts.subarray(first, after),
    ends: block.ends.subarray(first, after),
    offsets: offsets.subarray(first, after),
    appendTimesUs: block.appendTimesUs.subarray(first, after),
  });
  return { bytes: block.isCompressed ? compressBlock(bytes) : bytes, count };
}
