import type { Clock } from "../base/environment.ts";
import { MIB } from "../base/units.ts";
import { type JournalFile, ZEROS } from "./journal-file.ts";
import type { SyncLatency } from "./sync-latency.ts";

const AHEAD_BYTES_MIN = 4 * MIB;
const AHEAD_BYTES_MAX = 32 * MIB;

/**
 * Fills files with zeros, in steps of one sync. A flush waits while the disk writes a step, so steps are small. They grow
 * only while a sync's latency exceeds their transfer time, or the file would grow more slowly than it is written.
 */
export class Allocator {
  readonly #clock: Clock;
  readonly #latency: SyncLatency;
  #stepBytes = ZEROS.length;

  constructor(clock: Clock, latency: SyncLatency) {
    this.#clock = clock;
    this.#latency = latency;
  }

  /** How much to fill at a time, ahead of the flushes: 1 MiB for every 4 ms that a sync takes. */
  get aheadBytes(): number {
    const bytes = Math.floor(this.#latency.ms / 4) * MIB;
    return Math.min(AHEAD_BYTES_MAX, Math.max(AHEAD_BYTES_MIN, bytes));
  }

  /** Fills the file up to `bytes`, durably, and makes its head durable. After an error what was filled before counts. */
  async fill(file: JournalFile, bytes: number): Promise<void> {
    do {
      const startMs = this.#clock.monotonicMs();
      const isWholeStep = file.allocatedBytes + this.#stepBytes <= bytes;
      await file.allocate(Math.min(bytes, file.allocatedBytes + this.#stepBytes));
      const transferMs = this.#clock.monotonicMs() - startMs - this.#latency.ms;
      if (transferMs > this.#latency.ms) {
        this.#stepBytes = Math.max(ZEROS.length, this.#stepBytes / 2);
      } else if (isWholeStep && 2 * transferMs < this.#latency.ms) {
        this.#stepBytes = Math.min(AHEAD_BYTES_MAX, 2 * this.#stepBytes);
      }
    } while (file.allocatedBytes < bytes);
  }
}
