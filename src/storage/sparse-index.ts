import { readU64, viewOf } from "../base/bytes.ts";
import { elementAt } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import { type BlockCache, CachedBlocks } from "./block-cache.ts";
import { ENTRY_BYTES, type SegmentIndex, type StoreSize } from "./segment-index.ts";
import type { Place } from "./stored-runs.ts";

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

  async #findBlock(offset: number, entryCount: number): Promise<number> {
    const known = this.#firstOffsets;
    let [low, high] = [0, Math.ceil(entryCount / BLOCK_ENTRIES) - 1];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      let first = known.get(middle);
      if (first === undefined) {
        const view = await this.#read(middle * BLOCK_ENTRIES, 1);
        first = view.byteLength < ENTRY_BYTES ? Number.POSITIVE_INFINITY : placeAt(view, 0).offset;
        if (Number.isFinite(first)) known.set(middle, first);
      }
      if (first <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  async #readBlock(number: number, count: number, source: Source): Promise<DataView> {
    const [block, known] = [this.#block, this.#firstOffsets];
    if (block?.number === number && block.view.byteLength >= count * ENTRY_BYTES) return block.view;
    const hotBlocks = source === "cache" ? this.#hotBlocks : undefined;
    const hot = hotBlocks?.use(number);
    if (hot !== undefined && hot.byteLength >= count * ENTRY_BYTES) return hot;
    const keep = hotBlocks?.noteMiss(number);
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

function placeAt(view: DataView, at: number): Place {
  return { offset: readU64(view, at * ENTRY_BYTES), position: readU64(view, at * ENTRY_BYTES + 8) };
}
