// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import { readU64, viewOf } from "../base/bytes.ts";
import { firstNotBefore } from "../base/search.ts";
import { KIB, type Offset } from "../base/units.ts";
import { type BlockCache, CachedBlocks } from "./block-cache.ts";
import { decodeFrames, type FrameRun } from "./frame-run.ts";
import type { FrameLimits } from "./read-types.ts";
import { HEADER_BYTES } from "./scan.ts";
import type { StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";
import type { SparseReader } from "./sparse-reader.ts";

/** Larger records are not cached: their read costs little beside their processing. */
export const POINT_BYTES_MAX = 8 * KIB;

/** The index entries of which one {@link Summary} is made. */
const SUMMARY_RECORDS = 1_024;
const STRETCH_BYTES = 2 * KIB;

const MISSES_PER_ENTRY = 2;

/** Buffers for stretches. New ones would be most of the garbage of a look-up. */
const freeStretches: Uint8Array[] = [];
const FREE_STRETCHES_MAX = 64;

/**
 * Pairs of a record's number and its position. They divide a part of the store into stretches, each of a single frame or
 * of at most {@link STRETCH_BYTES}. The last pair is the end.
 */
type Summary = Float64Array;

interface Stretch {
  /** The number of its first record. */
  readonly record: number;
  readonly start: number;
  readonly end: number;
}

interface CachedRecord {
  readonly body: Uint8Array;
  readonly appendTimeUs: number;
}

/**
 * Reads single records of a segment, as look-ups do. A hot record needs no read of a file. Another needs one if its part
 * of the index is cached, and otherwise two.
 */
export class PointReader {
  readonly #segment: SegmentParts & { readonly written: StoreSize };
  readonly #sparse: SparseReader | undefined;
  /** Only records whose checksums were verified. */
  readonly #records: CachedBlocks<CachedRecord>;
  readonly #summaries: CachedBlocks<Summary>;

  constructor(
    segment: SegmentParts & { readonly written: StoreSize },
    sparse: SparseReader | undefined,
    cache: BlockCache,
  ) {
    this.#segment = segment;
    this.#sparse = sparse;
    this.#records = new CachedBlocks(cache, MISSES_PER_ENTRY);
    this.#summaries = new CachedBlocks(cache, MISSES_PER_ENTRY);
  }

  /** Forgets what it has read, because the files were cut, repaired or closed. */
  reset(): void {
    this.#records.clear();
    this.#summaries.clear();
  }

  /** See `Segment.readRun`. */
  async read(offset: Offset, limits: FrameLimits): Promise<FrameRun | undefined> {
    const record = offset - this.#segment.base;
    const cached = this.#records.use(record);
    if (cached !== undefined) return runOf(cached, offset);
    const keep = this.#records.noteMiss(record);
    const run = await (this.#sparse?.readRun(offset, limits) ?? this.#readDense(offset));
    // Decoded batches have a cache of their own.
    if (keep && run?.count === 1 && run.offsets[0] === offset && run.decoded === undefined) {
      const body = run.bytes.subarray(run.starts[0], run.ends[0]);
      if (body.length <= POINT_BYTES_MAX)
        keep({ body: new Uint8Array(body), appendTimeUs: run.appendTimesUs[0]! }, body.length);
    }
    return run;
  }

  async #readDense(offset: Offset): Promise<FrameRun | undefined> {
    const record = offset - this.#segment.base;
    const cached = this.#summaries.use(Math.floor(record / SUMMARY_RECORDS));
    const stretch = (cached && stretchOf(cached, record)) ?? (await this.#findStretch(record));
    if (stretch === undefined) return undefined;
    const bytes = await this.#readFrame(stretch, record);
    // The checksum covers the offset, so a wrong position cannot yield another record.
    const run = decodeFrames({ bytes, first: offset, framesMax: 1 });
    return run.resumeOffset === offset ? undefined : run;
  }

  /** Returns the frame in memory of its own size, since readers may hold it. It is not verified. */
  async #readFrame({ record: first, start, end }: Stretch, record: number): Promise<Uint8Array> {
    const { store } = this.#segment;
    if (end - start > STRETCH_BYTES) return await store.readRange(start, end);
    const buffer = freeStretches.pop() ?? new Uint8Array(STRETCH_BYTES);
    const frames = buffer.subarray(0, end - start);
    await store.readInto(frames, start);
    const frame = frameOf(frames, record - first).slice();
    if (freeStretches.length < FREE_STRETCHES_MAX) freeStretches.push(buffer);
    return frame;
  }

  async #findStretch(record: number) {
    const { index, written } = this.#segment;
    if (record >= written.records) return undefined;
    const keep = this.#summaries.noteMiss(Math.floor(record / SUMMARY_RECORDS));
    const first = keep ? record - (record % SUMMARY_RECORDS) : record;
    const count = keep ? Math.min(SUMMARY_RECORDS, written.records - first) : 1;
    const summary = summarize(await index.readPositions(first, count, written), first);
    keep?.(summary, summary.byteLength);
    return stretchOf(summary, record);
  }
}

/** @param positions those of the records from `first` on */
function summarize(positions: Float64Array, first: number): Summary {
  const pairs: number[] = [];
  let start = Number.NEGATIVE_INFINITY;
  for (let at = 0; at < positions.length; at += 1) {
    if (at + 1 < positions.length && positions[at + 1]! - start <= STRETCH_BYTES) continue;
    start = positions[at]!;
    pairs.push(first + at, start);
  }
  return new Float64Array(pairs);
}

/** Undefined if the summary ends before the record. */
function stretchOf(summary: Summary, record: number): Stretch | undefined {
  const next = 2 * firstNotBefore(0, summary.length / 2, (at) => summary[2 * at]! <= record);
  if (next === summary.length) return undefined;
  return { record: summary[next - 2]!, start: summary[next - 1]!, end: summary[next + 1]! };
}

function frameOf(frames: Uint8Array, number: number): Uint8Array {
  const view = viewOf(frames);
  let [start, end] = [0, 0];
  for (let at = 0; at <= number && end + HEADER_BYTES <= frames.length; at += 1) {
    start = end;
    end += HEADER_BYTES + readU64(view, start);
  }
  return frames.subarray(start, end);
}

/** The reader owns its run, so it gets a copy. */
function runOf({ body, appendTimeUs }: CachedRecord, offset: number): FrameRun {
  return {
    count: 1,
    bytes: body.slice(),
    starts: Uint32Array.of(0),
    ends: Uint32Array.of(body.length),
    offsets: Float64Array.of(offset),
    appendTimesUs: Float64Array.of(appendTimeUs),
    resumeOffset: offset + 1,
    endAt: body.length,
  };
}
