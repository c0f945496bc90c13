// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import type { BufferPool, PooledBuffer } from "../base/buffer-pool.ts";
import {
  bytesEqual,
  EMPTY_BYTES,
  type RecordSpans,
  readU32,
  readVarint,
  VARINT_BYTES_MAX,
  type Varint,
  varintSize,
  writeU32,
  writeVarint,
} from "../base/bytes.ts";
import { assert, madeByNewer } from "../base/errors.ts";
import type { Offset } from "../base/units.ts";
import { copyBytes } from "../platform/copy-bytes.ts";
import { crc32OfPair, crc32OfU64, crc32Range, crc32Shift } from "../platform/crc32.ts";
import { recordTooLarge, storeCorrupt } from "./errors.ts";
import { type FrameCheck, HEADER_BYTES, RECORD_BYTES_MAX } from "./scan.ts";

/**
 * The envelope: what a topic's frame holds. Only this file knows where things are in it.
 *
 *     0        4         5      6       7
 *     +--------+---------+------+-------+------------+-------------+------
 *     | crc32  | version | kind | flags | raft index | append time | body
 *     | u32 LE | 1       | u8   | u8    | varint     | varint, us  |
 *     +--------+---------+------+-------+------------+-------------+------
 *
 * crc32 is over [length of data: u64 LE][offset: u64 LE][data from byte 4 on]. So a
 * frame at a wrong place is not valid, and neither is a run of zeros. Neither length
 * nor offset is stored twice: the one is the frame's header, the other its place.
 *
 * The body is a record (kind 1), padding for a removed record (2), the number of removed records in a run (3), or a stored
 * batch (4), which begins with the number of its offsets. Only sparse segments have the last two kinds.
 *
 * A frame that was written over another one has a flag for that, and zeros after its body. A frame of a removed record that has
 * zeros without the flag is the placeholder of an offline repair.
 *
 * A frame that is valid but of an unknown version, kind or flag was written by a
 * newer program: it is "unsupported", never cut, never guessed at.
 */
/** Before what it is of. */
export const CRC_BYTES = 4;
const VERSION = 1;
const VERSION_AT = CRC_BYTES;
const KIND_AT = 5;
const FLAGS_AT = 6;
const RAFT_INDEX_AT = 7;
const KIND_RECORD = 1;
const KIND_REMOVED = 2;
const KIND_RUN = 3;
const KIND_BATCH = 4;
const FLAG_LAST_OF_ENTRY = 1;
/** Since feature level 26. */
const FLAG_OVERWRITTEN = 2;

/** Most bytes that the server adds to a body; the frame's header of 8 bytes is not included. */
export const ENVELOPE_BYTES_MAX = RAFT_INDEX_AT + 2 * VARINT_BYTES_MAX;

/** What an envelope says beside the record. */
interface EnvelopeInput {
  /** Raft's index of the entry that the record came with. */
  readonly raftIndex: number;
  /** Microseconds since 1970. */
  readonly appendTimeUs: number;
}

/** The entry with which a record came, and whether it was the entry's last record. */
export interface EntryMark extends EnvelopeInput {
  readonly lastOfEntry: boolean;
}

/** What {@link readEnvelope} found; the caller keeps and reuses it, so that nothing is allocated. */
interface Envelope {
  isRecord: boolean;
  isLastOfEntry: boolean;
  raftIndex: number;
  appendTimeUs: number;
  /** Where the body begins in what was read. */
  bodyAt: number;
  /** One frame for several removed records. */
  isRun: boolean;
  /** One frame for the records of a stored batch: see `batches/`. */
  isBatch: boolean;
  /** Offsets that the frame stands for. */
  count: number;
}

export function newEnvelope(): Envelope {
  return {
    isRecord: false,
    isLastOfEntry: false,
    raftIndex: 0,
    appendTimeUs: 0,
    bodyAt: 0,
    isRun: false,
    isBatch: false,
    count: 1,
  };
}

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/**
 * Reads the envelope of the data from `start` to `end` of `bytes`, if it is valid.
 * Hot: in every read, for every record.
 */
