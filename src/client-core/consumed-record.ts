import { concat, EMPTY_BYTES } from "../base/bytes.ts";
import {
  CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG,
  CONSUMED_RECORD_OFFSET_TAG,
  CONSUMED_RECORD_PARTITION_TAG,
  CONSUMED_RECORD_RECORD_TAG,
  HEADER_IS_NULL_TAG,
  HEADER_NAME_TAG,
  HEADER_VALUE_TAG,
  RECORD_CLIENT_TIME_UNIX_US_TAG,
  RECORD_DELETION_CAUSE_NUMBER,
  RECORD_DELETION_TAG,
  RECORD_ERASES_NUMBER,
  RECORD_HEADERS_TAG,
  RECORD_KEY_TAG,
  RECORD_TTL_NUMBER,
  RECORD_VALUE_TAG,
} from "../gen/fields.ts";
import type { RecordHeader } from "./records.ts";
import { contentsOf, decodeDuration, FieldCursor, int64At, numberIn } from "./wire.ts";

const MAIN_TAGS: readonly number[] = [
  RECORD_KEY_TAG,
  RECORD_VALUE_TAG,
  RECORD_HEADERS_TAG,
  RECORD_DELETION_TAG,
];

const TTL_TAG = RECORD_TTL_NUMBER * 8 + 2;
const DELETION_CAUSE_TAG = RECORD_DELETION_CAUSE_NUMBER * 8;
/** `DeletionCause.EXPIRY`. The library does not load the generated messages. */
const EXPIRY = 2;

/** The other fields that the functions of this file decode. */
export const DECODED_TAGS = [RECORD_CLIENT_TIME_UNIX_US_TAG, TTL_TAG, DELETION_CAUSE_TAG];

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * One record as it came, its parts as places in `bytes`. One object is filled
 * again and again: take from it what is to be kept.
 */
export class ConsumedRecord {
  bytes: Uint8Array = new Uint8Array(0);
  offset = 0;
  /** Microseconds since 1970. */
  appendTimeUs = 0;
  /** Set only in a response that covers several partitions. */
  partition: number | undefined;
  keyStart = 0;
  keyEnd = 0;
  valueStart = 0;
  valueEnd = 0;
  #recordStart = 0;
  #recordEnd = 0;
  readonly #cursor = new FieldCursor();

  /**
   * Fills this from the ConsumedRecord message in `bytes[start, end)`.
   * @throws {MalformedBytesError} when it is none.
   */
  decode(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.offset = 0;
    this.appendTimeUs = 0;
    this.partition = undefined;
    this.#recordStart = 0;
    this.#recordEnd = 0;
    this.keyStart = 0;
    this.keyEnd = 0;
    this.valueStart = 0;
    this.valueEnd = 0;
    const cursor = this.#cursor;
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      if (cursor.tag === CONSUMED_RECORD_OFFSET_TAG) this.offset = cursor.safeInteger();
      else if (cursor.tag === CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG)
        this.appendTimeUs = cursor.safeInteger();
      else if (cursor.tag === CONSUMED_RECORD_RECORD_TAG) {
        this.#recordStart = cursor.start;
        this.#recordEnd = cursor.end;
      } else if (cursor.tag === CONSUMED_RECORD_PARTITION_TAG)
        this.partition = cursor.safeInteger();
    }
    this.#recordCursor();
    while (cursor.next()) {
      if (cursor.tag === RECORD_VALUE_TAG) {
        this.valueStart = cursor.start;
        this.valueEnd = cursor.end;
      } else if (cursor.tag === RECORD_KEY_TAG) {
        this.keyStart = cursor.start;
        this.keyEnd = cursor.end;
      }
    }
  }

  get key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd);
  }

  get value(): Uint8Array {
    return this.bytes.subarray(this.valueStart, this.valueEnd);
  }

  /** Decoded anew each time. */
  headers(): RecordHeader[] {
    const headers: RecordHeader[] = [];
    const cursor = this.#recordCursor();
    while (cursor.next()) {
      if (cursor.tag === RECORD_HEADERS_TAG) headers.push(decodeHeader(this.bytes, cursor));
    }
    return headers;
  }

  isDeletion(): boolean {
    let found = false;
    const cursor = this.#recordCursor();
    while (cursor.next()) if (cursor.tag === RECORD_DELETION_TAG) found = cursor.isTrue();
    return found;
  }

  /** See `Record.erases` in record.proto. */
  erases(): boolean | undefined {
    let found: boolean | undefined;
    const cursor = this.#recordCursor();
    while (cursor.next()) if (cursor.tag === RECORD_ERASES_NUMBER * 8) found = cursor.isTrue();
    return found;
  }

  /**
   * The encoded fields besides key, value, headers and deletion: the client time, and those of newer versions.
   * @param omittedTags are left out too
   */
  otherFields(omittedTags?: readonly number[]): Uint8Array {
    const parts: Uint8Array[] = [];
    const cursor = this.#recordCursor();
    for (let start = this.#recordStart; cursor.next(); start = cursor.end) {
      if (!MAIN_TAGS.includes(cursor.tag) && !omittedTags?.includes(cursor.tag))
        parts.push(this.bytes.subarray(start, cursor.end));
    }
    return parts.length === 0 ? EMPTY_BYTES : concat(parts);
  }

  /** The cursor, before the first field of the record. */
  #recordCursor(): FieldCursor {
    this.#cursor.reset(this.bytes, this.#recordStart, this.#recordEnd);
    return this.#cursor;
  }
}

/** The producer's own time, microseconds since 1970; undefined when it gave none. */
export function clientTimeUsOf(record: ConsumedRecord): bigint | undefined {
  const fields = record.otherFields();
  if (fields.length === 0) return undefined;
  let found: bigint | undefined;
  const cursor = new FieldCursor();
  cursor.reset(fields);
  while (cursor.next())
    if (cursor.tag === RECORD_CLIENT_TIME_UNIX_US_TAG) found = int64At(fields, cursor);
  return found;
}

/** See `Record.ttl` in record.proto. @param fields the record's other fields, if the caller has them */
export function ttlMsOf(record: ConsumedRecord, fields = record.otherFields()): number | undefined {
  const duration = fields.length === 0 ? undefined : contentsOf(fields, TTL_TAG).at(-1);
  return duration && decodeDuration(duration);
}

/** Whether the record is the tombstone of a key that has expired. */
export function isExpiry(record: ConsumedRecord): boolean {
  return numberIn(record.otherFields(), DELETION_CAUSE_TAG) === EXPIRY;
}

function decodeHeader(bytes: Uint8Array, field: FieldCursor): RecordHeader {
  const cursor = new FieldCursor();
  cursor.reset(bytes, field.start, field.end);
  let name = "";
  let value = new Uint8Array(0);
  let isNull = false;
  while (cursor.next()) {
    if (cursor.tag === HEADER_NAME_TAG)
      name = UTF8.decode(bytes.subarray(cursor.start, cursor.end));
    else if (cursor.tag === HEADER_VALUE_TAG) value = bytes.slice(cursor.start, cursor.end);
    else if (cursor.tag === HEADER_IS_NULL_TAG) isNull = cursor.isTrue();
  }
  return isNull && value.length === 0 ? { name, value, isNull } : { name, value };
}
