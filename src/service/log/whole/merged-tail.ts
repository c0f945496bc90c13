/*
 * A tail of several partitions, merged by append time (ADR 106).
 *
 * The feeds that have not caught up wait in a queue, by the time of their next records. For a feed whose records have not been
 * read, that time is a lower bound, and the records are read when it comes first. So no record is sent while an earlier one
 * may exist, and only one read runs at a time. A feed that has caught up leaves the queue, and delays no other.
 */
import { abortableOf } from "../../../base/abortable.ts";
import { Alarm } from "../../../base/alarm.ts";
import type { Clock } from "../../../base/environment.ts";
import { elementAt, ProglogError, withMetadata } from "../../../base/errors.ts";
import { partitionName } from "../../../base/partitions.ts";
import { firstNotBefore } from "../../../base/search.ts";
import { Wakeup } from "../../../base/wakeup.ts";
import type { PartitionedTopic } from "../../../topics/records/partitioning.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import { partOfRun } from "../../../topics/records/runs.ts";
import type { ResponseShare } from "../../admission/response-budget.ts";
import type { RequestContext } from "../../context.ts";
import { STREAM_RESERVE_BYTES } from "../../limits.ts";
import { traceDelivery } from "../../tracing.ts";
import { type Pace, silenceAfter } from "../cursor.ts";
import {
  type MeasuredRun,
  PARTITION_FIELD_BYTES,
  type RecordSlice,
  type SliceLimits,
} from "../slices.ts";
import type { SliceSource } from "../tail.ts";
import type { TailStart } from "../tail-start.ts";
import { type FeedListener, FeedQueue, precedes } from "./feed.ts";
import { LocalFeed } from "./local-feed.ts";
import { memoryOf, type PageMemory } from "./page-memory.ts";
import { RemoteFeed, type RemoteStream } from "./remote-feed.ts";
import { TailPositions } from "./tail-positions.ts";

/** Records wait this long for further reads that could fill their message. */
const LINGER_MS = 100;

/** A heartbeat waits this long for the reads that bring its cursor up to date. */
const REFRESH_MS = 500;

export interface MergeOptions extends Pace {
  readonly topic: PartitionedTopic;
  /** The limits of one slice. Its size must be well below {@link STREAM_RESERVE_BYTES}. */
  readonly limits: SliceLimits;
  readonly context: RequestContext;
  /** The tail closes it. */
  readonly memory: PageMemory;
}

type AnyFeed = LocalFeed | RemoteFeed;

/** A slice while it is being filled. */
interface Message {
  readonly runs: MeasuredRun[];
  recordCount: number;
  byteLength: number;
  /** The memory of pages that only this message still needs. */
  spentBytes: number;
  /** The share has room for a read. */
  mayRead: boolean;
}

export class MergedTail implements SliceSource, FeedListener<AnyFeed> {
  readonly positions: TailPositions;
  readonly #options: MergeOptions;
  readonly #clock: Clock;
  readonly #share: ResponseShare | undefined;
  readonly #local: LocalFeed[] = [];
  readonly #remote: RemoteFeed[] = [];
  readonly #queue = new FeedQueue<AnyFeed>();
  /** The feeds that have fallen behind, and have yet to join the queue. */
  readonly #woken: AnyFeed[] = [];
  readonly #wakeup = new Wakeup();
  /** Rings when the next slice is due, with or without records. */
  readonly #alarm: Alarm;
  readonly #unsubscribe: (() => void)[];
  #refreshMs: number;
  /** The bytes of the records of the last slice; undefined before the first. */
  #lastBytes: number | undefined;
  /** The reader gets a slice as soon as the tail has caught up. */
  #owesEnd: boolean;
  #failure: unknown;

