import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import {
  type Cursor,
  earlierIdOf,
  extendCursor,
  formatCursor,
  parseCursor,
} from "../../base/cursor.ts";
import { partitionName, partitionOfKey, partitionWithId } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import {
  PartitionedReader,
  type PartitionedReadOptions,
} from "../../client-core/partitioned-reader.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import { read, type Selection } from "../../client-core/reader.ts";
import { CONSUME_STREAM_REQUEST_CONSISTENCY_TAG } from "../../gen/fields.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { connectCalls, consumeCall } from "../client/connect-calls.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import { checkPartition, type Layout, layoutIn } from "../partitions.ts";
import { lossReport, type ServerConnection } from "../server-connection.ts";
import { warnIfHeldBack } from "./held-back.ts";
import { readNewestFirst } from "./newest-first.ts";
import { findSelectedPlace, type StartPlace } from "./selection.ts";

/** With several servers: attempts in a row to reach one. */
const TRIES_MAX = 10;

/** The longest wait for a page, which is that of a stream for a sign of life. */
const PAGE_MS_MAX = 10_000;

const HELD_BACK = "The output omits the records that follow an open transaction";
const HELD_UP = "An open transaction holds up earlier records; they will be shown when it ends";

/** What `consume` is to read. */
export interface WantedRecords {
  readonly topic: string;
  readonly partition: number | undefined;
  readonly start: StartPlace | Cursor;
  /** The reader has seen no record before an offset that it starts at. */
  readonly isAnew: boolean;
  readonly selection: Selection;
  readonly isFollowing: boolean;
  /** No more records than this are visited. */
  readonly countMax: number;
  readonly signal: AbortSignal;
}

/** The records of a topic, from one of its partitions or from all. */
export interface TopicReader {
  /** The number of records to come; undefined if it is unknown. */
  readonly recordCount: number | undefined;
  messages(): AsyncIterable<Message>;
  /** @returns a function that makes the cursor that lies after the record that was visited last */
  mark(): () => string;
}

export interface Message {
  /** As {@link MergedMessage.forEachRecord}. The records of a topic with one partition have no partition. */
  forEachRecord(visit: (record: ConsumedRecord, partition?: number) => boolean): void;
}

/** Finds the topic and the start. @throws {UsageError} for a start that needs a partition */
export async function openReader(
  server: ServerConnection,
  context: CommandContext,
  wanted: WantedRecords,
): Promise<TopicReader> {
  const { topic, start, selection } = wanted;
  let layout: Layout;
  try {
    // For a topic with one partition, this costs no further call.
    const reader = await openPartition(server, context, wanted, undefined);
    checkPartition(topic, undefined, wanted.partition);
    return throughGrowth(reader, (cursor) =>
      openReader(server, context, { ...wanted, start: cursor }),
    );
  } catch (thrown) {
    layout = layoutIn(thrown);
  }
  checkPartition(topic, layout, wanted.partition);
  const hasKey = layout.isByKey && selection.key.length > 0 && !selection.isPrefix;
  if ("positions" in start && start.topicId !== layout.topicId) {
    // These reads accept the cursor of one partition as it is.
    const isOwn =
      layout.isByKey && start.positions.length === 1 && (hasKey || wanted.partition === 0);
    const grown = isOwn ? undefined : await layoutAfter(server, wanted, start, layout);
    if (grown !== undefined) {
      const continued = { ...wanted, start: extendCursor(start, grown) };
      return mergePartitions(server, context, continued, grown, wanted.partition);
    }
  }
  const partition =
    wanted.partition ?? (hasKey ? partitionOfKey(selection.key, layout.partitionCount) : undefined);
  const isWhole = "positions" in start ? start.positions.length > 1 : partition === undefined;
  if (isWhole) return mergePartitions(server, context, wanted, layout, wanted.partition);
  if (partition !== undefined) return await openPartition(server, context, wanted, partition);
  const own =
    "positions" in start
      ? partitionWithId(start.topicId, layout.topicId, layout.partitionCount)
      : undefined;
  if (own === undefined) throw foreignCursor(topic);
  throw new UsageError(
    `Cannot read all of topic ${topic} from this cursor: it covers only one partition. Add --partition ${own}`,
  );
}

/** The present layout, if the cursor has covered the whole topic before it grew. Only the server knows the earlier IDs. */
async function layoutAfter(
  { log }: ServerConnection,
  { topic, selection }: WantedRecords,
  cursor: Cursor,
  layout: Layout,
): Promise<Layout | undefined> {
  const selected = { key: selection.key, keyIsPrefix: selection.isPrefix === true, maxRecords: 1 };
  try {
    await log.consume({ topic, topicId: BigInt(cursor.topicId), onePartition: true, ...selected });
    return undefined;
  } catch (thrown) {
    const { isRetryable, metadata } = failureOf(thrown);
    if (isRetryable) throw thrown;
    if (earlierIdOf(metadata) !== `${cursor.topicId}`) return undefined;
    // Partition 0 has kept the ID of a topic with one partition. A child refuses its cursor if that lies beyond the split.
    if (layout.isByKey && cursor.positions.length === 1)
      await log.consume({
        topic: partitionName(topic, 1),
        cursor: formatCursor(cursor),
        ...selected,
      });
    return layoutIn(thrown);
  }
}

