// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each record, within known bounds
import { firstNotBefore } from "../base/search.ts";
import { KIB } from "../base/units.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import { type BlockCache, CachedBlocks } from "./block-cache.ts";
import { ReadPlan } from "./read-plan.ts";
import { ENTRY_BYTES, type StoreSize } from "./segment-index.ts";
import type { SegmentParts } from "./segment-repair.ts";

/** The bytes [start, end) of a store, which have the frame of a wanted offset if the index is right. */
export interface Stretch {
  /** The first offset of its first frame. */
  readonly offset: number;
  readonly start: number;
  readonly end: number;
  /** Otherwise it has one frame for each offset. */
  readonly isOneFrame: boolean;
  readonly mayBeBatch: boolean;
}

/** Locates offsets through the index of a segment. */
export interface StretchFinder {
  /**
   * @param offsets written ones, rising or falling
   * @param bytesMax of the index that it reads
   * @returns the stretches of the first offsets. There is none only if the index fails for the very first
   */
  find(offsets: readonly number[], bytesMax: number): Stretch[] | Promise<Stretch[]>;
}

/** The index entries of which one {@link Summary} is made. */
const SUMMARY_RECORDS = 1_024;
const STRETCH_BYTES = 2 * KIB;
/** Without the way through the thread pool, the size of a read is a large part of its cost. */
const CACHED_STRETCH_BYTES = 512;

const MISSES_PER_SUMMARY = 2;

/**
 * Pairs of a record's number and its position. They divide a part of the store into stretches, each of a single frame or
 * of at most {@link STRETCH_BYTES}. The last pair is the end.
 */
type Summary = readonly number[];

interface DenseSegment extends SegmentParts {
  readonly written: StoreSize;
  readonly batchCache: BatchCache;
  readonly blockCache: BlockCache;
}

/** The positions of `count` records from `first` on, which are to be read from the index. */
interface Entries {
  readonly first: number;
  readonly count: number;
  readonly piece: number;
  /** Set if they are a whole part. */
  readonly keep: ((summary: Summary, bytes: number) => void) | undefined;
  summary?: Summary;
}

/** For a segment with one frame for each offset. It caches a summary of each hot part of the index. */
export class DenseStretchFinder implements StretchFinder {
  readonly #segment: DenseSegment;
  readonly #summaries: CachedBlocks<Summary>;

  constructor(segment: DenseSegment) {
    this.#segment = segment;
    this.#summaries = new CachedBlocks(segment.blockCache, MISSES_PER_SUMMARY);
  }

  /** Forgets what it has read, because the files were cut, repaired or closed. */
  reset(): void {
    this.#summaries.clear();
  }

  find(offsets: readonly number[], bytesMax: number): Stretch[] | Promise<Stretch[]> {
    const { base, batchCache, index, written } = this.#segment;
    const found: (Stretch | Entries)[] = [];
    let plan: ReadPlan | undefined;
    let [part, summary] = [-1, undefined as Summary | undefined];
    let entries: Entries | undefined;
    for (const offset of offsets) {
      const record = offset - base;
      const isNewPart = Math.floor(record / SUMMARY_RECORDS) !== part;
      if (isNewPart) {
        part = Math.floor(record / SUMMARY_RECORDS);
        summary = this.#summaries.use(part);
      }
      const stretch = summary && this.#stretchOf(summary, record);
      if (stretch === undefined && (isNewPart || entries?.keep === undefined)) {
        const keep = isNewPart ? this.#summaries.noteMiss(part, index.isCached) : undefined;
        const first = keep ? part * SUMMARY_RECORDS : record;
        const count = keep ? Math.min(SUMMARY_RECORDS, written.records - first) : 1;
        plan ??= new ReadPlan(index, bytesMax);
        const piece = plan.add(first * ENTRY_BYTES, endOfEntries(first + count, written));
        if (piece < 0) break;
        entries = { first, count, piece, keep };
      } else if (isNewPart) entries = undefined;
      found.push(stretch ?? entries!);
    }
    if (plan === undefined) return found as Stretch[];
    const take = () => this.#take(offsets, found, plan, written);
    return plan.read(batchCache)?.then(take) ?? take();
  }

  #take(
    offsets: readonly number[],
    found: readonly (Stretch | Entries)[],
    plan: ReadPlan,
    size: StoreSize,
  ): Stretch[] {
    const { base, index, store } = this.#segment;
    const stretchBytes = store.isCached ? CACHED_STRETCH_BYTES : STRETCH_BYTES;
    const view = new DataView(plan.bytes.buffer, plan.bytes.byteOffset, plan.bytes.length);
    const stretches: Stretch[] = [];
    for (const one of found) {
      if (!("piece" in one)) {
        stretches.push(one);
        continue;
      }
      const { first, count, piece, keep } = one;
      if (one.summary === undefined) {
        const place = plan.placeOf(piece, first * ENTRY_BYTES, endOfEntries(first + count, size));
        if (place < 0) break;
        const positions = index.positionsIn(view, place, first, count, size);
        one.summary = summarize(positions, first, stretchBytes);
        // The copy has no spare capacity.
        keep?.(one.summary.slice(), Float64Array.BYTES_PER_ELEMENT * one.summary.length);
      }
      const stretch = this.#stretchOf(one.summary, offsets[stretches.length]! - base);
      if (stretch === undefined) break;
      stretches.push(stretch);
    }
    plan.release();
    return stretches;
  }

  /** Undefined if the summary ends before the record. */
  #stretchOf(summary: Summary, record: number): Stretch | undefined {
    const next = 2 * firstNotBefore(0, summary.length / 2, (at) => summary[2 * at]! <= record);
    if (next === summary.length) return undefined;
    const offset = this.#segment.base + summary[next - 2]!;
    const [start, end] = [summary[next - 1]!, summary[next + 1]!];
    return { offset, start, end, isOneFrame: false, mayBeBatch: false };
  }
}

/** The byte after the entry that says where the record before `next` ends. The last record has no such entry. */
function endOfEntries(next: number, { records }: StoreSize): number {
  return Math.min(next + 1, records) * ENTRY_BYTES;
}

/** @param positions those of the records from `first` on */
function summarize(positions: Float64Array, first: number, stretchBytes: number): Summary {
  const pairs: number[] = [];
  let start = Number.NEGATIVE_INFINITY;
  for (let at = 0; at < positions.length; at += 1) {
    if (at + 1 < positions.length && positions[at + 1]! - start <= stretchBytes) continue;
    start = positions[at]!;
    pairs.push(first + at, start);
  }
  return pairs;
}
