// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import { BufferPool } from "../../base/buffer-pool.ts";
import { ByteWriter, varintSize, writeVarint } from "../../base/bytes.ts";
import { MIB } from "../../base/units.ts";
import {
  CONSUME_RESPONSE_AT_END_NUMBER,
  CONSUME_RESPONSE_CLEAN_OFFSET_TAG,
  CONSUME_RESPONSE_CURSOR_NUMBER,
  CONSUME_RESPONSE_FILTERED_BY_PREFIX_TAG,
  CONSUME_RESPONSE_FILTERED_TAG,
  CONSUME_RESPONSE_HIGH_WATERMARK_TAG,
  CONSUME_RESPONSE_PARTITION_TAG,
  CONSUME_RESPONSE_RECORDS_TAG,
  CONSUME_RESPONSE_RESUME_OFFSET_TAG,
  CONSUME_RESPONSE_SPLIT_OFFSET_NUMBER,
  CONSUME_RESPONSE_START_CURSOR_NUMBER,
  CONSUME_RESPONSE_TOPIC_ID_TAG,
  CONSUME_STREAM_RESPONSE_HEARTBEAT_INTERVAL_TAG,
  CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG,
  CONSUMED_RECORD_OFFSET_TAG,
  CONSUMED_RECORD_PARTITION_TAG,
  CONSUMED_RECORD_RECORD_TAG,
  DUPLICATE_RECORD_INDEX_TAG,
  DUPLICATE_RECORD_OFFSET_TAG,
  DURATION_NANOS_TAG,
  DURATION_SECONDS_TAG,
  GET_LATEST_RESPONSE_PARTITION_TAG,
  GET_LATEST_RESPONSE_READ_OFFSET_TAG,
  GET_LATEST_RESPONSE_RESULTS_TAG,
  GET_LATEST_RESPONSE_TOPIC_ID_TAG,
  PRODUCE_RESPONSE_APPEND_TIME_UNIX_US_TAG,
  PRODUCE_RESPONSE_DUPLICATE_RECORDS_TAG,
  PRODUCE_RESPONSE_DUPLICATE_TAG,
  PRODUCE_RESPONSE_DURABILITY_TAG,
  PRODUCE_RESPONSE_FIRST_OFFSET_TAG,
  PRODUCE_RESPONSE_HAS_LIMITED_GROUP_TAG,
  PRODUCE_RESPONSE_LAST_OFFSET_TAG,
  PRODUCE_RESPONSE_PARTITION_TAG,
  PRODUCE_RESPONSE_RECORDS_TAG,
  PRODUCE_STREAM_RESPONSE_ACKNOWLEDGEMENTS_TAG,
  PRODUCED_RECORD_OFFSET_TAG,
  PRODUCED_RECORD_PARTITION_TAG,
} from "../../gen/fields.ts";
import { Durability } from "../../gen/proglog/v1/record_pb.ts";
import { copyBytes, partOf } from "../../platform/copy-bytes.ts";
import { CONSUME_BYTES_MAX, CONSUME_JSON_BYTES_MAX } from "../../service/limits.ts";
import type { LatestResult } from "../../service/log/latest.ts";
import type { Produced } from "../../service/log/produced.ts";
import {
  type Measure,
  type MeasuredRun,
  PARTITION_FIELD_BYTES,
  type RecordSlice,
} from "../../service/log/slices.ts";
import type { RecordRun } from "../../topics/records/reads.ts";
import { findRecordFault, headerCountOf } from "../../topics/records/record.ts";
import type { Acknowledgement } from "../../topics/topics.ts";
import type { Call } from "../calls/call.ts";
import {
  bytesOf,
  ENVELOPE_HEADER_BYTES,
  EnvelopedBytes,
  encodedOf,
  LARGE_PART_BYTES,
  writeHeader,
} from "../calls/envelope.ts";
import { toDuration } from "../fields.ts";
import { checkShown } from "../json/json-records.ts";
import type { Encoded } from "../method.ts";
import { writeVarintField } from "../protobuf.ts";

