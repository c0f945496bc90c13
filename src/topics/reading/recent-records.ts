// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { elementAt } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB } from "../../base/units.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { EncodedBatch } from "../../storage/frame.ts";
import type { RunBuilder } from "../../storage/run-builder.ts";
import type { ReadLimits, RecordRun } from "../records/reads.ts";
import {
  EntryBlock,
  frameStartOf,
  PACKED_BLOCK_BYTES_MAX,
  PackedBlock,
  type RecentBlock,
} from "./recent-blocks.ts";

/** A packed block takes at most this part of a topic's memory, and a packed entry this part of the largest block. */
const PACKED_PART_MAX = 1 / 4;

/** Memory that a run takes for each record. */
const RUN_RECORD_BYTES = 2 * Uint32Array.BYTES_PER_ELEMENT + 2 * Float64Array.BYTES_PER_ELEMENT;

/** Smaller blocks are returned several at a time, in a copy. */
const JOINED_BYTES_MAX = 32 * KIB;

/** So many records of one block are returned without a copy to readers that ask for a block. */
const ALONE_RECORDS_MIN = 8;

/** Offsets of one topic whose runs are kept: those at which readers are. */
const PLACES_MAX = 4;

/** The run that readers at one offset got. */
interface Place {
  readonly offset: number;
  readonly run: RecordRun;
  /** Its memory in addition to that of the blocks. */
  readonly bytes: number;
  /** The last part of it for readers with lower limits, so that they share it too. */
  cut: { readonly limits: ReadLimits; readonly run: RecordRun } | undefined;
}

/** The memory for the recent records of all topics. The topic with the oldest last append loses its records first. */
export class RecentRecordsMemory {
  readonly bytesMax: number;
  /** In the order of their last append. */
  readonly #caches = new Set<RecentRecords>();
  bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Counts `bytes` more for that topic, and drops old records while the limit is exceeded. */
  took(recent: RecentRecords, bytes: number): void {
    this.bytes += bytes;
    this.#caches.delete(recent);
    this.#caches.add(recent);
    for (const oldest of this.#caches) {
      if (this.bytes <= this.bytesMax) break;
      while (this.bytes > this.bytesMax && oldest.dropOldest());
      if (oldest.isEmpty) this.#caches.delete(oldest);
    }
  }

  gaveBack(bytes: number): void {
    this.bytes -= bytes;
  }

  forget(recent: RecentRecords): void {
    this.#caches.delete(recent);
  }
}

/**
 * The last entries of one topic in memory, for readers at its end: they need no disk.
 *
 * It keeps the same frames that are written to the log, so they need no check. A large entry is a block of its own.
 * Small ones are packed, so that the number of objects depends on the memory and the topics, and not on the entries.
 */
export class RecentRecords {
  readonly #memory: RecentRecordsMemory;
  readonly #bytesMax: number;
  readonly #packedBytesMax: number;
  /** Oldest first. */
  readonly #blocks: RecentBlock[] = [];
  #bytes = 0;
  /** Oldest first. A `Map` would keep the runs of earlier reads in memory: see `IndexedSet`. */
  #places: Place[] = [];

  /** @param bytesMax of this topic; its last entry is kept whatever its size, if the memory has room */
  constructor(memory: RecentRecordsMemory, bytesMax: number) {
    this.#memory = memory;
    this.#bytesMax = bytesMax;
    const partBytes = Math.floor(PACKED_PART_MAX * Math.min(bytesMax, memory.bytesMax));
    this.#packedBytesMax = Math.min(PACKED_BLOCK_BYTES_MAX, partBytes);
  }

  get isEmpty(): boolean {
    return this.#blocks.length === 0;
  }

  has(offset: number): boolean {
    return this.#find(offset) >= 0;
  }

