// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { hasReason } from "../../base/errors.ts";
import { hasKafkaSchedule } from "../../base/kafka-schedule.ts";
import { KIB, MIB, type Offset, toOffset } from "../../base/units.ts";
import { storeCorrupt } from "../../storage/errors.ts";
import { decodeFrames, type FrameRun } from "../../storage/frame-run.ts";
import type { Log } from "../../storage/log.ts";
import { type CompactedExtent, NOT_COMPACTED, type SegmentInfo } from "../../storage/log-types.ts";
import { dirtyRatioOf, segmentMsOf } from "../definitions/kafka-configs.ts";
import type { EffectiveSettings } from "../definitions/settings.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { OrphanFinder } from "../delays/erasure.ts";
import type { PartitionReader, StoredPartition } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { erasesKeys } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { estimateBytes } from "../state/record-sizes.ts";
import type { VisitKey } from "./entries.ts";
import { LatestOffsets } from "./latest-offsets.ts";
import type { RetainedSegment } from "./retention.ts";
import type { SizeMeter } from "./size-meter.ts";
import { SpillFile, type SpillTarget } from "./spill-file.ts";
import { SpilledKeys } from "./spilled-keys.ts";

/** What is read at once: others wait while it is looked through. */
const PIECE_BYTES = 256 * KIB;

/** Provides the resources, limits the load, and saves what was done. Rejects to stop: what was saved stays done. */
export interface CompactionHost {
  /** Smaller segments are joined up to this size; 0: never. */
  readonly segmentBytesMax: number;
  /** Memory for keys. */
  readonly keyBytesMax: number;
  /** A random 32-bit integer for hash tables. It has no effect on which records are removed. */
  readonly seed: number;
  readonly spill: SpillTarget;
  /** So many bytes were read or written. */
  pace(bytes: number): Promise<void>;
  /** Runs `rewrite`, during which a segment takes its space twice, when the disk has room for that. */
  withRoom(rewrite: () => Promise<void>): Promise<void>;
  /** Resolves when a checkpoint has the new files, so that the old ones are deleted. */
  save(): Promise<void>;
}

/** What a step removes: superseded and aborted records below `end`, and tombstones below `marksEnd`. */
interface Step {
  readonly end: number;
  readonly marksEnd: number;
  /**
   * Later tombstones stay even if they are superseded. A topic that erases keys needs them to find the erased records that
   * a repair or a restore brings back.
   */
  readonly keepsMarks: boolean;
}

/** What a step has found in a group of segments. */
interface Removal extends Tally {
  /** The offsets of the committed records to remove, ascending. */
  readonly offsets: ArrayLike<number>;
}

/** What a scan counts beside the keys. */
interface Tally {
  /** Records that this replica, or the one that sent these segments, had already removed. */
  readonly goneBefore: number;
  /** Some of those have a frame each, as in a copy that was made below feature level 16. */
  readonly isExpanded: boolean;
  /** The aborted records, which are all removed. */
  readonly abortedCount: number;
}

const NO_TALLY: Tally = { goneBefore: 0, isExpanded: false, abortedCount: 0 };

function sumOf(left: Tally, right = NO_TALLY): Tally {
  return {
    goneBefore: left.goneBefore + right.goneBefore,
    isExpanded: left.isExpanded || right.isExpanded,
    abortedCount: left.abortedCount + right.abortedCount,
  };
}

/**
 * Compacts the files of one replica up to the point that the topic's state names: see `CompactionPoint`.
 *
 * A step takes the keys from where the previous step has ended, and removes all older records of these keys, oldest
 * segment first. So wherever a step is interrupted, a tombstone is never gone before the records that it deletes.
 *
 * One step normally does everything: keys that do not fit into memory are spilled to disk. Only when the disk has no
 * room for them, each step takes as many keys as fit into memory, and reads the topic from its start again.
 */
export class Compactor {
  /** Rises whenever records have been removed, which invalidates copies of them in memory. */
  removalCount = 0;
  readonly #topic: StoredPartition;
  readonly #log: Log;
  readonly #mayReplace: () => boolean;

