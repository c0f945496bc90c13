import { elementAt } from "../../base/errors.ts";
import type { Slice } from "../format/slices.ts";

/**
 * The steps of a partition's restore, in order. "resumed" compares what an interrupted run has sent, and "compared" a topic
 * that is already available (`restore-check.ts`).
 */
export type RestoreStep = "resumed" | "restored" | "verified" | "compared";

/** Learns how far the work on a topic is. */
export interface ProgressListener<Step> {
  /** @param sizes of all partitions, by their names, in any one unit */
  expect(sizes: ReadonlyMap<string, number>): void;
  /**
   * @param name of the topic or partition, which has left the earlier steps behind
   * @param share of the step that is done, 0 to 1
   * @param count what the step has handled so far; default: as in its last report
   */
  report(name: string, step: Step, share: number, count?: number): void;
}

/** Measures offsets by the archived bytes before them. In a compacted topic, most offsets may have no record. */
export class SliceMeter {
  readonly bytes: number;
  readonly #slices: readonly Slice[];
  /** The bytes before each slice. */
  readonly #starts: number[] = [];

  /** @param slices with rising offsets */
  constructor(slices: readonly Slice[]) {
    this.#slices = slices;
    let bytes = 0;
    for (const slice of slices) {
      this.#starts.push(bytes);
      bytes += bytesOf(slice, slice.end);
    }
    this.bytes = bytes;
  }

  /** The share of the bytes below `end` that are below `offset`; 1 if there are none. */
  shareAt(offset: number, end = Number.POSITIVE_INFINITY): number {
    const total = this.#bytesBefore(end);
    return total === 0 ? 1 : Math.min(1, this.#bytesBefore(offset) / total);
  }

  #bytesBefore(offset: number): number {
    let [low, high] = [0, this.#slices.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (elementAt(this.#slices, middle).end <= offset) low = middle + 1;
      else high = middle;
    }
    const slice = this.#slices[low];
    return slice === undefined ? this.bytes : elementAt(this.#starts, low) + bytesOf(slice, offset);
  }
}

/** Of the offsets of a slice below `end`, if all offsets of its part have the same size. */
function bytesOf({ part, first }: Slice, end: number): number {
  return end <= first ? 0 : (part.bytes * (end - first)) / (part.end - part.first);
}