/*
 * Encodes the responses of appends and reads. A field in brackets is omitted when its value is 0, and
 * `partition` when the topic is not partitioned.
 *
 *     ProduceResponse        [first_offset] [last_offset] [append_time_unix_us] [durability] [duplicate] partition
 *                            [has_limited_group], then [index] [offset] for each duplicate record
 *     ProduceStreamResponse  a ProduceResponse for each batch
 *     ConsumedRecord         [offset] [append_time_unix_us] record, and partition in a slice of several
 *     ConsumeResponse        a ConsumedRecord for each record, then
 *                            [resume_offset] [high_watermark] [topic_id] [filtered] [clean_offset] partition
 *                            [filtered_by_prefix] [cursor] [at_end] [start_cursor]
 *     ConsumeStreamResponse  the fields of ConsumeResponse, with the same tags, then [heartbeat_interval]
 */

const PARTITION_BYTES_MAX = 3;

/** Three fields of 53 bits, three small ones and the partition. Below 128, so that its length is one byte. */
const RESPONSE_BYTES_MAX = 3 * 9 + 3 * 2 + PARTITION_BYTES_MAX;

const DURABILITIES = {
  "not-synced": Durability.NOT_SYNCED,
  "synced-one": Durability.SYNCED_ONE,
  "synced-quorum": Durability.SYNCED_QUORUM,
} as const satisfies Record<Acknowledgement["durability"], Durability>;

/** Responses are written here until their length is known. */
const scratch = new Uint8Array(ENVELOPE_HEADER_BYTES + RESPONSE_BYTES_MAX);

export function encodeProduceResponse(acknowledgement: Produced): Encoded {
  if ((acknowledgement.duplicates ?? acknowledgement.records) !== undefined)
    return encodedOf(encodeLong(acknowledgement));
  const end = writeResponse(scratch, ENVELOPE_HEADER_BYTES, acknowledgement);
  writeHeader(scratch, 0, 0, end - ENVELOPE_HEADER_BYTES);
  return new EnvelopedBytes(scratch.slice(0, end));
}

export function encodeProduceStreamResponse(acknowledgements: readonly Acknowledgement[]): Encoded {
  if (acknowledgements.some(({ duplicates }) => duplicates !== undefined)) {
    const message = new ByteWriter();
    for (const acknowledgement of acknowledgements) {
      message.u8(PRODUCE_STREAM_RESPONSE_ACKNOWLEDGEMENTS_TAG).sized(encodeLong(acknowledgement));
    }
    return encodedOf(message.bytes);
  }
  const bytes = new Uint8Array(acknowledgements.length * (2 + RESPONSE_BYTES_MAX));
  let at = 0;
  for (const acknowledgement of acknowledgements) {
    const end = writeResponse(bytes, at + 2, acknowledgement);
    bytes[at] = PRODUCE_STREAM_RESPONSE_ACKNOWLEDGEMENTS_TAG;
    bytes[at + 1] = end - at - 2;
    at = end;
  }
  return encodedOf(bytes.subarray(0, at));
}

/** A ProduceResponse of any length, with its duplicate records and the position of each record. */
function encodeLong(answer: Produced): Uint8Array {
  const message = new ByteWriter().raw(scratch.subarray(0, writeResponse(scratch, 0, answer)));
  for (const { index, offset } of answer.duplicates ?? []) {
    const middle = writeVarintField(scratch, 0, DUPLICATE_RECORD_INDEX_TAG, index);
    const end = writeVarintField(scratch, middle, DUPLICATE_RECORD_OFFSET_TAG, offset);
    message.u8(PRODUCE_RESPONSE_DUPLICATE_RECORDS_TAG).sized(scratch.subarray(0, end));
  }
  for (const { offset, partition = 0 } of answer.records ?? []) {
    message.u8(PRODUCE_RESPONSE_RECORDS_TAG).varint(2 + varintSize(partition) + varintSize(offset));
    message.u8(PRODUCED_RECORD_PARTITION_TAG).varint(partition);
    message.u8(PRODUCED_RECORD_OFFSET_TAG).varint(offset);
  }
  return message.bytes;
}

