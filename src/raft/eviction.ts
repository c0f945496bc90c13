/**
 * Election time-outs between two attempts to transfer the leadership away from a full disk. The pause doubles, so that an
 * attempt whose target has just failed is soon repeated with another one.
 */
const FULL_PAUSE_MIN = 2;
const FULL_PAUSE_MAX = 10;

/**
 * Decides when a leader whose disk is full or hangs gives up its leadership: it transfers it to the best follower, or
 * steps down if the disk hangs.
 */
export class Eviction {
  /** The tick of the next attempt. */
  #nextTick = 0;
  #hasTried = false;
  #fullPause = FULL_PAUSE_MIN;

  /** Called when this replica does not lead: its next leadership begins without earlier attempts. */
  reset(): void {
    this.#nextTick = 0;
    this.#fullPause = FULL_PAUSE_MIN;
    this.#hasTried = false;
  }

  isDue(tick: number): boolean {
    return tick >= this.#nextTick;
  }

  /** Counts an attempt that is due, and returns what it consists of. */
  attempt(tick: number, isHung: boolean, electionTicks: number): "transfer" | "step-down" {
    if (isHung && this.#hasTried) {
      // A leader that cannot write is worse than no leader for a while.
      this.#hasTried = false;
      return "step-down";
    }
    this.#hasTried = isHung;
    this.#nextTick = tick + electionTicks * (isHung ? 1 : this.#fullPause);
    this.#fullPause = Math.min(2 * this.#fullPause, FULL_PAUSE_MAX);
    return "transfer";
  }
}
