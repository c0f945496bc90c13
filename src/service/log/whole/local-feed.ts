import { elementAt, type ProglogError } from "../../../base/errors.ts";
import type { ReadLimits, RecordRun, WaitingReader } from "../../../topics/records/reads.ts";
import { staleReplica } from "../../routing/errors.ts";
import { measureStored, sliceOf } from "../slices.ts";
import type { TailStart } from "../tail-start.ts";
import type { Feed, FeedListener } from "./feed.ts";
import type { TailPositions } from "./tail-positions.ts";

const WHOLE_RUN = {
  measure: measureStored,
  recordsMax: Number.POSITIVE_INFINITY,
  bytesMax: Number.POSITIVE_INFINITY,
};

/** Follows one partition on this server for a merged tail. Unlike a `ReadCursor`, it reads only when it is told to. */
export class LocalFeed implements Feed, WaitingReader {
  run: RecordRun | undefined;
  at = 0;
  readonly partition: number;
  timeUs = 0;
  /** The memory that is counted for `run`; 0 if none is. */
  keptBytes = 0;
  /** The next offset that the reader gets. */
  offset: number;
  readonly #start: TailStart;
  readonly #positions: TailPositions;
  readonly #listener: FeedListener<LocalFeed>;
  readonly #unsubscribe: () => void;
  /** The value for a reader that has got a record of `run`. */
  #cleanOffset: number;
  #highWatermark = 0;
  #hasCaughtUp = false;
  /** A wait continues over {@link refresh}, and ends when records come. */
  #isWaiting = false;
  #stopWaiting = () => {};

  constructor(
    partition: number,
    start: TailStart,
    positions: TailPositions,
    listener: FeedListener<LocalFeed>,
  ) {
    const { list, replica } = start;
    this.partition = partition;
    this.offset = start.offset;
    this.#cleanOffset = start.cleanOffset;
    this.#start = start;
    this.#positions = positions;
    this.#listener = listener;
    positions.begin(partition, start.offset, start.cleanOffset, replica.splitGate?.splitOffset);
    this.#noteEnd();
    replica.usage.tails.add(this);
    if (list !== undefined) replica.usage.liveLists.add(this);
    this.#unsubscribe = replica.freshness.subscribe(() => this.#readAgain());
  }

  /** Gets the next records if that needs no I/O. */
  readRecent(limits: ReadLimits): boolean {
    const { list, source } = this.#start;
    const run = list === undefined ? source.readTail(this.offset, limits) : undefined;
    if (run !== undefined) this.#accept(run);
    return run !== undefined;
  }

  /** Gets the next records, or moves past offsets that have none. @throws as `RecordSource.readRun`; DELETIONS_MISSED */
  async read(limits: ReadLimits): Promise<void> {
    const { deletions, list, source } = this.#start;
    const from = source.skipWaited?.(this.offset) ?? this.offset;
    const run = await source.readRun(this.offset, limits);
    deletions.check(from);
    if (list !== undefined) {
      const passed = await list.pass(sliceOf(run, WHOLE_RUN, this.#highWatermark));
      this.#cleanOffset = passed.cleanOffset ?? this.#cleanOffset;
    }
    this.#accept(run);
  }

  #accept(run: RecordRun): void {
    this.#start.checkSplit();
    this.#noteEnd();
    if (run.count === 0) {
      this.#moveTo(run.resumeOffset);
      return;
    }
    this.run = run;
    this.at = 0;
    this.timeUs = elementAt(run.appendTimesUs, 0);
  }

  /** The reader gets the records of `run` before the index `end`. */
  pass(run: RecordRun, end: number, byteCount: number): void {
    this.#start.replica.usage.read(end - this.at, byteCount);
    const isUsedUp = end === run.count;
    this.at = end;
    this.timeUs = elementAt(run.appendTimesUs, isUsedUp ? end - 1 : end);
    this.#moveTo(isUsedUp ? run.resumeOffset : elementAt(run.offsets, end));
    if (isUsedUp) this.run = undefined;
  }

  /**
   * Waits for new records if it has caught up, and then tells the listener.
   * @returns false if it has not caught up
   * @throws NO_QUORUM if this replica would not get them
   */
  beginWaiting(): boolean {
    const { replica, source } = this.#start;
    if (this.run !== undefined || source.mayHaveFrom(this.offset)) return false;
    if (replica.freshness.isStale) throw staleReplica(replica.info.name);
    this.#noteEnd();
    this.#hasCaughtUp = true;
    if (this.#isWaiting) return true;
    this.#isWaiting = true;
    this.#stopWaiting = source.whenAppended(this.offset, this);
    return true;
  }

  /** Reads again if that can move its position: past the records of other keys, or to the new bound of a list. */
  refresh(): void {
    const { list, source } = this.#start;
    if (list !== undefined || this.offset < source.status().nextOffset) this.#readAgain();
  }

  /** Called by the topic, as are {@link fail} and {@link checkTopic}. */
  wake(): void {
    this.#isWaiting = false;
    this.#readAgain();
  }

  fail(error: ProglogError): void {
    this.#isWaiting = false;
    this.#listener.onError(error, this.partition);
  }

  checkTopic(): void {
    try {
      this.#start.checkTopic();
      this.#start.list?.check();
    } catch (thrown) {
      this.#listener.onError(thrown, this.partition);
    }
  }

  close(): void {
    const { usage } = this.#start.replica;
    usage.tails.delete(this);
    usage.liveLists.delete(this);
    this.#unsubscribe();
    if (this.#isWaiting) this.#stopWaiting();
  }

  #readAgain(): void {
    if (!this.#hasCaughtUp) return;
    this.#hasCaughtUp = false;
    this.#listener.onBehind(this);
  }

  #moveTo(offset: number): void {
    this.offset = offset;
    this.#positions.move(this.partition, offset, this.#cleanOffset);
  }

  #noteEnd(): void {
    const { nextOffset } = this.#start.source.status();
    this.#positions.endSum += nextOffset - this.#highWatermark;
    this.#highWatermark = nextOffset;
  }
}
