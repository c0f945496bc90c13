import type { Clock } from "../../base/environment.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB, MIB, type Offset, toOffset } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { decodeRecord } from "../../storage/frame.ts";
import { decodeFrames, type StoredFrames } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import { READ_BUFFER_BYTES } from "../../storage/read-buffers.ts";
import type { FrameLimits } from "../../storage/read-types.ts";
import { RunBuilder } from "../../storage/run-builder.ts";
import { HEADER_BYTES } from "../../storage/scan.ts";
import { type BatchFrames, NO_BATCH_FRAMES } from "../../storage/sparse-reader.ts";
import { inTopic, outOfRange } from "../definitions/errors.ts";
import { withoutCopies } from "../delays/views.ts";
import { findTime } from "../records/append-times.ts";
import type { ReadWaiter } from "../records/read-waiter.ts";
import type {
  BatchReadLimits,
  ReadLimits,
  RecordRun,
  ScatteredLimits,
  ScatteredRecords,
  StartPlace,
} from "../records/reads.ts";
import { emptyRun, reversed } from "../records/runs.ts";
import { withoutStreamRecords } from "../records/stream-records.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { AbortedFilter } from "../transactions/filter.ts";
import { ExactRanges } from "../transactions/ranges.ts";
import type { ForeignFilter } from "./foreign-filter.ts";
import type { RecentRecords } from "./recent-records.ts";
import { WaitingReaders } from "./waiting-readers.ts";

/** Offsets that are looked at together in the search for the last records of a compacted topic. */
const SEARCHED_MIN = 1_024;
const SEARCHED_MAX = 65_536;
const SEARCH_LIMITS = { recordsMax: SEARCHED_MAX, bytesMax: MIB };

/** A search by time reads its last candidates together when they have about this size. */
const NEAR_BYTES_MAX = 32 * KIB;

/** Decoding fewer bytes of batches together with their neighbours costs less than a read of their own. */
const BATCHES_BYTES_MIN = 8 * KIB;

const NO_RANGES = new ExactRanges();

/** Repairs damaged records of one topic's log: `cluster/replicas/repair.ts` copies them from other replicas. */
export interface RecordRepair {
  /**
   * Resolves when a repair was tried. Only the first of several calls for one place starts one. Never rejects.
   * @returns true when the record at `offset` should be read once more
   */
  repair(offset: number): Promise<boolean>;
  /**
   * Quarantines the offsets of a piece that lack a record although the topic has not removed it and a peer has it. Offline
   * repairs before 0.12.0 left such gaps, and copies passed them on.
   * @returns true if there were any
   */
  quarantineGaps(piece: StoredFrames): Promise<boolean>;
  /** Starts no more repairs, and ends those in progress. */
  close(): void;
}

/** Hides the records that the topic has erased, while the files of this replica may still have them. */
export interface ErasedRecords {
  /** Whether the files may have some from `offset` on. */
  covers(offset: number): boolean;
  /** Reads the files with `read`, and leaves the erased records out. */
  read(
    offset: number,
    limits: ReadLimits,
    read: (limits: ReadLimits) => Promise<RecordRun>,
  ): Promise<RecordRun>;
}

/** A reader without one of these also returns the records that it would hide, while the files have them. */
interface Filters {
  readonly erased?: ErasedRecords;
  readonly foreign?: ForeignFilter;
}

/** Which records of transactions a reader returns besides the committed ones: those of Kafka's open transactions, or all. */
type Isolation = "with-kafka-open" | "uncommitted";

/** The records of one replica of a topic, and its state. */
export interface StoredPartition {
  /** For errors. */
  readonly name: string;
  readonly log: Log;
  readonly state: PartitionState;
  readonly recent: RecentRecords;
  /** Asked when a damaged record is met. Absent: no other replica has a copy. */
  readonly repair?: RecordRepair;
  readonly clock: Clock;
}

/**
 * Reads one topic's records: from memory if they are still there, else from its log.
 *
 * By default, it returns committed records only. The topic ends at its stable offset, and aborted records are gaps. A read between the
 * stable offset and the end of the log finds nothing, and resumes where it began.
 */
export class PartitionReader {
  /** The readers that wait for {@link endOffset} to rise. */
  readonly waiting: WaitingReaders;
  readonly #topic: StoredPartition;
  readonly #state: PartitionState;
  readonly #isolation: Isolation | undefined;
  readonly #isFiltered: boolean;
  readonly #erased: ErasedRecords | undefined;
  readonly #foreign: ForeignFilter | undefined;

