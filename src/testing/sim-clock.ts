import type { Clock } from "../base/environment.ts";
import { TimerQueue } from "./timer-queue.ts";

/** 2026-01-01 00:00:00 UTC. */
const WALL_START_US = 1_767_225_600_000_000;

/** A clock that tests advance. */
export class SimClock implements Clock {
  readonly #timers = new TimerQueue();
  #nowMs = 0;
  #wallOffsetUs = WALL_START_US;

  monotonicMs(): number {
    return this.#nowMs;
  }

  wallUs(): number {
    return this.#wallOffsetUs + Math.round(this.#nowMs * 1000);
  }

  schedule(delayMs: number, callback: () => void): () => void {
    const timer = this.#timers.add(this.#nowMs + Math.max(0, delayMs), callback);
    return () => this.#timers.remove(timer);
  }

  /** Timers that have neither fired nor been cancelled. */
  get timerCount(): number {
    return this.#timers.size;
  }

  /**
   * Lets `durationMs` pass: calls each timer that comes due at its time, in order
   * of time and then of scheduling, also those that are scheduled meanwhile.
   * Before the first, between them and at the end everything that waits for
   * promises only runs as far as it gets.
   */
  async advance(durationMs: number): Promise<void> {
    const endMs = this.#nowMs + durationMs;
    await settle();
    while ((this.#timers.first?.atMs ?? Number.POSITIVE_INFINITY) <= endMs) {
      this.next();
      await settle();
    }
    this.#nowMs = endMs;
  }

  /** Goes on to the next timer, and calls it. */
  next(): void {
    const timer = this.#timers.first;
    if (timer === undefined) return;
    this.#timers.remove(timer);
    this.#nowMs = timer.atMs;
    timer.callback();
  }

  /** Sets the wall clock alone, as an administrator or a time service does; it may go back. */
  jumpWall(byUs: number): void {
    this.#wallOffsetUs += byUs;
  }
}

/**
 * One life of a machine on a shared clock: it ends with the machine, after which nothing fires. The machine's
 * own wall clock may be wrong.
 */
export class SimLifeClock implements Clock {
  readonly #base: SimClock;
  readonly #wall: { offsetUs: number };
  readonly #cancels = new Set<() => void>();
  #isOver = false;
  /** The events that wait while the process is frozen. */
  #deferred: (() => void)[] | undefined;

  /** @param wall what the machine's wall clock is ahead; may be changed while it runs */
  constructor(base: SimClock, wall: { offsetUs: number }) {
    this.#base = base;
    this.#wall = wall;
  }

  monotonicMs(): number {
    return this.#base.monotonicMs();
  }

  wallUs(): number {
    return this.#base.wallUs() + this.#wall.offsetUs;
  }

  schedule(delayMs: number, callback: () => void): () => void {
    if (this.#isOver) return () => {};
    const cancel = () => {
      cancelBase();
      this.#cancels.delete(cancel);
    };
    const fire = () => {
      if (this.#cancels.delete(cancel)) callback();
    };
    const cancelBase = this.#base.schedule(delayMs, () => this.whenRunning(fire));
    this.#cancels.add(cancel);
    return cancel;
  }

  get isFrozen(): boolean {
    return this.#deferred !== undefined;
  }

  /** Suspends the process, as SIGSTOP does. Time continues to pass. */
  freeze(): void {
    this.#deferred ??= [];
  }

  /** Resumes the process, which handles the deferred events in their order. */
  thaw(): void {
    for (const event of this.#deferred ?? []) this.schedule(0, event);
    this.#deferred = undefined;
  }

  /** Handles an event at once, or defers it if the process is frozen. */
  whenRunning(event: () => void): void {
    if (this.#deferred === undefined) event();
    else this.#deferred.push(event);
  }

  /** The machine stops: nothing fires any more. */
  end(): void {
    this.#isOver = true;
    for (const cancel of [...this.#cancels]) cancel();
  }
}

/** Resolves when nothing is left that waits for promises only. */
export function settle(): Promise<void> {
  // A macrotask begins only when the queue of microtasks is empty, however long its chains were.
  return new Promise((resolve) => setImmediate(resolve));
}
