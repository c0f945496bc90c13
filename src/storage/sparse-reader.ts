// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import { platformCode } from "../base/errors.ts";
import { KIB, type Offset, toOffset, toPosition } from "../base/units.ts";
import type { BatchCache } from "./batches/batch-cache.ts";
import { type BatchFrame, leadingBatchFrames } from "./batches/batch-frame.ts";
import { framesOfBatch, runOfBatches, stretchesOf } from "./batches/batch-reads.ts";
import type { BlockCache } from "./block-cache.ts";
import { damagedRecord, ifSound } from "./errors.ts";
import { hasBatch, KIND_BYTES } from "./frame.ts";
import { decodeFrames, type FrameRun } from "./frame-run.ts";
import { type ComparedWindow, compareIndex, correctionsOf, type ScrubStep } from "./index-check.ts";
import { giveBackReadBuffer, READ_BUFFER_BYTES, takeReadBuffer } from "./read-buffers.ts";
import type { BatchLimits, FrameLimits, FrameRange } from "./read-types.ts";
import { HEADER_BYTES, type OnRead } from "./scan.ts";
import { ENTRY_BYTES, type StoreSize } from "./segment-index.ts";
import type { WriteIndex } from "./segment-reader.ts";
import type { SegmentParts } from "./segment-repair.ts";
import { type Correction, mayBeBatch, SparseIndex } from "./sparse-index.ts";
import { readableFrameBytes } from "./sparse-walk.ts";
import { framesFrom, type Place, type PlacedRuns, splitFrames } from "./stored-runs.ts";
import type { Stretch, StretchFinder } from "./stretches.ts";

/** The result of `Log.readBatches`. */
export interface BatchFrames {
  readonly frames: readonly BatchFrame[];
  /** If there are no frames: a later offset at which there may be some, as far as one is known. */
  readonly retryOffset?: number | undefined;
  /** There are no frames because the one at the offset has too many bytes. */
  readonly isTooLarge?: boolean | undefined;
  /** Lets others use the memory of the frames. */
  readonly giveBack?: (() => void) | undefined;
}

export const NO_BATCH_FRAMES: BatchFrames = { frames: [] };

/** Up to this many records, the index is asked where a read ends. */
const SHORT_READ_RECORDS = 256;

/** A read of frames is at most this many times as large as what the previous one has used, plus the minimum. */
const WINDOW_GROWTH = 4;
const WINDOW_BYTES_MIN = 4 * KIB;

/** The bytes of a store that begin with a frame. */
interface Window extends Place {
  readonly sizeBytes: number;
}

/**
 * Reads a sparse segment: one in which a frame may cover many offsets, as a run of removed records or as a batch. Its
 * results are those of a segment with one frame for each offset. A read of records takes these steps:
 *
 * 1. The index locates the frame that covers the offset (`sparse-index.ts`).
 * 2. Unless that frame is in the cache of decoded batches, it is read and verified together with those that follow it.
 * 3. Ordinary frames are returned in place. Batches are decoded, and their records copied (`batches/batch-reads.ts`).
 */
export class SparseReader implements StretchFinder {
  readonly #segment: SegmentParts & { readonly written: StoreSize };
  readonly #index: SparseIndex;
  readonly #cache: BatchCache;
  readonly #writeIndex: WriteIndex | undefined;
  /** The comparison of the index with the store, which is made once. */
  #checking: Promise<unknown> | undefined;

  /** How much the next {@link read} reads. A batch frame, which the index may not show, ends its result. */
  #windowBytes = Number.POSITIVE_INFINITY;

  /** @param writeIndex undefined when nothing may be written */
  constructor(
    segment: SegmentParts & { readonly written: StoreSize; readonly blockCache: BlockCache },
    cache: BatchCache,
    writeIndex: WriteIndex | undefined,
  ) {
    this.#segment = segment;
    this.#index = new SparseIndex(segment.base, segment.index, segment.blockCache);
    this.#cache = cache;
    this.#writeIndex = writeIndex;
  }

  /** Forgets what it has read, because the files were cut or closed. */
  reset(): void {
    this.#index.reset([]);
    this.#cache.forget(this.#segment);
    this.#checking = undefined;
  }

