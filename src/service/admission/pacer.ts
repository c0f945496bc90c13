import type { Clock } from "../../base/environment.ts";

/**
 * Spreads expensive work of many requests over turns of the event loop, in order of arrival. Hundreds of requests can
 * arrive in one turn, during which no other call is served and no garbage is collected.
 */
export class Pacer {
  readonly #clock: Clock;
  readonly #turnCostMax: number;
  readonly #waiting = new Set<{ readonly cost: number; resume(): void }>();
  /** What the current turn has spent. The next turn is scheduled while this is above 0. */
  #spent = 0;

  /** @param turnCostMax when this much has begun in a turn, further work waits */
  constructor(clock: Clock, turnCostMax: number) {
    this.#clock = clock;
    this.#turnCostMax = turnCostMax;
  }

  /** Resolves when work of this cost, which must be positive, may begin. @returns undefined if that is now */
  take(cost: number): Promise<void> | undefined {
    if (this.#spent >= this.#turnCostMax)
      return new Promise((resume) => this.#waiting.add({ cost, resume }));
    this.#spend(cost);
    return undefined;
  }

  #spend(cost: number): void {
    if (this.#spent === 0) this.#clock.schedule(0, () => this.#beginTurn());
    this.#spent += cost;
  }

  #beginTurn(): void {
    this.#spent = 0;
    for (const next of this.#waiting) {
      if (this.#spent >= this.#turnCostMax) return;
      this.#waiting.delete(next);
      this.#spend(next.cost);
      next.resume();
    }
  }
}
