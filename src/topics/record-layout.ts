// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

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
import type { RecordRun } from "./topics.ts";

const VARINT = 0;
const FIXED64 = 1;
const LENGTH_DELIMITED = 2;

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
  #bytes: Uint8Array = new Uint8Array(0);
  #at = 0;
  /** The value of the last varint field, or the length of the last length-delimited one. */
  #value = 0;

  read({ appendTimesUs, bytes, ends, starts }: RecordRun, index: number): void {
    this.#bytes = bytes;
    this.#at = starts[index]!;
    this.keyLength = -1;
    this.valueLength = 0;
    this.isTombstone = false;
    this.headerCount = 0;
    let timeUs = Number.POSITIVE_INFINITY;
    for (const end = ends[index]!; this.#at < end; ) {
      const tag = this.#field();
      const value = this.#value | 0;
      if (tag === RECORD_VALUE_TAG) {
        this.valueStart = this.#at - value;
        this.valueLength = value;
      } else if (tag === RECORD_KEY_TAG) {
        this.keyStart = this.#at - value;
        this.keyLength = value;
      } else if (tag === RECORD_CLIENT_TIME_UNIX_US_TAG) timeUs = this.#value;
      else if (tag === RECORD_HEADERS_TAG) this.#readHeader(this.#at - value, this.#at);
      else if (tag === RECORD_DELETION_TAG) this.isTombstone = this.#value !== 0;
    }
    if (timeUs > Number.MAX_SAFE_INTEGER) timeUs = appendTimesUs[index]!;
    this.timeMs = Math.floor(timeUs / 1_000);
  }

  #readHeader(start: number, end: number): void {
    let [nameStart, nameLength, valueStart, valueLength, isNull] = [0, 0, 0, 0, false];
    for (this.#at = start; this.#at < end; ) {
      const tag = this.#field();
      const value = this.#value | 0;
      if (tag === HEADER_NAME_TAG) {
        nameStart = this.#at - value;
        nameLength = value;
      } else if (tag === HEADER_VALUE_TAG) {
        valueStart = this.#at - value;
        valueLength = value;
      } else if (tag === HEADER_IS_NULL_TAG) isNull = this.#value !== 0;
    }
    const at = 4 * this.headerCount++;
    this.headers[at] = nameStart;
    this.headers[at + 1] = nameLength;
    this.headers[at + 2] = valueStart;
    this.headers[at + 3] = isNull && valueLength === 0 ? -1 : valueLength;
  }

  /** Advances past one field. @returns its tag */
  #field(): number {
    const tag = this.#varint() | 0;
    const wireType = tag & 7;
    if (wireType === VARINT || wireType === LENGTH_DELIMITED) this.#value = this.#varint();
    else this.#value = wireType === FIXED64 ? 8 : 4;
    if (wireType !== VARINT) this.#at += this.#value | 0;
    return tag;
  }

  #varint(): number {
    const bytes = this.#bytes;
    let at = this.#at;
    // Integers of 28 bits are several times faster than floating-point numbers.
    let low = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = bytes[at++] ?? 0;
      low |= (byte & 127) << shift;
      if (byte >= 128) continue;
      this.#at = at;
      return low;
    }
    this.#at = at;
    return low + this.#varint() * 2 ** 28;
  }
}
