/*
 * Skips the time in which a simulation only waits for a delayed job or for the end of a long sleep. An idle cluster has
 * about 90 timers a second, so three days would otherwise take minutes.
 *
 * A skip advances all wall clocks, and the monotonic clock of the test and its clients. The servers' monotonic clocks do
 * not change, so that no server suspects its peers. Leases, retry delays and rates run by those, and can prevent a skip.
 */
import type { Clock } from "../base/environment.ts";
import type { SimClock } from "./sim-clock.ts";

/** A skip follows this much time without activity, which exceeds the interval between the calls of a schedule. */
export const QUIET_MS = 30_000;

/** A skip ends this long before the next event. Every long poll is repeated meanwhile, so no lease counts from before it. */
const MARGIN_MS = 15_000;

/** Shorter waits are simulated in full, with the servers' periodic tasks such as retention. */
const GAP_MS_MIN = 600_000;

interface Timer {
  readonly atMs: number;
  readonly fire: () => void;
  cancel: () => void;
}

/** The clock of a test and its clients. */
export class SkippingClock implements Clock {
  readonly #base: SimClock;
  /** The timers that keep their time in a skip. The shorter ones of clients belong to polls, and move with it. */
  readonly #fixed = new Set<Timer>();
  #skippedMs = 0;
  #activeMs = 0;

  constructor(base: SimClock) {
    this.#base = base;
  }

  monotonicMs(): number {
    return this.#base.monotonicMs() + this.#skippedMs;
  }

  wallUs(): number {
    return this.#base.wallUs();
  }

  schedule(delayMs: number, callback: () => void): () => void {
    if (delayMs < QUIET_MS) return this.#base.schedule(delayMs, callback);
    const fire = () => {
      this.#fixed.delete(timer);
      this.noteActivity();
      callback();
    };
    const atMs = this.monotonicMs() + delayMs;
    const timer: Timer = { atMs, fire, cancel: this.#base.schedule(delayMs, fire) };
    this.#fixed.add(timer);
    return () => {
      this.#fixed.delete(timer);
      timer.cancel();
    };
  }

  noteActivity(): void {
    this.#activeMs = this.monotonicMs();
  }

  get isQuiet(): boolean {
    return this.monotonicMs() - this.#activeMs > QUIET_MS;
  }

  /** Skips to shortly before the next timer, or before the servers' next event, which is `idleMs` away. */
  skip(idleMs: number): void {
    let gapMs = idleMs;
    for (const { atMs } of this.#fixed) gapMs = Math.min(gapMs, atMs - this.monotonicMs());
    if (gapMs > GAP_MS_MIN && Number.isFinite(gapMs)) {
      const skippedMs = Math.floor(gapMs - MARGIN_MS);
      this.#skippedMs += skippedMs;
      this.#base.jumpWall(skippedMs * 1_000);
      for (const timer of this.#fixed) {
        timer.cancel();
        timer.cancel = this.#base.schedule(timer.atMs - this.monotonicMs(), timer.fire);
      }
    }
    this.noteActivity();
  }
}
