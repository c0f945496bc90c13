// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { ByteWriter, bytesEqual, EMPTY_BYTES, varintSize, writeVarint } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import {
  HEADER_IS_NULL_NUMBER,
  HEADER_NAME_NUMBER,
  HEADER_NAME_TAG,
  HEADER_VALUE_NUMBER,
  HEADER_VALUE_TAG,
  RECORD_CLIENT_TIME_UNIX_US_NUMBER,
  RECORD_CLIENT_TIME_UNIX_US_TAG,
  RECORD_DELETION_CAUSE_NUMBER,
  RECORD_DELETION_NUMBER,
  RECORD_DELETION_TAG,
  RECORD_ERASES_NUMBER,
  RECORD_HEADERS_NUMBER,
  RECORD_HEADERS_TAG,
  RECORD_KEY_NUMBER,
  RECORD_KEY_TAG,
  RECORD_TTL_NUMBER,
  RECORD_VALUE_NUMBER,
  RECORD_VALUE_TAG,
} from "../../gen/fields.ts";
import {
  field,
  LENGTH_DELIMITED,
  readField,
  readTag,
  skipContent,
  VARINT,
  varintValue,
} from "../../storage/record-fields.ts";
import { CAUSE_EXPIRY, type DeletionCause, RECORD_DELETION_CAUSE_TAG } from "./deletion-cause.ts";
import { isClosedHeader } from "./stream-records.ts";
import { findTtlFault } from "./ttl.ts";

/**
 * `proglog.v1.Record` as bytes. Binary calls pass records from the client to the
 * disk and back without decoding them; what is checked here is what every decoder,
 * in any language, must be able to read later. Unknown fields are kept as they are,
 * unless their number is reserved.
 */

/** A tag is a varint of 32 bits. */
const TAG_BYTES_MAX = 5;
const FIELD_NUMBER_MAX = 2 ** 29 - 1;

/** Appends refuse these field numbers in records and headers, so that a later version can declare them (ADR 54). */
const RESERVED_NUMBER_MIN = 1_700;
const RESERVED_NUMBER_MAX = 1_799;

/** Header names with this prefix are reserved for the server. */
const RESERVED_HEADER_PREFIX = "proglog-";

/** The headers that the server adds, and that reads return. */
const SERVER_HEADER = /^proglog-(?:id|not-before|original-offset|writer)$/;

/** No spelling of their names is longer in UTF-8. */
const SERVER_HEADER_BYTES_MAX = 48;

/** The fault of a record that is valid once {@link dropServerHeaders} has been applied, unless it has another one. */
export const HAS_SERVER_HEADER = "it has a header or a field that only the server can set";

/**
 * What is wrong with the record in [start, end), a noun phrase; undefined when it is a whole,
 * well-formed `proglog.v1.Record`.
 *
 * Stricter than most decoders where these differ: fields of a known number must
 * have their wire type, nested lengths must end where their parent says, groups
 * are refused, also inside fields that this server does not know.
 */
export function findRecordFault(bytes: Uint8Array, start: number, end: number): string | undefined {
  // The most frequent record: a value of less than 128 bytes, and nothing else.
  if (
    bytes[start] === RECORD_VALUE_TAG &&
    bytes[start + 1] === end - start - 2 &&
    end - start < 130
  ) {
    return undefined;
  }
  return findFault(bytes, start, end, "record");
}

/** How often {@link findRecordFault} has met the fields `deletion` and `ttl`. If a count stays the same, the checked records lack that field. */
export const checked = { deletionCount: 0, ttlCount: 0 };

/**
 * The error for a batch with an invalid record. `recordNumber` counts from 0, and `fault` is from
 * {@link findRecordFault}.
 */
export function recordInvalid(recordNumber: number, fault: string): ProglogError {
  return new ProglogError(
    "RECORD_INVALID",
    `Cannot append record ${recordNumber}: ${fault}; expected a valid proglog.v1.Record`,
    { metadata: { recordNumber, fault } },
  );
}

