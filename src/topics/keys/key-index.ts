// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import type { Log } from "../../storage/log.ts";
import {
  DamagedRunError,
  type KeyRange,
  ObsoleteRunError,
} from "../../storage/sorted-runs/run-format.ts";
import { Selection, type SortedKeys } from "../../storage/sorted-runs/selection.ts";
import { SortedBuffer } from "../../storage/sorted-runs/sorted-buffer.ts";
import { KEY_INDEX_OFF } from "../definitions/settings.ts";
import { KeyWaiters } from "../reading/key-waiters.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { RecordRun } from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import { erasesKeys } from "../state/erasure-point.ts";

import { factsOf, type KeyFiles, type StoredKeyFile } from "./key-files.ts";
import { type AddRecord, labelOf, writerOf } from "./key-format.ts";
import type { KeyMatches, KeyQuery, OffsetRange, UNKNOWN, WaitForIndex } from "./key-query.ts";
import { KeySearch, type Part, type Parts } from "./key-search.ts";
import { fitsLog, type IndexedState, lastTimeIn, type Source } from "./last-record.ts";
import type { Evictable } from "./memory.ts";
import { KeyBuffer, NewestKeys } from "./newest-keys.ts";
import { Removals } from "./removals.ts";
import { UnindexedOffsets } from "./unindexed-offsets.ts";
import type { Coverage } from "./wide-prefixes.ts";

/** The limits of one read while a key file is built. */
const READ_BYTES = MIB;

/** See {@link KeyIndex.isFarBehind}. */
const FAR_FILES = 8;

/** If files are written more slowly than records arrive, the keys in memory are dropped at one of these sizes. */
const RECENT_RECORDS_MAX = 2 ** 19;
const RECENT_BYTES_MAX = 24 * MIB;

/** The typical memory of a record's key. */
const RECENT_RECORD_BYTES = 40;

/** A file that lists removed records is kept for a second for every so many entries, which bounds the work of replacing it. */
const ENTRIES_PER_KEPT_SECOND = 20_000;

/** About so many records can be indexed in the time that it takes to read a single one. */
const SCANNED_PER_SEARCHED = 100;

export interface KeyIndexOptions extends Source {
  readonly files: KeyFiles;
  readonly log: Pick<Log, "compacted">;
  readonly clock: Clock;
  /** Decides under which keys a record is listed. */
  readonly addRecord: AddRecord;
  /** Whether the replica's files may have records that the topic has erased. */
  readonly hasErasedRecords: () => boolean;
  /** Called at the first read by key. */
  readonly onFirstRead?: (() => void) | undefined;
}

/** Called after each read of records in the background. It may pause, or end the work by throwing. */
export type Pace = () => Promise<void>;

/**
 * Finds the records of a key or prefix in one topic, and its tombstones. It may name records that are gone, open, aborted or
 * corrupt, so readers compare the keys in the records. It misses none but aborted ones.
 *
 * The keys of the newest records are in memory, and become a key file when there are enough. Other files are made of the
 * log: by {@link catchUp}, or by a reader that needs one earlier. A topic that is not read by key has neither.
 *
 * If the topic has turned its index off, searches work in the same way. But what they collect is only a cache in memory: it
 * is never saved, and no files are made of new records.
 */
