import { Backoff, NO_JITTER } from "../base/backoff.ts";
import { isFatal, isNoSpace, ProglogError } from "../base/errors.ts";
import { KIB, MIB, type Offset, toOffset } from "../base/units.ts";
import { waitFor } from "../base/wait.ts";
import { diskFailed, diskFull } from "./errors.ts";
import { sizeOfFrames } from "./frame.ts";
import type { LogOptions } from "./log-types.ts";
import { type PendingBatch, PendingQueue } from "./pending-queue.ts";
import type { Segment } from "./segment.ts";
import type { WriteBuffer } from "./write-buffer.ts";
import { WriteHolds } from "./write-holds.ts";

/** With so many bytes pending, the writer does not wait for more: the bytes are then the main cost of the write. */
const EAGER_BYTES = 256 * KIB;

/** The memory of a pending batch beside its frames. */
const BATCH_OVERHEAD_BYTES = 512;

/** Pauses between attempts while the disk is full: doubled from the first to the last. */
const RETRY_DELAY_MS_MIN = 100;
const RETRY_DELAY_MS_MAX = 1000;

const FILE_UNUSABLE = "Cannot access a log file; appended records are held until a retry succeeds";

const PENDING_BYTES_MAX_DEFAULT = 16 * MIB;

type LogWriterOptions = Pick<
  LogOptions,
  "clock" | "logger" | "onFailure" | "pendingBytesMax" | "writeBuffer"
>;

/** Writes batches of a segment that follow each other to its files. */
type Write = (segment: Segment, batches: readonly PendingBatch[]) => Promise<void>;

interface Waiter {
  /** Resolved when everything below this offset is written; undefined: when there is room. */
  readonly end: Offset | undefined;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
}

/**
 * Writes appended batches to their segments, in order, one write at a time. Batches that are appended during a write,
 * or before the log's turn in the {@link WriteBuffer}, are written together.
 *
 * A write that finds no space is repeated at the same position until there is some. After any other error, and after a
 * failed sync, nothing is written any more.
 */
export class LogWriter {
  readonly pending = new PendingQueue();
  readonly #holds = new WriteHolds();
  readonly #options: LogWriterOptions;
  readonly #write: Write;
  readonly #pendingBytesMax: number;
  readonly #buffer: WriteBuffer | undefined;
  /** The first permanent failure of a write or sync. */
  #failure: ProglogError | undefined;
  #waiters: Waiter[] = [];
  #running: Promise<void> | undefined;
  /** Nothing is written any more, after a failure or since the log was closed. `#running` stays set. */
  #hasStopped = false;
  /** Batches below this offset are written as soon as possible. Invariant: if there are others, the log has a turn in the buffer. */
  #dueEnd = 0;
  /** The size of the batches that are not due. */
  #deferredBytes = 0;
  /** What the buffer counts for this log. */
  #bufferedBytes = 0;
  /** Offset after the last pushed batch. */
  #pushedEnd = 0;
  #retrying = 0;
  #isClosing = false;
  /** The error after the log was closed with unwritten batches. */
  #ended: ProglogError | undefined;
  readonly #sleepers = new Set<() => void>();
  /** Changes that wait until no write is in progress; see {@link between}. */
  #changes: (() => void)[] = [];

  constructor(options: LogWriterOptions, write: Write) {
    this.#options = options;
    this.#write = write;
    this.#pendingBytesMax = options.pendingBytesMax ?? PENDING_BYTES_MAX_DEFAULT;
    this.#buffer = options.writeBuffer;
  }