  /** @param mayReplace false while the files may not change, since they are ahead of the state */
  constructor(topic: StoredPartition, mayReplace: () => boolean) {
    this.#topic = topic;
    this.#log = topic.log;
    this.#mayReplace = mayReplace;
  }

  /** What was done so far. */
  get done(): CompactedExtent {
    return this.#log.compacted ?? NOT_COMPACTED;
  }

  /** True while the files may have copies of delayed records that the topic's last erasure removes. */
  get isErasing(): boolean {
    const { id } = this.#topic.state.erasure;
    return id > 0 && id !== this.done.erasureId;
  }

  get #isBehind(): boolean {
    const { endOffset, marksBefore } = this.#topic.state.compaction;
    return this.done.cleanOffset < endOffset || this.done.marksBefore < marksBefore;
  }

  /** True when {@link run} has something to do. */
  get isDue(): boolean {
    return (
      (this.#isBehind || this.isErasing) && wantsCompaction(this.#topic.state) && this.#mayReplace()
    );
  }

  /**
   * Does all that is due.
   *
   * @throws STORE_CORRUPT at a damaged record that cannot be repaired; DISK_FULL; DRAINING when the log was closed; why
   *   `host` rejects
   */
  async run(host: CompactionHost): Promise<void> {
    // The log of a restored topic that begins later has a gap in front, until it is saved.
    if (hasGap(this.#log.segments())) await host.save();
    let maySpill = true;
    while (this.isDue) {
      if (!this.#isBehind) {
        await this.#eraseCopies(host);
        continue;
      }
      const { state } = this.#topic;
      const { compaction, keyErasure } = state;
      const { endOffset, marksBefore } = compaction;
      const keepsMarks = erasesKeys(state) || keyErasure.endOffset > 0;
      // The open segment takes appends. Others can be rewritten.
      if ((this.#log.segments().at(-1)?.base ?? endOffset) < endOffset) this.#log.roll();
      this.#log.repairedFrom = Number.POSITIVE_INFINITY;
      const whole = { end: endOffset, marksEnd: Math.min(marksBefore, endOffset), keepsMarks };
      const step: FinishedStep | undefined =
        (await this.#stepInMemory(whole, !maySpill, host)) ?? (await this.#stepOnDisk(whole, host));
      if (step === undefined) {
        maySpill = false;
        continue;
      }
      this.dropFromMemory(step.end);
      // The peer that a repair has asked may not have removed yet what was gone here.
      const { repairedFrom } = this.#log;
      this.#log.compacted = {
        ...this.done,
        cleanOffset: Math.min(step.end, repairedFrom),
        marksBefore: Math.min(step.marksEnd, repairedFrom),
        markCount: step.markCount,
      };
      await host.save();
    }
  }

  /** Readers must not find in memory what is gone from the files, or erased. */
  dropFromMemory(endOffset: number): void {
    this.#topic.recent.dropBefore(endOffset);
    this.removalCount += 1;
  }

  /** Carries out the topic's last erasure. The files are compacted, so they lack the originals that are superseded. */
  async #eraseCopies(host: CompactionHost): Promise<void> {
    const { erasure } = this.#topic.state;
    const { id: erasureId, endOffset: end } = erasure;
    this.#log.repairedFrom = Number.POSITIVE_INFINITY;
    const finder = new OrphanFinder(erasure, this.#topic.state);
    let offsets: number[] = [];
    let next = 0;
    // After a trim, the remaining segments of a group are passed again. They are not read again.
    await this.#remove(end, host, async (group) => {
      offsets = offsets.filter((offset) => offset >= group.base);
      const groupEnd = Math.min(group.end, end);
      const visit = (run: FrameRun) => finder.visit(run, groupEnd, offsets);
      while (next < groupEnd) next = (await this.#readWith(next, groupEnd, host, visit)).next;
      return { offsets, ...NO_TALLY };
    });
    this.dropFromMemory(end);
    // A repair may have brought back a copy.
    if (this.#log.repairedFrom >= end) this.#log.compacted = { ...this.done, erasureId };
    await host.save();
  }

  /**
   * Reads the new keys into memory, and compares all records with them.
   * @param mayEndEarly when the keys do not fit, the step ends after those that do
   * @returns undefined when the keys do not fit and nothing was done
   */
  async #stepInMemory(
    whole: Step,
    mayEndEarly: boolean,
    host: CompactionHost,
  ): Promise<FinishedStep | undefined> {
    const { done } = this;
    const latest = new LatestOffsets(host.keyBytesMax, host.seed);
    const collect: VisitKey = (bytes, key, offset, isDueCopy) => {
      if (isDueCopy !== true) latest.set(bytes, key, offset);
    };
    let end = Math.min(done.cleanOffset, whole.end);
    while (end < whole.end && !latest.isFull) {
      end = (await this.#read(end, whole.end, host, collect)).next;
    }
    if (end < whole.end && !mayEndEarly) return undefined;
    const marksEnd = Math.min(whole.marksEnd, end);
    if (end <= done.cleanOffset && done.markCount === 0) return { end, marksEnd, markCount: 0 };
    let markCount = 0;
    await this.#remove(end, host, async ({ segments }) => {
      const offsets: number[] = [];
      const visit: VisitKey = (bytes, key, offset) => {
        const isGone = key.isDeletion
          ? offset < marksEnd || (!whole.keepsMarks && latest.get(bytes, key) > offset)
          : latest.get(bytes, key) > offset;
        if (isGone) offsets.push(offset);
        else if (key.isDeletion) markCount += 1;
      };
      let tally = NO_TALLY;
      for (const segment of segments)
        tally = sumOf(tally, await this.#scan(segment, end, host, visit));
      return { offsets, ...tally };
    });
    return { end, marksEnd, markCount };
  }

  /**
   * Reads all keys once and compares them in a spill file.
   * @returns undefined when the disk has run out of room; the spill file is then gone
   */
  async #stepOnDisk(step: Step, host: CompactionHost): Promise<FinishedStep | undefined> {
    const { end, marksEnd, keepsMarks } = step;
    const { keyBytesMax, seed } = host;
    const work = async (file: SpillFile) => {
      const all = this.#log.segments().filter(({ base }) => base < end);
      const bases = all.map(({ base }) => base);
      const keys = new SpilledKeys(file, { keyBytesMax, seed, bases, marksEnd, keepsMarks });
      const flushing = { pace: (bytes: number) => file.flush().then(() => host.pace(bytes)) };
      const tallies = new Map<number, Tally>();
      for (const segment of all) {
        tallies.set(segment.base, await this.#scan(segment, end, flushing, keys.add));
      }
      await keys.resolve();
      await this.#remove(end, host, async (group) => ({
        offsets: await keys.removedIn(group.base, group.end),
        ...group.segments.reduce((sum, { base }) => sumOf(sum, tallies.get(base)), NO_TALLY),
      }));
      return { end, marksEnd, markCount: keys.markCount };
    };
    try {
      return await SpillFile.with(host.spill, (bytes) => host.pace(bytes), work);
    } catch (error) {
      if (hasReason(error, "DISK_FULL")) return undefined;
      throw error;
    }
  }

  /** Rewrites the segments that begin below `end` without the records that `find` names, oldest first. */
  async #remove(
    end: number,
    host: CompactionHost,
    find: (group: SegmentGroup) => Promise<Removal>,
  ): Promise<void> {
    const groupsFrom = (offset: number) => {
      const left = this.#log.segments().filter(({ base }) => base >= offset);
      return groupsOf(left, end, host.segmentBytesMax);
    };
    let groups = groupsFrom(0);
    let goneCount = 0;
    for (let group = groups.shift(); group !== undefined; group = groups.shift()) {
      const removal = await find(group);
      const { offsets, abortedCount, goneBefore, isExpanded } = removal;
      try {
        if (offsets.length + abortedCount > 0 || isExpanded || group.isWorthWhile)
          await host.withRoom(() => this.#rewrite(group, end, removal, host));
        goneCount += goneBefore + offsets.length + abortedCount;
      } catch (error) {
        // Retention has deleted a segment of the group. A step that started over could lose that race every time.
        const isTrimmed = hasReason(error, "DRAINING") && group.base < this.#log.firstOffset;
        if (!isTrimmed) throw error;
        groups = groupsFrom(group.base);
      }
    }
    // A copy also reports the records that its sender had removed.
    if (goneCount > this.done.removedRecords)
      this.#log.compacted = { ...this.done, removedRecords: goneCount };
  }

  async #rewrite(
    group: SegmentGroup,
    end: number,
    removal: Removal,
    host: CompactionHost,
  ): Promise<void> {
    const { offsets, abortedCount } = removal;
    const { aborted } = this.#topic.state.transactions;
    const freedBytes = await repairing(this.#topic, () => {
      let at = 0;
      return this.#log.rewrite(group.base, group.end, {
        isRemoved(offset) {
          while ((offsets[at] ?? offset) < offset) at += 1;
          return offsets[at] === offset || (offset < end && aborted.has(offset));
        },
        compresses: this.#topic.state.settings.compression === 1,
        pace: (bytes) => host.pace(bytes),
        mayReplace: this.#mayReplace,
      });
    });
    const { done } = this;
    this.#log.compacted = {
      ...done,
      removedRecords: done.removedRecords + offsets.length + abortedCount,
      freedBytes: done.freedBytes + freedBytes,
    };
    await host.save();
  }

  /** Visits the keys of a segment below `end`. */
  async #scan(segment: SegmentInfo, end: number, pacer: Pacer, visit: VisitKey): Promise<Tally> {
    const segmentEnd = Math.min(end, segment.nextOffset);
    let [goneCount, abortedCount] = [0, 0];
    for (let next: number = segment.base; next < segmentEnd;) {
      const read = await this.#read(next, segmentEnd, pacer, visit);
      goneCount += read.goneCount;
      abortedCount += read.abortedCount;
      next = read.next;
    }
    const isExpanded = goneCount > 0 && segment.generation === undefined;
    return { goneBefore: goneCount, isExpanded, abortedCount };
  }

  /** Reads some records from `from` on, and calls `visit` for each committed one that has a key. */
  async #read(from: number, end: number, pacer: Pacer, visit: VisitKey) {
    const { aborted } = this.#topic.state.transactions;
    let abortedCount = 0;
    const skips = (offset: number) => {
      if (!aborted.has(offset)) return false;
      abortedCount += 1;
      return true;
    };
    const read = await this.#readWith(from, end, pacer, (run) => visitKeys(run, end, visit, skips));
    return { ...read, abortedCount };
  }

  /** @param visit returns the number of records below `end` */
  async #readWith(
    from: number,
    end: number,
    pacer: Pacer,
    visit: (run: FrameRun) => number,
  ): Promise<ReadProgress> {
    const start = Math.max(from, this.#log.firstOffset);
    if (start >= end) return { next: end, goneCount: 0 };
    const run = await readPiece(this.#topic, start, end);
    const recordCount = visit(run);
    await pacer.pace(run.endAt);
    const next = Math.min(run.resumeOffset, end);
    return { next, goneCount: next - start - recordCount };
  }
}

/** Reads some records from the files, including aborted ones. */
export function readPiece(topic: StoredPartition, start: number, end: number): Promise<FrameRun> {
  const { pieceBytesMax: bytesMax = PIECE_BYTES } = topic.log;
  const limits = { bytesMax, recordsMax: end - start, end: toOffset(end) };
  return repairing(topic, async () => {
    const run =
      (await topic.log.readRun(toOffset(start), limits)) ??
      decodeFrames(await topic.log.readFrames(toOffset(start), limits));
    if (run.resumeOffset > start) return run;
    throw storeCorrupt(`Cannot compact the records starting at offset ${start}: they are corrupt`, {
      offset: start,
    });
  });
}

/** Works again after a damaged record was repaired, as often as it then gets further. */
export async function repairing<T>(topic: StoredPartition, work: () => Promise<T>): Promise<T> {
  for (let reached = -1; ;) {
    try {
      return await work();
    } catch (error) {
      const offset = hasReason(error, "STORE_CORRUPT") ? Number(error.metadata["offset"]) : -1;
      if (!(offset > reached) || !(await topic.repair?.repair(offset))) throw error;
      reached = offset;
    }
  }
}

type Pacer = Pick<CompactionHost, "pace">;

interface FinishedStep extends Pick<Step, "end" | "marksEnd"> {
  /** Tombstones that are left below `end`. Too high if segments were trimmed during the step. */
  readonly markCount: number;
}

interface ReadProgress {
  /** The offset after the last record. */
  readonly next: number;
  /** Offsets without a record. */
  readonly goneCount: number;
}

/** So many segments become one even if nothing is removed from them. */
const JOINED_MIN = 8;

/** Segments that are written as one. */
interface SegmentGroup {
  readonly segments: SegmentInfo[];
  readonly base: Offset;
  readonly end: Offset;
  readonly isWorthWhile: boolean;
}

/** The closed segments that begin below `end`, in groups that are together not larger than one may be. */
function groupsOf(
  segments: readonly SegmentInfo[],
  end: number,
  segmentBytesMax: number,
): SegmentGroup[] {
  const groups: SegmentGroup[] = [];
  let bytes = 0;
  let count = 0;
  for (const segment of segments) {
    const { base, nextOffset, isOpen } = segment;
    // The memory for the offsets to remove depends on the decoded size.
    const storeBytes = segment.batches?.decodedBytes ?? segment.storeBytes;
    if (isOpen || base >= end) break;
    const last = groups.at(-1);
    bytes += storeBytes;
    count += 1;
    if (last !== undefined && bytes <= segmentBytesMax) {
      const isWorthWhile = count >= JOINED_MIN;
      last.segments.push(segment);
      groups[groups.length - 1] = { ...last, end: nextOffset, isWorthWhile };
    } else {
      groups.push({ segments: [segment], base, end: nextOffset, isWorthWhile: false });
      bytes = storeBytes;
      count = 1;
    }
  }
  return groups;
}

/** True when the oldest segment was left empty: there are no records up to the next one. */
export function hasGap([oldest]: readonly SegmentInfo[]): boolean {
  return oldest !== undefined && !oldest.isOpen && oldest.nextOffset === oldest.base;
}

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };
const copy: FoundCopy = { originalOffset: 0, start: 0 };

