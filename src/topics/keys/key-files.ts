import { concat } from "../../base/bytes.ts";
import type { Logger } from "../../base/environment.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { MIB, toPosition } from "../../base/units.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import {
  type IndexKind,
  isOfKeyIndex,
  joinPath,
  keyFileName,
  parseKeyFileName,
} from "../../storage/layout.ts";
import { mergeRuns } from "../../storage/sorted-runs/merge-runs.ts";
import {
  DamagedRunError,
  type KeyRange,
  ObsoleteRunError,
} from "../../storage/sorted-runs/run-format.ts";
import { bytesInMemory, SortedRun } from "../../storage/sorted-runs/sorted-run.ts";
import { type KeyLabel, labelOf, writerOf } from "./key-format.ts";
import type { Evictable, KeyMemory } from "./memory.ts";
import type { Removals } from "./removals.ts";
import type { Coverage } from "./wide-prefixes.ts";

/** Records that a file of level 0 covers. */
const FILE_RECORDS = 2 ** 15;

/**
 * The files of level 0 that a file of each level covers. Filters make small files cheap to search, so many of them are merged
 * at once. A large file costs every look-up a read, so a level has at most three. The largest covers 2^31 records.
 */
const LEVEL_SIZES = [1, 16, 64, 256, 1_024, 4_096, 16_384, 65_536];

const TEMPORARY_SUFFIX = ".tmp";

/** A large file is synced in parts of this size, so that the journal's syncs do not wait for all of it. */
const SYNC_BYTES = 16 * MIB;

/** The content of a file, in pieces. */
type Content = Iterable<readonly Uint8Array[]> | AsyncIterable<readonly Uint8Array[]>;

export interface KeyFilesOptions {
  readonly fs: FileSystem;
  readonly topic: { readonly id: number; readonly name: string };
  /** The topic's directory. */
  readonly dir: string;
  readonly memory: KeyMemory;
  readonly logger: Logger;
  /** The records that a file of level 0 covers. */
  readonly fileRecords?: number | undefined;
  /** Disk space that key files leave free for appends. */
  readonly spareBytes?: number;
}

/** What is known of a file without opening it. */
export interface KeyFileFacts extends KeyLabel {
  /** The number of its entries. */
  readonly listedCount: number;
  /** The lowest offset that it lists. */
  readonly lowestOffset: number;
}

export function factsOf(run: SortedRun, label: KeyLabel): KeyFileFacts {
  return { ...label, listedCount: run.footer.valueCount, lowestOffset: run.lowest };
}

/** A key file, which is opened when it is needed. */
export class StoredKeyFile implements Evictable {
  readonly first: number;
  readonly end: number;
  readonly level: number;
  readonly #files: KeyFiles;
  /** Undefined until the file has been compared with the log, unless it is new. */
  facts: KeyFileFacts | undefined;
  /** When the index has first seen it, or last tried to write it again. */
  seenMs: number | undefined;
  /** False when records in its range are damaged: it is never written to the disk. */
  isWhole = true;
  /** It serves readers only until it has been made again. */
  isOutdated = false;
  /** How often readers have looked for one of its records in vain. */
  missedCount = 0;
  /** Its bytes, if they are not on the disk. */
  unsaved: Uint8Array | undefined;
  #opened: Promise<SortedRun> | undefined;
  /** The result of `#opened`, once it has been used, unless the file is unsaved. */
  #open: SortedRun | undefined;
  /** See {@link whileClosed}. */
  #keptClosed: Promise<unknown> | undefined;

  constructor(files: KeyFiles, first: number, level: number) {
    this.#files = files;
    this.first = first;
    this.end = first + files.recordsOf(level);
    this.level = level;
  }

