import type { Cursor, PartitionPosition } from "../../../base/cursor.ts";
import { allPartitions } from "../../../base/partitions.ts";
import { offsetNeedsPartition, rangeOf } from "../../../topics/records/partitioning.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import { type PartitionStart, startIn } from "../places.ts";
import type { Selection } from "../selection.ts";
import { coveringChecked } from "./earlier-cursors.ts";
import { readWholePage } from "./page-reader.ts";

/**
 * Where a read of a whole topic starts in each partition. For the last records, oldest first, it reads them.
 * @throws PARTITION_REQUIRED for an offset; as {@link coveringChecked}; the error of a partition
 */
export async function startsOf(whole: WholeTopic, selection: Selection): Promise<PartitionStart[]> {
  const { topic } = whole;
  const { cursor, includesOpen = false, isNewestFirst, start } = selection;
  if (cursor !== undefined)
    return startsAt(await coveringChecked(whole, selection, cursor), isNewestFirst);
  if (start?.at === "offset")
    throw offsetNeedsPartition(topic, `Pass a cursor, or name a partition, ${rangeOf(topic)}`);
  if (start?.at === "last" && start.count > 0 && !isNewestFirst)
    return await findLast(whole, selection, start.count);
  const own = start?.at === "last" ? { ...start, count: 0 } : start;
  const each = { start: own, cursor: undefined, cleanOffset: 0, includesOpen };
  return allPartitions(topic.partitionCount).map(() => each);
}

function startsAt(cursor: Cursor, isNewestFirst: boolean): PartitionStart[] {
  return cursor.positions.map((_, partition) => startIn(cursor, partition, isNewestFirst));
}

/** Reads newest first to find where the last `count` records of all partitions together begin. */
async function findLast(whole: WholeTopic, selection: Selection, count: number) {
  const back = { ...selection, start: undefined, end: undefined, isNewestFirst: true };
  const cursorOf = (positions: readonly (PartitionPosition | undefined)[]) => ({
    topicId: whole.topic.id,
    positions,
    timeUs: 0,
  });
  let starts = await startsOf(whole, back);
  for (let left = count; ;) {
    const request = { ...back, recordsMax: left, bytesMax: 0, waitMs: 0 };
    const { slice, ends } = await readWholePage(whole, request, starts);
    left -= slice.recordCount;
    // There are never more records than offsets.
    const takesAll = left >= slice.resumeOffset;
    if (left === 0 || takesAll) {
      // The position 0 may have been trimmed.
      const positions = ends.map((end) => (takesAll || end.offset === 0 ? undefined : end));
      return startsAt(cursorOf(positions), false);
    }
    starts = startsAt(cursorOf(ends), true);
  }
}
