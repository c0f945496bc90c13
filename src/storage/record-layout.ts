// biome-ignore-all lint/style/noNonNullAssertion: the caller passes the index of a record, and this runs for each one

import type { RecordSpans } from "../base/bytes.ts";
import {
  HEADER_IS_NULL_TAG,
  HEADER_NAME_TAG,
  HEADER_VALUE_TAG,
  RECORD_CLIENT_TIME_UNIX_US_TAG,
  RECORD_DELETION_TAG,
  RECORD_HEADERS_TAG,
  RECORD_KEY_TAG,
  RECORD_VALUE_TAG,
} from "../gen/fields.ts";
import { field, readField, varintValue } from "./record-fields.ts";

/** Records in one buffer, with their offsets and append times. */
export interface PlacedRecords extends RecordSpans<Uint32Array> {
  readonly offsets: Float64Array;
  readonly appendTimesUs: Float64Array;
}

/**
 * Locates all fields of a stored record, which `findRecordFault` has accepted, without allocating. One instance is
 * reused for many records. If a field is repeated, the last one counts, as in every protobuf decoder.
 */
export class RecordLayout {
  keyStart = 0;
  /** -1 if the record has no key field. */
  keyLength = -1;
  valueStart = 0;
  valueLength = 0;
  isTombstone = false;
  /** The client time in whole milliseconds, or the append time if it is absent, negative or not a safe integer. */
  timeMs = 0;
  headerCount = 0;
  /** Four numbers for each header: the start and length of its name, and of its value. A null value has length -1. */
  readonly headers: number[] = [];

  read({ appendTimesUs, bytes, ends, starts }: PlacedRecords, index: number): void {
    this.keyLength = -1;
    this.valueLength = 0;
    this.isTombstone = false;
    this.headerCount = 0;
    let timeUs = Number.POSITIVE_INFINITY;
    for (let at = starts[index]!, end = ends[index]!; at < end;) {
      at = readField(bytes, at, end);
      if (at < 0) break;
      const { tag, start } = field;
      if (tag === RECORD_VALUE_TAG) {
        this.valueStart = start;
        this.valueLength = at - start;
      } else if (tag === RECORD_KEY_TAG) {
        this.keyStart = start;
        this.keyLength = at - start;
      } else if (tag === RECORD_CLIENT_TIME_UNIX_US_TAG) timeUs = varintValue(bytes, start, at);
      else if (tag === RECORD_HEADERS_TAG) this.#readHeader(bytes, start, at);
      else if (tag === RECORD_DELETION_TAG) this.isTombstone = varintValue(bytes, start, at) !== 0;
    }
    if (timeUs > Number.MAX_SAFE_INTEGER) timeUs = appendTimesUs[index]!;
    this.timeMs = Math.floor(timeUs / 1_000);
  }

  #readHeader(bytes: Uint8Array, from: number, end: number): void {
    let [nameStart, nameLength, valueStart, valueLength, isNull] = [0, 0, 0, 0, false];
    for (let at = from; at < end;) {
      at = readField(bytes, at, end);
      if (at < 0) break;
      const { tag, start } = field;
      if (tag === HEADER_NAME_TAG) {
        nameStart = start;
        nameLength = at - start;
      } else if (tag === HEADER_VALUE_TAG) {
        valueStart = start;
        valueLength = at - start;
      } else if (tag === HEADER_IS_NULL_TAG) isNull = varintValue(bytes, start, at) !== 0;
    }
    const at = 4 * this.headerCount++;
    this.headers[at] = nameStart;
    this.headers[at + 1] = nameLength;
    this.headers[at + 2] = valueStart;
    this.headers[at + 3] = isNull && valueLength === 0 ? -1 : valueLength;
  }
}
