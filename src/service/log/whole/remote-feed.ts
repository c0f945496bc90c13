import { parseCursor } from "../../../base/cursor.ts";
import { elementAt, ProglogError } from "../../../base/errors.ts";
import { KIB } from "../../../base/units.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import type { PartContext } from "../../routing/part-context.ts";
import type { RecordSlice } from "../slices.ts";
import type { SliceSource } from "../tail.ts";
import type { Feed, FeedListener } from "./feed.ts";
import { memoryOf } from "./page-memory.ts";
import type { TailPositions } from "./tail-positions.ts";

/** While a message waits here, the other server continues to send as far as its window allows. */
const WINDOW_BYTES = 256 * KIB;

/** The objects of one run of a message. */
const RUN_BYTES = 640;

/** The records give the positions that matter. A cursor is expensive to parse, and only adds progress without records. */
const CURSOR_INTERVAL_MS = 1_000;

const ENDED = "Cannot continue the tail: another server has ended its part without an error";

/** A stream in which another server merges some partitions of a tail. */
export interface RemoteStream {
  readonly slices: SliceSource;
  /** The feed ends it. */
  readonly context: PartContext;
  /** The sum of its partitions' high watermarks when it was opened. */
  readonly highWatermark: number;
}

/** Passes the messages of a {@link RemoteStream} to a merged tail, one at a time. */
export class RemoteFeed implements Feed {
  run: RecordRun | undefined;
  at = 0;
  partition = 0;
  timeUs = 0;
  readonly #stream: RemoteStream;
  readonly #positions: TailPositions;
  readonly #listener: FeedListener<RemoteFeed>;
  /** The message that has arrived, until all of it has been passed on. */
  #slice: RecordSlice | undefined;
  #runIndex = 0;
  #retainedBytes = 0;
  #highWatermark = 0;
  #isAtEnd = false;
  #isWaiting = false;
  #cursorDueMs = 0;
  readonly #onMessage: () => void;

  /** @param onMessage called when a message has arrived */
  constructor(
    stream: RemoteStream,
    positions: TailPositions,
    listener: FeedListener<RemoteFeed>,
    onMessage: () => void,
  ) {
    this.#stream = stream;
    this.#positions = positions;
    this.#listener = listener;
    this.#onMessage = onMessage;
    this.#noteEnd(stream.highWatermark);
    void this.#receive();
  }

  /** Gets the next records, or moves past a message without any. @returns false if no message has arrived */
  readRecent(): boolean {
    const slice = this.#slice;
    if (slice === undefined) return false;
    const next = slice.runs[this.#runIndex];
    if (next === undefined) {
      this.#finish(slice);
      return true;
    }
    this.run = next.run;
    this.at = 0;
    this.partition = next.partition ?? 0;
    this.timeUs = elementAt(next.run.appendTimesUs, 0);
    return true;
  }

  /** The reader gets the records of `run` before the index `end`. */
  pass(run: RecordRun, end: number): void {
    this.#positions.move(this.partition, elementAt(run.offsets, end - 1) + 1);
    this.at = end;
    this.timeUs = elementAt(run.appendTimesUs, Math.min(end, run.count - 1));
    if (end < run.count) return;
    this.run = undefined;
    this.#runIndex += 1;
    this.readRecent();
  }

  /** @returns true if it has caught up. It then tells the listener of its next message */
  beginWaiting(): boolean {
    this.#isWaiting = this.#slice === undefined && this.#isAtEnd;
    return this.#isWaiting;
  }

  close(): void {
    this.#stream.slices.close();
    this.#stream.context.end();
  }

  #finish(slice: RecordSlice): void {
    const { context } = this.#stream;
    const nowMs = context.server.clock.monotonicMs();
    if (slice.recordCount === 0 || nowMs >= this.#cursorDueMs) {
      this.#cursorDueMs = nowMs + CURSOR_INTERVAL_MS;
      for (const [partition, at] of parseCursor(slice.cursor ?? "")?.positions.entries() ?? [])
        if (at !== undefined) this.#positions.move(partition, at.offset, at.cleanOffset);
    }
    this.#isAtEnd = slice.isAtEnd === true;
    this.#slice = undefined;
    context.free(this.#retainedBytes);
    void this.#receive();
  }

  #noteEnd(highWatermark: number): void {
    this.#positions.endSum += highWatermark - this.#highWatermark;
    this.#highWatermark = highWatermark;
  }

  /** Never rejects. */
  async #receive(): Promise<void> {
    const { context, slices } = this.#stream;
    try {
      const slice = await slices.next();
      if (slice === undefined) throw new ProglogError("INTERNAL", ENDED);
      const [first] = slice.runs;
      const runBytes = RUN_BYTES * slice.runs.length;
      this.#retainedBytes = first ? memoryOf(first.run) + runBytes + WINDOW_BYTES : 0;
      const refusal = context.retain(this.#retainedBytes);
      if (refusal !== undefined) throw refusal;
      this.#noteEnd(slice.highWatermark);
      this.#slice = slice;
      this.#runIndex = 0;
      if (this.#isWaiting) this.#listener.onBehind(this);
      this.#isWaiting = false;
      this.#onMessage();
    } catch (thrown) {
      this.#listener.onError(thrown);
    }
  }
}