  /** Frames from the one on that covers `from`; at least one. @throws STORE_CORRUPT */
  async readStored(from: number, bytesMax: number): Promise<PlacedRuns> {
    const { store } = this.#segment;
    for (let isChecked = false; ; isChecked = true) {
      const [place, next] = await this.#index.placesFrom(from, this.#segment.written);
      const found = place && (await this.#readAt(place, next, bytesMax));
      if (found !== undefined && (found.offsets[1] ?? from) > from) return found;
      if (isChecked)
        throw damagedRecord(
          { offset: from, file: store.path, position: place?.position },
          "a complete frame",
        );
      this.#checking ??= this.#checkWholeIndex().catch((error) => {
        this.#checking = undefined;
        throw error;
      });
      await this.#checking;
    }
  }

  /** @param next the place of the next frame, which limits what a corrupt length can cost */
  async #readAt(
    { offset, position }: Place,
    next: Place | undefined,
    bytesMax: number,
  ): Promise<PlacedRuns | undefined> {
    const { store, written } = this.#segment;
    const read = async (sizeBytes: number) => {
      const bytes = await ifSound(
        store.readRange(position, Math.min(written.bytes, position + sizeBytes)),
      );
      return bytes && { ...splitFrames(bytes, offset), position };
    };
    const found = await read(bytesMax);
    if (found !== undefined && found.ends.length > 0) return found;
    // The frame is longer, or the disk cannot read what follows it.
    const end = next?.position ?? written.bytes;
    const frameBytes = await ifSound(readableFrameBytes(store, { offset, position }, end));
    return frameBytes === undefined
      ? undefined
      : await this.#cache.withLargeRead(() => read(frameBytes));
  }

  /** See `SegmentReader.scrub`. A read of many frames uses only the entry of the first one. */
  async *scrub(size: StoreSize, onRead: OnRead): AsyncGenerator<ScrubStep, void, void> {
    this.#checking = undefined;
    let endPosition = 0;
    for await (const window of this.#checkIndex(size, onRead)) {
      ({ endPosition } = window);
      yield { stored: window.stored, isIndexCorrected: !window.isRight };
    }
    // The read of the damaged frame need not repeat the comparison.
    if (endPosition < size.bytes) this.#checking ??= Promise.resolve();
  }

  async #checkWholeIndex(): Promise<void> {
    const windows = this.#checkIndex(this.#segment.written);
    while ((await windows.next()).done !== true);
  }

  /** Corrects the entries of the frames before the first damaged one. The later entries still lead past the damage. */
  async *#checkIndex(size: StoreSize, onRead?: OnRead): AsyncGenerator<ComparedWindow, void, void> {
    const corrections: Correction[] = [];
    for await (const window of compareIndex(this.#segment, size.bytes, onRead)) {
      if (!window.isRight && !(await this.#writeEntries(window)))
        corrections.push(...correctionsOf(this.#segment, window));
      yield window;
    }
    this.#index.reset(corrections);
  }

  /** @returns false if they cannot be written */
  async #writeEntries({ firstFrame, entries }: ComparedWindow): Promise<boolean> {
    if (this.#writeIndex === undefined) return false;
    try {
      await this.#writeIndex(() => this.#segment.index.writeEntries(firstFrame, entries));
    } catch (error) {
      if (platformCode(error) === undefined) throw error;
      return false;
    }
    this.#index.reset();
    return true;
  }

  find(offsets: readonly number[], bytesMax: number): Stretch[] | Promise<Stretch[]> {
    if (offsets.length === 0) return [];
    return this.#index.findStretches(offsets, this.#segment.written, bytesMax, this.#cache);
  }

  /** The offsets of the frame that covers `offset`, as the index says. */
  async frameAt(
    offset: number,
  ): Promise<{ readonly first: number; readonly end: number } | undefined> {
    const [place, next] = await this.#index.placesFrom(offset, this.#segment.written);
    if (place === undefined || next === undefined || next.offset <= offset) return undefined;
    return { first: place.offset, end: Math.min(next.offset, this.#endOffset) };
  }

  /** See `Segment.diskBytesBefore`. A frame that also covers `offset` counts in proportion. */
  async diskBytesBefore(offset: number): Promise<number | undefined> {
    const [place, next] = await this.#index.placesFrom(offset, this.#segment.written);
    if (place === undefined || next === undefined || next.offset <= offset) return undefined;
    const share = (offset - place.offset) / (next.offset - place.offset);
    const storeBytes = place.position + Math.round(share * (next.position - place.position));
    return storeBytes + place.frameIndex * ENTRY_BYTES;
  }

  /** See `SegmentReader.read`. It always reads the file, so that it finds damage. */
  async read(from: Offset, wanted: FrameLimits): Promise<FrameRange> {
    const limits = this.#withinSegment(wanted);
    const stored = await this.readStored(from, Math.min(this.#windowBytes, limits.bytesMax));
    const [frame] = leadingBatchFrames(stored);
    const range =
      frame === undefined
        ? framesFrom(stored, from, limits)
        : framesOfBatch(this.#decode(frame), from, limits);
    const usedBytes = frame === undefined ? range.bytes.length : 0;
    this.#windowBytes = WINDOW_BYTES_MIN + WINDOW_GROWTH * usedBytes;
    return { ...range, file: this.#segment.store.path, position: toPosition(stored.position) };
  }

  /** See `Segment.readRun`. Removed records cost nothing here. */
  async readRun(from: Offset, wanted: FrameLimits): Promise<FrameRun | undefined> {
    const limits = this.#withinSegment(wanted);
    const { written } = this.#segment;
    const wantedCount = Math.min(limits.recordsMax, limits.end - from);
    const isShort = wantedCount <= SHORT_READ_RECORDS;
    const places = await this.#index.placesFrom(
      from,
      written,
      isShort ? wantedCount : 1,
      isShort ? "cache" : "file",
    );
    const [place, next] = places;
    if (place === undefined || next === undefined) return undefined;
    const readCached = () => {
      const batch = this.#cache.find(this.#segment, place.offset);
      return batch && from < batch.endOffset ? runOfBatches(batch, from, limits) : undefined;
    };
    const frameBytes = next.position - place.position;
    const last = isShort
      ? (places.find(({ offset }) => offset >= limits.end) ?? places.at(-1))
      : undefined;
    const rangeBytes = (last?.position ?? written.bytes) - place.position;
    const sizeBytes = Math.max(
      frameBytes,
      Math.min(rangeBytes, this.#storedSizeOf(limits.bytesMax)),
    );
    const read = async () =>
      readCached() ?? (await this.#readWindow({ ...place, sizeBytes }, from, limits));
    const isLarge = frameBytes > Math.min(limits.bytesMax, READ_BUFFER_BYTES);
    return isLarge ? (readCached() ?? (await this.#cache.withLargeRead(read))) : await read();
  }

  async #readWindow(
    window: Window,
    from: Offset,
    limits: FrameLimits & { readonly end: Offset },
  ): Promise<FrameRun | undefined> {
    const { offset, position, sizeBytes } = window;
    const buffer = limits.givesBack === true ? takeReadBuffer(sizeBytes) : undefined;
    const hasBatches = this.#segment.written.batches !== undefined;
    const pooled =
      buffer === undefined && hasBatches ? this.#cache.takeBuffer(sizeBytes) : undefined;
    const bytes =
      buffer?.bytes.subarray(0, sizeBytes) ?? pooled?.bytes ?? new Uint8Array(sizeBytes);
    const giveBack = buffer && (() => giveBackReadBuffer(buffer));
    await this.#segment.store.readInto(bytes, position);
    const run = decodeFrames({
      bytes,
      first: toOffset(offset),
      framesMax: limits.recordsMax,
      arrays: buffer?.arrays,
    });
    if (hasBatch(bytes, run.endAt + HEADER_BYTES)) {
      const [first, ...later] = stretchesOf(splitFrames(bytes, offset), this.#decode);
      if (first === undefined || first.endOffset <= from) return undefined;
      const copied = runOfBatches(first.decode(), from, limits, later);
      giveBack?.();
      pooled?.release();
      return copied;
    }
    pooled?.detach();
    // A wrong index may lead to an earlier frame.
    if (run.resumeOffset <= from || (run.count > 0 && run.offsets[0]! < from)) return undefined;
    let { count } = run;
    while (count > 0 && run.offsets[count - 1]! >= limits.end) count -= 1;
    return { ...run, count, resumeOffset: Math.min(run.resumeOffset, limits.end), giveBack };
  }

  /** See `Log.readBatches`. */
  async readBatches(from: Offset, wanted: BatchLimits): Promise<BatchFrames> {
    const { store, written } = this.#segment;
    if (written.batches === undefined) return NO_BATCH_FRAMES;
    const end = Math.min(wanted.end, this.#endOffset);
    const places = await this.#index.placesFrom(from, written, Number.POSITIVE_INFINITY);
    const [first, second] = places;
    if (first === undefined || second === undefined || second.offset <= from)
      return NO_BATCH_FRAMES;
    const { bytesMax, bytesMin = 0 } = wanted;
    const isWorthwhile = (at: number) => {
      const last = endOfBatches(places, at);
      return (
        last === places.length - 1 || places[last]!.position - places[at]!.position >= bytesMin
      );
    };
    const retry = places.find(
      ({ offset }, at) => offset > from && mayBeBatch(places, at) && isWorthwhile(at),
    );
    const none = { frames: [], retryOffset: first.offset < from ? second.offset : retry?.offset };
    if (first.offset < from || !isWorthwhile(0)) return none;
    if (!mayBeBatch(places, 0) && !(await this.#isBatchAt(first))) return none;
    const usefulBytes = wanted.decompresses
      ? Math.max(second.position - first.position, this.#storedSizeOf(bytesMax))
      : bytesMax;
    const fits = ({ offset, position }: Place) =>
      offset <= end && position - first.position <= Math.min(bytesMax, usefulBytes);
    const last = places.slice(0, endOfBatches(places, 0) + 1).findLast(fits) ?? first;
    const sizeBytes = last.position - first.position;
    if (sizeBytes === 0)
      return { frames: [], retryOffset: second.offset, isTooLarge: second.offset <= end };
    const buffer = wanted.givesBack === true ? this.#cache.takeBuffer(sizeBytes) : undefined;
    const bytes = buffer?.bytes ?? new Uint8Array(sizeBytes);
    await store.readInto(bytes, first.position);
    const frames = hasBatch(bytes, HEADER_BYTES)
      ? leadingBatchFrames(splitFrames(bytes, from)).filter(({ endOffset }) => endOffset <= end)
      : [];
    if (frames.length > 0) return { frames, giveBack: buffer && (() => buffer.release()) };
    buffer?.release();
    return none;
  }

  async #isBatchAt({ position }: Place): Promise<boolean> {
    const start = position + HEADER_BYTES;
    const data = await ifSound(this.#segment.store.readRange(start, start + KIND_BYTES));
    return data !== undefined && hasBatch(data);
  }

  readonly #decode = (frame: BatchFrame) => this.#cache.decode(this.#segment, frame);

  /** What records of that decoded size take in this segment on average. */
  #storedSizeOf(decodedBytes: number): number {
    const { batches, bytes } = this.#segment.written;
    return Math.ceil(decodedBytes * Math.min(1, bytes / (batches?.decodedBytes ?? bytes)));
  }

  get #endOffset(): number {
    return this.#segment.base + this.#segment.written.records;
  }

  /** After the loss of a checkpoint, the last frame may cover offsets that belong to the next segment. */
  #withinSegment(limits: FrameLimits): FrameLimits & { readonly end: Offset } {
    return {
      ...limits,
      end: toOffset(Math.min(limits.end ?? Number.POSITIVE_INFINITY, this.#endOffset)),
    };
  }
}

/** The index of the place at which the frame `first` and the batch frames that follow it end. */
function endOfBatches(places: readonly Place[], first: number): number {
  let end = first + 1;
  while (mayBeBatch(places, end)) end += 1;
  return end;
}
