// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* The field `ttl` of a record (ADR 108). Its key expires that long after the append time, unless a later record has the key. */

import { ByteWriter, type RecordSpans } from "../../base/bytes.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import { DAY_MS } from "../../base/units.ts";
import { RECORD_TTL_NUMBER } from "../../gen/fields.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import { field, LENGTH_DELIMITED, readField, varintValue } from "../../storage/record-fields.ts";
import { findKey, type RecordKey } from "./key-hash.ts";

const TTL_TAG = RECORD_TTL_NUMBER * 8 + LENGTH_DELIMITED;

/** The fields of `google.protobuf.Duration`. */
const SECONDS_TAG = 0x08;
const NANOS_TAG = 0x10;

export const TTL_MS_MAX = TOPIC_SETTINGS.keyTtlMs.max;

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/** The `Duration` in [start, end), in milliseconds. @returns NaN unless it is valid for a `ttl` */
function readTtlMs(bytes: Uint8Array, start: number, end: number): number {
  let seconds = 0;
  let nanos = 0;
  for (let at = start; at < end;) {
    at = readField(bytes, at, end);
    if (at < 0) return Number.NaN;
    // A negative number is read as a very large one.
    if (field.tag === SECONDS_TAG) seconds = varintValue(bytes, field.start, at);
    else if (field.tag === NANOS_TAG) nanos = varintValue(bytes, field.start, at);
    else return Number.NaN;
  }
  const ttlMs = 1_000 * seconds + nanos / 1e6;
  return nanos < 1e9 && ttlMs <= TTL_MS_MAX && (ttlMs >= 1 || ttlMs === 0) ? ttlMs : Number.NaN;
}

/** Hot. The field of the record in [start, end). @returns undefined if it is absent, and NaN if it is invalid */
export function ttlMsOf(bytes: Uint8Array, start = 0, end = bytes.length): number | undefined {
  let ttlMs: number | undefined;
  for (let at = start; at >= 0 && at < end;) {
    at = readField(bytes, at, end);
    if (at >= 0 && field.tag === TTL_TAG)
      ttlMs = ttlMs === undefined ? readTtlMs(bytes, field.start, at) : Number.NaN;
  }
  return ttlMs;
}

/** What is wrong with the `ttl` of the otherwise valid record in [start, end), as `findRecordFault` says it. */
export function findTtlFault(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (Number.isNaN(ttlMsOf(bytes, start, end)))
    return `its ttl is not one duration from 1 ms to ${(TTL_MS_MAX / DAY_MS).toLocaleString("en-US")} days, or 0 for never`;
  if (!findKey(bytes, start, end, key)) return "it has a ttl, but no key that could expire";
  return key.isDeletion ? "it is a tombstone, which cannot have a ttl" : undefined;
}

/** Counts the records whose keys expire, up to `max`. */
export function countExpiring({ bytes, starts, ends, count }: RecordSpans, max = count): number {
  let found = 0;
  for (let at = 0; at < count && found < max; at += 1)
    if (ttlMsOf(bytes, starts[at]!, ends[at]!)) found += 1;
  return found;
}

/** A valid record with another `ttl` in place of its own. */
export function withOtherTtl(record: Uint8Array, ttlMs: number): Uint8Array {
  const writer = new ByteWriter();
  for (let at = 0, end = 0; at < record.length; at = end) {
    end = readField(record, at, record.length);
    if (end < 0) return record;
    writer.raw(field.tag === TTL_TAG ? encodeTtl(ttlMs) : record.subarray(at, end));
  }
  return writer.finish();
}

function encodeTtl(ttlMs: number): Uint8Array {
  const duration = new ByteWriter().u8(SECONDS_TAG).varint(Math.floor(ttlMs / 1_000));
  if (ttlMs % 1_000 > 0) duration.u8(NANOS_TAG).varint((ttlMs % 1_000) * 1e6);
  return new ByteWriter().varint(TTL_TAG).sized(duration.bytes).finish();
}

/**
 * Hot. Adds the field to the records that have a key and lack it, except tombstones.
 * @param mayHaveTtl false saves the search for the field
 * @param isExempt is asked for the record in [start, end)
 * @returns `records` itself if none changes
 */
export function withTtl(
  records: RecordSpans,
  ttlMs: number,
  mayHaveTtl: boolean,
  isExempt: (bytes: Uint8Array, start: number, end: number, key: RecordKey) => boolean,
): RecordSpans {
  const { bytes: source, count } = records;
  const added = encodeTtl(ttlMs);
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  let size = 0;
  let hasChanged = false;
  for (let at = 0; at < count; at += 1) {
    const start = records.starts[at]!;
    const end = records.ends[at]!;
    const isKeyed = findKey(source, start, end, key) && !key.isDeletion;
    const lacks = isKeyed && (!mayHaveTtl || ttlMsOf(source, start, end) === undefined);
    const gets = lacks && !isExempt(source, start, end, key);
    hasChanged ||= gets;
    starts[at] = size;
    size += end - start + (gets ? added.length : 0);
    ends[at] = size;
  }
  if (!hasChanged) return records;
  const bytes = new Uint8Array(size);
  for (let at = 0; at < count; at += 1) {
    const start = records.starts[at]!;
    const end = records.ends[at]!;
    const to = starts[at]! + end - start;
    copyBytes(source, start, end, bytes, starts[at]!);
    if (to < ends[at]!) copyBytes(added, 0, added.length, bytes, to);
  }
  return { bytes, starts, ends, count };
}
