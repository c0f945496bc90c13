// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import type { PooledBuffer } from "../base/buffer-pool.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { platformCode } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { type File, startRead } from "../platform/file-system.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import type { SegmentFile } from "./segment-file.ts";

/** Copying this many bytes from the page cache costs less than another visit to the thread pool. */
const GAP_BYTES_MAX = 16 * KIB;

/** The reads of one plan that are in flight. Their quota may allow fewer. */
const READS_AT_ONCE = 16;

/** Smaller buffers are not pooled. */
const BUFFER_BYTES_MIN = 8 * KIB;

/** Reads many ranges of one file into one buffer. Ranges that lie close together share a piece, which takes one read. */
export class ReadPlan {
  /** The pieces, one after the other. They are valid until {@link release}. */
  bytes: Uint8Array = EMPTY_BYTES;
  readonly #bytesMax: number;
  /** Of each piece: its bounds in the file, and its place in {@link bytes}. The end falls if its read is short. */
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];
  readonly #places: number[] = [];
  #byteCount = 0;
  #buffer: PooledBuffer | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get isEmpty(): boolean {
    return this.#starts.length === 0;
  }

  /** Adds the range [start, end). Ranges should rise or fall. @returns the number of its piece, or -1 if it does not fit */
  add(start: number, end: number): number {
    const last = this.#starts.length - 1;
    const bytesLeft = this.#bytesMax - this.#byteCount;
    if (last >= 0) {
      const from = Math.min(start, this.#starts[last]!);
      const to = Math.max(end, this.#ends[last]!);
      const addedBytes = to - from - (this.#ends[last]! - this.#starts[last]!);
      if (addedBytes <= end - start + GAP_BYTES_MAX) {
        if (addedBytes > bytesLeft) return -1;
        this.#starts[last] = from;
        this.#ends[last] = to;
        this.#byteCount += addedBytes;
        return last;
      }
    }
    if (end - start > bytesLeft) return -1;
    this.#starts.push(start);
    this.#ends.push(end);
    this.#places.push(this.#byteCount);
    this.#byteCount += end - start;
    return last + 1;
  }

  /** What the disk cannot read is left out: see {@link placeOf}. An ordinary read of it reports the cause. */
  async read(file: SegmentFile, buffers: Pick<BatchCache, "takeBuffer">): Promise<void> {
    // Few sizes are reused more often than many.
    const capacity = 2 ** (32 - Math.clz32(this.#byteCount - 1));
    this.#buffer = buffers.takeBuffer(Math.max(capacity, BUFFER_BYTES_MIN));
    this.bytes = this.#buffer?.bytes ?? new Uint8Array(this.#byteCount);
    try {
      await file.read((opened) => this.#readPieces(opened));
    } catch (error) {
      if (platformCode(error) === undefined) throw error;
      this.#ends.fill(0);
    }
  }

  /** Where a range that was added begins in {@link bytes}; -1 if it could not be read. */
  placeOf(piece: number, start: number, end: number): number {
    return end > this.#ends[piece]! ? -1 : this.#places[piece]! + start - this.#starts[piece]!;
  }

  release(): void {
    this.#buffer?.release();
  }

  /** Hot: a promise for each piece would cost more than its read. */
  #readPieces(file: File): Promise<void> {
    const count = this.#starts.length;
    return new Promise((resolve, reject) => {
      let [next, leftCount] = [0, count];
      let failure: unknown;
      const readNext = () => {
        const piece = next++;
        const start = this.#starts[piece]!;
        const length = this.#ends[piece]! - start;
        startRead(file, this.bytes, this.#places[piece]!, length, start, (error, readBytes) => {
          if (error && platformCode(error) === undefined) failure ??= error;
          this.#ends[piece] = error ? start : start + readBytes;
          leftCount -= 1;
          if (next < count) readNext();
          else if (leftCount > 0) return;
          else if (failure === undefined) resolve();
          else reject(failure);
        });
      };
      for (let left = READS_AT_ONCE; left > 0 && next < count; left -= 1) readNext();
    });
  }
}
