// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { ByteWriter, concat, writeU32 } from "../../base/bytes.ts";
import { assert } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import {
  CRC_BYTES,
  checksumOf,
  ENTRY_VALUES_MAX,
  encodeFilter,
  encodeFooter,
  filterHash,
  KEY_BYTES_MAX,
  LEAF_BYTES,
  RESTART_ENTRIES,
  SECTION_LEAVES,
  VALUE_SPAN_MAX,
} from "./run-format.ts";

/** Leaves are written into buffers of this size. */
const CHUNK_BYTES = 128 * KIB;

/** Collects the rows of a table. */
class TableWriter {
  rowCount = 0;
  /** Of all rows. */
  lowest = VALUE_SPAN_MAX - 1;
  highest = 0;
  firstSeparator: Uint8Array = new Uint8Array();
  readonly #rows = new ByteWriter();
  readonly #separators = new ByteWriter();

  add(separator: Uint8Array, lowest: number, highest: number, others: readonly number[]): void {
    if (this.rowCount === 0) this.firstSeparator = separator;
    this.rowCount += 1;
    this.lowest = Math.min(this.lowest, lowest);
    this.highest = Math.max(this.highest, highest);
    this.#rows.u32(this.#separators.raw(separator).size).u32(lowest).u32(highest);
    for (const cell of others) this.#rows.u32(cell);
  }

