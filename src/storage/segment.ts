import { assert } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { KIB, type Offset, toOffset, toPosition } from "../base/units.ts";
import type { File, FileSystem } from "../platform/file-system.ts";
import { BatchCache } from "./batches/batch-cache.ts";
import { type BlockCache, NO_BLOCK_CACHE } from "./block-cache.ts";
import { Dirty } from "./dirty.ts";
import { ifSound } from "./errors.ts";
import type { FrameBatch } from "./frame.ts";
import { decodeFrames, type FrameRun } from "./frame-run.ts";
import type { ScrubStep } from "./index-check.ts";
import { indexName, joinPath, storeName } from "./layout.ts";
import type { SegmentExtent, SegmentInfo } from "./log-types.ts";
import { bytesOfPatch, type Patch } from "./patches.ts";
import { Quarantine } from "./quarantine.ts";
import { giveBackReadBuffer, READ_BUFFER_BYTES, takeReadBuffer } from "./read-buffers.ts";
import type { BatchLimits, FrameLimits, FrameRange, ScatteredLimits } from "./read-types.ts";
import { RunBuilder } from "./run-builder.ts";
import type { OnRead } from "./scan.ts";
import { CACHED_BYTES_MAX, ScatteredReader } from "./scattered-reader.ts";
import {
  ENTRY_BYTES,
  encodeEntries,
  encodePlaces,
  SegmentIndex,
  type StoreSize,
} from "./segment-index.ts";
import { SegmentReader, type Work } from "./segment-reader.ts";
import { damagedAt, repairRange } from "./segment-repair.ts";
import { EMPTY, EMPTY_WITH_BATCHES, grownBy, sizeOfExtent } from "./segment-size.ts";
import { type BatchFrames, NO_BATCH_FRAMES, SparseReader } from "./sparse-reader.ts";
import { Store } from "./store.ts";
import { type PlacedRuns, splitFrames } from "./stored-runs.ts";
import { DenseStretchFinder } from "./stretches.ts";
import { Users } from "./users.ts";

/** What the segments of a log share. */
export interface SegmentHome {
  readonly fs: FileSystem;
  readonly dir: string;
  /** Nothing is ever written, so a wrong index is not rebuilt. */
  readonly isReadOnly?: boolean | undefined;
  /** The default holds one batch. */
  readonly batchCache?: BatchCache | undefined;
  readonly blockCache?: BlockCache | undefined;
  /** See `LogOptions.pieceBytesMax`. */
  readonly pieceBytesMax?: number | undefined;
}

/**
 * Files are synced when so much was written to them, and not all at once at the next checkpoint: while the disk is busy
 * with much, appends wait for it.
 */
const UNSYNCED_BYTES_MAX = 512 * KIB;

/**
 * A part of a log: a store and its index. The newest one grows.
 *
 * It has two sizes: *appended* counts the batches that {@link Segment.reserve} has given a place; *written* counts
 * those in the files, which {@link Segment.read} can read.
 */
export class Segment {
  readonly base: Offset;
  /** See `storeName`. */
  readonly generation: number;
  readonly store: Store;
  readonly index: SegmentIndex;
  /** Every read ends before these offsets, and fails at them as it does at a corrupt frame. */
  readonly quarantine = new Quarantine();
  readonly #reader: SegmentReader;
  readonly batchCache: BatchCache;
  readonly blockCache: BlockCache;
  /** Created at the first read of scattered records. */
  #scattered: ScatteredReader | undefined;
  #dense: DenseStretchFinder | undefined;
  /** Set unless the generation is 0. */
  readonly #sparse: SparseReader | undefined;
  /** The size of the index of a sparse segment without batch totals. */
  #sparseIndexBytes = 0;
  readonly #positions = new PositionCache();
  /** Results of {@link diskBytesBefore}. Retention asks for the same offsets in each round. */
  #measured: Map<number, number> | undefined;
  readonly #dirty = new Dirty();
  /** Orders the writes of the files: those of appends, and of an index that is rebuilt. */
  readonly #writes = new Serial();
  appended = EMPTY;
  written = EMPTY;
  /** About how much of the files the last sync has not covered. */
  #unsyncedBytes = 0;
  /** False until the first write creates the files. */
  isCreated = false;
  /** Its files may exist or be in creation, so its generation must not change. */
  isNamed = false;
  /** True when the files end after the written batches, without the rest of a failed write. */
  #isCut = true;
  /** See `SegmentExtent.deadBytes`. */
  deadBytes = 0;
  /** The reads that have begun since frames were last overwritten. */
  reads = new Users();
  readonly #leases = new Users();

