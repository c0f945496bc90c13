import type { RecordSpans } from "../../base/bytes.ts";
import type { RecordKey } from "../records/key-hash.ts";
import { isStreamKey } from "../records/stream-records.ts";
import { withTtl } from "../records/ttl.ts";
import { isScheduleKey, scheduledTimeOf } from "../schedules/occurrences.ts";

/** The state of a stream must live as long as its records, and the last occurrence of a schedule until the next one. */
function isBookkeeping(bytes: Uint8Array, start: number, end: number, key: RecordKey): boolean {
  if (isStreamKey(bytes, key.start, key.end)) return true;
  // An application may have such keys of its own.
  if (!isScheduleKey(bytes, key.start, key.end)) return false;
  return scheduledTimeOf(bytes.subarray(start, end)) !== undefined;
}

/** Writes the topic's `key-ttl` into the records that get it. See {@link withTtl}. */
export function withKeyTtl(records: RecordSpans, keyTtlMs: number, mayHaveTtl = true): RecordSpans {
  return withTtl(records, keyTtlMs, mayHaveTtl, isBookkeeping);
}
