import { hasReason, ProglogError } from "../../base/errors.ts";
import type { TopicNeed } from "../../cluster/cluster-view.ts";
import type { ReadWaiter } from "../../topics/records/read-waiter.ts";
import { valueOfRecord } from "../../topics/records/record.ts";
import type { Partition } from "../../topics/topics.ts";
import { WHOLE_TOPIC } from "../access/topic-use.ts";
import type { RequestContext } from "../context.ts";
import { toCount } from "../limits.ts";
import type { Operation, TopicRequest } from "../operation.ts";
import { FROM_REPLICA, withUse } from "../operation.ts";
import { traceDelivery } from "../tracing.ts";
import { cutAt, isIdleSince, lastCountOf, recordsMaxOf, waitMsOf } from "./bounds.ts";
import { DeletionWatch, reportedCleanOffset } from "./deletion-watch.ts";
import { LiveList } from "./live-list.ts";
import { longPoll } from "./long-poll.ts";
import { readNewestFirst } from "./newest-first.ts";
import { type PlacedRead, placeIn } from "./places.ts";
import type { Selection } from "./selection.ts";
import { BY_SELECTION, resolveStart, selectorOf, sourceOf } from "./selection.ts";
import { emptySlice, type RecordSlice } from "./slices.ts";
import { requireCommitted } from "./stable-offset.ts";

export interface ReadRequest extends Selection {
  /** 0 selects the default. */
  readonly recordsMax: number;
  /** 0 selects the most that a response can hold. */
  readonly bytesMax: number;
  /** How long to wait for a first record if there is none. */
  readonly waitMs: number;
}

export interface ReadResult {
  /** It has a `cursor` and `isAtEnd`. */
  readonly slice: RecordSlice;
  readonly topicId: number;
  /** Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
  /** The reader passes it back with its next request. */
  readonly cleanOffset: number;
  /** See `ConsumeResponse.split_offset`. */
  readonly splitOffset?: number | undefined;
}

/**
 * Reads the records of one response. By default, a response that reaches the end has everything that was acknowledged before
 * the call, so the replica first confirms that it is current. The pages before that, and a call that waits at the end, need no
 * confirmation.
 */
export const READ: Operation<ReadRequest, ReadResult> = {
  ...BY_SELECTION,

  async serve(node, given, context, need) {
    const topic = node.topicOf(given);
    const placed = placeIn(topic, given);
    const { request, bound } = placed;
    const read = (mustSeeAll: boolean) => readPage(topic, placed, context, need, mustSeeAll);
    const { consistency, isNewestFirst, key, start, waitMs } = request;
    if (consistency !== undefined || isNewestFirst || start?.at === "last")
      return await read(false);
    if (start?.at === "time") return await read(true);
    const { firstOffset, nextOffset } = topic.status();
    const lag = nextOffset - Number(start?.offset ?? firstOffset);
    if (lag <= 0 && waitMs > 0 && bound === undefined) return await read(false);
    if (key.length > 0 || lag <= recordsMaxOf(request)) return await read(true);
    const page = await read(false);
    // With gaps in the offsets, a page can reach further than its number of records suggests.
    return page.slice.resumeOffset < page.slice.highWatermark ? page : await read(true);
  },

  meterResult(result, meter) {
    meter.use("records", result.slice.recordCount);
    return result;
  },
};

