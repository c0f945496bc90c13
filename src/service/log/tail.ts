import type { PartitionPosition } from "../../base/cursor.ts";
import type { KeyedRecords } from "../../topics/records/reads.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_BYTES_MAX, STREAM_RECORDS_MAX, STREAM_RESERVE_BYTES } from "../limits.ts";
import type { Operation } from "../operation.ts";
import { traceDelivery } from "../tracing.ts";
import { type Pace, ReadCursor } from "./cursor.ts";
import { reportedCleanOffset } from "./deletion-watch.ts";
import { EarlyHeartbeats } from "./early-heartbeats.ts";
import { withCursorAtGrowth } from "./growth.ts";
import type { LiveList } from "./live-list.ts";
import { readNewestFirst } from "./newest-first.ts";
import { type PlacedRead, placeIn } from "./places.ts";
import { BY_SELECTION, type Selection, selectorOf } from "./selection.ts";
import type { RecordSlice, SliceLimits } from "./slices.ts";
import { startTail, type TailStart } from "./tail-start.ts";

export interface TailRequest extends Selection {
  /** The tail ends before this offset. Undefined waits for new records indefinitely. */
  readonly endOffset: number | undefined;
  /** The longest time between two slices. An empty slice is a heartbeat. */
  readonly heartbeatMs: number;
  /** Set if the front end encodes the records of one partition once for all readers. It replaces the measure of `sizes`. */
  readonly sharedMeasure?: SliceLimits["measure"] | undefined;
  /** All readers send recent records from the same memory, so that is counted once. */
  readonly isShared: boolean;
  /** The front end calls `giveBack` of each run when it has sent the run. */
  readonly givesBack: boolean;
  /**
   * The front end sends slices through generators, which keep the last one until the next one comes. A heartbeat therefore
   * follows a large slice at once, so that a waiting tail holds no records.
   */
  readonly keepsLast: boolean;
  /** Set by another server, for which this one merges these partitions. See `whole/open-merged.ts`. */
  readonly partitions?: readonly number[] | undefined;
  /** It continues a stream whose topic has grown. See `growth.ts`. */
  readonly isContinued?: boolean;
}

/** The slices of a tail, each read when it is requested. The first one comes at once, and may be empty. */
export interface SliceSource {
  /** Returns undefined at the end. A call means that the previous slice was sent. @throws the error that ends the tail */
  next(): RecordSlice | undefined | Promise<RecordSlice | undefined>;
  /** The previous slice is waiting for the client. */
  pause?(): void;
  /** Releases everything. Call it once, also after the end. */
  close(): void;
}

export interface TailResult {
  readonly slices: SliceSource;
  readonly topicId: number;
  /** Absent unless the topic is partitioned. */
  readonly partition?: number | undefined;
  /** The reader passes it back when it reconnects. */
  readonly cleanOffset: number;
  /** See `ConsumeResponse.split_offset`. */
  readonly splitOffset?: number | undefined;
  /** The slices are measured by the request's `sharedMeasure`. */
  readonly isEncodedOnce?: boolean;
}

/**
 * Reads the records of one partition, and then waits for new ones. Only finding the first offset may need the leader.
 * `whole/tail.ts` adds several partitions, and the ends other than an offset.
 */
export const TAIL: Operation<TailRequest, TailResult> = {
  ...BY_SELECTION,
  staysOpen: true,

  async serve(node, given, context, need) {
    const topic = node.topicOf(given);
    const { request, cursorAt } = placeIn(topic, given);
    const { endOffset, givesBack, heartbeatMs, sharedMeasure, sizes } = request;
    const limits = {
      recordsMax: STREAM_RECORDS_MAX,
      bytesMax: STREAM_BYTES_MAX,
      endOffset,
      measure: sharedMeasure ?? sizes.measure,
    };
    const start = await startTail(node, request, context, need);
    const { checkTopic, deletions, list, offset, source } = start;
    const cleanOffset = reportedCleanOffset(request, deletions.cleanOffset);
    const position = {
      topicId: topic.info.id,
      partition: topic.partition?.index,
      cleanOffset,
      splitOffset: topic.splitGate?.splitOffset,
    };
    if (request.isNewestFirst) {
      const records = topic.select(selectorOf(request, context));
      const slices = newestFirst(records, offset, limits, heartbeatMs, context, (at) =>
        cursorAt({ offset: at, cleanOffset }),
      );
      let reached = cursorAt({ offset, cleanOffset });
      const next = async () => {
        try {
          const { value } = await slices.next().finally(start.checkSplit);
          reached = value?.cursor ?? reached;
          return value && given.isContinued ? { ...value, startCursor: undefined } : value;
        } catch (thrown) {
          throw withCursorAtGrowth(thrown, given, reached);
        }
      };
      // A generator that is waiting is woken when the request ends.
      const close = () => void slices.return(undefined).catch(() => {});
      return { ...position, slices: { next, close } };
    }
    const cursor = new ReadCursor(source, {
      ...paceOf(request, context),
      offset,
      limits: { ...limits, givesBack },
      share: context.share,
      sharesTail: request.isShared,
      deletions,
      list,
      replica: topic,
      context,
      // A read that began before the growth, and that has an end, misses nothing unless that is a split.
      checkTopic: endOffset === undefined ? checkTopic : start.checkSplit,
    });
    topic.usage.tails.add(cursor);
    cursor.checkTopic();
    const slices = new OldestFirst(cursor, context, { request: given, cursorAt }, start);
    return { ...position, slices, isEncodedOnce: sharedMeasure !== undefined };
  },

  meterResult(result, meter, context) {
    const { slices } = result;
    const next = async () => {
      await meter.whenFree(context);
      const slice = await slices.next();
      meter.use("records", slice?.recordCount ?? 0);
      return slice;
    };
    return {
      ...result,
      slices: { next, pause: () => slices.pause?.(), close: () => slices.close() },
    };
  },
};

