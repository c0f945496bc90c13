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
  RECORD_DELETION_TAG,
  RECORD_ERASES_NUMBER,
  RECORD_HEADERS_TAG,
  RECORD_KEY_TAG,
  RECORD_VALUE_TAG,
} from "../gen/fields.ts";
import type { RecordHeader } from "./records.ts";
import { FieldCursor, int64At } from "./wire.ts";

const MAIN_TAGS: readonly number[] = [
  RECORD_KEY_TAG,
  RECORD_VALUE_TAG,
  RECORD_HEADERS_TAG,
  RECORD_DELETION_TAG,
];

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
   * @param omittedTag is left out too
   */
  otherFields(omittedTag?: number): Uint8Array {
    const parts: Uint8Array[] = [];
    const cursor = this.#recordCursor();
    for (let start = this.#recordStart; cursor.next(); start = cursor.end) {
      if (!MAIN_TAGS.includes(cursor.tag) && cursor.tag !== omittedTag)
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