  /**
   * Opens the file, and keeps it open until `release` is called.
   * @throws DamagedRunError also when it is gone, or does not fit the topic
   */
  async use(): Promise<SortedRun> {
    for (;;) {
      if (this.#keptClosed !== undefined) await this.#keptClosed;
      this.#opened ??= this.#files.open(this);
      const opened = this.#opened;
      try {
        const file = await opened;
        if (!file.use()) continue; // it was evicted meanwhile
        const { memory } = this.#files;
        if (this.#opened !== opened) return file;
        if (this.unsaved === undefined) {
          this.#open = file;
          memory.usedFile(this, file.memoryBytes);
        } else memory.used(this, this.unsaved.length);
        return file;
      } catch (error) {
        if (this.#opened === opened) this.#opened = undefined;
        throw error;
      }
    }
  }

  /** As {@link use}, if the file is open. */
  tryUse(): SortedRun | undefined {
    const file = this.#open;
    if (!file?.use()) return undefined;
    this.#files.memory.usedFile(this, file.memoryBytes);
    return file;
  }

  /** Most files lack a given key, and this costs far less than a search. */
  rulesOut(range: KeyRange): boolean {
    return this.facts !== undefined && this.#open?.mayHave(range) === false;
  }

  /** Undefined unless the file is open, and the range has many of its keys. */
  coverageOf(range: KeyRange): Coverage | undefined {
    const [run, { first, end }] = [this.#open, this];
    const bytes = run?.bytesWithin(range);
    if (!bytes || run === undefined || this.facts === undefined) return undefined;
    const listedCount = (run.footer.valueCount * bytes) / run.footer.sectionsBytes;
    return { from: first, before: end, bytes, density: Math.min(1, listedCount / (end - first)) };
  }

  evict(): void {
    if (this.unsaved !== undefined) this.#files.forget(this);
    void this.close();
  }

  /** Resolves when it is closed; readers finish first. */
  async close(): Promise<void> {
    const opened = this.#opened;
    this.#opened = undefined;
    this.#open = undefined;
    this.#files.memory.forget(this);
    const file = await opened?.catch(() => undefined);
    await file?.close().catch(() => undefined);
  }

  /** Closes the file, and lets new readers wait for `work`. Windows cannot replace a file that is open. */
  async whileClosed(work: () => Promise<void>): Promise<void> {
    const working = this.close().then(work);
    this.#keptClosed = working.catch(() => undefined);
    await working.finally(() => {
      this.#keptClosed = undefined;
    });
  }
}

/** The transactions of a merged file have ended, so it lists no record that is aborted later. */
function isMergeable({ facts, isWhole, isOutdated }: StoredKeyFile, removals: Removals): boolean {
  if (facts === undefined || !isWhole || isOutdated) return false;
  return facts.end <= removals.stableOffset && !removals.listsForgotten(facts);
}

/**
 * The key files of one topic. Their ranges are aligned: a file begins at a multiple of the number of records that it covers.
 * So there is no list of the files, and they need not be complete.
 */
export class KeyFiles {
  readonly memory: KeyMemory;
  readonly levelCount = LEVEL_SIZES.length;
  isLoaded = false;
  readonly #options: KeyFilesOptions;
  readonly #kind: IndexKind;
  readonly #fileRecords: number;
  /** By level, and then by first offset. Most topics have none. */
  readonly #levels: Map<number, StoredKeyFile>[] = [];
  #loading: Promise<void> | undefined;
  /** Merges that run or wait for their turn, by the name of their result. */
  readonly #merges = new Map<string, Promise<void>>();
  /** Files that are being written, by name. */
  readonly #writes = new Map<string, Promise<unknown>>();
  /** Files that were begun at a lower value are given up. */
  #generation = 0;
  #hasWarned = false;
  #isClosed = false;

  constructor(options: KeyFilesOptions, kind: IndexKind = "keys") {
    this.#kind = kind;
    this.#options = options;
    this.memory = options.memory;
    this.#fileRecords = options.fileRecords ?? FILE_RECORDS;
  }

  /** The files of another index of the same topic. */
  ofKind(kind: IndexKind): KeyFiles {
    return new KeyFiles(this.#options, kind);
  }

  #nameOf(first: number, level: number): string {
    return keyFileName(first, level, this.#kind);
  }

  get topicId(): number {
    return this.#options.topic.id;
  }

  /** How many records a file covers. */
  recordsOf(level: number): number {
    return this.#fileRecords * elementAt(LEVEL_SIZES, level);
  }

  /** Where the file of a level begins that covers `offset`. */
  firstOf(offset: number, level = 0): number {
    const records = this.recordsOf(level);
    return Math.floor(offset / records) * records;
  }

  /** The largest file that covers `offset`. {@link load} must have resolved. */
  at(offset: number, outdated?: "skip"): StoredKeyFile | undefined {
    for (let level = this.#levels.length - 1; level >= 0; level -= 1) {
      const file = this.#levels[level]?.get(this.firstOf(offset, level));
      if (file !== undefined && !(outdated && file.isOutdated)) return file;
    }
    return undefined;
  }

  all(): StoredKeyFile[] {
    return this.#levels.flatMap((files) => [...files.values()]);
  }

  /** The files that readers use: those that no larger one covers. */
  visible(): StoredKeyFile[] {
    return this.all().filter((file) => this.at(file.first) === file);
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
    const { fs, dir } = this.#options;
    for (const name of await fs.list(dir)) {
      if (!isOfKeyIndex(name, this.#kind)) continue;
      const { first = 0, level = this.levelCount } = parseKeyFileName(name) ?? {};
      if (level < this.levelCount && first === this.firstOf(first, level))
        this.#filesOf(level).set(first, new StoredKeyFile(this, first, level));
      else await this.#remove(name);
    }
    // A crash may have left the parts of a merged file.
    for (const file of this.all()) if (this.at(file.first) !== file) await this.#drop(file);
    this.isLoaded = true;
  }

  /** @throws DamagedRunError */
  async open(file: StoredKeyFile): Promise<SortedRun> {
    const { first, end, level, unsaved } = file;
    const { fs, dir } = this.#options;
    if (this.#isClosed) throw new ProglogError("DRAINING", "Cannot read a key file: it was closed");
    if (!this.#has(file)) throw new DamagedRunError("it was removed");
    const path = joinPath(dir, this.#nameOf(first, level));
    try {
      const isSaved = unsaved === undefined;
      const bytes = isSaved ? await fs.open(path, { mode: "read" }) : bytesInMemory(unsaved);
      const opened = await SortedRun.open(bytes, this.memory.blocks);
      try {
        const label = labelOf(opened, this.topicId);
        if (label.first === first && label.end === end) return opened;
        throw new DamagedRunError("it indexes different records");
      } catch (error) {
        await opened.close();
        throw error;
      }
    } catch (cause) {
      if (cause instanceof DamagedRunError) throw cause;
      throw new DamagedRunError("it cannot be read", { cause });
    }
  }

  /**
   * Adds a file, in place of those that it covers. If it is not written, it stays in memory as long as there is room.
   * @param isWhole see `StoredKeyFile`
   * @returns false if there was no place for it, or the disk has refused it
   */
  async add(
    facts: KeyFileFacts,
    level: number,
    parts: readonly Uint8Array[],
    isWhole: boolean,
  ): Promise<boolean> {
    const [generation, { first }] = [this.#generation, facts];
    const file = new StoredKeyFile(this, first, level);
    file.facts = facts;
    file.isWhole = isWhole;
    const sizeBytes = parts.reduce((sum, part) => sum + part.length, 0);
    if (isWhole && (await this.#save(file, sizeBytes, [parts]))) return true;
    if (generation !== this.#generation || (this.at(first)?.level ?? -1) >= level) return false;
    file.unsaved = concat(parts);
    const installing = this.#install(file);
    this.memory.used(file, sizeBytes);
    await installing;
    return !isWhole;
  }

  /** Starts every merge whose parts are there, and those that become possible by them. */
  merge(removals: Removals): void {
    for (const last of this.all()) {
      const level = last.level + 1;
      if (level === this.levelCount || last.end !== this.firstOf(last.end, level)) continue;
      const first = this.firstOf(last.first, level);
      this.#startJoin(first, level, removals, () => this.#partsOf(first, level, removals));
    }
  }

  /** Starts to write a file again, without the records that were trimmed. */
  renew(file: StoredKeyFile, removals: Removals): void {
    const isFit = () => this.#has(file) && isMergeable(file, removals);
    this.#startJoin(file.first, file.level, removals, () => (isFit() ? [file] : undefined));
  }

  /** @param partsOf called again when the turn has come */
  #startJoin(
    first: number,
    level: number,
    removals: Removals,
    partsOf: () => StoredKeyFile[] | undefined,
  ): void {
    const name = this.#nameOf(first, level);
    if (this.#isClosed || this.#merges.has(name) || partsOf() === undefined) return;
    const merging = this.memory
      .merge(level, async () => {
        const parts = this.#isClosed ? undefined : partsOf();
        return parts !== undefined && (await this.#join(parts, first, level, removals));
      })
      .catch((error: unknown) => {
        if (!this.#isClosed) this.#options.logger.warn("Failed to merge key files", {}, error);
      })
      .then((isMerged) => {
        this.#merges.delete(name);
        if (isMerged) this.merge(removals);
      });
    this.#merges.set(name, merging);
  }

  /** The files to be merged into one of that level. Undefined if one of them is missing or not fit. */
  #partsOf(first: number, level: number, removals: Removals): StoredKeyFile[] | undefined {
    const [end, step] = [first + this.recordsOf(level), this.recordsOf(level - 1)];
    const parts: StoredKeyFile[] = [];
    const start = Math.max(first, this.firstOf(removals.startOffset, level - 1));
    for (let at = start; at < end; at += step) {
      const part = this.#levels[level - 1]?.get(at);
      if (part === undefined || !isMergeable(part, removals)) return undefined;
      parts.push(part);
    }
    return parts.length === 0 ? undefined : parts;
  }

  /** Writes the entries of `parts` to one file, which replaces them. @returns false when that has failed */
  async #join(
    parts: readonly StoredKeyFile[],
    first: number,
    level: number,
    removals: Removals,
  ): Promise<boolean> {
    const generation = this.#generation;
    const merged = new StoredKeyFile(this, first, level);
    const all = parts.flatMap(({ facts }) => facts ?? []);
    const { keeps, basis } = removals.filterOf(all);
    const lastTimeUs = all.findLast((facts) => facts.lastTimeUs > 0)?.lastTimeUs ?? 0;
    const label = { topicId: this.topicId, first, end: merged.end, lastTimeUs, ...basis };
    const runs: SortedRun[] = [];
    const release = async () => {
      for (const run of runs.splice(0)) await run.release();
    };
    try {
      for (const part of parts) runs.push(await part.use());
      if (generation !== this.#generation) return false;
      const content = async function* () {
        const writer = writerOf(label);
        yield* mergeRuns(runs, writer, keeps);
        merged.facts = { ...label, listedCount: writer.valueCount, lowestOffset: writer.lowest };
        // The result may take the name of its part.
        await release();
      };
      const sizeBytes = runs.reduce((sum, { footer }) => sum + footer.sectionsBytes, 0);
      return await this.#save(merged, sizeBytes, content());
    } catch (error) {
      if (!(error instanceof DamagedRunError)) throw error;
      for (const part of parts) await this.inspect(part, (run) => run.check());
      return false;
    } finally {
      await release();
    }
  }

  /** Calls `work` with the open file. If either fails with DamagedRunError, it drops the file and returns false. */
  async inspect(file: StoredKeyFile, work: (run: SortedRun) => unknown): Promise<boolean> {
    try {
      const run = file.tryUse() ?? (await file.use());
      try {
        await work(run);
      } finally {
        await run.release();
      }
      return true;
    } catch (error) {
      if (!(error instanceof DamagedRunError)) throw error;
      await this.dropDamaged(file, error);
      return false;
    }
  }

  /**
   * Reads all files from the disk, and drops the damaged ones.
   * @param pace called with the bytes of each read. It may pause, or end the work by throwing
   * @returns false if a file was dropped
   */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<boolean> {
    await this.load();
    let isSound = true;
    for (const file of this.all()) {
      if (this.#has(file) && file.unsaved === undefined && !(await this.#scrub(file, pace)))
        isSound &&= this.at(file.first) !== undefined;
    }
    return isSound;
  }

  /** The file is not in use during the pauses, so it can be replaced or removed. @returns false if it is gone */
  async #scrub(file: StoredKeyFile, pace: (bytes: number) => Promise<void>): Promise<boolean> {
    // An open file would not read its footer and directory again.
    await file.close();
    for (let section = 0, isDone = false; !isDone; section += 1) {
      let bytes = 0;
      const isThere = await this.inspect(file, async (run) => {
        // Opening has read the directory and the footer.
        if (section === 0) bytes = run.memoryBytes;
        isDone = section + 1 >= run.sectionCount;
        if (section >= run.sectionCount) return;
        await run.checkSection(section);
        bytes += run.sectionBytes(section);
      });
      if (!isThere) return false;
      await pace(bytes);
    }
    return true;
  }

  /** Removes a file that cannot be used. It is made again like any missing one. */
  async dropDamaged(file: StoredKeyFile, damage: DamagedRunError): Promise<void> {
    const { dir, logger, topic } = this.#options;
    // A file that was merged or trimmed meanwhile, or is obsolete, is not damaged.
    if (this.#has(file) && !(damage instanceof ObsoleteRunError)) {
      const fields = {
        topic: topic.name,
        file: joinPath(dir, this.#nameOf(file.first, file.level)),
      };
      logger.warn("Dropped an unusable key file; it will be rebuilt", fields, damage);
    }
    await this.#drop(file);
  }

  /** Removes a file: it is damaged, or a larger one covers it. */
  async #drop(file: StoredKeyFile): Promise<void> {
    // Otherwise its name may belong to a newer file.
    const isListed = this.#has(file);
    this.forget(file);
    const name = this.#nameOf(file.first, file.level);
    await Promise.all([file.close(), isListed && this.#remove(name)]);
  }

  forget(file: StoredKeyFile): void {
    if (this.#has(file)) this.#filesOf(file.level).delete(file.first);
  }

  /** Removes the files of which all records are below `offset`. */
  async dropBefore(offset: number): Promise<void> {
    await this.load().catch(() => undefined); // the next time
    await this.#dropAll(this.all().filter(({ end }) => end <= offset));
  }

  /** Removes all files, also those that are being written. */
  async discard(): Promise<void> {
    await this.load().catch(() => undefined);
    await Promise.all([this.#giveUpWrites(), this.#dropAll(this.all())]);
    // A write may have been too far to be given up.
    await this.#dropAll(this.all());
  }

  /** Resolves when no files are being merged. */
  async idle(): Promise<void> {
    while (this.#merges.size > 0) await Promise.all(this.#merges.values());
  }

  /** Ends what is being written, and closes all files. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#giveUpWrites();
    for (const file of this.all()) await file.close();
  }

  async #giveUpWrites(): Promise<void> {
    this.#generation += 1;
    await Promise.allSettled(this.#writes.values());
  }

  #filesOf(level: number): Map<number, StoredKeyFile> {
    while (this.#levels.length <= level) this.#levels.push(new Map());
    return elementAt(this.#levels, level);
  }

  #has(file: StoredKeyFile): boolean {
    return this.#levels[file.level]?.get(file.first) === file;
  }

  async #dropAll(files: readonly StoredKeyFile[]): Promise<void> {
    await Promise.all(files.map((file) => this.#drop(file)));
  }

  /** Lists a new file at once, and removes those that are no longer needed. */
  async #install(file: StoredKeyFile): Promise<void> {
    const { first, end, level } = file;
    const replaced = this.#filesOf(level).get(first);
    this.#filesOf(level).set(first, file);
    const isCovered = (one: StoredKeyFile) =>
      one.level < level && one.first >= first && one.end <= end;
    const needless = this.at(first, "skip") === file ? this.all().filter(isCovered) : [file];
    await this.#dropAll(replaced === undefined ? needless : [replaced, ...needless]);
  }

  /**
   * Writes a file under a temporary name, renames it, and lists it.
   * @param sizeBytes about the size of `content`
   * @returns false when that failed. The topic does not need the file, so the server continues
   */
  async #save(file: StoredKeyFile, sizeBytes: number, content: Content): Promise<boolean> {
    const name = this.#nameOf(file.first, file.level);
    if (this.#isClosed || this.#writes.has(name)) return false;
    const generation = this.#generation;
    const save = async () => {
      try {
        await this.#write(file, sizeBytes, content);
      } catch (error) {
        await this.#remove(name + TEMPORARY_SUFFIX);
        if (error instanceof DamagedRunError) throw error;
        if (generation === this.#generation) this.#warn(name, error);
        return false;
      }
      this.#hasWarned = false;
      await this.#install(file);
      return true;
    };
    const saving = save().finally(() => this.#writes.delete(name));
    this.#writes.set(name, saving);
    return await saving;
  }

  #warn(name: string, error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const { logger } = this.#options;
    logger.warn("Failed to write a key file; reads by key will be slower", { name }, error);
  }

  async #write({ first, level }: StoredKeyFile, sizeBytes: number, content: Content) {
    const { fs, dir, spareBytes = 0 } = this.#options;
    const name = this.#nameOf(first, level);
    // The parts of a merged file are removed. Others can be made again, and checksums find what a power cut leaves.
    const isSynced = level > 0;
    const generation = this.#generation;
    const freeBytes = (await fs.space())?.freeBytes ?? Number.POSITIVE_INFINITY;
    if (freeBytes < sizeBytes + spareBytes) {
      const message = `The disk has ${freeBytes} bytes free, but ${sizeBytes + spareBytes} are needed`;
      throw new ProglogError("DISK_FULL", message);
    }
    const temporary = joinPath(dir, name + TEMPORARY_SUFFIX);
    const file = await fs.open(temporary, { mode: "create" });
    try {
      let [size, syncedSize] = [0, 0];
      await file.truncate(0);
      for await (const parts of content) {
        await file.write(parts, toPosition(size));
        if (generation !== this.#generation)
          throw new ProglogError("DRAINING", "The key file is no longer needed");
        for (const part of parts) size += part.length;
        if (size - syncedSize < SYNC_BYTES) continue;
        await file.sync();
        syncedSize = size;
      }
      if (isSynced) await file.sync();
    } finally {
      await file.close();
    }
    const rename = () => fs.rename(temporary, joinPath(dir, name));
    const outdated = this.#levels[level]?.get(first);
    await (outdated === undefined ? rename() : outdated.whileClosed(rename));
    if (isSynced) await fs.syncDir(dir);
  }

  /** What cannot be removed now is removed after the next start. */
  async #remove(name: string): Promise<void> {
    const { fs, dir, logger } = this.#options;
    await fs.remove(joinPath(dir, name)).catch((error: unknown) => {
      logger.debug("Failed to delete a key file", { name, error: `${error}` });
    });
  }
}
