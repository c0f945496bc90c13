// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { concat } from "../base/bytes.ts";
import { elementAt } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import { KIB } from "../base/units.ts";
import type { EncodedBatch } from "../storage/frame.ts";
import type { ReadLimits, RecordRun } from "./topics.ts";

/** Memory that an entry takes beside its frames. */
const ENTRY_OVERHEAD_BYTES = 256;

/** Memory that a run takes for each record. */
const RUN_RECORD_BYTES = 2 * Uint32Array.BYTES_PER_ELEMENT + 2 * Float64Array.BYTES_PER_ELEMENT;

/** Smaller entries are returned several at a time, in a copy. */
const JOINED_BYTES_MAX = 32 * KIB;

/** So many records of one entry are returned without a copy to readers that ask for an entry. */
const ALONE_RECORDS_MIN = 8;

/** Offsets of one topic whose runs are kept: those at which readers are. */
const PLACES_MAX = 4;

/** The records of one applied entry, in the frames that are written to the topic's log. */
interface Entry {
  readonly batch: EncodedBatch;
  readonly appendTimeUs: number;
}

/** The run that readers at one offset got. */
interface Place {
  readonly run: RecordRun;
  /** Its memory in addition to that of the entries. */
  readonly bytes: number;
  /** The last part of it for readers with lower limits, so that they share it too. */
  cut: { readonly limits: ReadLimits; readonly run: RecordRun } | undefined;
}

