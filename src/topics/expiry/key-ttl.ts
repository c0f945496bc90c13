import type { RecordSpans } from "../../base/bytes.ts";
import { isStreamKey } from "../records/stream-records.ts";
import { withTtl } from "../records/ttl.ts";
import { isScheduleKey } from "../schedules/occurrences.ts";

/** The state of a stream must live as long as its records, and the last occurrence of a schedule until the next one. */
function isBookkeeping(bytes: Uint8Array, start: number, end: number): boolean {
  return isStreamKey(bytes, start, end) || isScheduleKey(bytes, start, end);
}

/** Writes the topic's `key-ttl` into the records that get it. See {@link withTtl}. */
export function withKeyTtl(records: RecordSpans, keyTtlMs: number, mayHaveTtl = true): RecordSpans {
  return withTtl(records, keyTtlMs, mayHaveTtl, isBookkeeping);
}
