import { EMPTY_BYTES, readU64, viewOf } from "../base/bytes.ts";
import { elementAt } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import { copyBytes } from "../platform/copy-bytes.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import { BATCH } from "./batches/kafka-format.ts";
import { type BlockCache, CachedBlocks } from "./block-cache.ts";
import { ReadPlan } from "./read-plan.ts";
import { ENTRY_BYTES, type SegmentIndex, type StoreSize } from "./segment-index.ts";
import type { Place } from "./stored-runs.ts";
import type { Stretch } from "./stretches.ts";

/** Entries that are read at once. */
const BLOCK_ENTRIES = 256;

const MISSES_PER_BLOCK = 4;

/** Whether a search may use the block cache. Those that are to find damage must not. */
type Source = "cache" | "file";

interface IndexedPlace extends Place {
  /** The number of frames before it. */
  readonly frameIndex: number;
}

/** Replaces the entries [first, end), which are wrong in the file. */
export interface Correction {
  readonly first: number;
  readonly end: number;
  /** The result is short if the store has been damaged since. */
  read(): Promise<Uint8Array>;
}

/** A block that is cached, or is the range [start, end) of a plan's piece. */
interface PlannedBlock {
  readonly number: number;
  readonly start: number;
  readonly end: number;
  readonly piece: number;
  readonly keep: ((view: DataView, bytes: number) => void) | undefined;
  view: DataView | undefined;
}

/** Finds frames through the index of a sparse segment, which has one entry for each frame. The results may be wrong. */
export class SparseIndex {
  readonly #base: number;
  readonly #file: SegmentIndex;
  /** The first offsets of the blocks that a search has visited. */
  #firstOffsets = new Map<number, number>();
  /** The block that was read last, with the first entry of the next one. */
  #block: { readonly number: number; readonly view: DataView } | undefined;
  readonly #hotBlocks: CachedBlocks<DataView>;
  /** In the order of their entries. */
  #corrections: readonly Correction[] = [];
  /** The size of the index, if it is not part of the segment's size. It never changes then. */
  #fileEntryCount: number | undefined;

  constructor(base: number, file: SegmentIndex, cache: BlockCache) {
    this.#base = base;
    this.#file = file;
    this.#hotBlocks = new CachedBlocks(cache, MISSES_PER_BLOCK);
  }

  /** Forgets what it has read from the file, and replaces the corrections if others are given. */
  reset(corrections = this.#corrections): void {
    this.#corrections = corrections;
    this.#firstOffsets = new Map();
    this.#block = undefined;
    this.#hotBlocks.clear();
    this.#fileEntryCount = undefined;
  }

