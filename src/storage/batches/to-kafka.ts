// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, and their indexes are below the count of records
import { varintSize, viewOf, writeVarint } from "../../base/bytes.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import { crc32c, crc32cShift } from "../../platform/crc32c.ts";
import { type PlacedRecords, RecordLayout } from "../record-layout.ts";
import { BATCH, HAS_APPEND_TIME, IS_CONTROL, MAGIC } from "./kafka-format.ts";

/** The most that a record takes in a batch beyond its stored bytes. */
export const RECORD_OVERHEAD_BYTES_MAX = 28;

/** An offset delta is an int32. Compaction can leave larger gaps. */
export const OFFSET_DELTA_MAX = 2 ** 31 - 1;

/** Shared by all calls, which are synchronous. */
const layout = new RecordLayout();

/** Writes the first `count` records of `run` as an uncompressed batch. @returns the position after it */
export function writeBatch(
  target: Buffer,
  start: number,
  run: PlacedRecords,
  count: number,
  endOffset: number,
  baseOffset = run.offsets[0] ?? 0,
): number {
  let at = start + BATCH.recordsAt;
  let baseTimeMs = 0;
  let maxTimeMs = 0;
  for (let index = 0; index < count; index += 1) {
    layout.read(run, index);
    const { timeMs } = layout;
    if (index === 0) baseTimeMs = timeMs;
    if (timeMs > maxTimeMs) maxTimeMs = timeMs;
    at = writeRecord(target, at, run.bytes, timeMs - baseTimeMs, run.offsets[index]! - baseOffset);
  }
  const header = { baseOffset, endOffset, count, baseTimeMs, maxTimeMs };
  writeHeader(target.subarray(start, at), header, 0);
  return at;
}

/**
 * Writes parts of runs, whose offsets rise, as few uncompressed batches.
 * @param showsAppendTime a batch has only one append time, so each millisecond begins a new one
 * @param endOffset the last batch spans the offsets below this one too
 * @returns the position after them
 */
export function writeSelected(
  target: Buffer,
  parts: readonly { readonly run: PlacedRecords; readonly first: number; readonly end: number }[],
  showsAppendTime: boolean,
  endOffset = 0,
): number {
  const attributes = showsAppendTime ? HAS_APPEND_TIME : 0;
  let [start, at] = [0, 0];
  let header = { baseOffset: 0, endOffset: 0, count: 0, baseTimeMs: 0, maxTimeMs: 0 };
  for (const { run, first, end } of parts) {
    for (let index = first; index < end; index += 1) {
      const offset = run.offsets[index]!;
      layout.read(run, index);
      const timeMs = showsAppendTime ? appendTimeMsOf(run, index) : layout.timeMs;
      const hasOtherTime = showsAppendTime && timeMs !== header.baseTimeMs;
      if (at === 0 || hasOtherTime || offset - header.baseOffset > OFFSET_DELTA_MAX) {
        if (at > 0) writeHeader(target.subarray(start, at), header, attributes);
        header = { baseOffset: offset, endOffset: 0, count: 0, baseTimeMs: timeMs, maxTimeMs: 0 };
        start = at;
        at += BATCH.recordsAt;
      }
      at = writeRecord(
        target,
        at,
        run.bytes,
        timeMs - header.baseTimeMs,
        offset - header.baseOffset,
      );
      header.count += 1;
      header.endOffset = offset + 1;
      if (timeMs > header.maxTimeMs) header.maxTimeMs = timeMs;
    }
  }
  header.endOffset = Math.max(header.endOffset, endOffset);
  if (at > 0) writeHeader(target.subarray(start, at), header, attributes);
  return at;
}

/** Writes the record that {@link layout} has read. @returns the position after it */
function writeRecord(
  target: Uint8Array,
  start: number,
  source: Uint8Array,
  timeDelta: number,
  offsetDelta: number,
): number {
  const { headerCount, headers, keyLength } = layout;
  const valueLength = layout.isTombstone ? -1 : layout.valueLength;
  let size = 1 + signedSize(timeDelta) + signedSize(offsetDelta) + signedSize(headerCount);
  size += sizedSize(keyLength) + sizedSize(valueLength);
  for (let at = 1; at < 4 * headerCount; at += 2) size += sizedSize(headers[at]!);
  let at = writeSigned(target, start, size);
  target[at] = 0;
  at = writeSigned(target, writeSigned(target, at + 1, timeDelta), offsetDelta);
  at = writeSized(target, at, source, layout.keyStart, keyLength);
  at = writeSized(target, at, source, layout.valueStart, valueLength);
  at = writeSigned(target, at, headerCount);
  for (let part = 0; part < 4 * headerCount; part += 2)
    at = writeSized(target, at, source, headers[part]!, headers[part + 1]!);
  return at;
}

interface BatchHeader {
  readonly baseOffset: number;
  /** The offset at which a consumer continues. It may lie beyond the last record. */
  readonly endOffset: number;
  readonly count: number;
  readonly baseTimeMs: number;
  readonly maxTimeMs: number;
}

