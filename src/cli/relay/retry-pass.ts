import type { Clock } from "../../base/environment.ts";
import { FIRST_ORDER_KEY, type Outbox } from "./outbox.ts";

/** Between these bounds, the pause after a pass is ten times as long as the pass, because a retry rewrites its row twice. */
const PAUSE_MS_MIN = 2_000;
const PAUSE_MS_MAX = 300_000;
const PAUSE_FACTOR = 10;

/** Releases the held rows for another attempt, a few at a time so that new rows keep moving. */
export class RetryPass {
  readonly #outbox: Outbox;
  readonly #clock: Clock;
  #next: bigint | undefined;
  #startMs = 0;
  #dueMs = 0;
  #isRequested = true;

  constructor(outbox: Outbox, clock: Clock) {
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

  /** Releases at most `count` rows, if a pass is running or due. */
  async step(count: number): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (!this.isRunning) {
      if (!this.#isRequested && nowMs < this.#dueMs) return;
      this.#isRequested = false;
      this.#startMs = nowMs;
    }
    this.#next = await this.#outbox.release(this.#next ?? FIRST_ORDER_KEY, count);
    const pauseMs = Math.max(PAUSE_FACTOR * (nowMs - this.#startMs), PAUSE_MS_MIN);
    this.#dueMs = nowMs + Math.min(pauseMs, PAUSE_MS_MAX);
  }
}
