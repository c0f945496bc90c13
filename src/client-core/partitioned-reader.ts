/**
 * Reads a partitioned topic as one, by append time and in order within each partition. It waits for a page that is on its
 * way. For a partition that fails or is slow, it waits only if the order of a key depends on that: see `FeedOptions.isByKey`.
 */
import { onAbort } from "../base/abortable.ts";
import type { Cursor } from "../base/cursor.ts";
import { partitionOfKey } from "../base/partitions.ts";
import type { ConsumedRecord } from "./consumed-record.ts";
import { afterGrowth, CursorTracker } from "./cursor.ts";
import {
  type Feed,
  type FeedOptions,
  type FeedStart,
  PartitionFeeds,
  startAt,
  TopicGrown,
} from "./partition-feeds.ts";
import { layoutOf, type PartitionLayout } from "./partition-layout.ts";
import { EVERYTHING, type ReadStart } from "./reader.ts";

export type { PartitionCalls } from "./partition-feeds.ts";
export { layoutOf, type PartitionLayout } from "./partition-layout.ts";

export interface PartitionedReadOptions
  extends FeedOptions,
    Pick<PartitionLayout, "topicId" | "partitionCount"> {
  /**
   * A cursor must have this topic's ID and partition count. `lastRecords` counts the records of all partitions together,
   * by append time.
   */
  readonly start: Omit<ReadStart, "offset"> | Cursor;
  /** The partitions to read. Default: all, or that of the selected key, which a split can change. */
  readonly partitions?: readonly number[];
  /**
   * Adds a message with `isCaughtUp`, another one after the topic has grown, and one without
   * records when only the cursor has moved.
   */
  readonly reportsProgress?: boolean;
}

/** Records that are ready. */
export interface MergedMessage {
  /** The message has no records. Those that each partition had at its first response have been delivered. */
  readonly isCaughtUp?: true;
  /** Calls `visit` for each record until it returns false. The record is valid only during the call. */
  forEachRecord(visit: (record: ConsumedRecord, partition: number) => boolean): void;
}

const CAUGHT_UP: MergedMessage = { isCaughtUp: true, forEachRecord() {} };

/** If no awaited page arrives for this time, the records of the other partitions are delivered without them. */
const PATIENCE_MS = 1_000;
const MESSAGE_RECORDS_MAX = 1_000;

/** The end of a partition lies before its open transactions, so one that is reached late must start before them too. */
const WITH_OPEN = { includesOpen: true } as const;

export class PartitionedReader {
  #options: PartitionedReadOptions;
  #tracker: CursorTracker;

  constructor(options: PartitionedReadOptions) {
    this.#options = options;
    const { start, clock } = options;
    if ("positions" in start) this.#tracker = new CursorTracker(start);
    else {
      const timeUs = start.lastRecords === 0 ? clock.wallUs() : start.timeUs;
      const isTail = start.lastRecords === 0;
      this.#tracker = new CursorTracker({ ...this.#unread(timeUs), ...(isTail && WITH_OPEN) });
    }
  }

  /**
   * Takes constant time. Within `visit`, the cursor lies after the record that is being visited.
   * @returns a function that makes the text of the present cursor
   */
  mark(): () => string {
    return this.#tracker.mark();
  }

