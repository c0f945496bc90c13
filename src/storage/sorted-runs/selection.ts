// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { KeyRange } from "./run-format.ts";

/** In place of a value. */
export const NONE = -1;

/** Fewer numbers are sorted faster in place than in a typed array. */
const TYPED_SORT_MIN = 64;

/**
 * Collects the lowest or the highest `max` values in [from, before). The range narrows as better values are found, so a search
 * can skip whatever lies outside.
 */
export class Selection {
  from: number;
  before: number;
  readonly max: number;
  readonly isDescending: boolean;
  /** Called for each leaf, or similar amount of work. It may end the search by throwing. */
  onStep: (() => void) | undefined;
  #values: number[] = [];
  #countMax: number;

  constructor(from: number, before: number, max: number, isDescending: boolean) {
    this.from = from;
    this.before = before;
    this.max = max;
    this.isDescending = isDescending;
    this.#countMax = max;
  }

  wants(value: number): boolean {
    return value >= this.from && value < this.before;
  }

  /** The value must be wanted, and not have been added before. */
  add(value: number): void {
    if (this.#values.push(value) >= this.#countMax) this.finish();
  }

  /** The selected values, the best first. They are all values in [from, before). */
  finish(): readonly number[] {
    const all = this.#values;
    const { max } = this;
    const sorted = all.length < TYPED_SORT_MIN ? all.sort(ascending) : new Float64Array(all).sort();
    if (this.isDescending) sorted.reverse();
    if (sorted !== all)
      for (let at = 0; at < max && at < all.length; at += 1) all[at] = sorted[at]!;
    if (all.length < max) return all;
    all.length = max;
    this.#countMax = 2 * max;
    if (this.isDescending) this.from = all[max - 1]!;
    else this.before = all[max - 1]! + 1;
    return all;
  }
}

const ascending = (one: number, other: number) => one - other;

/** Which values count for {@link SortedKeys.forEachLast}. */
export interface Visible {
  readonly before: number;
  /** Absent if all values below `before` count. */
  readonly isHidden?: ((value: number) => boolean) | undefined;
  /** Also visits the keys whose highest visible value is marked. */
  readonly withMarked?: boolean | undefined;
}

/** The highest visible value of a key. */
export interface Last {
  readonly key: KeyRange;
  readonly value: number;
  /** The key may have higher values after all, which a search for it would find. */
  readonly isUncertain: boolean;
}

/** A key with its highest value, and the mark of that. */
export interface ListedKey {
  readonly key: KeyRange;
  value: number;
  isMarked: boolean;
}

/** What can be searched: a run, or a buffer in memory. */
export interface SortedKeys {
  /** False if it is known at once that a single key is absent. */
  mayHave(range: KeyRange): boolean;
  /** Adds the values of the keys in the range. @throws DamagedRunError */
  select(range: KeyRange, selection: Selection): void | Promise<void>;
  /**
   * The highest value in [from, before) of each of these single keys, or {@link NONE}. It costs less than a search for each.
   * @throws DamagedRunError
   */
  findLast(keys: readonly KeyRange[], from: number, before: number): number[] | Promise<number[]>;
  /** The first `max` keys of the range that are above the single key `after`, in order. @throws DamagedRunError */
  keysAfter(range: KeyRange, after: KeyRange, max: number): ListedKey[] | Promise<ListedKey[]>;
  /**
   * Visits the keys in the range whose highest visible value is wanted and not marked, some at a time. It does not add to the
   * selection. Its cost does not grow with the other values of those keys.
   * @throws DamagedRunError
   */
  forEachLast(
    range: KeyRange,
    selection: Selection,
    visible: Visible,
    visit: (lasts: readonly Last[]) => Promise<void>,
  ): Promise<void>;
}
