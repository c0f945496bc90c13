/** Checks the cursors that programs pass to reads. */

import { ByteWriter } from "../../base/bytes.ts";
import { type Cursor, earlierIdOf, formatCursor, parseCursor } from "../../base/cursor.ts";
import { partitionName, partitionWithId } from "../../base/partitions.ts";
import { layoutOf } from "../../client-core/partition-layout.ts";
import { encodeSelection, type ReadOptions, read } from "../../client-core/reader.ts";
import {
  CONSUME_REQUEST_CURSOR_NUMBER,
  CONSUME_REQUEST_MAX_RECORDS_TAG,
  CONSUME_REQUEST_TOPIC_TAG,
} from "../../gen/fields.ts";
import { invalid } from "../input.ts";
import { LogError } from "../log-error.ts";
import { partitionRequired } from "../partition-errors.ts";
import type { Session } from "../session.ts";
import type { Until } from "./log-records.ts";
import { retrier } from "./retrier.ts";

const SHOWN_CHARACTERS_MAX = 40;

/** A read without its start. */
export type Reading = Omit<ReadOptions, "start"> & {
  readonly until?: Until | undefined;
  readonly isAfterSplit?: boolean;
};

/** @param option its name @throws {TypeError} */
export function toCursor(text: string, option: string): Cursor {
  const cursor = parseCursor(text);
  if (cursor !== undefined) return cursor;
  throw invalid(text.slice(0, SHOWN_CHARACTERS_MAX), option, "the whole cursor of a record");
}

/**
 * Makes sure that a cursor covers all partitions of this topic.
 * @returns how the topic is partitioned, and whether the server has selected the partition of the read's key
 */
export async function checkCursor(
  reading: Reading,
  cursor: Cursor,
): Promise<{ isByKey: boolean; isKeyed?: true }> {
  const probe = { ...reading, topicId: cursor.topicId, start: { lastRecords: 0 } };
  try {
    for await (const { partition } of read(probe)) {
      if (partition !== undefined && partition < cursor.positions.length)
        return { isByKey: true, isKeyed: true };
      break;
    }
  } catch (thrown) {
    if (!(thrown instanceof LogError)) throw thrown;
    if (!hasLayout(thrown))
      throw thrown.reason === "TOPIC_REPLACED" ? replaced(reading.topic) : thrown;
    const { topicId, partitionCount, isByKey } = layoutOf(thrown.metadata);
    if (topicId === cursor.topicId && partitionCount === cursor.positions.length)
      return { isByKey };
  }
  throw replaced(reading.topic);
}

/**
 * A topic that had one partition shares its first ID with partition 0. A cursor of that partition must not be extended if it
 * lies beyond the split, which a child can tell.
 */
export async function checkBeforeSplit(
  log: Session,
  { selection, signal, topic }: Reading,
  cursor: Cursor,
) {
  const request = new ByteWriter().u8(CONSUME_REQUEST_TOPIC_TAG).text(partitionName(topic, 1));
  // The caller may be allowed to read only these keys.
  if (selection) encodeSelection(request, selection);
  request.varint(CONSUME_REQUEST_CURSOR_NUMBER * 8 + 2).text(formatCursor(cursor));
  const body = request.u8(CONSUME_REQUEST_MAX_RECORDS_TAG).varint(1).finish();
  await retrier(log, signal)(() => log.calls.call("LogService/Consume", body, signal));
}

/** True if the server asks for a partition, and not because the topic has grown. */
export function hasLayout({ reason, metadata }: LogError): boolean {
  return reason === "PARTITION_REQUIRED" && earlierIdOf(metadata) === undefined;
}

/** The error for a cursor of one partition with this ID. @param required the server has asked for a partition */
export function notCovered(topic: string, id: number, required: LogError): LogError {
  const layout = layoutOf(required.metadata);
  const own = partitionWithId(id, layout.topicId, layout.partitionCount);
  // The ID of a partition is below that of its topic if the topic has grown since.
  if (own === undefined && id >= layout.topicId) return replaced(topic);
  const advice = `the cursor covers only one, so pass { partition: ${own ?? "N"} }`;
  return partitionRequired(topic, layout, "resume the read", advice);
}

function replaced(topic: string): LogError {
  const message = `Cannot resume the read of topic "${topic}": the cursor belongs to another topic, or to an earlier one of this name`;
  return new LogError(message, {
    code: "not_found",
    reason: "TOPIC_REPLACED",
    metadata: { topic },
  });
}
