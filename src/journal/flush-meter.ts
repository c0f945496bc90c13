import type { Clock } from "../base/environment.ts";

/** The time that a disk of 50 MB/s needs for the bytes of a flush is load, and does not count as latency. */
const BYTES_PER_MS = 50_000;

export interface FlushSample {
  /** The mean latency of the flushes that have ended since the last sample; undefined if none has. */
  readonly endedMs: number | undefined;
  /** The latency so far of the flush in flight; undefined if there is none. */
  readonly pendingMs: number | undefined;
  /** The size of those flushes, and of the other load. */
  readonly bytes: number;
}

/** Measures the latency of the journal's disk. */
export class FlushMeter {
  readonly #clock: Clock;
  /** When the flush in flight would end on a disk without latency. */
  #dueMs: number | undefined;
  #sumMs = 0;
  #count = 0;
  #pendingBytes = 0;
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Identifies the flush in flight, if there is one. */
  get pendingFlush(): number | undefined {
    return this.#dueMs;
  }

  begin(nowMs: number, bytes: number): void {
    this.#dueMs = nowMs + bytes / BYTES_PER_MS;
    this.#pendingBytes = bytes;
  }

  end(nowMs: number): void {
    if (this.#dueMs === undefined) return;
    this.#sumMs += Math.max(0, nowMs - this.#dueMs);
    this.#count += 1;
    this.#bytes += this.#pendingBytes;
    this.#dueMs = undefined;
  }

  /** Counts bytes that reach the disk without passing through the journal. */
  addLoad(bytes: number): void {
    this.#bytes += bytes;
  }

  takeSample(): FlushSample {
    const endedMs = this.#count === 0 ? undefined : this.#sumMs / this.#count;
    const bytes = this.#bytes;
    this.#bytes = 0;
    this.#sumMs = 0;
    this.#count = 0;
    if (this.#dueMs === undefined) return { endedMs, pendingMs: undefined, bytes };
    return { endedMs, pendingMs: Math.max(0, this.#clock.monotonicMs() - this.#dueMs), bytes };
  }
}
