// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { isCopy } from "../delays/copies.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { KeySelector, ReadLimits, RecordRun } from "../records/reads.ts";

/** Shared by all calls, which are synchronous. */
const found: RecordKey = { start: 0, end: 0, isDeletion: false };

/** Gathers the records with one key or prefix out of runs that have others, too. */
export class KeyedRun {
  readonly #key: Uint8Array;
  readonly #isPrefix: boolean;
  readonly #limits: ReadLimits;
  readonly #newestFirst: boolean;
  readonly #bodies: Uint8Array[] = [];
  readonly #offsets: number[] = [];
  readonly #timesUs: number[] = [];
  #bytes = 0;
  /** All records that were looked at, and one of the topic's average size. */
  #seenCount = 1;
  #seenBytes: number;
  /** True when no more records fit, or a damaged one follows. */
  isFull = false;

  /** @param averageBytes of a record in the topic */
  constructor(
    { key, isPrefix = false }: KeySelector,
    limits: ReadLimits,
    newestFirst: boolean,
    averageBytes: number,
  ) {
    this.#seenBytes = averageBytes;
    this.#key = key;
    this.#isPrefix = isPrefix;
    this.#limits = limits;
    this.#newestFirst = newestFirst;
  }

  get count(): number {
    return this.#bodies.length;
  }

  /** How many of the next records have about so many bytes, as far as is known. */
  recordsFor(bytes: number): number {
    return Math.max(1, Math.floor((bytes * this.#seenCount) / Math.max(1, this.#seenBytes)));
  }

  add(run: RecordRun): void {
    const { bytes, starts, ends, offsets, appendTimesUs, count } = run;
    for (let number = 0; number < count && !this.isFull; number += 1) {
      const at = this.#newestFirst ? count - 1 - number : number;
      const start = starts[at]!;
      const end = ends[at]!;
      this.#seenCount += 1;
      this.#seenBytes += end - start;
      if (!this.#isWanted(bytes, start, end)) continue;
      const isTooMuch = this.#bytes + end - start > this.#limits.bytesMax;
      if (this.count > 0 && isTooMuch) {
        this.isFull = true;
        return;
      }
      this.#bytes += end - start;
      // A scan may find one record in each large run, which must not stay in memory for that.
      const body = bytes.subarray(start, end);
      this.#bodies.push(this.#isPrefix && count > 1 ? new Uint8Array(body) : body);
      this.#offsets.push(offsets[at]!);
      this.#timesUs.push(appendTimesUs[at]!);
      if (this.count === this.#limits.recordsMax) this.isFull = true;
    }
  }

  /** The next record cannot be read: those before it are returned first. @throws `error` when there are none */
  fail(error: unknown): void {
    if (this.count === 0) throw error;
    this.isFull = true;
  }

  /** @param searchedTo where to continue when it is not full */
  finish(searchedTo: number): RecordRun {
    const { count } = this;
    const bytes = new Uint8Array(this.#bytes);
    const starts = new Uint32Array(count);
    const ends = new Uint32Array(count);
    let end = 0;
    for (let at = 0; at < count; at += 1) {
      const body = this.#bodies[at];
      if (body === undefined) break;
      bytes.set(body, end);
      starts[at] = end;
      end += body.length;
      ends[at] = end;
    }
    const last = this.#offsets[count - 1] ?? 0;
    const afterLast = this.#newestFirst ? last : last + 1;
    return {
      count,
      bytes,
      starts,
      ends,
      offsets: Float64Array.from(this.#offsets),
      appendTimesUs: Float64Array.from(this.#timesUs),
      resumeOffset: this.isFull ? afterLast : searchedTo,
    };
  }

  #isWanted(bytes: Uint8Array, start: number, end: number): boolean {
    const key = this.#key;
    if (key.length === 0) return !isCopy(bytes, start, end);
    if (!findKey(bytes, start, end, found)) return false;
    const length = found.end - found.start;
    if (this.#isPrefix ? length < key.length : length !== key.length) return false;
    for (let at = 0; at < key.length; at += 1) {
      if (bytes[found.start + at] !== key[at]) return false;
    }
    return true;
  }
}
