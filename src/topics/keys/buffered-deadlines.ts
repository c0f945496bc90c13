// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import { NEVER } from "../records/deadlines.ts";
import { SECOND_US, type SecondOfEntries, secondOf } from "./deadline-format.ts";

/** A deadline after the year 2105 is listed too early, so the walk gives its key a timer then. */
const SECONDS_MAX = 2 ** 32 - 2;

const NO_SECONDS = new Uint32Array(0);

/**
 * The deadlines of the records in a `KeyBuffer`. Entries of their own would more than double its size and the work of sorting
 * it, so their listing is derived from the order of the records.
 */
export class BufferedDeadlines {
  /** No record is listed under an earlier second. */
  firstUs = NEVER;
  /** For each entry, one more than the second of its deadline, or 0 if it has none. */
  #seconds = NO_SECONDS;
  readonly #keys: SortedBuffer;

  constructor(keys: SortedBuffer) {
    this.#keys = keys;
  }

  get memoryBytes(): number {
    return this.#seconds.byteLength;
  }

  /** Hot. @param entry the number of the record's entry in the listing of records */
  add(entry: number, deadlineUs: number): void {
    if (entry >= this.#seconds.length) {
      const seconds = new Uint32Array(2 ** (32 - Math.clz32(entry | 15)));
      seconds.set(this.#seconds);
      this.#seconds = seconds;
    }
    const second = Math.min(SECONDS_MAX, Math.floor(deadlineUs / SECOND_US));
    this.#seconds[entry] = second + 1;
    this.firstUs = Math.min(this.firstUs, second * SECOND_US);
  }

  /**
   * Hot. The seconds from that of `fromUs` on that begin before `untilUs`, in order.
   * @returns also the first second that follows them
   */
  between(fromUs: number, untilUs: number): { found: SecondOfEntries[]; nextUs: number } {
    // This saves the sorting.
    if (this.firstUs >= untilUs) return { found: [], nextUs: this.firstUs };
    const seconds = this.#seconds;
    const { order } = this.#keys;
    const [first, end] = [secondOf(fromUs) / SECOND_US + 1, untilUs / SECOND_US + 1];
    const bySecond = new Map<number, number[]>();
    let next = NEVER;
    for (let at = 0; at < order.length; at += 1) {
      const entry = order[at]!;
      const second = entry < seconds.length ? seconds[entry]! : 0;
      if (second < first) continue;
      if (second >= end) {
        next = Math.min(next, second);
        continue;
      }
      const entries = bySecond.get(second);
      if (entries === undefined) bySecond.set(second, [entry]);
      else entries.push(entry);
    }
    const found = [...bySecond]
      .map(([second, entries]) => ({ listedUs: (second - 1) * SECOND_US, entries }))
      .sort((one, other) => one.listedUs - other.listedUs);
    return { found, nextUs: (next - 1) * SECOND_US };
  }
}
