import type { DeliverCommand } from "../groups/commands.ts";
import type { GroupState } from "../groups/state.ts";
import type { ReadWaiter } from "../records/read-waiter.ts";
import type { RecordRun } from "../records/reads.ts";
import { narrowed } from "../records/runs.ts";
import type { LaneIndex } from "./lane-index.ts";
import { jobLanes, type LaneReader } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";
import type { Picker } from "./picker.ts";
import type { ReadAhead } from "./read-ahead.ts";

/** The limit on the bytes of one read. */
const SCAN_BYTES_MAX = 1_000_000;

/** The limit on the records of one read that searches the log for passed records. */
const SEARCH_RECORDS_MAX = 10_000;

/** A read from files reads ahead up to these limits. The surplus is kept for the next deliveries. */
const AHEAD_RECORDS = 1_000;
const AHEAD_BYTES_MAX = 256_000;

/** A scan that found mostly blocked keys may defer the next one for this multiple of its duration, within the limits. */
const DEFERRAL_FACTOR = 8;
const DEFERRAL_MS_MIN = 1_000;
const DEFERRAL_MS_MAX = 10_000;

/** The input and output of the scan for one delivery. */
export interface Scan {
  readonly picker: Picker;
  readonly laneAt: LaneReader;
  /** Collects the records that were offered to the picker, by rising offset. */
  readonly runs: RecordRun[];
  /** The members ask several partitions in one request, whose response waits for the slowest of them. */
  readonly mayDefer: boolean;
}

/** Reads the records from a group's position on, from memory or from files, and offers them to a picker. */
export class Scanner {
  /** The topic's stable offset when the last scan ended. */
  seenOffset = 0;
  /** When the last scan must be repeated, by the groups' clock. It is infinite unless that scan was deferred. */
  rescanMs = Number.POSITIVE_INFINITY;
  #deferralEndMs = 0;
  readonly #groups: LedGroups;
  readonly #ahead: ReadAhead;
  readonly #waiter: ReadWaiter;
  /** The last read, if the picker did not use all of it. The garbage collector may reclaim it at any time. */
  #left:
    | { readonly from: number; readonly removalCount: number; readonly run: WeakRef<RecordRun> }
    | undefined;

  constructor(groups: LedGroups, ahead: ReadAhead, waiter: ReadWaiter) {
    this.#waiter = waiter;
    this.#groups = groups;
    this.#ahead = ahead;
  }

