// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { KeyWaiters } from "../reading/key-waiters.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { HASHED_RECORDS, type HashRecords, KEYLESS, type KeyHash } from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { KeyEntries } from "./key-entries.ts";
import type { KeyQuery } from "./key-file.ts";
import type { KeyFiles, StoredKeyFile } from "./key-files.ts";
import { DamagedKeyFileError, toFileHash } from "./key-format.ts";
import { fitsLog, lastTimeIn, type Source } from "./last-record.ts";
import type { Evictable } from "./memory.ts";
import { RecentKeys } from "./recent-keys.ts";
import { UnindexedOffsets } from "./unindexed-offsets.ts";

/** Key files that one look-up reads at the same time. */
const READS_MAX = 8;

/** The limits of one read while a key file is built. */
const READ_BYTES = MIB;

/** See {@link KeyIndex.isFarBehind}. */
const FAR_FILES = 4;

/** If files are written more slowly than records arrive, the keys in memory are dropped at this number: 4 to 7 MB. */
const RECENT_RECORDS_MAX = 2 ** 19;

/** The memory of a record's key, with its place in a table. */
const RECENT_RECORD_BYTES = 14;

/**
 * The files are made again if the topic has fewer bytes than this for each record that they list. No record is smaller than
 * twice this size, so at least half of them have been removed.
 */
const LISTED_RECORD_BYTES_MIN = 14;

/** About so many records can be indexed in the time that it takes to read a single one. */
const SCANNED_PER_SEARCHED = 100;

/** Shared by all calls, which are synchronous. */
const hashes = new Int32Array(2 * HASHED_RECORDS);

/** Offsets of records that may have a key. */
export interface KeyMatches {
  readonly offsets: readonly number[];
  /** Where to continue: none is missing between the start and here. */
  readonly resumeOffset: number;
  /** Set if the search has stopped at records that are being indexed. It can continue when this has resolved. */
  readonly indexing?: Promise<void> | undefined;
}

/** Whether the topic has every replica keep an index, leaves that to a replica's first search, or has turned the index off. */
export type IndexUse = "kept" | "on-demand" | "off";

export interface KeyIndexOptions extends Source {
  readonly files: KeyFiles;
  /** See `indexed-hashes.ts`. */
  readonly hash: HashRecords;
  readonly use: () => IndexUse;
  /** Called at the first search. */
  readonly onFirstRead?: (() => void) | undefined;
}

/** Called after each read of records in the background. It may pause, or end the work by throwing. */
export type Pace = () => Promise<void>;

/**
 * Finds the records of a key in one topic. It may name records that are gone, open or aborted, or that have another key,
 * so readers compare the keys in the records. It never misses one.
 *
 * The keys of the newest records are in memory, and become a key file when there are enough. Other files are made of the
 * log: by {@link catchUp}, or by a reader that needs one earlier. A topic that is not read by key has neither.
 *
 * If the topic has turned its index off, searches work in the same way. But what they collect is only a cache in memory: it
 * is never saved, and no files are made of new records.
 */
export class KeyIndex implements Evictable {
  readonly waiters = new KeyWaiters();
  readonly #options: KeyIndexOptions;
  readonly #files: KeyFiles;
  readonly #reader: PartitionReader;
  readonly #state: PartitionState;
  /** All records from its first offset to the end of the topic; undefined until it is needed, and after an eviction. */
  #recent: RecentKeys | undefined;
  #loadingRecent: Promise<void> | undefined;
  /** Files that are being made, or will be when other topics' are done, by first offset. False: it was not saved. */
  readonly #builds = new Map<number, Promise<boolean>>();
  /** Those that are being made. */
  readonly #running = new Set<Promise<boolean>>();
  /** Readers that wait for records to be indexed. Work in the background does not pause meanwhile. */
  #waitingCount = 0;
  /** Where the file begins that is made next of the records in memory. */
  #nextFirst = 0;
  /** What was read at a lower value may be of other records. */
  #generation = 0;
  #hasCaughtUp = false;
  #isClosed = false;
  readonly #unindexed = new UnindexedOffsets();
  /** Offset of the first record that was passed to the last {@link appended}. */
  appendedFrom = 0;
  /** Whether this replica has been searched since it was opened, or since the index was last off. */
  #wasRead = false;
  /** The topic's use of the index, as of the last {@link followState}. */
  #isOff = false;
  #isKept = false;
  #freeing: Promise<unknown> | undefined;

