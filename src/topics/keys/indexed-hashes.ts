/*
 * The hashes under which `KeyIndex` lists records. The copy of a delayed record has no key, and is listed under the offset
 * of its original, so that a job can be found by the offset that its producer got. Conditions never see these hashes.
 */
import { type RecordSpans, viewOf } from "../../base/bytes.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { hashOfKey, hashRecordKeys, KEYLESS, type KeyHash } from "../key-hash.ts";

/** Shared by all calls, which are synchronous. */
const copy: FoundCopy = { originalOffset: 0, start: 0 };
const key = new Uint8Array(12).fill(0xfe);
const keyView = viewOf(key);

export function hashOfOriginal(offset: number): KeyHash {
  keyView.setFloat64(4, offset, true);
  return hashOfKey(key);
}

/** As {@link hashRecordKeys}, and with the hashes of copies. */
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