export function readEnvelope(
  bytes: Uint8Array,
  place: { readonly start: number; readonly end: number; readonly offset: number },
  result: Envelope,
): FrameCheck {
  const { start, end, offset } = place;
  if (end - start <= VERSION_AT) return "damaged";
  if (readU32(bytes, start) !== dataCrc(bytes, start, end, offset)) return "damaged";
  return readHead(bytes, start, end, result);
}

/**
 * As {@link readEnvelope}, of data whose CRC is checked later, by {@link crcAfterFrame}.
 * What it finds may be wrong until then, but is within the data.
 */
export function readHead(
  bytes: Uint8Array,
  start: number,
  end: number,
  result: Envelope,
): FrameCheck {
  if (end - start <= CRC_BYTES) return "damaged";
  const kind = bytes[start + KIND_AT] ?? 0;
  const flags = bytes[start + FLAGS_AT] ?? 0;
  if (bytes[start + VERSION_AT] !== VERSION) return "unsupported";
  if (kind < KIND_RECORD || kind > KIND_BATCH) return "unsupported";
  if (flags > FLAG_LAST_OF_ENTRY) {
    const isKnown = kind !== KIND_RECORD && flags <= (FLAG_LAST_OF_ENTRY | FLAG_OVERWRITTEN);
    if (!isKnown) return "unsupported";
  }
  // The envelope ends with the data: what follows in `bytes` is another frame's.
  readVarint(bytes, start + RAFT_INDEX_AT, varint);
  if (varint.next < 0 || varint.next > end) return "unsupported";
  result.raftIndex = varint.value;
  readVarint(bytes, varint.next, varint);
  if (varint.next < 0 || varint.next > end) return "unsupported";
  result.appendTimeUs = varint.value;
  result.bodyAt = varint.next;
  result.isRecord = kind === KIND_RECORD;
  result.isRun = kind === KIND_RUN;
  result.isBatch = kind === KIND_BATCH;
  result.count = 1;
  if (kind >= KIND_RUN) {
    readVarint(bytes, varint.next, varint);
    if (varint.next < 0 || varint.next > end || varint.value === 0) return "unsupported";
    result.count = varint.value;
  }
  result.isLastOfEntry = (flags & FLAG_LAST_OF_ENTRY) !== 0;
  return "valid";
}

/** Bytes of a frame before its body, at most. */
export const HEAD_BYTES_MAX = HEADER_BYTES + ENVELOPE_BYTES_MAX;

/**
 * Writes frame header and envelope of records at the beginning of `head`, but for length and
 * CRC, see {@link sealFrame}, and marks.
 *
 * @returns its length
 */
function writeHead(head: Uint8Array, { raftIndex, appendTimeUs }: EnvelopeInput): number {
  assert(
    Number.isSafeInteger(raftIndex) && raftIndex >= 0,
    "Cannot frame raft index %s",
    raftIndex,
  );
  assert(Number.isSafeInteger(appendTimeUs) && appendTimeUs >= 0, "Cannot frame %s", appendTimeUs);
  head[HEADER_BYTES + VERSION_AT] = VERSION;
  head[HEADER_BYTES + KIND_AT] = KIND_RECORD;
  const timeAt = writeVarint(head, HEADER_BYTES + RAFT_INDEX_AT, raftIndex);
  return writeVarint(head, timeAt, appendTimeUs);
}

/** Says of the frame at `at` that it is the last one of its entry. */
function markLastOfEntry(bytes: Uint8Array, at: number): void {
  bytes[at + HEADER_BYTES + FLAGS_AT] = FLAG_LAST_OF_ENTRY;
}

/** Puts length and CRC into the frame from `at` to `end`, all else of which must be there. */
function sealFrame(bytes: Uint8Array, at: number, end: number, offset: Offset): void {
  const start = at + HEADER_BYTES;
  // Records are below 100 MiB: the other four bytes of the length are 0.
  writeU32(bytes, at, end - start);
  writeU32(bytes, start, dataCrc(bytes, start, end, offset));
}

