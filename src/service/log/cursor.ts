import { abortableOf } from "../../base/abortable.ts";
import { Alarm } from "../../base/alarm.ts";
import type { Clock } from "../../base/environment.ts";
import type { ProglogError } from "../../base/errors.ts";
import { Wakeup } from "../../base/wakeup.ts";
import type { RecordRun, RecordSource, WaitingReader } from "../../topics/records/reads.ts";
import type { Partition } from "../../topics/topics.ts";
import type { ResponseShare } from "../admission/response-budget.ts";
import type { ReadingContext } from "../context.ts";
import { KEPT_BYTES_MAX, STREAM_RESERVE_BYTES } from "../limits.ts";
import { staleReplica } from "../routing/errors.ts";
import type { DeletionWatch } from "./deletion-watch.ts";
import type { EarlyHeartbeats } from "./early-heartbeats.ts";
import type { LiveList } from "./live-list.ts";
import { emptySlice, type RecordSlice, type SliceLimits, sliceOf } from "./slices.ts";

/** When a tail sends a slice without records. */
export interface Pace {
  /** The first slice comes after this time at the latest, with or without records; 0: at once. */
  readonly firstMs: number;
  /** Longest time between the later ones. */
  readonly silenceMs: number;
  /** Shortens that time after records. */
  readonly early?: EarlyHeartbeats | undefined;
  /** A large slice is followed by an empty one at once if there are no more records. See `TailRequest.keepsLast`. */
  readonly keepsLast?: boolean | undefined;
}

/** The longest time from a slice that was just sent until the next one. @param lastBytes of its records */
export function silenceAfter(
  { early, keepsLast, silenceMs }: Omit<Pace, "firstMs">,
  lastBytes: number,
  nowMs: number,
): number {
  const waitMs = Math.min(silenceMs, early?.sent(lastBytes, nowMs) ?? silenceMs);
  return keepsLast === true && lastBytes > KEPT_BYTES_MAX ? 0 : waitMs;
}

export interface CursorOptions extends Pace {
  readonly offset: number;
  /** The limits of one slice. With `endOffset` the tail ends before that offset. */
  readonly limits: SliceLimits;
  /** Counts the memory of records that were read and not sent yet; undefined: it is not counted. */
  readonly share?: ResponseShare | undefined;
  /** Responses from memory are encoded once for all readers, and counted once. */
  readonly sharesTail: boolean;
  /** Called when records were read from disk, where some may have been removed. Absent: the caller does that. */
  readonly deletions?: DeletionWatch;
  /** Checked after each trim. */
  readonly list?: LiveList | undefined;
  /** Called when the topic has grown. What it throws ends the tail. */
  readonly checkTopic?: () => void;
  /** While this replica is stale, the cursor fails at its end instead of waiting or reporting that there are no records. */
  readonly replica?: Pick<Partition, "freshness" | "info"> | undefined;
  /** Ends the tail when it is aborted, as a drain of the server does. */
  readonly context: ReadingContext;
}

/**
 * Reads a topic from an offset on, and then waits for new records. Records in memory are returned at once, without a
 * promise. It waits without polling, and without a timer for each message. A call of {@link next} means that the last
 * slice was sent.
 */
export class ReadCursor implements WaitingReader {
  readonly #topic: RecordSource;
  readonly #options: CursorOptions;
  readonly #clock: Clock;
  readonly #wakeup = new Wakeup();
  readonly #unsubscribe: (() => void)[];
  /** Where the next slice begins. */
  offset: number;
  /** The limits of the last read from disk. They are lower than those of the options while memory is short. */
  reservedLimits: SliceLimits;
  /** Rings when the next slice is due, with or without records. */
  readonly #alarm: Alarm;
  #isGiven = false;
  /** A slice has told the reader that it is at the end of the topic. */
  #hasCaughtUp = false;
  /** Bytes of the records of the last slice. */
  #lastBytes = 0;
  /** Bytes of the last slice if it came from disk. */
  #diskBytes: number | undefined;
  /** The read that {@link readAhead} has begun, of records from the offset on. */
  #ahead: Promise<RecordRun> | undefined;
  #failure: unknown;
  /** A wait continues over heartbeats, and ends when records come. */
  #isWaiting = false;
  #giveUp = () => {};