  constructor(home: SegmentHome, base: Offset, generation = 0) {
    const { fs, dir, isReadOnly = false, batchCache = new BatchCache(0) } = home;
    this.batchCache = batchCache;
    this.blockCache = home.blockCache ?? NO_BLOCK_CACHE;
    this.base = base;
    this.generation = generation;
    this.store = new Store(fs, joinPath(dir, storeName(base, generation)));
    this.index = new SegmentIndex(fs, joinPath(dir, indexName(base, generation)), base);
    const writeIndex = isReadOnly ? undefined : (work: Work) => this.#write(work);
    this.#reader = new SegmentReader(this, writeIndex);
    this.#sparse = generation > 0 ? new SparseReader(this, batchCache, writeIndex) : undefined;
  }

  /** A new segment that may get batch frames and runs. */
  static withBatches(home: SegmentHome, base: Offset, generation = 1): Segment {
    const segment = new Segment(home, base, generation);
    segment.appended = EMPTY_WITH_BATCHES;
    segment.written = EMPTY_WITH_BATCHES;
    return segment;
  }

  get nextOffset(): Offset {
    return toOffset(this.base + this.appended.records);
  }

  /** Bytes of store and index, including what is not written yet. */
  get diskBytes(): number {
    return this.appended.bytes + this.#indexBytes;
  }

  /** About what {@link diskBytes} would be without compression. */
  get decodedBytes(): number {
    return this.appended.batches?.decodedBytes ?? this.diskBytes;
  }

