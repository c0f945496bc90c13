/* The keys that a batch deletes, for access control and the audit log. The batch must have passed `checkAppend`. */

import type { RecordSpans } from "../../base/bytes.ts";
import { STREAM_STATE_PREFIX, topicOfName } from "../../base/partitions.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import { isTombstone } from "../../topics/records/record.ts";
import { findStreamRecords } from "../../topics/records/stream-records.ts";
import { countExpiring, ttlMsOf } from "../../topics/records/ttl.ts";
import { nameOfKey, WHOLE_TOPIC } from "../access/topic-use.ts";
import type { Deletion, RequestContext } from "../context.ts";

interface CheckedBatch {
  readonly records: RecordSpans;
  readonly mayHaveTombstones?: boolean;
  readonly mayHaveTtl?: boolean;
}

/** The key of each tombstone, as a byte string. It is empty if the tombstone has none. */
export function deletedKeysOf({ mayHaveTombstones, records }: CheckedBatch): string[] {
  return mayHaveTombstones === false ? [] : keysOf(records, isTombstone);
}

/** The keys of the records that have a `ttl` of their own. */
function expiringKeysOf({ mayHaveTtl, records }: CheckedBatch): string[] {
  return mayHaveTtl === false ? [] : keysOf(records, (record) => ttlMsOf(record) !== undefined);
}

function keysOf(
  { bytes, starts, ends, count }: RecordSpans,
  isWanted: (record: Uint8Array) => boolean,
): string[] {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const names: string[] = [];
  for (let at = 0; at < count; at += 1) {
    const record = bytes.subarray(starts[at], ends[at]);
    if (!isWanted(record)) continue;
    const hasKey = findKey(record, 0, record.length, key);
    names.push(hasKey ? nameOfKey(record.subarray(key.start, key.end)) : "");
  }
  return names;
}

/** The keys on which a batch needs `delete`. An import can write the state of any stream, and so make it expire. */
export function keysToAuthorize(batch: CheckedBatch, isImport: boolean): readonly string[] {
  const hasStates = isImport && findStreamRecords(batch.records) !== undefined;
  return hasStates ? WHOLE_TOPIC.names : [...deletedKeysOf(batch), ...expiringKeysOf(batch)];
}

/** Logs the deletions and deadlines of a batch when `appending` has ended. @param name of a topic or a partition */
export function auditDeletions(
  name: string,
  batch: CheckedBatch,
  appending: Promise<unknown>,
  context: RequestContext,
): void {
  const { guard } = context.server;
  if (guard === undefined || (batch.mayHaveTombstones === false && batch.mayHaveTtl === false))
    return;
  const log = (deed: Deletion["deed"], keyCount: number) => {
    if (keyCount > 0)
      guard.deletes(context, { deed, topic: topicOfName(name), keyCount }, appending);
  };
  const keys = deletedKeysOf(batch).filter((key) => key && !key.startsWith(STREAM_STATE_PREFIX));
  log("Deleted keys", keys.length);
  if (batch.mayHaveTtl !== false) log("Made keys expire", countExpiring(batch.records));
}
