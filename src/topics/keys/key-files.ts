// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { concat, readVarint, type Varint } from "../../base/bytes.ts";
import type { Logger } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { toPosition } from "../../base/units.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { joinPath, KEYS_SUFFIX, keyFileName, parseKeyFileName } from "../../storage/layout.ts";
import {
  BLOCK_BYTES,
  BLOCK_HEAD_BYTES,
  bytesInMemory,
  checkBlock,
  DamagedKeyFileError,
  KeyFile,
  KeyFileWriter,
  type KeyQuery,
  type KeyRange,
} from "./key-file.ts";
import type { Evictable, KeyMemory } from "./memory.ts";

/** Records that a file of level 0 covers. */
const FILE_RECORDS = 2 ** 16;

/** So many neighbours of one level become one file of the next. */
const MERGED_FILES = 16;
const LEVELS = 3;

const TEMPORARY_SUFFIX = ".tmp";

/** What an open file counts at least, so that the number of open files is limited, too. */
const OPEN_FILE_BYTES = 256 * 1024;

/** Writes the content of a file by calls of `write`. */
type Fill = (write: (parts: readonly Uint8Array[]) => Promise<void>) => Promise<void>;

/** A key file, which is opened when it is needed. */
export class StoredKeyFile implements Evictable {
  readonly first: number;
  readonly end: number;
  readonly level: number;
  readonly #files: KeyFiles;
  /** False when records in its range are damaged: it is never written to the disk. */
  readonly isWhole: boolean;
  /** What is not on the disk. */
  readonly #unsaved: Uint8Array | undefined;
  #opened: Promise<KeyFile> | undefined;

  constructor(files: KeyFiles, first: number, level: number, unsaved?: Uint8Array, isWhole = true) {
    this.#files = files;
    this.isWhole = isWhole;
    this.first = first;
    this.end = first + files.recordsOf(level);
    this.level = level;
    this.#unsaved = unsaved;
  }

