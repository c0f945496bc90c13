/** The reads that concern partitions or start at a cursor. This code is loaded on first use. */

import { partitionName, partitionWithId } from "../../base/partitions.ts";
import { afterGrowth, type Cursor, formatCursor, parseCursor } from "../../client-core/cursor.ts";
import { startAt } from "../../client-core/partition-feeds.ts";
import {
  layoutOf,
  PartitionedReader,
  type PartitionedReadOptions,
  type PartitionLayout,
} from "../../client-core/partitioned-reader.ts";
import { type ReadOptions as LogReadOptions, read } from "../../client-core/reader.ts";
import { splitFields } from "../../client-core/wire.ts";
import { readStart } from "../arguments.ts";
import { invalid, toCount } from "../input.ts";
import { LogError } from "../log-error.ts";
import { inPartition, noSuchPartition, partitionRequired } from "../partition-errors.ts";
import type { Session } from "../session.ts";
import type { ReadOptions } from "../types.ts";
import { Received } from "../values/values.ts";
import type { FollowCalls } from "./follow.ts";
import { logRecords } from "./log-records.ts";

const SHOWN_CHARACTERS_MAX = 40;

/** A read without its start. */
export type Reading = Omit<LogReadOptions, "start">;

/** @param required the refusal of the read as a plain one, if it was tried @returns the records of each message */
export async function* readPartitions(
  log: Session,
  reading: Reading,
  options: ReadOptions,
  required?: LogError,
): AsyncGenerator<Received[]> {
  const progress = { ...options };
  try {
    yield* readFrom(log, reading, progress, required);
  } catch (thrown) {
    const cursor = typeof progress.from === "string" && parseCursor(progress.from);
    const grown = cursor && thrown instanceof LogError && afterGrowth(cursor, thrown.metadata);
    if (!grown) throw thrown;
    yield* readPartitions(log, reading, { ...options, from: formatCursor(grown) });
  }
}

/** @param progress the options of the read; see {@link logRecords} */
async function* readFrom(
  log: Session,
  reading: Reading,
  progress: ReadOptions,
  required: LogError | undefined,
): AsyncGenerator<Received[]> {
  const { from = "start", partition } = progress;
  const { topic } = reading;
  if (partition !== undefined) toCount(partition, "partition");
  const start = typeof from === "string" && from[0] === "c" ? toCursor(from) : readStart(from);
  const cursor = "positions" in start ? start : undefined;
  if (cursor === undefined || cursor.positions.length === 1) {
    const one = { ...reading, ...("positions" in start ? resumed(start) : { start }) };
    if (required === undefined || cursor !== undefined)
      return yield* readOne(one, partition, progress);
    const layout = layoutOf(required.metadata);
    if (one.start.offset === undefined) return yield* merged(log, reading, layout, { start });
    const advice = "pass a cursor, or the option partition";
    throw partitionRequired(topic, layout, `read from offset ${from}`, advice);
  }
  const { topicId } = cursor;
  const partitionCount = cursor.positions.length;
  const keyed = await checkCursor(reading, cursor);
  if (partition !== undefined && partition >= partitionCount) {
    throw noSuchPartition(topic, partition, partitionCount);
  }
  const only = partition ?? keyed;
  const selected = { start: cursor, ...(only !== undefined && { partitions: [only] }) };
  yield* merged(log, reading, { topicId, partitionCount }, selected);
}

function toCursor(text: string): Cursor {
  const cursor = parseCursor(text);
  if (cursor !== undefined) return cursor;
  throw invalid(text.slice(0, SHOWN_CHARACTERS_MAX), "from", "the whole cursor of a record");
}

function resumed(cursor: Cursor) {
  const {
    topicId,
    positions: [position],
  } = cursor;
  const start = position === undefined ? startAt(cursor) : { offset: position.offset };
  return { topicId, start, cleanOffset: position?.cleanOffset ?? 0 };
}

