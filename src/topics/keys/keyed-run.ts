// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { RunBuilder } from "../../storage/run-builder.ts";
import { isCopy } from "../delays/copies.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { KeySelector, ReadLimits, RecordRun } from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import { isStreamRecord, namesStates } from "../records/stream-records.ts";

/** Shared by all calls, which are synchronous. */
const found: RecordKey = { start: 0, end: 0, isDeletion: false };

/** Gathers the records with one key or prefix out of runs that have others, too. */
export class KeyedRun {
  readonly #key: Uint8Array;
  readonly #isPrefix: boolean;
  readonly #hidesStreamRecords: boolean;
  readonly #isOfCopies: boolean;
  readonly #limits: ReadLimits;
  readonly #newestFirst: boolean;
  /** Each has only wanted records. */
  readonly #runs: RecordRun[] = [];
  count = 0;
  #bytes = 0;
  /** All records that were looked at, and one of the topic's average size. */
  #seenCount = 1;
  #seenBytes: number;
  #unwantedBytes = 0;
  /** True when no more records fit, or a damaged one follows. */
  isFull = false;
  /** True when it has left out a state or a closing mark of a stream. */
  hasHidden = false;

  /** @param averageBytes of a record in the topic */
  constructor(
    { key, isPrefix = false, showsStreamRecords = false, isOfCopies = false }: KeySelector,
    limits: ReadLimits,
    newestFirst: boolean,
    averageBytes: number,
  ) {
    this.#seenBytes = averageBytes;
    this.#key = key;
    this.#isPrefix = isPrefix;
    this.#hidesStreamRecords = !showsStreamRecords && !namesStates(key);
    this.#isOfCopies = isOfCopies;
    this.#limits = limits;
    this.#newestFirst = newestFirst;
  }

  /** What the next read may return. It grows in a scan, which finds few wanted records among many. */
  get bytesLeft(): number {
    return Math.max(this.#limits.bytesMax - this.#bytes, this.#unwantedBytes);
  }

  /** How many of the next records have at least so many bytes, as far as is known. */
  recordsFor(bytes: number): number {
    return 1 + Math.ceil((bytes * this.#seenCount) / Math.max(1, this.#seenBytes));
  }

  /** @param run in the order of the result, in memory of its own @param hidden positions in it */
  add(run: RecordRun, hidden?: ReadonlySet<number>): void {
    const { bytes, starts, ends, count } = run;
    const places: number[] = [];
    for (let at = 0; at < count && !this.isFull; at += 1) {
      const start = starts[at]!;
      const end = ends[at]!;
      this.#seenCount += 1;
      this.#seenBytes += end - start;
      if (hidden?.has(at) || !this.#isWanted(bytes, start, end)) {
        this.#unwantedBytes += end - start;
        continue;
      }
      this.isFull = this.count > 0 && this.#bytes + end - start > this.#limits.bytesMax;
      if (this.isFull) break;
      this.#bytes += end - start;
      places.push(at);
      this.count += 1;
      this.isFull = this.count === this.#limits.recordsMax;
    }
    if (places.length === 0) return;
    if (places.length === count) this.#runs.push(run);
    else {
      // A scan may find one record in each large run, which must not stay in memory for that.
      const wanted = new RunBuilder(places.length, this.#bytes);
      for (const at of places) wanted.addFrom(run, at);
      this.#runs.push(wanted.finish(0));
    }
  }

  /** The next record cannot be read: those before it are returned first. @throws `error` when there are none */
  fail(error: unknown): void {
    if (this.count === 0) throw error;
    this.isFull = true;
  }

  /** @param searchedTo where to continue when it is not full */
  finish(searchedTo: number): RecordRun {
    const lastRun = this.#runs.at(-1);
    if (lastRun === undefined) return emptyRun(searchedTo);
    const last = lastRun.offsets[lastRun.count - 1]!;
    const afterLast = this.#newestFirst ? last : last + 1;
    const resumeOffset = this.isFull ? afterLast : searchedTo;
    if (this.#runs.length === 1) {
      const { count, bytes, starts, ends, offsets, appendTimesUs } = lastRun;
      return { count, bytes, starts, ends, offsets, appendTimesUs, resumeOffset };
    }
    const all = new RunBuilder(this.count, this.#bytes);
    for (const run of this.#runs) for (let at = 0; at < run.count; at += 1) all.addFrom(run, at);
    return all.finish(resumeOffset);
  }

  #isWanted(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#hidesStreamRecords && isStreamRecord(bytes, start, end)) {
      this.hasHidden = true;
      return false;
    }
    const key = this.#key;
    if (key.length === 0) return isCopy(bytes, start, end) === this.#isOfCopies;
    return hasKey(bytes, start, end, key, this.#isPrefix);
  }
}

/** Whether the record `bytes[start, end)` has this key, or one with this prefix. */
export function hasKey(
  bytes: Uint8Array,
  start: number,
  end: number,
  key: Uint8Array,
  isPrefix: boolean,
): boolean {
  if (!findKey(bytes, start, end, found)) return false;
  const length = found.end - found.start;
  if (isPrefix ? length < key.length : length !== key.length) return false;
  for (let at = 0; at < key.length; at += 1) {
    if (bytes[found.start + at] !== key[at]) return false;
  }
  return true;
}