/** Continues the read of a topic that had one partition with another reader, if the topic grows. */
function throughGrowth(
  first: TopicReader,
  reopen: (cursor: Cursor) => Promise<TopicReader>,
): TopicReader {
  let reader = first;
  return {
    recordCount: first.recordCount,
    async *messages() {
      try {
        yield* first.messages();
      } catch (thrown) {
        if (earlierIdOf(failureOf(thrown).metadata) === undefined) throw thrown;
        reader = await reopen(parseCursor(first.mark()()) as Cursor);
        yield* reader.messages();
      }
    },
    mark: () => reader.mark(),
  };
}

/** @param partition undefined for a topic with one partition */
async function openPartition(
  server: ServerConnection,
  context: CommandContext,
  wanted: WantedRecords,
  partition: number | undefined,
): Promise<TopicReader> {
  const { topic, start, isAnew, selection, isFollowing, signal } = wanted;
  // If the key has selected the partition, the server follows it through splits, and checks the cursor's ID.
  const followsKey = partition !== undefined && wanted.partition === undefined;
  const name = partition === undefined ? topic : partitionName(topic, partition);
  const cursor = "positions" in start ? start : undefined;
  const place = "positions" in start ? placeOf(start) : start;
  const found = await findSelectedPlace(server, name, place, selection);
  const { nextOffset } = found;
  let topicId = cursor?.topicId ?? Number(found.topicId);
  const isOwnId = topicId === Number(found.topicId);
  if (cursor !== undefined && (!(isOwnId || followsKey) || cursor.positions.length > 1))
    throw foreignCursor(topic);
  // A reader that names an offset may have read the records before it at any time in the past.
  const isContinuing = place.at === "offset" && !isAnew;
  let cleanOffset = isContinuing ? (cursor?.positions[0]?.cleanOffset ?? 0) : found.cleanOffset;
  let { offset } = found;
  const { isNewestFirst, key } = selection;
  const hasKnownCount = !isFollowing && !isNewestFirst && key.length === 0;
  const record = new ConsumedRecord();
  return {
    recordCount: hasKnownCount ? nextOffset - offset : undefined,
    async *messages() {
      if (found.isHeldBack) context.say(isFollowing ? HELD_UP : HELD_BACK);
      if (isOwnId && !isFollowing && offset === (isNewestFirst ? 0 : nextOffset)) return;
      const messages = read({
        ...commonOptions(server),
        ...lossReport(server, context),
        topic: followsKey ? topic : name,
        topicId,
        start: { offset },
        cleanOffset,
        selection,
        signal,
        calls: connectCalls(server.transport),
        end: isFollowing || isNewestFirst ? undefined : nextOffset,
      });
      for await (const message of messages) {
        cleanOffset = message.cleanOffset || cleanOffset;
        topicId = message.topicId;
        yield {
          forEachRecord(visit) {
            let isWhole = true;
            message.forEachRecord(record, () => {
              offset = isNewestFirst ? record.offset : record.offset + 1;
              isWhole = visit(record, message.partition ?? partition);
              return isWhole;
            });
            if (isWhole) offset = message.resumeOffset;
          },
        };
      }
    },
    mark() {
      const cursor = { topicId, positions: [{ offset, cleanOffset }], timeUs: 0 };
      return () => formatCursor(cursor);
    },
  };
}

function placeOf({ positions: [position], timeUs }: Cursor): StartPlace {
  if (position !== undefined) return { at: "offset", offset: position.offset };
  return timeUs > 0 ? { at: "time", timeUs } : { at: "start" };
}