/** Calls `visit` for each record below `end` that has a key. @returns the number of records below `end` */
function visitKeys(
  run: FrameRun,
  end: number,
  visit: VisitKey,
  skips: (offset: number) => boolean,
): number {
  const { bytes, starts, ends, offsets, count } = run;
  let record = 0;
  for (; record < count && offsets[record]! < end; record += 1) {
    if (skips(offsets[record]!)) continue;
    const start = starts[record]!;
    const recordEnd = ends[record]!;
    if (findKey(bytes, start, recordEnd, key)) visit(bytes, key, offsets[record]!);
    else if (
      findCopy(bytes, start, recordEnd, copy) &&
      findKey(bytes, copy.start, recordEnd, key)
    ) {
      key.isDeletion = false;
      visit(bytes, key, offsets[record]!, true);
    }
  }
  return record;
}

/** Less is not worth a segment of its own. */
const NEW_BYTES_MIN = MIB;

/** Each compaction begins a segment: with less than a whole one, they are so far apart. */
const PAUSE_US = 600_000_000;

/** A replica of a topic, as its leader looks at it. */
interface CompactedReplica {
  readonly state: PartitionState;
  readonly effectiveSettings: EffectiveSettings;
  readonly reader: PartitionReader;
  readonly compactor: Compactor;
  readonly sizes: SizeMeter;
  segments(): readonly RetainedSegment[];
}