/** @param mustSeeAll see {@link resolveStart} */
async function readPage(
  topic: Partition,
  { request, bound, cursorAt }: PlacedRead<ReadRequest>,
  context: RequestContext,
  need: TopicNeed,
  mustSeeAll: boolean,
): Promise<ReadResult> {
  // If the topic grows during the read, its caller must not conclude that the request has selected a partition.
  const partition = topic.partition?.index;
  const max = context.responseBytesMax(request.sizes.answerBytesMax);
  const limits = {
    recordsMax: recordsMaxOf(request),
    bytesMax: toCount(request.bytesMax, { fallback: max, max }),
    endOffset: bound?.offset,
    measure: request.sizes.measure,
  };
  const source = sourceOf(topic, request, context);
  const offset = await resolveStart(topic, request, context, need, mustSeeAll);
  const deletions = await DeletionWatch.begin(topic, request, offset, context);
  const { isNewestFirst, start } = request;
  let slice: RecordSlice;
  let isCut: boolean;
  if (isNewestFirst && isIdleSince(bound, offset, topic.status())) {
    [slice, isCut] = [emptySlice(offset, topic.status().nextOffset), true];
  } else if (isNewestFirst) {
    const records = topic.select(selectorOf(request, context));
    slice = await context.reserving(() =>
      readNewestFirst(records, offset, { ...limits, waiter: context }),
    );
    [slice, isCut] = cutAt(bound, slice, offset, request);
  } else {
    const waitMs = waitMsOf(request, context);
    const isSearch = request.key.length > 0;
    const isConfirmed = mustSeeAll || need === "leader";
    const acceptsStale = waitMs === 0 && (request.consistency === "replica" || isConfirmed);
    const list = LiveList.of(topic, request, offset);
    slice = await longPoll(source, offset, {
      list,
      limits,
      waitMs,
      context,
      share: context.responseShare,
      isSearch,
      readsOnce: isSearch && request.isPrefix === true,
      replica: acceptsStale ? undefined : topic,
    });
    deletions.check(offset);
    [slice, isCut] = cutAt(bound, slice, offset, request);
    if (list !== undefined) slice = await list.pass(slice);
  }
  traceDelivery(context, slice);
  const { cleanOffset = deletions.cleanOffset, highWatermark, recordCount, resumeOffset } = slice;
  const isAtEnd = isNewestFirst
    ? resumeOffset === 0 || recordCount === lastCountOf(request)
    : resumeOffset >= highWatermark;
  const began = start?.at === "offset" ? Number(start.offset) : offset;
  const positions = {
    cursor: cursorAt({ offset: resumeOffset, cleanOffset }),
    isAtEnd: isAtEnd || isCut,
    startCursor: isNewestFirst
      ? cursorAt({ offset: began, cleanOffset: request.cleanOffset || cleanOffset })
      : undefined,
  };
  // A page that ends before the key's first record shows nothing.
  const given =
    recordCount > 0 || isAtEnd ? reportedCleanOffset(request, cleanOffset) : cleanOffset;
  const topicId = topic.info.id;
  const splitOffset = topic.splitGate?.splitOffset;
  return { slice: { ...slice, ...positions }, topicId, partition, cleanOffset: given, splitOffset };
}

interface ValueRequest extends TopicRequest {
  readonly offset: bigint;
}

/** Reads the value of the record at an offset. */
export const READ_VALUE: Operation<ValueRequest, Uint8Array> = {
  ...withUse(FROM_REPLICA, () => WHOLE_TOPIC),

  async serve(node, request, context, need) {
    const topic = node.topicOf(request);
    if (need === "leader") await topic.confirm({ caller: context });
    const offset = Number(request.offset);
    if (offset < topic.status().logEndOffset && topic.outcomes.mayHaveCommitted(offset, offset + 1))
      await requireCommitted(topic, { before: offset + 1 }, context);
    return await context.reserving(() => readValue(topic, request.offset, context));
  },

  meterResult(value, meter) {
    meter.use("records", 1);
    return value;
  },
};

/** @throws OFFSET_NOT_FOUND */
async function readValue(
  topic: Partition,
  wanted: bigint,
  waiter: ReadWaiter,
): Promise<Uint8Array> {
  const offset = Number(wanted);
  const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1, waiter };
  try {
    if (offset < Number.MAX_SAFE_INTEGER) {
      const run = topic.readTail(offset, limits) ?? (await topic.readRun(offset, limits));
      if (run.count > 0 && run.offsets[0] === offset) {
        const body = run.bytes.subarray(run.starts[0], run.ends[0]);
        topic.usage.read(1, body.length);
        return valueOfRecord(body);
      }
    }
  } catch (thrown) {
    if (!hasReason(thrown, "OFFSET_OUT_OF_RANGE")) throw thrown;
  }
  throw new ProglogError(
    "OFFSET_NOT_FOUND",
    `Cannot read offset ${wanted}: no record exists at that offset`,
    {
      metadata: { offset: wanted },
    },
  );
}