  /** @throws DISK_FAILED after a failure */
  refuse(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** The error for callers whose write or sync has failed: DISK_FULL if it may be tried again, else DISK_FAILED. */
  failed(what: string, cause: unknown): ProglogError {
    if (!isFatal(cause)) return diskFull(what, cause);
    if (this.#failure === undefined) {
      this.#failure = diskFailed(what, cause);
      this.#rejectAll(this.#failure);
      this.#options.onFailure?.(cause);
    }
    return this.#failure;
  }

  get isDiskFull(): boolean {
    return this.#retrying > 0;
  }

  hasRoom(): boolean {
    return this.pending.bytes < this.#pendingBytesMax;
  }

  push(pending: PendingBatch): void {
    this.pending.push(pending);
    this.#pushedEnd = pending.batch.firstOffset + pending.batch.count;
    const length = sizeOfFrames(pending.batch);
    const memoryBytes = length + BATCH_OVERHEAD_BYTES;
    this.#deferredBytes += length;
    if (this.#deferredBytes < EAGER_BYTES && this.#buffer?.tryAdd(this, memoryBytes)) {
      this.#bufferedBytes += memoryBytes;
      // A split pushes offsets again that may be due already.
      this.#schedule();
    } else this.flush();
  }

  /** Makes all pending batches due. */
  flush(): void {
    this.#dueEnd = this.#pushedEnd;
    this.#deferredBytes = 0;
    this.#buffer?.withdraw(this);
    this.#schedule();
  }

  /** See {@link WriteHolds.add}. */
  hold(index: number, offset: Offset): void {
    this.#holds.add(index, offset);
  }

  release(index: number): void {
    this.#holds.release(index);
    this.#schedule();
  }

  /** Resolves when `hasRoom()`. @throws DISK_FAILED, or DISK_FULL when closed before */
  whenRoom(): Promise<void> {
    if (!this.hasRoom()) this.flush();
    return this.#wait(undefined);
  }

  /** Resolves when everything below `end` is in the files. @throws as {@link whenRoom} */
  writtenUpTo(end: Offset): Promise<void> {
    if (!this.#isReached(end)) this.flush();
    return this.#wait(end);
  }

  /** Resolves when every batch pushed so far is in the files, or is counted by the buffer. @throws as {@link whenRoom} */
  buffered(): Promise<void> {
    return this.#wait(toOffset(this.#dueEnd));
  }

  /** Drops the unwritten batches from `offset` on. Resolves when none of them is being written. */
  dropFrom(offset: Offset): Promise<void> {
    return this.between(() => {
      this.pending.dropFrom(offset);
      this.#pushedEnd = Math.min(this.#pushedEnd, offset);
      this.#dueEnd = Math.min(this.#dueEnd, offset);
    });
  }

  /** Drops the unwritten batches below `end`, which were trimmed. Resolves when none of them is being written. */
  dropBefore(end: Offset): Promise<void> {
    return this.between(() => this.pending.dropBefore(end));
  }

  /** Calls `change` when no write is in progress, also while the disk is full. It may remove pending batches. */
  between<T>(change: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#changes.push(() => {
        try {
          resolve(change());
        } catch (error) {
          reject(error);
        }
      });
      if (this.#running === undefined || this.#hasStopped) this.#change();
      else for (const wake of this.#sleepers) wake();
    });
  }