  constructor(options: KeyIndexOptions) {
    this.#options = options;
    this.#files = options.files;
    this.#reader = options.reader;
    this.#state = options.state;
    // A crash may have left files of an index that is off.
    this.followState();
  }

  /**
   * Deletes the index if the topic has turned it off, and the cache of its searches when that ends. It must be called after
   * every change of its use.
   * @returns whether the deletion has begun
   */
  followState(): boolean {
    const [isOff, { isKept }] = [this.#options.use() === "off", this];
    // A replica that gets a snapshot may have missed the whole time in which the index was off.
    const mustFree = isOff !== this.#isOff || (this.#isKept && !isKept);
    [this.#isOff, this.#isKept] = [isOff, isKept];
    if (!mustFree) return false;
    this.#wasRead = false;
    this.#freeing = Promise.all([this.#freeing, this.discard()]).then(() => undefined);
    return true;
  }

  /** See `KeyFilesOptions.variant`. */
  get variant(): string {
    return this.#files.variant;
  }

  /** Whether every replica keeps the index. */
  get isKept(): boolean {
    return this.#options.use() === "kept";
  }

  /** Whether the index is to be kept current. */
  get isWanted(): boolean {
    return this.#wasRead || this.isKept;
  }

  /**
   * The number of offsets that a search would first have to scan, apart from the newest, which fill no file yet. It is
   * undefined while the files are not known.
   */
  get missingCount(): number | undefined {
    const [start, end] = [this.#state.startOffset, this.#filesEnd];
    if (start >= end) return 0;
    if (!this.#files.isLoaded) return undefined;
    let count = end - start;
    for (const file of this.#files.visible())
      count -= Math.max(0, Math.min(end, file.end) - Math.max(start, file.first));
    return count;
  }

  /** Whether the index has not been complete since the replica was opened or copied, or lost a file. Others serve readers better. */
  get isBehind(): boolean {
    if (this.#hasCaughtUp || !this.isWanted) return false;
    return this.#state.startOffset < this.#files.firstOf(this.#state.nextOffset);
  }

  /** Whether the scan of the missing records would take longer than a change of the leader. */
  get isFarBehind(): boolean {
    return this.isBehind && (this.missingCount ?? 0) > FAR_FILES * this.#files.recordsOf(0);
  }

  /** Below this offset, only files can have the keys. */
  get #filesEnd(): number {
    return this.#recent?.firstOffset ?? this.#files.firstOf(this.#state.nextOffset);
  }

  /** Hot: called for the records of every applied entry, when they are in the log. */
  appended(records: RecordSpans, firstOffset: number): void {
    this.appendedFrom = firstOffset;
    const recent = this.#recent;
    if (recent === undefined) {
      if (!this.waiters.isEmpty) this.waiters.allAppended(records, this.#options.hash);
      return;
    }
    recent.add(records, this.waiters.isEmpty ? undefined : this.waiters);
    const hasMissed = recent.nextOffset !== firstOffset + records.count;
    if (hasMissed || recent.nextOffset - recent.firstOffset > RECENT_RECORDS_MAX) {
      this.evict();
      return;
    }
    this.#files.memory.resized(this, recent.bytes);
    this.#saveRecent(recent);
  }

  /** Makes files of the keys in memory, as far as they fill one. */
  #saveRecent(recent: RecentKeys): void {
    const records = this.#files.recordsOf(0);
    while (this.#recent === recent && this.#nextFirst + records <= recent.nextOffset) {
      if (this.#isOff) {
        this.evict();
        return;
      }
      const first = this.#nextFirst;
      this.#nextFirst += records;
      void this.#make(first)
        .catch(() => undefined) // `catchUp` meets the reason
        .then(() => {
          if (this.#recent !== recent) return;
          const unsaved = [...this.#builds.keys()].filter((one) => one >= recent.firstOffset);
          recent.dropBefore(unsaved.reduce((low, one) => Math.min(low, one), this.#nextFirst));
          this.#files.memory.resized(this, recent.bytes);
        });
    }
  }

  /**
   * Takes one step toward an index that needs no scan: it checks a file, loads the newest keys, or makes a file.
   * @param topicBytes the decoded size of the topic
   * @returns "stuck" if a file could not be saved
   */
  async catchUp(topicBytes: number, pace: Pace): Promise<"current" | "advanced" | "stuck"> {
    const [files, state] = [this.#files, this.#state];
    await files.load();
    // After a restart, the log may not have reached the end of a file again.
    const unchecked = files
      .all()
      .find(({ listedCount, end }) => listedCount === undefined && end <= state.nextOffset);
    if (unchecked !== undefined) {
      await this.#check(unchecked);
      return "advanced";
    }
    const recentBytes = (state.nextOffset - this.#filesEnd + 1) * RECENT_RECORD_BYTES;
    if (this.#recent === undefined && files.memory.canSpare(recentBytes))
      await this.#loadRecent(pace);
    this.#outdateIfMostlyGone(topicBytes);
    const first = this.#firstMissing();
    this.#hasCaughtUp ||= first === undefined || this.missingCount === 0;
    if (first === undefined) return await this.#saveRefused();
    return (await this.#make(first, pace)) ? "advanced" : "stuck";
  }

  /** Writes a file that is only in memory because the disk has refused it. */
  async #saveRefused(): Promise<"current" | "advanced" | "stuck"> {
    const file = this.#files.visible().find(({ unsaved, isWhole }) => unsaved && isWhole);
    if (file?.unsaved === undefined) return "current";
    const { first, level, unsaved, listedCount = 0 } = file;
    const isSaved = await this.#files.add({
      first,
      level,
      parts: [unsaved],
      listedCount,
      isWhole: true,
    });
    if (isSaved) this.#files.merge(this.#state.startOffset);
    return isSaved ? "advanced" : "stuck";
  }

  /** Files keep listing the records that compaction removes, so they would outgrow a topic with few keys. */
  #outdateIfMostlyGone(topicBytes: number): void {
    const all = this.#files.all().filter(({ end }) => end > this.#state.startOffset);
    if (all.some(({ isOutdated }) => isOutdated)) return;
    const listedCount = all.reduce((sum, file) => sum + (file.listedCount ?? 0), 0);
    if (listedCount <= topicBytes / LISTED_RECORD_BYTES_MIN + this.#files.recordsOf(1)) return;
    for (const file of all) file.isOutdated = true;
  }

  /** A reader has found none of these records. A file is made again when such searches have cost as much as that does. */
  noteRemoved(offsets: readonly number[]): void {
    for (const offset of offsets) {
      const file = this.#files.at(offset);
      if (file?.listedCount === undefined) continue;
      file.missedCount += 1;
      if (file.missedCount * SCANNED_PER_SEARCHED > file.listedCount) file.isOutdated = true;
    }
  }

  /** The oldest range whose file is missing or outdated. One with corrupt records could not be saved, and is left to readers. */
  #firstMissing(): number | undefined {
    const files = this.#files;
    const filesEnd = files.firstOf(this.#state.nextOffset);
    for (let first = files.firstOf(this.#state.startOffset); first < filesEnd; ) {
      const end = first + files.recordsOf(0);
      const file = files.at(first, "skip");
      const isPassed = end <= this.#state.startOffset || this.#unindexed.hasAnyBetween(first, end);
      if (file === undefined && !isPassed) return first;
      first = file?.end ?? end;
    }
    return undefined;
  }

  /** False when no record at or after `offset` has this hash. True also when that is not known at once. */
  mayHaveFrom(hash: KeyHash, offset: number): boolean {
    if (offset >= this.#state.nextOffset) return false;
    if (this.#unindexed.hasAnyBetween(offset, this.#state.nextOffset)) return true;
    const recent = this.#recent;
    const isKnown = recent !== undefined && offset >= recent.firstOffset;
    return !isKnown || recent.latest(hash, offset) !== undefined;
  }

  /**
   * Offsets of records whose key has this hash. It does not wait for records to be indexed, so it may have to be
   * called again from `resumeOffset`. It stops at an offset that has been trimmed meanwhile, which the caller must check.
   *
   * @param query within the topic
   * @throws DRAINING
   */
  async find(wanted: KeyHash, query: KeyQuery): Promise<KeyMatches> {
    return this.#withDamaged(await this.#find(wanted, query), query);
  }

  /** Readers that come to a damaged record report it, if it was not repaired meanwhile. */
  #withDamaged(matches: KeyMatches, query: KeyQuery): KeyMatches {
    const { offsets, resumeOffset } = matches;
    const { newestFirst, max } = query;
    const [from, before] = newestFirst ? [resumeOffset, query.before] : [query.from, resumeOffset];
    if (!this.#unindexed.hasAnyBetween(from, before)) return matches;
    const all = [...new Set([...offsets, ...this.#unindexed.find({ ...query, from, before })])];
    all.sort((one, other) => (newestFirst ? other - one : one - other));
    const last = all[max - 1];
    if (last === undefined) return { offsets: all, resumeOffset };
    return { offsets: all.slice(0, max), resumeOffset: newestFirst ? last : last + 1 };
  }

  async #find(wanted: KeyHash, query: KeyQuery): Promise<KeyMatches> {
    if (!this.#wasRead && !this.#isOff) {
      this.#wasRead = true;
      this.#options.onFirstRead?.();
    }
    await this.#files.load();
    const offsets: number[] = [];
    const { newestFirst, from, before, max } = query;
    let at = newestFirst ? before : from;
    while (offsets.length < max && (newestFirst ? at > from : at < before)) {
      this.#refuseClosed();
      // The record to be searched next.
      const next = newestFirst ? at - 1 : at;
      if (next < this.#state.startOffset) break;
      const recent = this.#recent;
      const isInMemory = recent !== undefined && next >= recent.firstOffset;
      const nearest = isInMemory ? undefined : this.#files.at(next);
      if (nearest?.tryRuleOut(toFileHash(wanted))) {
        at = newestFirst ? Math.max(from, nearest.first) : Math.min(before, nearest.end);
        continue;
      }
      const rest = {
        newestFirst,
        max: max - offsets.length,
        ...(newestFirst ? { from, before: at } : { from: at, before }),
      };
      if (isInMemory) {
        const since = Math.max(rest.from, recent.firstOffset);
        const found = newestFirst
          ? recent.newestFirst(wanted, since, rest.before, rest.max)
          : recent.oldestFirst(wanted, since, rest.before, rest.max);
        offsets.push(...found);
        at = newestFirst ? since : before;
        this.#files.memory.used(this, recent.bytes);
        continue;
      }
      const files = this.#filesFrom(next, rest);
      if (files.length > 0) {
        const found = await this.#findIn(files, toFileHash(wanted), rest);
        if (found === undefined) continue; // one was damaged
        offsets.push(...found);
        const last = files.at(-1);
        at = newestFirst ? Math.max(from, last?.first ?? 0) : Math.min(before, last?.end ?? 0);
        continue;
      }
      const first = this.#files.firstOf(next);
      const isRecent = first + this.#files.recordsOf(0) > this.#state.nextOffset;
      if (!isRecent) this.#files.memory.scanWaitCount += 1;
      const indexing = this.#waitFor(isRecent ? this.#loadRecent() : this.#make(first));
      indexing.catch(() => {}); // a search that waits for it gets the error
      return { offsets, resumeOffset: at, indexing };
    }
    const last = offsets.at(-1);
    if (offsets.length < max || last === undefined) return { offsets, resumeOffset: at };
    return { offsets, resumeOffset: newestFirst ? last : last + 1 };
  }

  async #waitFor(work: Promise<unknown>): Promise<void> {
    this.#waitingCount += 1;
    try {
      await work;
    } finally {
      this.#waitingCount -= 1;
    }
  }

  /** Another server's snapshot has replaced the state. */
  reset(): void {
    this.#generation += 1;
    this.#hasCaughtUp = false;
    this.evict();
    this.waiters.wakeAll();
  }

  /** The records in memory are read again when they are needed. */
  evict(): void {
    this.#recent = undefined;
    this.#files.memory.forget(this);
  }

  /** Forgets all keys, also those in files. They are read again when they are needed. */
  async discard(): Promise<void> {
    this.reset();
    await this.#files.discard();
  }

  /** All records below `offset` are gone. */
  async freeBefore(offset: number): Promise<void> {
    this.#unindexed.dropBefore(offset);
    await this.#files.dropBefore(offset);
  }

  /** See `KeyFiles.scrub`. */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<void> {
    if (!(await this.#files.scrub(pace))) this.#hasCaughtUp = false;
  }

  /** Resolves when no file is being made or merged. */
  async idle(): Promise<void> {
    await Promise.allSettled([this.#freeing, this.#loadingRecent, ...this.#builds.values()]);
    await this.#files.idle();
  }

  /** Ends what is being made. Does not wait for other topics. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.evict();
    await Promise.allSettled([this.#freeing, this.#loadingRecent, ...this.#running]);
    await this.#files.close();
  }

  #refuseClosed(): void {
    if (this.#isClosed)
      throw new ProglogError("DRAINING", "Cannot read by key: the topic is closed");
  }

  /** Files to be searched, in their order, up to the first that is missing or that memory covers. */
  #filesFrom(next: number, { from, before, newestFirst, max }: KeyQuery): StoredKeyFile[] {
    const files: StoredKeyFile[] = [];
    const recentFirst = this.#recent?.firstOffset ?? Number.POSITIVE_INFINITY;
    const countMax = Math.min(READS_MAX, max);
    let offset = next;
    while (offset >= from && offset < before && offset < recentFirst && files.length < countMax) {
      const file = this.#files.at(offset);
      if (file === undefined) break;
      files.push(file);
      offset = newestFirst ? file.first - 1 : file.end;
    }
    return files;
  }

  /** @returns undefined when a file was damaged, and is dropped */
  async #findIn(
    files: readonly StoredKeyFile[],
    fileHash: number,
    query: KeyQuery,
  ): Promise<number[] | undefined> {
    const search = async (file: StoredKeyFile): Promise<number[] | undefined> => {
      if (file.listedCount === undefined && !(await this.#check(file))) return undefined;
      try {
        return await file.find(fileHash, query);
      } catch (error) {
        if (!(error instanceof DamagedKeyFileError)) throw error;
        // A file that a merge has replaced meanwhile is no loss.
        if (this.#files.at(file.first) === file) this.#hasCaughtUp = false;
        await this.#files.dropDamaged(file, error);
        return undefined;
      }
    };
    const found: number[] = [];
    for (const part of await Promise.all(files.map(search))) {
      if (part === undefined) return undefined;
      for (const offset of part) if (found.length < query.max) found.push(offset);
    }
    return found;
  }

  /** Compares a file that was found on the disk with the log. @returns false if it was dropped */
  #check(file: StoredKeyFile): Promise<boolean> {
    return this.#files.inspect(file, async (opened) => {
      if (!(await ifSound(fitsLog(this.#options, opened))))
        throw new DamagedKeyFileError("it indexes different records");
      file.listedCount = opened.footer.records;
      this.#files.merge(this.#state.startOffset);
    });
  }

  /** Reads the records that no complete file can cover yet, and keeps up with appends from then on. */
  #loadRecent(pace?: Pace): Promise<void> {
    this.#loadingRecent ??= this.#readRecent(pace).finally(() => {
      this.#loadingRecent = undefined;
    });
    return this.#loadingRecent;
  }

  /** Loads nothing if some of the records are trimmed or replaced meanwhile. */
  async #readRecent(pace: Pace | undefined): Promise<void> {
    const [files, state, generation] = [this.#files, this.#state, this.#generation];
    const recent = new RecentKeys(files.firstOf(state.nextOffset), this.#options.hash);
    recent.skipTo(state.startOffset);
    // With pauses, it might never catch up with appends.
    const pacedEnd = state.nextOffset;
    while (recent.nextOffset < state.nextOffset) {
      const run = await this.#read(recent.nextOffset, state.nextOffset);
      if (run !== undefined) recent.addRun(run);
      run?.giveBack?.();
      await this.#pace(recent.nextOffset < pacedEnd ? pace : undefined);
      if (run === undefined || generation !== this.#generation) return;
    }
    this.#refuseClosed();
    // In the same turn, so that no record is appended in between.
    this.#recent = recent;
    this.#nextFirst = recent.firstOffset;
    files.memory.used(this, recent.bytes);
    this.#saveRecent(recent);
  }

  async #pace(pace: Pace | undefined): Promise<void> {
    if (this.#waitingCount === 0) await pace?.();
    this.#refuseClosed();
  }

  /** Makes a key file that begins at `first`, unless there is one. @returns false if it could not be saved */
  #make(first: number, pace?: Pace): Promise<boolean> {
    const known = this.#builds.get(first);
    if (known !== undefined) return known;
    const build = this.#files.memory
      .build(() => {
        const running = this.#build(first, pace).finally(() => this.#running.delete(running));
        this.#running.add(running);
        return running;
      })
      .finally(() => this.#builds.delete(first));
    this.#builds.set(first, build);
    return build;
  }

  async #build(first: number, pace: Pace | undefined): Promise<boolean> {
    const [files, state, generation] = [this.#files, this.#state, this.#generation];
    this.#refuseClosed();
    if (files.at(first, "skip") !== undefined) return true;
    const entries = new KeyEntries(files.recordsOf(0));
    const recent = this.#recent;
    let level = 0;
    if (recent !== undefined && first >= recent.firstOffset) {
      const add = (high: number, low: number, offset: number) =>
        entries.add(high, low, offset - first);
      recent.visit(first, first + files.recordsOf(0), add);
    } else level = await this.#gather(entries, first, pace);
    const end = first + files.recordsOf(level);
    const lastTimeUs = await ifSound(lastTimeIn(this.#options, first, end));
    this.#refuseClosed();
    if (generation !== this.#generation || end <= state.startOffset) return true;
    // Only a whole file is saved.
    const isWhole =
      !this.#isOff && lastTimeUs !== undefined && !this.#unindexed.hasAnyBetween(first, end);
    const listedCount = entries.count;
    const parts = entries.toFile(files.stampId, { first, end, lastTimeUs: lastTimeUs ?? 0 });
    const isSaved = await files.add({ first, level, parts, listedCount, isWhole });
    if (isSaved) files.merge(state.startOffset);
    return isSaved;
  }

  /**
   * Adds the keys of the records from `first` on. Where compaction has left few records, it continues to the end of a
   * higher level, so that the work depends on the number of records and not of offsets.
   * @returns the level of the file that they make
   */
  async #gather(entries: KeyEntries, first: number, pace: Pace | undefined): Promise<number> {
    const [files, state] = [this.#files, this.#state];
    const capacity = files.recordsOf(0);
    let [next, recordCount] = [first, 0];
    for (let level = 0; ; level += 1) {
      const end = first + files.recordsOf(level);
      const countBefore = entries.count;
      while (next < end) {
        const run = await this.#read(next, end);
        next = run?.resumeOffset ?? Math.min(end, state.startOffset);
        recordCount += run?.count ?? 0;
        if (run !== undefined && recordCount <= capacity)
          addKeys(entries, run, first, this.#options.hash);
        run?.giveBack?.();
        if (recordCount > capacity) {
          entries.truncate(countBefore);
          return level - 1;
        }
        await this.#pace(pace);
      }
      if (level + 1 === files.levelCount) return level;
      const records = files.recordsOf(level + 1);
      const mayFit = (recordCount * records) / (end - first) <= capacity;
      const isAligned = first % records === 0 && first + records <= state.gapEnd;
      if (!mayFit || !isAligned || this.#unindexed.hasAnyBetween(first, end)) return level;
    }
  }

  /** As `PartitionReader.readKept`. A damaged frame is noted, and left out. */
  async #read(offset: number, endOffset: number): Promise<RecordRun | undefined> {
    const recordsMax = Math.min(endOffset - offset, this.#files.recordsOf(0));
    const limits = { recordsMax, bytesMax: READ_BYTES, endOffset };
    try {
      return await this.#reader.readKept(offset, { ...limits, givesBack: true });
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      return emptyRun(this.#unindexed.add(offset, await this.#reader.frameEnd(offset), endOffset));
    }
  }
}

/** @param first the offset from which places are counted */
function addKeys(entries: KeyEntries, run: RecordRun, first: number, hash: HashRecords): void {
  for (let from = 0; from < run.count; from += HASHED_RECORDS) {
    const to = Math.min(run.count, from + HASHED_RECORDS);
    hash(run, from, to, hashes);
    for (let record = from, at = 0; record < to; record += 1, at += 2) {
      const high = hashes[at] ?? KEYLESS;
      if (high !== KEYLESS) entries.add(high, hashes[at + 1]!, run.offsets[record]! - first);
    }
  }
}