  /** The entry's frames must follow those of the last one. */
  add(batch: EncodedBatch, appendTimeUs: number): void {
    // A small run no longer reaches to the end, so the next reader at its offset gets a new one.
    if (this.#places.length > 0) this.#keepPlaces(({ run }) => isLarge(run));
    const bytes = this.#store(batch, appendTimeUs);
    this.#bytes += bytes;
    while (this.#bytes > this.#bytesMax && this.#blocks.length > 1) this.dropOldest();
    this.#memory.took(this, bytes);
  }

  /** @returns the memory of a new block, or 0 if the last one had room */
  #store(batch: EncodedBatch, appendTimeUs: number): number {
    const last = this.#blocks.at(-1);
    if (last instanceof PackedBlock && last.hasRoomFor(batch)) {
      last.add(batch, appendTimeUs);
      return 0;
    }
    const size = PackedBlock.sizeOf(batch);
    const isSmall = size <= PACKED_PART_MAX * this.#packedBytesMax;
    if (!isSmall) return this.#push(new EntryBlock(batch, appendTimeUs));
    // Blocks double while small entries follow each other, so a topic with few of them takes little memory.
    const doubled = last instanceof PackedBlock ? 2 * Math.max(last.bytes.length, size) : size;
    const block = new PackedBlock(batch.firstOffset, Math.min(doubled, this.#packedBytesMax));
    block.add(batch, appendTimeUs);
    return this.#push(block);
  }

  #push(block: RecentBlock): number {
    this.#blocks.push(block);
    return block.memoryBytes;
  }

  /** @returns false when there is nothing to drop */
  dropOldest(): boolean {
    const oldest = this.#blocks.shift();
    if (oldest === undefined) return false;
    this.#gaveBack(oldest.memoryBytes);
    const end = endOf(oldest);
    if (this.#places.length > 0) this.#keepPlaces(({ offset }) => offset >= end);
    oldest.release();
    return true;
  }

  /** Drops all blocks with records below `offset`. */
  dropBefore(offset: number): void {
    while ((this.#blocks[0]?.firstOffset ?? offset) < offset) this.dropOldest();
  }

  /** Drops everything. */
  clear(): void {
    while (this.dropOldest());
    this.#memory.forget(this);
  }

  /**
   * Records from `offset` on. Readers at the same offset get the same object, as long as it reaches to the end or is
   * large enough for a response of its own.
   *
   * @returns undefined when the record at `offset` is not here, or not wanted
   */
  read(offset: number, limits: ReadLimits): RecordRun | undefined {
    if (limits.endOffset !== undefined && limits.endOffset <= offset) return undefined;
    // A run to share would take as long to make as it has records, and would displace that of the tails.
    if (limits.recordsMax === 1) return this.readOne(offset);
    const place = this.#placeAt(offset);
    if (place === undefined) return undefined;
    const { run, cut } = place;
    if (cut !== undefined && isSame(cut.limits, limits)) return cut.run;
    const fitting = cutRun(run, limits);
    if (fitting !== run) place.cut = { limits, run: fitting };
    return fitting;
  }

  /**
   * The records from `offset` on of the block that has it, if they are so many that a copy together with those of the
   * next blocks would cost more.
   */
  readEntry(offset: number): RecordRun | undefined {
    const block = this.#blocks[this.#find(offset)];
    if (block === undefined || endOf(block) - offset < ALONE_RECORDS_MIN) return undefined;
    return runOf([block], offset);
  }

  /** The append time of the record at `offset`, if it is here. */
  appendTimeAt(offset: number): number | undefined {
    const block = this.#blocks[this.#find(offset)];
    return block?.appendTimeUsOf(offset - block.firstOffset);
  }

  /** The record at `offset`, if it is here. It does not affect what readers of the next records share. */
  readOne(offset: number): RecordRun | undefined {
    const block = this.#blocks[this.#find(offset)];
    if (block === undefined) return undefined;
    const index = offset - block.firstOffset;
    block.detach();
    return {
      count: 1,
      bytes: block.bytes,
      starts: Uint32Array.of(block.bodyStartOf(index)),
      ends: Uint32Array.of(block.endOf(index)),
      offsets: Float64Array.of(offset),
      appendTimesUs: Float64Array.of(block.appendTimeUsOf(index)),
      resumeOffset: offset + 1,
    };
  }

  /** Copies the record at `offset`. @returns false if it is not here, or does not fit */
  addTo(records: RunBuilder, offset: number): boolean {
    const block = this.#blocks[this.#find(offset)];
    if (block === undefined) return false;
    const index = offset - block.firstOffset;
    const [start, end] = [block.bodyStartOf(index), block.endOf(index)];
    return records.add(block.bytes, start, end, offset, block.appendTimeUsOf(index));
  }

  #placeAt(offset: number): Place | undefined {
    for (const known of this.#places) if (known.offset === offset) return known;
    const first = this.#find(offset);
    if (first < 0) return undefined;
    const made = this.#makePlace(first, offset);
    if (this.#places.length >= PLACES_MAX) this.#gaveBack(this.#places.shift()!.bytes);
    this.#places.push(made);
    this.#bytes += made.bytes;
    this.#memory.took(this, made.bytes);
    return made;
  }

  /** The index of the block that holds `offset`, or -1. */
  #find(offset: number): number {
    const blocks = this.#blocks;
    const last = blocks.at(-1);
    if (last === undefined || offset >= endOf(last)) return -1;
    if (offset >= last.firstOffset) return blocks.length - 1;
    return firstNotBefore(0, blocks.length, (at) => blocks[at]!.firstOffset <= offset) - 1;
  }

  /** A run from `offset` on, which is in block `first`: of that one, or of several small ones. */
  #makePlace(first: number, offset: number): Place {
    const blocks: RecentBlock[] = [];
    let bytes = 0;
    for (let at = first; at < this.#blocks.length; at += 1) {
      const block = this.#blocks[at]!;
      bytes += sizeFrom(block, offset);
      if (blocks.length > 0 && bytes > JOINED_BYTES_MAX) break;
      blocks.push(block);
    }
    const run = runOf(blocks, offset);
    const copiedBytes = blocks.length === 1 ? 0 : run.bytes.length;
    return { offset, run, bytes: copiedBytes + run.count * RUN_RECORD_BYTES, cut: undefined };
  }

  #keepPlaces(isKept: (place: Place) => boolean): void {
    const kept: Place[] = [];
    for (const place of this.#places)
      if (isKept(place)) kept.push(place);
      else this.#gaveBack(place.bytes);
    this.#places = kept;
  }

  #gaveBack(bytes: number): void {
    this.#bytes -= bytes;
    this.#memory.gaveBack(bytes);
  }
}

/** The offset after the last record of the block. */
function endOf({ firstOffset, count }: RecentBlock): number {
  return firstOffset + count;
}

/** The size of the block's frames from `offset` on. */
function sizeFrom(block: RecentBlock, offset: number): number {
  const skip = Math.max(0, offset - block.firstOffset);
  return frameStartOf(block, block.count) - frameStartOf(block, skip);
}

function isLarge({ count, starts, ends }: RecordRun): boolean {
  return (ends[count - 1] ?? 0) - (starts[0] ?? 0) >= JOINED_BYTES_MAX / 2;
}

function isSame(left: ReadLimits, right: ReadLimits): boolean {
  return (
    left.recordsMax === right.recordsMax &&
    left.bytesMax === right.bytesMax &&
    left.endOffset === right.endOffset
  );
}

/** The records of `blocks` from `offset` on, which is in the first one. Only several blocks are copied. */
function runOf(blocks: readonly RecentBlock[], offset: number): RecordRun {
  const last = elementAt(blocks, blocks.length - 1);
  const resumeOffset = endOf(last);
  const count = resumeOffset - offset;
  const isJoined = blocks.length > 1;
  if (!isJoined) last.detach();
  const bytes = isJoined
    ? new Uint8Array(blocks.reduce((sum, block) => sum + sizeFrom(block, offset), 0))
    : last.bytes;
  const starts = new Uint32Array(count);
  const ends = new Uint32Array(count);
  const offsets = new Float64Array(count);
  const appendTimesUs = new Float64Array(count);
  let at = 0;
  let copiedBytes = 0;
  for (const block of blocks) {
    const skip = Math.max(0, offset - block.firstOffset);
    let shift = 0;
    if (isJoined) {
      const [start, end] = [frameStartOf(block, skip), frameStartOf(block, block.count)];
      copyBytes(block.bytes, start, end, bytes, copiedBytes);
      shift = copiedBytes - start;
      copiedBytes += end - start;
    }
    for (let index = skip; index < block.count; index += 1) {
      starts[at] = shift + block.bodyStartOf(index);
      ends[at] = shift + block.endOf(index);
      offsets[at] = offset + at;
      appendTimesUs[at] = block.appendTimeUsOf(index);
      at += 1;
    }
  }
  return { count, bytes, starts, ends, offsets, appendTimesUs, resumeOffset };
}

/**
 * The part of `run` that fits `limits`: itself when all of it does, at least one record
 * if `limits.endOffset` is above that one. Bytes are counted
 * with what the log puts before each record.
 */
function cutRun(run: RecordRun, limits: ReadLimits): RecordRun {
  const { starts, ends, offsets } = run;
  const endOffset = limits.endOffset ?? Number.POSITIVE_INFINITY;
  let count = Math.min(run.count, limits.recordsMax);
  const bytesEnd = (starts[0] ?? 0) - gapOf(run) + limits.bytesMax;
  if (count > 1 && ends[count - 1]! > bytesEnd) {
    count = Math.max(
      1,
      firstNotBefore(0, count, (at) => ends[at]! <= bytesEnd),
    );
  }
  if (count > 0 && offsets[count - 1]! >= endOffset) {
    count = firstNotBefore(0, count, (at) => offsets[at]! < endOffset);
  }
  const isWhole = count === run.count && run.resumeOffset <= endOffset;
  if (isWhole) return run;
  const next = count < run.count ? offsets[count]! : run.resumeOffset;
  return { ...run, count, resumeOffset: Math.min(next, endOffset) };
}

/** The size of a frame's head, computed from the second record. */
function gapOf({ count, starts, ends }: RecordRun): number {
  return count < 2 ? 0 : starts[1]! - ends[0]!;
}