  /**
   * Reads, once. A partition that cannot be read ends a finite read, while a follower retries it and reads the others.
   * Partitions that are added meanwhile are read too.
   * @throws what `calls.inPartition` returns, or the signal's reason
   */
  async *messages(): AsyncGenerator<MergedMessage> {
    const { start } = this.#options;
    let { lastRecords } = "positions" in start ? ({} as ReadStart) : start;
    for (;;) {
      try {
        const starts = lastRecords
          ? await this.#findLast(lastRecords)
          : this.#starts(lastRecords === undefined ? undefined : { lastRecords });
        lastRecords = undefined;
        // An empty topic leaves no partition to read.
        if (starts.length > 0) yield* merge(this.#options, starts, this.#tracker);
        else if (this.#options.reportsProgress) yield CAUGHT_UP;
        return;
      } catch (thrown) {
        const metadata = thrown instanceof TopicGrown ? thrown.metadata : undefined;
        // The cursor lies before the records that the feeds had buffered, so they are fetched again.
        const cursor = afterGrowth(this.#tracker.cursor, metadata);
        if (!cursor || !metadata) throw thrown;
        this.#tracker = new CursorTracker(cursor);
        const layout = layoutOf(metadata);
        this.#options = { ...this.#options, ...layout, isAfterSplit: layout.isByKey };
      }
    }
  }

  /** Reads newest first to find where the last `count` records begin in each partition. */
  async #findLast(count: number): Promise<FeedStart[]> {
    const { selection = EVERYTHING, follows } = this.#options;
    const options = { ...this.#options, selection: { ...selection, isNewestFirst: true } };
    const backwards = this.#starts({});
    const tracker = new CursorTracker(this.#unread());
    let [left, timeUs] = [count, 0];
    let feeds: readonly Feed[] = [];
    for await (const message of merge(options, backwards, tracker, count, (all) => {
      feeds = all;
    })) {
      message.forEachRecord(({ appendTimeUs }) => {
        left -= 1;
        if (left === 0) timeUs = appendTimeUs;
        return left > 0;
      });
      if (left === 0) break;
    }
    this.#tracker = new CursorTracker({ ...tracker.cursor, timeUs, ...WITH_OPEN });
    const starts = this.#starts(left > 0 ? { lastRecords: count } : undefined);
    if (follows) return starts;
    const bounded = starts.map((one, at) => ({ ...one, end: feeds[at]?.position.end }));
    return bounded.filter(({ start, end }) => end === undefined || start.offset !== end);
  }

  /** @param unread the start of partitions without a position. Default: the time of the cursor */
  #starts(unread: ReadStart | undefined): FeedStart[] {
    const { topicId, partitions = partitionsOfKey(this.#options) } = this.#options;
    const { cursor } = this.#tracker;
    const { positions } = cursor;
    return (partitions ?? [...positions.keys()]).map((partition) => {
      const { offset, cleanOffset = 0 } = positions[partition] ?? {};
      const start = offset === undefined ? (unread ?? startAt(cursor)) : { offset };
      return { partition, start, end: undefined, topicId, cleanOffset };
    });
  }

  #unread(timeUs = 0): Cursor {
    const { topicId, partitionCount } = this.#options;
    return { topicId, timeUs, positions: Array.from({ length: partitionCount }, () => undefined) };
  }
}

/** Undefined unless the read selects one key, and only one partition can have it. */
function partitionsOfKey({ isByKey, partitionCount, selection }: PartitionedReadOptions) {
  if (!isByKey || !selection?.key.length || selection.isPrefix) return undefined;
  const partition = partitionOfKey(selection.key, partitionCount);
  return partition === undefined ? undefined : [partition];
}

/**
 * @param count is given to find the newest records. That needs every partition, except those that a follower has lost
 */
async function* merge(
  options: PartitionedReadOptions,
  starts: readonly FeedStart[],
  tracker: CursorTracker,
  count?: number,
  onStart?: (feeds: readonly Feed[]) => void,
): AsyncGenerator<MergedMessage> {
  const { clock, follows, selection, signal } = options;
  signal.throwIfAborted();
  let changed = Promise.withResolvers<void>();
  const wake = () => changed.resolve();
  const feeds = new PartitionFeeds(options, starts, tracker, wake, count);
  const { awaited, filled, needed } = feeds;
  onStart?.(feeds.all);
  const ready = new ByTime(selection?.isNewestFirst === true);
  const isLost = () => count !== undefined && !follows && feeds.all.some((feed) => feed.isLost);
  const mayDeliver = () => needed.size === 0 && (awaited.size === 0 || feeds.isFull);
  let reportedMoves = tracker.moveCount;
  const message: MergedMessage = {
    forEachRecord(visit) {
      for (const feed of filled.splice(0)) ready.add(feed);
      for (let left = MESSAGE_RECORDS_MAX; left > 0 && mayDeliver(); left -= 1) {
        const feed = ready.take();
        if (feed === undefined) return;
        feeds.pass(feed);
        reportedMoves = tracker.moveCount;
        const wantsMore = visit(feed.head, feed.partition);
        if (feeds.advance(feed)) ready.add(feed);
        if (!wantsMore) return;
      }
    },
  };
  const stopListening = onAbort(signal, () => {
    // The reader may never ask for another message, and then the `finally` below does not run.
    feeds.close();
    wake();
  });
  let cancel = () => {};
  /** The number of awaited feeds when the timer was set. */
  let timedCount = 0;
  const reportsProgress = options.reportsProgress && count === undefined;
  let owesReport = reportsProgress;
  try {
    for (;;) {
      changed = Promise.withResolvers();
      signal.throwIfAborted();
      const hasRecords = ready.size + filled.length > 0;
      if (feeds.failed !== undefined) throw feeds.failed.error;
      if (owesReport && feeds.catchingUp.size === 0) {
        owesReport = false;
        yield CAUGHT_UP;
        continue;
      }
      if (awaited.size !== timedCount) {
        cancel();
        timedCount = awaited.size;
        if (timedCount > 0 && count === undefined) {
          cancel = clock.schedule(PATIENCE_MS, () => {
            awaited.clear();
            wake();
          });
        }
      }
      const hasMoved = reportsProgress && tracker.moveCount !== reportedMoves;
      if ((hasRecords || hasMoved) && mayDeliver() && !isLost()) {
        cancel();
        timedCount = 0;
        reportedMoves = tracker.moveCount;
        yield message;
        continue;
      }
      const isExhausted =
        count !== undefined && follows ? awaited.size === 0 : feeds.openCount === 0;
      if (isExhausted && !hasRecords) return;
      await changed.promise;
    }
  } finally {
    cancel();
    stopListening();
    feeds.close();
  }
}

/** The feeds that have records, ordered by the append time of their heads. */
class ByTime {
  /** The next one is last. */
  readonly #feeds: Feed[] = [];
  readonly #sign: number;

  constructor(isNewestFirst: boolean) {
    this.#sign = isNewestFirst ? -1 : 1;
  }

  get size(): number {
    return this.#feeds.length;
  }

  take(): Feed | undefined {
    return this.#feeds.pop();
  }

  add(feed: Feed): void {
    const feeds = this.#feeds;
    let [low, high] = [0, feeds.length];
    // The records of a batch have one time, so a feed usually stays the next one.
    if (high === 0 || this.#precedes(feed, feeds[high - 1] as Feed)) low = high;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#precedes(feed, feeds[middle] as Feed)) low = middle + 1;
      else high = middle;
    }
    if (low === feeds.length) feeds.push(feed);
    else feeds.splice(low, 0, feed);
  }

  #precedes(one: Feed, other: Feed): boolean {
    const order =
      one.head.appendTimeUs - other.head.appendTimeUs || one.partition - other.partition;
    return order * this.#sign < 0;
  }
}
