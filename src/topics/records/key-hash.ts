import { type RecordSpans, readVarint, type Varint, viewOf } from "../../base/bytes.ts";
import { RECORD_DELETION_TAG, RECORD_KEY_TAG, RECORD_VALUE_TAG } from "../../gen/fields.ts";

/** Wire types of protobuf. */
const WIRE_VARINT = 0;
const WIRE_64 = 1;
const WIRE_SIZED = 2;
const WIRE_32 = 5;

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/** What {@link findKey} has found. The caller keeps and reuses it. */
export interface RecordKey {
  /** The key is `bytes.subarray(start, end)`. */
  start: number;
  end: number;
  /** The record is a deletion mark. */
  isDeletion: boolean;
}

/**
 * Finds the key of the serialized `proglog.v1.Record` from `start` to `end`. In protobuf the last occurrence of a
 * field counts, so all fields are passed. Hot: called for every applied record of topics that are read by key.
 *
 * It does not use `readField`, because replicated state depends on the exact result: a valid record with a tag or a length
 * that is padded to more than 8 bytes has no key here, in every version.
 *
 * @returns false when it has no key, or is no valid message
 */
export function findKey(bytes: Uint8Array, start: number, end: number, result: RecordKey): boolean {
  if (bytes[start] === RECORD_KEY_TAG) {
    // A key and a short value, as most have.
    const keyBytes = bytes[start + 1] ?? 0;
    const next = start + 2 + keyBytes;
    const valueBytes = bytes[next + 1] ?? 0;
    const isValue =
      bytes[next] === RECORD_VALUE_TAG && valueBytes < 128 && next + 2 + valueBytes === end;
    if (isValue && keyBytes > 0 && keyBytes < 128) {
      result.start = start + 2;
      result.end = next;
      result.isDeletion = false;
      return true;
    }
  }
  let keyStart = 0;
  let keyEnd = 0;
  let isDeletion = false;
  let at = start;
  while (at < end) {
    let tag = bytes[at] ?? 0;
    at += 1;
    if (tag >= 128) {
      readVarint(bytes, at - 1, varint);
      if (varint.next < 0) return false;
      tag = varint.value;
      at = varint.next;
    }
    const wire = tag & 7;
    if (wire === WIRE_SIZED) {
      let length = bytes[at] ?? 0;
      at += 1;
      if (length >= 128) {
        readVarint(bytes, at - 1, varint);
        if (varint.next < 0) return false;
        length = varint.value;
        at = varint.next;
      }
      if (tag === RECORD_KEY_TAG) {
        keyStart = at;
        keyEnd = at + length;
      }
      at += length;
    } else if (wire === WIRE_VARINT) {
      let bits = 0;
      for (; (bytes[at] ?? 0) >= 128; at += 1) bits |= (bytes[at] ?? 0) & 127;
      if (tag === RECORD_DELETION_TAG) isDeletion = (bits | (bytes[at] ?? 0)) !== 0;
      at += 1;
    } else if (wire === WIRE_64) at += 8;
    else if (wire === WIRE_32) at += 4;
    else return false;
  }
  if (at !== end || keyStart === keyEnd) return false;
  result.start = keyStart;
  result.end = keyEnd;
  result.isDeletion = isDeletion;
  return true;
}

/**
 * The hash of a key: 53 bits, so that it is a safe integer. It is the same on every replica and in every version,
 * because conditions are judged by it and key files are sorted by it.
 *
 * Different keys may have the same hash. Readers compare the keys in the records. A condition may be refused because
 * of another key's record, on all replicas alike.
 */
export interface KeyHash {
  /** 21 bits. */
  high: number;
  /** 32 bits, signed: on Bun that costs half of what unsigned ones do. */
  low: number;
}

/** The hash of `key`. */
export function hashOfKey(key: Uint8Array): KeyHash {
  const result = new Int32Array(2);
  hashKey(viewOf(key), 0, key.length, result, 0);
  const [high = 0, low = 0] = result;
  return { high, low };
}

/** All 53 bits as one number. */
export function toNumber({ high, low }: KeyHash): number {
  return high * 2 ** 32 + (low >>> 0);
}

/** So many records are hashed together by callers with memory of their own for that. */
export const HASHED_RECORDS = 64;

/** In place of the high bits of a hash, for a record without a key. */
export const KEYLESS = -1;

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/**
 * Hashes the keys of serialized `proglog.v1.Record`s, from number `first` to below `end`. Hot: every record of topics
 * that are read by key comes through here, and every one that a group delivers. One call for many costs half as much.
 *
 * @param result gets the high and the low bits of each hash, side by side, from `to` on
 * @param onTombstone gets the position in `result` of each tombstone's hash
 */
export function hashRecordKeys(
  { bytes, starts, ends }: RecordSpans,
  first: number,
  end: number,
  result: Int32Array,
  to = 0,
  onTombstone?: (at: number) => void,
): void {
  const view = viewOf(bytes);
  let at = to;
  for (let record = first; record < end; record += 1, at += 2) {
    const start = starts[record] ?? 0;
    const recordEnd = ends[record] ?? 0;
    const keyBytes = bytes[start + 1] ?? 0;
    const keyEnd = start + 2 + keyBytes;
    const valueBytes = bytes[keyEnd + 1] ?? 0;
    const isPlain = bytes[start] === RECORD_KEY_TAG && bytes[keyEnd] === RECORD_VALUE_TAG;
    const isShort = keyBytes < 128 && valueBytes < 128 && keyEnd + 2 + valueBytes === recordEnd;
    if (isPlain && isShort && keyBytes > 0) {
      // A key and a short value, as most have: `findKey` finds the same, and takes longer.
      hashKey(view, start + 2, keyEnd, result, at);
    } else if (findKey(bytes, start, recordEnd, key)) {
      hashKey(view, key.start, key.end, result, at);
      if (key.isDeletion) onTombstone?.(at);
    } else result[at] = KEYLESS;
  }
}

/** A function that hashes records as {@link hashRecordKeys} does. */
export type HashRecords = typeof hashRecordKeys;

/** Hashes the bytes from `start` to `end` in two words of 32 bits. Each step is reversible, so no entropy is lost. */
export function hashKey(
  view: DataView,
  start: number,
  end: number,
  result: Int32Array,
  to: number,
): void {
  let one = (end - start) ^ 0x2545f491;
  let two = (end - start) ^ 0x5bd1e995;
  let at = start;
  for (; at + 4 <= end; at += 4) {
    const word = view.getInt32(at, true);
    one = Math.imul(one ^ word, 0x9e3779b1);
    one ^= one >>> 15;
    two = Math.imul(two ^ word, 0x85ebca77);
    two ^= two >>> 13;
  }
  let rest = 0;
  for (; at < end; at += 1) rest = (rest << 8) | view.getUint8(at);
  one = Math.imul(one ^ rest, 0x9e3779b1);
  two = Math.imul(two ^ rest, 0x85ebca77);
  one = Math.imul(one ^ (one >>> 16), 0x85ebca6b) ^ Math.imul(two ^ (two >>> 13), 0xc2b2ae35);
  two = Math.imul(two ^ (two >>> 16), 0x85ebca6b) ^ Math.imul(one ^ (one >>> 13), 0xc2b2ae35);
  result[to] = two >>> 11;
  result[to + 1] = one ^ (one >>> 16);
}