/**
 * Where the next compaction of the topic ends, as its leader decides; the end of the last one when nothing is to be done
 * yet. It begins when what is new is as large as what was compacted before, so that the work for a record does not grow
 * with the topic, or when the oldest new record has waited long enough.
 *
 * @param isClockTrusted false: ages say nothing now
 */
export async function nextEnd(
  replica: CompactedReplica,
  nowUs: number,
  isClockTrusted: boolean,
): Promise<number> {
  const { state, effectiveSettings: settings, reader } = replica;
  const { endOffset: last } = state.compaction;
  const { compactionMinLagMs, compactionMaxLagMs, conflictWindowRecords } = settings;
  const from = Math.max(last, state.startOffset);
  // Conditions over keys look back on the last records, which all replicas must have. Where Kafka's schedule includes
  // those, the window begins after the compaction.
  // No condition looks at a copy.
  const pastCopies = (offset: number) => state.delays.copies.skip(offset);
  const windowStart = pastCopies(state.nextOffset - Math.max(1, conflictWindowRecords));
  const isScheduled = hasKafkaSchedule(settings);
  const reach = isScheduled ? pastCopies(state.nextOffset - 1) : windowStart;
  let end = Math.min(reach, state.stableOffset);
  if (end <= from || replica.compactor.isDue) return last;
  if (compactionMinLagMs > 0) {
    if (!isClockTrusted) return last;
    const timeUs = nowUs - compactionMinLagMs * 1_000;
    end = Math.min(end, await reader.resolve({ at: "time", timeUs }));
    if (end <= from) return last;
  }
  const hasWaited = async (ms: number) =>
    nowUs - (await reader.appendTimeAt(toOffset(from))) >= ms * 1_000;
  const oldBytes = await countedBytesBefore(replica, from);
  if (isScheduled) {
    // Kafka compacts the segments that it has closed, by size or by age, once they are a large enough share.
    const dirtyBytes = await replica.sizes.diskBytesBetween(from, end);
    const isDirty = dirtyBytes >= dirtyRatioOf(settings) * (dirtyBytes + oldBytes);
    if (
      isDirty &&
      (dirtyBytes >= settings.maxSegmentBytes || (await hasWaited(segmentMsOf(settings))))
    )
      return end;
  }
  const endBeforeWindow = Math.min(end, windowStart);
  const newBytes = await replica.sizes.diskBytesBetween(from, endBeforeWindow);
  const isRested =
    newBytes >= settings.maxSegmentBytes || nowUs - state.compaction.endTimeUs >= PAUSE_US;
  if (isRested && newBytes >= Math.max(NEW_BYTES_MIN, oldBytes)) return endBeforeWindow;
  return compactionMaxLagMs > 0 && (await hasWaited(compactionMaxLagMs)) ? end : last;
}

