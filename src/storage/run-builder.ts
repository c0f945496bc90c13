// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import { EMPTY_BYTES } from "../base/bytes.ts";
import { countAllocation } from "../platform/allocations.ts";
import { copyBytes } from "../platform/copy-bytes.ts";
import type { RunArrays } from "./frame-run.ts";
import type { OffsetRange } from "./read-types.ts";

/** Records in one buffer. */
export interface PackedRecords extends RunArrays {
  readonly count: number;
  readonly bytes: Uint8Array;
}

/** Copies records into one buffer that has nothing else, up to a limit. */
export class RunBuilder implements PackedRecords {
  count = 0;
  bytes: Uint8Array = EMPTY_BYTES;
  readonly starts: Uint32Array;
  readonly ends: Uint32Array;
  readonly offsets: Float64Array;
  readonly appendTimesUs: Float64Array;
  /** True once a record was refused. */
  isFull = false;
  /** The offsets of the batch that was decoded last. */
  decoded: OffsetRange | undefined;
  readonly #bytesMax: number;
  #byteCount = 0;

  /** @param bytesMax the first record is accepted whatever its size */
  constructor(recordsMax: number, bytesMax: number) {
    this.starts = new Uint32Array(recordsMax);
    this.ends = new Uint32Array(recordsMax);
    this.offsets = new Float64Array(recordsMax);
    this.appendTimesUs = new Float64Array(recordsMax);
    this.#bytesMax = bytesMax;
  }

  get bytesLeft(): number {
    return this.#bytesMax - this.#byteCount;
  }

  /** @returns false if the record `source[start, end)` does not fit. No later one is accepted then */
  add(source: Uint8Array, start: number, end: number, offset: number, timeUs: number): boolean {
    const { count } = this;
    const byteCount = this.#byteCount + end - start;
    this.isFull ||= count === this.starts.length || (count > 0 && byteCount > this.#bytesMax);
    if (this.isFull) return false;
    if (byteCount > this.bytes.length) this.#grow(byteCount);
    copyBytes(source, start, end, this.bytes, this.#byteCount);
    this.starts[count] = this.#byteCount;
    this.ends[count] = byteCount;
    this.offsets[count] = offset;
    this.appendTimesUs[count] = timeUs;
    this.#byteCount = byteCount;
    this.count = count + 1;
    return true;
  }

  /** As {@link add}, for the record at index `at` of a run. */
  addFrom({ bytes, starts, ends, offsets, appendTimesUs }: PackedRecords, at: number): boolean {
    return this.add(bytes, starts[at]!, ends[at]!, offsets[at]!, appendTimesUs[at]!);
  }

  /** Budgets count only the records, so the result has at most a quarter more memory. */
  finish(resumeOffset: number) {
    if (this.bytes.length > 1.25 * this.#byteCount) this.#resize(this.#byteCount);
    const { count, bytes, decoded } = this;
    const isWhole = count === this.starts.length;
    return {
      count,
      bytes,
      starts: isWhole ? this.starts : this.starts.slice(0, count),
      ends: isWhole ? this.ends : this.ends.slice(0, count),
      offsets: isWhole ? this.offsets : this.offsets.slice(0, count),
      appendTimesUs: isWhole ? this.appendTimesUs : this.appendTimesUs.slice(0, count),
      resumeOffset,
      decoded,
    };
  }

  /** Expects the remaining records to be a little larger than those so far. */
  #grow(byteCount: number): void {
    const leftCount = this.starts.length - this.count - 1;
    const expected = byteCount + Math.ceil((1.125 * leftCount * byteCount) / (this.count + 1));
    this.#resize(Math.max(byteCount, Math.min(expected, this.#bytesMax)));
  }

  #resize(capacity: number): void {
    const bytes = new Uint8Array(capacity);
    countAllocation(capacity);
    if (this.#byteCount > 0) copyBytes(this.bytes, 0, this.#byteCount, bytes, 0);
    this.bytes = bytes;
  }
}