/** @returns the place after it */
function writeResponse(target: Uint8Array, start: number, answer: Acknowledgement): number {
  let at = writeVarintField(target, start, PRODUCE_RESPONSE_FIRST_OFFSET_TAG, answer.firstOffset);
  at = writeVarintField(target, at, PRODUCE_RESPONSE_LAST_OFFSET_TAG, answer.lastOffset);
  at = writeVarintField(target, at, PRODUCE_RESPONSE_APPEND_TIME_UNIX_US_TAG, answer.appendTimeUs);
  at = writeVarintField(
    target,
    at,
    PRODUCE_RESPONSE_DURABILITY_TAG,
    DURABILITIES[answer.durability],
  );
  at = writeVarintField(target, at, PRODUCE_RESPONSE_DUPLICATE_TAG, answer.duplicate ? 1 : 0);
  at = writePartition(target, at, PRODUCE_RESPONSE_PARTITION_TAG, answer.partition);
  const limited = answer.hasLimitedGroup ? 1 : 0;
  return writeVarintField(target, at, PRODUCE_RESPONSE_HAS_LIMITED_GROUP_TAG, limited);
}

function writePartition(target: Uint8Array, at: number, tag: number, partition?: number): number {
  if (partition === undefined) return at;
  target[at] = tag;
  return writeVarint(target, at + 1, partition);
}

/** The fields after the records are at most six numbers of 53 bits, the interval's tag and size, two flags and the partition. */
const REST_BYTES_MAX = 6 * 9 + 2 + 2 * 2 + PARTITION_BYTES_MAX;

/** The tags of these fields have two bytes. */
const CURSOR_TAG = (CONSUME_RESPONSE_CURSOR_NUMBER << 3) | 2;
const AT_END_TAG = CONSUME_RESPONSE_AT_END_NUMBER << 3;
const START_CURSOR_TAG = (CONSUME_RESPONSE_START_CURSOR_NUMBER << 3) | 2;
const SPLIT_OFFSET_TAG = CONSUME_RESPONSE_SPLIT_OFFSET_NUMBER << 3;
/** Their tags, the flag, the lengths of the two cursors, and the offset. */
const CURSOR_FIELDS_BYTES_MAX = 4 * 2 + 1 + 2 * 3 + 8;

/** The most bytes that {@link writeRest} writes. */
function restBytesOf({ cursor = "", startCursor = "" }: RecordSlice): number {
  return REST_BYTES_MAX + CURSOR_FIELDS_BYTES_MAX + cursor.length + startCursor.length;
}

/** Fields that only some responses have. */
export interface ResponseExtras {
  readonly topicId?: number;
  readonly partition?: number | undefined;
  readonly heartbeatMs?: number;
  /** Confirms that the selection of the request was applied. */
  readonly isFiltered?: boolean;
  /** Confirms that its key was taken as a prefix. */
  readonly isPrefix?: boolean | undefined;
  /** See `DeletionWatch`. */
  readonly cleanOffset?: number;
  readonly splitOffset?: number | undefined;
}

/** A ConsumeResponse, or a ConsumeStreamResponse: one buffer, envelope included. */
export function encodeConsumeResponse(slice: RecordSlice, extras: ResponseExtras): Encoded {
  const own = ownRunOf(slice);
  const size = own ? 0 : ENVELOPE_HEADER_BYTES + roomFor(slice.runs) + restBytesOf(slice);
  const pooled = slice.runs[0]?.partition === undefined ? undefined : MERGED_BUFFERS.take(size);
  const bytes = own?.run.bytes ?? pooled?.bytes ?? new Uint8Array(size);
  let at = ENVELOPE_HEADER_BYTES;
  // Nothing is copied that does not move. The records in the buffer are lost.
  if (own !== undefined) at = moveBodies(bytes, at, own, 0);
  else for (const run of slice.runs) at = writeConsumed(bytes, at, run);
  at = writeRest(bytes, at, slice, extras);
  writeHeader(bytes, 0, 0, at - ENVELOPE_HEADER_BYTES);
  const enveloped = bytes.subarray(0, at);
  const message = {
    parts: [enveloped.subarray(ENVELOPE_HEADER_BYTES)],
    byteLength: at - ENVELOPE_HEADER_BYTES,
    enveloped,
    isCompact: bytes.buffer.byteLength < LARGE_PART_BYTES,
  };
  if (own !== undefined) return { ...message, onSent: own.run.giveBack };
  for (const { run } of slice.runs) run.giveBack?.();
  return pooled ? { ...message, onSent: () => pooled.release() } : message;
}

