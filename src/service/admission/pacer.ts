import type { Abortable } from "../../base/abortable.ts";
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

  /**
   * Resolves when work of this cost may begin.
   * @param caller as for {@link run}
   * @returns undefined if that is now
   */
  take(cost: number, caller?: Abortable): Promise<void> | undefined {
    if (this.#isSpent)
      return this.run(
        () => cost,
        () => {},
        caller,
      );
    this.#spend(cost);
    return undefined;
  }

  /**
   * Runs work whose cost is not known in advance, at once if this turn has room.
   * @param costOf is called as soon as `work` has returned or thrown
   * @param caller if it is aborted while the work waits, the work is dropped and the promise rejects with its reason. The
   * queue would otherwise keep the input of calls that no budget counts any longer
   */
  run<T>(costOf: () => number, work: () => T | Promise<T>, caller?: Abortable): Promise<T> {
    return new Promise((resolve, reject) => {
      let leave: (() => void) | undefined;
      const begin = () => {
        leave?.();
        try {
          resolve(work());
        } catch (thrown) {
          reject(thrown);
        }
        this.#spend(costOf());
      };
      if (!this.#isSpent) {
        begin();
        return;
      }
      this.#waiting.add(begin);
      leave = caller?.whenAborted(() => {
        this.#waiting.delete(begin);
        reject(caller.reason);
      });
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
