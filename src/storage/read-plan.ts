// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import type { PooledBuffer } from "../base/buffer-pool.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { platformCode } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { type File, startRead } from "../platform/file-system.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import type { SegmentFile } from "./segment-file.ts";

/** Copying this many bytes costs less than another read: one in the thread pool, and one of the page cache. */
const GAP_BYTES_MAX = 16 * KIB;
const CACHED_GAP_BYTES_MAX = 4 * KIB;

/** A piece of a cached file stops growing here, so that `File.tryRead` accepts it. */
const CACHED_PIECE_BYTES_MAX = 128 * KIB;

/** The reads of one plan that are in flight. Their quota may allow fewer. */
const READS_AT_ONCE = 16;

/** Smaller buffers are not pooled. */
const BUFFER_BYTES_MIN = 8 * KIB;

/** Reads many ranges of one file into one buffer. Ranges that lie close together share a piece, which takes one read. */
export class ReadPlan {
  /** The pieces, one after the other. They are valid until {@link release}. */
  bytes: Uint8Array = EMPTY_BYTES;
  readonly #file: SegmentFile;
  readonly #bytesMax: number;
  /** Of each piece: its bounds in the file, and its place in {@link bytes}. The end falls if its read is short. */
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];
  readonly #places: number[] = [];
  #byteCount = 0;
  #buffer: PooledBuffer | undefined;

  constructor(file: SegmentFile, bytesMax: number) {
    this.#file = file;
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
      const gapBytes = addedBytes - (end - start);
      const isNear = this.#file.isCached
        ? gapBytes <= CACHED_GAP_BYTES_MAX && to - from <= CACHED_PIECE_BYTES_MAX
        : gapBytes <= GAP_BYTES_MAX;
      if (isNear) {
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

  /**
   * What the disk cannot read is left out: see {@link placeOf}. An ordinary read of it reports the cause.
   * @returns undefined if it is done already, because the page cache had all pieces
   */
  read(buffers: Pick<BatchCache, "takeBuffer">): Promise<void> | undefined {
    const count = this.#starts.length;
    if (count === 0) return undefined;
    // Few sizes are reused more often than many.
    const capacity = 2 ** (32 - Math.clz32(this.#byteCount - 1));
    this.#buffer = buffers.takeBuffer(Math.max(capacity, BUFFER_BYTES_MIN));
    this.bytes = this.#buffer?.bytes ?? new Uint8Array(this.#byteCount);
    const missing: number[] = [];
    for (let piece = 0; piece < count; piece += 1) {
      const start = this.#starts[piece]!;
      const length = this.#ends[piece]! - start;
      if (!this.#file.tryRead(this.bytes, this.#places[piece]!, length, start)) missing.push(piece);
    }
    this.#file.isCached = missing.length < count;
    return missing.length === 0 ? undefined : this.#readMissing(missing);
  }

  async #readMissing(pieces: readonly number[]): Promise<void> {
    try {
      await this.#file.read((opened) => this.#readPieces(opened, pieces));
    } catch (error) {
      if (platformCode(error) === undefined) throw error;
      for (const piece of pieces) this.#ends[piece] = 0;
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
  #readPieces(file: File, pieces: readonly number[]): Promise<void> {
    const count = pieces.length;
    return new Promise((resolve, reject) => {
      let [next, leftCount] = [0, count];
      let failure: unknown;
      const readNext = () => {
        const piece = pieces[next++]!;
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