/** Reads one partition, or from the cursor of one. */
async function* readOne(
  options: LogReadOptions,
  partition: number | undefined,
  progress: ReadOptions,
): AsyncGenerator<Received[]> {
  const { topic } = options;
  let hasBegun = false;
  try {
    const name = partition === undefined ? topic : partitionName(topic, partition);
    for await (const received of logRecords({ ...options, topic: name }, progress)) {
      hasBegun = true;
      yield received;
    }
  } catch (thrown) {
    if (hasBegun || !(thrown instanceof LogError)) throw thrown;
    // The only partition of a topic has the topic's own name.
    if (partition === 0 && thrown.reason === "TOPIC_NOT_FOUND") {
      return yield* readOne(options, undefined, progress);
    }
    if (!hasLayout(thrown)) throw thrown;
    const layout = layoutOf(thrown.metadata);
    const own = partitionWithId(options.topicId, layout.topicId, layout.partitionCount);
    // The ID of a partition is below that of its topic if the topic has grown since.
    if (own === undefined && options.topicId >= layout.topicId) throw replaced(topic);
    const advice = `the cursor covers only one, so pass { partition: ${own ?? "N"} }`;
    throw partitionRequired(topic, layout, "resume the read", advice);
  }
}

/**
 * Makes sure that a cursor covers all partitions of this topic.
 * @returns the partition of the read's key, if the server has selected one
 */
async function checkCursor(reading: Reading, cursor: Cursor): Promise<number | undefined> {
  const probe = { ...reading, topicId: cursor.topicId, start: { lastRecords: 0 } };
  try {
    for await (const { partition } of read(probe)) {
      if (partition !== undefined && partition < cursor.positions.length) return partition;
      break;
    }
  } catch (thrown) {
    if (!(thrown instanceof LogError)) throw thrown;
    if (!hasLayout(thrown))
      throw thrown.reason === "TOPIC_REPLACED" ? replaced(reading.topic) : thrown;
    const { topicId, partitionCount } = layoutOf(thrown.metadata);
    if (topicId === cursor.topicId && partitionCount === cursor.positions.length) return undefined;
  }
  throw replaced(reading.topic);
}

/** True if the server asks for a partition, and not because the topic has grown. */
function hasLayout({ reason, metadata }: LogError): boolean {
  return reason === "PARTITION_REQUIRED" && metadata["grownFrom"] === undefined;
}

async function* merged(
  { calls }: Session,
  reading: Reading,
  { topicId, partitionCount }: Omit<PartitionLayout, "isByKey">,
  selected: Pick<PartitionedReadOptions, "start" | "partitions">,
): AsyncGenerator<Received[]> {
  const { clock, random, topic, selection, signal, triesMax = 0 } = reading;
  const reader = new PartitionedReader({
    clock,
    random,
    topic,
    signal,
    triesMax,
    topicId,
    partitionCount,
    ...selected,
    ...(selection && { selection }),
    follows: reading.end === undefined,
    calls: {
      onRetry: reading.calls.onRetry,
      watchesSilence: true,
      failureOf: calls.failureOf,
      error: calls.error,
      async *consumeStream(request, stop) {
        const messages = (reading.calls as FollowCalls).subscribe(request, stop);
        for await (const message of messages) yield splitFields(message);
      },
      consume: async (request, stop) =>
        splitFields(await calls.call("LogService/Consume", request, stop)),
      inPartition: (thrown, partition) => inPartition(calls.failureOf(thrown), topic, partition),
    },
  });
  for await (const message of reader.messages()) {
    const received: Received[] = [];
    message.forEachRecord(
      (record, partition) => received.push(new Received(record, partition, reader.mark())) > 0,
    );
    yield received;
  }
}

function replaced(topic: string): LogError {
  const message = `Cannot resume the read of topic "${topic}": the cursor belongs to another topic, or to an earlier one of this name`;
  return new LogError(message, {
    code: "not_found",
    reason: "TOPIC_REPLACED",
    metadata: { topic },
  });
}
