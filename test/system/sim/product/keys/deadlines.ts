/* The laws of the expiry of keys (ADR 108). They measure with the true time, whatever the servers' clocks show. */
import { STREAM_STATE_PREFIX } from "../../../../../src/base/partitions.ts";
import { latestByKey } from "../compare.ts";
import { describe, type Entry, type TopicHistory } from "../history.ts";

/** Infinite for a record that lets its key live for ever. */
export function deadlineUsOf({ timeUs, ttlMs }: Entry): number {
  return ttlMs ? timeUs + ttlMs * 1_000 : Number.POSITIVE_INFINITY;
}

/** The last committed record of a key below an offset, even if it is trimmed. */
export function lastOf(topic: TopicHistory, key: string, before = Infinity): Entry | undefined {
  return topic.entries.all.findLast((one) => one.key === key && one.offset < before);
}

/** The latest records of the keys that have a deadline. */
export function expiringOf(topic: TopicHistory): Entry[] {
  const latest = latestByKey(topic.between(topic.now.firstOffset, Infinity));
  return [...latest.values()].filter((one) => one.ttlMs && !topic.mayBeErased(one));
}

/**
 * Judges the expiry that a newly committed record is or precedes. A transaction may commit a renewal below an existing tombstone.
 * @param sentUsOf when a client has sent a record
 */
export function findEarlyExpiry(
  topic: TopicHistory,
  { key, offset }: Entry,
  sentUsOf: (entry: Entry) => number,
): string | undefined {
  const tombstone = topic
    .between(offset, Infinity)
    .find((one) => one.key === key && one.cause === "expiry");
  if (tombstone === undefined) return undefined;
  // The actor of the HTTP streams judges their expiry.
  if (lastOf(topic, STREAM_STATE_PREFIX + key.replace(STREAM_STATE_PREFIX, ""))) return undefined;
  const last = lastOf(topic, key, tombstone.offset);
  const what = `has let key ${key} expire at offset ${tombstone.offset}`;
  if (!last?.ttlMs) return `${what}, although ${last ? describe(last) : "it"} has no ttl`;
  // A clock that was ahead has passed its time on to later records.
  const fromUs = last.timeUs > topic.appliedUsAt(last.offset) ? sentUsOf(last) : last.timeUs;
  const expiredUs = Math.min(tombstone.timeUs, topic.appliedUsAt(tombstone.offset));
  const earlyMs = (fromUs - expiredUs) / 1_000 + last.ttlMs;
  return earlyMs > 0
    ? `${what}, ${earlyMs} ms before the deadline of ${describe(last)}`
    : undefined;
}

/** The records whose transactions have been open since `sinceUs`, without the committed ones below `offset`. */
function openSince(topic: TopicHistory, offset: number, sinceUs: number): Entry[] {
  const ended = [...topic.between(offset, Infinity), ...topic.aborted.values()].filter(
    (one) => (one.committedUs ?? one.abortedUs ?? 0) >= sinceUs,
  );
  return [...topic.undecided.values(), ...ended];
}

/** Whether the key was due all the time since then. It does not expire while an open transaction has a record of it. */
export function isOverdue(topic: TopicHistory, entry: Entry, sinceUs: number): boolean {
  if (deadlineUsOf(entry) + topic.clockErrorUs >= sinceUs) return false;
  return openSince(topic, entry.offset, sinceUs).every(({ key }) => key !== entry.key);
}

/** Judges the latest records of keys, as a read that began at `sinceUs` has returned them. */
export function findOverdue(
  topic: TopicHistory,
  latest: readonly (Entry | undefined)[],
  sinceUs: number,
): string | undefined {
  const stored = latest.flatMap((one) => (one && topic.entries.get(one.offset)) ?? []);
  const overdue = stored.find((one) => isOverdue(topic, one, sinceUs));
  const lateMs = overdue && (sinceUs - deadlineUsOf(overdue)) / 1_000;
  return overdue && `shows ${describe(overdue)}, ${lateMs} ms after its deadline`;
}

/** As {@link findOverdue}, for a list with the default consistency, which may stop at an open transaction of Kafka. */
export function findOverdueInList(
  topic: TopicHistory,
  listed: readonly Entry[],
  sinceUs: number,
): string | undefined {
  const judged = listed.filter((one) => !mayStopBeforeNext(topic, one, sinceUs));
  return findOverdue(topic, judged, sinceUs);
}

/** Whether the next record of the key exists behind such a transaction. An erasing tombstone hides the key even from there. */
function mayStopBeforeNext(topic: TopicHistory, { key, offset }: Entry, sinceUs: number): boolean {
  const next = topic.between(offset + 1, Infinity).find((one) => one.key === key);
  if (next === undefined) return false;
  const during = [topic.before(sinceUs), ...topic.moments.filter((one) => one.timeUs >= sinceUs)];
  if (next.erases && during.every((one) => one.erasesKeys)) return false;
  return openSince(topic, offset, sinceUs).some(
    (one) =>
      one.offset > offset && one.offset < next.offset && !topic.nativeOffsets.has(one.offset),
  );
}