  get #indexBytes(): number {
    const isCounted = this.#sparse === undefined || this.appended.batches !== undefined;
    return isCounted ? frameCountOf(this.appended) * ENTRY_BYTES : this.#sparseIndexBytes;
  }

  info(isOpen: boolean): SegmentInfo {
    const { base, generation, nextOffset, appended } = this;
    const { batches, bytes: storeBytes } = appended;
    const sizes = { storeBytes, indexBytes: this.#indexBytes, ...(batches && { batches }) };
    return {
      base,
      ...(generation > 0 && { generation }),
      nextOffset,
      ...sizes,
      ...this.#dead,
      isOpen,
    };
  }

  get #dead(): Pick<SegmentExtent, "deadBytes"> {
    return this.deadBytes === 0 ? {} : { deadBytes: this.deadBytes };
  }

  /** At least so many bytes of the store are dead. */
  foundDead(bytes: number): void {
    this.deadBytes = Math.min(this.written.bytes, Math.max(this.deadBytes, bytes));
  }

  /** @param size {@link appended} or {@link written} */
  extentOf({ batches, records, bytes }: StoreSize): SegmentExtent {
    const extent = {
      base: this.base,
      records,
      storeBytes: bytes,
      ...(batches && { batches }),
      ...this.#dead,
    };
    return this.generation === 0 ? extent : { ...extent, generation: this.generation };
  }

  /**
   * Sets the sizes that the files were found to have.
   * @param indexBytes of a sparse segment
   */
  found(size: StoreSize, indexBytes = 0): void {
    this.#sparseIndexBytes = indexBytes;
    this.appended = size;
    this.written = size;
    this.isCreated = true;
  }

  /** Something in the files may not be synced. */
  markDirty(): void {
    this.#dirty.mark();
  }

  /** Creates empty files if they are missing. May be repeated after a rejection. */
  async create(): Promise<void> {
    await this.#writes.run(async () => {
      if (this.isCreated) return;
      await this.store.create();
      await this.index.create();
      this.isCreated = true;
    });
  }

  /** Gives a batch the place after all others. Pass the batches to {@link Segment.write} in the same order. */
  reserve(batch: FrameBatch): void {
    this.appended = grownBy(this.appended, batch);
  }

  /**
   * Writes batches that follow the written ones: the store, then the index. When it rejects, nothing counts as
   * written, and it may be repeated.
   */
  async write(batches: readonly { readonly batch: FrameBatch }[]): Promise<void> {
    await this.#writes.run(async () => {
      let size = this.written;
      const start = toPosition(size.bytes);
      const indexEnd = toPosition(frameCountOf(size) * ENTRY_BYTES);
      const parts: Uint8Array[] = [];
      const entries: Uint8Array[] = [];
      for (const { batch } of batches) {
        parts.push(batch.bytes);
        if (batch.body !== undefined) parts.push(batch.body);
        entries.push(encodeEntries(batch, size.bytes));
        size = grownBy(size, batch);
      }
      await this.store.write((file) => file.write(parts, start));
      await this.index.write((file) => file.write(entries, indexEnd));
      this.#unsyncedBytes += size.bytes - start;
      this.written = size;
      this.#dirty.mark();
    });
  }

  /** Adds single frames to a segment that replaces others. @returns the bytes that were written */
  async writeSparse(frames: readonly FrameBatch[]): Promise<number> {
    const { bytes } = this.written;
    const parts = frames.map((frame) => frame.bytes);
    const entries = encodePlaces(frames, bytes);
    await this.#writes.run(async () => {
      await this.store.write((file) => file.write(parts, toPosition(bytes)));
      const indexEnd = toPosition(this.#sparseIndexBytes);
      await this.index.write((file) => file.write([entries], indexEnd));
    });
    this.#dirty.mark();
    this.#sparseIndexBytes += entries.length;
    const added = parts.reduce((sum, part) => sum + part.length, 0);
    this.#unsyncedBytes += added;
    this.written = frames.reduce((size, frame) => grownBy(size, frame, true), this.written);
    this.appended = this.written;
    return added + entries.length;
  }

  /** Drops the reserved batches, and cuts off the written ones, after `end`. May be repeated. */
  async cutBack(end: SegmentExtent): Promise<void> {
    const { records, storeBytes: bytes } = end;
    assert(
      records === 0 || (end.generation ?? 0) === this.generation,
      "Cannot cut back a segment that was rewritten",
    );
    assert(records <= this.appended.records, "Cutting a segment back would add records");
    // The segment may have replaced the empty one that `end` describes.
    const isEmptied = records === 0 && this.appended.batches !== undefined;
    this.appended = isEmptied ? EMPTY_WITH_BATCHES : sizeOfExtent(end);
    this.#sparse?.reset();
    this.#forgetScattered();
    this.#measured = undefined;
    if (this.written.records > records) {
      this.written = this.appended;
      this.#isCut = false;
    }
    if (this.#isCut) return;
    await this.#writes.run(async () => {
      this.#positions.clear();
      await this.store.write((file) => file.truncate(bytes));
      await this.index.cutAfter(frameCountOf(this.written));
      this.#dirty.mark();
      this.#isCut = true;
    });
  }

  /**
   * Ends the segment after its first `records`, which take `bytes` and are not needed any more. The later ones belong
   * to another segment now. The files stay as they are until they are deleted.
   */
  endAfter({ records, bytes }: StoreSize): void {
    // The last frame of a sparse segment may cover later offsets too, so it keeps its size.
    this.appended = this.#sparse === undefined ? { records, bytes } : { ...this.written, records };
    this.written = this.appended;
    this.deadBytes = Math.min(this.deadBytes, this.written.bytes);
  }

  get unwrittenBytes(): number {
    return this.appended.bytes - this.written.bytes;
  }

  get isSyncDue(): boolean {
    return this.#unsyncedBytes >= UNSYNCED_BYTES_MAX;
  }

  /** Resolves when everything that is written survives a power cut: the store, then the index. */
  async sync(): Promise<void> {
    await this.#dirty.clean(async () => {
      const wasOpen = this.isOpen;
      this.#unsyncedBytes = 0;
      await this.store.sync();
      await this.index.sync();
      if (!wasOpen) await this.rest();
    });
  }

  /**
   * Reads written frames from offset `from` on, which must be one of them; see SegmentReader.
   * @throws STORE_CORRUPT when the frame at `from` is damaged
   */
  async read(from: Offset, limits: FrameLimits): Promise<FrameRange> {
    return await this.readWithPlaceholders(from, this.#beforeQuarantine(from, limits));
  }

  #beforeQuarantine(from: Offset, limits: FrameLimits): FrameLimits {
    const end = this.quarantine.readableEnd(from);
    if (end === undefined) return limits;
    const recordsMax = Math.min(limits.recordsMax, end - from);
    return { ...limits, recordsMax, end: toOffset(Math.min(end, limits.end ?? end)) };
  }

  /** As {@link read}, but quarantined records are returned as removed ones. */
  readWithPlaceholders(from: Offset, limits: FrameLimits): Promise<FrameRange> {
    return (this.#sparse ?? this.#reader).read(from, limits, this.written);
  }

  /** The stored frames from the one that covers `from`, up to a damaged one; at least one. @throws STORE_CORRUPT */
  async readStored(from: Offset, bytesMax: number): Promise<PlacedRuns> {
    if (this.#sparse !== undefined) {
      const end = this.quarantine.readableEnd(from);
      const stored = await this.#sparse.readStored(from, bytesMax);
      return end === undefined ? stored : framesBefore(stored, end);
    }
    const limits = { bytesMax, recordsMax: Number.MAX_SAFE_INTEGER };
    const { bytes, position = 0 } = await this.read(from, limits);
    const found = splitFrames(bytes, from);
    if (found.ends.length > 0) return { ...found, position };
    throw damagedAt(from, this.store.path);
  }

  /**
   * Records from the one at `from` on, which must be written: about as many as `limits` allow,
   * in one read of the store. Ends before a damaged frame.
   *
   * @returns undefined when it gives none
   */
  async readRun(from: Offset, wanted: FrameLimits): Promise<FrameRun | undefined> {
    const limits = this.#beforeQuarantine(from, wanted);
    const { records, bytes } = this.written;
    if (limits.recordsMax === 1 && bytes <= records * CACHED_BYTES_MAX) {
      const one = new RunBuilder(1, 0);
      const doneCount = await this.readScattered([from], one, { pieceBytesMax: READ_BUFFER_BYTES });
      // The ordinary read of a sparse segment passes a whole run of removed records.
      if (one.count > 0 || (doneCount > 0 && this.#sparse === undefined))
        return { ...one.finish(from + 1), endAt: one.bytes.length };
      if (this.#sparse === undefined) return undefined;
    }
    if (this.#sparse !== undefined) return await this.#sparse.readRun(from, limits);
    const record = from - this.base;
    const start = this.#positions.take(record) ?? (await this.index.position(record));
    if (start === undefined || start >= bytes) return undefined;
    const sizeBytes = Math.min(
      limits.bytesMax,
      Math.ceil((bytes / records) * limits.recordsMax * 1.25),
      bytes - start,
    );
    const buffer = limits.givesBack === true ? takeReadBuffer(sizeBytes) : undefined;
    const window = buffer?.bytes.subarray(0, sizeBytes) ?? new Uint8Array(sizeBytes);
    await this.store.readInto(window, start);
    const run = decodeFrames({
      bytes: window,
      first: from,
      framesMax: limits.recordsMax,
      arrays: buffer?.arrays,
    });
    if (run.resumeOffset === from) return undefined;
    // A reader that continues begins there.
    this.#positions.put(run.resumeOffset - this.base, start + run.endAt);
    return buffer === undefined ? run : { ...run, giveBack: () => giveBackReadBuffer(buffer) };
  }

  /** See `Log.readScattered`. The offsets must be written. */
  readScattered(
    offsets: readonly number[],
    into: RunBuilder,
    limits: ScatteredLimits,
  ): Promise<number> {
    if (this.#scattered === undefined) {
      const finder = this.#sparse ?? new DenseStretchFinder(this);
      if (finder instanceof DenseStretchFinder) this.#dense = finder;
      this.#scattered = new ScatteredReader(this, finder);
    }
    const { quarantine } = this;
    const end =
      quarantine.ranges.length === 0 ? -1 : offsets.findIndex((one) => quarantine.rangeAt(one));
    return this.#scattered.read(end < 0 ? offsets : offsets.slice(0, end), into, limits);
  }

  #forgetScattered(): void {
    this.#scattered?.reset();
    this.#dense?.reset();
  }

  /** The bytes of store and index before an offset within the segment. It is an estimate if the index lacks the offset. */
  async diskBytesBefore(offset: number): Promise<number> {
    const record = offset - this.base;
    const estimate = Math.round((this.diskBytes * record) / this.appended.records);
    if (record === this.written.records)
      return this.written.bytes + frameCountOf(this.written) * ENTRY_BYTES;
    if (record > this.written.records) return estimate;
    const bytes = this.#measured?.get(offset) ?? (await ifSound(this.#readBytesBefore(offset)));
    if (bytes === undefined || bytes > this.diskBytes) return estimate;
    if (this.#measured === undefined || this.#measured.size >= PLACES_MAX)
      this.#measured = new Map();
    this.#measured.set(offset, bytes);
    return bytes;
  }

  async #readBytesBefore(offset: number): Promise<number | undefined> {
    if (this.#sparse !== undefined) return await this.#sparse.diskBytesBefore(offset);
    const record = offset - this.base;
    const position = await this.index.position(record);
    return position === undefined ? undefined : position + record * ENTRY_BYTES;
  }

  /** See `Log.readBatches`. The offset `from` must be written. */
  async readBatches(from: Offset, limits: BatchLimits): Promise<BatchFrames> {
    const end = toOffset(Math.min(limits.end, this.quarantine.readableEnd(from) ?? limits.end));
    return (await this.#sparse?.readBatches(from, { ...limits, end })) ?? NO_BATCH_FRAMES;
  }

  /** See `Log.frameAt`. */
  async frameAt(offset: Offset): Promise<{ readonly first: number; readonly end: number }> {
    const quarantined = this.quarantine.rangeAt(offset);
    if (quarantined !== undefined) return quarantined;
    return (await this.#sparse?.frameAt(offset)) ?? { first: offset, end: offset + 1 };
  }

  /** See `SegmentReader.scrub`. @param size what was written at some time, and will not be cut back */
  scrub(size: StoreSize, onRead: OnRead): AsyncGenerator<ScrubStep, void, void> {
    return (this.#sparse ?? this.#reader).scrub(size, onRead);
  }

  /** Replaces damaged written frames by sound ones; see {@link repairRange}. */
  async repair(batch: FrameBatch): Promise<void> {
    if (this.#sparse !== undefined) throw damagedAt(batch.firstOffset, this.store.path);
    try {
      await this.#write(() => repairRange(this, this.written, batch));
    } finally {
      this.#reader.lookAgain();
    }
  }

  /** When it resolves, every reader gets these frames instead of those in the store. */
  async showPatches(patches: readonly Patch[]): Promise<void> {
    const earlier = this.reads;
    this.store.patches = patches;
    this.reads = new Users();
    await earlier.idle();
    this.batchCache.forget(this);
    this.#scattered?.reset();
  }

  /** Writes the frames of {@link showPatches}. May be repeated. */
  async writePatches(): Promise<void> {
    for (const patch of this.store.patches ?? []) {
      const write = (file: File) => file.write([bytesOfPatch(patch)], toPosition(patch.position));
      await this.#writes.run(() => this.store.write(write));
    }
    this.store.patches = undefined;
    this.#dirty.mark();
  }

  /** The segment's files are not deleted until {@link Segment.release}. */
  lease(): void {
    this.#leases.add();
  }

  release(): void {
    this.#leases.remove();
  }

  get isLeased(): boolean {
    return this.#leases.count > 0;
  }

  /** Resolves when there are no leases; by then there may be new ones. */
  idle(): Promise<void> {
    return this.#leases.idle();
  }

  get isOpen(): boolean {
    return this.store.isOpen || this.index.isOpen;
  }

  /** Closes the files, except those with unsynced data. A later use opens them again. */
  async rest(): Promise<void> {
    await Promise.all([this.store.rest(), this.index.rest()]);
  }

  /** Closes all files. Unsynced data must not matter any more. */
  async close(): Promise<void> {
    this.#sparse?.reset();
    this.#forgetScattered();
    await Promise.all([this.store.close(), this.index.close()]);
  }

  async #write(work: Work): Promise<void> {
    await this.#writes.run(work).finally(() => this.#forgetScattered());
    this.#dirty.mark();
  }
}

/** The frames that begin below `end`, of which there is at least one. */
function framesBefore({ bytes, ends, offsets, position }: PlacedRuns, end: number): PlacedRuns {
  const count = Math.min(ends.length, offsets.findLastIndex((offset) => offset < end) + 1);
  return {
    bytes: bytes.subarray(0, ends[count - 1]),
    ends: ends.slice(0, count),
    offsets: offsets.slice(0, count + 1),
    position,
  };
}

function frameCountOf({ batches, records }: StoreSize): number {
  return batches?.frames ?? records;
}

/** Runs `work` on segments that only it knows, and closes their files if it fails. */
export async function orClosed<T>(
  segments: readonly Segment[],
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    for (const segment of segments) await segment.close();
    throw error;
  }
}

/** Runs `work` while the files of `segments` stay. */
export async function leased<T>(segments: readonly Segment[], work: () => Promise<T>): Promise<T> {
  for (const segment of segments) segment.lease();
  try {
    return await work();
  } finally {
    for (const segment of segments) segment.release();
  }
}

/** So many readers can continue at the end of their last read without reading the index. */
const PLACES_MAX = 64;

/** Positions in a store at which readers have ended. Each is used once. */
export class PositionCache {
  readonly #positions = new Map<number, number>();

  /** Drops the oldest position when there are too many. */
  put(record: number, position: number): void {
    this.#positions.set(record, position);
    if (this.#positions.size <= PLACES_MAX) return;
    for (const oldest of this.#positions.keys()) {
      this.#positions.delete(oldest);
      return;
    }
  }

  clear(): void {
    this.#positions.clear();
  }

  take(record: number): number | undefined {
    const position = this.#positions.get(record);
    if (position !== undefined) this.#positions.delete(record);
    return position;
  }
}
