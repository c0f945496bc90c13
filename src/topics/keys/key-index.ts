// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import type { RecordSpans } from "../../base/bytes.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import { MIB, toOffset } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { HASHED_RECORDS, KEYLESS, type KeyHash } from "../key-hash.ts";
import { KeyWaiters } from "../key-waiters.ts";
import type { PartitionState } from "../partition-state.ts";
import type { PartitionReader } from "../reader.ts";
import { emptyRun } from "../runs.ts";
import type { RecordRun } from "../topics.ts";
import { hashIndexed } from "./indexed-hashes.ts";
import { KeyEntries } from "./key-entries.ts";
import { DamagedKeyFileError, type KeyQuery, toFileHash } from "./key-file.ts";
import type { KeyFiles, StoredKeyFile } from "./key-files.ts";
import type { Evictable } from "./memory.ts";
import { RecentKeys } from "./recent-keys.ts";
import { UnindexedOffsets } from "./unindexed-offsets.ts";

/** Key files that one look-up reads at the same time. */
const READS_MAX = 8;

/** The limits of one read while a key file is built. */
const READ_BYTES = MIB;

/** The keys of as many records as so many files cover stay in memory while a topic is read by key: up to 7 MB. */
const FILES_IN_MEMORY = 8;

/**
 * When nobody has read by key for as many records as so many files cover, the keys in memory are dropped. Reading the
 * last records again then costs the next reader about as much as appends have paid for their keys since.
 */
const UNUSED_FILES_MAX = 8;

/** Shared by all calls, which are synchronous. */
const hashes = new Int32Array(2 * HASHED_RECORDS);

/** Offsets of records that may have a key. */
export interface KeyMatches {
  readonly offsets: readonly number[];
  /** Where to continue: none is missing between the start and here. */
  readonly resumeOffset: number;
}

/**
 * Finds the records of a key in one topic. It may name records that are gone, open or aborted, or that have another key,
 * so readers compare the keys in the records. It never misses one.
 *
 * The keys of the newest records are in memory, those of others in key files. Both exist only while the topic is read by
 * key: a file is made when a reader needs it.
 */
export class KeyIndex implements Evictable {
  readonly waiters = new KeyWaiters();
  readonly #files: KeyFiles;
  readonly #reader: PartitionReader;
  readonly #state: PartitionState;
  /** All records from its first offset to the end of the topic; undefined while the topic is not read by key. */
  #recent: RecentKeys | undefined;
  #loadingRecent: Promise<void> | undefined;
  /** Files that are being made, or will be when other topics' are done, by first offset. */
  readonly #builds = new Map<number, Promise<void>>();
  /** Those that are being made. */
  readonly #running = new Set<Promise<void>>();
  /** Files whose last record was compared with the log. */
  readonly #checked = new WeakSet<StoredKeyFile>();
  /** Where the file begins that would be made next of the records in memory. */
  #keptFrom = 0;
  /** At this offset {@link #shrink} is called again. */
  #shrinkAt = 0;
  #shrinking: Promise<void> | undefined;
  /** How often {@link #shrink} was called since the topic was read by key. */
  #unusedFiles = 0;
  /** The same for records that are older than those in memory. */
  #needsFiles = false;
  #isClosed = false;
  readonly #unindexed = new UnindexedOffsets();
  /** Offset of the first record that was passed to the last {@link appended}. */
  appendedFrom = 0;

  constructor(files: KeyFiles, reader: PartitionReader, state: PartitionState) {
    this.#files = files;
    this.#reader = reader;
    this.#state = state;
  }

