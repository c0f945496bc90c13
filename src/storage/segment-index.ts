// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import { bytesEqual, EMPTY_BYTES, readU64, viewOf, writeU32 } from "../base/bytes.ts";
import { ifThere, platformCode } from "../base/errors.ts";
import { type Offset, toOffset, toPosition } from "../base/units.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { storeCorrupt } from "./errors.ts";
import type { FrameBatch } from "./frame.ts";
import {
  indexName,
  joinPath,
  parseSegmentFileName,
  REDO_NAME,
  type SegmentFileName,
  storeName,
} from "./layout.ts";
import type { BatchTotals } from "./log-types.ts";
import { HEADER_BYTES, RECORD_BYTES_MAX } from "./scan.ts";
import { SegmentFile } from "./segment-file.ts";

/** Segment files that are in a directory, by base offset, ascending. */
export interface SegmentListing {
  readonly stores: readonly Offset[];
  readonly indexes: readonly Offset[];
  /**
   * Of each store that compaction has written anew, the oldest generation that is there: it is deleted when a
   * checkpoint has the next one, so it is whole. Absent: 0.
   */
  readonly generations: ReadonlyMap<number, number>;
  readonly names: readonly SegmentFileName[];
  /** See `redo-file.ts`. */
  readonly hasRedo: boolean;
}

/**
 * Lists a log's files; other files may lie beside them.
 *
 * @throws STORE_CORRUPT when a name has a base above 2^53-1
 */
export async function listSegmentFiles(fs: FileSystem, dir: string): Promise<SegmentListing> {
  const generations = new Map<number, number>();
  const indexes = new Set<Offset>();
  const names: SegmentFileName[] = [];
  const listed = await fs.list(dir);
  for (const name of listed) {
    const found = parseSegmentFileName(name);
    if (found === undefined) continue;
    if (!Number.isSafeInteger(found.base)) {
      const file = joinPath(dir, name);
      throw storeCorrupt(`Cannot open "${file}": its offset is above 2^53-1`, { file });
    }
    names.push(found);
    const { base, generation } = found;
    if (found.kind === "index") indexes.add(toOffset(base));
    else generations.set(base, Math.min(generation, generations.get(base) ?? generation));
  }
  // Not every file system lists names in order.
  const ascending = (left: number, right: number) => left - right;
  const stores = [...generations.keys()].map(toOffset).sort(ascending);
  return {
    stores,
    indexes: [...indexes].sort(ascending),
    generations,
    names,
    hasRedo: listed.includes(REDO_NAME),
  };
}

/** As {@link listSegmentFiles}; makes the log's directory when it is missing. */
export async function listOrMake(fs: FileSystem, dir: string): Promise<SegmentListing> {
  const found = await ifThere(listSegmentFiles(fs, dir));
  if (found !== undefined) return found;
  await fs.makeDir(dir);
  return { stores: [], indexes: [], generations: new Map(), names: [], hasRedo: false };
}

/**
 * Deletes segments in the given order. Each is durably gone before the next one goes,
 * so a power cut in between leaves no gap.
 *
 * @returns how many files it tried to delete
 */
export async function removeSegments(
  fs: FileSystem,
  dir: string,
  segments: readonly { readonly base: Offset; readonly generation: number }[],
): Promise<number> {
  for (const { base, generation } of segments) {
    await fs.remove(joinPath(dir, storeName(base, generation)));
    await fs.remove(joinPath(dir, indexName(base, generation)));
    await fs.syncDir(dir);
  }
  return segments.length * 2;
}

/**
 * Entry n of an index, at byte 16 n, says where record n of the segment begins:
 *
 *     0               8                16
 *     +---------------+----------------+
 *     | offset: u64 LE| position: u64 LE|
 *     +---------------+----------------+
 */
export const ENTRY_BYTES = 16;

/** Entries that are read at once and kept, if fewer are wanted: the next read is mostly close by. */
const BLOCK_ENTRIES = 256;

/** Size of a segment's store. */
export interface StoreSize {
  readonly records: number;
  readonly bytes: number;
  /** Set if and only if the segment may have batch frames. */
  readonly batches?: BatchTotals | undefined;
}

/**
 * A segment's index file.
 *
 * It is derived from the store and never evidence about it: everything that is
 * read from it is checked, and what does not fit is as good as absent.
 */
export class SegmentIndex extends SegmentFile {
  readonly #base: Offset;
  #block: { readonly record: number; readonly view: DataView } | undefined;

  /** @param base offset of the segment's first record */
  constructor(fs: FileSystem, path: string, base: Offset) {
    super(fs, path);
    this.#base = base;
  }

