import { elementAt } from "../../../src/base/errors.ts";
import { integerFrom, makeRandom } from "../../support/prng.ts";

/** Seeded choices. */
export class Draw {
  readonly random: () => number;

  constructor(seed: number) {
    this.random = makeRandom(seed);
  }

  /** Another sequence, so that a change of one part of a simulation does not change the choices of the others. */
  fork(): Draw {
    return new Draw(this.integer(0, 2 ** 31));
  }

  /** Both limits are included. */
  integer(min: number, max: number): number {
    return integerFrom(this.random, min, max);
  }

  /** Every order of magnitude from `min`, which is at least 1, to `max` is equally likely. */
  scaled(min: number, max: number): number {
    return Math.round(min * (max / min) ** this.random());
  }

  chance(probability: number): boolean {
    return this.random() < probability;
  }

  /** @param items one at least */
  one<T>(items: readonly T[]): T {
    return elementAt(items, this.integer(0, items.length - 1));
  }

  /** Undefined if there are no items. */
  any<T>(items: Iterable<T>): T | undefined {
    const all = [...items];
    return all[this.integer(0, all.length - 1)];
  }

  some<T>(items: readonly T[], probability = 0.5): T[] {
    return items.filter(() => this.chance(probability));
  }

  maybe<T>(probability: number, make: () => T): T | undefined {
    return this.chance(probability) ? make() : undefined;
  }
}
