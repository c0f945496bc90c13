import { ExactRanges } from "../transactions/ranges.ts";
import type { KeyQuery } from "./key-file.ts";

/** With this many ranges, a new one extends as far as it may, so that the memory stays bounded. */
const RANGES_MAX = 1_000;

/** The offsets whose keys the index lacks because of corruption. They may have any key, so every search returns them. */
export class UnindexedOffsets {
  readonly #ranges = new ExactRanges();

  /**
   * Adds the corrupt offsets [first, end), as far as they lie below `endMax`.
   * @returns the offset at which indexing continues
   */
  add(first: number, end: number, endMax: number): number {
    const ranges = this.#ranges;
    if (!ranges.has(first)) {
      const wantedEnd = ranges.rangeCount < RANGES_MAX ? Math.min(end, endMax) : endMax;
      const added = new ExactRanges();
      added.push(first, Math.min(wantedEnd, ranges.nextFrom(first)));
      ranges.addAll(added);
    }
    return Math.min(ranges.skip(first), endMax);
  }

  hasAnyBetween(first: number, end: number): boolean {
    return this.#ranges.nextFrom(first) < end;
  }

  /** The first offsets in the order of the query. */
  find({ from, before, max, newestFirst }: KeyQuery): number[] {
    const ranges = [...this.#ranges.between(from, before)];
    const offsets: number[] = [];
    for (const [first, end] of newestFirst ? ranges.reverse() : ranges) {
      for (let at = 0; at < end - first && offsets.length < max; at += 1)
        offsets.push(newestFirst ? end - 1 - at : first + at);
    }
    return offsets;
  }

  dropBefore(offset: number): void {
    this.#ranges.dropBefore(offset);
  }
}
