/*
 * A read by key or prefix. The request is admitted and routed like any other read.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `service/log/selection.ts` | The service reads from `Partition.select` instead of the whole topic. |
 * | 2 | this file | The reader asks the index for the offsets of the key or prefix. For a list, it asks for the latest of each key. |
 * | 3 | `key-search.ts` | `find` goes through the parts of the index: the newest keys in memory (`newest-keys.ts`), and key files. |
 * | 4 | `key-index.ts` | If a range has no key file yet, `#make` reads its records and sorts their keys. `cluster/maintenance/key-indexer.ts` normally does that earlier. |
 * | 5 | `key-files.ts` | The new key file is written, and merged with its neighbours. |
 * | 6 | `storage/sorted-runs/sorted-run.ts` | A key file returns the offsets from its leaves. A long search continues in the background (`prefix-searches.ts`). |
 * | 7 | this file | The reader fetches those records together (`storage/scattered-reader.ts`), and compares their keys. |
 */

import type { Clock } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import type { PartitionReader } from "../reading/reader.ts";
import type {
  KeyedRecords,
  KeySelector,
  PartitionStatus,
  ReadLimits,
  RecordRun,
  RecordSource,
  Resolving,
  StartPlace,
  Waiting,
  WaitingReader,
} from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import type { PartitionUsage } from "../records/usage.ts";
import { waitingRangeOf } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { findDeleted, type WaitingTombstones } from "./deleted-records.ts";
import { ALL_COPIES, INDEXED_KEY_BYTES_MAX, recordsOfKey, recordsOfPrefix } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import { type KeyMatches, type KeyQuery, UNKNOWN } from "./key-query.ts";
import { KeyedRun } from "./keyed-run.ts";
import type { Tombstones } from "./tombstones.ts";
import { planScan } from "./wide-prefixes.ts";

/** How long one read may search records whose keys are not known yet. */
export const SEARCH_MS_MAX = 1_000;

/** Records of one read. */
const RECORDS_MAX = 1_000;

/**
 * A read of this many records ends in a later turn of the event loop. Records in memory need no I/O, so readers that catch
 * up would otherwise keep all other work waiting.
 */
const TURN_RECORDS = 256;

/** If at least this many listed records lack the key, a new key file may cost less than reading them again. */
const REMOVED_RECORDS_MIN = 256;

/** The bytes of records that are read at once. */
const READ_BYTES = MIB;

/** The parts of a replica that a read by key uses. */
export interface SearchedPartition {
  readonly reader: PartitionReader;
  readonly index: KeyIndex;
  readonly clock: Clock;
  /** If it is set, the records of each key begin with its last erasing tombstone. */
  readonly history?: { readonly state: PartitionState; readonly tombstones: Tombstones };
}

/** See {@link KeyedRecords}. The index only says where to look: keys are always compared in the records. */
export class PartitionKeyedRecords implements KeyedRecords {
  readonly #topic: RecordSource;
  readonly #reader: PartitionReader;
  readonly #partition: SearchedPartition;
  readonly #clock: Clock;
  readonly #selector: KeySelector;
  readonly #index: KeyIndex;
  /** Undefined if all records are read. */
  readonly #range: KeyRange | undefined;
  /** The reader has waited from one of these offsets to the other: no record between them has the key. */
  #waited = { from: 0, to: 0 };

  /** @param topic all records */
  constructor(topic: RecordSource, partition: SearchedPartition, selector: KeySelector) {
    this.#topic = topic;
    this.#partition = partition;
    this.#reader = partition.reader;
    this.#clock = partition.clock;
    this.#selector = selector;
    this.#index = partition.index;
    const { key, isPrefix, latestBefore } = selector;
    if (selector.isOfCopies) this.#range = ALL_COPIES;
    else if (key.length > 0 || latestBefore !== undefined)
      this.#range = isPrefix ? recordsOfPrefix(key) : recordsOfKey(key);
  }

  get usage(): PartitionUsage {
    return this.#topic.usage;
  }

  status(): PartitionStatus {
    return this.#topic.status();
  }

  confirm(options?: Waiting): Promise<void> {
    return this.#topic.confirm(options);
  }