/**
 * The CRC of all bytes up to the end of a frame, header included, as it must be if the frame's
 * own CRC is right: made of that one and of `crc`, the CRC of what lies before the frame. So one
 * look at the CRC of a whole stretch, which the processor computes fast, checks all its frames.
 *
 * A stretch with a wrong frame passes as seldom as one wrong frame passes its own check.
 *
 * @param length of the frame's data, more than a CRC has
 * @param own the CRC in it
 */
export function crcAfterFrame(length: number, own: number, offset: number, crc: number): number {
  const prefix = crc32OfU64(offset, crc32OfU64(length));
  return crc32Shift(crc32OfPair(length, own, crc) ^ prefix, length - CRC_BYTES) ^ own;
}

/** CRC of the data from `start` to `end`: of its length, its offset, and it without the CRC. */
function dataCrc(bytes: Uint8Array, start: number, end: number, offset: number): number {
  const prefix = crc32OfU64(offset, crc32OfU64(end - start));
  return crc32Range(bytes, start + CRC_BYTES, end, prefix);
}

/** Whether the data of a frame, which has `length` bytes and is given in parts, has its checksum. */
export async function hasChecksum(
  parts: AsyncIterable<Uint8Array>,
  { length, offset }: { readonly length: number; readonly offset: number },
): Promise<boolean> {
  let stored: number | undefined;
  let crc = crc32OfU64(offset, crc32OfU64(length));
  for await (const part of parts) {
    crc = crc32Range(part, stored === undefined ? CRC_BYTES : 0, part.length, crc);
    stored ??= readU32(part, 0);
  }
  return crc === stored;
}

/** All records of one entry: they are appended together. */
interface BatchInput extends EnvelopeInput {
  /** Offset of the first record: the CRCs cover it. */
  readonly firstOffset: Offset;
  readonly records: RecordSpans;
  /** More frames of the entry follow. */
  readonly isContinued?: boolean;
}

/** Whole frames, one after the other, as they go to a store. Not changed after it was appended. */
export interface FrameBatch {
  readonly bytes: Uint8Array;
  /** If it is set, `bytes` is only the head of a batch frame, and this is its stored batch. Only appends to a log may have it. */
  readonly body?: Uint8Array | undefined;
  /** Where each frame ends; as many as there are frames. */
  readonly ends: Uint32Array | readonly number[];
  /** The offsets that they cover. Each frame has one, unless there is only one frame or {@link offsets} is set. */
  readonly count: number;
  /** Set if some frames are runs: the first offset of each frame, followed by the offset after the last. */
  readonly offsets?: readonly number[] | undefined;
  /** It is exactly one batch frame. */
  readonly isBatch?: boolean | undefined;
  /** Offset of the first frame, which the CRCs cover: the batch fits nowhere else. */
  readonly firstOffset: Offset;
  /** The pooled buffer of `body` or `bytes`, if there is one. Whoever keeps the batch must retain it. */
  readonly buffer?: PooledBuffer | undefined;
}

/** The bytes that the frames take in a store. */
export function sizeOfFrames({ bytes, body }: FrameBatch): number {
  return bytes.length + (body?.length ?? 0);
}

/** @param bytes one sound frame of any kind */
export function singleFrame(bytes: Uint8Array, firstOffset: number): FrameBatch {
  readHead(bytes, HEADER_BYTES, bytes.length, envelope);
  const { count, isBatch, isRun } = envelope;
  const offsets = isRun ? [firstOffset, firstOffset + count] : undefined;
  return {
    bytes,
    ends: [bytes.length],
    count,
    offsets,
    isBatch,
    firstOffset: firstOffset as Offset,
  };
}

/** Frames of one entry. */
export interface EncodedBatch extends FrameBatch {
  readonly ends: Uint32Array;
  /** Bytes of each frame before its body. */
  readonly headBytes: number;
}

export interface DecodedRecord {
  readonly offset: Offset;
  /** "removed": compaction left a hole; the body is empty. */
  readonly kind: "record" | "removed";
  readonly lastOfEntry: boolean;
  readonly raftIndex: number;
  readonly appendTimeUs: number;
  /** A view, not a copy. */
  readonly body: Uint8Array;
}