export class KeyIndex implements Evictable, Parts {
  readonly waiters = new KeyWaiters();
  readonly removals: Removals;
  readonly unindexed = new UnindexedOffsets();
  readonly #search: KeySearch;
  readonly #options: KeyIndexOptions;
  readonly #files: KeyFiles;
  readonly #reader: PartitionReader;
  readonly #state: IndexedState;
  /** All records from its first offset to the end of the topic; undefined until it is needed, and after an eviction. */
  #recent: NewestKeys | undefined;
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
  /** Offset of the first record that was passed to the last {@link appended}. */
  appendedFrom = 0;
  /** Whether this replica has been read by key since it was opened, or since the index was last off. */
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
    this.removals = new Removals(options.state, options.log);
    this.#search = new KeySearch(this, options.state, options.files.memory, options.clock);
    // A crash may have left files of an index that is off.
    this.followState();
  }

  /**
   * Deletes the index if the topic has turned it off, and the cache of its searches when that ends. It must be called after
   * every change of the settings, of the flag `isReadByKey`, or of the result of `erasesKeys` or `hasErasedRecords`.
   * @returns whether the deletion has begun
   */
  followState(): boolean {
    const { isKept } = this;
    const isOff = !isKept && this.#state.settings.keyIndex === KEY_INDEX_OFF;
    // A replica that gets a snapshot may have missed the whole time in which the index was off.
    const mustFree = isOff !== this.#isOff || (this.#isKept && !isKept);
    [this.#isOff, this.#isKept] = [isOff, isKept];
    if (!mustFree) return false;
    this.#wasRead = false;
    this.#freeing = Promise.all([this.#freeing, this.discard()]).then(() => undefined);
    return true;
  }

  /** Whether every replica keeps the index. An erasure needs it for its tombstones. */
  get isKept(): boolean {
    const state = this.#state;
    return state.isReadByKey || erasesKeys(state) || this.#options.hasErasedRecords();
  }

  /** Whether only this replica knows that the topic is read by key. */
  get hasUnannouncedRead(): boolean {
    const { settings, isReadByKey } = this.#state;
    return this.#wasRead && !isReadByKey && settings.keyIndex !== KEY_INDEX_OFF;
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
    if (recent !== undefined) {
      const isTooFar = firstOffset + records.count - recent.firstOffset > RECENT_RECORDS_MAX;
      if (recent.nextOffset !== firstOffset || isTooFar || recent.bytes > RECENT_BYTES_MAX)
        this.evict();
      else {
        recent.add(records);
        this.#files.memory.resized(this, recent.bytes);
        this.#saveRecent(recent);
      }
    }
    this.waiters.appended(records);
  }

  /** Makes files of the keys in memory, as far as they fill one. */
  #saveRecent(recent: NewestKeys): void {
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
   * @returns "stuck" if a file could not be saved
   */
  async catchUp(pace: Pace): Promise<"current" | "advanced" | "stuck"> {
    const [files, state] = [this.#files, this.#state];
    await files.load();
    // After a restart, the log may not have reached the end of a file again.
    const unchecked = files.all().find(({ facts, end }) => !facts && end <= state.nextOffset);
    if (unchecked !== undefined) {
      await this.#check(unchecked);
      return "advanced";
    }
    const recentBytes = (state.nextOffset - this.#filesEnd + 1) * RECENT_RECORD_BYTES;
    if (this.#recent === undefined && files.memory.canSpare(recentBytes))
      await this.#loadRecent(pace);
    this.#followRemovals();
    const first = this.#firstMissing();
    this.#hasCaughtUp ||= first === undefined || this.missingCount === 0;
    if (first === undefined) return await this.#saveRefused();
    return (await this.#make(first, pace)) ? "advanced" : "stuck";
  }

  /** Writes a file that is only in memory because the disk has refused it. */
  async #saveRefused(): Promise<"current" | "advanced" | "stuck"> {
    const file = this.#files.visible().find(({ unsaved, isWhole }) => unsaved && isWhole);
    if (file?.unsaved === undefined || file.facts === undefined) return "current";
    return (await this.#files.add(file.facts, file.level, [file.unsaved], true))
      ? "advanced"
      : "stuck";
  }

  /** Has the files replaced that list removed records, and starts the merges that have waited for transactions. */
  #followRemovals(): void {
    const [files, { removals }] = [this.#files, this];
    const nowMs = this.#options.clock.monotonicMs();
    files.merge(removals);
    for (const file of files.visible()) {
      const { facts } = file;
      if (facts === undefined) continue;
      file.seenMs ??= nowMs;
      file.isOutdated ||= removals.listsForgotten(facts);
      const keptMs = 1_000 * Math.floor(facts.listedCount / ENTRIES_PER_KEPT_SECOND);
      if (nowMs < file.seenMs + keptMs) continue;
      file.isOutdated ||= removals.listsCompacted(facts);
      if (facts.lowestOffset >= removals.startOffset) continue;
      file.seenMs = nowMs;
      files.renew(file, removals);
    }
  }

  /** A reader has found none of these records. A file is made again when such searches have cost as much as that does. */
  noteRemoved(offsets: readonly number[]): void {
    for (const offset of offsets) {
      const file = this.#files.at(offset);
      if (file?.facts === undefined) continue;
      file.missedCount += 1;
      if (file.missedCount * SCANNED_PER_SEARCHED > file.facts.listedCount) file.isOutdated = true;
    }
  }

  /** The oldest range whose file is missing or outdated. One with corrupt records could not be saved, and is left to readers. */
  #firstMissing(): number | undefined {
    const files = this.#files;
    const filesEnd = files.firstOf(this.#state.nextOffset);
    for (let first = files.firstOf(this.#state.startOffset); first < filesEnd;) {
      const end = first + files.recordsOf(0);
      const file = files.at(first, "skip");
      const isPassed = end <= this.#state.startOffset || this.unindexed.hasAnyBetween(first, end);
      if (file === undefined && !isPassed) return first;
      first = file?.end ?? end;
    }
    return undefined;
  }

  /** False when no record at or after `offset` is in the range. True also when that is not known at once. */
  mayHaveFrom(range: KeyRange, offset: number): boolean {
    const [recent, { nextOffset }] = [this.#recent, this.#state];
    if (offset >= nextOffset) return false;
    if (recent === undefined || offset < recent.firstOffset) return true;
    if (this.unindexed.hasAnyBetween(offset, nextOffset)) return true;
    const selection = new Selection(offset, nextOffset, 1, false);
    for (let at = offset; at < selection.before; at = recent.at(at).end)
      recent.at(at).keys.select(range, selection);
    return selection.finish().length > 0;
  }

  /** A reader wants records by their key, so the index is kept from now on. Searches for an erasure do not count. */
  noteRead(): void {
    if (this.#wasRead || this.#state.settings.keyIndex === KEY_INDEX_OFF) return;
    this.#wasRead = true;
    this.#options.onFirstRead?.();
  }

  /**
   * The offsets that are listed in a range of `key-format.ts`. It does not wait for records to be indexed, so it may have to be
   * called again from `resumeOffset`. It stops at an offset that has been trimmed meanwhile, which the caller must check.
   *
   * @param query within the topic
   * @throws DRAINING
   */
  async find(range: KeyRange, query: KeyQuery): Promise<KeyMatches> {
    if (!this.#files.isLoaded) await this.#files.load();
    return await this.#search.find(range, query);
  }

  /**
   * For each of these single keys, the last committed offset that is listed within `offsets`, or -1. It reads no record, and
   * ignores {@link unindexed}.
   * @param common a key that is listed wherever one of `keys` is. Files without it are skipped
   * @throws DRAINING
   */
  async findLast(
    keys: readonly KeyRange[],
    offsets: OffsetRange,
    wait: WaitForIndex,
    common?: KeyRange,
  ): Promise<number[] | typeof UNKNOWN> {
    if (!this.#files.isLoaded) await this.#files.load();
    return await this.#search.findLast(keys, offsets, wait, common);
  }

  /** See `StoredKeyFile.coverageOf`, of the file that covers `offset`. */
  coverageAt(offset: number, range: KeyRange): Coverage | undefined {
    return this.#files.at(offset)?.coverageOf(range);
  }

  partAt(offset: number): Part | undefined {
    this.#refuseClosed();
    const recent = this.#recent;
    if (recent === undefined || offset < recent.firstOffset) return this.#files.at(offset);
    this.#files.memory.used(this, recent.bytes);
    return recent.at(offset);
  }

  index(offset: number): Promise<void> {
    const first = this.#files.firstOf(offset);
    const isRecent = first + this.#files.recordsOf(0) > this.#state.nextOffset;
    if (!isRecent) this.#files.memory.scanWaitCount += 1;
    return this.#waitFor(isRecent ? this.#loadRecent() : this.#make(first));
  }

  async use(part: Part, isExact: boolean, work: (keys: SortedKeys) => unknown): Promise<boolean> {
    const [files, { removals }] = [this.#files, this];
    if (part instanceof KeyBuffer) {
      await work(part.keys);
      if (!isExact || !removals.listsForgotten(part.facts)) return true;
      this.evict();
      return false;
    }
    if (!((part.facts || (await this.#check(part))) && (await files.inspect(part, work)))) {
      // A file that a merge has replaced meanwhile is no loss.
      if (files.at(part.first) === undefined) this.#hasCaughtUp = false;
      return false;
    }
    if (!isExact || !removals.listsForgotten(part.facts!)) return true;
    await files.dropDamaged(part, new ObsoleteRunError("it may list aborted records"));
    return false;
  }

  async indexAgain(offset: number): Promise<void> {
    await this.#reader.readKept(offset, { recordsMax: 1, bytesMax: 1, endOffset: offset + 1 });
    this.#forget();
    this.unindexed.clear();
    for (const file of this.#files.all()) if (!file.isWhole) file.evict();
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
    this.#forget();
    this.#hasCaughtUp = false;
    this.waiters.wakeAll();
  }

  /** Drops what is in memory, and what is being read. */
  #forget(): void {
    this.#generation += 1;
    this.#search.prefixes.clear();
    this.evict();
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
    this.unindexed.dropBefore(offset);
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
    this.#search.prefixes.clear();
    this.evict();
    await Promise.allSettled([this.#freeing, this.#loadingRecent, ...this.#running]);
    await this.#files.close();
  }

  #refuseClosed(): void {
    if (this.#isClosed)
      throw new ProglogError("DRAINING", "Cannot read by key: the topic is closed");
  }

  /** Compares a file that was found on the disk with the log. @returns false if it was dropped */
  #check(file: StoredKeyFile): Promise<boolean> {
    return this.#files.inspect(file, async (run) => {
      const label = labelOf(run, this.#files.topicId);
      if (!(await ifSound(fitsLog(this.#options, label))))
        throw new DamagedRunError("it indexes different records");
      file.facts = factsOf(run, label);
      this.#files.merge(this.removals);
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
    const recent = new NewestKeys(
      files.firstOf(state.nextOffset),
      files.recordsOf(0),
      this.removals,
      this.#options.addRecord,
    );
    recent.nextOffset = Math.max(recent.firstOffset, state.startOffset);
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
    const { removals } = this;
    const recent = this.#recent;
    const buffer = recent && first >= recent.firstOffset ? recent.at(first) : undefined;
    const known = buffer && !removals.listsForgotten(buffer.facts) ? buffer : undefined;
    const [keys, source] = [known?.keys ?? new SortedBuffer(first), known?.facts ?? removals.basis];
    const level = known ? 0 : await this.#gather(keys, first, pace);
    const end = first + files.recordsOf(level);
    const lastTimeUs = await ifSound(lastTimeIn(this.#options, first, end));
    this.#refuseClosed();
    const range = { ...source, first, end };
    const isOvertaken = generation !== this.#generation || removals.listsForgotten(range);
    if (isOvertaken || end <= state.startOffset) return true;
    // Only a whole file is saved.
    const isWhole =
      !this.#isOff && lastTimeUs !== undefined && !this.unindexed.hasAnyBetween(first, end);
    const { keeps, basis } = removals.filterOf([range]);
    const label = { topicId: files.topicId, first, end, lastTimeUs: lastTimeUs ?? 0, ...basis };
    const writer = writerOf(label);
    keys.writeTo(writer, keeps);
    const parts = writer.finish();
    const facts = { ...label, listedCount: writer.valueCount, lowestOffset: writer.lowest };
    const isSaved = await files.add(facts, level, parts, isWhole);
    if (isSaved) files.merge(removals);
    return isSaved;
  }

  /**
   * Adds the keys of the records from `first` on. Where compaction has left few records, it continues to the end of a
   * higher level, so that the work depends on the number of records and not of offsets.
   * @returns the level of the file that they make
   */
  async #gather(entries: SortedBuffer, first: number, pace: Pace | undefined): Promise<number> {
    const [files, state] = [this.#files, this.#state];
    const { addRecord } = this.#options;
    const capacity = files.recordsOf(0);
    let [next, recordCount] = [first, 0];
    for (let level = 0; ; level += 1) {
      const end = first + files.recordsOf(level);
      const countBefore = entries.count;
      while (next < end) {
        const run = await this.#read(next, end);
        next = run?.resumeOffset ?? Math.min(end, state.startOffset);
        recordCount += run?.count ?? 0;
        for (let at = 0; run !== undefined && at < run.count && recordCount <= capacity; at += 1)
          addRecord(entries, run.bytes, run.starts[at]!, run.ends[at]!, run.offsets[at]!);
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
      if (!mayFit || !isAligned || this.unindexed.hasAnyBetween(first, end)) return level;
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
      return emptyRun(this.unindexed.add(offset, await this.#reader.frameEnd(offset), endOffset));
    }
  }
}
