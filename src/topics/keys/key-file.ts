// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  readU64,
  readVarint,
  VARINT_BYTES_MAX,
  type Varint,
  viewOf,
  writeU64,
  writeVarint,
} from "../../base/bytes.ts";
import { firstNotBefore } from "../../base/search.ts";
import { type Position, toPosition } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import type { KeyHash } from "../key-hash.ts";
import { KeyFilter } from "./key-filter.ts";

/**
 * A key file says which records of a range have which keys:
 *
 *     0               4096                n*4096
 *     +---------------+-------------+-----+------------------+-----------+-----------+
 *     | block 0       | block 1     | ... | fence per block  | filter    | footer    |
 *     | 4096          | 4096        |     | hash, offset u64 | u32 words | 64        |
 *     +---------------+-------------+-----+------------------+-----------+-----------+
 *
 *     block   [crc32 u32][used bytes u32] lists, by hash; zeros to 4096
 *     list    [hash, less that of the list before it in the block][offset - first + 1][difference]...[0 u8]
 *     footer  ["PLKY"][version u32 = 2][first][end][records][keys][append time of the last record: u64 each]
 *             [blocks u32][filter words u32][crc32 of fences and filter u32][crc32 u32]
 *
 * The numbers of a list are varints. A long list continues in the next block, with its hash.
 *
 * It may name records that are gone, and records of another key with the same hash. It never misses one.
 */
export const BLOCK_BYTES = 4096;

/** CRC and number of used bytes, u32 each. */
export const BLOCK_HEAD_BYTES = 8;

const FENCE_BYTES = 16;
const FOOTER_BYTES = 64;

/** The highest 42 bits of a hash. */
export function toFileHash({ high, low }: KeyHash): number {
  return high * 2 ** 21 + (low >>> 11);
}

const MAGIC = 0x594b4c50; // "PLKY"
const VERSION = 2;
const VERSION_WITHOUT_COPIES = 1;
const CRC_AT = FOOTER_BYTES - 4;

/** The records from `first` to `end`. */
export interface KeyRange {
  readonly first: number;
  readonly end: number;
  /**
   * Append time of the last record. If the log lost its end and other records were appended, the file would miss
   * them: then this differs.
   */
  readonly lastTimeUs: number;
  /** A version before 0.14.0 has indexed some of the records: see `indexed-hashes.ts`. */
  readonly lacksCopies?: boolean;
}

interface KeyFooter extends KeyRange {
  /** Records with a key. */
  readonly records: number;
  /** Different hashes. */
  readonly keys: number;
  readonly blocks: number;
  readonly filterWords: number;
  /** CRC of fences and filter. */
  readonly tablesCrc: number;
}

/** Thrown when a key file is not what was written. It is deleted, and made again when it is needed. */
export class DamagedKeyFileError extends Error {
  override readonly name = "DamagedKeyFileError";
}

function encodeFooter(footer: KeyFooter): Uint8Array {
  const bytes = new Uint8Array(FOOTER_BYTES);
  const view = viewOf(bytes);
  view.setUint32(0, MAGIC, true);
  view.setUint32(4, footer.lacksCopies ? VERSION_WITHOUT_COPIES : VERSION, true);
  writeU64(view, 8, footer.first);
  writeU64(view, 16, footer.end);
  writeU64(view, 24, footer.records);
  writeU64(view, 32, footer.keys);
  writeU64(view, 40, footer.lastTimeUs);
  view.setUint32(48, footer.blocks, true);
  view.setUint32(52, footer.filterWords, true);
  view.setUint32(56, footer.tablesCrc, true);
  view.setUint32(CRC_AT, crc32(bytes.subarray(0, CRC_AT)), true);
  return bytes;
}

