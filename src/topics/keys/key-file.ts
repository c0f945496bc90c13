import { readU64, readVarint, type Varint, viewOf } from "../../base/bytes.ts";
import { platformCode } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { type Position, toPosition } from "../../base/units.ts";
import { crc32 } from "../../platform/crc32.ts";
import { CachedBlocks } from "../../storage/block-cache.ts";
import { FILTER_BYTES, filterMayHave } from "./key-filter.ts";
import {
  BLOCK_BYTES,
  BLOCK_HEAD_BYTES,
  checkBlock,
  DamagedKeyFileError,
  decodeFooter,
  ENTRY_BYTES,
  FENCE_BYTES,
  FOOTER_BYTES,
  type KeyFooter,
  NO_STAMP,
  SECTION_BLOCKS,
  STORED_BLOCK_BYTES,
  stampOf,
  usedBytesOf,
} from "./key-format.ts";
import type { Evictable, KeyMemory } from "./memory.ts";

/** What a table in memory counts in addition to its bytes. */
const TABLE_OVERHEAD_BYTES = 512;

/** A file whose filters together exceed this part of the memory is searched without them: they would only displace others. */
const FILTERS_PART_MAX = 1 / 4;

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

/** Buffers for the blocks that look-ups read. New ones would be most of their garbage. */
const freeBlocks: Uint8Array[] = [];
const FREE_BLOCKS_MAX = 64;

/** The offsets of a hot key are cached before its block, which is ten times as large. */
const MISSES_PER_LIST = 2;
const MISSES_PER_BLOCK = 4;

/** The memory of a number in an array that has grown. */
const CACHED_NUMBER_BYTES = 16;

/** A section remembers so many hot hashes that the file lacks, which take as much memory as its fences. */
const ABSENT_HASHES_MAX = 128;

/** The tables of one section that are in memory. */
interface Section extends Evictable {
  readonly fences: DataView;
  filters: DataView | undefined;
  /** Hashes that were searched repeatedly and are not in the file. A hot key is absent from most files. */
  readonly absent: number[];
  /** Blocks that were read without finding the hash. */
  missCount: number;
}

/**
 * An open key file, of which only the directory is always in memory. A look-up reads the fences of one section, unless
 * they are cached, and one block. The filters of a section save that block for most absent keys. They are read when the blocks
 * that they would have saved are as large as they are, so they at most double what look-ups read.
 */
export class KeyFile {
  readonly footer: KeyFooter;
  readonly #bytes: KeyBytes;
  readonly #memory: KeyMemory;
  readonly #directory: DataView;
  readonly #sections = new Map<number, Section>();
  /** The used parts of verified blocks. */
  readonly #hotBlocks: CachedBlocks<Uint8Array>;
  /** By hash, the offsets that one block has for it. */
  readonly #hotLists: CachedBlocks<{ readonly block: number; readonly offsets: readonly number[] }>;
  #readerCount = 0;
  #isClosed = false;

  private constructor(bytes: KeyBytes, memory: KeyMemory, footer: KeyFooter, directory: DataView) {
    this.#bytes = bytes;
    this.#memory = memory;
    this.#hotBlocks = new CachedBlocks(memory.blocks, MISSES_PER_BLOCK);
    this.#hotLists = new CachedBlocks(memory.blocks, MISSES_PER_LIST);
    this.footer = footer;
    this.#directory = directory;
  }

  /**
   * @param memory caches the tables of sections
   * @throws DamagedKeyFileError; the platform's errors. `bytes` is closed then
   */
  static async open(bytes: KeyBytes, topicId: number, memory: KeyMemory): Promise<KeyFile> {
    try {
      const size = await bytes.size();
      if (size < FOOTER_BYTES) throw new DamagedKeyFileError("it is too short");
      const footer = decodeFooter(await readAt(bytes, size - FOOTER_BYTES, FOOTER_BYTES));
      if (footer.stamp !== NO_STAMP && footer.stamp !== stampOf(topicId, footer))
        throw new DamagedKeyFileError("it belongs to another topic");
      const directoryAt = footer.blocks * STORED_BLOCK_BYTES;
      const directoryBytes = Math.ceil(footer.blocks / SECTION_BLOCKS) * ENTRY_BYTES;
      if (size !== directoryAt + directoryBytes + FOOTER_BYTES) {
        throw new DamagedKeyFileError("its size does not match its footer");
      }
      const directory = await readTable(bytes, directoryAt, directoryBytes, footer.directoryCrc);
      return new KeyFile(bytes, memory, footer, directory);
    } catch (error) {
      await bytes.close();
      throw error;
    }
  }

  /** Bytes in memory, without the sections. */
  get memoryBytes(): number {
    return this.#directory.byteLength + TABLE_OVERHEAD_BYTES;
  }

