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
import { FILTER_COST, LEAF_COST, paidPartsOf } from "./paid-merges.ts";
import type { Removals } from "./removals.ts";
import type { Coverage } from "./wide-prefixes.ts";

/** Records that a file of level 0 covers. */
const FILE_RECORDS = 2 ** 15;

/**
 * The files of level 0 that a file of each level covers. Filters make small files cheap to search, so many of them are merged
 * at once. A large file costs every look-up a read, so a level has at most three. The largest covers 2^31 records.
 */
const LEVEL_SIZES = [1, 16, 64, 256, 1_024, 4_096, 16_384, 65_536];

/** The level of a *partial* file, which covers any part of the range of one file of level 0. */
const PARTIAL = -1;

/** A partial file is merged with those that follow it when they cover so many times as many records. */
const PARTIAL_GROWTH = 3;

const TEMPORARY_SUFFIX = ".tmp";

/** A large file is synced in parts of this size, so that the journal's syncs do not wait for all of it. */
const SYNC_BYTES = 16 * MIB;

/** The content of a file, in pieces. */
type Content = Iterable<readonly Uint8Array[]> | AsyncIterable<readonly Uint8Array[]>;

/** The offsets in [first, end). */
export interface Extent {
  readonly first: number;
  readonly end: number;
}

