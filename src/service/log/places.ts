/* Checks that a cursor belongs to a topic, and finds the places in its partitions that the cursor stands for (ADR 106). */
import {
  type Cursor,
  extendCursor,
  formatCursor,
  formatPosition,
  joinCursor,
  type PartitionPosition,
} from "../../base/cursor.ts";
import { ProglogError } from "../../base/errors.ts";
import { hasSplit, ownIdOf } from "../../base/generations.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { type PartitionedTopic, partitionRequired } from "../../topics/records/partitioning.ts";
import type { Partition } from "../../topics/topics.ts";
import type { Bound } from "./bounds.ts";
import type { End, Selection } from "./selection.ts";

/** The fields of a selection that say where it starts in one partition. */
export type PartitionStart = Required<
  Pick<Selection, "start" | "cleanOffset" | "includesOpen" | "cursor">
>;

/** A read of one partition, without its cursors. */
export interface PlacedRead<Request> {
  /** It has a `start` instead of a cursor. */
  readonly request: Request;
  readonly bound: Bound | undefined;
  /** Makes the cursor of a response. It keeps the positions that the request's cursor has for other partitions. */
  readonly cursorAt: (position: PartitionPosition) => string;
}

/** Resolves the cursors of a request that one partition serves. @throws TOPIC_REPLACED */
export function placeIn<Request extends Selection>(
  topic: Partition,
  request: Request,
): PlacedRead<Request> {
  const { cursor: given, end, isNewestFirst } = request;
  const bound =
    end?.at === "cursor" ? boundIn(...locate(topic, end.cursor)) : end && { timeUs: end.timeUs };
  if (given === undefined) {
    const topicId = topic.info.id;
    const cursorAt = (at: PartitionPosition) => cursorOfOne(topicId, at);
    return { request, bound, cursorAt };
  }
  const [cursor, index] = locate(topic, given);
  // Nothing precedes the first record. As an offset, that position would be lost with the next trim.
  const stays = isNewestFirst && cursor.positions[index] === undefined && cursor.timeUs === 0;
  // The other partitions from the same parent may still be at this position.
  const isBeforeSplit =
    cursor.isBeforeSplit === true ||
    (cursor.positions[index]?.offset ?? 0) < (topic.splitGate?.splitOffset ?? 0);
  return {
    request: { ...request, ...startIn(cursor, index, isNewestFirst) },
    bound,
    cursorAt(at) {
      if (stays) return formatCursor(cursor);
      if (cursor.positions.length === 1) return cursorOfOne(cursor.topicId, at);
      return formatCursor({
        ...cursor,
        positions: cursor.positions.with(index, at),
        isBeforeSplit,
      });
    },
  };
}

/** The tails of a partition are woken one after the other, and nearly all need the same cursor. */
let lastOfOne = { topicId: 0, offset: 0, cleanOffset: 0, text: "" };

function cursorOfOne(topicId: number, position: PartitionPosition): string {
  const { offset, cleanOffset } = position;
  const last = lastOfOne;
  if (last.topicId !== topicId || last.offset !== offset || last.cleanOffset !== cleanOffset)
    lastOfOne = {
      topicId,
      offset,
      cleanOffset,
      text: joinCursor([formatPosition(position)], topicId),
    };
  return lastOfOne.text;
}

/** Where a read from a cursor starts in one of its partitions. */
export function startIn(cursor: Cursor, partition: number, isNewestFirst: boolean): PartitionStart {
  const { offset, cleanOffset = 0 } = cursor.positions[partition] ?? {};
  const { timeUs, includesOpen = false } = cursor;
  const rest = { cursor: undefined, cleanOffset, includesOpen: false };
  if (offset !== undefined) return { ...rest, start: { at: "offset", offset } };
  if (timeUs > 0) return { ...rest, start: { at: "time", timeUs }, includesOpen };
  return { ...rest, start: isNewestFirst ? { at: "offset", offset: 0 } : undefined };
}

/** Where a read ends in one partition. @param end if it is a cursor, it covers the topic */
export function endIn(end: End | undefined, partition: number): Bound | undefined {
  return end?.at === "cursor" ? boundIn(end.cursor, partition) : end && { timeUs: end.timeUs };
}

function boundIn({ positions, timeUs }: Cursor, partition: number): Bound {
  const offset = positions[partition]?.offset;
  return offset === undefined && timeUs > 0 ? { timeUs } : { offset: offset ?? 0 };
}

/**
 * Returns the cursor with the topic's present ID, and with a position for each of its partitions.
 * @throws TOPIC_REPLACED; PARTITION_REQUIRED for the cursor of a single partition
 */
export function covering(topic: PartitionedTopic, cursor: Cursor): Cursor {
  const whole = ofWholeTopic(topic, cursor);
  if (whole !== undefined) return whole;
  const { generations, id, name, partitionCount } = topic;
  const partitions = cursor.positions.length === 1 ? allPartitions(partitionCount) : [];
  const own = partitions.find((at) => ownIdOf(id, generations, at) === cursor.topicId);
  if (own === undefined) throw foreignCursor(name, id);
  const advice = `Name that partition, "${partitionName(name, own)}"`;
  throw partitionRequired(topic, "the cursor covers only one", advice);
}

/** @returns the cursor to continue, and the index of the partition among its positions */
function locate(topic: Partition, cursor: Cursor): [cursor: Cursor, index: number] {
  const { info, partition } = topic;
  if (cursor.positions.length === 1) {
    if (cursor.topicId === info.id) return [cursor, 0];
    if (isInherited(topic, cursor.topicId, cursor.positions[0]?.offset))
      return [{ ...cursor, topicId: info.id }, 0];
  }
  const whole = partition && ofWholeTopic(partition.topic, cursor);
  if (partition === undefined || whole === undefined) throw foreignCursor(info.name, info.id);
  return [whole, partition.index];
}

/**
 * Whether the partition was split from the one with this ID, so that a position in that one holds for it.
 * @throws TOPIC_REPLACED if the position follows that split
 */
export function isInherited(
  { info, partition, splitGate }: Partition,
  partitionId: number,
  offset = 0,
): boolean {
  if (partition === undefined || partitionId === info.id) return false;
  const { id, generations } = partition.topic;
  if (!hasSplit(generations)) return false;
  const shared = generations?.findLast(
    ({ partitionCount }) =>
      ownIdOf(id, generations, partition.index % partitionCount) === partitionId,
  );
  if (shared === undefined) return false;
  if (offset <= (splitGate?.offsetOfSplitFrom(shared.partitionCount) ?? 0)) return true;
  throw foreignCursor(info.name, info.id);
}

/** Returns undefined unless the cursor has covered all partitions at some time. */
function ofWholeTopic(topic: PartitionedTopic, cursor: Cursor): Cursor | undefined {
  const { positions, topicId } = cursor;
  const generation = (topic.generations ?? [topic]).find(({ id }) => id === topicId);
  if (generation?.partitionCount !== positions.length) return undefined;
  return topicId === topic.id ? cursor : extendCursor(cursor, { ...topic, topicId: topic.id });
}

function foreignCursor(topic: string, topicId: number): ProglogError {
  return new ProglogError(
    "TOPIC_REPLACED",
    `Cannot use the cursor in topic "${topic}": it belongs to another topic or partition, or to an earlier topic of this name`,
    { metadata: { topic, topicId } },
  );
}