/** Shared by all calls, which are synchronous. */
const envelope = newEnvelope();
const head = new Uint8Array(HEAD_BYTES_MAX);

/**
 * Frames records of kind 1; the last one is marked as such.
 *
 * Hot: one allocation for all frames, so that a batch is one part of a gathered write. Heads are written byte by byte,
 * because a call costs more.
 *
 * @param buffers the pool for the frames, of which every byte is written. The caller holds the batch's `buffer`
 * @throws RECORD_TOO_LARGE when a body with its envelope is over RECORD_BYTES_MAX
 * @throws {RangeError} when the batch is 4 GiB or more; topics allow far less
 */
export function encodeBatch(input: BatchInput, buffers?: BufferPool): EncodedBatch {
  const { firstOffset, records, isContinued = false } = input;
  const { bytes: source, starts, ends: sourceEnds, count } = records;
  assert(Number.isSafeInteger(firstOffset + count), "Cannot frame: offset above 2^53-1");
  const headBytes = writeHead(head, input);
  const byteCount = frameBytes(records, headBytes);
  const buffer = buffers?.take(byteCount);
  const bytes = buffer?.bytes ?? new Uint8Array(byteCount);
  const ends = new Uint32Array(count);
  let at = 0;
  for (let record = 0; record < count; record += 1) {
    const start = starts[record]!;
    const sourceEnd = sourceEnds[record]!;
    const bodyAt = at + headBytes;
    const end = bodyAt + sourceEnd - start;
    copyBytes(source, start, sourceEnd, bytes, bodyAt);
    for (let place = 0; place < headBytes; place += 1) bytes[at + place] = head[place]!;
    if (record === count - 1 && !isContinued) markLastOfEntry(bytes, at);
    sealFrame(bytes, at, end, (firstOffset + record) as Offset);
    ends[record] = end;
    at = end;
  }
  return { bytes, ends, count, firstOffset, headBytes, buffer };
}

/** The bytes of a frame before its body. */
export function headBytesOf({ raftIndex, appendTimeUs }: EnvelopeInput): number {
  return HEADER_BYTES + RAFT_INDEX_AT + varintSize(raftIndex) + varintSize(appendTimeUs);
}

/**
 * Writes every byte of the frame of one record, for records that differ in their append times.
 * @param at where it begins in `target`, which has room for it
 * @returns where it ends
 * @throws RECORD_TOO_LARGE
 */
export function writeRecordFrame(
  target: Uint8Array,
  at: number,
  mark: EntryMark & { readonly offset: Offset },
  { bytes, starts, ends }: RecordSpans,
  record: number,
): number {
  const start = at + HEADER_BYTES;
  writeU32(target, at + 4, 0);
  target[start + VERSION_AT] = VERSION;
  target[start + KIND_AT] = KIND_RECORD;
  target[start + FLAGS_AT] = mark.lastOfEntry ? FLAG_LAST_OF_ENTRY : 0;
  const timeAt = writeVarint(target, start + RAFT_INDEX_AT, mark.raftIndex);
  const bodyAt = writeVarint(target, timeAt, mark.appendTimeUs);
  const end = bodyAt + ends[record]! - starts[record]!;
  if (end - start > RECORD_BYTES_MAX) throw recordTooLarge(record, end - start);
  copyBytes(bytes, starts[record]!, ends[record]!, target, bodyAt);
  sealFrame(target, at, end, mark.offset);
  return end;
}

/**
 * Frames a stored batch.
 * @param mark that of its last record, with the offset of the first
 * @param buffers as for {@link encodeBatch}
 */
export function encodeBatchFrame(
  mark: EntryMark & { readonly offset: Offset },
  stored: { readonly bytes: Uint8Array },
  buffers?: BufferPool,
): FrameBatch {
  const headBytes = writeHead(head, mark);
  const byteCount = headBytes + stored.bytes.length;
  const buffer = buffers?.take(byteCount);
  const bytes = buffer?.bytes ?? new Uint8Array(byteCount);
  copyBytes(head, 0, headBytes, bytes, 0);
  bytes.set(stored.bytes, headBytes);
  bytes[HEADER_BYTES + KIND_AT] = KIND_BATCH;
  if (mark.lastOfEntry) markLastOfEntry(bytes, 0);
  sealFrame(bytes, 0, byteCount, mark.offset);
  return { ...singleFrame(bytes, mark.offset), buffer };
}

