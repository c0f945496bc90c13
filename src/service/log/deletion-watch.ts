import { KEEPS_NOTHING } from "../../base/cursor.ts";
import { elementAt, hasReason, ProglogError } from "../../base/errors.ts";
import { isTombstone } from "../../topics/records/record.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { isOfList } from "./live-list.ts";
import { type Selection, sourceOf } from "./selection.ts";

type MarkedPartition = Pick<Partition, "info" | "status" | "tombstoneBounds"> &
  Partial<Pick<Partition, "compaction">>;

/**
 * Refuses readers that would miss a deletion: a tombstone has been removed, and the reader may have the
 * records that it deletes. A reader can also ask to be refused wherever compaction may have removed any record.
 */
export class DeletionWatch {
  /** Deletion marks below this offset delete nothing that the reader has got, or will get. */
  readonly cleanOffset: number;
  readonly #topic: MarkedPartition;
  readonly #requiresUncompacted: boolean;

  /** A reader of one key counts as new if the key's records show that it has missed nothing. */
  static async begin(
    topic: Partition,
    selection: Selection,
    offset: number,
    context: RequestContext,
  ): Promise<DeletionWatch> {
    const watch = new DeletionWatch(topic, selection, offset);
    const { isNewestFirst, isPrefix, key } = selection;
    if (isNewestFirst || isPrefix || key.length === 0 || !watch.#mayMiss(offset)) return watch;
    const asNew = new DeletionWatch(topic, { ...selection, cleanOffset: KEEPS_NOTHING }, offset);
    return (await missesNoDeletion(topic, selection, offset, context)) ? asNew : watch;
  }

  constructor(
    topic: MarkedPartition,
    selection: Pick<Selection, "start" | "cleanOffset" | "requiresUncompacted">,
    offset: number,
  ) {
    const { start, cleanOffset: given, requiresUncompacted = false } = selection;
    this.#topic = topic;
    this.#requiresUncompacted = requiresUncompacted;
    // A list has records from anywhere below its offset.
    const cleanOffset = isOfList(given) ? 0 : given;
    // A reader that names an offset may have read the records before it at any time in the past.
    const isNew = start?.at !== "offset" || offset <= topic.status().firstOffset;
    const known = cleanOffset > 0 ? cleanOffset : isNew ? Number.POSITIVE_INFINITY : offset;
    // Never 0 for a reader that had an offset: it would keep that one. A mark at offset 0 deletes nothing.
    const least = cleanOffset > 0 ? 1 : 0;
    this.cleanOffset = Math.max(least, Math.min(known, topic.tombstoneBounds.cleanOffset));
  }

  /** Call it after the records from `offset` on were read. @throws DELETIONS_MISSED, OFFSET_OUT_OF_RANGE */
  check(offset: number): void {
    if (this.#requiresUncompacted) this.#checkUncompacted(offset);
    if (!this.#mayMiss(offset)) return;
    const { removedTombstonesEnd } = this.#topic.tombstoneBounds;
    const { name } = this.#topic.info;
    const { firstOffset, nextOffset } = this.#topic.status();
    throw new ProglogError(
      "DELETIONS_MISSED",
      `Cannot read topic "${name}" from offset ${offset}: tombstones below offset ${removedTombstonesEnd} have been removed, so the reader may have missed deletions`,
      { metadata: { offset, marksBefore: removedTombstonesEnd, firstOffset, nextOffset } },
    );
  }

  #mayMiss(offset: number): boolean {
    const { removedTombstonesEnd, cleanOffsetMin = removedTombstonesEnd } =
      this.#topic.tombstoneBounds;
    return offset < removedTombstonesEnd && this.cleanOffset < cleanOffsetMin;
  }

  /** `cleanOffset` cannot tell this: it rises only after a compaction has rewritten all of its segments. */
  #checkUncompacted(offset: number): void {
    const endOffset = this.#topic.compaction?.endOffset ?? 0;
    if (endOffset <= offset) return;
    const { name } = this.#topic.info;
    const { firstOffset, nextOffset } = this.#topic.status();
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `Cannot read a history in topic "${name}" from offset ${offset}: compaction may have removed some of its records below offset ${endOffset}`,
      { metadata: { offset, firstOffset, nextOffset } },
    );
  }
}

/**
 * The `clean_offset` of a response. The libraries of 0.22.0 take it for the end of a compaction when they read a key's history, so
 * such a reader gets the least value that replaces its own. It needs no more, because {@link DeletionWatch.begin} looks at its key.
 */
export function reportedCleanOffset(selection: Selection, cleanOffset: number): number {
  const { isPrefix, key, requiresUncompacted } = selection;
  const isHistory = requiresUncompacted && key.length > 0 && !isPrefix;
  return isHistory ? Math.min(selection.cleanOffset, 1) : cleanOffset;
}

/**
 * A removed tombstone precedes all remaining records of its key. The reader has therefore passed it if the first of those is at or
 * before `offset`. Nor does it need that tombstone if it gets a later one.
 */
async function missesNoDeletion(
  topic: Partition,
  selection: Selection,
  offset: number,
  context: RequestContext,
): Promise<boolean> {
  const source = sourceOf(topic, selection, context);
  const limits = { recordsMax: 1, bytesMax: 1, waiter: context };
  for (let at = 0; Math.max(at, topic.status().firstOffset) < topic.status().nextOffset;) {
    if (context.reason !== undefined) throw context.reason;
    const from = Math.max(at, topic.status().firstOffset);
    try {
      const run = await context.reserving(() => source.readRun(from, limits));
      at = run.resumeOffset;
      if (run.count === 0) continue;
      const first = elementAt(run.offsets, 0);
      if (!isTombstone(run.bytes.subarray(run.starts[0], run.ends[0]))) return first <= offset;
      return first < offset || first >= topic.tombstoneBounds.removedTombstonesEnd;
    } catch (error) {
      const isTrimmed = from < topic.status().firstOffset;
      if (!isTrimmed || !hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
    }
  }
  return false;
}