  /** Offsets of records whose key has this hash, in the order wanted. @throws DamagedKeyFileError */
  async find(hash: number, query: KeyQuery): Promise<number[]> {
    const { from, before, max, newestFirst } = query;
    const { blocks } = this.footer;
    const found: number[] = [];
    const start = newestFirst ? before - 1 : from;
    let number = lastUpTo(this.#directory, ENTRY_BYTES, hash, start);
    if (blocks === 0) return found;
    let section = this.#cached(number) ?? (await this.#load(number));
    let block = number * SECTION_BLOCKS + lastUpTo(section.fences, FENCE_BYTES, hash, start);
    for (; block >= 0 && block < blocks; block += newestFirst ? -1 : 1) {
      if (number !== Math.floor(block / SECTION_BLOCKS)) {
        number = Math.floor(block / SECTION_BLOCKS);
        section = this.#cached(number) ?? (await this.#load(number));
      }
      const place = block % SECTION_BLOCKS;
      const blockHash = readU64(section.fences, place * FENCE_BYTES);
      if (blockHash > hash) break;
      if (mayHave(section, place, hash)) {
        const list = this.#hotLists.use(hash);
        const offsets =
          list?.block === block ? list.offsets : await this.#searchBlock(hash, block, section);
        if (offsets.length === 0) await this.#missed(number, section);
        for (const offset of newestFirst ? offsets.toReversed() : offsets) {
          if (newestFirst ? offset < from : offset >= before) return found;
          if (offset >= from && offset < before && found.push(offset) === max) return found;
        }
      }
      if (newestFirst && blockHash < hash) break;
    }
    return found;
  }

  async #searchBlock(hash: number, block: number, section: Section): Promise<readonly number[]> {
    const hot = this.#hotBlocks.use(block);
    if (hot !== undefined) return offsetsOf(hash, hot, this.footer.first);
    const keep = this.#isClosed ? undefined : this.#hotLists.noteMiss(hash);
    const offsets = await this.#readOffsets(hash, block, section);
    if (keep === undefined) return offsets;
    const bytes = offsets.length * CACHED_NUMBER_BYTES;
    if (bytes === 0) this.#noteAbsent(hash, block, section);
    else if (bytes < BLOCK_BYTES) keep({ block, offsets }, bytes);
    return offsets;
  }

  /** `block` lacks the hash. So does the whole file, if no later block can begin with it. */
  #noteAbsent(hash: number, block: number, { fences, absent }: Section): void {
    const { end } = this.footer;
    const number = lastUpTo(this.#directory, ENTRY_BYTES, hash, end);
    const isLast = block === number * SECTION_BLOCKS + lastUpTo(fences, FENCE_BYTES, hash, end);
    if (!isLast || absent.includes(hash)) return;
    absent[absent.length < ABSENT_HASHES_MAX ? absent.length : hash % ABSENT_HASHES_MAX] = hash;
    this.#cached(number);
  }

  async #readOffsets(hash: number, block: number, { fences }: Section): Promise<number[]> {
    const keep = this.#isClosed ? undefined : this.#hotBlocks.noteMiss(block);
    const bytes = freeBlocks.pop() ?? new Uint8Array(BLOCK_BYTES);
    await fill(this.#bytes, bytes, positionOf(block));
    checkBlock(bytes, block, this.footer, fences);
    const used = bytes.subarray(0, usedBytesOf(bytes));
    const offsets = offsetsOf(hash, used, this.footer.first);
    keep?.(used.slice(), used.length);
    if (freeBlocks.length < FREE_BLOCKS_MAX) freeBlocks.push(bytes);
    return offsets;
  }

  /** @returns true if the tables in memory show that no record has this hash */
  tryRuleOut(hash: number): boolean {
    const { end } = this.footer;
    const section = this.#cached(lastUpTo(this.#directory, ENTRY_BYTES, hash, end));
    if (section === undefined) return false;
    return !mayHave(section, lastUpTo(section.fences, FENCE_BYTES, hash, end), hash);
  }