/** The memory for the recent records of all topics. The topic with the oldest last append loses its records first. */
export class RecentRecordsMemory {
  readonly #bytesMax: number;
  /** In the order of their last append. */
  readonly #caches = new Set<RecentRecords>();
  bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Counts `bytes` more for that topic, and drops old records while the limit is exceeded. */
  took(recent: RecentRecords, bytes: number): void {
    this.bytes += bytes;
    this.#caches.delete(recent);
    this.#caches.add(recent);
    for (const oldest of this.#caches) {
      if (this.bytes <= this.#bytesMax) break;
      while (this.bytes > this.#bytesMax && oldest.dropOldest());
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
 * It keeps the same frames that are written to the log, so it costs only memory. They need no check. It holds
 * their pooled buffers, and detaches each one before a reader gets a view of it, because readers release nothing.
 */
export class RecentRecords {
  readonly #memory: RecentRecordsMemory;
  readonly #bytesMax: number;
  /** Oldest first. Those before `#head` were dropped. */
  #entries: Entry[] = [];
  #head = 0;
  #bytes = 0;
  /** By offset. */
  readonly #places = new Map<number, Place>();

  /** @param bytesMax of this topic; its last entry is kept whatever its size, if the memory has room */
  constructor(memory: RecentRecordsMemory, bytesMax: number) {
    this.#memory = memory;
    this.#bytesMax = bytesMax;
  }

  get isEmpty(): boolean {
    return this.#head === this.#entries.length;
  }

  has(offset: number): boolean {
    return this.#find(offset) >= 0;
  }

  /** The entry's frames must follow those of the last one. */
  add(batch: EncodedBatch, appendTimeUs: number): void {
    batch.buffer?.retain();
    this.#entries.push({ batch, appendTimeUs });
    const bytes = sizeOf(batch);
    this.#bytes += bytes;
    while (this.#bytes > this.#bytesMax && this.#entries.length - this.#head > 1) {
      this.dropOldest();
    }
    this.#memory.took(this, bytes);
  }

  /** @returns false when there is nothing to drop */
  dropOldest(): boolean {
    const oldest = this.#entries[this.#head];
    if (oldest === undefined) return false;
    this.#head += 1;
    this.#gaveBack(sizeOf(oldest.batch));
    const end = oldest.batch.firstOffset + oldest.batch.count;
    for (const offset of this.#places.keys()) if (offset < end) this.#forgetPlace(offset);
    oldest.batch.buffer?.release();
    if (this.#head * 2 >= this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
    return true;
  }

  /** Drops all entries with records below `offset`. */
  dropBefore(offset: number): void {
    while ((this.#entries[this.#head]?.batch.firstOffset ?? offset) < offset) this.dropOldest();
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
    const place = this.#placeAt(offset);
    if (place === undefined) return undefined;
    const { run, cut } = place;
    if (cut !== undefined && isSame(cut.limits, limits)) return cut.run;
    const fitting = cutRun(run, limits);
    if (fitting !== run) place.cut = { limits, run: fitting };
    return fitting;
  }

  /**
   * The records from `offset` on of the entry that has it, if they are so many that a copy together with those of the
   * next entries would cost more.
   */
  readEntry(offset: number): RecordRun | undefined {
    const entry = this.#entries[this.#find(offset)];
    if (entry === undefined) return undefined;
    const { firstOffset, count } = entry.batch;
    return firstOffset + count - offset < ALONE_RECORDS_MIN
      ? undefined
      : runOf([entry], forReaders(entry), offset);
  }

  /** The record at `offset`, if it is here. It does not affect what readers of the next records share. */
  readOne(offset: number): RecordRun | undefined {
    const entry = this.#entries[this.#find(offset)];
    if (entry === undefined) return undefined;
    const { ends, firstOffset, headBytes } = entry.batch;
    const place = offset - firstOffset;
    return {
      count: 1,
      bytes: forReaders(entry),
      starts: Uint32Array.of((place === 0 ? 0 : elementAt(ends, place - 1)) + headBytes),
      ends: Uint32Array.of(elementAt(ends, place)),
      offsets: Float64Array.of(offset),
      appendTimesUs: Float64Array.of(entry.appendTimeUs),
      resumeOffset: offset + 1,
    };
  }

  #placeAt(offset: number): Place | undefined {
    const known = this.#places.get(offset);
    if (known !== undefined && (known.run.resumeOffset === this.#end || isLarge(known.run))) {
      return known;
    }
    const first = this.#find(offset);
    if (first < 0) return undefined;
    const made = this.#makePlace(first, offset);
    this.#forgetPlace(offset);
    if (this.#places.size >= PLACES_MAX) {
      const [oldest] = this.#places.keys();
      if (oldest !== undefined) this.#forgetPlace(oldest);
    }
    this.#places.set(offset, made);
    this.#bytes += made.bytes;
    this.#memory.took(this, made.bytes);
    return made;
  }

  /** Offset after the last record. */
  get #end(): number {
    const last = this.#entries.at(-1);
    return last === undefined ? 0 : last.batch.firstOffset + last.batch.count;
  }

  /** Place in the list of the entry that holds `offset`, or -1. */
  #find(offset: number): number {
    const oldest = this.#entries[this.#head];
    if (oldest === undefined || offset < oldest.batch.firstOffset || offset >= this.#end) return -1;
    const entries = this.#entries;
    const isBefore = (at: number) => (entries[at]?.batch.firstOffset ?? 0) <= offset;
    return firstNotBefore(this.#head + 1, entries.length, isBefore) - 1;
  }

  /** A run from `offset` on, which is in entry `first`: of that one, or of several small ones. */
  #makePlace(first: number, offset: number): Place {
    const entries: Entry[] = [];
    let bytes = 0;
    for (let at = first; at < this.#entries.length; at += 1) {
      const entry = this.#entries[at];
      if (entry === undefined) break;
      bytes += entry.batch.bytes.length;
      if (entries.length > 0 && bytes > JOINED_BYTES_MAX) break;
      entries.push(entry);
    }
    const only = entries.length === 1 ? entries[0] : undefined;
    const joined = only ? forReaders(only) : concat(entries.map(({ batch }) => batch.bytes));
    const run = runOf(entries, joined, offset);
    const copiedBytes = only ? 0 : joined.length;
    return { run, bytes: copiedBytes + run.count * RUN_RECORD_BYTES, cut: undefined };
  }

  #forgetPlace(offset: number): void {
    this.#gaveBack(this.#places.get(offset)?.bytes ?? 0);
    this.#places.delete(offset);
  }

  #gaveBack(bytes: number): void {
    this.#bytes -= bytes;
    this.#memory.gaveBack(bytes);
  }
}

/** The frames of an entry, which stay valid from now on for as long as they are referenced. */
function forReaders({ batch }: Entry): Uint8Array {
  batch.buffer?.detach();
  return batch.bytes;
}

function sizeOf({ bytes, buffer, count }: EncodedBatch): number {
  const frameBytes = buffer?.capacity ?? bytes.length;
  return frameBytes + count * Uint32Array.BYTES_PER_ELEMENT + ENTRY_OVERHEAD_BYTES;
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

/** The records of `entries`, whose frames are `bytes`, from `offset` on. */
function runOf(entries: readonly Entry[], bytes: Uint8Array, offset: number): RecordRun {
  const last = entries.at(-1)?.batch;
  const resumeOffset = last === undefined ? offset : last.firstOffset + last.count;
  const count = resumeOffset - offset;
  const starts = new Uint32Array(count);
  const ends = new Uint32Array(count);
  const offsets = new Float64Array(count);
  const appendTimesUs = new Float64Array(count);
  let at = 0;
  let entryStart = 0;
  for (const { batch, appendTimeUs } of entries) {
    const skip = Math.max(0, offset - batch.firstOffset);
    let start = skip === 0 ? 0 : batch.ends[skip - 1]!;
    for (let record = skip; record < batch.count; record += 1) {
      const end = batch.ends[record]!;
      starts[at] = entryStart + start + batch.headBytes;
      ends[at] = entryStart + end;
      offsets[at] = batch.firstOffset + record;
      appendTimesUs[at] = appendTimeUs;
      at += 1;
      start = end;
    }
    entryStart += batch.bytes.length;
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