/** As {@link encodeBatchFrame}, but the stored batch is neither copied nor read. @param crc the CRC-32 of its bytes */
export function encodeBatchHead(
  mark: EntryMark & { readonly offset: Offset },
  { bytes: body, count }: { readonly bytes: Uint8Array; readonly count: number },
  crc: number,
): FrameBatch {
  const bytes = head.slice(0, writeHead(head, mark));
  bytes[HEADER_BYTES + KIND_AT] = KIND_BATCH;
  if (mark.lastOfEntry) markLastOfEntry(bytes, 0);
  const end = bytes.length + body.length;
  const prefix = crc32OfU64(mark.offset, crc32OfU64(end - HEADER_BYTES));
  const headCrc = crc32Range(bytes, HEADER_BYTES + CRC_BYTES, bytes.length, prefix);
  writeU32(bytes, 0, end - HEADER_BYTES);
  writeU32(bytes, HEADER_BYTES, (crc32Shift(headCrc, body.length) ^ crc) >>> 0);
  return { bytes, body, ends: [end], count, isBatch: true, firstOffset: mark.offset };
}

/** Removed records that follow each other. What is known of an entry is that of the last one. */
export interface RemovedRun extends Omit<DecodedRecord, "kind" | "body"> {
  /** 1 or more. */
  readonly count: number;
}

/**
 * Frames several removed records as one.
 * @param frameBytes what it takes at least, so that it can stand where a damaged frame stood
 */
export function encodeRun(run: RemovedRun, frameBytes = 0): Uint8Array {
  const headBytes = writeHead(head, run);
  const bytes = new Uint8Array(Math.max(frameBytes, headBytes + varintSize(run.count)));
  bytes.set(head.subarray(0, headBytes));
  bytes[HEADER_BYTES + KIND_AT] = KIND_RUN;
  writeVarint(bytes, headBytes, run.count);
  if (run.lastOfEntry) markLastOfEntry(bytes, 0);
  sealFrame(bytes, 0, bytes.length, run.offset);
  return bytes;
}

/**
 * Frames one record of kind 2 that takes exactly `frameBytes`, its header included, so
 * that it can stand where a damaged frame stood: zeros fill it up. Default: as few as it needs.
 *
 * @returns undefined when the envelope does not fit into so few bytes
 */
export function encodeRemoved(
  record: Omit<DecodedRecord, "kind" | "body">,
  wantedBytes?: number,
): Uint8Array | undefined {
  const headBytes = writeHead(head, record);
  const frameBytes = wantedBytes ?? headBytes;
  const length = frameBytes - HEADER_BYTES;
  if (frameBytes < headBytes || length > RECORD_BYTES_MAX) return undefined;
  const bytes = new Uint8Array(frameBytes);
  bytes.set(head.subarray(0, headBytes));
  bytes[HEADER_BYTES + KIND_AT] = KIND_REMOVED;
  if (record.lastOfEntry) markLastOfEntry(bytes, 0);
  sealFrame(bytes, 0, frameBytes, record.offset);
  return bytes;
}

/**
 * A frame with the size, the offsets and the entry of `old`, which has records.
 * @param body the stored batch of the records that remain of a batch frame. Without it, none remains
 * @returns undefined if that does not fit
 */
export function overwriteFrame(
  old: Uint8Array,
  offset: Offset,
  body?: Uint8Array,
): Uint8Array | undefined {
  readHead(old, HEADER_BYTES, old.length, envelope);
  const { bodyAt, count, isBatch } = envelope;
  if (bodyAt + (body?.length ?? 0) > old.length) return undefined;
  const bytes = new Uint8Array(old.length);
  bytes.set(old.subarray(0, bodyAt));
  bytes[HEADER_BYTES + FLAGS_AT]! |= FLAG_OVERWRITTEN;
  if (body !== undefined) bytes.set(body, bodyAt);
  else {
    bytes[HEADER_BYTES + KIND_AT] = isBatch ? KIND_RUN : KIND_REMOVED;
    if (isBatch) writeVarint(bytes, bodyAt, count);
  }
  sealFrame(bytes, 0, bytes.length, offset);
  return bytes;
}