  /**
   * The place of the frame that covers `offset`, and those of up to `countMax` later frames. The end of the segment counts
   * as a place. With fewer than two places, the index is wrong.
   */
  async placesFrom(
    offset: number,
    size: StoreSize,
    countMax = 1,
    source: Source = "file",
  ): Promise<IndexedPlace[]> {
    const entryCount = size.batches?.frames ?? (await this.#countEntries());
    const number = await this.#findBlock(offset, entryCount);
    const left = entryCount - number * BLOCK_ENTRIES;
    const view = await this.#readBlock(number, Math.min(left, BLOCK_ENTRIES + 1), source);
    return this.#placesIn(view, number, left, offset, size, countMax);
  }

  /** See `StretchFinder.find`. An index with corrections is left to the ordinary reads. */
  async findStretches(
    offsets: readonly number[],
    size: StoreSize,
    bytesMax: number,
    buffers: Pick<BatchCache, "takeBuffer">,
  ): Promise<Stretch[]> {
    if (this.#corrections.length > 0) return [];
    const entryCount = size.batches?.frames ?? this.#fileEntryCount ?? (await this.#countEntries());
    const plan = new ReadPlan(this.#file, bytesMax);
    const blocks: PlannedBlock[] = [];
    for (const offset of offsets) {
      const finding = this.#findBlock(offset, entryCount);
      const number = typeof finding === "number" ? finding : await finding;
      const last = blocks.at(-1);
      const block = last?.number === number ? last : this.#planBlock(number, entryCount, plan);
      if (block === undefined) break;
      blocks.push(block);
    }
    const reading = plan.read(buffers);
    if (reading !== undefined) await reading;
    const stretches: Stretch[] = [];
    for (const block of blocks) {
      block.view ??= viewOfBlock(block, plan);
      const [offset, left] = [
        elementAt(offsets, stretches.length),
        entryCount - block.number * BLOCK_ENTRIES,
      ];
      const places = this.#placesIn(block.view, block.number, left, offset, size, 1);
      const [place, next] = places;
      if (place === undefined || next === undefined) break;
      stretches.push({
        offset: place.offset,
        start: place.position,
        end: next.position,
        isOneFrame: true,
        mayBeBatch: mayBeBatch(places, 0),
      });
    }
    plan.release();
    return stretches;
  }

  /** @returns undefined if the block is empty, or does not fit into the plan */
  #planBlock(number: number, entryCount: number, plan: ReadPlan): PlannedBlock | undefined {
    const start = number * BLOCK_ENTRIES * ENTRY_BYTES;
    const end = Math.min(entryCount, (number + 1) * BLOCK_ENTRIES + 1) * ENTRY_BYTES;
    if (end <= start) return undefined;
    const view = this.#knownBlock(number, end - start, "cache");
    const piece = view === undefined ? plan.add(start, end) : 0;
    const keep =
      view === undefined ? this.#hotBlocks.noteMiss(number, this.#file.isCached) : undefined;
    return piece < 0 ? undefined : { number, start, end, piece, keep, view };
  }

  /** @param left the entries from the block's first one to the end of the index */
  #placesIn(
    view: DataView,
    number: number,
    left: number,
    offset: number,
    size: StoreSize,
    countMax: number,
  ): IndexedPlace[] {
    const count = Math.min(left, Math.floor(view.byteLength / ENTRY_BYTES));
    const first = firstNotBefore(0, count, (at) => readU64(view, at * ENTRY_BYTES) <= offset) - 1;
    const end = { offset: this.#base + size.records, position: size.bytes };
    const places: IndexedPlace[] = [];
    for (
      let at = first;
      at >= 0 && places.length <= countMax && (at < count || at === left);
      at += 1
    ) {
      const place = at === left ? end : placeAt(view, at);
      const previous = places.at(-1) ?? { offset: this.#base - 1, position: -1 };
      const isRising = place.offset > previous.offset && place.position > previous.position;
      if (!isRising || place.position > end.position || !Number.isSafeInteger(place.offset)) break;
      const frameIndex = number * BLOCK_ENTRIES + at;
      places.push({ offset: place.offset, position: place.position, frameIndex });
    }
    return places;
  }

  async #countEntries(): Promise<number> {
    this.#fileEntryCount ??= Math.floor((await this.#file.sizeIfThere()) / ENTRY_BYTES);
    return Math.max(this.#fileEntryCount, this.#corrections.at(-1)?.end ?? 0);
  }

  /** It waits only for blocks that no search has visited yet. */
  #findBlock(offset: number, entryCount: number): number | Promise<number> {
    return this.#bisect(offset, 0, Math.ceil(entryCount / BLOCK_ENTRIES) - 1, this.#firstOffsets);
  }

  #bisect(
    offset: number,
    from: number,
    to: number,
    known: Map<number, number>,
  ): number | Promise<number> {
    let [low, high] = [from, to];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      const first = known.get(middle);
      if (first === undefined)
        return this.#read(middle * BLOCK_ENTRIES, 1).then((view) => {
          const found = view.byteLength < ENTRY_BYTES ? undefined : placeAt(view, 0).offset;
          if (found === undefined || !Number.isFinite(found))
            return this.#bisect(offset, low, middle - 1, known);
          return this.#bisect(offset, low, high, known.set(middle, found));
        });
      if (first <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #knownBlock(number: number, byteCount: number, source: Source): DataView | undefined {
    const block = this.#block;
    if (block?.number === number && block.view.byteLength >= byteCount) return block.view;
    const hot = source === "cache" ? this.#hotBlocks.use(number) : undefined;
    return hot !== undefined && hot.byteLength >= byteCount ? hot : undefined;
  }

  async #readBlock(number: number, count: number, source: Source): Promise<DataView> {
    const known = this.#firstOffsets;
    const cached = this.#knownBlock(number, count * ENTRY_BYTES, source);
    if (cached !== undefined) return cached;
    const keep = source === "cache" ? this.#hotBlocks.noteMiss(number) : undefined;
    const view = await this.#read(number * BLOCK_ENTRIES, count);
    keep?.(view, count * ENTRY_BYTES);
    // After a reset, what was being read is out of date.
    if (known === this.#firstOffsets) this.#block = { number, view };
    return view;
  }

  async #read(first: number, count: number): Promise<DataView> {
    const all = this.#corrections;
    const stored = await this.#file.readEntries(first, count);
    const from = firstNotBefore(0, all.length, (at) => elementAt(all, at).end <= first);
    const to = firstNotBefore(from, all.length, (at) => elementAt(all, at).first < first + count);
    if (from === to) return viewOf(stored);
    const bytes = new Uint8Array(count * ENTRY_BYTES);
    bytes.set(stored);
    let { length } = stored;
    for (const correction of all.slice(from, to)) {
      const shift = (correction.first - first) * ENTRY_BYTES;
      const entries = (await correction.read()).subarray(Math.max(0, -shift), bytes.length - shift);
      bytes.set(entries, Math.max(0, shift));
      length = Math.max(length, Math.max(0, shift) + entries.length);
    }
    return viewOf(bytes.subarray(0, length));
  }
}

/** It is empty if the block could not be read. */
function viewOfBlock({ start, end, piece, keep }: PlannedBlock, plan: ReadPlan): DataView {
  const place = plan.placeOf(piece, start, end);
  if (place < 0) return viewOf(EMPTY_BYTES);
  if (keep === undefined) return viewOf(plan.bytes.subarray(place, place + end - start));
  const bytes = new Uint8Array(end - start);
  copyBytes(plan.bytes, place, place + bytes.length, bytes, 0);
  const view = viewOf(bytes);
  keep(view, bytes.length);
  return view;
}

/** Whether a frame has several offsets and is too large for a run. The index does not show a batch of a single record. */
export function mayBeBatch(places: readonly Place[], at: number): boolean {
  const [place, next] = [elementAt(places, at), places[at + 1]];
  return (
    next !== undefined &&
    next.offset - place.offset > 1 &&
    next.position - place.position > BATCH.recordsAt
  );
}

function placeAt(view: DataView, at: number): Place {
  return { offset: readU64(view, at * ENTRY_BYTES), position: readU64(view, at * ENTRY_BYTES + 8) };
}
