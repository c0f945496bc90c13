/*
 * When a key file is made again because it lists deleted keys whose tombstones have left the log (ADR 107). The records of one key
 * are in every file, so doing that after each removal would write the whole index every day.
 */

import { DAY_MS } from "../../base/units.ts";
import type { ExactRanges } from "../transactions/ranges.ts";
import type { Extent, KeyFileFacts } from "./key-files.ts";
import { madeUsOf } from "./removals.ts";

/** A file is made again when one in so many of its entries is dead. */
const ENTRIES_PER_DEAD = 32;

/** A file with fewer entries is made again if it has any dead one. */
const SMALL_FILE_ENTRIES = 20_000;

/** No file lists a key for longer than this after its tombstone has left. */
export const DEAD_KEY_MS_MAX = 30 * DAY_MS;

/** Counts the removed records that the index still lists. A restart forgets them, and leaves their files to {@link isOld}. */
export class DeadEntries {
  readonly #fileRecords: number;
  /** By the number of the file of level 0. */
  readonly #counts = new Map<number, number>();

  constructor(fileRecords: number) {
    this.#fileRecords = fileRecords;
  }

  /** @param entries of each removed record */
  add(removed: ExactRanges, entries: number): void {
    for (let at = removed.nextFrom(0); at < removed.end;) {
      const file = Math.floor(at / this.#fileRecords);
      const end = (file + 1) * this.#fileRecords;
      const count = removed.countBetween(at, end) * entries;
      this.#counts.set(file, (this.#counts.get(file) ?? 0) + count);
      at = removed.nextFrom(end);
    }
  }

  /** Forgets the counts of the files that begin in a range, which is trimmed or read from the log again. */
  forget({ first, end }: Extent): void {
    for (const file of this.#counts.keys())
      if (file * this.#fileRecords >= first && file * this.#fileRecords < end)
        this.#counts.delete(file);
  }

  countIn({ first, end }: Extent): number {
    let sum = 0;
    for (const [file, count] of this.#counts)
      if ((file + 1) * this.#fileRecords > first && file * this.#fileRecords < end) sum += count;
    return sum;
  }

  areManyIn(facts: KeyFileFacts): boolean {
    const count = this.countIn(facts);
    const { listedCount } = facts;
    return listedCount < SMALL_FILE_ENTRIES ? count > 0 : count * ENTRIES_PER_DEAD >= listedCount;
  }
}

/** A time that a wrong clock has put into the future counts as well. */
export function isOld(facts: KeyFileFacts, nowUs: number): boolean {
  return Math.abs(nowUs - (madeUsOf(facts) ?? 0)) >= DEAD_KEY_MS_MAX * 1_000;
}