/** `LatestRecord.record` has the same tag as `ConsumeResponse.records`, which {@link writeConsumed} writes. */
export function encodeLatestResponse(result: LatestResult): Encoded {
  const { partition, readOffset, slices, topicId } = result;
  let end = writeVarintField(scratch, 0, GET_LATEST_RESPONSE_READ_OFFSET_TAG, readOffset);
  end = writeVarintField(scratch, end, GET_LATEST_RESPONSE_TOPIC_ID_TAG, topicId);
  end = writePartition(scratch, end, GET_LATEST_RESPONSE_PARTITION_TAG, partition);
  const records = slices.map(({ runs }) => runs[0] && measuredAlone(runs[0].run));
  let byteLength = end;
  for (const record of records) {
    const size = record?.measure.byteLength ?? 0;
    byteLength += 1 + varintSize(size) + size;
  }
  const bytes = new Uint8Array(ENVELOPE_HEADER_BYTES + byteLength);
  writeHeader(bytes, 0, 0, byteLength);
  let at = ENVELOPE_HEADER_BYTES;
  for (const record of records) {
    bytes[at] = GET_LATEST_RESPONSE_RESULTS_TAG;
    at = writeVarint(bytes, at + 1, record?.measure.byteLength ?? 0);
    if (record !== undefined) at = writeConsumed(bytes, at, record);
  }
  copyBytes(scratch, 0, end, bytes, at);
  return new EnvelopedBytes(bytes);
}

/** A message that has these records with the tag of `ConsumeResponse.records`, and then the fields `rest`. */
export function encodeWithRecords(runs: readonly MeasuredRun[], rest: Uint8Array): Encoded {
  const room = new Uint8Array(ENVELOPE_HEADER_BYTES + roomFor(runs) + rest.length);
  let at = ENVELOPE_HEADER_BYTES;
  for (const run of runs) at = writeConsumed(room, at, run);
  room.set(rest, at);
  at += rest.length;
  writeHeader(room, 0, 0, at - ENVELOPE_HEADER_BYTES);
  return new EnvelopedBytes(partOf(room, 0, at));
}

/** The first record of a run, with its exact size: that of a slice for JSON is an estimate. It needs no more room than that. */
function measuredAlone(run: RecordRun): MeasuredRun {
  return { run, measure: measureConsumed(run, 0) };
}

/** For the responses that merge partitions, which cannot be made in the buffer of one read. */
const MERGED_BUFFERS = new BufferPool(2 * MIB, false);

/** The run, if the response can be made in its buffer, as for nearly all that were read from disk. */
function ownRunOf(slice: RecordSlice): MeasuredRun | undefined {
  const { runs, byteLength } = slice;
  const [first] = runs;
  if (first?.run.isOwn !== true || runs.length > 1 || first.partition !== undefined)
    return undefined;
  const isBehind = ENVELOPE_HEADER_BYTES + first.measure.shiftMax <= 0;
  const hasRoom = ENVELOPE_HEADER_BYTES + byteLength + restBytesOf(slice) <= first.run.bytes.length;
  return isBehind && hasRoom ? first : undefined;
}

/** Bytes in which the runs can be written one after the other. */
function roomFor(runs: readonly MeasuredRun[]): number {
  let start = 0;
  let room = 0;
  for (const run of runs) {
    room = Math.max(room, start + bufferBytesFor(run));
    start += run.measure.byteLength + partitionBytesOf(run);
  }
  return room;
}

/**
 * Responses for records in memory, which many readers get: each run is measured and encoded once. For slices that are
 * whole runs.
 */
