/*
 * A key file says which records of a range have which keys:
 *
 *     +-----------+-----------+-----+-------------------+--------+
 *     | section 0 | section 1 | ... | entry per section | footer |
 *     +-----------+-----------+-----+-------------------+--------+
 *
 *     section  128 blocks, or fewer in the last one; then the fence of each block; then the filter of each block
 *     block    [crc32 u32][used bytes u32] lists, by hash; zeros to 4092; [place u32]
 *     list     [hash, less that of the list before it in the block][offset - first + 1][difference]...[0 u8]
 *     fence    [hash u64][offset u64] at which the block begins
 *     filter   496 bytes: see `key-filter.ts`
 *     entry    [fence of the section's first block][crc32 of its fences u32][crc32 of its filters u32]
 *     footer   ["PLKY"][version u32 = 3][first][end][records][keys][append time of the last record: u64 each]
 *              [blocks u32][stamp u32][crc32 of the entries u32][crc32 u32]
 *
 * The numbers of a list are varints. A long list continues in the next block, with its hash. The entries are the
 * *directory*. It is all that has to be in memory: 24 bytes for about 66,000 keys.
 *
 * The *stamp* identifies the topic and the range, and a block's *place* combines it with the block's number. Both are in bytes that
 * 0.19.0 fills with zeros and ignores, so each version reads the other's files.
 *
 * A file may name records that are gone, and records of another key with the same hash. It never misses one.
 */

import {
  encodeText,
  readU64,
  readVarint,
  type Varint,
  viewOf,
  writeU64,
} from "../../base/bytes.ts";
import { crc32, crc32OfU64 } from "../../platform/crc32.ts";
import type { KeyHash } from "../records/key-hash.ts";
import { FILTER_BYTES } from "./key-filter.ts";

export const BLOCK_BYTES = 4096;

/** CRC and number of used bytes, u32 each. */
export const BLOCK_HEAD_BYTES = 8;

/** Where a block has its place. The lists end before it. */
export const PLACE_AT = BLOCK_BYTES - 4;

/** The stamp of the files of 0.19.0, whose blocks have no place. */
export const NO_STAMP = 0;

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
  readonly stamp: number;
  readonly directoryCrc: number;
}

/** What a stamp has as the topic's ID. It differs between the indexes of a topic, so that none accepts a file of another. */
export function stampIdOf(topicId: number, variant: string): number {
  return variant === "" ? topicId : crc32OfU64(topicId, crc32(encodeText(variant)));
}

/** It is never {@link NO_STAMP}. */
export function stampOf(topicId: number, { first, end, lastTimeUs }: KeyRange): number {
  return [topicId, first, end, lastTimeUs].reduce((crc, one) => crc32OfU64(one, crc), 0) || 1;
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
  view.setUint32(52, footer.stamp, true);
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
    stamp: view.getUint32(52, true),
    directoryCrc: view.getUint32(56, true),
  };
}

/** Where a block belongs. */
interface BlockPlace {
  readonly stamp: number;
  readonly number: number;
}

export function sealBlock(block: Uint8Array, usedBytes: number, place: BlockPlace): void {
  const view = viewOf(block);
  view.setUint32(4, usedBytes, true);
  view.setUint32(PLACE_AT, crc32OfU64(place.number, place.stamp), true);
  view.setUint32(0, crc32(block.subarray(4)), true);
}

/** Where the lists of a verified block end. */
export function usedBytesOf(block: Uint8Array): number {
  return viewOf(block).getUint32(4, true);
}

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/**
 * Verifies a block, and that it belongs where it was read. In a file without a stamp, only its fence shows that.
 * @param fences those of its section
 * @throws DamagedKeyFileError
 */
export function checkBlock(
  block: Uint8Array,
  number: number,
  { first, stamp }: KeyFooter,
  fences: DataView,
): void {
  const view = viewOf(block);
  if (view.getUint32(0, true) !== crc32(block.subarray(4)) || usedBytesOf(block) > BLOCK_BYTES)
    throw new DamagedKeyFileError("a block has a checksum mismatch");
  const fenceAt = (number % SECTION_BLOCKS) * FENCE_BYTES;
  readVarint(block, BLOCK_HEAD_BYTES, varint);
  const hash = varint.value;
  readVarint(block, varint.next, varint);
  const isInPlace =
    hash === readU64(fences, fenceAt) &&
    first + varint.value - 1 === readU64(fences, fenceAt + 8) &&
    (stamp === NO_STAMP || view.getUint32(PLACE_AT, true) === crc32OfU64(number, stamp));
  if (!isInPlace) throw new DamagedKeyFileError(`block ${number} belongs to another place`);
}