  constructor(topic: StoredPartition, { erased, foreign }: Filters, isolation?: Isolation) {
    this.#foreign = foreign;
    this.#topic = topic;
    this.#erased = erased;
    this.#state = topic.state;
    this.#isolation = isolation;
    this.#isFiltered = isolation !== "uncommitted";
    this.waiting = new WaitingReaders(this.endOffset);
  }

  /** No record from this offset on can be read yet. It never falls. */
  get endOffset(): number {
    if (this.#isolation === undefined) return this.#state.stableOffset;
    const { startOffset, nextOffset, transactions } = this.#state;
    if (!this.#isFiltered) return nextOffset;
    return Math.max(startOffset, Math.min(nextOffset, transactions.firstNativeOffset));
  }

  get #aborted() {
    return this.#isFiltered ? this.#state.transactions.aborted : NO_RANGES;
  }

  /** Whether no transaction hides a record from `offset` on. */
  #isPlainFrom(offset: number): boolean {
    if (!this.#isFiltered) return true;
    const { aborted, openCount } = this.#state.transactions;
    return openCount === 0 && (aborted.rangeCount === 0 || offset >= aborted.end);
  }

  /** See `Topic.resolve`. @param streamRecordsEnd no state or closing mark of an HTTP stream follows it */
  async resolve(start: StartPlace, streamRecordsEnd = 0): Promise<number> {
    switch (start.at) {
      case "first":
        return this.#state.startOffset;
      case "offset":
        this.#checkRange(start.offset);
        return start.offset;
      case "last":
        return await this.#lastRecords(start.count, streamRecordsEnd);
      case "time":
        // The record may have been trimmed meanwhile.
        return Math.max(await this.#findTime(start.timeUs), this.#state.startOffset);
    }
  }

  #findTime(timeUs: number): Promise<number> {
    const { lastAppendTimeUs: lastUs, nextOffset, startOffset: first, timeResets } = this.#state;
    const { clock, log } = this.#topic;
    const limits = { bytesMax: NEAR_BYTES_MAX, waiter: "none" } as const;
    return findTime(
      { first, next: this.endOffset, resets: timeResets, timeUs, nowUs: clock.wallUs(), lastUs },
      (offset, end) => this.#timeBetween(offset, end),
      {
        countMax: (NEAR_BYTES_MAX * (nextOffset - first)) / log.decodedBytes,
        read: async (offset, endOffset) =>
          (await this.readKept(offset, { ...limits, recordsMax: endOffset - offset, endOffset })) ??
          emptyRun(offset),
      },
    );
  }

  /** The offset of the last but `count` record. Removed and aborted records do not count, nor do hidden ones. */
  async #lastRecords(count: number, streamRecordsEnd: number): Promise<number> {
    const { startOffset, gapEnd, delays } = this.#state;
    const { endOffset } = this;
    const countFrom = (offset: number) =>
      endOffset - offset - this.#aborted.countBetween(offset, endOffset);
    const from = firstNotBefore(startOffset, endOffset, (at) => countFrom(at + 1) >= count);
    let end = Math.min(endOffset, Math.max(gapEnd, delays.copies.end, streamRecordsEnd));
    if (from === startOffset || from >= end) return from;
    let left = count - countFrom(end);
    for (let size = SEARCHED_MIN; ; size = Math.min(2 * size, SEARCHED_MAX)) {
      end = this.visibleEnd(end);
      const start = Math.max(this.#state.startOffset, end - size);
      const offsets: number[] = [];
      for (let next = start; next < end;) {
        const run = await this.readVisible(next, { ...SEARCH_LIMITS, endOffset: end });
        for (let record = 0; record < run.count; record += 1)
          offsets.push(elementAt(run.offsets, record));
        next = run.resumeOffset;
      }
      const found = offsets[offsets.length - left];
      if (found !== undefined || start <= this.#state.startOffset) return found ?? start;
      left -= offsets.length;
      end = start;
    }
  }

  /** As {@link readRun}, if the records are in memory. */
  readTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    // Trimmed records may still be in memory, but must not be read.
    if (offset < this.#state.startOffset) return undefined;
    const { recent } = this.#topic;
    if (this.#isPlainFrom(offset)) return recent.read(offset, limits);
    const [from, end] = [this.skipAborted(offset), this.#endOf(limits)];
    if (from >= end || !recent.has(from)) return undefined;
    const filter = new AbortedFilter(this.#aborted, from, end, limits.recordsMax);
    const run = recent.read(from, { ...limits, endOffset: filter.endOffset });
    return run && filter.apply(run);
  }

  /** See `RecentRecords.readEntry`. */
  readEntry(offset: number): RecordRun | undefined {
    const isReadable = offset >= this.#state.startOffset && this.#isPlainFrom(offset);
    return isReadable ? this.#topic.recent.readEntry(offset) : undefined;
  }

  /** See `Topic.readTail`. */
  readVisibleTail(offset: number, limits: ReadLimits): RecordRun | undefined {
    const run = this.readTail(offset, limits);
    return run && this.#visible(run, limits);
  }

  /** See `Topic.readRun`. Methods without "visible" in their names also return the copies of delayed records, and the states of streams. */
  readVisible(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return this.readRun(offset, limits).then((run) => this.#visible(run, limits));
  }

  #visible(run: RecordRun, { endOffset }: ReadLimits): RecordRun {
    const { canceled, delays } = this.#state;
    return canceled.hide(withoutCopies(withoutStreamRecords(run), delays, endOffset));
  }

  /** The offset after the last record below `before` that may be visible to readers. */
  visibleEnd(before: number): number {
    return this.#state.delays.copies.skipBack(this.#aborted.skipBack(before));
  }

  /** The first offset from `offset` on that is not hidden as aborted. */
  skipAborted(offset: number): number {
    return this.#aborted.rangeCount === 0 ? offset : this.#aborted.skip(offset);
  }

  /** See `Topic.readStored`. */
  readRun(offset: number, limits: ReadLimits): Promise<RecordRun> {
    return this.#isPlainFrom(offset)
      ? this.#readAll(offset, limits)
      : this.#readCommitted(offset, limits);
  }

  async #readCommitted(offset: number, limits: ReadLimits): Promise<RecordRun> {
    this.#checkRange(offset);
    const [from, end] = [this.skipAborted(offset), this.#endOf(limits)];
    if (from >= end) return emptyRun(Math.max(offset, end));
    const filter = new AbortedFilter(this.#aborted, from, end, limits.recordsMax);
    return filter.apply(await this.#readAll(from, { ...limits, endOffset: filter.endOffset }));
  }

  #endOf(limits: ReadLimits): number {
    const { endOffset } = this;
    return Math.min(limits.endOffset ?? endOffset, endOffset);
  }

  /** Memory has no erased records, because an erasure drops it. */
  #readAll(offset: number, limits: ReadLimits): Promise<RecordRun> {
    if (this.#erased === undefined || offset >= this.#state.keyErasure.recordsEnd)
      return this.#readStored(offset, limits);
    return this.#erased.read(offset, limits, (some) => this.#readStored(offset, some));
  }

  /** Memory has no foreign records, because a split drops it. */
  #readStored(offset: number, limits: ReadLimits): Promise<RecordRun> {
    const foreign = this.#foreign;
    if (!foreign?.covers(offset)) return this.#readAny(offset, limits);
    return foreign.read(limits, (some) => this.#readAny(offset, some));
  }

  async #readAny(offset: number, limits: ReadLimits): Promise<RecordRun> {
    this.#checkRange(offset);
    const inMemory = this.#topic.recent.read(offset, limits);
    if (inMemory !== undefined) return inMemory;
    const from = toOffset(offset);
    const end = toOffset(this.#endOf(limits));
    const { recordsMax, givesBack } = limits;
    // Only reads of up to this size reuse their memory.
    const bytesMax = givesBack ? Math.min(limits.bytesMax, READ_BUFFER_BYTES) : limits.bytesMax;
    const bounded = { recordsMax: Math.min(recordsMax, end - from), bytesMax, end, givesBack };
    const read = async () => {
      // The fast way: one read of the store. It finds nothing where a record is damaged.
      const run = from < end ? await this.#topic.log.readRun(from, bounded) : undefined;
      if (run !== undefined) return { ...run, isOwn: true };
      return await this.#readFrames(from, { ...bounded, recordsMax });
    };
    try {
      const { onRepair, waiter } = limits;
      if (waiter !== "none") return await this.#repairing(from, read, waiter, onRepair);
      // The next read begins at the damaged record, and waits for its repair.
      return (await ifSound(read())) ?? emptyRun(offset);
    } catch (error) {
      if (offset < this.#state.startOffset) throw this.#outOfRange(offset);
      throw inTopic(error, this.#topic.name);
    }
  }

  /**
   * Reads the records at the first of `offsets`, which rise or fall. It ends at `bytesMax`, and before a record that cannot
   * be read. The first offset is always done, unless the waiter is "none" and would have to wait.
   *
   * @throws as {@link readRun}, for the first offset
   */
  async readScattered(
    offsets: readonly number[],
    limits: ScatteredLimits,
  ): Promise<ScatteredRecords> {
    const first = elementAt(offsets, 0);
    this.#checkRange(first);
    const { keyErasure, startOffset } = this.#state;
    const isFalling = first > elementAt(offsets, offsets.length - 1);
    const keptCount = firstNotBefore(
      0,
      offsets.length,
      (at) => elementAt(offsets, at) >= startOffset,
    );
    const lowest = isFalling ? elementAt(offsets, keptCount - 1) : first;
    if (this.#erased === undefined || lowest >= keyErasure.recordsEnd)
      return await this.#readListed(offsets, limits);
    let doneCount = 0;
    // The filter takes rising offsets, and reads again if a trim has passed the lowest one.
    const read = async ({ recordsMax }: ReadLimits) => {
      this.#checkRange(lowest);
      const found = await this.#readListed(offsets.slice(0, recordsMax), limits);
      ({ doneCount } = found);
      return isFalling ? reversed(found.run) : found.run;
    };
    try {
      const run = await this.#erased.read(lowest, { ...limits, recordsMax: keptCount }, read);
      return { run: isFalling ? reversed(run) : run, doneCount };
    } catch (error) {
      if (lowest >= this.#state.startOffset) throw error;
      return await this.readScattered(offsets, limits);
    }
  }

  async #readListed(
    offsets: readonly number[],
    limits: ScatteredLimits,
  ): Promise<ScatteredRecords> {
    const { log, name, recent } = this.#topic;
    const records = new RunBuilder(offsets.length, limits.bytesMax);
    const lowest = Math.min(elementAt(offsets, 0), elementAt(offsets, offsets.length - 1));
    const foreign = this.#foreign?.covers(lowest) ? this.#foreign : undefined;
    let doneCount = 0;
    while (doneCount < offsets.length && !(limits.endsAtBatch && records.decoded)) {
      // Aborted records are left out before the read begins: see `AbortedFilter`.
      const [{ startOffset }, { endOffset }] = [this.#state, this];
      const stored: number[] = [];
      let next = doneCount;
      for (; next < offsets.length; next += 1) {
        const offset = elementAt(offsets, next);
        if (offset < startOffset || offset >= endOffset) break;
        if (this.skipAborted(offset) !== offset) continue;
        if (!recent.has(offset)) stored.push(offset);
        else if (stored.length > 0 || !recent.addTo(records, offset)) break;
      }
      if (stored.length > 0) {
        try {
          const count = await log.readScattered(stored, records, limits.endsAtBatch);
          if (count < stored.length) next = offsets.indexOf(elementAt(stored, count), doneCount);
        } catch (error) {
          throw inTopic(error, name);
        }
      }
      const isStuck = next === doneCount;
      doneCount = next;
      if (isStuck || records.isFull) break;
    }
    if (doneCount > 0) {
      const run = records.finish(elementAt(offsets, doneCount - 1) + 1);
      return { run: foreign?.apply(run) ?? run, doneCount };
    }
    // An ordinary read takes what is large or not written yet, and repairs or reports damage.
    const [offset, { waiter }] = [elementAt(offsets, 0), limits];
    if (offset >= this.endOffset) return { run: emptyRun(offset + 1), doneCount: 1 };
    const one = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1, waiter };
    const run = await this.#readStored(offset, one);
    return { run, doneCount: waiter === "none" && run.resumeOffset === offset ? 0 : 1 };
  }

  /** See `Topic.readBatches`. */
  async readBatches(offset: number, limits: BatchReadLimits): Promise<BatchFrames> {
    const { log, recent } = this.#topic;
    if (offset < this.#state.startOffset || recent.has(offset)) return NO_BATCH_FRAMES;
    if (this.#erased?.covers(offset) || this.#foreign?.covers(offset)) return NO_BATCH_FRAMES;
    const abortedOffset = this.#aborted.nextFrom(offset);
    if (abortedOffset === offset) return { frames: [], retryOffset: this.skipAborted(offset) };
    // Only consumer groups may see the copies of delayed records.
    const copyOffset = this.#state.delays.copies.nextFrom(offset);
    const end = toOffset(Math.min(this.endOffset, abortedOffset, copyOffset));
    return await log.readBatches(toOffset(offset), {
      ...limits,
      bytesMin: BATCHES_BYTES_MIN,
      end,
      givesBack: true,
    });
  }

  /** The first offset from `offset` on that compaction has left, or one before it. */
  async firstKeptFrom(offset: number): Promise<number> {
    if (offset >= this.#state.gapEnd) return offset;
    const run = await this.readKept(offset, { recordsMax: 1, bytesMax: KIB });
    if (run === undefined) return offset;
    return run.count > 0 ? (run.offsets[0] ?? offset) : run.resumeOffset;
  }

  /** As {@link readRun}; undefined when the record at `offset` was trimmed. */
  async readKept(offset: number, limits: ReadLimits): Promise<RecordRun | undefined> {
    try {
      return await this.readRun(offset, limits);
    } catch (error) {
      if (offset < this.#state.startOffset) return undefined;
      throw error;
    }
  }

  /** The end of the offsets that share a frame with `offset`, and so are corrupt if it is. */
  async frameEnd(offset: number): Promise<number> {
    if (offset < this.#state.startOffset) return offset + 1;
    return (await this.#topic.log.frameAt(toOffset(offset))).end;
  }

  /** Reads again after a damaged record was repaired. */
  async #repairing<T>(
    offset: Offset,
    read: () => Promise<T>,
    waiter?: ReadWaiter,
    onRepair?: ReadLimits["onRepair"],
  ): Promise<T> {
    try {
      return await read();
    } catch (error) {
      const isDamaged = hasReason(error, "STORE_CORRUPT") && offset >= this.#state.startOffset;
      const repair = isDamaged ? this.#topic.repair?.repair(offset) : undefined;
      if (repair === undefined) throw error;
      onRepair?.(repair);
      if (onRepair !== undefined || !(await (waiter?.unreserved(repair) ?? repair))) throw error;
      return await read();
    }
  }

  /** The safe way: compares store and index, and repairs or reports what does not fit. */
  async #readFrames(from: Offset, limits: FrameLimits): Promise<RecordRun> {
    const frames = await this.#topic.log.readFrames(from, limits);
    const run = decodeFrames(frames);
    const [end] = frames.ends;
    // Throws the error that describes the damage.
    if (run.resumeOffset === from && end !== undefined)
      decodeRecord(frames.bytes.subarray(HEADER_BYTES, end), from);
    return run;
  }

  /** The append time of the first record from `offset` on; undefined if there is none below `end`. */
  async #timeBetween(offset: number, end: number): Promise<number | undefined> {
    const limits = { recordsMax: 1, bytesMax: KIB, endOffset: end };
    for (let next = offset; next < end;) {
      if (next >= this.#state.gapEnd && !this.#aborted.has(next))
        return await this.appendTimeAt(toOffset(next));
      // Trimmed meanwhile: it counts as older than any other.
      if (next < this.#state.startOffset) return 0;
      const run = await this.readRun(next, limits);
      if (run.count > 0) return run.appendTimesUs[0];
      next = run.resumeOffset;
    }
    return undefined;
  }

  /** The append time of the record at `offset`; 0 when it was trimmed meanwhile. */
  async appendTimeAt(offset: Offset): Promise<number> {
    const inMemory = this.#topic.recent.appendTimeAt(offset);
    if (inMemory !== undefined && offset >= this.#state.startOffset) return inMemory;
    try {
      const read = () => this.#topic.log.read(offset);
      return decodeRecord(await this.#repairing(offset, read), offset).appendTimeUs;
    } catch (error) {
      // Trimmed meanwhile: it counts as older than any other.
      if (offset < this.#state.startOffset) return 0;
      throw inTopic(error, this.#topic.name);
    }
  }

  #checkRange(offset: number): void {
    const { startOffset, nextOffset } = this.#state;
    if (offset < startOffset || offset > nextOffset) throw this.#outOfRange(offset);
  }

  #outOfRange(offset: number) {
    // A client may continue at the end that the error names, and must not skip open records then.
    const [firstOffset, nextOffset] = [this.#state.startOffset, this.endOffset];
    return outOfRange(this.#topic.name, offset, { firstOffset, nextOffset });
  }
}
