/*
 * Erases the copies of delayed records that compaction would otherwise keep for ever (ADR 55). A copy is appended when
 * its record is due, so it can follow the tombstone of its key, and then nothing supersedes it. It is an *orphan* once
 * its original is gone, and is removed when no consumer group needs it. The same applies to a cancellation
 * and a new time.
 */
import { type Decoded, INTEGER, listOf, struct } from "../../base/codec.ts";
import type { FrameRun } from "../../storage/frame-run.ts";
import type { GroupTable } from "../groups/table.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { type FoundCopy, findCopy, notBeforeOf } from "./copies.ts";
import { Schedule } from "./schedule.ts";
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
export const ERASURE = struct({
  /** The Raft index of its command, or 1 after a restore. */
  id: INTEGER,
  ...RANGE_FIELDS,
  /** The leader's clock, the topic's first offset and `CompactionPoint.marksBefore` at that command. */
  timeUs: INTEGER,
  startOffset: INTEGER,
  marksBefore: INTEGER,
});
export type Erasure = Decoded<typeof ERASURE>;

export const NO_ERASURE: Erasure = {
  id: 0,
  endOffset: 0,
  kept: [],
  timeUs: 0,
  startOffset: 0,
  marksBefore: 0,
};

/** The parts of a topic's state that decide an erasure. */
interface ErasedPartition {
  readonly erasure: Erasure;
  readonly compaction: { readonly endOffset: number; readonly marksBefore: number };
  readonly startOffset: number;
  readonly delays: DelayTable;
  readonly groups: GroupTable;
}

/** Applies the command `erase-copies`. */
export function erasureAfter(
  { erasure: last, compaction, startOffset }: ErasedPartition,
  range: ErasureRange & { readonly clockUs: number },
  raftIndex: number,
): Erasure {
  if (range.endOffset < last.endOffset || range.endOffset > compaction.endOffset) return last;
  const { marksBefore } = compaction;
  const { endOffset, kept, clockUs: timeUs } = range;
  return { id: raftIndex, endOffset, kept, timeUs, startOffset, marksBefore };
}

/** The erasure of a topic that was restored from `archived`, begins at `firstOffset`, and is compacted up to `compactedTo`. */
export function restoredErasure(
  archived: Erasure,
  firstOffset: number,
  compactedTo: number,
): Erasure {
  if (archived.id === 0 || compactedTo === 0) return NO_ERASURE;
  const endOffset = Math.min(archived.endOffset, compactedTo);
  const startOffset = Math.min(archived.startOffset, firstOffset);
  return { ...NO_ERASURE, id: 1, endOffset, kept: archived.kept, startOffset };
}

/**
 * What the leader proposes to erase next; undefined if nothing is due.
 * @param maxLagMs the topic's `compactionMaxLagMs`
 */
export function nextErasure(
  state: ErasedPartition,
  nowUs: number,
  maxLagMs: number,
): ErasureRange | undefined {
  const { erasure: last, compaction, delays, startOffset } = state;
  const hasCopies = (from: number, end: number) =>
    Math.max(from, startOffset) < end &&
    delays.copies.mayHaveBetween(Math.max(from, startOffset), end);
  // A trim, or the removal of a delayed tombstone, makes orphans of copies that were judged before.
  const hasLostOriginals =
    (startOffset > last.startOffset || compaction.marksBefore > last.marksBefore) &&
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

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/** Finds the orphans in the files of a replica that has finished its compaction. Records without a key are left alone. */
export class OrphanFinder {
  readonly #startOffset: number;
  readonly #topic: Pick<ErasedPartition, "startOffset">;
  readonly #kept: ReadonlySet<number>;
  /** The originals whose copies have not been read yet. They all waited at the same time, which bounds their number. */
  readonly #originals = new Schedule();

  /** @param topic its first offset may rise while the files are read */
  constructor({ kept, startOffset }: Erasure, topic: Pick<ErasedPartition, "startOffset">) {
    this.#topic = topic;
    this.#kept = new Set(kept);
    this.#startOffset = startOffset;
  }

  /**
   * Adds the offsets to remove below `endOffset` to `removed`. It must be given every record once, in order.
   * @returns the number of records below `endOffset`
   */
  visit(run: FrameRun, endOffset: number, removed: number[]): number {
    const { bytes, starts, ends, offsets, count } = run;
    for (let at = 0; at < count; at += 1) {
      const [start = 0, end = 0, offset = 0] = [starts[at], ends[at], offsets[at]];
      if (offset >= endOffset) return at;
      if (findCopy(bytes, start, end, copy)) {
        const { originalOffset } = copy;
        // The leader has not yet checked that no group needs such a copy. Its next erasure does.
        const isTrimmedSince =
          originalOffset >= this.#startOffset && originalOffset < this.#topic.startOffset;
        const isOrphan = !this.#originals.has(originalOffset) && !isTrimmedSince;
        if (copy.dueMs === undefined) this.#originals.remove(originalOffset);
        // A cancellation does not tell whether its original has a key. One without a key may outlast its trim in the files.
        const isErasable =
          copy.start === end
            ? originalOffset >= this.#startOffset
            : findKey(bytes, copy.start, end, key);
        if (isOrphan && isErasable && !this.#kept.has(offset)) removed.push(offset);
      } else if (notBeforeOf(bytes, start, end) !== undefined) {
        // A trimmed original goes before its copy. After the loss of a checkpoint it would seem to wait again.
        if (offset >= this.#startOffset) this.#originals.add(offset, 0);
        else if (findKey(bytes, start, end, key)) removed.push(offset);
      }
    }
    return count;
  }
}
