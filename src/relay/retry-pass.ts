import type { Clock } from "../base/environment.ts";
import type { DelayLimits } from "./delay-limits.ts";
import { FIRST_POSITION, type Outbox, type Position } from "./outbox.ts";

/** Between these bounds, the pause after a pass grows with its number of steps, because a retry rewrites its row twice. */
const PAUSE_MS_MIN = 2_000;
const PAUSE_MS_MAX = 300_000;
const PAUSE_MS_PER_STEP = 250;

/** The size of the first step. It doubles until the server refuses a row again, which costs two requests for each row. */
const FIRST_STEP_ROWS = 8;

/** Releases the held rows for another attempt, a few at a time so that new rows keep moving. */
export class RetryPass {
  readonly #outbox: Outbox;
  readonly #clock: Clock;
  readonly #delays: DelayLimits;
  #next: Position | undefined;
  #stepRows = FIRST_STEP_ROWS;
  #stepCount = 0;
  #dueMs = 0;
  #isRequested = true;

  constructor(outbox: Outbox, clock: Clock, delays: DelayLimits) {
    this.#delays = delays;
    this.#outbox = outbox;
    this.#clock = clock;
  }

  get isRunning(): boolean {
    return this.#next !== undefined;
  }

  /** Starts the next pass without a pause. */
  request(): void {
    this.#isRequested = true;
  }

  slowDown(): void {
    this.#stepRows = FIRST_STEP_ROWS;
  }

  /** Releases at most `countMax` rows, if a pass is running or due. */
  async step(countMax: number): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (!this.isRunning) {
      if (!this.#isRequested && nowMs < this.#dueMs) return;
      this.#isRequested = false;
      this.#stepCount = 0;
      this.slowDown();
    }
    const count = Math.min(this.#stepRows, countMax);
    this.#stepRows = 2 * count;
    this.#stepCount += 1;
    this.#next = await this.#outbox.release(this.#next ?? FIRST_POSITION, count, (row) =>
      this.#delays.isTooEarly(row),
    );
    const pauseMs = Math.max(PAUSE_MS_PER_STEP * this.#stepCount, PAUSE_MS_MIN);
    this.#dueMs = nowMs + Math.min(pauseMs, PAUSE_MS_MAX);
  }
}