export class SharedResponses {
  readonly #known = new WeakMap<RecordRun, SharedResponse>();

  /** As `SliceLimits.measure`, of the whole run. */
  readonly measure = (run: RecordRun): Measure =>
    run.isOwn === true ? measureConsumed(run, Number.POSITIVE_INFINITY) : this.#of(run).measure;

  /**
   * All responses for a run have its records in the same memory, because the budget counts them once. Readers that are
   * woken together also see the same end of the topic, and get the same object.
   */
  encode(slice: RecordSlice, extras?: ResponseExtras): Encoded {
    const [first] = slice.runs;
    if (first === undefined || first.run.isOwn === true)
      return encodeConsumeResponse(slice, extras ?? {});
    const shared = this.#of(first.run);
    const { cursor, highWatermark, isAtEnd } = slice;
    shared.first ??= { answer: encodeConsumeResponse(slice, {}), cursor, highWatermark, isAtEnd };
    const made = shared.first;
    const { answer } = made;
    const isSame = highWatermark === made.highWatermark && isAtEnd === made.isAtEnd;
    if (extras === undefined && isSame && cursor === made.cursor) return answer;
    const records = bytesOf(answer).subarray(0, shared.measure.byteLength);
    const rest = new Uint8Array(restBytesOf(slice));
    const restBytes = writeRest(rest, 0, slice, extras ?? {});
    return {
      parts: [records, rest.slice(0, restBytes)],
      byteLength: records.length + restBytes,
      heldBytes: records.length < LARGE_PART_BYTES ? 0 : records.length,
    };
  }

  #of(run: RecordRun): SharedResponse {
    let shared = this.#known.get(run);
    if (shared === undefined) {
      shared = { measure: measureConsumed(run, Number.POSITIVE_INFINITY), first: undefined };
      this.#known.set(run, shared);
    }
    return shared;
  }
}

interface SharedResponse {
  readonly measure: Measure;
  /** The response that was made first. */
  first:
    | (Pick<RecordSlice, "cursor" | "highWatermark" | "isAtEnd"> & { readonly answer: Encoded })
    | undefined;
}

/** @returns the place after it */
function writeRest(
  target: Uint8Array,
  start: number,
  slice: RecordSlice,
  extras: ResponseExtras,
): number {
  const { topicId = 0, heartbeatMs, isFiltered, isPrefix, cleanOffset = 0, partition } = extras;
  let at = writeVarintField(target, start, CONSUME_RESPONSE_RESUME_OFFSET_TAG, slice.resumeOffset);
  at = writeVarintField(target, at, CONSUME_RESPONSE_HIGH_WATERMARK_TAG, slice.highWatermark);
  at = writeVarintField(target, at, CONSUME_RESPONSE_TOPIC_ID_TAG, topicId);
  at = writeVarintField(target, at, CONSUME_RESPONSE_FILTERED_TAG, isFiltered ? 1 : 0);
  at = writeVarintField(target, at, CONSUME_RESPONSE_CLEAN_OFFSET_TAG, cleanOffset);
  at = writePartition(target, at, CONSUME_RESPONSE_PARTITION_TAG, partition);
  at = writeVarintField(target, at, CONSUME_RESPONSE_FILTERED_BY_PREFIX_TAG, isPrefix ? 1 : 0);
  at = writeCursor(target, at, CURSOR_TAG, slice.cursor);
  if (slice.isAtEnd === true) at = writeVarint(target, writeVarint(target, at, AT_END_TAG), 1);
  at = writeCursor(target, at, START_CURSOR_TAG, slice.startCursor);
  if (extras.splitOffset)
    at = writeVarint(target, writeVarint(target, at, SPLIT_OFFSET_TAG), extras.splitOffset);
  if (heartbeatMs === undefined) return at;
  const { seconds, nanos } = toDuration(heartbeatMs);
  const content = at + 2;
  let end = writeVarintField(target, content, DURATION_SECONDS_TAG, Number(seconds));
  end = writeVarintField(target, end, DURATION_NANOS_TAG, nanos);
  target[at] = CONSUME_STREAM_RESPONSE_HEARTBEAT_INTERVAL_TAG;
  target[at + 1] = end - content;
  return end;
}

