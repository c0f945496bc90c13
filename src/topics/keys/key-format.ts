/*
 * A key file says which records of a range have which keys:
 *
 *     +-----------+-----------+-----+-------------------+--------+
 *     | section 0 | section 1 | ... | entry per section | footer |
 *     +-----------+-----------+-----+-------------------+--------+
 *
 *     section  128 blocks, or fewer in the last one; then the fence of each block; then the filter of each block
 *     block    [crc32 u32][used bytes u32] lists, by hash; zeros to 4096
 *     list     [hash, less that of the list before it in the block][offset - first + 1][difference]...[0 u8]
 *     fence    [hash u64][offset u64] at which the block begins
 *     filter   496 bytes: see `key-filter.ts`
 *     entry    [fence of the section's first block][crc32 of its fences u32][crc32 of its filters u32]
 *     footer   ["PLKY"][version u32 = 3][first][end][records][keys][append time of the last record: u64 each]
 *              [blocks u32][0 u32][crc32 of the entries u32][crc32 u32]
 *
 * The numbers of a list are varints. A long list continues in the next block, with its hash. The entries are the
 * *directory*. It is all that has to be in memory: 24 bytes for about 66,000 keys.
 *
 * A file may name records that are gone, and records of another key with the same hash. It never misses one.
 */

import { readU64, viewOf, writeU64 } from "../../base/bytes.ts";
import { crc32 } from "../../platform/crc32.ts";
import type { KeyHash } from "../key-hash.ts";
import { FILTER_BYTES } from "./key-filter.ts";

export const BLOCK_BYTES = 4096;

/** CRC and number of used bytes, u32 each. */
export const BLOCK_HEAD_BYTES = 8;

export const SECTION_BLOCKS = 128;
export const FENCE_BYTES = 16;
export const ENTRY_BYTES = FENCE_BYTES + 8;
export const FOOTER_BYTES = 64;

/** A block with its fence and its filter. A whole section is a multiple of 4096 bytes, so blocks are aligned to pages. */
export const STORED_BLOCK_BYTES = BLOCK_BYTES + FENCE_BYTES + FILTER_BYTES;

/** Key files have the highest bits of a hash only, which makes them a byte or two a key smaller. */
export const FILE_HASH_BITS = 42;

export function toFileHash({ high, low }: KeyHash): number {
  return high * 2 ** 21 + (low >>> 11);
}

const MAGIC = 0x594b4c50; // "PLKY"
const VERSION = 3;
const CRC_AT = FOOTER_BYTES - 4;

/** The records from `first` to `end`. */
export interface KeyRange {
  readonly first: number;
  readonly end: number;
  /** The append time of the last record that the range had, or 0 if it had none: see `last-record.ts`. */
  readonly lastTimeUs: number;
}

export interface KeyFooter extends KeyRange {
  /** Records with a key. */
  readonly records: number;
  /** Different hashes. */
  readonly keys: number;
  readonly blocks: number;
  readonly directoryCrc: number;
}

/** Thrown when a key file is not what was written. It is deleted, and made again. */
export class DamagedKeyFileError extends Error {
  override readonly name: string = "DamagedKeyFileError";
}

/** The file is intact, but an older or newer version has written it. */
export class ForeignKeyFileError extends DamagedKeyFileError {
  override readonly name = "ForeignKeyFileError";
}

export function encodeFooter(footer: KeyFooter): Uint8Array {
  const bytes = new Uint8Array(FOOTER_BYTES);
  const view = viewOf(bytes);
  view.setUint32(0, MAGIC, true);
  view.setUint32(4, VERSION, true);
  writeU64(view, 8, footer.first);
  writeU64(view, 16, footer.end);
  writeU64(view, 24, footer.records);
  writeU64(view, 32, footer.keys);
  writeU64(view, 40, footer.lastTimeUs);
  view.setUint32(48, footer.blocks, true);
  view.setUint32(56, footer.directoryCrc, true);
  view.setUint32(CRC_AT, crc32(bytes.subarray(0, CRC_AT)), true);
  return bytes;
}

/** @throws DamagedKeyFileError also for another version: a key file can always be made again */
export function decodeFooter(bytes: Uint8Array): KeyFooter {
  const view = viewOf(bytes);
  const isSound =
    bytes.length === FOOTER_BYTES &&
    view.getUint32(0, true) === MAGIC &&
    view.getUint32(CRC_AT, true) === crc32(bytes.subarray(0, CRC_AT));
  if (!isSound) throw new DamagedKeyFileError("its footer is invalid");
  const version = view.getUint32(4, true);
  if (version !== VERSION) throw new ForeignKeyFileError(`it has version ${version}`);
  return {
    first: readU64(view, 8),
    end: readU64(view, 16),
    records: readU64(view, 24),
    keys: readU64(view, 32),
    lastTimeUs: readU64(view, 40),
    blocks: view.getUint32(48, true),
    directoryCrc: view.getUint32(56, true),
  };
}

export function sealBlock(block: Uint8Array, usedBytes: number): void {
  const view = viewOf(block);
  view.setUint32(4, usedBytes, true);
  view.setUint32(0, crc32(block.subarray(4)), true);
}

/** @returns where the lists of the block end. @throws DamagedKeyFileError */
export function checkBlock(block: Uint8Array): number {
  const view = viewOf(block);
  const used = view.getUint32(4, true);
  if (view.getUint32(0, true) !== crc32(block.subarray(4)) || used > BLOCK_BYTES) {
    throw new DamagedKeyFileError("a block has a checksum mismatch");
  }
  return used;
}
