import type { Clock } from "../../base/environment.ts";
import { pause } from "../../base/pause.ts";

/** On a busy server each turn of the event loop is long. After so long the rest of the work is done at once. */
const SLICED_MS_MAX = 2;

/**
 * Divides work for a delivery among turns of the event loop. An append that comes, or whose write ends, mostly waits for
 * one slice at most, and most slices are done while the disk or the network works.
 */
export class Slices {
  readonly #clock: Clock;
  readonly #untilMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#untilMs = clock.monotonicMs() + SLICED_MS_MAX;
  }

  /** Resolves when the next slice may begin. @returns undefined when it may at once */
  next(): Promise<void> | undefined {
    return this.#clock.monotonicMs() < this.#untilMs ? pause(this.#clock, 0) : undefined;
  }
}
