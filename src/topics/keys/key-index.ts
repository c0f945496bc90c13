// biome-ignore-all lint/style/noNonNullAssertion: a file has its facts once it has been checked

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
import { type ListedKey, Selection, type SortedKeys } from "../../storage/sorted-runs/selection.ts";
import { KEY_INDEX_OFF } from "../definitions/settings.ts";
import { KeyWaiters } from "../reading/key-waiters.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type { RecordRun } from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import { erasesKeys } from "../state/erasure-point.ts";
import { splitOffsetOf } from "../state/splits.ts";
import type { ExactRanges } from "../transactions/ranges.ts";
import { DeadEntries, isOld } from "./dead-entries.ts";
import { KeyBuffer } from "./key-buffer.ts";
import { type Extent, factsOf, type KeyFiles, type StoredKeyFile } from "./key-files.ts";
import { type AddRecord, writerOf } from "./key-format.ts";
import type {
  KeyMatches,
  KeyQuery,
  LastQuery,
  OffsetRange,
  UNKNOWN,
  WaitForIndex,
} from "./key-query.ts";
import { KeySearch, type Part, type Parts } from "./key-search.ts";
import { fitsLog, type IndexedState, lastTimeIn, type Source } from "./last-record.ts";
import type { KeyMemory } from "./memory.ts";
import { NewestKeys } from "./newest-keys.ts";
import { Removals } from "./removals.ts";
import { UnindexedOffsets } from "./unindexed-offsets.ts";
import type { Coverage } from "./wide-prefixes.ts";

/** One read for a key file has at most so many bytes, and this part of a buffer. What does not fit there is read again. */
const READ_BYTES = MIB;
const READ_PART = 1 / 4;

/** See {@link KeyIndex.isFarBehind}. */
const FAR_FILES = 8;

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

/** The result of one step of indexing. */
interface Built {
  /** Where the next step begins. */
  readonly end: number;
  /** False if the disk has refused the file. */
  readonly isSaved: boolean;
}

/**
 * Finds the records of a key or prefix in one topic, and its tombstones. It may name records that are gone, open, aborted or
 * corrupt, so readers compare the keys in the records. It misses none but aborted ones.
 *
 * The keys of the newest records are in memory, and become a key file when they are many or evicted. Other files are made of
 * the log: by {@link catchUp}, or by a reader that needs one earlier. A topic that is not read by key has neither.
 *
 * If the topic has turned its index off, searches work in the same way. But what they collect is only a cache in memory: it
 * is never saved, and no files are made of new records.
 */
