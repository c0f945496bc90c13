// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * A sorted run is an immutable file that maps keys to lists of numbers, its *values*. Each value has a *mark* of one bit. The
 * owner of a run decides what keys, values and marks mean.
 *
 *     +-----------+-----------+-----+-----------+-------+--------+
 *     | section 0 | section 1 | ... | directory | label | footer |
 *     +-----------+-----------+-----+-----------+-------+--------+
 *
 *     section    up to 128 leaves; the fences, with a row for each leaf; the filter
 *     leaf       entries, by key; [position u16] of every 16th entry; [number of positions u16]
 *     entry      [bytes shared with the previous key][other bytes: size, bytes][bytes of the list] list
 *     list       [2 * (highest value - base) + mark], then [2 * difference + mark] for each lower value
 *     table      [rows u32] rows; their separators
 *     row        [end of its separator][lowest value - base][highest value - base][end of its leaves in the section]: u32 each
 *     directory  a table with a row for each section, which also has [bytes of the fences u32][bytes of the filter u32]
 *     footer     ["PLKY"][version u32 = 4][base][values][bytes of the sections: u64 each]
 *                [bytes of the directory u32][bytes of the label u32][crc32 of the label u32][zeros to 60][crc32 u32]
 *
 * The numbers of an entry are varints. Every 16th entry has its whole key, so a leaf can be bisected. A key with many values has
 * several entries, the lowest values first. A *separator* is above all earlier keys, unless it is a key whose entries continue, and
 * it is not above the keys of its row.
 *
 * Each leaf, table and filter ends with a CRC-32. Its seed covers the label and the position, so a piece of another file or place
 * is detected.
 */

import { readU32, readU64, viewOf, writeU32, writeU64 } from "../../base/bytes.ts";
import { KIB } from "../../base/units.ts";
import { crc32, crc32OfU64 } from "../../platform/crc32.ts";

export const KEY_BYTES_MAX = 512;

/** The values of a run are less than this above its base. */
export const VALUE_SPAN_MAX = 2 ** 31;

/** A leaf ends with the entry that reaches this size, so none is twice as large. */
export const LEAF_BYTES = 4 * KIB;
export const ENTRY_VALUES_MAX = 256;
export const RESTART_ENTRIES = 16;
export const SECTION_LEAVES = 128;
export const CRC_BYTES = 4;
export const FOOTER_BYTES = 64;

const MAGIC = 0x594b4c50; // "PLKY"
const VERSION = 4;

/** A run is not what was written, or cannot be read. */
export class DamagedRunError extends Error {
  override readonly name: string = "DamagedRunError";
}

/** The run is intact but of no use, for example because another version has written it. */
export class ObsoleteRunError extends DamagedRunError {
  override readonly name = "ObsoleteRunError";
}

/** The key `bytes[start, end)`, or all that begin with it. */
export class KeyRange {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly isPrefix: boolean;
  /** See {@link filterHash}. */
  readonly hash: number;

  constructor(bytes: Uint8Array, isPrefix = false, start = 0, end = bytes.length) {
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.isPrefix = isPrefix;
    this.hash = filterHash(bytes, start, end);
  }

  /** Negative if the key in [start, end) is below the range, positive if it is above, and otherwise 0. */
  locate(bytes: Uint8Array, start: number, end: number): number {
    const own = this.bytes;
    const shift = start - this.start;
    const last = Math.min(this.end, end - shift);
    for (let at = this.start; at < last; at += 1) {
      const difference = bytes[at + shift]! - own[at]!;
      if (difference !== 0) return difference;
    }
    return this.isPrefix && last === this.end ? 0 : end - shift - this.end;
  }
}

export interface RunFooter {
  readonly base: number;
  readonly valueCount: number;
  readonly sectionsBytes: number;
  readonly directoryBytes: number;
  readonly labelBytes: number;
  /** The CRC-32 of the label. */
  readonly stamp: number;
}

export function encodeFooter(footer: RunFooter): Uint8Array {
  const bytes = new Uint8Array(FOOTER_BYTES);
  writeU32(bytes, 0, MAGIC);
  writeU32(bytes, 4, VERSION);
  writeU64(viewOf(bytes), 8, footer.base);
  writeU64(viewOf(bytes), 16, footer.valueCount);
  writeU64(viewOf(bytes), 24, footer.sectionsBytes);
  writeU32(bytes, 32, footer.directoryBytes);
  writeU32(bytes, 36, footer.labelBytes);
  writeU32(bytes, 40, footer.stamp);
  writeU32(bytes, 60, crc32(bytes.subarray(0, 60)));
  return bytes;
}

/** @throws DamagedRunError */
export function decodeFooter(bytes: Uint8Array): RunFooter {
  if (readU32(bytes, 0) !== MAGIC || readU32(bytes, 60) !== crc32(bytes.subarray(0, 60)))
    throw new DamagedRunError("its footer is invalid");
  const version = readU32(bytes, 4);
  if (version !== VERSION) throw new ObsoleteRunError(`it has version ${version}`);
  return {
    base: readU64(viewOf(bytes), 8),
    valueCount: readU64(viewOf(bytes), 16),
    sectionsBytes: readU64(viewOf(bytes), 24),
    directoryBytes: readU32(bytes, 32),
    labelBytes: readU32(bytes, 36),
    stamp: readU32(bytes, 40),
  };
}