  /**
   * Offers new records until the picker has enough. With few keys it never has enough, and each delivery would queue for
   * a read that finds nothing. Such reads are therefore deferred while the node is busy with others.
   * @returns undefined if no file was read
   */
  scan(scan: Scan): Promise<void> | undefined {
    this.rescanMs = Number.POSITIVE_INFINITY;
    if (this.#scanMemory(scan) === undefined) return undefined;
    const { nowMs: startMs, replica } = this.#groups;
    if (scan.mayDefer && startMs < this.#deferralEndMs && replica.backlogMemory.isBusy) {
      this.seenOffset = replica.state.stableOffset;
      this.rescanMs = Math.min(this.#deferralEndMs, startMs + DEFERRAL_MS_MIN);
      return undefined;
    }
    return replica.backlogMemory.inTurn(async () => {
      await this.#scanFiles(scan);
      const { nowMs } = this.#groups;
      const delayMs = Math.max(DEFERRAL_MS_MIN, DEFERRAL_FACTOR * (nowMs - startMs));
      this.#deferralEndMs = scan.picker.hasPassedEnough
        ? nowMs + Math.min(delayMs, DEFERRAL_MS_MAX)
        : 0;
    });
  }

  /** Whether a search is wanted, and would advance. On a replica that differs (ADR 66), passed records may not be stable yet. */
  canSearch({ wantedFrom }: LaneIndex, { position }: GroupState): boolean {
    if (wantedFrom === undefined) return false;
    return wantedFrom >= position || wantedFrom < this.#groups.replica.state.stableOffset;
  }

  /** Searches the log for passed records that the index lacks, because another leader passed them or they are old. */
  search(index: LaneIndex, state: GroupState): Promise<void> {
    const { reader, replica } = this.#groups;
    return replica.backlogMemory.inTurn(async () => {
      const { position: endOffset } = state;
      const from = Math.max(index.wantedFrom ?? 0, replica.committedJobReader.firstOffset);
      const limits = {
        recordsMax: SEARCH_RECORDS_MAX,
        bytesMax: SCAN_BYTES_MAX,
        endOffset,
        waiter: this.#waiter,
      };
      const run = from < endOffset ? await reader.readRun(from, limits) : undefined;
      index.learn(run, endOffset, jobLanes(state.settings));
      if (run !== undefined) this.#ahead.offer(run);
    });
  }

  /** @returns the offset at which a file must be read, or undefined if the scan has ended */
  #scanMemory(scan: Scan): number | undefined {
    const { reader, replica } = this.#groups;
    const topic = replica.state;
    const { picker } = scan;
    while (picker.wantsMore && picker.to < topic.stableOffset) {
      const from = Math.max(picker.to, topic.startOffset);
      const limits = { recordsMax: picker.scanRecords, bytesMax: SCAN_BYTES_MAX };
      const run = this.#leftFrom(from) ?? reader.readEntry(from) ?? reader.readTail(from, limits);
      if (run === undefined) return from;
      if (!this.#offer(scan, run, from)) break;
    }
    this.seenOffset = topic.stableOffset;
    return undefined;
  }

  async #scanFiles(scan: Scan): Promise<void> {
    for (let from = this.#scanMemory(scan); from !== undefined; from = this.#scanMemory(scan)) {
      const { scanRecords } = scan.picker;
      const { lineage } = this.#groups.replica.state;
      const run = await this.#groups.reader.readRun(from, {
        recordsMax: Math.max(scanRecords, AHEAD_RECORDS),
        bytesMax: scanRecords < AHEAD_RECORDS ? AHEAD_BYTES_MAX : SCAN_BYTES_MAX,
        waiter: this.#waiter,
      });
      // A read that began before a split has foreign records, and must not be kept.
      if (lineage !== this.#groups.replica.state.lineage || !this.#offer(scan, run, from)) return;
    }
  }

  /** Offers `run`, which was read from offset `from`. @returns false if the picker did not advance */
  #offer({ picker, laneAt, runs }: Scan, run: RecordRun, from: number): boolean {
    runs.push(run);
    const before = picker.to;
    picker.scan(run, laneAt);
    this.#ahead.offer(run, before, picker.to);
    const isLeft = picker.to < run.resumeOffset;
    const { removalCount } = this.#groups.replica.cleaner;
    this.#left = isLeft ? { from, removalCount, run: new WeakRef(run) } : undefined;
    return picker.to > before;
  }

  /** Returns the last read if it includes offset `from`. */
  #leftFrom(from: number): RecordRun | undefined {
    if (this.#left === undefined || from < this.#left.from) return undefined;
    if (this.#left.removalCount !== this.#groups.replica.cleaner.removalCount) return undefined;
    const run = this.#left.run.deref();
    return run !== undefined && from < run.resumeOffset ? run : undefined;
  }
}

/** Replaces the runs of a scan, so that only the picked records stay in memory while the delivery is replicated. */
export function keepPicked(runs: RecordRun[], { recipients }: DeliverCommand): void {
  if (!runs.some(({ isOwn }) => isOwn)) return;
  const picked: number[] = [];
  for (const { picks, singles } of recipients) {
    for (const offset of singles?.offsets ?? []) picked.push(offset);
    for (const { run } of picks) for (const offset of run) picked.push(offset);
  }
  const offsets = new Float64Array(picked).sort();
  for (const [at, run] of runs.entries()) runs[at] = narrowed(run, offsets);
}
