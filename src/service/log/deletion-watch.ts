import { ProglogError } from "../../base/errors.ts";
import type { Partition } from "../../topics/topics.ts";
import { isOfList } from "./live-list.ts";
import type { Selection } from "./selection.ts";

type MarkedPartition = Pick<Partition, "info" | "status" | "marks">;

/**
 * Refuses readers of a compacted topic that would miss a deletion: a mark has been removed, and the reader may have the
 * records that it deletes.
 */
export class DeletionWatch {
  /** Deletion marks below this offset delete nothing that the reader has got, or will get. */
  readonly cleanOffset: number;
  readonly #topic: MarkedPartition;

  constructor(
    topic: MarkedPartition,
    { start, cleanOffset: given }: Pick<Selection, "start" | "cleanOffset">,
    offset: number,
  ) {
    this.#topic = topic;
    // A list has records from anywhere below its offset.
    const cleanOffset = isOfList(given) ? 0 : given;
    // A reader that names an offset may have read the records before it at any time in the past.
    const isNew = start?.at !== "offset" || offset <= topic.status().firstOffset;
    const known = cleanOffset > 0 ? cleanOffset : isNew ? Number.POSITIVE_INFINITY : offset;
    // Never 0 for a reader that had an offset: it would keep that one. A mark at offset 0 deletes nothing.
    const least = cleanOffset > 0 ? 1 : 0;
    this.cleanOffset = Math.max(least, Math.min(known, topic.marks.cleanOffset));
  }

  /** Call it after the records from `offset` on were read. @throws DELETIONS_MISSED */
  check(offset: number): void {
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
}
