import { elementAt } from "../../base/errors.ts";
import type { LostRange, PartReader, Slice } from "../format/slices.ts";
import { readJoined } from "./joined-slices.ts";

/** Searches archived records by their append times. */
export class RecordTimes {
  /** The damaged parts that searches have met since the caller last emptied this. */
  lost: LostRange[] = [];
  readonly #archive: PartReader;

  constructor(archive: PartReader) {
    this.#archive = archive;
  }

  /**
   * Searches a range in which times do not fall.
   * @returns `endOffset` after the last record that was appended by then, and `lateOffset` of the first later one, or else
   *   `limit`. The archive has no records between the two
   */
  async findEnd(slices: readonly Slice[], from: number, limit: number, untilUs: number) {
    let endOffset = from;
    let lateOffset = limit;
    const skipped = await this.#skipEarly(slices, from, limit, untilUs);
    for await (const { block, first, end } of this.read(slices, skipped, limit)) {
      for (const [at, offset] of block.offsets.entries()) {
        if (offset < first || offset >= Math.min(end, lateOffset)) continue;
        if (elementAt(block.appendTimesUs, at) > untilUs) lateOffset = offset;
        else endOffset = offset + 1;
      }
      if (lateOffset < limit) break;
    }
    return { endOffset, lateOffset };
  }

  /** Reports restored records whose times are after the requested one. A reset shows that their clock was ahead. */
  async findLateRecords(
    slices: readonly Slice[],
    resets: readonly number[],
    startOffset: number,
    endOffset: number,
    untilUs = Number.POSITIVE_INFINITY,
  ): Promise<string[]> {
    for (const reset of resets.toReversed()) {
      if (reset <= startOffset || reset > endOffset) continue;
      const { timeUs = 0 } = (await this.firstRecord(slices, reset - 1, reset)) ?? {};
      if (timeUs <= untilUs) continue;
      return [
        `has records before offset ${reset} whose append times are after the requested time. A clock was ahead when they were appended`,
      ];
    }
    return [];
  }

  /** Where the search for the end can begin: at the last slice whose first record was appended by then. */
  async #skipEarly(slices: readonly Slice[], from: number, limit: number, untilUs: number) {
    const later = slices.filter(({ first }) => first > from && first < limit);
    let [low, high] = [0, later.length];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const slice = later.slice(middle, middle + 1);
      if ((await this.firstTime(slice, from, limit)) <= untilUs) low = middle + 1;
      else high = middle;
    }
    return later[low - 1]?.first ?? from;
  }

  /** The append time of the first record between two offsets; infinity if there is none. */
  async firstTime(slices: readonly Slice[], from: number, to: number): Promise<number> {
    return (await this.firstRecord(slices, from, to))?.timeUs ?? Number.POSITIVE_INFINITY;
  }

  async firstRecord(slices: readonly Slice[], from: number, to: number) {
    for await (const { block, first, end } of this.read(slices, from, to)) {
      const at = block.offsets.findIndex((offset) => offset >= first && offset < end);
      if (at >= 0)
        return { offset: elementAt(block.offsets, at), timeUs: elementAt(block.appendTimesUs, at) };
    }
    return undefined;
  }

  /** A damaged part counts as a gap, so it matters only if the plan needs its records or their times. */
  read(slices: readonly Slice[], from: number, to: number) {
    return readJoined(this.#archive, slices, from, to, (lost) => this.lost.push(lost));
  }
}