  constructor(topic: RecordSource, options: CursorOptions) {
    this.#topic = topic;
    this.#options = options;
    this.offset = options.offset;
    this.reservedLimits = options.limits;
    const { context, replica } = options;
    const { clock, draining } = context.server;
    this.#clock = clock;
    this.#alarm = new Alarm(clock, clock.monotonicMs() + options.firstMs, this.#wakeup.wake);
    this.#unsubscribe = [
      context.whenAborted(() => this.#stop(context.reason)),
      abortableOf(draining).whenAborted(() => this.#stop(draining.reason)),
    ];
    if (replica !== undefined)
      this.#unsubscribe.push(replica.freshness.subscribe(this.#wakeup.wake));
    if (options.list !== undefined) topic.usage.liveLists.add(this);
  }

  /**
   * The next records; an empty slice when there was none for too long; undefined at the end.
   * @throws OFFSET_OUT_OF_RANGE, STORE_CORRUPT, TOPIC_NOT_FOUND, NO_QUORUM, DRAINING, why the call was aborted
   */
  next(): RecordSlice | undefined | Promise<RecordSlice | undefined> {
    if (this.#isGiven) {
      this.#options.share?.giveBack();
      const nowMs = this.#clock.monotonicMs();
      this.#alarm.dueMs = nowMs + silenceAfter(this.#options, this.#lastBytes, nowMs);
      if (this.#isAtEnd()) return undefined;
    }
    this.#throwIfStopped();
    return this.#readTail() ?? this.#nextLater();
  }

  /**
   * Begins to read the next records while the last slice is being sent: for clients that read at once. Only from
   * disk, and when there is room for both.
   */
  readAhead(): void {
    const { limits, share } = this.#options;
    const { nextOffset } = this.#topic.status();
    if (this.#diskBytes === undefined || this.offset >= nextOffset || this.#isAtEnd()) return;
    const bytes = this.#diskBytes + limits.bytesMax;
    if (bytes > STREAM_RESERVE_BYTES) return;
    share?.hold(bytes);
    this.#ahead = this.#topic.readRun(this.offset, { ...limits, waiter: "none" });
    this.#ahead.catch(() => {}); // the next read gets the error
  }

  /** Ends the wait and releases all memory. */
  close(): void {
    this.#topic.usage.tails.delete(this);
    this.#topic.usage.liveLists.delete(this);
    this.#dropAhead();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    if (this.#isWaiting) this.#giveUp();
    this.#alarm.close();
    this.#options.share?.giveBack();
  }

  /** Called by the topic, as is {@link fail}. */
  wake(): void {
    this.#isWaiting = false;
    this.#wakeup.wake();
  }

  fail(error: ProglogError): void {
    this.#isWaiting = false;
    this.#stop(error);
  }

  checkTopic(): void {
    try {
      this.#options.checkTopic?.();
      this.#options.list?.check();
    } catch (thrown) {
      this.#stop(thrown);
    }
  }

  async #nextLater(): Promise<RecordSlice | undefined> {
    for (;;) {
      const found = this.#readTail() ?? (await this.#read());
      if (found !== undefined) return found;
      const { nextOffset } = this.#topic.status();
      this.#throwIfStarved();
      const isNews = this.#isGiven && !this.#hasCaughtUp && this.offset >= nextOffset;
      if ((isNews && !this.#isAtEnd()) || this.#clock.monotonicMs() >= this.#alarm.dueMs) {
        return this.#give(emptySlice(this.offset, nextOffset));
      }
      if (this.#isAtEnd()) return undefined;
      if (!this.#topic.mayHaveFrom(this.offset)) await this.#wait();
      this.#throwIfStopped();
    }
  }

  /** Records from memory, if the response budget has room for them. */
  #readTail(): RecordSlice | undefined {
    const { limits, share, sharesTail } = this.#options;
    if (this.#ahead !== undefined) return undefined; // which comes first
    const run = this.#topic.readTail(this.offset, limits);
    if (run === undefined) return undefined;
    this.#diskBytes = undefined;
    const slice = this.#toSlice(run);
    if (share?.tryHold(slice.byteLength, sharesTail ? run : undefined) === false) return undefined;
    return this.#accept(slice);
  }

  /** From disk; undefined when there are no records. */
  async #read(): Promise<RecordSlice | undefined> {
    const { context, limits, share } = this.#options;
    if (this.offset >= this.#topic.status().nextOffset || this.#isAtEnd()) return undefined;
    if (share?.tryTake(STREAM_RESERVE_BYTES) === false) {
      this.#dropAhead(); // it would not be counted while this waits
      await share.take(STREAM_RESERVE_BYTES);
    }
    this.#throwIfStopped();
    this.reservedLimits = reserve(limits, share);
    // Without a share here, the request's reservation may cover the reads of other partitions too.
    const waiter = share && context;
    const from = this.#ahead ? undefined : this.#topic.skipWaited?.(this.offset);
    const reading =
      this.#ahead ?? this.#topic.readRun(this.offset, { ...this.reservedLimits, waiter });
    this.#ahead = undefined;
    const slice = this.#toSlice(await (context.keepingShare?.(() => reading) ?? reading));
    this.#options.deletions?.check(from ?? this.offset);
    share?.hold(slice.byteLength);
    this.#diskBytes = slice.byteLength;
    return this.#accept(slice);
  }

  #dropAhead(): void {
    this.#ahead?.then(
      (run) => run.giveBack?.(),
      () => {},
    );
    this.#ahead = undefined;
  }

  #toSlice(run: RecordRun): RecordSlice {
    return sliceOf(run, this.#options.limits, this.#topic.status().nextOffset);
  }

  /** Continues after offsets whose records were removed. */
  #accept(slice: RecordSlice): RecordSlice | undefined {
    this.offset = slice.resumeOffset;
    return slice.recordCount === 0 ? undefined : this.#give(slice);
  }

  #give(slice: RecordSlice): RecordSlice {
    this.#topic.usage.read(slice.recordCount, slice.byteLength);
    this.#isGiven = true;
    this.#hasCaughtUp ||= slice.resumeOffset >= slice.highWatermark;
    this.#lastBytes = slice.byteLength;
    return slice;
  }

  #isAtEnd(): boolean {
    return this.offset >= (this.#options.limits.endOffset ?? Number.POSITIVE_INFINITY);
  }

  /** Resolves when there may be records beyond the offset, at the time of the next slice, or at a stop. */
  async #wait(): Promise<void> {
    this.#alarm.arm();
    if (!this.#isWaiting) {
      this.#isWaiting = true; // it may wake at once
      const { endOffset } = this.#options.limits;
      this.#giveUp = this.#topic.whenAppended(this.offset, this, endOffset);
      this.#options.context.cancelIfClientEnds?.();
    }
    await this.#wakeup.wait();
  }

  #stop(reason: unknown): void {
    this.#failure ??= reason;
    this.#wakeup.wake();
  }

  #throwIfStarved(): void {
    const { replica } = this.#options;
    if (replica?.freshness.isStale !== true || this.#isAtEnd()) return;
    if (!this.#topic.mayHaveFrom(this.offset)) throw staleReplica(replica.info.name);
  }

  #throwIfStopped(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }
}

/** Lowers limits that exceed the usual reservation to what the share can get now. A short response is better than a refusal. */
function reserve(limits: SliceLimits, share: ResponseShare | undefined): SliceLimits {
  if (share === undefined || limits.bytesMax <= STREAM_RESERVE_BYTES) return limits;
  const bytesMax = Math.max(STREAM_RESERVE_BYTES, share.grow(limits.bytesMax));
  return bytesMax < limits.bytesMax ? { ...limits, bytesMax } : limits;
}