/** A cursor is ASCII. @returns the place after it */
function writeCursor(target: Uint8Array, start: number, tag: number, cursor = ""): number {
  if (cursor === "") return start;
  const at = writeVarint(target, writeVarint(target, start, tag), cursor.length);
  for (let place = 0; place < cursor.length; place += 1)
    target[at + place] = cursor.charCodeAt(place);
  return at + cursor.length;
}

/** A tag, and a varint of 8 bytes: the longest there is. */
const TIME_BYTES = 9;

/**
 * Measures as many records, `countMax` at most, as fit into `bytesMax` bytes of a response. One record is measured
 * whatever its size.
 */
export function measureConsumed(
  run: RecordRun,
  bytesMax: number,
  countMax: number = run.count,
): Measure {
  const { starts, ends, offsets, appendTimesUs } = run;
  let offsetSize = 1;
  let offsetLimit = 128;
  let timeUs = 0;
  let timeBytes = 0;
  let byteLength = 0;
  let shiftMax = Number.NEGATIVE_INFINITY;
  let count = 0;
  for (; count < countMax; count += 1) {
    const offset = offsets[count]!;
    for (; offset >= offsetLimit; offsetLimit *= 128) offsetSize += 1;
    if (appendTimesUs[count] !== timeUs) {
      timeUs = appendTimesUs[count]!;
      timeBytes = timeUs === 0 ? 0 : 1 + varintSize(timeUs);
    }
    const start = starts[count]!;
    const length = ends[count]! - start;
    const size = (offset === 0 ? 0 : 1 + offsetSize) + timeBytes + 1 + varintSize(length) + length;
    const end = byteLength + 1 + varintSize(size) + size;
    if (end > bytesMax && count > 0) break;
    if (end - length - start > shiftMax) shiftMax = end - length - start;
    byteLength = end;
  }
  return { count, byteLength, shiftMax };
}

/** The records of a run as items of `ConsumeResponse.records`, in new memory. */
export function encodeConsumed(run: MeasuredRun): Uint8Array {
  const bytes = new Uint8Array(bufferBytesFor(run));
  return partOf(bytes, 0, writeConsumed(bytes, 0, run));
}

/** Bytes of the buffer that {@link writeConsumed} needs: the length of the records in the response, or a bit more. */
export function bufferBytesFor(measured: MeasuredRun): number {
  const { count, byteLength, shiftMax } = measured.measure;
  if (count === 0) return 0;
  const bytes = Math.max(byteLength, shiftMax + measured.run.ends[count - 1]!);
  return bytes + partitionBytesOf(measured);
}

function partitionBytesOf({ partition, measure }: MeasuredRun): number {
  return partition === undefined ? 0 : measure.count * PARTITION_FIELD_BYTES;
}

/**
 * Writes what was measured at `start` of `target`, which must have room for
 * {@link bufferBytesFor} there.
 *
 * The stored bytes are copied in one piece to the end of that room, and each body is
 * then moved to its place: inside a buffer that costs a third of a copy between two,
 * since no view is made for it. The room is so large that what is written never
 * reaches what is still to be moved.
 *
 * @returns the place after it
 */
export function writeConsumed(target: Uint8Array, start: number, measured: MeasuredRun): number {
  const { run, measure } = measured;
  if (measure.count === 0) return start;
  const from = run.starts[0]!;
  const to = run.ends[measure.count - 1]!;
  const shift = start + bufferBytesFor(measured) - to;
  copyBytes(run.bytes, from, to, target, from + shift);
  return moveBodies(target, start, measured, shift);
}