/** Bytes of the records that this replica has not compacted yet, about. */
export function newBytesOf(replica: CompactedReplica): number {
  const { startOffset, nextOffset } = replica.state;
  const { cleanOffset } = replica.compactor.done;
  const sizes = replica
    .segments()
    .map(({ base, nextOffset, diskBytes }) => ({ first: base, end: nextOffset, bytes: diskBytes }));
  return estimateBytes(sizes, Math.max(cleanOffset, startOffset), nextOffset);
}

/** Larger files must not postpone a compaction until retention removes records, so recorded sizes count if they are lower. */
async function countedBytesBefore(
  { sizes: meter, state }: CompactedReplica,
  end: number,
): Promise<number> {
  const { sizes, startOffset } = state;
  const recordedEnd = Math.max(startOffset, sizes.at(-1)?.end ?? 0);
  const counted =
    estimateBytes(sizes, startOffset, end) + (await meter.diskBytesBetween(recordedEnd, end));
  return Math.min(counted, await meter.diskBytesBetween(startOffset, end));
}

/**
 * Whether the files are to be compacted up to the topic's point. A lost checkpoint, or a restore below feature level 12, sets
 * the point after the last gap. That may be a quarantined record of a topic without compaction.
 */
export function wantsCompaction({ compaction, settings }: PartitionState): boolean {
  return compaction.endTimeUs !== 0 || settings.compaction === 1;
}
