import type { Clock } from "../base/environment.ts";

/** Above this part of the limit, each new batch makes the longest waiting log write. The rest is for writes in progress. */
const PRESSURE_PART = 3 / 4;

interface BufferedLog {
  /** Begins to write all its batches. */
  flush(): void;
}

/**
 * The memory in which small batches wait for their write, shared by the logs of a server. The logs take turns, one per
 * interval, so the number of writes does not grow with the number of logs until the memory is used up.
 *
 * Waiting costs no durability: the journal has the records until a checkpoint has written and synced them.
 */
export class WriteBuffer {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #bytesMax: number;
  /** The log that has waited longest is first. Invariant: the timer runs if and only if there is one. */
  readonly #waiting = new Set<BufferedLog>();
  #cancelTimer: (() => void) | undefined;
  #bytes = 0;

  /** @param intervalMs with 0, no batch waits */
  constructor(clock: Clock, intervalMs: number, bytesMax: number) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#bytesMax = intervalMs === 0 ? 0 : bytesMax;
  }

  /** Counts a batch until {@link release}, and gives its log a turn. @returns false if there is no room */
  tryAdd(log: BufferedLog, bytes: number): boolean {
    if (this.#bytes + bytes > this.#bytesMax) return false;
    this.#bytes += bytes;
    this.#waiting.add(log);
    if (this.#bytes > PRESSURE_PART * this.#bytesMax) this.#flushOldest();
    this.#schedule();
    return true;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }

  /** Cancels the log's turn. */
  withdraw(log: BufferedLog): void {
    if (!this.#waiting.delete(log) || this.#waiting.size > 0) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #flushOldest(): void {
    const [oldest] = this.#waiting;
    if (oldest === undefined) return;
    this.withdraw(oldest);
    oldest.flush();
  }

  #schedule(): void {
    if (this.#waiting.size === 0) return;
    this.#cancelTimer ??= this.#clock.schedule(this.#intervalMs, () => {
      this.#cancelTimer = undefined;
      this.#flushOldest();
      this.#schedule();
    });
  }
}
