import type { Abortable } from "../../base/abortable.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { hasReason, type ProglogError } from "../../base/errors.ts";
import { STREAM_STATE_PREFIX } from "../../base/partitions.ts";
import { cannotLookBack, refusalError, refuse } from "../../topics/definitions/errors.ts";
import type { UnchangedKeys } from "../../topics/records/appends.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import { isTombstone, valueOfRecord } from "../../topics/records/record.ts";
import { ttlMsOf } from "../../topics/records/ttl.ts";
import type { Acknowledgement, Appending, Partition, ProduceBatch } from "../../topics/topics.ts";
import { asksForDelay, nameOfKey, type TopicUse, wideUse } from "../access/topic-use.ts";
import { ATTEMPTS_MAX, type ExpectedKey } from "./expected-keys.ts";

/* The appends of callers that have `append` or `delete`, but not `produce`. */

/** What a batch uses of its topic. It must have passed `checkAppend`, so that all decoders find the same keys in it. */
export function useOfCheckedBatch({
  expected = [],
  fencingToken,
  mayHaveTtl,
  options = [],
  records,
  unchanged,
}: ProduceBatch & {
  readonly records: RecordSpans;
  readonly expected?: readonly ExpectedKey[] | undefined;
}): TopicUse {
  if (fencingToken !== undefined) return wideUse("use a fencing token");
  const { bytes, starts, ends, count } = records;
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const [names, deleted] = [new Set<string>(), new Set<string>()];
  for (let at = 0; at < count; at += 1) {
    const record = bytes.subarray(starts[at], ends[at]);
    const hasKey = findKey(record, 0, record.length, key);
    const name = hasKey ? nameOfKey(record.subarray(key.start, key.end)) : "";
    // Such a record could delete a stream, or fence its producers.
    if (name.startsWith(STREAM_STATE_PREFIX)) return wideUse("write the state of a stream");
    const isDeletion = isTombstone(record);
    if (isDeletion || (mayHaveTtl !== false && ttlMsOf(record) !== undefined)) deleted.add(name);
    // Readers get the value of a tombstone too.
    if (!isDeletion || valueOfRecord(record).length > 0) names.add(name);
  }
  const watched = [...(unchanged?.keys ?? []), ...expected.map(({ key }) => key)].map(nameOfKey);
  const isDelayed = options.some(asksForDelay);
  return { names: [...names], deleted: [...deleted], watched, isDelayed };
}

/**
 * Appends a batch. A topic checks a condition by the hashes of its keys, and a caller can choose a key of its own that
 * has the hash of another caller's. So a conflict is reported to a narrow caller only if one of its keys has changed.
 * The batch is proposed again only when the records themselves show that all are of other keys. The key index has no say.
 */
export function appendBatch(
  topic: Partition,
  batch: ProduceBatch,
  options: Appending,
): Promise<Acknowledgement> {
  if (options.owner === undefined || batch.unchanged === undefined)
    return topic.produce(batch, options);
  return appendIfUnchanged(topic, batch, batch.unchanged, options);
}

async function appendIfUnchanged(
  topic: Partition,
  batch: ProduceBatch,
  condition: UnchangedKeys,
  options: Appending,
): Promise<Acknowledgement> {
  const { name } = topic.info;
  let unchanged = condition;
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await topic.produce({ ...batch, unchanged }, options);
    } catch (thrown) {
      if (!hasReason(thrown, "KEY_CHANGED")) throw thrown;
    }
    const { logEndOffset: nextOffset } = topic.status();
    const change = await findChange(topic, condition, nextOffset, options.caller, unchanged.since);
    if (change !== undefined) throw change;
    if (attempt === ATTEMPTS_MAX) throw cannotLookBack(name, condition.since, nextOffset);
    unchanged = { keys: condition.keys, since: nextOffset };
  }
}

/**
 * Checks a condition by the keys of the records below `before`, and not by their hashes.
 * @param from the condition is known to hold below this offset
 * @returns KEY_CHANGED or CONDITION_EXPIRED; undefined if it holds
 */
export async function findChange(
  topic: Partition,
  { keys, since }: UnchangedKeys,
  before: number,
  caller: Abortable | undefined,
  from = since,
): Promise<ProglogError | undefined> {
  const { name } = topic.info;
  if (since > before) return cannotLookBack(name, since, before);
  for (const [keyNumber, key] of keys.entries()) {
    const offset = await topic.findConflict(key, { since: from, before }, { caller });
    if (offset === "none") continue;
    if (offset === "unknown") return cannotLookBack(name, since, before);
    return refusalError(refuse("KEY_CHANGED", { unchangedSince: since, keyNumber, offset }), name);
  }
  return undefined;
}