  constructor(options: MergeOptions) {
    const { context, firstMs, silenceMs, topic } = options;
    const { clock, draining } = context.server;
    this.positions = new TailPositions(topic.id, topic.partitionCount);
    this.#options = options;
    this.#clock = clock;
    this.#share = context.responseShare;
    this.#alarm = new Alarm(clock, clock.monotonicMs() + firstMs, this.#wakeup.wake);
    this.#refreshMs = clock.monotonicMs() + silenceMs;
    this.#owesEnd = firstMs === 0;
    this.#unsubscribe = [
      context.whenAborted(() => this.onError(context.reason)),
      abortableOf(draining).whenAborted(() => this.onError(draining.reason)),
    ];
  }

  addLocal(partition: number, start: TailStart): void {
    const feed = new LocalFeed(partition, start, this.positions, this);
    this.#local.push(feed);
    this.#woken.push(feed);
    feed.checkTopic();
  }

  /** The positions of its partitions must have been set. */
  addRemote(stream: RemoteStream): void {
    const feed = new RemoteFeed(stream, this.positions, this, this.#wakeup.wake);
    this.#remote.push(feed);
    this.#woken.push(feed);
  }

  onBehind(feed: AnyFeed): void {
    this.#woken.push(feed);
    this.#wakeup.wake();
  }

  onError(thrown: unknown, partition?: number): void {
    this.#failure ??= partition === undefined ? thrown : this.#inPartition(thrown, partition);
    this.#wakeup.wake();
  }

  async next(): Promise<RecordSlice> {
    const [alarm, clock] = [this.#alarm, this.#clock];
    this.#share?.giveBack();
    if (this.#lastBytes !== undefined) {
      const nowMs = clock.monotonicMs();
      const { early, keepsLast, silenceMs } = this.#options;
      // During a backlog, the next records replace the slice that the front end keeps.
      const pace = { early, silenceMs, keepsLast: keepsLast && !this.#owesEnd };
      alarm.dueMs = nowMs + silenceAfter(pace, this.#lastBytes, nowMs);
    }
    for (;;) {
      this.#throwIfStopped();
      this.#refreshIfDue();
      const message = await this.#merge();
      // The positions are past these records, so a failure has to follow them.
      if (message.recordCount === 0) this.#throwIfStopped();
      const isAtEnd = this.#queue.size + this.#woken.length === 0 && this.#failure === undefined;
      if (isAtEnd) this.#options.memory.giveBack();
      const isDue = (isAtEnd && this.#owesEnd) || clock.monotonicMs() >= alarm.dueMs;
      if (message.recordCount > 0 || isDue) return this.#give(message, isAtEnd);
      this.#share?.giveBack();
      alarm.arm();
      this.#options.context.cancelIfClientEnds();
      await this.#wakeup.wait();
      // One write to the journal commits the batches of many partitions.
      await clock.endOfTurn?.();
    }
  }

  close(): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    for (const feed of [...this.#local, ...this.#remote]) feed.close();
    this.#alarm.close();
    this.#options.memory.close();
    this.#share?.giveBack();
    // A read that is in progress must not begin another.
    this.onError(CLOSED);
  }

  #give({ runs, recordCount, byteLength }: Message, isAtEnd: boolean): RecordSlice {
    const { cursor, endSum: highWatermark, offsetSum: resumeOffset } = this.positions;
    const slice = { runs, recordCount, byteLength, resumeOffset, highWatermark, cursor, isAtEnd };
    this.#share?.hold(recordCount === 0 ? 0 : byteLength + cursor.length);
    this.#lastBytes = byteLength;
    this.#owesEnd = !isAtEnd;
    traceDelivery(this.#options.context, slice);
    return slice;
  }

  /** The positions of idle partitions must advance too, or retention would pass them. */
  #refreshIfDue(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#refreshMs) return;
    this.#refreshMs = nowMs + this.#options.silenceMs;
    for (const feed of this.#local) feed.refresh();
    if (this.#woken.length === 0 || nowMs < this.#alarm.dueMs) return;
    this.#alarm.dueMs = nowMs + REFRESH_MS;
    this.#owesEnd = true;
  }

  /** Takes records until the message is full or due, or the next one is not available yet. */
  async #merge(): Promise<Message> {
    const { limits } = this.#options;
    const [queue, share] = [this.#queue, this.#share];
    const message = { runs: [], recordCount: 0, byteLength: 0, spentBytes: 0, mayRead: false };
    this.#admitWoken();
    if (queue.size === 0) return message;
    if (share?.tryHold(limits.bytesMax) === false) await share.take(limits.bytesMax);
    for (let goesOn = true; goesOn && this.#failure === undefined;) {
      this.#admitWoken();
      const feed = queue.take();
      if (feed === undefined) break;
      try {
        if (feed.run === undefined && !feed.readRecent(limits))
          goesOn = feed instanceof LocalFeed && (await this.#read(feed, message));
        if (this.#failure !== undefined) break;
        const { run } = feed;
        const second = queue.first;
        if (run !== undefined && (second === undefined || !precedes(second, feed)))
          goesOn = this.#take(feed, run, message);
        if (feed instanceof LocalFeed) this.#keepOrDrop(feed);
        if (!feed.beginWaiting()) queue.add(feed);
      } catch (thrown) {
        this.onError(thrown, feed.partition);
        queue.add(feed);
      }
    }
    return message;
  }

  #admitWoken(): void {
    for (let feed = this.#woken.pop(); feed !== undefined; feed = this.#woken.pop()) {
      try {
        if (!feed.beginWaiting()) this.#queue.add(feed);
      } catch (thrown) {
        this.onError(thrown, feed.partition);
      }
    }
  }

  /** @returns false if the message is to be sent first */
  async #read(feed: LocalFeed, message: Message): Promise<boolean> {
    const { context, limits, memory } = this.#options;
    const share = this.#share;
    const isEmpty = message.recordCount === 0;
    if (this.#clock.monotonicMs() >= this.#alarm.dueMs) return false;
    if (!message.mayRead && share?.tryTake(STREAM_RESERVE_BYTES) === false) {
      // Records that have been read would be in no budget during a wait.
      if (!isEmpty) return false;
      await share.take(STREAM_RESERVE_BYTES);
      if (this.#failure !== undefined) return false;
    }
    message.mayRead = true;
    const { offset } = feed;
    const bytesMax = Math.min(limits.bytesMax, memory.pageBytes(this.#queue.size + 1));
    const waiter = isEmpty ? context : "none";
    await context.keepingShare(() => feed.read({ ...limits, bytesMax, waiter }));
    return isEmpty || feed.run !== undefined || feed.offset > offset;
  }

  /** Moves the records of the first feed that precede all others into the message. @returns false if that is full */
  #take(feed: AnyFeed, run: RecordRun, message: Message): boolean {
    const { bytesMax, measure: measureOf, recordsMax } = this.#options.limits;
    const { at, partition } = feed;
    const second = this.#queue.first;
    const last = Math.min(run.count, at + recordsMax - message.recordCount);
    const isBefore = (index: number) =>
      second === undefined ||
      precedes({ partition, timeUs: elementAt(run.appendTimesUs, index) }, second);
    const part = partOfRun(run, at, firstNotBefore(at + 1, last, isBefore));
    const leftBytes = bytesMax - message.byteLength;
    let measure = measureOf(part, leftBytes);
    const fieldBytes = PARTITION_FIELD_BYTES * measure.count;
    if (measure.byteLength + fieldBytes > leftBytes)
      measure = measureOf(part, leftBytes - fieldBytes);
    const { count } = measure;
    const byteLength = measure.byteLength + PARTITION_FIELD_BYTES * count;
    if (message.recordCount === 0)
      this.#alarm.dueMs = Math.min(this.#alarm.dueMs, this.#clock.monotonicMs() + LINGER_MS);
    else if (byteLength > leftBytes) return false;
    message.runs.push({ run: part, measure, partition });
    message.recordCount += count;
    message.byteLength += byteLength;
    feed.pass(run, at + count, byteLength);
    if (feed instanceof LocalFeed && run.isOwn === true && at + count === run.count)
      message.spentBytes += memoryOf(run);
    const hasRoom = message.recordCount < recordsMax && count === part.count;
    return hasRoom && message.spentBytes < STREAM_RESERVE_BYTES / 2;
  }

  /** Counts the page of a feed that returns to the queue. One that does not fit is read again when its turn comes. */
  #keepOrDrop(feed: LocalFeed): void {
    const { memory } = this.#options;
    if (feed.run === undefined) {
      memory.release(feed.keptBytes);
      feed.keptBytes = 0;
    } else if (feed.keptBytes === 0) {
      feed.keptBytes = memory.keep(feed.run);
      if (feed.keptBytes === 0) feed.run = undefined;
    }
  }

  #inPartition(thrown: unknown, partition: number): unknown {
    const { context, topic } = this.#options;
    const error = context.toError(thrown, { topic: partitionName(topic.name, partition) });
    return withMetadata(error, { partition: `${partition}` });
  }

  #throwIfStopped(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }
}

const CLOSED = new ProglogError("CANCELED", "The tail was closed");
