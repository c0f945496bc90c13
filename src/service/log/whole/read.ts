import { type Cursor, formatCursor, type PartitionPosition } from "../../../base/cursor.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import { lastCountOf } from "../bounds.ts";
import type { ReadRequest, ReadResult } from "../read.ts";
import { coveringChecked } from "./earlier-cursors.ts";
import { readWholePage } from "./page-reader.ts";
import { startsOf } from "./starts.ts";

/** Reads one page of a partitioned topic. */
export async function readWhole(whole: WholeTopic, given: ReadRequest): Promise<ReadResult> {
  const { topic } = whole;
  const { end, isNewestFirst } = given;
  const covering = (one: Cursor) => coveringChecked(whole, given, one);
  const cursor = given.cursor && (await covering(given.cursor));
  const request = {
    ...given,
    cursor,
    end: end?.at === "cursor" ? { ...end, cursor: await covering(end.cursor) } : end,
  };
  const starts = await startsOf(whole, request);
  const { slice, ends, beginnings, splitOffsets } = await readWholePage(whole, request, starts);
  // Nothing precedes the first record. As an offset, that position would be lost with the next trim.
  const stays = (partition: number) =>
    isNewestFirst && cursor?.timeUs === 0 && cursor.positions[partition] === undefined;
  const cursorAt = (all: readonly PartitionPosition[]) => {
    const positions = all.map((position, partition) => (stays(partition) ? undefined : position));
    const isBeforeSplit = all.some(({ offset }, at) => offset < (splitOffsets[at] ?? 0));
    return formatCursor({ topicId: topic.id, positions, timeUs: 0, isBeforeSplit });
  };
  const places = {
    cursor: cursorAt(ends),
    isAtEnd: slice.isAtEnd || slice.recordCount === lastCountOf(request),
    startCursor: isNewestFirst ? cursorAt(beginnings) : undefined,
  };
  return { slice: { ...slice, ...places }, topicId: topic.id, cleanOffset: 0 };
}
