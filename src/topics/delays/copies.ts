/*
 * The two stored forms of a delayed record (ADR 55).
 *
 * The *original* is the record as it was appended, with the header `proglog-not-before`. Readers get it, and consumer
 * groups skip it. When it is due, the leader appends a *copy*. Consumer groups get that, and readers skip it. A copy is
 * a valid `proglog.v1.Record` that has nothing but one header:
 *
 *     name   proglog-copy
 *     value  [offset of the original: varint][the original][header proglog-original-offset, in decimal digits]
 *            [field ORIGINAL_TIME_TAG, unless it would exceed COPY_OVERHEAD_BYTES]
 *
 * So it has no key, and neither reads by key nor conditions on keys can find it. What follows the varint is the record
 * that consumer groups deliver. No append can set a header that begins with `proglog-`.
 *
 * A *cancellation* is a copy whose value ends after the varint. Neither readers nor consumer groups get it. It is in the
 * log so that a restore, or the recovery from a lost checkpoint, does not make the original wait again.
 *
 * A *new time* is hidden in the same way and is in the log for the same reason, but leaves the original waiting. It exists
 * from feature level 18:
 *
 *     name   proglog-time
 *     value  [offset of the original: varint][due time in milliseconds since 1970: varint]
 *
 * A *kept copy* is hidden too, and stands for a job that retention has passed (`kept-jobs.ts`). That job may itself be
 * a copy. It exists from feature level 26:
 *
 *     name   proglog-kept
 *     value  [offset of the job: varint][distance from the previous job of its run, or 0: varint]
 *            [append time of the job: varint][the job's stored record]
 */
import {
  ByteWriter,
  encodeText,
  type RecordSpans,
  readVarint,
  VARINT_BYTES_MAX,
  type Varint,
  varintSize,
} from "../../base/bytes.ts";
import { ORIGINAL_TIME_TAG } from "../../base/job-identity.ts";
import { HEADER_NAME_TAG, HEADER_VALUE_TAG, RECORD_HEADERS_TAG } from "../../gen/fields.ts";
import { DUE_MS_MAX } from "../records/append-times.ts";
import type { StoredRecord } from "../records/reads.ts";
import { headerOf } from "../records/record.ts";
import { COPY_OVERHEAD_BYTES, NOT_BEFORE_HEADER } from "../records/server-headers.ts";

const NOT_BEFORE_NAME = encodeText(NOT_BEFORE_HEADER);
const COPY_NAME = "proglog-copy";
const ORIGINAL_OFFSET_NAME = "proglog-original-offset";

/** The bytes of a copy's header up to the length of its value. */
const COPY_PREFIX = prefixOf(COPY_NAME);
/** These have the same length. */
const TIME_PREFIX = prefixOf("proglog-time");
const KEPT_PREFIX = prefixOf("proglog-kept");

/** The most bytes by which a kept copy exceeds its job's record. */
export const KEPT_OVERHEAD_BYTES = 1 + KEPT_PREFIX.length + 5 * VARINT_BYTES_MAX;

function prefixOf(name: string): Uint8Array {
  return new ByteWriter().u8(HEADER_NAME_TAG).text(name).u8(HEADER_VALUE_TAG).finish();
}

function hasPrefix(bytes: Uint8Array, start: number, prefix: Uint8Array): boolean {
  for (let at = 0; at < prefix.length; at += 1) if (bytes[start + at] !== prefix[at]) return false;
  return true;
}

const DIGIT_ZERO = 48;

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };
const offsetHeader = new ByteWriter();

/** Returns when the record in [start, end) is due, in microseconds since 1970, or undefined if it is not an original. */
export function notBeforeOf(bytes: Uint8Array, start: number, end: number): number | undefined {
  const digits = headerOf(bytes, NOT_BEFORE_NAME, start, end);
  if (digits === undefined) return undefined;
  let timeUs = 0;
  for (const digit of digits) timeUs = timeUs * 10 + (digit - DIGIT_ZERO);
  // A restore can bring any bytes.
  return Number.isSafeInteger(timeUs) && timeUs >= 0 ? timeUs : 0;
}