/** Whether `present` begins with the size and the entry of `frame`. Writing any part of an {@link overwriteFrame} keeps them. */
export function mayOverwrite(present: Uint8Array, frame: Uint8Array): boolean {
  if (readHead(frame, HEADER_BYTES, frame.length, envelope) !== "valid") return false;
  const isSame = (start: number, end: number) =>
    bytesEqual(present.subarray(start, end), frame.subarray(start, end));
  return isSame(0, HEADER_BYTES) && isSame(HEADER_BYTES + RAFT_INDEX_AT, envelope.bodyAt);
}

/** True when the data that begins at `start` is that of an {@link overwriteFrame}. */
export function isOverwritten(bytes: Uint8Array, start = 0): boolean {
  return (bytes[start + FLAGS_AT]! & FLAG_OVERWRITTEN) !== 0;
}

/** True when the frame with this data has a record; false when the record was removed. */
export function hasRecord(data: Uint8Array): boolean {
  return data[KIND_AT] === KIND_RECORD;
}

/** True when the frame with this data claims to be a run of removed records. */
export function hasRun(data: Uint8Array): boolean {
  return data[KIND_AT] === KIND_RUN;
}

/** So many bytes of a frame's data show its kind. */
export const KIND_BYTES = KIND_AT + 1;

/** True when the data that begins at `start` claims to be that of a batch frame. */
export function hasBatch(bytes: Uint8Array, start = 0): boolean {
  return bytes[start + KIND_AT] === KIND_BATCH;
}

/** Says whether `data` is what was written at `offset`, in a segment with a frame for each. */
export function checkFrame(data: Uint8Array, offset: Offset): FrameCheck {
  const found = readEnvelope(data, { start: 0, end: data.length, offset }, envelope);
  return found === "valid" && (envelope.isRun || envelope.isBatch) ? "unsupported" : found;
}

/**
 * @throws STORE_CORRUPT (metadata `offset`) when it is damaged; DATA_DIR_INVALID when a newer program
 *   wrote it
 */
export function decodeRecord(data: Uint8Array, offset: Offset): DecodedRecord {
  const found = checkFrame(data, offset);
  if (found === "unsupported") {
    throw madeByNewer(`the record at offset ${offset}`, { metadata: { offset } });
  }
  if (found === "damaged") {
    const message = `Cannot read the record at offset ${offset}: checksum mismatch`;
    throw storeCorrupt(message, { offset });
  }
  const { isRecord, isLastOfEntry, raftIndex, appendTimeUs, bodyAt } = envelope;
  return {
    offset,
    kind: isRecord ? "record" : "removed",
    lastOfEntry: isLastOfEntry,
    raftIndex,
    appendTimeUs,
    body: isRecord ? data.subarray(bodyAt) : EMPTY_BYTES,
  };
}

/**
 * True for the data of a sound frame that a repair wrote over a damaged one, so that its Raft index and append time are only
 * guessed. Frames that compaction writes are as small as possible.
 */
export function isPlaceholder(data: Uint8Array): boolean {
  if (hasRecord(data) || hasBatch(data) || isOverwritten(data)) return false;
  readHead(data, 0, data.length, envelope);
  const { bodyAt, count, isRun } = envelope;
  return data.length > bodyAt + (isRun ? varintSize(count) : 0);
}

function frameBytes({ starts, ends, count }: RecordSpans, headBytes: number): number {
  let total = 0;
  for (let record = 0; record < count; record += 1) {
    const frame = headBytes + ends[record]! - starts[record]!;
    if (frame > HEADER_BYTES + RECORD_BYTES_MAX) throw recordTooLarge(record, frame - HEADER_BYTES);
    total += frame;
  }
  if (total >= 2 ** 32) throw new RangeError(`Cannot frame ${total} bytes: must be below 4 GiB`);
  return total;
}
