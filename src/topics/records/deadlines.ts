/* The deadline that a record sets by itself: that of its `ttl`, or of the state of an HTTP stream (ADR 108). */

import type { RecordKey } from "./key-hash.ts";
import { valueOfRecord } from "./record.ts";
import { decodeTimedState, expiryUsOf } from "./stream-expiry.ts";
import { isStreamKey } from "./stream-records.ts";
import { ttlMsOf } from "./ttl.ts";

export const NEVER = Number.POSITIVE_INFINITY;

/**
 * Hot. The deadline of the record in [start, end), in microseconds since 1970, or {@link NEVER}.
 * @param key what `findKey` has found in it
 * @param timeUs its append time
 * @param hasTtl whether its `ttl` counts: see `Deadlines.firstOffset`
 */
export function deadlineUsOf(
  bytes: Uint8Array,
  start: number,
  end: number,
  key: RecordKey,
  timeUs: number,
  hasTtl: boolean,
): number {
  if (key.isDeletion) return NEVER;
  if (isStreamKey(bytes, key.start, key.end)) {
    const state = decodeTimedState(valueOfRecord(bytes, start, end));
    return state === undefined ? NEVER : Math.max(0, expiryUsOf(state, timeUs));
  }
  const ttlMs = hasTtl ? ttlMsOf(bytes, start, end) : undefined;
  return ttlMs ? timeUs + Math.ceil(1_000 * ttlMs) : NEVER;
}