/** What {@link findCopy} has found. The caller keeps and reuses it. */
export interface FoundCopy {
  originalOffset: number;
  /** The record for consumer groups begins here, and ends with the copy. In a cancellation it is empty. */
  start: number;
  /** It is set only for a new time, whose record is empty too. */
  dueMs?: number | undefined;
}

/** Returns where the header begins if the record in [start, end) has nothing else, and otherwise -1. */
function soleHeaderOf(bytes: Uint8Array, start: number, end: number): number {
  if (bytes[start] !== RECORD_HEADERS_TAG) return -1;
  readVarint(bytes, start + 1, varint);
  const isSole = varint.next + varint.value === end && varint.value >= COPY_PREFIX.length;
  return isSole ? varint.next : -1;
}

/** Reads the number with which the header's value begins into `varint`. @returns false if the value is malformed */
function readFirstNumber(bytes: Uint8Array, header: number, end: number): boolean {
  readVarint(bytes, header + COPY_PREFIX.length, varint);
  return varint.next >= 0 && varint.next + varint.value === end && readNextNumber(bytes, end);
}

function readNextNumber(bytes: Uint8Array, end: number): boolean {
  readVarint(bytes, varint.next, varint);
  return varint.next >= 0 && varint.next <= end;
}

/** @returns false if the record in [start, end) is not a copy, or is a kept one */
export function findCopy(bytes: Uint8Array, start: number, end: number, found: FoundCopy): boolean {
  const header = soleHeaderOf(bytes, start, end);
  if (header < 0) return false;
  const isTime = !hasPrefix(bytes, header, COPY_PREFIX);
  if (isTime && !hasPrefix(bytes, header, TIME_PREFIX)) return false;
  if (!readFirstNumber(bytes, header, end)) return false;
  found.originalOffset = varint.value;
  if (isTime) readVarint(bytes, varint.next, varint);
  found.dueMs = isTime ? Math.min(varint.value, DUE_MS_MAX) : undefined;
  found.start = varint.next;
  return !isTime || varint.next === end;
}

/** What {@link findKept} has found. The caller keeps and reuses it. */
export interface FoundKept {
  jobOffset: number;
  /** See the format. */
  distance: number;
  appendTimeUs: number;
  /** The job's record begins here, and ends with the copy. */
  start: number;
}

/** @returns false if the record in [start, end) is not a kept copy */
export function findKept(bytes: Uint8Array, start: number, end: number, found: FoundKept): boolean {
  const header = soleHeaderOf(bytes, start, end);
  if (header < 0 || !hasPrefix(bytes, header, KEPT_PREFIX)) return false;
  if (!readFirstNumber(bytes, header, end)) return false;
  found.jobOffset = varint.value;
  if (!readNextNumber(bytes, end)) return false;
  found.distance = varint.value;
  if (!readNextNumber(bytes, end)) return false;
  found.appendTimeUs = varint.value;
  found.start = varint.next;
  return true;
}

const lastFound: FoundCopy = { originalOffset: 0, start: 0 };
const lastKept: FoundKept = { jobOffset: 0, distance: 0, appendTimeUs: 0, start: 0 };

export function isKeptCopy(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return findKept(bytes, start, end, lastKept);
}

/** As {@link findCopy}, for kept copies too. Their original is the record that the job's producer has appended. */
export function findAnyCopy(
  bytes: Uint8Array,
  start: number,
  end: number,
  found: FoundCopy,
): boolean {
  if (!findKept(bytes, start, end, lastKept)) return findCopy(bytes, start, end, found);
  if (findCopy(bytes, lastKept.start, end, found)) return true;
  found.originalOffset = lastKept.jobOffset;
  found.start = lastKept.start;
  found.dueMs = undefined;
  return true;
}

