import type { Clock } from "../../base/environment.ts";

/**
 * Spreads expensive work of many requests over turns of the event loop, in order of arrival. Hundreds of requests can
 * arrive in one turn, during which no other call is served and no garbage is collected.
 */
export class Pacer {
  readonly #clock: Clock;
  readonly #turnCostMax: number;
  readonly #waiting = new Set<() => void>();
  /** What the current turn has spent. The next turn is scheduled while this is above 0. */
  #spent = 0;

  /** @param turnCostMax when this much has begun in a turn, further work waits */
  constructor(clock: Clock, turnCostMax: number) {
    this.#clock = clock;
    this.#turnCostMax = turnCostMax;
  }

  /** Resolves when work of this cost may begin. @returns undefined if that is now */
  take(cost: number): Promise<void> | undefined {
    if (this.#isSpent)
      return this.run(
        () => cost,
        () => {},
      );
    this.#spend(cost);
    return undefined;
  }

  /**
   * Runs work whose cost is not known in advance, at once if this turn has room.
   * @param costOf is called as soon as `work` has returned or thrown
   */
  run<T>(costOf: () => number, work: () => T | Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const begin = () => {
        try {
          resolve(work());
        } catch (thrown) {
          reject(thrown);
        }
        this.#spend(costOf());
      };
      if (this.#isSpent) this.#waiting.add(begin);
      else begin();
    });
  }

  get #isSpent(): boolean {
    return this.#spent >= this.#turnCostMax;
  }

  #spend(cost: number): void {
    if (this.#spent === 0 && cost > 0) this.#clock.schedule(0, () => this.#beginTurn());
    this.#spent += cost;
  }

  #beginTurn(): void {
    this.#spent = 0;
    for (const begin of this.#waiting) {
      if (this.#isSpent) return;
      this.#waiting.delete(begin);
      begin();
    }
  }
}
