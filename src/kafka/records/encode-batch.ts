// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, and their indexes are below the count of records
import type { Allocate } from "../../base/buffer-pool.ts";
import { varintSize, writeVarint } from "../../base/bytes.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import { crc32c } from "../../platform/crc32c.ts";
import type { Measure, RecordSlice } from "../../service/log/slices.ts";
import { RecordLayout } from "../../topics/record-layout.ts";
import type { RecordRun } from "../../topics/topics.ts";
import { BATCH, IS_CONTROL, IS_TRANSACTIONAL, MAGIC } from "./batch-format.ts";

/** What a record takes in a batch beyond its stored bytes: usually, and at most. */
const RECORD_OVERHEAD_BYTES = 8;
const RECORD_OVERHEAD_BYTES_MAX = 28;

/** An offset delta is an int32. Compaction can leave larger gaps. */
const OFFSET_DELTA_MAX = 2 ** 31 - 1;

/** The one record of a batch that marks a committed transaction: its key is version 0 and type 1. */
const COMMIT_MARKER = Uint8Array.of(32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0);

/** The first version of Fetch whose known clients all hide transaction markers. It came with Kafka 2.3. */
const HIDES_MARKERS_VERSION = 11;

const MARKERS_MAX = 1_024;

/** Shared by all calls, which are synchronous. */
const layout = new RecordLayout();

/** Estimates how many records of `run` fit into a batch of `bytesMax` bytes. The first one always counts. */
export function measureBatch(run: RecordRun, bytesMax: number): Measure {
  const { ends, offsets, starts } = run;
  const offsetMax = (offsets[0] ?? 0) + OFFSET_DELTA_MAX;
  let byteLength = run.count === 0 ? 0 : BATCH.recordsAt;
  let count = 0;
  for (; count < run.count; count += 1) {
    const next = byteLength + ends[count]! - starts[count]! + RECORD_OVERHEAD_BYTES;
    if (count > 0 && (next > bytesMax || offsets[count]! > offsetMax)) break;
    byteLength = next;
  }
  return { count, byteLength, shiftMax: 0 };
}

/**
 * Encodes records that {@link measureBatch} has measured as uncompressed batches without a producer, one for each run.
 * A batch spans the gap after it, but for a gap at the end of the partition, which is left to {@link encodeGap}.
 */
export function encodeBatches(
  { byteLength, highWatermark, recordCount, resumeOffset, runs }: RecordSlice,
  allocate?: Allocate,
): Uint8Array {
  const slack = recordCount * (RECORD_OVERHEAD_BYTES_MAX - RECORD_OVERHEAD_BYTES);
  const size = byteLength + slack;
  const { buffer, byteOffset } = allocate?.(size) ?? Buffer.allocUnsafe(size);
  const target = Buffer.from(buffer, byteOffset, size);
  let at = 0;
  for (const [index, { measure, run }] of runs.entries()) {
    const nextOffset = runs[index + 1]?.run.offsets[0] ?? resumeOffset;
    const endOffset =
      nextOffset < highWatermark ? nextOffset : (run.offsets[measure.count - 1] ?? 0) + 1;
    at = writeBatch(target, at, run, measure.count, endOffset);
  }
  return target.subarray(0, at);
}

/** Offsets without records, up to the end of a partition. */
export interface Gap {
  readonly offset: number;
  readonly endOffset: number;
  /** The version of the Fetch request. */
  readonly version: number;
  /** Whether the response has no other batch for this partition yet, so that `offset` is the one in the request. */
  readonly isFirst: boolean;
  /** One marker is returned even if it is larger. */
  readonly bytesMax: number;
}

/**
 * Encodes batches that only move a consumer's position over a gap, so that it reaches the end of the partition. They are
 * transaction markers, because an empty batch makes kafkajs repeat its Fetch for ever and kafka-go go back to offset 1.
 *
 * Clients that send a recent version hide markers. Their marker has the last offset of the gap, which is what kafkajs
 * needs to pass the gap at once, and librdkafka to commit the end.
 *
 * Some clients that send an older version, such as kafka-go, deliver a marker as a record. But all clients drop records
 * below the offset that they asked for. So their marker lies just below that offset, in a batch that spans the gap.
 */
export function encodeGap({ bytesMax, endOffset, isFirst, offset, version }: Gap): Uint8Array {
  if (version >= HIDES_MARKERS_VERSION) return encodeMarker(endOffset - 1, endOffset);
  // After other records, such a marker would move kafka-go's position back. The next Fetch begins at the gap.
  if (!isFirst) return new Uint8Array();
  const marker = encodeMarker(offset - 1, endOffset);
  // sarama ignores the span, and advances by one offset for each batch.
  const count = Math.min(endOffset - offset, Math.floor(bytesMax / marker.length), MARKERS_MAX);
  return Buffer.alloc(Math.max(1, count) * marker.length, marker);
}

function encodeMarker(baseOffset: number, endOffset: number): Buffer {
  const target = Buffer.alloc(BATCH.recordsAt + COMMIT_MARKER.length);
  target.set(COMMIT_MARKER, BATCH.recordsAt);
  writeHeader(target, { baseTimeMs: -1, maxTimeMs: -1, baseOffset, endOffset, count: 1 }, true);
  return target;
}

/** @returns the position after the batch */
function writeBatch(
  target: Buffer,
  start: number,
  run: RecordRun,
  count: number,
  endOffset: number,
): number {
  const baseOffset = run.offsets[0] ?? 0;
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
  writeHeader(target.subarray(start, at), header, false);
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
function writeHeader(batch: Buffer, header: BatchHeader, isControl: boolean): void {
  const { baseOffset, baseTimeMs, count, endOffset, maxTimeMs } = header;
  batch.writeBigInt64BE(BigInt(baseOffset), BATCH.baseOffsetAt);
  batch.writeInt32BE(batch.length - BATCH.leaderEpochAt, BATCH.lengthAt);
  batch.writeInt32BE(-1, BATCH.leaderEpochAt);
  batch.writeInt8(MAGIC, BATCH.magicAt);
  batch.writeInt16BE(isControl ? IS_CONTROL | IS_TRANSACTIONAL : 0, BATCH.attributesAt);
  const lastOffsetDelta = Math.min(endOffset - 1 - baseOffset, OFFSET_DELTA_MAX);
  batch.writeInt32BE(lastOffsetDelta, BATCH.lastOffsetDeltaAt);
  batch.writeBigInt64BE(BigInt(baseTimeMs), BATCH.baseTimeAt);
  batch.writeBigInt64BE(BigInt(maxTimeMs), BATCH.maxTimeAt);
  // The producer's ID, its epoch and the sequence number are -1, but a control batch must have a producer.
  batch.fill(255, isControl ? BATCH.sequenceAt : BATCH.producerIdAt, BATCH.countAt);
  batch.writeInt32BE(count, BATCH.countAt);
  batch.writeUInt32BE(crc32c(batch, BATCH.attributesAt, batch.length), BATCH.crcAt);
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