  /**
   * Opens the file, and keeps it open until `release` is called.
   * @throws DamagedKeyFileError also when it is gone, or does not fit the topic
   */
  async use(): Promise<KeyFile> {
    for (;;) {
      this.#opened ??= this.#files.open(this, this.#unsaved);
      const opened = this.#opened;
      try {
        const file = await opened;
        if (!file.use()) continue; // it was evicted meanwhile
        const bytes = file.memoryBytes + OPEN_FILE_BYTES + (this.#unsaved?.length ?? 0);
        if (this.#opened === opened) this.#files.memory.used(this, bytes);
        return file;
      } catch (error) {
        if (this.#opened === opened) this.#opened = undefined;
        throw error;
      }
    }
  }

  /** @throws as {@link use} */
  async find(hash: number, query: KeyQuery): Promise<number[]> {
    const file = await this.use();
    try {
      return await file.find(hash, query);
    } finally {
      await file.release();
    }
  }

  evict(): void {
    if (this.#unsaved !== undefined) this.#files.forget(this);
    void this.close();
  }

  /** Resolves when it is closed; readers finish first. */
  async close(): Promise<void> {
    const opened = this.#opened;
    this.#opened = undefined;
    this.#files.memory.forget(this);
    const file = await opened?.catch(() => undefined);
    await file?.close().catch(() => undefined);
  }
}

/**
 * The key files of one topic. Their ranges are aligned: a file of level 0 begins at a multiple of {@link FILE_RECORDS},
 * and 16 of them are merged to one of level 1. So there is no list of the files, and they need not be complete.
 */
export class KeyFiles {
  readonly memory: KeyMemory;
  readonly #fs: FileSystem;
  readonly #dir: string;
  readonly #logger: Logger;
  readonly #fileRecords: number;
  /** By level, and then by first offset. */
  readonly #levels: readonly Map<number, StoredKeyFile>[];
  #loading: Promise<void> | undefined;
  #merging: Promise<void> = Promise.resolve();
  /** Files that are being written. */
  readonly #writes = new Set<Promise<boolean>>();
  #isClosed = false;

  /**
   * @param dir the topic's directory
   * @param fileRecords of a file of level 0
   */
  constructor(
    fs: FileSystem,
    dir: string,
    memory: KeyMemory,
    logger: Logger,
    fileRecords = FILE_RECORDS,
  ) {
    this.#fs = fs;
    this.#dir = dir;
    this.memory = memory;
    this.#logger = logger;
    this.#fileRecords = fileRecords;
    this.#levels = Array.from({ length: LEVELS }, () => new Map());
  }

  /** How many records a file covers. */
  recordsOf(level: number): number {
    return this.#fileRecords * MERGED_FILES ** level;
  }

  /** Where the file of a level begins that covers `offset`. */
  firstOf(offset: number, level = 0): number {
    const records = this.recordsOf(level);
    return Math.floor(offset / records) * records;
  }

  /** The largest file that covers `offset`. {@link load} must have resolved. */
  at(offset: number): StoredKeyFile | undefined {
    for (let level = LEVELS - 1; level >= 0; level -= 1) {
      const file = this.#levels[level]?.get(this.firstOf(offset, level));
      if (file !== undefined) return file;
    }
    return undefined;
  }

  /** Finds the files that are there. */
  load(): Promise<void> {
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  async #load(): Promise<void> {
    for (const name of await this.#fs.list(this.#dir)) {
      if (name.endsWith(KEYS_SUFFIX + TEMPORARY_SUFFIX)) await this.#remove(name);
      const found = parseKeyFileName(name);
      if (found === undefined) continue;
      const { first, level } = found;
      const isAligned = level < LEVELS && first === this.firstOf(first, level);
      if (isAligned) this.#levels[level]?.set(first, new StoredKeyFile(this, first, level));
      else await this.#remove(name);
    }
    // A crash may have left the parts of a merged file.
    for (const file of this.#all()) if (this.at(file.first) !== file) await this.drop(file);
  }

  /** @throws DamagedKeyFileError */
  async open(file: StoredKeyFile, unsaved?: Uint8Array): Promise<KeyFile> {
    const { first, end, level } = file;
    if (this.#isClosed) throw new ProglogError("DRAINING", "Cannot read a key file: it was closed");
    const path = joinPath(this.#dir, keyFileName(first, level));
    try {
      const isSaved = unsaved === undefined;
      const opened = await KeyFile.open(
        isSaved ? await this.#fs.open(path, { mode: "read" }) : bytesInMemory(unsaved),
      );
      if (opened.footer.first === first && opened.footer.end === end) return opened;
      await opened.close();
      throw new DamagedKeyFileError("it indexes different records");
    } catch (cause) {
      if (cause instanceof DamagedKeyFileError) throw cause;
      throw new DamagedKeyFileError("it cannot be read", { cause });
    }
  }

  /**
   * Adds a file of level 0. If it is not written, it stays in memory as long as there is room.
   * @param parts of the encoded file
   * @param isWhole see `StoredKeyFile`
   */
  async add(first: number, parts: readonly Uint8Array[], isWhole = true): Promise<void> {
    const isSaved = isWhole && (await this.#write(first, 0, async (write) => write(parts)));
    if (this.#isClosed) return;
    const unsaved = isSaved ? undefined : concat(parts);
    this.#levels[0]?.set(first, new StoredKeyFile(this, first, 0, unsaved, isWhole));
  }

  /**
   * Merges the files around `first`, if all of them are there. Resolves when nothing is left to merge.
   * @param startOffset of the topic: older files are not needed
   */
  merge(first: number, startOffset: number): Promise<void> {
    const merged = this.#merging.then(async () => {
      for (let level = 1; level < LEVELS; level += 1) {
        const merge = () => this.#mergeTo(level, this.firstOf(first, level), startOffset);
        if (!(await this.memory.build(merge))) return;
      }
    });
    this.#merging = merged.catch((error: unknown) => {
      if (!this.#isClosed) this.#logger.warn("Failed to merge key files", {}, error);
    });
    return this.#merging;
  }

  /** @returns false when there is nothing to merge, or it has failed */
  async #mergeTo(level: number, first: number, startOffset: number): Promise<boolean> {
    const end = first + this.recordsOf(level);
    const parts: StoredKeyFile[] = [];
    for (let at = first; at < end; at += this.recordsOf(level - 1)) {
      const part = this.#levels[level - 1]?.get(at);
      if (part?.isWhole === false) return false;
      if (part !== undefined) parts.push(part);
      else if (at + this.recordsOf(level - 1) > startOffset) return false;
    }
    if (parts.length === 0 || parts.at(-1)?.end !== end || this.#isClosed) return false;
    const files: KeyFile[] = [];
    try {
      for (const part of parts) files.push(await part.use());
      const range: KeyRange = {
        first,
        end,
        lastTimeUs: files.at(-1)?.footer.lastTimeUs ?? 0,
        lacksCopies: files.some(({ footer }) => footer.lacksCopies),
      };
      const isSaved = await this.#write(first, level, async (write) => {
        for await (const bytes of mergeKeyFiles(files, range, startOffset)) {
          if (this.#isClosed) throw new Error("The topic was closed");
          await write(bytes);
        }
      });
      if (!isSaved || this.#isClosed) return false;
    } catch (error) {
      if (!(error instanceof DamagedKeyFileError)) throw error;
      return false; // the next reader finds out which one it is
    } finally {
      for (const file of files) await file.release();
    }
    this.#levels[level]?.set(first, new StoredKeyFile(this, first, level));
    for (const part of parts) await this.drop(part);
    return true;
  }

  /** Removes a file: it is damaged, or a larger one covers it. */
  async drop(file: StoredKeyFile): Promise<void> {
    this.forget(file);
    await file.close();
    await this.#remove(keyFileName(file.first, file.level));
  }

  forget(file: StoredKeyFile): void {
    const level = this.#levels[file.level];
    if (level?.get(file.first) === file) level.delete(file.first);
  }

  /** Removes the files of which all records are below `offset`. */
  async dropBefore(offset: number): Promise<void> {
    await this.load().catch(() => undefined); // the next time
    for (const file of this.#all()) if (file.end <= offset) await this.drop(file);
  }

  /** Resolves when no files are being merged. */
  async idle(): Promise<void> {
    await this.#merging;
  }

  /** Ends what is being written, and closes all files. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#writes);
    for (const file of this.#all()) await file.close();
  }

  #all(): StoredKeyFile[] {
    return this.#levels.flatMap((files) => [...files.values()]);
  }

  /**
   * Writes a file under a temporary name, and renames it.
   *
   * @returns false when that failed. The topic does not need the file, so the server continues
   */
  #write(first: number, level: number, fill: Fill): Promise<boolean> {
    const write = this.#writeNew(first, level, fill).finally(() => this.#writes.delete(write));
    this.#writes.add(write);
    return write;
  }

  async #writeNew(first: number, level: number, fill: Fill): Promise<boolean> {
    if (this.#isClosed) return false;
    const name = keyFileName(first, level);
    const temporary = joinPath(this.#dir, name + TEMPORARY_SUFFIX);
    // The parts of a merged file are removed. Others can be made again, and checksums find what a power cut leaves.
    const isSynced = level > 0;
    try {
      const file = await this.#fs.open(temporary, { mode: "create" });
      try {
        let size = 0;
        await file.truncate(0);
        await fill(async (parts) => {
          await file.write(parts, toPosition(size));
          for (const part of parts) size += part.length;
        });
        if (isSynced) await file.sync();
      } finally {
        await file.close();
      }
      await this.#fs.rename(temporary, joinPath(this.#dir, name));
      if (isSynced) await this.#fs.syncDir(this.#dir);
      return true;
    } catch (error) {
      if (error instanceof DamagedKeyFileError) throw error;
      if (!this.#isClosed) {
        this.#logger.warn(
          "Failed to write a key file; reads by key will be slower",
          { name },
          error,
        );
      }
      await this.#remove(name + TEMPORARY_SUFFIX);
      return false;
    }
  }

  /** What cannot be removed now is removed after the next start. */
  async #remove(name: string): Promise<void> {
    await this.#fs.remove(joinPath(this.#dir, name)).catch((error: unknown) => {
      this.#logger.debug("Failed to delete a key file", { name, error: `${error}` });
    });
  }
}

const CHUNK_BLOCKS = 64;

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/**
 * Encodes one key file in place of several neighbouring ones, oldest first. The lists of each hash are joined, so
 * nothing is sorted. Gives the file in pieces, so that other work is done while each is written. The files must stay
 * open.
 *
 * @param startOffset offsets below it are left out: the records were trimmed
 * @throws DamagedKeyFileError
 */
async function* mergeKeyFiles(
  files: readonly KeyFile[],
  range: KeyRange,
  startOffset: number,
): AsyncGenerator<readonly Uint8Array[], void, void> {
  const keysMax = files.reduce((sum, { footer }) => sum + footer.keys, 0);
  const writer = new KeyFileWriter(range, keysMax);
  const hashes = new Float64Array(files.length);
  const cursors = files.map((file, at) => new Cursor(file, hashes, at));
  for (const cursor of cursors) await cursor.fill();
  for (;;) {
    const least = placeOfLeast(hashes);
    const cursor = cursors[least];
    if (cursor === undefined || hashes[least] === Number.POSITIVE_INFINITY) break;
    cursor.moveTo(writer, startOffset);
    if (cursor.isAtEnd) await cursor.fill();
    const parts = writer.take();
    if (parts.length > 0) yield parts;
  }
  yield writer.finish();
}

/** Among equal hashes it chooses the first, which belongs to the oldest file. */
function placeOfLeast(hashes: Float64Array): number {
  let place = 0;
  let least = hashes[0] ?? 0;
  for (let at = 1; at < hashes.length; at += 1) {
    const hash = hashes[at]!;
    if (hash < least) {
      least = hash;
      place = at;
    }
  }
  return place;
}

/** Reads the lists of a key file, one after the other. */
class Cursor {
  readonly #file: KeyFile;
  /** For each cursor, the hash of its current list. It is infinite at the end of the file. */
  readonly #hashes: Float64Array;
  readonly #place: number;
  readonly #chunk = new Uint8Array(CHUNK_BLOCKS * BLOCK_BYTES);
  /** The next block to be read. */
  #block = 0;
  #chunkEnd = 0;
  #blockAt = 0;
  #blockEnd = 0;
  #at = 0;

  constructor(file: KeyFile, hashes: Float64Array, place: number) {
    this.#file = file;
    this.#hashes = hashes;
    this.#place = place;
  }

  /** True when {@link fill} must be called before the next list. */
  get isAtEnd(): boolean {
    return this.#at === this.#chunkEnd;
  }

  async fill(): Promise<void> {
    const blocks = Math.min(CHUNK_BLOCKS, this.#file.footer.blocks - this.#block);
    if (blocks === 0) {
      this.#hashes[this.#place] = Number.POSITIVE_INFINITY;
      return;
    }
    await this.#file.readBlocks(this.#chunk.subarray(0, blocks * BLOCK_BYTES), this.#block);
    this.#block += blocks;
    this.#chunkEnd = blocks * BLOCK_BYTES;
    this.#enter(0);
  }

  /** Passes the list to `writer`, and goes to the next one. */
  moveTo(writer: KeyFileWriter, startOffset: number): void {
    const hash = this.#hashes[this.#place]!;
    const chunk = this.#chunk;
    let offset = this.#file.footer.first - 1;
    let at = this.#at;
    while (chunk[at] !== 0) {
      readVarint(chunk, at, varint);
      if (varint.next < 0) throw new DamagedKeyFileError("an offset list is truncated");
      offset += varint.value;
      at = varint.next;
      if (offset >= startOffset) writer.add(hash, offset);
    }
    this.#at = at + 1;
    if (this.#at < this.#blockEnd) this.#readHash(hash);
    else if (this.#blockAt + BLOCK_BYTES < this.#chunkEnd) this.#enter(this.#blockAt + BLOCK_BYTES);
    else this.#at = this.#chunkEnd;
  }

  #enter(blockAt: number): void {
    this.#blockAt = blockAt;
    this.#blockEnd = blockAt + checkBlock(this.#chunk.subarray(blockAt, blockAt + BLOCK_BYTES));
    this.#at = blockAt + BLOCK_HEAD_BYTES;
    this.#readHash(0);
  }

  #readHash(before: number): void {
    readVarint(this.#chunk, this.#at, varint);
    this.#hashes[this.#place] = before + varint.value;
    this.#at = varint.next;
  }
}
