// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * The field `erases` of a tombstone (ADR 105). Unless a topic lets every tombstone erase, only those with the value true do.
 * Only the leader sets it to true, so a tombstone that arrives with the field is a copy, and must not erase in its target.
 */

import { ByteWriter, concat, type RecordSpans } from "../../base/bytes.ts";
import { RECORD_ERASES_NUMBER } from "../../gen/fields.ts";
import { KeptBatch } from "../../storage/batches/kept-batch.ts";
import { decodedBytesOf, KEPT_BYTES_MAX } from "../../storage/batches/stored-batch.ts";
import { field, readField, varintValue } from "../../storage/record-fields.ts";
import { CAUSE_DELETE_KEYS, causeOf } from "./deletion-cause.ts";
import { findKey, type RecordKey } from "./key-hash.ts";

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/** A varint has the wire type 0. */
const RECORD_ERASES_TAG = RECORD_ERASES_NUMBER * 8;
const ERASES = new ByteWriter().varint(RECORD_ERASES_TAG).u8(1).finish();
export const ERASES_NOTHING = new ByteWriter().varint(RECORD_ERASES_TAG).u8(0).finish();

/** The field of the valid record in [start, end); undefined if it is absent. */
export function markOf(bytes: Uint8Array, start = 0, end = bytes.length): boolean | undefined {
  let mark: boolean | undefined;
  for (let at = start; at >= 0 && at < end;) {
    at = readField(bytes, at, end);
    if (at >= 0 && field.tag === RECORD_ERASES_TAG)
      mark = varintValue(bytes, field.start, at) !== 0;
  }
  return mark;
}

function isKeyedTombstone(bytes: Uint8Array, start: number, end: number): boolean {
  return findKey(bytes, start, end, key) && key.isDeletion;
}

/** Whether the record in [start, end) is a tombstone that is marked as erasing. */
export function isMarkedTombstone(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return isKeyedTombstone(bytes, start, end) && markOf(bytes, start, end) === true;
}

/** Whether the tombstone in [start, end) erases its key at once, because `DeleteKeys` has appended it. */
export function isRequestedTombstone(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
  return causeOf(bytes, start, end) === CAUSE_DELETE_KEYS && markOf(bytes, start, end) === true;
}

export function hasMarkedTombstone({ bytes, starts, ends, count }: RecordSpans): boolean {
  for (let at = 0; at < count; at += 1)
    if (isMarkedTombstone(bytes, starts[at]!, ends[at]!)) return true;
  return false;
}

/** Returns a record as it is, or with the field if it is a tombstone that lacks it. */
export function withMark(record: Uint8Array, erases: boolean): Uint8Array {
  if (!isKeyedTombstone(record, 0, record.length) || markOf(record) !== undefined) return record;
  return concat([record, erases ? ERASES : ERASES_NOTHING]);
}

export interface MarkedRecords {
  readonly records: RecordSpans;
  /** A tombstone among them erases. */
  readonly isErasing: boolean;
  /** A tombstone among them still lacks the field. */
  readonly isUnmarked: boolean;
}

/**
 * Adds the field to the tombstones that lack it, and overrides it with false in the others. The records are copied only if one of them changes.
 * @param erases the value to add, or undefined to add none
 */
export function markTombstones(records: RecordSpans, erases: boolean | undefined): MarkedRecords {
  const { bytes, starts, ends, count } = records;
  const added = new Map<number, Uint8Array>();
  let [isErasing, isUnmarked] = [false, false];
  for (let at = 0; at < count; at += 1) {
    if (!isKeyedTombstone(bytes, starts[at]!, ends[at]!)) continue;
    const own = markOf(bytes, starts[at]!, ends[at]!);
    const mark = own === undefined ? erases : false;
    isErasing ||= mark === true;
    isUnmarked ||= mark === undefined;
    if (mark !== own) added.set(at, mark ? ERASES : ERASES_NOTHING);
  }
  return {
    records: added.size === 0 ? records : withFields(records, added),
    isErasing,
    isUnmarked,
  };
}

/**
 * The positions of the tombstones in a Kafka producer's batch, if it can be stored as it was sent while the replicas mark them.
 * @param bodyBytesMax the size that no record may exceed
 */
export function keptTombstonesOf(records: RecordSpans, bodyBytesMax: number) {
  if (!(records instanceof KeptBatch) || records.tombstones.length === 0) return undefined;
  const { tombstones, starts, ends, stored } = records;
  const { length } = ERASES_NOTHING;
  if (decodedBytesOf(stored) + tombstones.length * length > KEPT_BYTES_MAX) return undefined;
  if (tombstones.some((at) => ends[at]! - starts[at]! + length > bodyBytesMax)) return undefined;
  return tombstones.map((index) => ({ index }));
}

/** Marks the records at these positions as tombstones that erase nothing. */
export function withoutErasing(
  records: RecordSpans,
  positions: readonly { readonly index: number }[],
): RecordSpans<Uint32Array> {
  return withFields(records, new Map(positions.map(({ index }) => [index, ERASES_NOTHING])));
}

function withFields(
  records: RecordSpans,
  added: ReadonlyMap<number, Uint8Array>,
): RecordSpans<Uint32Array> {
  const { bytes, count } = records;
  const writer = new ByteWriter();
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  for (let at = 0; at < count; at += 1) {
    starts[at] = writer.size;
    writer.raw(bytes.subarray(records.starts[at], records.ends[at]));
    const mark = added.get(at);
    if (mark !== undefined) writer.raw(mark);
    ends[at] = writer.size;
  }
  return { bytes: writer.bytes, starts, ends, count };
}
