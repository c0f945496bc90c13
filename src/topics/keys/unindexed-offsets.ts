import { ExactRanges } from "../transactions/ranges.ts";
import type { KeyMatches, KeyQuery, OffsetRange } from "./key-query.ts";

/** With this many ranges, a new one extends as far as it may, so that the memory stays bounded. */
const RANGES_MAX = 1_000;

/** The offsets whose keys the index lacks because of corruption. They may have any key, so every search returns them. */
export class UnindexedOffsets {
  #ranges = new ExactRanges();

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

  /** Adds these offsets to the result of a search. Readers that come to such a record report it, if it was not repaired meanwhile. */
  addTo(matches: KeyMatches, query: KeyQuery): KeyMatches {
    const { offsets, resumeOffset } = matches;
    const { newestFirst, max } = query;
    const [from, before] = newestFirst ? [resumeOffset, query.before] : [query.from, resumeOffset];
    if (!this.hasAnyBetween(from, before)) return matches;
    const all = [...new Set([...offsets, ...this.#find({ ...query, from, before })])];
    all.sort((one, other) => (newestFirst ? other - one : one - other));
    const last = all[max - 1];
    if (last === undefined) return { offsets: all, resumeOffset };
    return { offsets: all.slice(0, max), resumeOffset: newestFirst ? last : last + 1 };
  }

  /** The first offsets in the order of the query. */
  #find({ from, before, max, newestFirst }: KeyQuery): number[] {
    const ranges = [...this.#ranges.between(from, before)];
    const offsets: number[] = [];
    for (const [first, end] of newestFirst ? ranges.reverse() : ranges) {
      for (let at = 0; at < end - first && offsets.length < max; at += 1)
        offsets.push(newestFirst ? end - 1 - at : first + at);
    }
    return offsets;
  }

  /** The last range in [first, end) that has an offset outside `hidden`, from that offset on. */
  lastBetween(
    first: number,
    end: number,
    hidden: Pick<ExactRanges, "skip">,
  ): OffsetRange | undefined {
    let last: OffsetRange | undefined;
    if (!this.hasAnyBetween(first, end)) return undefined;
    for (const [start, before] of this.#ranges.between(first, end))
      if (hidden.skip(start) < before) last = { from: hidden.skip(start), before };
    return last;
  }

  clear(): void {
    this.#ranges = new ExactRanges();
  }

  dropBefore(offset: number): void {
    this.#ranges.dropBefore(offset);
  }
}