  /** Hot: called for the records of every applied entry, when they are in the log. */
  appended(records: RecordSpans, firstOffset: number): void {
    this.appendedFrom = firstOffset;
    const recent = this.#recent;
    if (recent === undefined) {
      if (!this.waiters.isEmpty) this.waiters.allAppended(records);
      return;
    }
    recent.add(records, this.waiters.isEmpty ? undefined : this.waiters);
    if (recent.nextOffset !== firstOffset + records.count) {
      this.evict(); // it must not miss any
      return;
    }
    if (recent.nextOffset < this.#shrinkAt) return;
    this.#shrinkAt = recent.nextOffset + this.#files.recordsOf(0);
    this.#shrinking ??= this.#shrink(recent).finally(() => {
      this.#shrinking = undefined;
    });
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
   * Offsets of records whose key has this hash. It searches at most one file that must first be made, so it may have to be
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
    this.#unusedFiles = 0;
    await this.#files.load();
    const offsets: number[] = [];
    const { newestFirst, from, before, max } = query;
    let at = newestFirst ? before : from;
    let hasMade = false;
    while (offsets.length < max && (newestFirst ? at > from : at < before)) {
      this.#refuseClosed();
      const rest = {
        newestFirst,
        max: max - offsets.length,
        ...(newestFirst ? { from, before: at } : { from: at, before }),
      };
      // The record to be searched next.
      const next = newestFirst ? at - 1 : at;
      if (next < this.#state.startOffset) break;
      const recent = this.#recent;
      if (recent !== undefined && next >= recent.firstOffset) {
        const since = Math.max(rest.from, recent.firstOffset);
        const found = newestFirst
          ? recent.newestFirst(wanted, since, rest.before, rest.max)
          : recent.oldestFirst(wanted, since, rest.before, rest.max);
        offsets.push(...found);
        at = newestFirst ? since : before;
        this.#files.memory.used(this, recent.bytes);
        continue;
      }
      this.#needsFiles ||= recent !== undefined;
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
      if (first + this.#files.recordsOf(0) > this.#state.nextOffset) {
        this.#loadingRecent ??= this.#loadRecent().finally(() => {
          this.#loadingRecent = undefined;
        });
        await this.#loadingRecent;
        continue;
      }
      if (hasMade) break;
      hasMade = true;
      await this.#make(first);
    }
    const last = offsets.at(-1);
    if (offsets.length < max || last === undefined) return { offsets, resumeOffset: at };
    return { offsets, resumeOffset: newestFirst ? last : last + 1 };
  }

  /** Another server's snapshot has replaced the state. */
  reset(): void {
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
    await this.idle();
    this.reset();
    await this.#files.dropBefore(Number.POSITIVE_INFINITY);
  }

  /** All records below `offset` are gone. */
  async freeBefore(offset: number): Promise<void> {
    this.#unindexed.dropBefore(offset);
    await this.#files.dropBefore(offset);
  }

  /** Resolves when no file is being made or merged. */
  async idle(): Promise<void> {
    await Promise.allSettled([this.#shrinking, this.#loadingRecent, ...this.#builds.values()]);
    await this.#files.idle();
  }

  /** Ends what is being made. Does not wait for other topics. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.evict();
    await Promise.allSettled([this.#shrinking, this.#loadingRecent, ...this.#running]);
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
      try {
        // A file that is not whole has never been on the disk, so it cannot be older than the log.
        if (file.isWhole && !this.#checked.has(file)) await this.#check(file);
        return await file.find(fileHash, query);
      } catch (error) {
        if (!(error instanceof DamagedKeyFileError)) throw error;
        await this.#files.drop(file);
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

  /**
   * Compares the append time of the file's last record with that in the log. They differ when the log has lost its end
   * since the file was made, as after a power cut with `--sync none`.
   */
  async #check(file: StoredKeyFile): Promise<void> {
    const opened = await file.use();
    try {
      const isThere = file.end <= this.#state.nextOffset;
      const isKept = file.end > this.#state.startOffset;
      const timeUs = isThere && isKept ? await this.#timeBefore(file.end) : undefined;
      if (!isThere || (isKept && timeUs !== opened.footer.lastTimeUs)) {
        throw new DamagedKeyFileError("it indexes different records");
      }
      const { copies } = this.#state.delays;
      if (opened.footer.lacksCopies && copies.mayHaveBetween(file.first, file.end)) {
        throw new DamagedKeyFileError("it lacks the copies of delayed records");
      }
    } finally {
      await opened.release();
    }
    this.#checked.add(file);
  }

  /** Undefined if that record is corrupt. */
  #timeBefore(end: number): Promise<number | undefined> {
    return ifSound(this.#reader.appendTimeAt(toOffset(end - 1)));
  }

  /** Reads the records that no complete file can cover yet, and keeps up with appends from then on. */
  async #loadRecent(): Promise<void> {
    for (;;) {
      this.#refuseClosed();
      const recent = new RecentKeys(this.#files.firstOf(this.#state.nextOffset), hashIndexed);
      recent.skipTo(this.#state.startOffset);
      if (await this.#readInto(recent)) return;
    }
  }

  /** @returns false when some of the records were trimmed meanwhile */
  async #readInto(recent: RecentKeys): Promise<boolean> {
    while (recent.nextOffset < this.#state.nextOffset) {
      const run = await this.#read(recent.nextOffset, this.#state.nextOffset);
      if (run === undefined) return false;
      recent.addRun(run);
      run.giveBack?.();
    }
    // In the same turn, so that no record is appended in between.
    this.#recent = recent;
    this.#keptFrom = this.#files.firstOf(recent.firstOffset);
    this.#shrinkAt = this.#keptFrom + this.#files.recordsOf(0);
    this.#files.memory.used(this, recent.bytes);
    return true;
  }

  /** Makes the key file of records that are not in memory any more. */
  #make(first: number): Promise<void> {
    const known = this.#builds.get(first);
    if (known !== undefined) return known;
    const build = this.#files.memory
      .build(() => {
        const running = this.#readAndAdd(first).finally(() => this.#running.delete(running));
        this.#running.add(running);
        return running;
      })
      .finally(() => this.#builds.delete(first));
    this.#builds.set(first, build);
    return build;
  }

  async #readAndAdd(first: number): Promise<void> {
    this.#refuseClosed();
    const end = first + this.#files.recordsOf(0);
    const entries = new KeyEntries(end - first);
    let next = Math.max(first, this.#state.startOffset);
    while (next < end) {
      this.#refuseClosed();
      const run = await this.#read(next, end);
      if (run === undefined) {
        next = this.#state.startOffset;
        continue;
      }
      for (let from = 0; from < run.count; from += HASHED_RECORDS) {
        const to = Math.min(run.count, from + HASHED_RECORDS);
        hashIndexed(run, from, to, hashes);
        for (let record = from, at = 0; record < to; record += 1, at += 2) {
          const high = hashes[at] ?? KEYLESS;
          if (high === KEYLESS) continue;
          entries.add(high, hashes[at + 1]!, run.offsets[record]! - first);
        }
      }
      next = run.resumeOffset;
      run.giveBack?.();
    }
    await this.#add(first, entries);
  }

  /**
   * Drops the oldest keys when there are many in memory. A file is made of them if readers have looked for even older
   * records meanwhile: so appends cost nothing more for files that are not needed.
   */
  async #shrink(recent: RecentKeys): Promise<void> {
    if (this.#unusedFiles >= UNUSED_FILES_MAX) this.evict();
    this.#unusedFiles += 1;
    const needsFiles = this.#needsFiles;
    this.#needsFiles = false;
    const records = this.#files.recordsOf(0);
    const keptRecords = FILES_IN_MEMORY * records;
    while (this.#recent === recent) {
      const first = this.#keptFrom;
      const end = first + records;
      if (recent.nextOffset < end + keptRecords) return;
      if (needsFiles) {
        const entries = new KeyEntries(records);
        recent.visit(first, end, (high, low, offset) => entries.add(high, low, offset - first));
        await this.#add(first, entries).catch(() => undefined); // a reader meets the reason
      }
      this.#keptFrom = end;
      recent.dropBefore(end);
    }
  }

  async #add(first: number, entries: KeyEntries): Promise<void> {
    const end = first + this.#files.recordsOf(0);
    const lastTimeUs = await this.#timeBefore(end);
    if (this.#isClosed || end <= this.#state.startOffset) return;
    const isWhole = lastTimeUs !== undefined && !this.#unindexed.hasAnyBetween(first, end);
    await this.#files.add(
      first,
      entries.toFile({ first, end, lastTimeUs: lastTimeUs ?? 0 }),
      isWhole,
    );
    if (isWhole) void this.#files.merge(first, this.#state.startOffset);
  }

  /** As `PartitionReader.readKept`. A damaged frame is noted, and left out. */
  async #read(offset: number, endOffset: number): Promise<RecordRun | undefined> {
    const limits = { recordsMax: endOffset - offset, bytesMax: READ_BYTES, endOffset };
    try {
      return await this.#reader.readKept(offset, { ...limits, givesBack: true });
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      return emptyRun(this.#unindexed.add(offset, await this.#reader.frameEnd(offset), endOffset));
    }
  }
}