  /** Fills `target` with verified blocks from number `block` on. They must be in one section. @throws DamagedKeyFileError */
  async readBlocks(target: Uint8Array, block: number): Promise<void> {
    await fill(this.#bytes, target, positionOf(block));
    const fences = await this.#readFences(Math.floor(block / SECTION_BLOCKS));
    for (let at = 0; at < target.length; at += BLOCK_BYTES) {
      const number = block + at / BLOCK_BYTES;
      checkBlock(target.subarray(at, at + BLOCK_BYTES), number, this.footer, fences);
    }
  }

  get sectionCount(): number {
    return this.#directory.byteLength / ENTRY_BYTES;
  }

  /** Reads all of it. @throws DamagedKeyFileError */
  async check(): Promise<void> {
    for (let number = 0; number < this.sectionCount; number += 1) await this.checkSection(number);
  }

  /** Reads a section from the file, whatever is cached. @returns its size @throws DamagedKeyFileError */
  async checkSection(number: number): Promise<number> {
    const count = this.#blocksIn(number);
    await this.readBlocks(new Uint8Array(count * BLOCK_BYTES), number * SECTION_BLOCKS);
    await this.#readFilters(number);
    return count * STORED_BLOCK_BYTES;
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
    for (const section of this.#sections.values()) this.#memory.forget(section);
    this.#sections.clear();
    this.#hotBlocks.clear();
    this.#hotLists.clear();
    if (this.#readerCount === 0) await this.#bytes.close();
  }

  #cached(number: number): Section | undefined {
    const section = this.#sections.get(number);
    if (section === undefined) return undefined;
    const { fences, filters, absent } = section;
    const tableBytes = fences.byteLength + (filters?.byteLength ?? 0) + TABLE_OVERHEAD_BYTES;
    const bytes = tableBytes + absent.length * CACHED_NUMBER_BYTES;
    this.#memory.usedTable(section, bytes);
    return section;
  }

  async #load(number: number): Promise<Section> {
    const fences = await this.#readFences(number);
    const evict = () => this.#sections.delete(number);
    const section = { fences, filters: undefined, absent: [], missCount: 0, evict };
    if (!this.#isClosed && !this.#sections.has(number)) this.#sections.set(number, section);
    return this.#cached(number) ?? section;
  }

  async #missed(number: number, section: Section): Promise<void> {
    section.missCount += 1;
    const isDue =
      section.missCount === Math.ceil((this.#blocksIn(number) * FILTER_BYTES) / BLOCK_BYTES);
    const fits = this.footer.blocks * FILTER_BYTES <= FILTERS_PART_MAX * this.#memory.bytesMax;
    if (!isDue || !fits) return;
    section.filters = await this.#readFilters(number);
    this.#cached(number);
  }

  #blocksIn(number: number): number {
    return Math.min(SECTION_BLOCKS, this.footer.blocks - number * SECTION_BLOCKS);
  }

  #readFences(number: number): Promise<DataView> {
    const count = this.#blocksIn(number);
    const at = positionOf(number * SECTION_BLOCKS) + count * BLOCK_BYTES;
    const crc = this.#directory.getUint32(number * ENTRY_BYTES + FENCE_BYTES, true);
    return readTable(this.#bytes, at, count * FENCE_BYTES, crc);
  }

  #readFilters(number: number): Promise<DataView> {
    const count = this.#blocksIn(number);
    const at = positionOf(number * SECTION_BLOCKS) + count * (BLOCK_BYTES + FENCE_BYTES);
    const crc = this.#directory.getUint32(number * ENTRY_BYTES + FENCE_BYTES + 4, true);
    return readTable(this.#bytes, at, count * FILTER_BYTES, crc);
  }
}

/** @param place the number of a block in its section */
function mayHave({ filters, absent }: Section, place: number, hash: number): boolean {
  const passes = filters === undefined || filterMayHave(filters, place * FILTER_BYTES, hash);
  return passes && !absent.includes(hash);
}

function positionOf(block: number): number {
  const place = block % SECTION_BLOCKS;
  return (block - place) * STORED_BLOCK_BYTES + place * BLOCK_BYTES;
}

/** The last row of a table whose fence is at or before this hash and offset, or else the first row. */
function lastUpTo(table: DataView, rowBytes: number, hash: number, offset: number): number {
  const isBefore = (row: number) => {
    const start = readU64(table, row * rowBytes);
    return start < hash || (start === hash && readU64(table, row * rowBytes + 8) <= offset);
  };
  return firstNotBefore(1, table.byteLength / rowBytes, isBefore) - 1;
}

async function readTable(bytes: KeyBytes, at: number, count: number, crc: number) {
  const table = await readAt(bytes, at, count);
  if (crc32(table) !== crc) throw new DamagedKeyFileError("a table has a checksum mismatch");
  return viewOf(table);
}

async function readAt(bytes: KeyBytes, at: number, count: number): Promise<Uint8Array> {
  const target = new Uint8Array(count);
  await fill(bytes, target, at);
  return target;
}

async function fill(bytes: KeyBytes, target: Uint8Array, at: number): Promise<void> {
  let read: number;
  try {
    read = await bytes.read(target, toPosition(at));
  } catch (cause) {
    const code = platformCode(cause);
    if (code === undefined) throw cause;
    throw new DamagedKeyFileError(`the disk reports ${code} at byte ${at}`, { cause });
  }
  if (read !== target.length) throw new DamagedKeyFileError("a part of it cannot be read");
}

/** @param block the used part of a verified block */
function offsetsOf(hash: number, block: Uint8Array, first: number): number[] {
  const end = block.length;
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