/** Files that are written as one. */
interface Join extends Extent {
  readonly parts: readonly StoredKeyFile[];
}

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
  /** See `labelOf`. */
  readonly inheritedEnd?: () => number;
  /** New files wait for it. They may lack keys that are foreign now, so they must not become a part of a seed. */
  readonly whenSeeded?: () => Promise<void> | undefined;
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
  /** That of the smallest aligned range that contains it, or {@link PARTIAL}. */
  readonly level: number;
  /** Whether it covers several files of level 0, but only a part of the range of its level. */
  readonly isSpan: boolean;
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
  /** The removal of tombstones after which its dead entries were last counted. */
  countedMark = 0;
  /** See `paid-merges.ts`. */
  paidCost = 0;
  /** Its bytes, if they are not on the disk. */
  unsaved: Uint8Array | undefined;
  #opened: Promise<SortedRun> | undefined;
  /** The result of `#opened`, once it has been used, unless the file is unsaved. */
  #open: SortedRun | undefined;
  /** See {@link whileClosed}. */
  #keptClosed: Promise<unknown> | undefined;

  constructor(files: KeyFiles, { first, end }: Extent) {
    this.#files = files;
    this.first = first;
    this.end = end;
    this.level = files.levelOf(this);
    this.isSpan = this.level > 0 && end - first < files.recordsOf(this.level);
  }

  get isPartial(): boolean {
    return this.level === PARTIAL;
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
    if (this.facts === undefined) return false;
    return this.facts.listedCount === 0 || this.#open?.mayHave(range) === false;
  }

  /** What a search for one key costs if the file lacks it. See `paid-merges.ts`. */
  get missCost(): number {
    return this.#open?.usesFilters ? FILTER_COST : LEAF_COST;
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

/** The transactions of a large merged file have ended, so it lists no record that is aborted later. */
function isMergeable(file: StoredKeyFile, removals: Removals): boolean {
  const { facts, isWhole, isOutdated, isPartial } = file;
  if (facts === undefined || !isWhole || isOutdated) return false;
  return (isPartial || facts.end <= removals.stableOffset) && !removals.listsForgotten(facts);
}

const overlaps = (one: Extent, other: Extent) => one.first < other.end && other.first < one.end;
const contains = (one: Extent, other: Extent) => one.first <= other.first && other.end <= one.end;
const sizeOf = ({ first, end }: Extent) => end - first;

/** Divides files that are in order wherever there is a gap. */
function chainsOf(files: readonly StoredKeyFile[]): StoredKeyFile[][] {
  const chains: StoredKeyFile[][] = [];
  for (const file of files) {
    const chain = chains.at(-1);
    if (chain?.at(-1)?.end === file.first) chain.push(file);
    else chains.push([file]);
  }
  return chains;
}

function extentOfChain(chain: readonly Extent[]): Extent {
  return { first: elementAt(chain, 0).first, end: elementAt(chain, chain.length - 1).end };
}

/**
 * The key files of one topic. Their ranges are aligned: a file begins at a multiple of the number of records that it covers.
 * So there is no list of the files, and they need not be complete.
 *
 * Keys that must leave the memory before they fill a file of level 0 go to partial files, whose names have both of their ends.
 * So have the *spans* into which reads have neighbors merged. Files overlap only if one of them is outdated.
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
  /** In order. They do not overlap. */
  #partials: readonly StoredKeyFile[] = [];
  #spans: readonly StoredKeyFile[] = [];
  #loading: Promise<void> | undefined;
  /** Merges that run or wait for their turn. They do not overlap. */
  readonly #merges = new Map<Extent, Promise<void>>();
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

  #nameOf(file: StoredKeyFile): string {
    const count = file.isPartial || file.isSpan ? sizeOf(file) : undefined;
    return keyFileName(file.first, Math.max(0, file.level), this.#kind, count);
  }

  get topicId(): number {
    return this.#options.topic.id;
  }

  /** @throws DamagedRunError */
  labelOf(run: SortedRun): KeyLabel {
    return labelOf(run, this.topicId, this.#options.inheritedEnd?.() ?? 0);
  }

  /** How many records a file covers. */
  recordsOf(level: number): number {
    return this.#fileRecords * elementAt(LEVEL_SIZES, level);
  }

  /** See `StoredKeyFile.level`. */
  levelOf({ first, end }: Extent): number {
    if (end - first < this.#fileRecords) return PARTIAL;
    return LEVEL_SIZES.findIndex((_, level) => end <= this.#rangeAt(first, level).end);
  }

  /** The aligned range of a level that has this offset. */
  #rangeAt(offset: number, level: number): Extent {
    const first = this.firstOf(offset, level);
    return { first, end: first + this.recordsOf(level) };
  }

  /** Where the file of a level begins that covers `offset`. */
  firstOf(offset: number, level = 0): number {
    const records = this.recordsOf(level);
    return Math.floor(offset / records) * records;
  }

  /** The largest file that covers `offset`. {@link load} must have resolved. */
  at(offset: number, outdated?: "skip"): StoredKeyFile | undefined {
    let found: StoredKeyFile | undefined;
    for (let level = this.#levels.length - 1; level >= 0 && found === undefined; level -= 1) {
      const file = this.#levels[level]?.get(this.firstOf(offset, level));
      if (!(outdated && file?.isOutdated)) found = file;
    }
    for (const span of this.#spans) {
      if (offset < span.first || offset >= span.end || (outdated && span.isOutdated)) continue;
      if (found === undefined || sizeOf(span) > sizeOf(found)) found = span;
    }
    return found ?? this.#partials.find(({ first, end }) => offset >= first && offset < end);
  }

  get partials(): readonly StoredKeyFile[] {
    return this.#partials;
  }

  all(): StoredKeyFile[] {
    const aligned = this.#levels.flatMap((files) => [...files.values()]);
    return [...aligned, ...this.#spans, ...this.#partials];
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
    const found: StoredKeyFile[] = [];
    for (const name of await fs.list(dir)) {
      if (!isOfKeyIndex(name, this.#kind)) continue;
      const extent = this.#extentOf(name);
      if (extent === undefined) await this.#remove(name);
      else found.push(new StoredKeyFile(this, extent));
    }
    // A crash may have left the parts of a merged file.
    for (const file of found.sort((one, other) => sizeOf(other) - sizeOf(one))) {
      const isCovered = this.at(file.first) ?? this.at(file.end - 1);
      if (isCovered) await this.#remove(this.#nameOf(file));
      else this.#list(file);
    }
    this.isLoaded = true;
  }

  /** Undefined unless this version writes a file of that name. */
  #extentOf(name: string): Extent | undefined {
    const { first = 0, level = this.levelCount, count } = parseKeyFileName(name) ?? {};
    if (level >= this.levelCount) return undefined;
    const range = this.#rangeAt(first, level);
    if (count === undefined) return first === range.first ? range : undefined;
    const extent = { first, end: first + count };
    if (count >= sizeOf(range) || extent.end > range.end) return undefined;
    if (level === 0) return extent;
    const isOfWholeFiles = first === this.firstOf(first) && extent.end === this.firstOf(extent.end);
    return isOfWholeFiles && this.levelOf(extent) === level ? extent : undefined;
  }

  /** @throws DamagedRunError */
  async open(file: StoredKeyFile): Promise<SortedRun> {
    const { first, end, unsaved } = file;
    const { fs, dir } = this.#options;
    if (this.#isClosed) throw new ProglogError("DRAINING", "Cannot read a key file: it was closed");
    if (!this.#has(file)) throw new DamagedRunError("it was removed");
    const path = joinPath(dir, this.#nameOf(file));
    try {
      const isSaved = unsaved === undefined;
      const bytes = isSaved ? await fs.open(path, { mode: "read" }) : bytesInMemory(unsaved);
      const opened = await SortedRun.open(bytes, this.memory.blocks);
      try {
        const label = this.labelOf(opened);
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
  async add(facts: KeyFileFacts, parts: readonly Uint8Array[], isWhole: boolean): Promise<boolean> {
    const generation = this.#generation;
    const file = new StoredKeyFile(this, facts);
    file.facts = facts;
    file.isWhole = isWhole;
    const sizeBytes = parts.reduce((sum, part) => sum + part.length, 0);
    if (isWhole && (await this.#save(file, sizeBytes, [parts]))) return true;
    const known = this.at(file.first);
    if (generation !== this.#generation || (known && known.level >= file.level)) return false;
    file.unsaved = concat(parts);
    const installing = this.#install(file);
    this.memory.used(file, sizeBytes);
    await installing;
    return !isWhole;
  }

  /** Starts every merge whose parts are there, and those that become possible by them. Those of lower levels go first. */
  merge(removals: Removals): void {
    for (const { first } of this.#partials) {
      const range = this.#rangeAt(first, 0);
      this.#startJoin(range, removals, () => this.#partialsOf(range.first, removals));
    }
    let lasts = this.all();
    for (let level = 1; level < this.levelCount; level += 1) {
      lasts = lasts.filter(({ first, end }) => first < this.firstOf(end, level));
      for (const { first } of lasts) {
        const range = this.#rangeAt(first, level);
        this.#startJoin(range, removals, () => this.#joinOf(range, removals));
      }
    }
  }

  /** Starts the merges that reads have paid for. One that fails must be paid for again. */
  mergePaid(removals: Removals): void {
    // A merge would postpone the replacement of a file that compaction has passed.
    const isFit = (file: StoredKeyFile) =>
      file.facts !== undefined &&
      !file.isPartial &&
      isMergeable(file, removals) &&
      !removals.listsCompacted(file.facts) &&
      !this.#isMerging(file);
    const files = this.visible().filter(isFit);
    files.sort((one, other) => one.first - other.first);
    const largest = Map.groupBy(files, ({ first }) => this.firstOf(first, this.levelCount - 1));
    for (const chain of [...largest.values()].flatMap(chainsOf)) {
      const parts = paidPartsOf(chain, this.#fileRecords);
      if (parts.length === 0) continue;
      const range = extentOfChain(parts);
      for (const part of parts.slice(1)) part.paidCost = 0;
      this.#startJoin(range, removals, () => this.#joinOf(range, removals));
    }
  }

  /** Starts to write a file again, without the records that were trimmed. */
  renew(file: StoredKeyFile, removals: Removals): void {
    const { first, end } = file;
    const isFit = () => this.#has(file) && isMergeable(file, removals);
    this.#startJoin({ first, end }, removals, () =>
      isFit() ? { first, end, parts: [file] } : undefined,
    );
  }

  /** Removes the outdated files whose records others have, unless a merge is about to replace them. */
  async dropReplaced({ startOffset }: Removals): Promise<void> {
    const isReplaced = (file: StoredKeyFile) =>
      file.isOutdated &&
      !this.#isMerging(file) &&
      !this.#writes.has(this.#nameOf(file)) &&
      this.#currentIn(file, startOffset) !== undefined;
    await this.#dropAll(this.all().filter(isReplaced));
  }

  #isMerging(range: Extent): boolean {
    return [...this.#merges.keys()].some((merging) => overlaps(merging, range));
  }

  /** @param plan within `range`. It is called again when the turn has come */
  #startJoin(range: Extent, removals: Removals, plan: () => Join | undefined): void {
    if (this.#isClosed || this.#isMerging(range) || plan() === undefined) return;
    const merging = this.memory
      .merge(
        this.levelOf({ first: 0, end: Math.max(this.#fileRecords, sizeOf(range)) }),
        async () => {
          const join = this.#isClosed ? undefined : plan();
          return join === undefined || (await this.#join(join, removals));
        },
      )
      .catch((error: unknown) => {
        if (!this.#isClosed) this.#options.logger.warn("Failed to merge key files", {}, error);
      })
      .then((mayContinue) => {
        this.#merges.delete(range);
        if (mayContinue) this.merge(removals);
      });
    this.#merges.set(range, merging);
  }

  /** The files that have the records of a range, in order. Undefined if one is missing, outdated or partial. */
  #currentIn({ first, end }: Extent, startOffset: number): StoredKeyFile[] | undefined {
    const files: StoredKeyFile[] = [];
    for (let at = Math.max(first, startOffset); at < end;) {
      const file = this.at(at, "skip");
      if (file === undefined || file.isPartial) return undefined;
      files.push(file);
      at = file.end;
    }
    return files;
  }

  /**
   * The merge of all files within a range. Spans that cross its ends are left out, since they may be far larger.
   * @returns undefined if a file is missing or not fit, or if they are one file already
   */
  #joinOf(range: Extent, removals: Removals): Join | undefined {
    const files = this.#currentIn(range, removals.startOffset) ?? [];
    const parts = files.filter((file) => contains(range, file));
    if (parts.length === 0 || !parts.every((part) => isMergeable(part, removals))) return undefined;
    const extent = parts.length === files.length ? range : extentOfChain(parts);
    return contains(elementAt(parts, 0), extent) ? undefined : { ...extent, parts };
  }

  /** The partial files to be merged next, in the range of level 0 that begins at `first`. */
  #partialsOf(first: number, removals: Removals): Join | undefined {
    const range = { first, end: first + this.#fileRecords };
    const fit = this.#partials.filter((one) => overlaps(one, range) && isMergeable(one, removals));
    for (const chain of chainsOf(fit)) {
      const { first: start, end } = extentOfChain(chain);
      if (start <= Math.max(first, removals.startOffset) && end === range.end)
        return { ...range, parts: chain };
      const at = chain.findIndex((one) => end - one.end >= PARTIAL_GROWTH * (one.end - one.first));
      if (at >= 0) return { first: elementAt(chain, at).first, end, parts: chain.slice(at) };
    }
    return undefined;
  }

  /** Writes the entries of `parts` to one file, which replaces them. @returns false when that has failed */
  async #join({ parts, first, end }: Join, removals: Removals): Promise<boolean> {
    const generation = this.#generation;
    const merged = new StoredKeyFile(this, { first, end });
    const all = parts.flatMap(({ facts }) => facts ?? []);
    const { keeps, basis } = removals.filterOf(all);
    const lastTimeUs = all.findLast((facts) => facts.lastTimeUs > 0)?.lastTimeUs ?? 0;
    const label = { topicId: this.topicId, first, end, lastTimeUs, ...basis };
    const runs: SortedRun[] = [];
    const release = async () => {
      for (const run of runs.splice(0)) await run.release();
    };
    try {
      for (const part of parts) runs.push(await part.use());
      if (generation !== this.#generation) return false;
      const content = async function* () {
        const writer = writerOf(label, removals.deadlines);
        for await (const pieces of mergeRuns(runs, writer, keeps)) {
          yield pieces;
          // The result would replace what has been made of the log meanwhile.
          if (parts.some(({ isOutdated }) => isOutdated))
            throw new ObsoleteRunError("it lists removed records");
        }
        merged.paidCost = elementAt(parts, 0).paidCost;
        merged.facts = { ...label, listedCount: writer.valueCount, lowestOffset: writer.lowest };
        // The result may take the name of its part.
        await release();
      };
      const sizeBytes = runs.reduce((sum, { footer }) => sum + footer.sectionsBytes, 0);
      const isSaved = await this.#save(merged, sizeBytes, content());
      // A part may have become outdated when it was too late to give up.
      merged.isOutdated ||= parts.some(({ isOutdated }) => isOutdated);
      return isSaved;
    } catch (error) {
      if (!(error instanceof DamagedRunError)) throw error;
      if (!parts.some(({ isOutdated }) => isOutdated))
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
      const fields = { topic: topic.name, file: joinPath(dir, this.#nameOf(file)) };
      logger.warn("Dropped an unusable key file; it will be rebuilt", fields, damage);
    }
    await this.#drop(file);
  }

  /** Removes a file: it is damaged, or a larger one covers it. */
  async #drop(file: StoredKeyFile): Promise<void> {
    // Otherwise its name may belong to a newer file.
    const isListed = this.#has(file);
    this.forget(file);
    await Promise.all([file.close(), isListed && this.#remove(this.#nameOf(file))]);
  }

  forget(file: StoredKeyFile): void {
    if (file.isPartial) this.#partials = this.#partials.filter((one) => one !== file);
    else if (file.isSpan) this.#spans = this.#spans.filter((one) => one !== file);
    else if (this.#has(file)) this.#filesOf(file.level).delete(file.first);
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
    return this.#namesakeOf(file) === file;
  }

  /** The listed file that has the same name. */
  #namesakeOf({ first, end, level, isPartial, isSpan }: StoredKeyFile): StoredKeyFile | undefined {
    if (!isPartial && !isSpan) return this.#levels[level]?.get(first);
    const files = isSpan ? this.#spans : this.#partials;
    return files.find((one) => one.first === first && one.end === end);
  }

  #list(file: StoredKeyFile): void {
    if (file.isSpan) this.#spans = [...this.#spans, file];
    else if (!file.isPartial) this.#filesOf(file.level).set(file.first, file);
    else this.#partials = [...this.#partials, file].sort((one, other) => one.first - other.first);
  }

  async #dropAll(files: readonly StoredKeyFile[]): Promise<void> {
    await Promise.all(files.map((file) => this.#drop(file)));
  }

  /** Lists a new file at once, and removes those that are no longer needed. */
  async #install(file: StoredKeyFile): Promise<void> {
    const replaced = this.#namesakeOf(file);
    if (replaced !== undefined) this.forget(replaced);
    const others = this.all().filter((one) => overlaps(one, file));
    const isCovered = others.some(
      (one) => !one.isPartial && !one.isOutdated && contains(one, file),
    );
    this.#list(file);
    const needless = isCovered
      ? [file]
      : others.filter((one) => one.isPartial || contains(file, one));
    // The rest of a file that it covers only in part is made again.
    if (!isCovered) for (const one of others) one.isOutdated ||= !needless.includes(one);
    await this.#dropAll(replaced === undefined ? needless : [replaced, ...needless]);
  }

  /**
   * Writes a file under a temporary name, renames it, and lists it.
   * @param sizeBytes about the size of `content`
   * @returns false when that failed. The topic does not need the file, so the server continues
   */
  async #save(file: StoredKeyFile, sizeBytes: number, content: Content): Promise<boolean> {
    const name = this.#nameOf(file);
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

  async #write(stored: StoredKeyFile, sizeBytes: number, content: Content) {
    const { fs, dir, spareBytes = 0 } = this.#options;
    const name = this.#nameOf(stored);
    // The parts of a merged file are removed. Small files are soon made again, and checksums find what a power cut leaves.
    const isSynced = stored.level > 0;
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
    const seeded = this.#options.whenSeeded?.();
    if (seeded !== undefined) await seeded;
    const rename = () => fs.rename(temporary, joinPath(dir, name));
    const outdated = this.#namesakeOf(stored);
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