/** @throws DamagedKeyFileError also for another version: a key file can always be made again */
function decodeFooter(bytes: Uint8Array): KeyFooter {
  const view = viewOf(bytes);
  const isSound =
    bytes.length === FOOTER_BYTES &&
    view.getUint32(0, true) === MAGIC &&
    [VERSION, VERSION_WITHOUT_COPIES].includes(view.getUint32(4, true)) &&
    view.getUint32(CRC_AT, true) === crc32(bytes.subarray(0, CRC_AT));
  if (!isSound) throw new DamagedKeyFileError("its footer is invalid");
  return {
    first: readU64(view, 8),
    end: readU64(view, 16),
    records: readU64(view, 24),
    keys: readU64(view, 32),
    lastTimeUs: readU64(view, 40),
    lacksCopies: view.getUint32(4, true) === VERSION_WITHOUT_COPIES,
    blocks: view.getUint32(48, true),
    filterWords: view.getUint32(52, true),
    tablesCrc: view.getUint32(56, true),
  };
}

function sealBlock(block: Uint8Array, usedBytes: number): void {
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

const CHUNK_BLOCKS = 64;
const CHUNK_BYTES = CHUNK_BLOCKS * BLOCK_BYTES;

/** Ends a list. No difference begins with this byte, since offsets rise. */
const LIST_END_BYTES = 1;
const NEW_LIST_BYTES_MAX = 2 * VARINT_BYTES_MAX + 2 * LIST_END_BYTES;

/** Encodes a key file from front to back. Hashes must rise, and the offsets of each hash, too. */
export class KeyFileWriter {
  readonly #range: KeyRange;
  readonly #filter: KeyFilter;
  readonly #fences: number[] = [];
  #parts: Uint8Array[] = [];
  #chunk = new Uint8Array(CHUNK_BYTES);
  /** Where the present block begins and ends in the chunk, and where the next byte goes. */
  #blockAt = -BLOCK_BYTES;
  #blockEnd = 0;
  #at = 0;
  #hash = -1;
  /** The hash of the last list in the block. The next one is written as the difference. */
  #blockHash = 0;
  #offset = 0;
  #records = 0;
  #keys = 0;

  /** @param keysMax most different hashes that there may be */
  constructor(range: KeyRange, keysMax: number) {
    this.#range = range;
    this.#filter = KeyFilter.for(keysMax);
  }

  add(hash: number, offset: number): void {
    this.#records += 1;
    const hasRoom = this.#at + VARINT_BYTES_MAX + LIST_END_BYTES <= this.#blockEnd;
    if (hash === this.#hash && hasRoom) {
      this.#at = writeVarint(this.#chunk, this.#at, offset - this.#offset);
    } else this.#beginList(hash, offset);
    this.#offset = offset;
  }

  /** The next bytes of the file, if there are many. */
  take(): readonly Uint8Array[] {
    const parts = this.#parts;
    if (parts.length > 0) this.#parts = [];
    return parts;
  }

  /** The last bytes of the file. */
  finish(): readonly Uint8Array[] {
    if (this.#blockEnd > 0) this.#endBlock();
    const { words } = this.#filter.folded(this.#keys);
    const tables = new Uint8Array(this.#fences.length * (FENCE_BYTES / 2) + words.byteLength);
    const view = viewOf(tables);
    let at = 0;
    for (const number of this.#fences) {
      writeU64(view, at, number);
      at += 8;
    }
    for (const word of words) {
      view.setInt32(at, word, true);
      at += 4;
    }
    const footer = encodeFooter({
      ...this.#range,
      records: this.#records,
      keys: this.#keys,
      blocks: this.#fences.length / 2,
      filterWords: words.length,
      tablesCrc: crc32(tables),
    });
    return [...this.take(), this.#chunk.subarray(0, this.#blockEnd), tables, footer];
  }

  #beginList(hash: number, offset: number): void {
    if (this.#at + NEW_LIST_BYTES_MAX > this.#blockEnd) this.#beginBlock(hash, offset);
    else this.#at += LIST_END_BYTES;
    if (hash !== this.#hash) {
      this.#keys += 1;
      this.#filter.add(hash);
    }
    this.#hash = hash;
    this.#at = writeVarint(this.#chunk, this.#at, hash - this.#blockHash);
    this.#at = writeVarint(this.#chunk, this.#at, offset - this.#range.first + 1);
    this.#blockHash = hash;
  }

  #beginBlock(hash: number, offset: number): void {
    if (this.#blockEnd > 0) this.#endBlock();
    this.#blockAt += BLOCK_BYTES;
    if (this.#blockAt === CHUNK_BYTES) {
      this.#parts.push(this.#chunk);
      this.#chunk = new Uint8Array(CHUNK_BYTES);
      this.#blockAt = 0;
    }
    this.#blockEnd = this.#blockAt + BLOCK_BYTES;
    this.#at = this.#blockAt + BLOCK_HEAD_BYTES;
    this.#blockHash = 0;
    this.#fences.push(hash, offset);
  }

  #endBlock(): void {
    this.#at += LIST_END_BYTES;
    sealBlock(this.#chunk.subarray(this.#blockAt, this.#blockEnd), this.#at - this.#blockAt);
  }
}

/** What a key file is read from: a file on disk, or {@link bytesInMemory}. */
interface KeyBytes {
  size(): Promise<number>;
  read(target: Uint8Array, at: Position): Promise<number>;
  close(): Promise<void>;
}

/** A key file that could not be written to the disk. */
export function bytesInMemory(bytes: Uint8Array): KeyBytes {
  return {
    size: async () => bytes.length,
    read: async (target, at) => {
      const part = bytes.subarray(at, at + target.length);
      target.set(part);
      return part.length;
    },
    close: async () => {},
  };
}

/** Which records are wanted: at most `max` of those from `from` to `before`. */
export interface KeyQuery {
  readonly from: number;
  readonly before: number;
  readonly max: number;
  readonly newestFirst: boolean;
}

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/** An open key file. Its fences and its filter are in memory. A look-up reads one block, or none. */
export class KeyFile {
  readonly footer: KeyFooter;
  readonly #bytes: KeyBytes;
  readonly #filter: KeyFilter;
  /** Hash and offset at which each block begins. */
  readonly #hashes: Float64Array;
  readonly #offsets: Float64Array;
  #readerCount = 0;
  #isClosed = false;

  private constructor(bytes: KeyBytes, footer: KeyFooter, tables: Uint8Array) {
    this.#bytes = bytes;
    this.footer = footer;
    const view = viewOf(tables);
    this.#hashes = new Float64Array(footer.blocks);
    this.#offsets = new Float64Array(footer.blocks);
    for (let block = 0; block < footer.blocks; block += 1) {
      this.#hashes[block] = readU64(view, block * FENCE_BYTES);
      this.#offsets[block] = readU64(view, block * FENCE_BYTES + 8);
    }
    const filterAt = footer.blocks * FENCE_BYTES;
    const words = new Int32Array(footer.filterWords);
    for (let word = 0; word < words.length; word += 1) {
      words[word] = view.getInt32(filterAt + 4 * word, true);
    }
    this.#filter = new KeyFilter(words);
  }

  /** @throws DamagedKeyFileError; the platform's errors. `bytes` is closed then */
  static async open(bytes: KeyBytes): Promise<KeyFile> {
    try {
      const size = await bytes.size();
      if (size < FOOTER_BYTES) throw new DamagedKeyFileError("it is too short");
      const footer = decodeFooter(await readAt(bytes, size - FOOTER_BYTES, FOOTER_BYTES));
      const tablesAt = footer.blocks * BLOCK_BYTES;
      const tablesBytes = footer.blocks * FENCE_BYTES + footer.filterWords * 4;
      if (size !== tablesAt + tablesBytes + FOOTER_BYTES) {
        throw new DamagedKeyFileError("its size does not match its footer");
      }
      const tables = await readAt(bytes, tablesAt, tablesBytes);
      if (crc32(tables) !== footer.tablesCrc) {
        throw new DamagedKeyFileError("its tables have a checksum mismatch");
      }
      return new KeyFile(bytes, footer, tables);
    } catch (error) {
      await bytes.close();
      throw error;
    }
  }

  /** Bytes in memory. */
  get memoryBytes(): number {
    return this.#hashes.byteLength * 2 + this.#filter.words.byteLength;
  }

  /** Offsets of records whose key has this hash, in the order wanted. @throws DamagedKeyFileError */
  async find(hash: number, query: KeyQuery): Promise<number[]> {
    const { from, before, max, newestFirst } = query;
    const found: number[] = [];
    if (!this.#filter.mayHave(hash)) return found;
    let block = this.#blockOf(hash, newestFirst ? before - 1 : from);
    for (; block >= 0 && block < this.footer.blocks; block += newestFirst ? -1 : 1) {
      const blockHash = this.#hashes[block]!;
      if (blockHash > hash) break;
      const offsets = await this.#offsetsIn(block, hash);
      if (newestFirst) offsets.reverse();
      for (const offset of offsets) {
        if (found.length === max || (newestFirst ? offset < from : offset >= before)) return found;
        if (offset >= from && offset < before) found.push(offset);
      }
      if (newestFirst && blockHash < hash) break;
    }
    return found;
  }

  /** Fills `target` with blocks from number `block` on. */
  async readBlocks(target: Uint8Array, block: number): Promise<void> {
    await fill(this.#bytes, target, block * BLOCK_BYTES);
  }

  /** Reads all of it. @throws DamagedKeyFileError */
  async check(): Promise<void> {
    const bytes = new Uint8Array(BLOCK_BYTES);
    for (let block = 0; block < this.footer.blocks; block += 1) {
      await this.readBlocks(bytes, block);
      checkBlock(bytes);
    }
  }

  /** Keeps the file open until {@link release}. @returns false when it has been closed */
  use(): boolean {
    if (this.#isClosed) return false;
    this.#readerCount += 1;
    return true;
  }

  async release(): Promise<void> {
    this.#readerCount -= 1;
    if (this.#isClosed && this.#readerCount === 0) await this.#bytes.close();
  }

  /** Closes the file when its last reader has finished. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#readerCount === 0) await this.#bytes.close();
  }

  /** The last block that begins at or before this hash and offset. */
  #blockOf(hash: number, offset: number): number {
    const isBefore = (at: number) => {
      const start = this.#hashes[at]!;
      return start < hash || (start === hash && this.#offsets[at]! <= offset);
    };
    return firstNotBefore(1, this.footer.blocks, isBefore) - 1;
  }

  async #offsetsIn(block: number, hash: number): Promise<number[]> {
    const bytes = await readAt(this.#bytes, block * BLOCK_BYTES, BLOCK_BYTES);
    return offsetsOf(hash, bytes, this.footer.first);
  }
}

async function readAt(bytes: KeyBytes, at: number, count: number): Promise<Uint8Array> {
  const target = new Uint8Array(count);
  await fill(bytes, target, at);
  return target;
}

async function fill(bytes: KeyBytes, target: Uint8Array, at: number): Promise<void> {
  const read = await bytes.read(target, toPosition(at));
  if (read !== target.length) throw new DamagedKeyFileError("a part of it cannot be read");
}

function offsetsOf(hash: number, block: Uint8Array, first: number): number[] {
  const end = checkBlock(block);
  const offsets: number[] = [];
  let at = BLOCK_HEAD_BYTES;
  let listHash = 0;
  while (at < end) {
    readVarint(block, at, varint);
    if (varint.next < 0) throw new DamagedKeyFileError("an offset list is truncated");
    listHash += varint.value;
    at = varint.next;
    if (listHash > hash) break;
    if (listHash < hash) {
      while (at < end && block[at] !== 0) at += 1; // only the end of a list is 0
      at += 1;
      continue;
    }
    let offset = first - 1;
    while (block[at] !== 0) {
      readVarint(block, at, varint);
      if (varint.next < 0) throw new DamagedKeyFileError("an offset list is truncated");
      offset += varint.value;
      offsets.push(offset);
      at = varint.next;
    }
    break;
  }
  return offsets;
}