/** The `value` of the valid record in [start, end). If there are several, every decoder takes the last one. */
export function valueOfRecord(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array {
  let valueStart = start;
  let valueEnd = start;
  for (let at = start; at >= 0 && at < end;) {
    at = readField(bytes, at, end);
    const { tag } = field;
    if (tag !== RECORD_VALUE_TAG || at < 0) continue;
    valueStart = field.start;
    valueEnd = at;
  }
  return bytes.subarray(valueStart, valueEnd);
}

/** A valid record without its value. */
export function withoutValue(bytes: Uint8Array): Uint8Array {
  const kept = new ByteWriter();
  let fieldStart = 0;
  eachField(bytes, (tag, _start, end) => {
    if (tag !== RECORD_VALUE_TAG) kept.raw(bytes.subarray(fieldStart, end));
    fieldStart = end;
  });
  return kept.bytes;
}

/** The fault of a tombstone that has a due time. */
export const DELAYED_TOMBSTONE =
  "a tombstone cannot be delayed; to delete a key later, append a record of that key with a ttl";

/** Whether a valid record is a tombstone. */
export function isTombstone(bytes: Uint8Array): boolean {
  let isSet = false;
  eachField(bytes, (tag, start, end) => {
    if (tag === RECORD_DELETION_TAG) isSet = varintValue(bytes, start, end) !== 0;
  });
  return isSet;
}

/** Whether a valid record has a key, even an empty one. Kafka's clients see any other as having a null key. */
export function hasKeyField(bytes: Uint8Array): boolean {
  let isFound = false;
  eachField(bytes, (tag) => {
    isFound ||= tag === RECORD_KEY_TAG;
  });
  return isFound;
}

export function headerCountOf(bytes: Uint8Array): number {
  let count = 0;
  eachField(bytes, (tag) => {
    if (tag === RECORD_HEADERS_TAG) count += 1;
  });
  return count;
}

/** Whether a valid record has a header with this name. */
export function hasHeader(bytes: Uint8Array, name: Uint8Array): boolean {
  let isFound = false;
  eachHeader(bytes, (own) => {
    isFound ||= bytesEqual(own, name);
  });
  return isFound;
}

/** The header `traceparent` of a valid record: the trace of its producer. */
export function traceparentOf(bytes: Uint8Array): string | undefined {
  let value: string | undefined;
  eachField(bytes, (tag, start, end) => {
    if (tag !== RECORD_HEADERS_TAG || value !== undefined) return;
    const header = bytes.subarray(start, end);
    let isTraceparent = false;
    eachField(header, (part, from, to) => {
      if (to - from > TRACEPARENT_BYTES_MAX) return;
      const text = String.fromCharCode(...header.subarray(from, to));
      if (part === HEADER_NAME_TAG) isTraceparent = text.toLowerCase() === "traceparent";
      else if (part === HEADER_VALUE_TAG && isTraceparent) value = text;
    });
  });
  return value;
}

/** The value of a header that the server has added to the valid record in [start, end). */
export function headerOf(
  bytes: Uint8Array,
  name: Uint8Array,
  start = 0,
  end = bytes.length,
): Uint8Array | undefined {
  for (let at = start; at >= 0 && at < end;) {
    at = readField(bytes, at, end);
    const { tag } = field;
    if (tag !== RECORD_HEADERS_TAG || at < 0) continue;
    const nameAt = field.start + 2;
    const valueAt = nameAt + name.length;
    if (valueAt >= at || bytes[nameAt - 2] !== HEADER_NAME_TAG) continue;
    if (bytes[nameAt - 1] !== name.length || bytes[valueAt] !== HEADER_VALUE_TAG) continue;
    let same = 0;
    while (same < name.length && bytes[nameAt + same] === name[same]) same += 1;
    if (same < name.length) continue;
    const valueEnd = skipContent(bytes, valueAt + 1, at, LENGTH_DELIMITED);
    if (valueEnd >= 0) return bytes.subarray(field.start, valueEnd);
  }
  return undefined;
}

/** False if no record in these bytes has a reserved header. One search costs much less than reading each record. */
export function mayHaveReservedHeaders({ buffer, byteOffset, length }: Uint8Array): boolean {
  return Buffer.from(buffer, byteOffset, length).includes(RESERVED_HEADER_PREFIX);
}

/** A stored record as its client sent it, without the headers that the server has added at its end. */
export function withoutServerHeaders(bytes: Uint8Array): Uint8Array {
  let length = bytes.length;
  eachHeader(bytes, (name, _value, fieldStart) => {
    if (startsWithReserved(name, 0, name.length)) length = Math.min(length, fieldStart);
  });
  return bytes.subarray(0, length);
}

/** Whether a reader that ignores letter case, also by the rules of Unicode, could take this for a header of the server. */
export function isServerHeader(name: string): boolean {
  // The lower case of "İ" is "i" with a combining dot.
  return SERVER_HEADER.test(name.toUpperCase().toLowerCase().replaceAll("i\u0307", "i"));
}

/** Copies records, which may be invalid, without the headers of the server and `deletion_cause`. All other bytes stay as they are. */
export function dropServerHeaders({ bytes, count, ...spans }: RecordSpans): RecordSpans {
  const kept = new ByteWriter((spans.ends[count - 1] ?? 0) - (spans.starts[0] ?? 0));
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  for (let at = 0; at < count; at += 1) {
    const record = bytes.subarray(spans.starts[at], spans.ends[at]);
    starts[at] = kept.size;
    let [keptFrom, fieldStart] = [0, 0];
    eachField(record, (tag, start, end) => {
      const isHeader = tag === RECORD_HEADERS_TAG && hasServerName(record.subarray(start, end));
      if (isHeader || tag === RECORD_DELETION_CAUSE_TAG) {
        kept.raw(record.subarray(keptFrom, fieldStart));
        keptFrom = end;
      }
      fieldStart = end;
    });
    ends[at] = kept.raw(record.subarray(keptFrom)).size;
  }
  return { bytes: kept.bytes, starts, ends, count };
}

/** A header can repeat its name, and readers differ in which one they take. */
function hasServerName(header: Uint8Array): boolean {
  let isFound = false;
  eachField(header, (tag, start, end) => {
    isFound ||= tag === HEADER_NAME_TAG && isServerName(header, start, end);
  });
  return isFound;
}

/** The bytes of the field with the client time in a valid record; 0 if it has none. */
export function clientTimeBytesOf(bytes: Uint8Array): number {
  let size = 0;
  eachField(bytes, (tag, start, end) => {
    if (tag === RECORD_CLIENT_TIME_UNIX_US_TAG) size = 1 + end - start;
  });
  return size;
}

function eachHeader(
  bytes: Uint8Array,
  visit: (name: Uint8Array, value: Uint8Array, fieldStart: number) => void,
): void {
  let previousEnd = 0;
  eachField(bytes, (tag, start, end) => {
    const fieldStart = previousEnd;
    previousEnd = end;
    if (tag !== RECORD_HEADERS_TAG) return;
    const header = bytes.subarray(start, end);
    let name: Uint8Array = EMPTY_BYTES;
    let value: Uint8Array = EMPTY_BYTES;
    eachField(header, (part, from, to) => {
      if (part === HEADER_NAME_TAG) name = header.subarray(from, to);
      else if (part === HEADER_VALUE_TAG) value = header.subarray(from, to);
    });
    visit(name, value, fieldStart);
  });
}

export function recordOfValue(value: Uint8Array): Uint8Array {
  if (value.length === 0) return value;
  const bytes = new Uint8Array(1 + varintSize(value.length) + value.length);
  bytes[0] = RECORD_VALUE_TAG;
  bytes.set(value, writeVarint(bytes, 1, value.length));
  return bytes;
}

/** The value of the header `proglog-writer` in the server's own records, in a topic that adds it. */
export const SERVER_WRITER = "proglog";

/** A record that the server itself appends. */
export interface RecordFields {
  readonly key?: Uint8Array;
  readonly value?: Uint8Array;
  /** The name of a header without a value. */
  readonly label?: string | undefined;
  readonly isTombstone?: boolean;
  /** For a tombstone. It needs feature level 26. */
  readonly cause?: DeletionCause | undefined;
}

/** Encodes records side by side. Empty fields are omitted, as protobuf libraries omit them. */
export function encodeRecords(records: readonly RecordFields[]): RecordSpans<Uint32Array> {
  const count = records.length;
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  const writer = new ByteWriter();
  for (const [at, { key, value, label, isTombstone: isDeletion, cause }] of records.entries()) {
    starts[at] = writer.size;
    if (key?.length) writer.u8(RECORD_KEY_TAG).sized(key);
    if (value?.length) writer.u8(RECORD_VALUE_TAG).sized(value);
    if (label !== undefined)
      writer
        .u8(RECORD_HEADERS_TAG)
        .sized(new ByteWriter().u8(HEADER_NAME_TAG).text(label).finish());
    if (isDeletion === true) writer.u8(RECORD_DELETION_TAG).u8(1);
    if (cause !== undefined) writer.varint(RECORD_DELETION_CAUSE_TAG).u8(cause);
    ends[at] = writer.size;
  }
  return { bytes: writer.finish(), starts, ends, count };
}

/** Later versions of the header may be longer than today's 55 characters. */
const TRACEPARENT_BYTES_MAX = 128;

function eachField(
  bytes: Uint8Array,
  visit: (tag: number, start: number, end: number) => void,
): void {
  for (let at = 0; at < bytes.length;) {
    at = readField(bytes, at, bytes.length);
    const { tag } = field;
    if (at < 0) return; // not a valid record: its reader reports the error
    visit(tag, field.start, at);
  }
}

/** What is wrong with the message in [start, end), a noun phrase; undefined when it is valid. */
function findFault(
  bytes: Uint8Array,
  start: number,
  end: number,
  kind: "record" | "header",
): string | undefined {
  let hasTtl = false;
  for (let at = start; at < end;) {
    const content = readTag(bytes, at, end);
    if (content < 0 || content - at > TAG_BYTES_MAX) return "it has a malformed field tag";
    const number = Math.floor(field.tag / 8);
    const wireType = field.tag % 8;
    if (number < 1 || number > FIELD_NUMBER_MAX) return "it has an invalid field number";
    const knownType = wireTypeOf(kind, number);
    if (knownType === undefined) {
      if (number >= RESERVED_NUMBER_MIN && number <= RESERVED_NUMBER_MAX) {
        return `field ${number} of a ${kind} is reserved for later versions of proglog`;
      }
    } else if (knownType !== wireType) {
      return `field ${number} of a ${kind} has the wrong wire type`;
    }
    at = skipContent(bytes, content, end, wireType);
    if (at < 0) return `field ${number} of a ${kind} is malformed or truncated`;
    let fault: string | undefined;
    if (kind === "record" && number === RECORD_HEADERS_NUMBER) {
      fault = findFault(bytes, field.start, at, "header");
    } else if (kind === "record" && number === RECORD_DELETION_NUMBER) {
      checked.deletionCount += 1;
    } else if (kind === "record" && number === RECORD_TTL_NUMBER) {
      checked.ttlCount += 1;
      hasTtl = true;
    } else if (kind === "record" && number === RECORD_DELETION_CAUSE_NUMBER) {
      const isKnown = varintValue(bytes, field.start, at) <= CAUSE_EXPIRY;
      fault = isKnown ? HAS_SERVER_HEADER : "its deletion_cause has an unknown value";
    } else if (kind === "header" && number === HEADER_NAME_NUMBER) {
      fault = findNameFault(bytes, field.start, at);
    }
    if (fault !== undefined) return fault;
  }
  return hasTtl ? findTtlFault(bytes, start, end) : undefined;
}

/** Returns the wire type of a field, or undefined if this server does not know the field. */
function wireTypeOf(kind: "record" | "header", number: number): number | undefined {
  if (kind === "header") {
    if (number === HEADER_IS_NULL_NUMBER) return VARINT;
    const isKnown = number === HEADER_NAME_NUMBER || number === HEADER_VALUE_NUMBER;
    return isKnown ? LENGTH_DELIMITED : undefined;
  }
  switch (number) {
    case RECORD_KEY_NUMBER:
    case RECORD_VALUE_NUMBER:
    case RECORD_HEADERS_NUMBER:
    case RECORD_TTL_NUMBER:
      return LENGTH_DELIMITED;
    case RECORD_CLIENT_TIME_UNIX_US_NUMBER:
    case RECORD_DELETION_NUMBER:
    case RECORD_ERASES_NUMBER:
    case RECORD_DELETION_CAUSE_NUMBER:
      return VARINT;
    default:
      return undefined;
  }
}

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Whether a client's header with the name in [start, end) is stored as it is, in any record. */
export function isValidHeaderName(bytes: Uint8Array, start: number, end: number): boolean {
  return findNameFault(bytes, start, end) === undefined && !isClosedHeader(bytes, start, end);
}

function findNameFault(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (isServerName(bytes, start, end)) return HAS_SERVER_HEADER;
  if (startsWithReserved(bytes, start, end)) {
    return `a header name begins with "${RESERVED_HEADER_PREFIX}"`;
  }
  let at = start;
  while (at < end && bytes[at]! < 128) at += 1;
  if (at === end) return undefined; // ASCII, as nearly all are
  try {
    decoder.decode(bytes.subarray(start, end));
    return undefined;
  } catch {
    return "a header name is not valid UTF-8";
  }
}

const lenientDecoder = new TextDecoder();

function isServerName(bytes: Uint8Array, start: number, end: number): boolean {
  const prefix = RESERVED_HEADER_PREFIX;
  if (end - start <= prefix.length || end - start > SERVER_HEADER_BYTES_MAX) return false;
  // Only ASCII letters have the case of these. Nearly all names differ in the first one.
  for (let at = 0; at < prefix.length; at += 1)
    if ((bytes[start + at]! | 32) !== prefix.charCodeAt(at)) return false;
  return isServerHeader(lenientDecoder.decode(bytes.subarray(start, end)));
}

function startsWithReserved(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < RESERVED_HEADER_PREFIX.length) return false;
  for (let at = 0; at < RESERVED_HEADER_PREFIX.length; at += 1) {
    if (bytes[start + at] !== RESERVED_HEADER_PREFIX.charCodeAt(at)) return false;
  }
  return true;
}