/** Whether the record in [start, end) is a copy of any kind, which readers skip. */
export function isCopy(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return findAnyCopy(bytes, start, end, lastFound);
}

/** Whether the record in [start, end) is an original or a copy. */
export function isDelayed(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return isCopy(bytes, start, end) || notBeforeOf(bytes, start, end) !== undefined;
}

export function hasDelayed({ bytes, starts, ends, count }: RecordSpans): boolean {
  for (let at = 0; at < count; at += 1) if (isDelayed(bytes, starts[at], ends[at])) return true;
  return false;
}

export function hasCancellation({ bytes, starts, ends, count }: RecordSpans): boolean {
  const found: FoundCopy = { originalOffset: 0, start: 0 };
  for (let at = 0; at < count; at += 1) {
    const [start = 0, end = 0] = [starts[at], ends[at]];
    if (findCopy(bytes, start, end, found) && found.start === end) return true;
  }
  return false;
}

export function hasNewTime({ bytes, starts, ends, count }: RecordSpans): boolean {
  for (let at = 0; at < count; at += 1) {
    if (isCopy(bytes, starts[at], ends[at]) && lastFound.dueMs !== undefined) return true;
  }
  return false;
}

/** Returns the record that gives the original at `offset` a new time. */
export function newTimeOf(offset: number, dueMs: number): Uint8Array {
  return markOf(TIME_PREFIX, new ByteWriter().varint(offset).varint(dueMs));
}

/** Returns the cancellation of the original at `offset`. */
export function cancellationOf(offset: number): Uint8Array {
  return markOf(COPY_PREFIX, new ByteWriter().varint(offset));
}

/** Returns the kept copy of a job. */
export function keptCopyOf(job: StoredRecord, distance: number): Uint8Array {
  const value = new ByteWriter(job.bytes.length + KEPT_OVERHEAD_BYTES);
  value.varint(job.offset).varint(distance).varint(job.appendTimeUs).raw(job.bytes);
  return markOf(KEPT_PREFIX, value);
}

function markOf(prefix: Uint8Array, value: ByteWriter): Uint8Array {
  const header = new ByteWriter().raw(prefix).sized(value.bytes);
  return new ByteWriter().u8(RECORD_HEADERS_TAG).sized(header.bytes).finish();
}

/** Returns the copy of the original at `offset`, in new memory. */
export function copyOf(original: Uint8Array, offset: number, appendTimeUs?: number): Uint8Array {
  offsetHeader.reset().u8(HEADER_NAME_TAG).text(ORIGINAL_OFFSET_NAME);
  offsetHeader.u8(HEADER_VALUE_TAG).text(`${offset}`);
  const timeBytes = appendTimeUs === undefined ? 0 : 1 + varintSize(appendTimeUs);
  const valueBytes = varintSize(offset) + original.length + 2 + offsetHeader.size + timeBytes;
  const headerBytes = COPY_PREFIX.length + varintSize(valueBytes) + valueBytes;
  const overheadBytes = 1 + varintSize(headerBytes) + headerBytes - original.length;
  // The append has reserved no more, which is too little only at offsets of 11 or more digits.
  if (timeBytes > 0 && overheadBytes > COPY_OVERHEAD_BYTES) return copyOf(original, offset);
  const copy = new ByteWriter(original.length + COPY_OVERHEAD_BYTES + VARINT_BYTES_MAX);
  copy.u8(RECORD_HEADERS_TAG).varint(headerBytes);
  copy.raw(COPY_PREFIX).varint(valueBytes).varint(offset).raw(original);
  copy.u8(RECORD_HEADERS_TAG).sized(offsetHeader.bytes);
  if (appendTimeUs !== undefined) copy.u8(ORIGINAL_TIME_TAG).varint(appendTimeUs);
  return copy.bytes;
}
