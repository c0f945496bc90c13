import { ProglogError } from "../../base/errors.ts";
import type { Partition } from "../../topics/topics.ts";
import { isOfList } from "./live-list.ts";
import type { Selection } from "./selection.ts";

type MarkedPartition = Pick<Partition, "info" | "status" | "marks"> &
  Partial<Pick<Partition, "compaction">>;

/**
 * Refuses readers of a compacted topic that would miss a deletion: a mark has been removed, and the reader may have the
 * records that it deletes. A reader can also ask to be refused wherever compaction may have removed any record.
 */
export class DeletionWatch {
  /** Deletion marks below this offset delete nothing that the reader has got, or will get. */
  readonly cleanOffset: number;
  readonly #topic: MarkedPartition;
  readonly #requiresUncompacted: boolean;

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
    this.cleanOffset = Math.max(least, Math.min(known, topic.marks.cleanOffset));
  }

  /** Call it after the records from `offset` on were read. @throws DELETIONS_MISSED, OFFSET_OUT_OF_RANGE */
  check(offset: number): void {
    if (this.#requiresUncompacted) this.#checkUncompacted(offset);
    const { marksBefore } = this.#topic.marks;
    if (marksBefore <= Math.max(offset, this.cleanOffset)) return;
    const { name } = this.#topic.info;
    const { firstOffset, nextOffset } = this.#topic.status();
    throw new ProglogError(
      "DELETIONS_MISSED",
      `Cannot read topic "${name}" from offset ${offset}: tombstones below offset ${marksBefore} have been removed, so the reader may have missed deletions`,
      { metadata: { offset, marksBefore, firstOffset, nextOffset } },
    );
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