/** The checksum that the last four bytes of a leaf, table or filter must have. */
export function checksumOf(piece: Uint8Array, position: number, stamp: number): number {
  return crc32(piece.subarray(0, -CRC_BYTES), crc32OfU64(position, stamp));
}

/** The columns of a table. */
const SEPARATOR_END = 0;
export const LOWEST = 1;
export const HIGHEST = 2;
export const LEAVES_END = 3;
export const FENCES_BYTES = 4;
export const FILTER_BYTES = 5;
export const FENCE_COLUMNS = 4;
export const DIRECTORY_COLUMNS = 6;

/** The fences of a section, or the directory. */
export class Table {
  readonly rowCount: number;
  readonly bytes: Uint8Array;
  readonly #cells: Int32Array;
  readonly #columnCount: number;
  readonly #separatorsAt: number;

  /** @param bytes aligned to four bytes */
  constructor(bytes: Uint8Array, columnCount: number) {
    this.bytes = bytes;
    this.rowCount = readU32(bytes, 0);
    this.#cells = new Int32Array(bytes.buffer, bytes.byteOffset + 4, columnCount * this.rowCount);
    this.#columnCount = columnCount;
    this.#separatorsAt = 4 + 4 * columnCount * this.rowCount;
  }

  /** It is 0 above the first row. */
  cell(row: number, column: number): number {
    return row < 0 ? 0 : this.#cells[row * this.#columnCount + column]!;
  }

  /** The first row that may have keys of the range. */
  firstOf(range: KeyRange): number {
    return Math.max(0, this.#firstAbove(range, -1) - 1);
  }

  /** No row from this one on has keys of the range. If the run has a single key, the previous row has it. */
  endOf(range: KeyRange): number {
    return this.#firstAbove(range, 0);
  }

  /** As {@link endOf}. It is faster if `guess` is right, as the result for the previous one of keys in order often is. */
  endNear(range: KeyRange, guess: number): number {
    const isLate = guess > 0 && this.#locate(range, guess - 1) > 0;
    const isEarly = guess < this.rowCount && this.#locate(range, guess) <= 0;
    return isLate || isEarly ? this.endOf(range) : guess;
  }

  /** Whether a row has only one key, which continues in the next row. */
  isContinued(row: number): boolean {
    if (row + 1 >= this.rowCount) return false;
    const start = this.#endOf(row - 1);
    const middle = this.#endOf(row);
    const end = this.#endOf(row + 1);
    if (middle - start !== end - middle) return false;
    for (let at = start; at < middle; at += 1)
      if (this.bytes[at] !== this.bytes[at - start + middle]) return false;
    return true;
  }

  #endOf(row: number): number {
    return this.#separatorsAt + this.cell(row, SEPARATOR_END);
  }

  #locate(range: KeyRange, row: number): number {
    return range.locate(this.bytes, this.#endOf(row - 1), this.#endOf(row));
  }

  #firstAbove(range: KeyRange, place: number): number {
    let low = 0;
    let high = this.rowCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#locate(range, middle) > place) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/** A filter is a Bloom filter in which each key sets five bits of one block. About one test in 70 is a false positive. */
const FILTER_BLOCK_BYTES = 64;
const FILTER_KEY_BITS = 10;
const FILTER_PROBES = 5;

export function filterHash(key: Uint8Array, start: number, end: number): number {
  let hash = 0x2545f491;
  for (let at = start; at < end; at += 1) hash = Math.imul(hash ^ key[at]!, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

/** It has room for its checksum. */
export function encodeFilter(hashes: readonly number[]): Uint8Array {
  const blockCount = Math.ceil((hashes.length * FILTER_KEY_BITS) / (8 * FILTER_BLOCK_BYTES));
  const filter = new Uint8Array(blockCount * FILTER_BLOCK_BYTES + CRC_BYTES);
  for (let hash of hashes) {
    const blockAt = blockOf(filter, hash);
    for (let probe = 0; probe < FILTER_PROBES; probe += 1) {
      hash = Math.imul(hash, 0x9e3779b1);
      filter[blockAt + (hash >>> 26)]! |= 1 << ((hash >>> 23) & 7);
    }
  }
  return filter;
}

export function filterMayHave(filter: Uint8Array, keyHash: number): boolean {
  const blockAt = blockOf(filter, keyHash);
  for (let probe = 0, hash = keyHash; probe < FILTER_PROBES; probe += 1) {
    hash = Math.imul(hash, 0x9e3779b1);
    if ((filter[blockAt + (hash >>> 26)]! & (1 << ((hash >>> 23) & 7))) === 0) return false;
  }
  return true;
}

function blockOf(filter: Uint8Array, hash: number): number {
  return ((hash >>> 1) % (filter.length >>> 6)) << 6;
}