/** Bodies are in `target`, `shift` bytes further than `run` says, and none before its place. */
function moveBodies(
  target: Uint8Array,
  start: number,
  { run, measure, partition }: MeasuredRun,
  shift: number,
): number {
  const { starts, ends, offsets, appendTimesUs } = run;
  const { count } = measure;
  const partitionBytes = partition === undefined ? 0 : 1 + varintSize(partition);
  let offsetSize = 1;
  let offsetLimit = 128;
  let at = start;
  for (let index = 0; index < count; index += 1) {
    const offset = offsets[index]!;
    for (; offset >= offsetLimit; offsetLimit *= 128) offsetSize += 1;
    const timeUs = appendTimesUs[index]!;
    if (timeUs !== time.valueUs) time.set(timeUs);
    const bodyStart = starts[index]!;
    const length = ends[index]! - bodyStart;
    const offsetBytes = offset === 0 ? 0 : 1 + offsetSize;
    target[at] = CONSUME_RESPONSE_RECORDS_TAG;
    const size = offsetBytes + time.size + 1 + varintSize(length) + length + partitionBytes;
    at = writeVarint(target, at + 1, size);
    at = writeVarintField(target, at, CONSUMED_RECORD_OFFSET_TAG, offset);
    at = time.write(target, at);
    target[at] = CONSUMED_RECORD_RECORD_TAG;
    at = writeVarint(target, at + 1, length);
    target.copyWithin(at, bodyStart + shift, bodyStart + shift + length);
    at += length;
    if (partitionBytes > 0)
      at = writePartition(target, at, CONSUMED_RECORD_PARTITION_TAG, partition);
  }
  return at;
}

/** The append time as a field: records of one batch have the same, so it is made once for them. */
class TimeField {
  valueUs = 0;
  size = 0;
  readonly #bytes = new Uint8Array(TIME_BYTES);

  set(valueUs: number): void {
    this.valueUs = valueUs;
    this.size = writeVarintField(this.#bytes, 0, CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG, valueUs);
  }

  /** @returns the place after it */
  write(target: Uint8Array, at: number): number {
    const { size } = this;
    const bytes = this.#bytes;
    if (size !== TIME_BYTES) {
      for (let place = 0; place < size; place += 1) target[at + place] = bytes[place]!;
      return at + size;
    }
    // As all times since 1987. A DataView would cost a small response more than all of its records.
    target[at] = bytes[0]!;
    target[at + 1] = bytes[1]!;
    target[at + 2] = bytes[2]!;
    target[at + 3] = bytes[3]!;
    target[at + 4] = bytes[4]!;
    target[at + 5] = bytes[5]!;
    target[at + 6] = bytes[6]!;
    target[at + 7] = bytes[7]!;
    target[at + 8] = bytes[8]!;
    return at + size;
  }
}

/** Shared by all calls, which are synchronous. */
const time = new TimeField();

/**
 * How records are measured in the encoding of a response, and what all of one response may take by that measure, unless
 * there is only one.
 */
const BINARY_SIZES = { measure: measureConsumed, answerBytesMax: CONSUME_BYTES_MAX };
const JSON_SIZES = { measure: measureJson, answerBytesMax: CONSUME_JSON_BYTES_MAX };

export function sizesFor({ isJson }: Pick<Call, "isJson">) {
  return isJson ? JSON_SIZES : BINARY_SIZES;
}

/** Field names and quotes in JSON, of a record and of a header, about. More than the binary encoding has. */
const JSON_RECORD_BYTES = 160;
const JSON_HEADER_BYTES = 24;

/**
 * An upper estimate: the exact size would cost as much as the response.
 * @throws STORE_CORRUPT for a record that cannot be shown in JSON
 */
function measureJson(run: RecordRun, bytesMax: number): Measure {
  const { bytes, starts, ends, offsets } = run;
  let byteLength = 0;
  let count = 0;
  for (; count < run.count; count += 1) {
    const body = bytes.subarray(starts[count], ends[count]);
    const size = JSON_RECORD_BYTES + JSON_HEADER_BYTES * headerCountOf(body) + 2 * body.length;
    if (byteLength + size > bytesMax && count > 0) break;
    if (findRecordFault(body, 0, body.length) !== undefined) checkShown(offsets[count]!, body);
    byteLength += size;
  }
  return { ...measureConsumed(run, Number.POSITIVE_INFINITY, count), byteLength };
}