export function paceOf({ heartbeatMs, keepsLast }: TailRequest, context: RequestContext): Pace {
  const early = context.needsEarlyHeartbeats ? new EarlyHeartbeats() : undefined;
  return { firstMs: 0, silenceMs: heartbeatMs, early, keepsLast };
}

/** If a client reads a slice within this time, the next one is read in advance. */
const READS_AHEAD_MS_MAX = 50;

type TailPlace = Pick<PlacedRead<TailRequest>, "request" | "cursorAt">;

class OldestFirst implements SliceSource {
  readonly #cursor: ReadCursor;
  readonly #context: RequestContext;
  readonly #place: TailPlace;
  readonly #list: LiveList | undefined;
  readonly #checkSplit: () => void;
  /** The reader's position after the last slice. */
  #position: PartitionPosition;
  #hasBegun = false;
  #readsAhead = false;
  #pausedMs: number | undefined;

  constructor(cursor: ReadCursor, context: RequestContext, place: TailPlace, start: TailStart) {
    this.#cursor = cursor;
    this.#context = context;
    this.#place = place;
    this.#list = start.list;
    this.#checkSplit = start.checkSplit;
    this.#position = start;
  }

  next(): RecordSlice | undefined | Promise<RecordSlice | undefined> {
    this.#readsAhead = this.#hasBegun && this.#wasTakenSoon();
    this.#pausedMs = undefined;
    try {
      const found = this.#cursor.next();
      return found instanceof Promise
        ? found.then(this.#deliver, this.#fail)
        : this.#deliver(found);
    } catch (thrown) {
      return this.#fail(thrown);
    }
  }

  pause(): void {
    this.#pausedMs = this.#context.server.clock.monotonicMs();
  }

  close(): void {
    this.#cursor.close();
  }

  #wasTakenSoon(): boolean {
    if (this.#pausedMs === undefined) return true;
    return this.#context.server.clock.monotonicMs() - this.#pausedMs < READS_AHEAD_MS_MAX;
  }

  readonly #deliver = (slice: RecordSlice | undefined) => {
    if (slice === undefined) return void this.#failIfSplit();
    traceDelivery(this.#context, slice);
    if (this.#readsAhead) this.#cursor.readAhead();
    this.#hasBegun = true;
    return this.#list?.pass(slice).then((passed) => this.#placed(passed)) ?? this.#placed(slice);
  };

  #failIfSplit(): void {
    try {
      this.#checkSplit();
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #placed(slice: RecordSlice): RecordSlice {
    this.#failIfSplit();
    const { cursorAt, request } = this.#place;
    const { runs, recordCount, byteLength, resumeOffset, highWatermark, cleanOffset } = slice;
    this.#position = {
      offset: resumeOffset,
      cleanOffset: cleanOffset ?? this.#position.cleanOffset,
    };
    const cursor = cursorAt(this.#position);
    const isAtEnd = resumeOffset >= Math.min(highWatermark, request.endOffset ?? highWatermark);
    return {
      runs,
      recordCount,
      byteLength,
      resumeOffset,
      highWatermark,
      cleanOffset,
      cursor,
      isAtEnd,
    };
  }

  readonly #fail = (thrown: unknown): never => {
    const { cursorAt, request } = this.#place;
    throw withCursorAtGrowth(thrown, request, cursorAt(this.#position));
  };
}

/** Yields the records below the offset `before`, from the newest to the oldest. */
async function* newestFirst(
  records: KeyedRecords,
  before: number,
  limits: SliceLimits,
  heartbeatMs: number,
  context: RequestContext,
  cursorAt: (offset: number) => string,
): AsyncGenerator<RecordSlice, undefined> {
  const { clock, draining } = context.server;
  const { share } = context;
  let at = before;
  try {
    for (let isFirst = true; isFirst || at > 0; isFirst = false) {
      const dueMs = clock.monotonicMs() + (isFirst ? 0 : heartbeatMs);
      let slice: RecordSlice;
      do {
        await share?.take(STREAM_RESERVE_BYTES);
        // These also end the wait, but without any room.
        if (context.reason !== undefined) throw context.reason;
        draining.throwIfAborted();
        slice = await context.keepingShare(() =>
          readNewestFirst(records, at, { ...limits, waiter: context }),
        );
        at = slice.resumeOffset;
        // While the keys of older records are not indexed yet, a read may find nothing.
      } while (slice.recordCount === 0 && at > 0 && clock.monotonicMs() < dueMs);
      share?.hold(slice.byteLength);
      traceDelivery(context, slice);
      const startCursor = isFirst ? cursorAt(before) : undefined;
      // At an end offset, older records remain for a read that continues.
      const cursor = cursorAt(Math.min(before, Math.max(at, limits.endOffset ?? 0)));
      yield { ...slice, cursor, isAtEnd: at === 0, startCursor };
    }
  } finally {
    share?.giveBack();
  }
}