  /** It has room for its checksum. */
  finish(): Uint8Array {
    const head = new ByteWriter(4).u32(this.rowCount).bytes;
    return concat([head, this.#rows.bytes, this.#separators.bytes, new Uint8Array(CRC_BYTES)]);
  }
}

/** Encodes a sorted run from front to back. It keeps the directory and the tables of one section in memory. */
export class RunWriter {
  /** It is complete after {@link finish}, as is {@link lowest}. */
  valueCount = 0;
  readonly #base: number;
  readonly #label: Uint8Array;
  readonly #stamp: number;
  #parts: Uint8Array[] = [];
  /** The size of all finished pieces, and of the finished sections. */
  #position = 0;
  #sectionAt = 0;
  readonly #directory = new TableWriter();
  #fences = new TableWriter();
  #hashes: number[] = [];

  #chunk = new Uint8Array(CHUNK_BYTES);
  /** In the chunk: the end of what is in `#parts`, the start of the present leaf, and its end. */
  #takenAt = 0;
  #leafAt = 0;
  #at = 0;
  #entryCount = 0;
  #restarts: number[] = [];
  #separator = new Uint8Array();
  #lowest = VALUE_SPAN_MAX - 1;
  #highest = 0;

  readonly #key = new Uint8Array(KEY_BYTES_MAX);
  #keyBytes = 0;
  /** What the key shares with that of the last entry. */
  #sharedBytes = 0;
  /** The values of the next entry, as 2 * (value - base) + mark. */
  readonly #values = new Int32Array(ENTRY_VALUES_MAX);
  #pendingCount = 0;

  /** @param base no value is lower @param label what the owner wants to know about the run. It should differ between runs */
  constructor(base: number, label: Uint8Array) {
    this.#base = base;
    this.#label = label;
    this.#stamp = crc32(label);
  }

  /** See `SortedRun.lowest`. */
  get lowest(): number {
    return this.valueCount === 0 ? Number.POSITIVE_INFINITY : this.#base + this.#directory.lowest;
  }

  /** Whether {@link take} would return anything. */
  get hasParts(): boolean {
    return this.#parts.length > 0;
  }

  /**
   * Sets the key of the following values. It must not be below the previous one. A key without values is not written.
   * @returns false if it is the previous one
   */
  setKey(bytes: Uint8Array, start: number, end: number): boolean {
    const key = this.#key;
    const length = end - start;
    const common = Math.min(length, this.#keyBytes);
    let shared = 0;
    while (shared < common && key[shared] === bytes[start + shared]) shared += 1;
    if (shared === length && length === this.#keyBytes) return false;
    const isAbove = shared < common ? bytes[start + shared]! > key[shared]! : length > common;
    assert(isAbove && length <= KEY_BYTES_MAX, "A key of a run is out of order or too long");
    if (this.#pendingCount > 0) this.#writeEntry();
    for (let at = shared; at < length; at += 1) key[at] = bytes[start + at]!;
    this.#keyBytes = length;
    if (shared < this.#sharedBytes) this.#sharedBytes = shared;
    return true;
  }

  /** The values of a key must rise. */
  add(value: number, isMarked = false): void {
    const relative = value - this.#base;
    assert(relative >= 0 && relative < VALUE_SPAN_MAX, "A value does not fit into its run");
    if (this.#pendingCount === ENTRY_VALUES_MAX) this.#writeEntry();
    this.#values[this.#pendingCount] = (relative << 1) | (isMarked ? 1 : 0);
    this.#pendingCount += 1;
  }

  /** The next bytes of the file. */
  take(): Uint8Array[] {
    return this.#parts.splice(0);
  }

  /** The last bytes of the file. */
  finish(): Uint8Array[] {
    if (this.#pendingCount > 0) this.#writeEntry();
    if (this.#entryCount > 0) this.#endLeaf();
    if (this.#fences.rowCount > 0) this.#endSection();
    const directory = this.#seal(this.#directory.finish());
    const footer = encodeFooter({
      base: this.#base,
      valueCount: this.valueCount,
      sectionsBytes: this.#sectionAt,
      directoryBytes: directory.length,
      labelBytes: this.#label.length,
      stamp: this.#stamp,
    });
    return [...this.take(), directory, this.#label, footer];
  }

  #writeEntry(): void {
    const chunk = this.#chunk;
    const key = this.#key;
    const values = this.#values;
    const keyBytes = this.#keyBytes;
    const count = this.#pendingCount;
    let at = this.#at;
    let shared = this.#sharedBytes;
    if (this.#entryCount === 0) this.#separator = key.slice(0, Math.min(keyBytes, shared + 1));
    if (this.#entryCount % RESTART_ENTRIES === 0) {
      this.#restarts.push(at - this.#leafAt);
      shared = 0;
    }
    at = putVarint(chunk, putVarint(chunk, at, shared), keyBytes - shared);
    for (let from = shared; from < keyBytes; from += 1, at += 1) chunk[at] = key[from]!;
    // The size of most lists takes one byte.
    const listAt = at + 1;
    let end = putVarint(chunk, listAt, values[count - 1]!);
    for (let number = count - 2; number >= 0; number -= 1) {
      const difference = (values[number + 1]! >>> 1) - (values[number]! >>> 1);
      end = putVarint(chunk, end, (difference << 1) | (values[number]! & 1));
    }
    const listBytes = end - listAt;
    if (listBytes >= 128) chunk.copyWithin(listAt + 1, listAt, end);
    this.#at = putVarint(chunk, at, listBytes) + listBytes;
    this.#lowest = Math.min(this.#lowest, values[0]! >>> 1);
    this.#highest = Math.max(this.#highest, values[count - 1]! >>> 1);
    this.#hashes.push(filterHash(key, 0, keyBytes));
    this.valueCount += count;
    this.#entryCount += 1;
    this.#pendingCount = 0;
    this.#sharedBytes = keyBytes;
    if (this.#at - this.#leafAt >= LEAF_BYTES) this.#endLeaf();
  }

  #endLeaf(): void {
    const chunk = this.#chunk;
    let at = this.#at;
    for (const number of [...this.#restarts, this.#restarts.length]) {
      chunk[at] = number;
      chunk[at + 1] = number >>> 8;
      at += 2;
    }
    this.#seal(chunk.subarray(this.#leafAt, at + CRC_BYTES));
    const leavesEnd = this.#position - this.#sectionAt;
    this.#fences.add(this.#separator, this.#lowest, this.#highest, [leavesEnd]);
    this.#at = this.#leafAt = at + CRC_BYTES;
    [this.#entryCount, this.#restarts, this.#lowest, this.#highest] = [
      0,
      [],
      VALUE_SPAN_MAX - 1,
      0,
    ];
    if (this.#fences.rowCount === SECTION_LEAVES) this.#endSection();
    if (this.#at + 2 * LEAF_BYTES <= CHUNK_BYTES) return;
    this.#takeLeaves();
    this.#chunk = new Uint8Array(CHUNK_BYTES);
    this.#takenAt = this.#leafAt = this.#at = 0;
  }

  #takeLeaves(): void {
    if (this.#at > this.#takenAt) this.#parts.push(this.#chunk.subarray(this.#takenAt, this.#at));
    this.#takenAt = this.#at;
  }

  #endSection(): void {
    const { firstSeparator, lowest, highest } = this.#fences;
    const leavesEnd = this.#position - this.#sectionAt;
    const fences = this.#seal(this.#fences.finish());
    const filter = this.#seal(encodeFilter(this.#hashes));
    this.#takeLeaves();
    this.#parts.push(fences, filter);
    this.#directory.add(firstSeparator, lowest, highest, [leavesEnd, fences.length, filter.length]);
    [this.#fences, this.#hashes, this.#sectionAt] = [new TableWriter(), [], this.#position];
  }

  /** Writes the checksum of the next piece of the file. */
  #seal(piece: Uint8Array): Uint8Array {
    writeU32(piece, piece.length - CRC_BYTES, checksumOf(piece, this.#position, this.#stamp));
    this.#position += piece.length;
    return piece;
  }
}

/** As `writeVarint`, for the 32 bits of an integer with or without a sign. */
function putVarint(target: Uint8Array, start: number, bits: number): number {
  let at = start;
  let rest = bits;
  for (; (rest & ~127) !== 0; rest >>>= 7, at += 1) target[at] = rest | 128;
  target[at] = rest;
  return at + 1;
}