  /** For `last` only records with the key count. */
  async resolve(start: StartPlace, { caller, reserver }: Resolving = {}): Promise<number> {
    if (start.at !== "last" || this.#selector.key.length === 0)
      return await this.#topic.resolve(start);
    let offset = this.status().nextOffset;
    let before = offset;
    for (let left = start.count; left > 0 && before > 0;) {
      if (caller?.reason !== undefined) throw caller.reason;
      // No records outlive a step, because the next one may wait for its reservation.
      const step = async () => {
        const limits = { recordsMax: left, bytesMax: READ_BYTES, waiter: reserver };
        const run = await this.readBack(before, limits);
        offset = run.offsets[run.count - 1] ?? offset;
        before = run.resumeOffset;
        left -= run.count;
      };
      await (reserver?.reserving(step) ?? step());
    }
    return offset;
  }

  /** Undefined: {@link readRun} reads from memory, too. */
  readTail(): undefined {
    return undefined;
  }

  skipWaited(offset: number): number {
    const { from, to } = this.#waited;
    return offset < from ? offset : Math.max(offset, Math.min(to, this.status().nextOffset));
  }

  async readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    const { nextOffset } = this.status();
    // A reader that has waited misses nothing when records of other keys were trimmed meanwhile.
    const from = this.skipWaited(offset);
    await this.#topic.resolve({ at: "offset", offset: from }); // throws when it is out of range
    const before = Math.min(limits.endOffset ?? nextOffset, nextOffset);
    const waiting = this.#waitingFrom(from);
    const first = waiting ? await this.#historyStart(from, waiting, limits) : from;
    if (first === UNKNOWN) return emptyRun(from);
    const range = { from: Math.max(from, Math.min(first, before)), before, newestFirst: false };
    return await this.#read(range, limits, waiting);
  }

  async readBack(before: number, limits: ReadLimits): Promise<RecordRun> {
    const { firstOffset, nextOffset } = this.status();
    const oldest = Math.max(firstOffset, limits.endOffset ?? 0);
    const waiting = this.#waitingFrom(oldest);
    const from = waiting ? await this.#historyStart(oldest, waiting, limits) : oldest;
    if (from === UNKNOWN) return emptyRun(before);
    const range = { from, before: Math.min(before, nextOffset), newestFirst: true };
    const run = await this.#read(range, limits, waiting);
    return run.resumeOffset <= from ? { ...run, resumeOffset: 0 } : run;
  }

  /** The tombstones that hide records from `from` on. Earlier erasures have left nothing to hide. */
  #waitingFrom(from: number): WaitingTombstones | undefined {
    const { history } = this.#partition;
    if (history === undefined || this.#range === undefined) return undefined;
    const range = waitingRangeOf(history.state);
    if (range === undefined || range.before <= from) return undefined;
    return {
      tombstones: history.tombstones,
      range: { ...range, from: Math.max(from, range.from) },
    };
  }