  /** Repeats `work` until there is space for it, and its files can be opened. Any other rejection is a failure. */
  async withSpace<T>(what: string, work: () => Promise<T>): Promise<T> {
    const { logger } = this.#options;
    const backoff = new Backoff(NO_JITTER, RETRY_DELAY_MS_MIN, RETRY_DELAY_MS_MAX);
    for (let attempt = 1; ; attempt += 1) {
      this.refuse();
      try {
        const result = await work();
        if (attempt > 1)
          logger.info("The disk has space or is accessible again; writing has resumed", {
            attempt,
          });
        return result;
      } catch (error) {
        if (isFatal(error)) throw this.failed(what, error);
        if (this.#isClosing) throw diskFull(what, error);
        if (attempt === 1) {
          const state = isNoSpace(error) ? "The disk is full: waiting for space" : FILE_UNUSABLE;
          logger.warn(state, { what }, error);
        }
      }
      this.#retrying += 1;
      await this.#pause(backoff.nextDelayMs());
      this.#retrying -= 1;
    }
  }

  /**
   * Writes what is pending, unless `discard` is set, and stops. While the disk is full, each write is tried once
   * more. Batches that are held are dropped.
   *
   * @throws DISK_FULL when something could not be written
   */
  async close(discard: boolean): Promise<void> {
    this.#isClosing = true;
    this.flush();
    if (discard) this.#discard();
    for (const wake of this.#sleepers) wake();
    await this.#running;
    if (this.#holds.isHeld(this.pending.first)) this.#discard();
    const leftBytes = this.pending.bytes;
    if (this.#failure !== undefined) this.#end(this.#failure);
    if (leftBytes === 0 || discard || this.#failure !== undefined) return;
    const error = diskFull(`write the last ${leftBytes} bytes before closing`);
    this.#end(error);
    throw error;
  }

  #schedule(): void {
    if (this.#running !== undefined || !this.#isDue()) return;
    if (!this.#holds.isHeld(this.pending.first)) this.#running = this.#run();
  }

  #isDue(): boolean {
    return (this.pending.firstOffset ?? this.#dueEnd) < this.#dueEnd;
  }

  /** Returns the memory of batches that are no longer pending to the buffer. */
  #releaseMemory(): void {
    const { bytes, count } = this.pending;
    const keptBytes = Math.min(this.#bufferedBytes, bytes + count * BATCH_OVERHEAD_BYTES);
    this.#buffer?.release(this.#bufferedBytes - keptBytes);
    this.#bufferedBytes = keptBytes;
    this.#deferredBytes = Math.min(this.#deferredBytes, bytes);
    if (count === 0) this.#buffer?.withdraw(this);
  }

  async #run(): Promise<void> {
    // Includes batches that are appended in the same turn.
    await undefined;
    try {
      while (this.#isDue()) {
        const batches = this.pending.nextWrite().filter((batch) => !this.#holds.isHeld(batch));
        const segment = batches[0]?.segment;
        if (segment === undefined) break;
        const isWritten = await this.withSpace(`write to "${segment.store.path}"`, async () => {
          // Some batches may have been dropped meanwhile.
          if (this.#changes.length > 0) return false;
          await this.#write(segment, batches);
          return true;
        });
        if (this.#ended !== undefined) {
          this.#hasStopped = true;
          return this.#change();
        }
        if (isWritten) this.pending.shift(batches.length);
        this.#change();
      }
      this.#running = undefined;
      this.#change();
      this.#schedule();
    } catch (error) {
      this.#hasStopped = true;
      this.#change();
      this.#rejectAll(error as ProglogError);
    }
  }

  #change(): void {
    for (const change of this.#changes.splice(0)) change();
    this.#releaseMemory();
    this.#resolveSome();
  }

  #wait(end: Offset | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const error = this.#failure ?? this.#ended;
      if (error !== undefined) reject(error);
      else if (this.#isReached(end)) resolve();
      else this.#waiters.push({ end, resolve, reject });
    });
  }

  #isReached(end: Offset | undefined): boolean {
    if (end === undefined) return this.hasRoom();
    const { firstOffset } = this.pending;
    return firstOffset === undefined || firstOffset >= end;
  }

  #resolveSome(): void {
    const reached = this.#waiters.filter(({ end }) => this.#isReached(end));
    if (reached.length === 0) return;
    this.#waiters = this.#waiters.filter(({ end }) => !this.#isReached(end));
    for (const { resolve } of reached) resolve();
  }

  #discard(): void {
    this.#end(new ProglogError("DRAINING", "Cannot write: the log was closed"));
  }

  #end(error: ProglogError): void {
    this.#ended = error;
    this.pending.clear();
    this.#releaseMemory();
    this.#rejectAll(error);
  }

  #rejectAll(error: ProglogError): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const { reject } of waiters) reject(error);
  }

  #pause(delayMs: number): Promise<void> {
    if (this.#isClosing) return Promise.resolve();
    return waitFor(this.#options.clock, delayMs, (wake) => {
      this.#sleepers.add(wake);
      return () => this.#sleepers.delete(wake);
    });
  }
}
