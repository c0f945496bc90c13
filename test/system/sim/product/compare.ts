import { describe, type Entry, type TopicHistory } from "./history.ts";

/** The part of a topic that a reader has asked for. */
export interface Range {
  readonly firstOffset: number;
  readonly endOffset: number;
  /** The reader already has the records from this offset to `firstOffset`. Default: it has none. */
  readonly heldFrom?: number;
  /** Records below this offset may have replaced others. Default `endOffset`. */
  readonly compactedTo?: number;
  /** The reader has asked only for this key. */
  readonly key?: string | undefined;
  /** The reader has asked only for the keys that begin with this. */
  readonly prefix?: string | undefined;
  /** The records were taken from a replica, so they include those with which HTTP streams manage themselves. */
  readonly isStored?: boolean;
}

export function isSame(left: Entry, right: Entry | undefined): boolean {
  return (
    right !== undefined &&
    left.key === right.key &&
    left.content === right.content &&
    left.isDeletion === right.isDeletion &&
    Math.abs(left.timeUs - right.timeUs) < 1_000
  );
}

/**
 * Compares what a reader got with the history: the same records in order, none missing unless it may be removed or hidden,
 * and in the end the same latest value for each key.
 *
 * @returns the first difference; undefined when there is none
 */
export function findDifference(
  topic: TopicHistory,
  read: readonly Entry[],
  {
    firstOffset,
    endOffset,
    heldFrom = firstOffset,
    compactedTo = endOffset,
    key,
    prefix = "",
    isStored = false,
  }: Range,
): string | undefined {
  const between = (from: number, end: number) =>
    (isStored ? topic.between(from, end) : topic.readBetween(from, end, key ?? prefix)).filter(
      (entry) => entry.key === (key ?? entry.key) && entry.key.startsWith(prefix),
    );
  const exposed = findUncommitted(topic, read, firstOffset, endOffset);
  if (exposed !== undefined) return `it ${exposed}`;
  let next = firstOffset;
  for (const entry of read) {
    if (entry.offset < next || entry.offset >= endOffset) {
      return `${describe(entry)} is not within offsets ${next} to ${endOffset}`;
    }
    const [expected] = between(entry.offset, entry.offset + 1);
    if (!isSame(entry, expected)) {
      return `it has ${describe(entry)}, expected ${expected ? describe(expected) : "no record"}`;
    }
    next = entry.offset + 1;
  }
  const offsets = new Set(read.map(({ offset }) => offset));
  const missing = between(firstOffset, endOffset).filter(
    (entry) => !offsets.has(entry.offset) && !((key ?? prefix) !== "" && topic.mayBeHidden(entry)),
  );
  const canceled = new Set(missing.filter((entry) => !isStored && topic.mayBeCanceled(entry)));
  const lost = missing.find(
    (entry) => !topic.mayBeRemoved(entry, compactedTo) && !canceled.has(entry),
  );
  if (lost !== undefined) return `${describe(lost)} is missing`;

  const latest = latestByKey([...between(heldFrom, firstOffset), ...read]);
  // A canceled record that readers skip replaces no value. A tombstone before it must still arrive.
  const expected = latestByKey(between(heldFrom, compactedTo).filter((one) => !canceled.has(one)));
  for (const tombstone of missing.filter((entry) => expected.get(entry.key) === entry)) {
    const kept = latest.get(tombstone.key);
    if (kept === undefined || kept.isDeletion) continue;
    return `${describe(tombstone)} is missing without DELETIONS_MISSED, so the reader keeps ${describe(kept)}`;
  }
  return undefined;
}

/** A read must not return an aborted record, and must neither return nor pass an open one. */
export function findUncommitted(
  topic: TopicHistory,
  read: readonly Entry[],
  firstOffset: number,
  endOffset: number,
): string | undefined {
  const aborted = read.find(({ offset }) => topic.aborted.has(offset));
  if (aborted !== undefined) return `has the aborted ${describe(aborted)}`;
  const from = Math.max(firstOffset, topic.now.firstOffset);
  const open = [...topic.undecided.values()].find(
    ({ offset }) => offset >= from && offset < endOffset,
  );
  return open && `goes beyond the open ${describe(open)}`;
}

export function latestByKey(entries: readonly Entry[]): Map<string, Entry> {
  return new Map(entries.map((entry) => [entry.key, entry]));
}
