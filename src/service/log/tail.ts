import type { KeyedRecords } from "../../topics/records/reads.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_BYTES_MAX, STREAM_RECORDS_MAX, STREAM_RESERVE_BYTES } from "../limits.ts";
import type { Operation } from "../operation.ts";
import { traceDelivery } from "../tracing.ts";
import { ReadCursor } from "./cursor.ts";
import { DeletionWatch } from "./deletion-watch.ts";
import { EarlyHeartbeats } from "./early-heartbeats.ts";
import { LiveList } from "./live-list.ts";
import { readNewestFirst } from "./newest-first.ts";
import { BY_SELECTION, resolveStart, type Selection, selectorOf, sourceOf } from "./selection.ts";
import type { RecordSlice, SliceLimits } from "./slices.ts";

export interface TailRequest extends Selection {
  /** The tail ends before this offset. Undefined waits for new records indefinitely. */
  readonly endOffset: number | undefined;
  /** The longest time between two slices. An empty slice is a heartbeat. */
  readonly heartbeatMs: number;
  /** All readers send recent records from the same memory, so that is counted once. */
  readonly isShared: boolean;
  /** The front end calls `giveBack` of each run when it has sent the run. */
  readonly givesBack: boolean;
  /**
   * The front end sends slices through generators, which keep the last one until the next one comes. A heartbeat therefore
   * follows a large slice at once, so that a waiting tail holds no records.
   */
  readonly keepsLast: boolean;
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
}

/** Reads records, and then waits for new ones. Only finding the first offset may need the leader. */
export const TAIL: Operation<TailRequest, TailResult> = {
  ...BY_SELECTION,

  async serve(node, request, context, need) {
    const { endOffset, givesBack, heartbeatMs, sizes } = request;
    const topic = node.topicOf(request);
    const source = sourceOf(topic, request, context);
    const limits = {
      recordsMax: STREAM_RECORDS_MAX,
      bytesMax: STREAM_BYTES_MAX,
      endOffset,
      measure: sizes.measure,
    };
    const offset = await resolveStart(topic, request, context, need);
    const deletions = new DeletionWatch(topic, request, offset);
    const position = {
      topicId: topic.info.id,
      partition: topic.partition?.index,
      cleanOffset: deletions.cleanOffset,
    };
    if (request.isNewestFirst) {
      const records = topic.select(selectorOf(request, context));
      const slices = newestFirst(records, offset, limits, heartbeatMs, context);
      // A generator that is waiting is woken when the request ends.
      const close = () => void slices.return(undefined).catch(() => {});
      return { ...position, slices: { next: async () => (await slices.next()).value, close } };
    }
    const address = { topic: request.topic, topicId: request.topicId || position.topicId };
    const list = LiveList.of(topic, request, offset);
    const cursor = new ReadCursor(source, {
      offset,
      limits: { ...limits, givesBack },
      firstMs: 0,
      silenceMs: heartbeatMs,
      early: context.needsEarlyHeartbeats ? new EarlyHeartbeats() : undefined,
      share: context.share,
      sharesTail: request.isShared,
      keepsLast: request.keepsLast,
      deletions,
      list,
      replica: topic,
      context,
      // A read that began before the growth, and that has an end, misses nothing.
      ...(endOffset === undefined && { checkTopic: () => node.topicOf(address) }),
    });
    topic.usage.tails.add(cursor);
    cursor.checkTopic();
    const slices = new OldestFirst(cursor, context);
    return { ...position, slices: list === undefined ? slices : ofList(slices, list) };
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

function ofList(slices: OldestFirst, list: LiveList): SliceSource {
  const next = async () => {
    const slice = await slices.next();
    return slice && (await list.pass(slice));
  };
  return { next, pause: () => slices.pause(), close: () => slices.close() };
}

/** If a client reads a slice within this time, the next one is read in advance. */
const READS_AHEAD_MS_MAX = 50;

class OldestFirst implements SliceSource {
  readonly #cursor: ReadCursor;
  readonly #context: RequestContext;
  #hasBegun = false;
  #pausedMs: number | undefined;

  constructor(cursor: ReadCursor, context: RequestContext) {
    this.#cursor = cursor;
    this.#context = context;
  }

  next(): RecordSlice | undefined | Promise<RecordSlice | undefined> {
    const isFast = this.#hasBegun && this.#wasTakenSoon();
    this.#pausedMs = undefined;
    const found = this.#cursor.next();
    if (found instanceof Promise) return found.then((slice) => this.#deliver(slice, isFast));
    return this.#deliver(found, isFast);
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

  #deliver(slice: RecordSlice | undefined, readsAhead: boolean): RecordSlice | undefined {
    if (slice === undefined) return undefined;
    traceDelivery(this.#context, slice);
    if (readsAhead) this.#cursor.readAhead();
    this.#hasBegun = true;
    return slice;
  }
}

/** Yields the records below the offset `before`, from the newest to the oldest. */
async function* newestFirst(
  records: KeyedRecords,
  before: number,
  limits: SliceLimits,
  heartbeatMs: number,
  context: RequestContext,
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
      yield slice;
    }
  } finally {
    share?.giveBack();
  }
}
