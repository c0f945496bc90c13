/* What a restore to a consistent cut must have (ADR 63). These rules use only the histories and the command's output. */
import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, type TopicHistory } from "../history.ts";
import type { Transaction } from "../transactions/checker.ts";

/** Each partition is captured at most this long before the time of the cut. */
export const HOLD_US_MAX = 1e6;

/** A topic or a partition just after its restore. */
export interface RestoredPart {
  readonly source: TopicHistory;
  readonly firstOffset: number;
  readonly nextOffset: number;
  readonly records: readonly Entry[];
  readonly cutUs: number | undefined;
}

/** The time of the last cut to which `proglog restore` has said that it restores a topic. */
export function findCutUs(messages: string, topic: string): number | undefined {
  const lines = [
    ...messages.matchAll(/Restoring (.+) to the consistent cut \d+ of (\S+)\.(\d{6})Z/g),
  ];
  const [, , seconds, fraction] =
    lines.findLast(([, names]) => names?.split(/,? /).includes(topic)) ?? [];
  return seconds === undefined ? undefined : Date.parse(`${seconds}Z`) * 1_000 + Number(fraction);
}

/** The partitions that `proglog restore` has named when it failed for lack of a cut. Empty after any other outcome. */
export function findRefused(messages: string): string[] {
  if (!messages.includes("because no consistent cut covers all of these topics")) return [];
  const [, ...lists] =
    /The last ones in (.+) may lack .+ settlements in (.+)\. Check/.exec(messages) ?? [];
  return lists.flatMap((names) => names.split(/,? /));
}

/** A cut may omit the transactions that were still open at `heldUs`. {@link findSplit} checks that it omits all of each. */
export function withoutOmitted(
  source: TopicHistory,
  records: readonly Entry[],
  heldUs: number,
): TopicHistory {
  const offsets = new Set(
    source.entries.all.flatMap((one) => ((one.committedUs ?? 0) >= heldUs ? one.offset : [])),
  );
  for (const { offset } of records) offsets.delete(offset);
  return source.without(offsets);
}

/** The server's own tombstones have no ID, so their place stands for it. */
function idOf(source: TopicHistory, { cause, content, offset }: Entry): string {
  return cause === undefined ? content : `${source.id} at ${offset}`;
}

/** Whether the restore has each committed record, by ID. It leaves out those that retention or compaction may have removed, and canceled ones. */
export function findPresence(parts: readonly RestoredPart[]): Map<string, boolean> {
  const presence = new Map<string, boolean>();
  for (const { source, firstOffset, nextOffset, records } of parts) {
    const offsets = new Set(records.map(({ offset }) => offset));
    const latest = new Map(records.map((entry) => [entry.key, entry]));
    for (const entry of source.between(firstOffset, source.now.logEndOffset)) {
      const { key, offset } = entry;
      const isUnknown =
        !offsets.has(offset) &&
        offset < nextOffset &&
        source.mayBeRemoved(entry, nextOffset) &&
        (latest.get(key)?.isDeletion !== false || (latest.get(key)?.offset ?? 0) > offset);
      // An earlier restore may have copied only a part of a transaction.
      const isInherited = source.origin?.source.entries.get(offset) === entry;
      const isCanceled = !offsets.has(offset) && source.mayBeCanceled(entry);
      if (!isUnknown && !isInherited && !isCanceled)
        presence.set(idOf(source, entry), offsets.has(offset));
    }
  }
  return presence;
}

/** Describes a transaction that the restore has without one of its records, or without a record that it has read. */
export function findSplit(
  { transactions }: ActorContext,
  parts: readonly RestoredPart[],
): string | undefined {
  const presence = findPresence(parts);
  const restored = new Map<Transaction | undefined, Entry>();
  for (const entry of parts.flatMap(({ records }) => records))
    if (presence.get(entry.content)) restored.set(transactions.ownerOf(entry), entry);
  for (const [transaction, entry] of restored) {
    if (transaction === undefined) continue;
    const { name, records, reads } = transaction;
    const missing = records.find(({ id }) => presence.get(id) === false);
    if (missing !== undefined)
      return `has restored a part of ${name}: ${describe(entry)}, but not ${missing.id} in ${missing.topic}`;
    for (const { topic, key, readOffset } of reads) {
      const read = topic.between(0, readOffset).findLast((one) => one.key === key);
      const isAtCut = parts.some(({ source, cutUs }) => source === topic && cutUs !== undefined);
      if (isAtCut && read !== undefined && presence.get(idOf(topic, read)) === false)
        return `has restored ${name} without ${describe(read)} of ${topic}, which it has read`;
    }
  }
  return undefined;
}