/** Completes a batch whose records have been written. */
export function writeHeader(batch: Buffer, header: BatchHeader, attributes: number): void {
  writeHeaderFields(batch, header, attributes);
  batch.writeUInt32BE(crc32c(batch, BATCH.attributesAt, batch.length), BATCH.crcAt);
}

/** Replaces the header of a batch whose checksum is correct. */
export function replaceHeader(batch: Buffer, header: BatchHeader, attributes: number): void {
  changeHeader(batch, () => writeHeaderFields(batch, header, attributes));
}

/** Adjusts the checksum to a change of the header, without reading the records. They need not follow the header in memory. */
function changeHeader(header: Uint8Array, change: (view: DataView) => void): void {
  const view = viewOf(header);
  const before = crc32c(header, BATCH.attributesAt, BATCH.recordsAt);
  change(view);
  const difference = before ^ crc32c(header, BATCH.attributesAt, BATCH.recordsAt);
  const bodyBytes = BATCH.leaderEpochAt + view.getInt32(BATCH.lengthAt) - BATCH.recordsAt;
  view.setInt32(BATCH.crcAt, view.getInt32(BATCH.crcAt) ^ crc32cShift(difference, bodyBytes));
}

function writeHeaderFields(batch: Buffer, header: BatchHeader, attributes: number): void {
  const isControl = (attributes & IS_CONTROL) !== 0;
  const { baseOffset, baseTimeMs, count, endOffset, maxTimeMs } = header;
  batch.writeBigInt64BE(BigInt(baseOffset), BATCH.baseOffsetAt);
  batch.writeInt32BE(batch.length - BATCH.leaderEpochAt, BATCH.lengthAt);
  batch.writeInt32BE(-1, BATCH.leaderEpochAt);
  batch.writeInt8(MAGIC, BATCH.magicAt);
  batch.writeInt16BE(attributes, BATCH.attributesAt);
  const lastOffsetDelta = Math.min(endOffset - 1 - baseOffset, OFFSET_DELTA_MAX);
  batch.writeInt32BE(lastOffsetDelta, BATCH.lastOffsetDeltaAt);
  batch.writeBigInt64BE(BigInt(baseTimeMs), BATCH.baseTimeAt);
  batch.writeBigInt64BE(BigInt(maxTimeMs), BATCH.maxTimeAt);
  // The producer's ID, its epoch and the sequence number are -1, but a control batch must have a producer.
  batch.fill(255, isControl ? BATCH.sequenceAt : BATCH.producerIdAt, BATCH.countAt);
  batch.writeInt32BE(count, BATCH.countAt);
}

/**
 * Writes a batch with the header of `batch` and its records in another compression.
 * @param target has exactly the size of the result
 */
export function writeWithBody(
  target: Uint8Array,
  batch: Uint8Array,
  body: Uint8Array,
  codec: number,
): void {
  const view = viewOf(target);
  copyBytes(batch, 0, BATCH.recordsAt, target, 0);
  target.set(body, BATCH.recordsAt);
  view.setInt32(BATCH.lengthAt, target.length - BATCH.leaderEpochAt);
  view.setInt16(BATCH.attributesAt, codec);
  view.setUint32(BATCH.crcAt, crc32c(target, BATCH.attributesAt, target.length));
}

export function appendTimeMsOf({ appendTimesUs }: PlacedRecords, index: number): number {
  return Math.floor(appendTimesUs[index]! / 1_000);
}

/** Gives all records of a finished batch one append time. As in Kafka, only the header changes. */
export function stampAppendTime(header: Uint8Array, appendTimeUs: number): void {
  changeHeader(header, (view) => {
    view.setInt16(BATCH.attributesAt, view.getInt16(BATCH.attributesAt) | HAS_APPEND_TIME);
    view.setBigInt64(BATCH.maxTimeAt, BigInt(Math.floor(appendTimeUs / 1_000)));
  });
}

function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

function signedSize(value: number): number {
  return value >= -64 && value < 64 ? 1 : varintSize(zigzag(value));
}

function sizedSize(length: number): number {
  return signedSize(length) + Math.max(0, length);
}

function writeSigned(target: Uint8Array, at: number, value: number): number {
  // Nearly all numbers of a record take one or two bytes.
  if (value < -8_192 || value >= 8_192) return writeVarint(target, at, zigzag(value));
  const small = (value << 1) ^ (value >> 31);
  if (small < 128) {
    target[at] = small;
    return at + 1;
  }
  target[at] = small | 128;
  target[at + 1] = small >> 7;
  return at + 2;
}

function writeSized(
  target: Uint8Array,
  at: number,
  source: Uint8Array,
  start: number,
  length: number,
): number {
  const next = writeSigned(target, at, length);
  if (length <= 0) return next;
  copyBytes(source, start, start + length, target, next);
  return next + length;
}