export class KeyIndex implements Parts {
  readonly waiters = new KeyWaiters();
  readonly removals: Removals;
  readonly dead: DeadEntries;
  readonly unindexed = new UnindexedOffsets();
  readonly #search: KeySearch;
  readonly #options: KeyIndexOptions;
  readonly #files: KeyFiles;
  readonly #reader: PartitionReader;
  readonly #state: IndexedState;
  readonly #newest: NewestKeys;
  /** Buffers that are being filled from the log, or will be when other topics' are done, by first offset. */
  readonly #builds = new Map<number, Promise<Built>>();
  /** Buffers of appended records that are being written, or will be. */
  readonly #writes = new Set<Promise<unknown>>();
  /** The builds and writes whose turn has come. */
  readonly #running = new Set<Promise<unknown>>();
  /** Readers that wait for records to be indexed. Work in the background does not pause meanwhile. */
  #waitingCount = 0;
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
    this.removals = new Removals(options.state, options.log, options.clock);
    this.dead = new DeadEntries(options.files.recordsOf(0));
    this.#search = new KeySearch(this, options.state, options.files.memory, options.clock);
    this.#newest = new NewestKeys(options.files.memory, {
      begin: (first) => this.#bufferOf(first, this.#rangeEndOf(first)),
      save: (bufferOf) => (this.#isOff ? undefined : this.#saveInTurn(bufferOf)),
    });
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

  /** Whether every replica keeps the index. An erasure needs it for its tombstones, and the expiry of keys for their deadlines. */
  get isKept(): boolean {
    const state = this.#state;
    if (state.deadlines !== undefined) return true;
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
    const files = this.#files;
    const [start, end] = [this.#state.startOffset, files.firstOf(this.#state.nextOffset)];
    if (start >= end) return 0;
    if (!files.isLoaded) return undefined;
    const unwritten = this.#newest.buffers().filter(({ first }) => files.at(first) === undefined);
    let count = end - start;
    for (const part of [...files.visible(), ...unwritten])
      count -= Math.max(0, Math.min(end, part.end) - Math.max(start, part.first));
    return Math.max(0, count);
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

  /** Where the records begin that the open buffer has, or would have. */
  get #newestFirst(): number {
    return this.#newest.open?.first ?? this.#gapAt(this.#state.nextOffset).first;
  }

  #rangeEndOf(offset: number): number {
    return this.#files.firstOf(offset) + this.#files.recordsOf(0);
  }

  /** The offsets around this one that no partial file or buffer has, within the range of its file of level 0. */
  #gapAt(offset: number): Extent {
    let [first, end] = [this.#files.firstOf(offset), this.#rangeEndOf(offset)];
    for (const part of [...this.#files.partials, ...this.#newest.buffers()]) {
      if (part.end <= offset) first = Math.max(first, part.end);
      else if (part.first > offset) end = Math.min(end, part.first);
    }
    return { first, end };
  }

  /** Hot: called for the records of every applied entry, when they are in the log. */
  appended(records: RecordSpans, firstOffset: number, timeUs: number): void {
    this.appendedFrom = firstOffset;
    this.#newest.add(records, firstOffset, timeUs);
    this.waiters.appended(records);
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
    const newestFirst = this.#newestFirst;
    const newest = this.#mayReadNewest ? await this.#make(newestFirst, pace) : undefined;
    await this.#followRemovals();
    const first = this.#firstMissing();
    this.#hasCaughtUp ||= first === undefined || this.missingCount === 0;
    if (first !== undefined) return (await this.#make(first, pace)).isSaved ? "advanced" : "stuck";
    if (newest?.isSaved === false) return "stuck";
    const hasMoved = newest !== undefined && this.#newestFirst > newestFirst;
    return hasMoved ? "advanced" : await this.#saveRefused();
  }

  /** The newest records are read ahead of a reader if their keys displace no others, or are worth a file. */
  get #mayReadNewest(): boolean {
    const { memory } = this.#files;
    const { open, unreadBytes } = this.#newest;
    if (open !== undefined) return false;
    const bytes = (this.#state.nextOffset - this.#newestFirst + 1) * RECENT_RECORD_BYTES;
    return unreadBytes >= memory.bufferBytesMax || memory.canSpare(bytes);
  }

  /** Writes a file that is only in memory because the disk has refused it. */
  async #saveRefused(): Promise<"current" | "advanced" | "stuck"> {
    const file = this.#files.visible().find(({ unsaved, isWhole }) => unsaved && isWhole);
    if (file?.unsaved === undefined || file.facts === undefined) return "current";
    return (await this.#files.add(file.facts, [file.unsaved], true)) ? "advanced" : "stuck";
  }

  /** Has the files replaced that list removed records, and starts the merges that have waited for transactions or reads. */
  async #followRemovals(): Promise<void> {
    const [files, { removals }] = [this.#files, this];
    // This comes first, or a merge that fails every time would keep the outdated files.
    await files.dropReplaced(removals);
    const nowMs = this.#options.clock.monotonicMs();
    files.merge(removals);
    const hasDead = ({ facts }: KeyBuffer) =>
      removals.listsDivided(facts) ||
      (removals.listsDeleted(facts) && this.dead.countIn(facts) > 0);
    if (this.#newest.buffers().some(hasDead)) this.#forget();
    for (const file of files.visible()) {
      const { facts } = file;
      if (facts === undefined) continue;
      file.seenMs ??= nowMs;
      file.isOutdated ||= removals.listsForgotten(facts) || removals.listsDivided(facts);
      if (facts.listedCount > 0 && removals.listsDeleted(facts)) {
        const isCounted = file.countedMark === removals.tombstonesMark;
        file.countedMark = removals.tombstonesMark;
        file.isOutdated ||=
          isOld(facts, this.#options.clock.wallUs()) || (!isCounted && this.dead.areManyIn(facts));
      }
      const keptMs = 1_000 * Math.floor(facts.listedCount / ENTRIES_PER_KEPT_SECOND);
      if (nowMs < file.seenMs + keptMs) continue;
      file.isOutdated ||= removals.listsCompacted(facts);
      if (facts.lowestOffset >= removals.startOffset) continue;
      file.seenMs = nowMs;
      files.renew(file, removals);
    }
    // Their successors may have other ranges, and are soon made.
    for (const file of files.partials.filter(({ isOutdated }) => isOutdated)) {
      this.#newest.unreadBytes = Number.POSITIVE_INFINITY;
      await files.dropDamaged(file, new ObsoleteRunError("it lists removed records"));
    }
    // The searches of erasures, deadlines and IDs are a part of writing.
    if (this.#wasRead) files.mergePaid(removals);
  }

  /** The cleaner has removed these records. Compaction has its own rule for key files. */
  noteErased(removed: ExactRanges): void {
    if (this.#state.settings.compaction !== 1 && this.isWanted) this.dead.add(removed, 1);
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
    for (let at = this.#state.startOffset, end = this.#newestFirst; at < end;) {
      const part = this.#currentAt(at);
      const gap = part ?? this.#gapAt(at);
      if (part === undefined && !this.unindexed.hasAnyBetween(gap.first, gap.end)) return gap.first;
      at = gap.end;
    }
    return undefined;
  }

  /** The part that has this offset, unless it is to be made again. */
  #currentAt(offset: number): Part | undefined {
    return this.#files.at(offset, "skip") ?? this.#newest.at(offset);
  }

  /** False when no record at or after `offset` is in the range. True also when that is not known at once. */
  mayHaveFrom(range: KeyRange, offset: number): boolean {
    const [{ open }, { nextOffset }] = [this.#newest, this.#state];
    if (offset >= nextOffset) return false;
    if (open === undefined || offset < open.first) return true;
    if (this.unindexed.hasAnyBetween(offset, nextOffset)) return true;
    const selection = new Selection(offset, nextOffset, 1, false);
    open.keys.select(range, selection);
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
    offsets: LastQuery,
    wait: WaitForIndex,
    common?: KeyRange,
  ): Promise<number[] | typeof UNKNOWN> {
    if (!this.#files.isLoaded) await this.#files.load();
    return await this.#search.findLast(keys, offsets, wait, common);
  }

  /**
   * The first `max` keys of a range that are above `after`, in order. It includes every key that is listed within `offsets`,
   * and may include others.
   * @throws DRAINING
   */
  async keysAfter(
    range: KeyRange,
    after: KeyRange,
    max: number,
    offsets: OffsetRange,
    wait: WaitForIndex,
  ): Promise<KeyRange[] | typeof UNKNOWN> {
    if (!this.#files.isLoaded) await this.#files.load();
    return await this.#search.keysAfter(range, after, max, offsets, wait);
  }

  /**
   * As {@link keysAfter} for a range of records, with the last committed offset of each key.
   * @throws DRAINING
   */
  async latestAfter(
    range: KeyRange,
    after: KeyRange,
    max: number,
    offsets: OffsetRange,
    wait: WaitForIndex,
  ): Promise<ListedKey[] | typeof UNKNOWN> {
    if (!this.#files.isLoaded) await this.#files.load();
    return await this.#search.latestAfter(range, after, max, offsets, wait);
  }

  /** Whether a search that has just returned this offset may have found a foreign record. */
  mayListForeign(offset: number): boolean {
    if (offset >= splitOffsetOf(this.#state.lineage)) return false;
    const facts = (this.#newest.at(offset) ?? this.#files.at(offset))?.facts;
    return facts === undefined || this.removals.listsForeign(facts);
  }

  /** See `StoredKeyFile.coverageOf`, of the file that covers `offset`. */
  coverageAt(offset: number, range: KeyRange): Coverage | undefined {
    return this.#files.at(offset)?.coverageOf(range);
  }

  get memory(): KeyMemory {
    return this.#files.memory;
  }

  /** It must have resolved before {@link partAt} is called. */
  load(): Promise<void> {
    return this.#files.load();
  }

  partAt(offset: number): Part | undefined {
    this.#refuseClosed();
    const buffer = this.#newest.at(offset);
    if (buffer === undefined) return this.#files.at(offset);
    this.#newest.used(buffer);
    return buffer;
  }

  async index(offset: number): Promise<void> {
    if (this.#rangeEndOf(offset) <= this.#state.nextOffset) this.#files.memory.scanWaitCount += 1;
    this.#waitingCount += 1;
    try {
      // It goes no further, because files that the disk refuses displace each other.
      for (let { first } = this.#gapAt(offset); first <= offset;)
        first = (await this.#make(first)).end;
    } finally {
      this.#waitingCount -= 1;
    }
  }

  async use(part: Part, isExact: boolean, work: (keys: SortedKeys) => unknown): Promise<boolean> {
    const [files, { removals }] = [this.#files, this];
    if (part instanceof KeyBuffer) {
      await work(part.keys);
      if (!isExact || !removals.listsForgotten(part.facts)) return true;
      this.#newest.clear();
      return false;
    }
    if (!((part.facts || (await this.#check(part))) && (await files.inspect(part, work)))) {
      // A file that a merge has replaced meanwhile is no loss.
      if (!part.isPartial && files.at(part.first) === undefined) this.#hasCaughtUp = false;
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
    this.#newest.clear();
  }

  /** Frees the memory of the newest keys, as the needs of other topics do. */
  evict(): void {
    this.#newest.evict();
  }

  /** Forgets all keys, also those in files. They are read again when they are needed. */
  async discard(): Promise<void> {
    this.reset();
    await this.#files.discard();
  }

  /** All records below `offset` are gone. */
  async freeBefore(offset: number): Promise<void> {
    this.unindexed.dropBefore(offset);
    this.dead.forget({ first: 0, end: this.#files.firstOf(offset) });
    await this.#files.dropBefore(offset);
  }

  /** See `KeyFiles.scrub`. */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<void> {
    if (!(await this.#files.scrub(pace))) this.#hasCaughtUp = false;
  }

  /** Resolves when no file is being made or merged. */
  async idle(): Promise<void> {
    await Promise.allSettled([this.#freeing, ...this.#builds.values(), ...this.#writes]);
    await this.#files.idle();
  }

  /** Ends what is being made. Does not wait for other topics. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#search.prefixes.clear();
    this.#newest.clear();
    await Promise.allSettled([this.#freeing, ...this.#running]);
    await this.#files.close();
  }

  #refuseClosed(): void {
    if (this.#isClosed)
      throw new ProglogError("DRAINING", "Cannot read by key: the topic is closed");
  }

  /** Compares a file that was found on the disk with the log. @returns false if it was dropped */
  #check(file: StoredKeyFile): Promise<boolean> {
    return this.#files.inspect(file, async (run) => {
      const label = this.#files.labelOf(run);
      if (file.isPartial && file.end > this.#state.nextOffset)
        throw new ObsoleteRunError("its records have not been applied again");
      if (!(await ifSound(fitsLog(this.#options, label))))
        throw new DamagedRunError("it indexes different records");
      file.facts = factsOf(run, label);
      this.#files.merge(this.removals);
    });
  }

  async #pace(pace: Pace | undefined): Promise<void> {
    if (this.#waitingCount === 0) await pace?.();
    this.#refuseClosed();
  }

  #bufferOf(first: number, end: number): KeyBuffer {
    const range = { first, end, ...this.removals.basis };
    return new KeyBuffer(range, this.#files.memory.bufferBytesMax, this.#options.addRecord);
  }

  /** Does work whose turn has come. {@link close} waits for it. */
  #run<T>(work: Promise<T>): Promise<T> {
    const running = work.finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  /** See `BufferOwner.save`. */
  #saveInTurn(bufferOf: () => KeyBuffer | undefined): Promise<unknown> {
    const write = async () => {
      const buffer = bufferOf();
      if (buffer !== undefined) await this.#run(this.#save(buffer, this.#generation));
    };
    const writing: Promise<unknown> = this.#files.memory
      .write(write)
      .catch(() => undefined) // `catchUp` meets the reason
      .then(() => this.#writes.delete(writing));
    this.#writes.add(writing);
    return writing;
  }

  /** Indexes as many records from `first` on as fill a buffer, unless they are indexed. */
  #make(first: number, pace?: Pace): Promise<Built> {
    const known = this.#builds.get(first);
    if (known !== undefined) return known;
    const build = this.#files.memory
      .build((hold) => this.#run(this.#build(first, hold, pace)))
      .finally(() => this.#builds.delete(first));
    this.#builds.set(first, build);
    return build;
  }

  /** The buffer becomes a file. If it reaches the end of the topic, it may instead stay in memory and follow the appends. */
  async #build(
    first: number,
    hold: (bytes: number) => void,
    pace: Pace | undefined,
  ): Promise<Built> {
    const [{ memory }, state, generation] = [this.#files, this.#state, this.#generation];
    this.#refuseClosed();
    const start = Math.max(first, Math.min(state.startOffset, this.#rangeEndOf(first) - 1));
    const known = this.#currentAt(start);
    if (known !== undefined) return { end: known.end, isSaved: true };
    const buffer = this.#bufferOf(first, this.#gapAt(start).end);
    this.dead.forget(buffer);
    // With pauses, it might never catch up with appends.
    const pacedEnd = state.nextOffset;
    const afterRead = async () => {
      hold(buffer.bytes);
      await this.#pace(buffer.nextOffset < pacedEnd || buffer.isComplete ? pace : undefined);
    };
    let recordCount = 0;
    while (buffer.nextOffset < Math.min(buffer.end, state.nextOffset)) {
      recordCount += await this.#readInto(buffer);
      await afterRead();
      if (generation !== this.#generation) return { end: Number.POSITIVE_INFINITY, isSaved: true };
    }
    if (buffer.nextOffset >= state.nextOffset) this.#newest.unreadBytes = 0;
    if (buffer.isComplete) await this.#extend(buffer, recordCount, afterRead);
    else if (buffer.isWorthAFile && !memory.canSpare(buffer.bytes)) buffer.complete();
    else {
      hold(0);
      // In the same turn, so that no record is appended in between.
      if (this.#newest.open === undefined) this.#newest.follow(buffer);
      return { end: buffer.end, isSaved: true };
    }
    return { end: buffer.end, isSaved: await this.#save(buffer, generation) };
  }

  /**
   * Where compaction has left few records, it continues to the end of a higher level, so that the work depends on the number of
   * records and not of offsets.
   * @param count the records that the buffer has
   */
  async #extend(buffer: KeyBuffer, count: number, afterRead: () => Promise<void>): Promise<void> {
    const [files, { first, keys }] = [this.#files, buffer];
    const capacity = files.recordsOf(0);
    if (buffer.end - first < capacity) return;
    for (let [level, recordCount] = [1, count]; level < files.levelCount; level += 1) {
      const [records, { end }, entryCount] = [files.recordsOf(level), buffer, keys.count];
      const load = Math.max(recordCount / capacity, keys.usedBytes / files.memory.bufferBytesMax);
      const mayFit = !buffer.isFull && (load * records) / (end - first) <= 1;
      const isAligned = first % records === 0 && first + records <= this.#state.gapEnd;
      if (!mayFit || !isAligned || this.unindexed.hasAnyBetween(first, end)) return;
      buffer.end = first + records;
      while (!buffer.isComplete && recordCount <= capacity) {
        recordCount += await this.#readInto(buffer);
        await afterRead();
      }
      if (buffer.nextOffset === first + records && recordCount <= capacity) {
        this.dead.forget({ first: end, end: buffer.end });
        continue;
      }
      keys.truncate(entryCount);
      buffer.nextOffset = end;
      buffer.complete();
      return;
    }
  }

  /** Adds the next records of the log. @returns their number */
  async #readInto(buffer: KeyBuffer): Promise<number> {
    const state = this.#state;
    const endOffset = Math.min(buffer.end, state.nextOffset);
    const run = await this.#read(buffer.nextOffset, endOffset);
    buffer.addRun(run ?? emptyRun(Math.max(buffer.nextOffset, state.startOffset)));
    run?.giveBack?.();
    return run?.count ?? 0;
  }

  /**
   * Makes a file of a complete buffer, unless there is one.
   * @param generation when the buffer was begun
   * @returns false if it could not be saved
   */
  async #save(buffer: KeyBuffer, generation: number): Promise<boolean> {
    const range = buffer.facts;
    const [files, { removals }, { first, end }] = [this.#files, this, range];
    const lastTimeUs = await ifSound(lastTimeIn(this.#options, first, end));
    this.#refuseClosed();
    const isOvertaken = generation !== this.#generation || removals.listsForgotten(range);
    if (isOvertaken || end <= this.#state.startOffset) return true;
    if ((files.at(first, "skip")?.end ?? 0) >= end) return true;
    // Only a whole file is saved.
    const isWhole =
      !this.#isOff && lastTimeUs !== undefined && !this.unindexed.hasAnyBetween(first, end);
    const { keeps, basis } = removals.filterOf([range]);
    const label = { topicId: files.topicId, first, end, lastTimeUs: lastTimeUs ?? 0, ...basis };
    const writer = writerOf(label, removals.deadlines);
    buffer.writeTo(writer, keeps);
    const parts = writer.finish();
    const facts = { ...label, listedCount: writer.valueCount, lowestOffset: writer.lowest };
    const isSaved = await files.add(facts, parts, isWhole);
    if (isSaved) files.merge(removals);
    return isSaved;
  }

  /** As `PartitionReader.readKept`. A damaged frame is noted, and left out. */
  async #read(offset: number, endOffset: number): Promise<RecordRun | undefined> {
    const recordsMax = Math.min(endOffset - offset, this.#files.recordsOf(0));
    const bytesMax = Math.min(READ_BYTES, Math.ceil(READ_PART * this.#files.memory.bufferBytesMax));
    const limits = { recordsMax, bytesMax, endOffset };
    try {
      return await this.#reader.readKept(offset, { ...limits, givesBack: true });
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      return emptyRun(this.unindexed.add(offset, await this.#reader.frameEnd(offset), endOffset));
    }
  }
}