  /**
   * Says where the records `record` to `record + count - 1` begin, and where the last
   * of them ends: `count + 1` positions. Fewer, when entries do not fit: those before
   * the first that does not. Position n + 1 is where record n ends, so with one or none
   * nothing is known.
   */
  async positions(record: number, count: number, store: StoreSize): Promise<Float64Array> {
    const entries = Math.min(count + 1, store.records - record);
    return this.positionsIn(await this.#entries(record, entries, store), 0, record, count, store);
  }

  /** As {@link positions}, from entries that were read already. That of `record` begins at `start`. */
  positionsIn(
    view: DataView,
    start: number,
    record: number,
    count: number,
    store: StoreSize,
  ): Float64Array {
    const positions = new Float64Array(count + 1);
    const first = this.#base + record;
    let before = -HEADER_BYTES;
    for (let at = 0; at <= count; at += 1) {
      const isEnd = record + at === store.records;
      const position = isEnd ? store.bytes : positionAt(view, start + at * ENTRY_BYTES, first + at);
      const gap = position - before;
      const fits = at === 0 || (gap >= HEADER_BYTES && gap <= HEADER_BYTES + RECORD_BYTES_MAX);
      // Not a number (an entry that does not fit) is never in a range.
      if (!fits || !(position >= 0 && position <= store.bytes)) return positions.subarray(0, at);
      if (record + at === 0 && position !== 0) return positions.subarray(0, 0);
      positions[at] = position;
      before = position;
    }
    return positions;
  }

  /** Offset and position in entry `record`, whatever they are; undefined when there is none. */
  async place(record: number): Promise<{ offset: number; position: number } | undefined> {
    const entry = viewOf(await this.readEntries(record, 1));
    if (entry.byteLength < ENTRY_BYTES) return undefined;
    return { offset: readU64(entry, 0), position: readU64(entry, 8) };
  }

  /** What entry `record` says; undefined when there is none or it is of another offset. */
  async position(record: number): Promise<number | undefined> {
    const entry = viewOf(await this.readEntries(record, 1));
    const position = positionAt(entry, 0, this.#base + record);
    return Number.isSafeInteger(position) ? position : undefined;
  }

  /** True when the entries from `record` on are those of frames that begin at `starts`. */
  async matches(starts: readonly number[], record: number): Promise<boolean> {
    const present = await this.readEntries(record, starts.length);
    return bytesEqual(present, this.#encode(starts, record));
  }

  /** Makes {@link matches} true. @returns false when it was */
  async correct(starts: readonly number[], record: number): Promise<boolean> {
    if (await this.matches(starts, record)) return false;
    await this.writeEntries(record, this.#encode(starts, record));
    return true;
  }

  /** Replaces the entries from number `first` on. */
  async writeEntries(first: number, entries: Uint8Array): Promise<void> {
    this.#block = undefined;
    await this.ensure();
    await this.write((file) => file.write([entries], toPosition(first * ENTRY_BYTES)));
  }

  /** Cuts what lies after the first `records` entries. @returns true when there was something */
  async cutAfter(records: number): Promise<boolean> {
    const wanted = records * ENTRY_BYTES;
    this.#block = undefined;
    if ((await this.sizeIfThere()) <= wanted) return false;
    await this.write((file) => file.truncate(wanted));
    return true;
  }

  /** Size in bytes; 0 when the file is not there. */
  async sizeIfThere(): Promise<number> {
    return (await ifThere(this.read((file) => file.size()))) ?? 0;
  }

  #encode(starts: readonly number[], record: number): Uint8Array {
    const bytes = new Uint8Array(starts.length * ENTRY_BYTES);
    const first = this.#base + record;
    for (const [at, position] of starts.entries()) writeEntry(bytes, at, first + at, position);
    return bytes;
  }

  /** Entries as many as there are, from the block that was read last if it has them. */
  async #entries(record: number, count: number, store: StoreSize): Promise<DataView> {
    const block = this.#block;
    if (block !== undefined && record >= block.record) {
      const start = (record - block.record) * ENTRY_BYTES;
      const bytes = count * ENTRY_BYTES;
      if (start + bytes <= block.view.byteLength) {
        return new DataView(block.view.buffer, block.view.byteOffset + start, bytes);
      }
    }
    if (count > BLOCK_ENTRIES) return viewOf(await this.readEntries(record, count));
    const view = viewOf(
      await this.readEntries(record, Math.min(BLOCK_ENTRIES, store.records - record)),
    );
    this.#block = { record, view };
    return view;
  }

  /** Short when the file ends before, empty when the disk cannot read it. */
  async readEntries(record: number, count: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(count * ENTRY_BYTES);
    try {
      const at = toPosition(record * ENTRY_BYTES);
      const got = await this.read((file) => file.read(bytes, at));
      return bytes.subarray(0, got);
    } catch (error) {
      const code = platformCode(error);
      if (code !== "ENOENT" && code !== "EIO") throw error;
      return EMPTY_BYTES;
    }
  }
}

/** The entries of a batch whose first frame begins at `position`. */
export function encodeEntries(batch: FrameBatch, position: number): Uint8Array {
  const { firstOffset, ends, offsets } = batch;
  const count = ends.length;
  const bytes = new Uint8Array(count * ENTRY_BYTES);
  let start = position;
  for (let at = 0; at < count; at += 1) {
    writeEntry(bytes, at, offsets?.[at] ?? firstOffset + at, start);
    start = position + ends[at]!;
  }
  return bytes;
}

/** The entries of single frames that follow each other from `position` on. */
export function encodePlaces(frames: readonly FrameBatch[], position: number): Uint8Array {
  const bytes = new Uint8Array(frames.length * ENTRY_BYTES);
  let start = position;
  for (const [at, frame] of frames.entries()) {
    writeEntry(bytes, at, frame.firstOffset, start);
    start += frame.bytes.length;
  }
  return bytes;
}

function writeEntry(target: Uint8Array, at: number, offset: number, position: number): void {
  const start = at * ENTRY_BYTES;
  writeU32(target, start, offset);
  writeU32(target, start + 4, Math.floor(offset / 2 ** 32));
  writeU32(target, start + 8, position);
  writeU32(target, start + 12, Math.floor(position / 2 ** 32));
}

/** The position in the entry at byte `start` of `view`, or not a number when it is not of `offset`. */
function positionAt(view: DataView, start: number, offset: number): number {
  if (start + ENTRY_BYTES > view.byteLength) return Number.NaN;
  return readU64(view, start) === offset ? readU64(view, start + 8) : Number.NaN;
}
