import type { Abortable } from "../../base/abortable.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { hasReason, withOutcome } from "../../base/errors.ts";
import { STREAM_STATE_PREFIX } from "../../base/partitions.ts";
import { cannotLookBack, refusalError, refuse } from "../../topics/errors.ts";
import { findKey, type RecordKey } from "../../topics/key-hash.ts";
import { isTombstone } from "../../topics/record.ts";
import type {
  Acknowledgement,
  Appending,
  Partition,
  ProduceBatch,
  UnchangedKeys,
} from "../../topics/topics.ts";
import { asksForDelay, nameOfKey, type TopicUse, wideUse } from "../access/topic-use.ts";

/* The appends of callers that have `append` but not `produce`. */

/** How often a batch is proposed while records of other keys have the hashes of its keys. */
const ATTEMPTS_MAX = 10;

/** What a batch uses of its topic. It must have passed `checkAppend`, so that all decoders find the same keys in it. */
export function useOfCheckedBatch({
  fencingToken,
  options = [],
  records,
  unchanged,
}: ProduceBatch & { readonly records: RecordSpans }): TopicUse {
  if (fencingToken !== undefined) return wideUse("use a fencing token");
  const { bytes, starts, ends, count } = records;
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  const names = new Set<string>();
  for (let at = 0; at < count; at += 1) {
    const record = bytes.subarray(starts[at], ends[at]);
    if (isTombstone(record)) return wideUse("delete keys");
    const hasKey = findKey(record, 0, record.length, key);
    const name = hasKey ? nameOfKey(record.subarray(key.start, key.end)) : "";
    // Such a record could delete a stream, or fence its producers.
    if (name.startsWith(STREAM_STATE_PREFIX)) return wideUse("write the state of a stream");
    names.add(name);
  }
  const watched = unchanged?.keys.map(nameOfKey);
  return { names: [...names], watched, isDelayed: options.some(asksForDelay) };
}

/**
 * Appends a batch. A topic checks a condition by the hashes of its keys, and a caller can choose a key of its own that
 * has the hash of another caller's. So a conflict is reported to a narrow caller only if one of its keys has changed.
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
    const change = await findChange(topic, unchanged, nextOffset, options.caller);
    if (change !== undefined) {
      throw refusalError(
        refuse("KEY_CHANGED", { unchangedSince: condition.since, ...change }),
        name,
      );
    }
    // Retention may have removed the record meanwhile.
    if (attempt === ATTEMPTS_MAX || topic.status().firstOffset > unchanged.since)
      throw cannotLookBack(name, condition.since, nextOffset);
    unchanged = { keys: condition.keys, since: nextOffset };
  }
}

/** The first of the keys that has a record from `since` to below `endOffset`. Open and aborted records count. */
async function findChange(
  topic: Partition,
  { keys, since }: UnchangedKeys,
  endOffset: number,
  caller: Abortable | undefined,
) {
  const limits = { recordsMax: 1, bytesMax: 1, endOffset: since };
  for (const [keyNumber, key] of keys.entries()) {
    const records = topic.uncommitted.ofKey(key);
    for (let before = endOffset; before > since; ) {
      if (caller?.reason !== undefined) throw withOutcome(caller.reason, "none");
      const { count, offsets, resumeOffset } = await records.readBack(before, limits);
      if (count > 0) return { keyNumber, offset: offsets[0] };
      before = resumeOffset;
    }
  }
  return undefined;
}
