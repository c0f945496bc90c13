import { type Abortable, onAbort } from "../../base/abortable.ts";
import type { Clock } from "../../base/environment.ts";
import { waitFor } from "../../base/wait.ts";

/** A check is followed by a pause of this many times its duration, within these bounds. */
const PAUSE_FACTOR = 20;
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 1_000;

interface Waiter {
  readonly isOver: () => boolean;
  readonly wake: () => void;
}

/**
 * The calls that wait for jobs of one topic. They cost nothing while the topic is idle. Otherwise they are checked together
 * and in memory, with pauses that limit their share of the leader's time.
 */
export class JobWaiters {
  readonly #clock: Clock;
  readonly #waiters = new Set<Waiter>();
  #cancelCheck: (() => void) | undefined;
  /** Removes the listener that all waiters share. */
  #unwatch: (() => void) | undefined;
  #pauseMs = PAUSE_MS_MIN;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Resolves when `isOver`, after `waitMs`, when the caller has left, or at {@link wakeAll}.
   * @param isOver must not throw
   * @param draining the server's signal, which is the same in all calls
   */
  async wait(isOver: () => boolean, waitMs: number, caller: Abortable, draining: AbortSignal) {
    if (caller.reason !== undefined || draining.aborted || isOver()) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const waiter = { isOver, wake: () => resolve() };
    this.#waiters.add(waiter);
    this.#unwatch ??= onAbort(draining, () => this.wakeAll());
    await waitFor(this.#clock, waitMs, promise, caller);
    this.#waiters.delete(waiter);
    if (this.#waiters.size > 0) return;
    this.#unwatch?.();
    this.#cancelCheck?.();
    this.#unwatch = undefined;
    this.#cancelCheck = undefined;
  }

  /** Reports that the topic has applied an entry. */
  changed(): void {
    if (this.#waiters.size === 0) return;
    this.#cancelCheck ??= this.#clock.schedule(this.#pauseMs, () => this.#check());
  }

  wakeAll(): void {
    for (const { wake } of this.#waiters) wake();
  }

  #check(): void {
    this.#cancelCheck = undefined;
    const startMs = this.#clock.monotonicMs();
    for (const { isOver, wake } of this.#waiters) if (isOver()) wake();
    const pauseMs = Math.ceil(PAUSE_FACTOR * (this.#clock.monotonicMs() - startMs));
    this.#pauseMs = Math.min(Math.max(pauseMs, PAUSE_MS_MIN), PAUSE_MS_MAX);
  }
}
