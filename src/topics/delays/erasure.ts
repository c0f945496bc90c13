/*
 * Erases the copies of delayed records that compaction would otherwise keep for ever (ADR 55). A copy is appended when
 * its record is due, so it can follow the tombstone of its key, and then nothing supersedes it. It is an *orphan* once
 * its original is gone, and is removed when no consumer group needs it. The same applies to a cancellation
 * and a new time.
 */
import { type Decoded, INTEGER, listOf, struct } from "../../base/codec.ts";
import type { GroupTable } from "../groups/table.ts";
import type { DelayTable } from "./table.ts";

/** With more unfinished copies, the erasure ends at the first one that does not fit. */
export const KEPT_COPIES_MAX = 1_000;

/** Each erasure reads the topic, so those that cannot reach every copy yet are this far apart. */
const PAUSE_MS = 600_000;

const RANGE_FIELDS = {
  /** Orphans below this offset are removed. It is at most the end of the compaction, and never falls. */
  endOffset: INTEGER,
  /** The exceptions, ascending: consumer groups have not finished these offsets, which may be dead letters. */
  kept: listOf(INTEGER),
};

/** The fields of the command `erase-copies`. */
export const ERASURE_RANGE = struct(RANGE_FIELDS);
export type ErasureRange = Decoded<typeof ERASURE_RANGE>;

/** The last erasure of a topic: a part of its state. Each replica carries it out in its own files. */
export const ORPHAN_ERASURE = struct({
  /** The Raft index of its command, or 1 after a restore. */
  id: INTEGER,
  ...RANGE_FIELDS,
  /** The leader's clock, the topic's first offset and `CompactionPoint.removedTombstonesEnd` at that command. */
  timeUs: INTEGER,
  startOffset: INTEGER,
  removedTombstonesEnd: INTEGER,
});
export type OrphanErasure = Decoded<typeof ORPHAN_ERASURE>;

export const NO_ORPHAN_ERASURE: OrphanErasure = {
  id: 0,
  endOffset: 0,
  kept: [],
  timeUs: 0,
  startOffset: 0,
  removedTombstonesEnd: 0,
};

/** The parts of a topic's state that decide an erasure. */
interface ErasedPartition {
  readonly orphanErasure: OrphanErasure;
  readonly compaction: { readonly endOffset: number; readonly removedTombstonesEnd: number };
  readonly startOffset: number;
  readonly delays: DelayTable;
  readonly groups: GroupTable;
}

/** Applies the command `erase-copies`. */
export function orphanErasureAfter(
  { orphanErasure: last, compaction, startOffset }: ErasedPartition,
  range: ErasureRange & { readonly clockUs: number },
  raftIndex: number,
): OrphanErasure {
  if (range.endOffset < last.endOffset || range.endOffset > compaction.endOffset) return last;
  const { removedTombstonesEnd } = compaction;
  const { endOffset, kept, clockUs: timeUs } = range;
  return { id: raftIndex, endOffset, kept, timeUs, startOffset, removedTombstonesEnd };
}

/** The erasure of a topic that was restored from `archived`, begins at `firstOffset`, and is compacted up to `compactedTo`. */
export function restoredOrphanErasure(
  archived: OrphanErasure,
  firstOffset: number,
  compactedTo: number,
): OrphanErasure {
  if (archived.id === 0 || compactedTo === 0) return NO_ORPHAN_ERASURE;
  const endOffset = Math.min(archived.endOffset, compactedTo);
  const startOffset = Math.min(archived.startOffset, firstOffset);
  return { ...NO_ORPHAN_ERASURE, id: 1, endOffset, kept: archived.kept, startOffset };
}

/**
 * What the leader proposes to erase next; undefined if nothing is due.
 * @param maxLagMs the topic's `compactionMaxLagMs`
 */
export function nextOrphanErasure(
  state: ErasedPartition,
  nowUs: number,
  maxLagMs: number,
): ErasureRange | undefined {
  const { orphanErasure: last, compaction, delays, startOffset } = state;
  const hasCopies = (from: number, end: number) =>
    Math.max(from, startOffset) < end &&
    delays.copies.mayHaveBetween(Math.max(from, startOffset), end);
  // A trim, or the removal of a delayed tombstone, makes orphans of copies that were judged before.
  const hasLostOriginals =
    (startOffset > last.startOffset ||
      compaction.removedTombstonesEnd > last.removedTombstonesEnd) &&
    hasCopies(0, last.endOffset);
  const isWaiting = last.kept.length > 0 || hasCopies(last.endOffset, compaction.endOffset);
  if (!isWaiting && !hasLostOriginals) return undefined;

  const { from, open } = unfinishedOf(state, (offset) => hasCopies(offset, offset + 1));
  // A group that was created or moved since the last erasure may need copies below its end, whose originals a trim took.
  if (startOffset > last.startOffset && hasCopies(from, last.endOffset)) return undefined;
  const stillKept = last.kept.filter((offset) => offset >= from || open.has(offset));
  const reached = Math.max(last.endOffset, Math.min(from, compaction.endOffset));
  const needed = new Set([...stillKept, ...[...open].filter((offset) => offset < reached)]);
  const all = [...needed].sort((left, right) => left - right);
  const range = { endOffset: all[KEPT_COPIES_MAX] ?? reached, kept: all.slice(0, KEPT_COPIES_MAX) };
  if (range.endOffset < last.endOffset) return undefined;

  const hasNew = hasCopies(last.endOffset, range.endOffset);
  if (hasNew && !hasCopies(range.endOffset, compaction.endOffset)) return range;
  const pauseUs = Math.min(maxLagMs || PAUSE_MS, PAUSE_MS) * 1_000;
  const isRested = Math.abs(nowUs - last.timeUs) >= pauseUs;
  const hasWork = hasNew || hasLostOriginals || stillKept.length < last.kept.length;
  return isRested && hasWork ? range : undefined;
}

/** Some consumer group may need every record from `from` on. Below it, only the copies in `open` are needed. */
function unfinishedOf({ groups }: ErasedPartition, mayBeCopy: (offset: number) => boolean) {
  let from = Number.POSITIVE_INFINITY;
  const open = new Set<number>();
  for (const { state } of groups.all()) {
    from = Math.min(from, state.position, state.packed.lanes.oldestNext);
    for (const { next } of state.lanes.behind()) from = Math.min(from, next);
    for (const { offset } of state.openRecords()) if (mayBeCopy(offset)) open.add(offset);
    let count = 0;
    for (const { offset } of state.packed.letters.rows()) {
      if (!mayBeCopy(offset)) continue;
      open.add(offset);
      count += 1;
      if (count <= KEPT_COPIES_MAX) continue;
      // No erasure gets past so many exceptions.
      from = Math.min(from, offset);
      break;
    }
  }
  return { from, open };
}