/** @param only the one partition to read from a cursor of the whole topic */
function mergePartitions(
  server: ServerConnection,
  context: CommandContext,
  wanted: WantedRecords,
  layout: Layout,
  only: number | undefined,
): TopicReader {
  const { topic, selection, isFollowing, signal } = wanted;
  const { topicId, partitionCount } = layout;
  const lost = new Set<number>();
  const timeoutMs = Math.min(server.callOptions.timeoutMs || PAGE_MS_MAX, PAGE_MS_MAX);
  const start = mergedStart(wanted, layout);
  const consume = upToStableOffset(consumeCall(server.transport, timeoutMs), () => {
    if (!isFollowing) context.say(HELD_BACK);
  });
  const incomplete = (cause: unknown, partition: number | undefined) => {
    if (signal.aborted) return signal.reason;
    const failure = failureOf(cause);
    const where = partition === undefined ? topic : `partition ${partition} of ${topic}`;
    const lines = withFix(`Cannot read ${where}: ${failure.message}`, failure.reason);
    const message = [...lines, "The output is incomplete"].join("\n");
    return new CommandError(message, { exitCode: exitCodeOf(failure), cause });
  };
  if (selection.isNewestFirst) {
    const first = {
      topic: only === undefined ? topic : partitionName(topic, only),
      topicId: BigInt(topicId),
      key: selection.key,
      keyIsPrefix: selection.isPrefix === true,
      ...backwardStart(wanted.start),
    };
    const readPage = (request: Uint8Array) =>
      consume(request, signal).catch((cause) => Promise.reject(incomplete(cause, only)));
    return readNewestFirst(readPage, first, wanted.countMax, only);
  }
  const reader = new PartitionedReader({
    ...commonOptions(server),
    topic,
    topicId,
    partitionCount,
    selection,
    signal,
    ...(only !== undefined && { partitions: [only] }),
    start,
    follows: isFollowing,
    isByKey: layout.isByKey,
    calls: { ...connectCalls(server.transport), consume, inPartition: incomplete },
    onLost: ({ message }, partition) => {
      lost.add(partition);
      if (lost.size <= LOST_NAMED_MAX)
        context.say(`Cannot read partition ${partition} of ${topic}: ${message}; retrying`);
      else if (lost.size === LOST_NAMED_MAX + 1)
        context.say(`Cannot read further partitions of ${topic}; retrying`);
    },
    onResumed: (partition) => {
      if (lost.delete(partition) && lost.size === 0)
        context.say(`Reading all partitions of ${topic} again`);
    },
  });
  return {
    recordCount: undefined,
    async *messages() {
      const check = new AbortController();
      // The check must not delay the tail, which would miss the records that are appended meanwhile.
      if (isFollowing)
        void warnIfHeldBack(server, { topic, partitionCount, only, signal: check.signal }, () =>
          context.say(HELD_UP),
        );
      try {
        yield* reader.messages();
      } finally {
        check.abort();
      }
    },
    mark: () => reader.mark(),
  };
}

/** Appended to a ConsumeRequest, it replaces the request's consistency. */
const AS_COMMITTED = Uint8Array.of(
  CONSUME_STREAM_REQUEST_CONSISTENCY_TAG,
  ReadConsistency.COMMITTED,
);

/** A long transaction makes linearizable reads fail. The command then reads up to that transaction, and says so. */
function upToStableOffset(
  consume: ReturnType<typeof consumeCall>,
  onBlocked: () => void,
): typeof consume {
  let isBlocked = false;
  return async (request, signal) => {
    try {
      if (!isBlocked) return await consume(request, signal);
    } catch (thrown) {
      if (failureOf(thrown).reason !== "TRANSACTION_PENDING") throw thrown;
      if (!isBlocked) onBlocked();
      isBlocked = true;
    }
    return await consume(Buffer.concat([request, AS_COMMITTED]), signal);
  };
}

/** The most partitions whose loss is reported one by one. */
const LOST_NAMED_MAX = 5;

function mergedStart(
  { topic, start, selection }: WantedRecords,
  { topicId, partitionCount }: Layout,
): PartitionedReadOptions["start"] {
  if ("positions" in start) {
    if (start.topicId === topicId && start.positions.length === partitionCount) return start;
    throw foreignCursor(topic);
  }
  if (start.at === "start") return {};
  if (start.at === "time") return { timeUs: start.timeUs };
  if (start.at === "offset") {
    throw new UsageError(
      `Cannot read topic ${topic} from offset ${start.offset}: each of its ${partitionCount} partitions has its own offsets. Add --partition N, or resume with --cursor or --cursor-file`,
    );
  }
  if (start.count === 0 || !selection.isNewestFirst) return { lastRecords: start.count };
  throw new UsageError(
    `Cannot skip the last records of all partitions of topic ${topic}: add --partition N, or use --offset @TIME`,
  );
}

/** The fields of a request for a start that {@link mergedStart} has accepted. No record is older than the time 0. */
function backwardStart(start: WantedRecords["start"]) {
  if ("positions" in start) return { cursor: formatCursor(start) };
  if (start.at === "last") return {};
  const value = BigInt(start.at === "time" ? start.timeUs : 0);
  return { start: { case: "appendTimeUnixUs", value } } as const;
}

function commonOptions({ names, callOptions }: ServerConnection) {
  return {
    clock: new SystemClock(),
    random: WEB_RANDOM,
    triesMax: names.length > 1 ? TRIES_MAX : 0,
    answerMs: callOptions.timeoutMs,
  };
}

function foreignCursor(topic: string): CommandError {
  return new CommandError(
    `Cannot resume the read of topic ${topic}: the cursor belongs to another topic or partition, or to an earlier topic of this name`,
    { exitCode: EXIT.notFound },
  );
}
