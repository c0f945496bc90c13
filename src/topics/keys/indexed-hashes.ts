/*
 * The hashes under which a `KeyIndex` lists records. Each index has one function, which gives a record at most one hash.
 * Conditions never see these hashes.
 */
import { type RecordSpans, viewOf } from "../../base/bytes.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import {
  findKey,
  type HashRecords,
  hashKey,
  hashOfKey,
  hashRecordKeys,
  KEYLESS,
  type KeyHash,
  type RecordKey,
} from "../records/key-hash.ts";

/** Shared by all calls, which are synchronous. */
const copy: FoundCopy = { originalOffset: 0, start: 0 };
const found: RecordKey = { start: 0, end: 0, isDeletion: false };
const key = new Uint8Array(12).fill(0xfe);
const keyView = viewOf(key);

export function hashOfOriginal(offset: number): KeyHash {
  keyView.setFloat64(4, offset, true);
  return hashOfKey(key);
}

/**
 * As {@link hashRecordKeys}. The copy of a delayed record has no key, and is listed under the offset of its original, so
 * that a job can be found by the offset that its producer got.
 */
export function hashIndexed(
  records: RecordSpans,
  first: number,
  end: number,
  result: Int32Array,
  to = 0,
): void {
  hashRecordKeys(records, first, end, result, to);
  const { bytes, starts, ends } = records;
  for (let record = first, at = to; record < end; record += 1, at += 2) {
    if (result[at] !== KEYLESS) continue;
    if (!findCopy(bytes, starts[record] ?? 0, ends[record] ?? 0, copy)) continue;
    const { high, low } = hashOfOriginal(copy.originalOffset);
    result[at] = high;
    result[at + 1] = low;
  }
}

/** Prefixes are indexed up to this occurrence of the delimiter. */
export const PREFIX_DEPTH_MAX = 3;

/** No request can name a longer prefix. */
const PREFIX_BYTES_MAX = 1_024;

/** The longest indexed prefix of `prefix`, and its number of delimiters. Both are 0 if there is none. */
export function indexedPrefixOf(prefix: Uint8Array, delimiter: number) {
  let [keyBytes, depth] = [0, 0];
  for (; delimiter !== 0 && depth < PREFIX_DEPTH_MAX; depth += 1) {
    const at = prefix.indexOf(delimiter, keyBytes);
    if (at < 0) break;
    keyBytes = at + 1;
  }
  return { keyBytes, depth };
}

/** Hashes each key up to that occurrence of the delimiter. A key with fewer is not listed. */
export function prefixHasher(delimiter: number, depth: number): HashRecords {
  return ({ bytes, starts, ends }, first, end, result, to = 0) => {
    const view = viewOf(bytes);
    for (let record = first, at = to; record < end; record += 1, at += 2) {
      result[at] = KEYLESS;
      if (!findKey(bytes, starts[record] ?? 0, ends[record] ?? 0, found)) continue;
      const last = Math.min(found.end, found.start + PREFIX_BYTES_MAX);
      let [next, left] = [found.start, depth];
      for (; next < last && left > 0; next += 1) if (bytes[next] === delimiter) left -= 1;
      if (left === 0) hashKey(view, found.start, next, result, at);
    }
  };
}

/** Hashes the keys of tombstones. Other records are not listed. */
export const hashDeletedKey: HashRecords = (
  { bytes, starts, ends },
  first,
  end,
  result,
  to = 0,
) => {
  for (let record = first, at = to; record < end; record += 1, at += 2) {
    if (findKey(bytes, starts[record] ?? 0, ends[record] ?? 0, found) && found.isDeletion)
      hashKey(viewOf(bytes), found.start, found.end, result, at);
    else result[at] = KEYLESS;
  }
};

export const ANY_TOMBSTONE: KeyHash = { high: 0, low: 0 };

/** Lists all tombstones under {@link ANY_TOMBSTONE}. */
export const hashAnyTombstone: HashRecords = (records, first, end, result, to = 0) => {
  hashDeletedKey(records, first, end, result, to);
  for (let at = to; at < to + 2 * (end - first); at += 2)
    if (result[at] !== KEYLESS) result.fill(0, at, at + 2);
};