  /**
   * The offset of the key's last tombstone among `waiting`, or else `from`. For a prefix, it only indexes the tombstones,
   * because a read must hold no records while it waits for that.
   */
  async #historyStart(
    from: number,
    { tombstones, range }: WaitingTombstones,
    { waiter, dueMs }: ReadLimits,
  ) {
    const untilMs = dueMs ?? this.#clock.monotonicMs() + SEARCH_MS_MAX;
    const wait = (indexing: Promise<void>) => this.#waitForIndex(indexing, waiter, untilMs);
    if (this.#selector.isPrefix) return (await tombstones.prepare(range, wait)) ? from : UNKNOWN;
    return (await tombstones.lastOf(this.#selector.key, range, wait)) ?? from;
  }

  mayHaveFrom(offset: number): boolean {
    if (!this.#topic.mayHaveFrom(offset)) return false;
    return this.#range === undefined || this.#index.mayHaveFrom(this.#range, offset);
  }

  whenAppended(offset: number, reader: WaitingReader, endOffset?: number): () => void {
    // Records of other keys can bring the topic to the end, too.
    const [index, range] = [this.#index, endOffset === undefined ? this.#range : undefined];
    // The index wakes its waiters at the append. If that record is not readable yet, they wait for the stable offset here.
    if (range === undefined || index.mayHaveFrom(range, offset))
      return this.#topic.whenAppended(offset, reader);
    const waited = { from: offset, to: Number.POSITIVE_INFINITY };
    this.#waited = waited;
    const stop = index.waiters.wait(this.#selector, {
      wake() {
        waited.to = index.appendedFrom;
        reader.wake();
      },
      fail: (error) => reader.fail(error),
    });
    return () => {
      waited.to = offset;
      stop();
    };
  }

  async #read(
    range: Omit<KeyQuery, "max">,
    limits: ReadLimits,
    waiting: WaitingTombstones | undefined,
  ): Promise<RecordRun> {
    const { from, before, newestFirst } = range;
    const hiding = this.#selector.isPrefix ? waiting : undefined;
    const { firstOffset, logEndOffset, decodedBytes } = this.status();
    const averageBytes = decodedBytes / Math.max(1, logEndOffset - firstOffset);
    const result = new KeyedRun(this.#selector, limits, newestFirst, averageBytes);
    const { dueMs = this.#clock.monotonicMs() + SEARCH_MS_MAX } = limits;
    const max = Math.min(limits.recordsMax, RECORDS_MAX);
    let at = newestFirst ? before : from;
    // A read that stopped at a record of another key would reveal that record's offset.
    let hasMissed = false;
    // The index lists aborted and removed records too. Each one widens the next search, so that many of them need few searches.
    let missedCount = 0;
    let mayScan = true;
    try {
      while ((result.count === 0 || hasMissed) && (newestFirst ? at > from : at < before)) {
        // A trim may have passed the search, which would make no progress among the removed records.
        const keptFrom = this.status().firstOffset;
        if (newestFirst ? at <= keptFrom : at < keptFrom) {
          if (newestFirst) at = from;
          else if (result.count === 0) await this.#topic.resolve({ at: "offset", offset: at }); // throws
          break;
        }
        const rest = newestFirst ? { from, before: at } : { from: at, before };
        const { count } = result;
        const wanted = Math.min(max + missedCount, RECORDS_MAX) - count;
        // Records that have been read would be in no budget during a wait.
        const waiter = count > 0 ? "none" : limits.waiter;
        const query = { ...rest, newestFirst, max: wanted };
        const scan = mayScan ? this.#planScan(query, averageBytes) : undefined;
        const matches = scan ? everyOffset(scan) : await this.#search(query, waiter, dueMs);
        if (matches === undefined) break;
        const offsets = matches.offsets.filter((one) => this.#reader.skipAborted(one) === one);
        if (scan === undefined) missedCount += matches.offsets.length - offsets.length;
        const hiddenCount = await this.#collect(offsets, newestFirst, result, hiding);
        const isShort = scan !== undefined || result.count - count < matches.offsets.length;
        hasMissed =
          isShort && result.count < max && !result.isFull && this.#clock.monotonicMs() < dueMs;
        at = matches.resumeOffset;
        if (scan !== undefined) {
          // The records of the prefix may be elsewhere in the file's range.
          mayScan = 2 * (result.count - count) >= wanted;
          if (offsets.length >= TURN_RECORDS) await pause(this.#clock, 0);
          continue;
        }
        const isLong = this.#range?.isPrefix && this.#selector.key.length > INDEXED_KEY_BYTES_MAX;
        if (isLong || hiddenCount > 0 || result.hasHidden) {
          // Most of these records may have other prefixes or be hidden, and those in memory need no I/O.
          missedCount += offsets.length - (result.count - count);
          if (offsets.length >= TURN_RECORDS) await pause(this.#clock, 0);
          if (this.#clock.monotonicMs() >= dueMs) break;
          continue;
        }
        // Key files still list what compaction has removed, which may be millions of records in a row.
        if (matches.offsets.length === 0 || result.count > 0) continue;
        if (offsets.length >= REMOVED_RECORDS_MIN && this.#range) this.#index.noteRemoved(offsets);
        if (newestFirst) missedCount += offsets.length;
        else if (at < before) at = Math.min(before, await this.#reader.firstKeptFrom(at));
      }
    } catch (error) {
      this.status(); // throws when the topic was deleted
      throw error;
    }
    const run = result.finish(at);
    if (run.count >= TURN_RECORDS) await pause(this.#clock, 0);
    return run;
  }

  /** See `wide-prefixes.ts`. */
  #planScan(query: KeyQuery, averageBytes: number): KeyQuery | undefined {
    const { key, isPrefix, latestBefore } = this.#selector;
    if (!isPrefix || key.length === 0 || latestBefore !== undefined) return undefined;
    const next = query.newestFirst ? query.before - 1 : query.from;
    const coverage = this.#range && this.#index.coverageAt(next, this.#range);
    return coverage && planScan(query, coverage, averageBytes);
  }

  /** As {@link #find}. Where that stops at records that are being indexed, it waits for them, until `dueMs`. */
  async #search(query: KeyQuery, waiter: ReadLimits["waiter"], dueMs: number) {
    const { newestFirst } = query;
    const offsets: number[] = [];
    const start = newestFirst ? query.before : query.from;
    let resumeOffset = start;
    // Work that is needed again at the same offset has been in vain, and might be so forever.
    for (let awaited: KeyMatches["work"][] = []; ;) {
      const rest = newestFirst ? { before: resumeOffset } : { from: resumeOffset };
      const matches = await this.#find(
        { ...query, ...rest, max: query.max - offsets.length, hasWaited: awaited.length > 0 },
        dueMs,
      );
      if (matches === undefined) break;
      offsets.push(...matches.offsets);
      if (matches.resumeOffset !== resumeOffset) awaited = [];
      resumeOffset = matches.resumeOffset;
      if (matches.indexing === undefined) return { offsets, resumeOffset };
      if (awaited.includes(matches.work)) break;
      awaited.push(matches.work);
      if (!(await this.#waitForIndex(matches.indexing, waiter, dueMs))) break;
    }
    return resumeOffset === start ? undefined : { offsets, resumeOffset };
  }

  /** @returns whether `indexing` has ended by `dueMs` */
  async #waitForIndex(indexing: Promise<void>, waiter: ReadLimits["waiter"], dueMs: number) {
    if (waiter === "none") return false;
    const leftMs = Math.max(0, dueMs - this.#clock.monotonicMs());
    const isIndexed = indexing.then(() => true);
    const wait = waitFor(this.#clock, leftMs, isIndexed);
    return (await (waiter?.unreserved(wait) ?? wait)) === true;
  }

  /** @returns undefined when it takes too long: it continues, and the next call gets what it has found */
  async #find(range: KeyQuery, dueMs: number): Promise<KeyMatches | undefined> {
    const { from, before, newestFirst } = range;
    const end =
      newestFirst && !this.#selector.isOfCopies ? this.#reader.visibleEnd(before) : before;
    const query = newestFirst
      ? { ...range, before: Math.max(from, end) }
      : { ...range, from: Math.min(before, this.#reader.skipAborted(from)) };
    if (this.#range === undefined) return everyOffset(query);
    this.#index.noteRead();
    const { latestBefore, withTombstones } = this.#selector;
    const finding = this.#index.find(this.#range, { ...query, latestBefore, withTombstones });
    return await waitFor(this.#clock, Math.max(0, dueMs - this.#clock.monotonicMs()), finding);
  }

  /** Reads the records at `offsets`, and adds those that have the key. @returns the number that `hiding` has hidden */
  async #collect(
    offsets: readonly number[],
    newestFirst: boolean,
    result: KeyedRun,
    hiding: WaitingTombstones | undefined,
  ) {
    let hiddenCount = 0;
    try {
      for (let at = 0; at < offsets.length && !result.isFull;) {
        const bytesMax = Math.min(READ_BYTES, result.bytesLeft);
        const some = offsets.slice(at, at + result.recordsFor(bytesMax));
        const { run, doneCount } = await this.#reader.readScattered(some, { bytesMax });
        const deleted = hiding && (await findDeleted(run, hiding));
        hiddenCount += deleted?.size ?? 0;
        result.add(run, deleted);
        at += doneCount;
      }
    } catch (error) {
      // Newest first, what was trimmed meanwhile is the end.
      if (!(newestFirst && hasReason(error, "OFFSET_OUT_OF_RANGE"))) result.fail(error);
    }
    return hiddenCount;
  }
}

/** For all records, and for a scan, there is no index to search. */
function everyOffset({ from, before, max, newestFirst }: KeyQuery): KeyMatches {
  const length = Math.min(max, before - from);
  const offsets = Array.from({ length }, (_, at) => (newestFirst ? before - 1 - at : from + at));
  return { offsets, resumeOffset: newestFirst ? before - length : from + length };
}
