/** The reads that concern partitions or start at a cursor. This code is loaded on first use. */

import { type Cursor, formatCursor, parseCursor } from "../../base/cursor.ts";
import { partitionName } from "../../base/partitions.ts";
import { afterGrowth } from "../../client-core/cursor.ts";
import { startAt } from "../../client-core/partition-feeds.ts";
import {
  layoutOf,
  PartitionedReader,
  type PartitionedReadOptions,
  type PartitionLayout,
} from "../../client-core/partitioned-reader.ts";
import type { ReadOptions as LogReadOptions } from "../../client-core/reader.ts";
import { splitFields } from "../../client-core/wire.ts";
import { readStart } from "../arguments.ts";
import { toCount } from "../input.ts";
import { LogError } from "../log-error.ts";
import { inPartition, noSuchPartition, partitionRequired } from "../partition-errors.ts";
import type { Session } from "../session.ts";
import type { ReadOptions } from "../types.ts";
import { Received } from "../values/values.ts";
import {
  checkBeforeSplit,
  checkCursor,
  hasLayout,
  notCovered,
  type Reading,
  toCursor,
} from "./cursors.ts";
import type { FollowCalls } from "./follow.ts";
import { type Batch, isPast, logRecords } from "./log-records.ts";

/** @param required the refusal of the read as a plain one, if it was tried @returns the records of each message */
export async function* readPartitions(
  log: Session,
  reading: Reading,
  options: ReadOptions,
  required?: LogError,
): AsyncGenerator<Batch> {
  const progress = { ...options };
  try {
    yield* readFrom(log, reading, progress, required);
  } catch (thrown) {
    const cursor = typeof progress.from === "string" && parseCursor(progress.from);
    if (!cursor || !(thrown instanceof LogError)) throw thrown;
    const grown = afterGrowth(cursor, thrown.metadata);
    if (!grown) throw thrown;
    const isSaved = required === undefined && progress.from === options.from;
    const isAfterSplit = layoutOf(thrown.metadata).isByKey;
    if (isSaved && isAfterSplit && cursor.positions.length === 1)
      await checkBeforeSplit(log, reading, cursor);
    yield* readPartitions(
      log,
      { ...reading, isAfterSplit },
      { ...options, from: formatCursor(grown) },
    );
  }
}

/** @param progress the options of the read; see {@link logRecords} */
async function* readFrom(
  log: Session,
  reading: Reading,
  progress: ReadOptions,
  required: LogError | undefined,
): AsyncGenerator<Batch> {
  const { from = "start", partition } = progress;
  const { topic } = reading;
  if (partition !== undefined) toCount(partition, "partition");
  const start =
    typeof from === "string" && from[0] === "c" ? toCursor(from, "from") : readStart(from);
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
  const { isByKey, isKeyed } = await checkCursor(reading, cursor);
  if (partition !== undefined && partition >= partitionCount) {
    throw noSuchPartition(topic, partition, partitionCount);
  }
  const selected = {
    start: cursor,
    isKeyed,
    ...(partition !== undefined && { partitions: [partition] }),
  };
  yield* merged(log, reading, { topicId, partitionCount, isByKey }, selected);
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
): AsyncGenerator<Batch> {
  const { topic } = options;
  let hasBegun = false;
  try {
    const name = partition === undefined ? topic : partitionName(topic, partition);
    for await (const batch of logRecords({ ...options, topic: name }, progress)) {
      hasBegun = true;
      yield batch;
    }
  } catch (thrown) {
    if (hasBegun || !(thrown instanceof LogError)) throw thrown;
    // The only partition of a topic has the topic's own name.
    if (partition === 0 && thrown.reason === "TOPIC_NOT_FOUND") {
      return yield* readOne(options, undefined, progress);
    }
    throw hasLayout(thrown) ? notCovered(topic, options.topicId, thrown) : thrown;
  }
}

async function* merged(
  { calls }: Session,
  reading: Reading,
  layout: PartitionLayout,
  selected: Pick<PartitionedReadOptions, "start" | "partitions"> & { isKeyed?: true | undefined },
): AsyncGenerator<Batch> {
  const { clock, random, topic, selection, signal, triesMax = 0, until } = reading;
  if (until?.offset !== undefined && !selected.partitions && !selected.isKeyed) {
    const advice = "pass a Date, or the option partition";
    throw partitionRequired(topic, layout, `read until offset ${until.offset}`, advice);
  }
  const reader = new PartitionedReader({
    clock,
    random,
    topic,
    signal,
    triesMax,
    ...layout,
    ...selected,
    ...(selection && { selection }),
    follows: reading.end === undefined,
    isAfterSplit: reading.isAfterSplit,
    isPastEnd: until && ((record) => isPast(record, until)),
    reportsProgress: true,
    calls: {
      onRetry: reading.calls.onRetry,
      watchesSilence: true,
      failureOf: calls.failureOf,
      timeoutError: calls.timeoutError,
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
    yield { records: received, isCaughtUp: message.isCaughtUp === true, cursor: reader.mark() };
  }
}
