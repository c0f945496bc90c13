import type { LedGroups } from "./led-groups.ts";

/** A failover may lose this part of the time until the next lease or delay ends, or this minimum if it is longer. */
const MISSED_PART = 1 / 16;
const MISSED_MS_MIN = 1_000;

/** The delay after a tick has failed, for example because the disk is full. */
const RETRY_MS = 1_000;

/**
 * Advances the groups' clock (see `GroupTable`) while leases or delays run and no other command advances it. It proposes
 * a tick when a lease ends, and periodically before that, so that a new leader knows roughly how much time has passed. A
 * topic without leases and delays has no ticks, and can quiesce.
 */
export class Ticker {
  readonly #groups: LedGroups;
  readonly #onTick: () => void;
  #cancel = () => {};
  /** When the timer fires, by the monotonic clock. */
  #dueMs = Number.POSITIVE_INFINITY;
  #isClosed = false;

  /** @param onTick is called when leases may have ended */
  constructor(groups: LedGroups, onTick: () => void) {
    this.#groups = groups;
    this.#onTick = onTick;
  }

  /** Must be called after each command of a consumer group, and when the leader changes. */
  update(): void {
    const { clock, isLed } = this.#groups;
    if (this.#isClosed || !isLed) return;
    const delayMs = this.#delayMs();
    const dueMs = clock.monotonicMs() + delayMs;
    if (dueMs < this.#dueMs) this.#schedule(delayMs);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }

  #schedule(delayMs: number): void {
    const { clock } = this.#groups;
    this.#cancel();
    this.#dueMs = clock.monotonicMs() + delayMs;
    this.#cancel = clock.schedule(delayMs, () => {
      this.#dueMs = Number.POSITIVE_INFINITY;
      void this.#tick();
    });
  }

  /** Returns the time until the clock must advance, which is infinite if nothing depends on the clock. */
  #delayMs(): number {
    const { table, leaderClock } = this.#groups;
    if (!table.needsClock) return Number.POSITIVE_INFINITY;
    const movedMs = table.sinceMoved(leaderClock);
    // The time since the previous leader's last command is unknown, so counting restarts with a tick now.
    if (movedMs === undefined) return 0;
    const nowMs = table.nowMs(leaderClock);
    const leftMs = table.soonestEndMs(nowMs) - nowMs;
    const missedMs = Math.max(MISSED_MS_MIN, leftMs * MISSED_PART);
    return Math.max(0, Math.min(leftMs, missedMs - movedMs));
  }

  async #tick(): Promise<void> {
    if (this.#isClosed || !this.#groups.isLed) return;
    try {
      if (this.#delayMs() <= 0) await this.#groups.propose({ kind: "tick" }, "ticked");
      this.#onTick();
      this.update();
    } catch (error) {
      this.#groups.attemptFailed(error);
      if (!this.#isClosed) this.#schedule(RETRY_MS);
    }
  }
}
