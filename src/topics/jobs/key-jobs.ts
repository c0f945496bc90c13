/*
 * Finds and cancels the unfinished jobs of deleted keys, on the leader (ADR 105). The key index lists the records of the keys.
 * The jobs that it does not list under their keys are read: kept jobs, and the copies of delayed records.
 */
import { spansOf } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { KIB } from "../../base/units.ts";
import { type FoundCopy, findCopy, notBeforeOf } from "../delays/copies.ts";
import { laneReader } from "../delivery/lane-reader.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import type { Releaser } from "../delivery/releaser.ts";
import { firstUnfinishedFrom, oldestPassedOf } from "../groups/dead-letters/retention.ts";
import type { JobChange } from "../groups/jobs/commands.ts";
import type { JobCaller, KeyJobsCall } from "../groups/jobs/job.ts";
import { isCanceled, isUnfinished } from "../groups/jobs/progress.ts";
import type { Lane } from "../groups/lane.ts";
import { IN_FLIGHT } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import { recordsOfKey, recordsOfPrefix } from "../keys/key-format.ts";
import { hasKey } from "../keys/keyed-run.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { RecordRun } from "../records/reads.ts";
import { singleRun } from "../records/runs.ts";
import { withoutStreamRecords } from "../records/stream-records.ts";
import { cancelDelayedJobs, forgottenIdOf } from "./bulk-cancellation.ts";

/** The limits of one step. */
const RECORDS_MAX = 1_000;
const READ_BYTES = 256 * KIB;

/** The cancellations that are in flight together, and so share entries. */
const CHANGES_AT_ONCE = 100;

/** The consumer groups of a partition on its leader. */
interface ChangingGroups {
  readonly led: LedGroups;
  changeJob(group: string, change: JobChange): Promise<boolean>;
  tellOfCancellation(group: string, offset: number): void;
}

/** A record of a selected key that is not a tombstone. */
interface Found {
  /** The offset by which consumer groups know it. */
  readonly offset: number;
  /** The offset that its append returned. */
  readonly appended: number;
  readonly key: Uint8Array;
  /** It is undefined for the original of a delayed record, which belongs to no group. */
  readonly laneFor: ((state: GroupState) => Lane) | undefined;
}

interface GroupJob extends Pick<Found, "offset" | "appended"> {
  readonly group: string;
  readonly state: GroupState;
  readonly lane: Lane;
}

/** One step of `PartitionJobs.cancelOfKeys`. */
export class KeyJobs {
  readonly #groups: ChangingGroups;
  readonly #delays: Releaser;
  readonly #call: KeyJobsCall;
  readonly #caller: JobCaller;
  readonly #admitChange: () => boolean;

  constructor(
    groups: ChangingGroups,
    delays: Releaser,
    admitChange: () => boolean,
    call: KeyJobsCall,
    caller: JobCaller,
  ) {
    this.#groups = groups;
    this.#delays = delays;
    this.#admitChange = admitChange;
    this.#call = call;
    this.#caller = caller;
  }

  async run(): Promise<number | undefined> {
    const { led } = this.#groups;
    if (!led.isLed) throw led.notLeader();
    const { jobReader, state } = led.replica;
    const from = this.#firstUnfinished(Math.max(this.#call.from, jobReader.firstOffset));
    // A delayed job that was released before its cancellation has a copy behind the tombstones.
    if (from >= Math.max(this.#call.before, state.delays.copies.end)) return undefined;
    const { delayed, jobs, resumeOffset } = await this.#caller.reserving(async () => {
      const { run, resumeOffset } = await this.#read(from);
      const found = run === undefined ? [] : await this.#deletedAmong(this.#select(run));
      return { ...this.#unfinishedAmong(found), resumeOffset };
    });
    if (this.#call.isDryRun) this.#call.count(delayed.length + jobs.length);
    else await this.#cancel(delayed, jobs);
    return resumeOffset;
  }

  #firstUnfinished(from: number): number {
    const { replica, table } = this.#groups.led;
    let first = replica.state.delays.waiting.from(from, 1)[0]?.offset ?? Number.POSITIVE_INFINITY;
    for (const { state } of table.all()) first = Math.min(first, firstUnfinishedFrom(state, from));
    return first;
  }

  /** Reads the next records that may be unfinished jobs of the keys. */
  async #read(from: number): Promise<{ run?: RecordRun; resumeOffset: number }> {
    const { jobReader, state, uncommitted } = this.#groups.led.replica;
    const limits = { bytesMax: READ_BYTES, waiter: this.#caller };
    const { startOffset } = state;
    try {
      if (from < startOffset) {
        const range = { recordsMax: RECORDS_MAX, endOffset: startOffset };
        const run = await jobReader.readRun(from, { ...limits, ...range });
        return { run, resumeOffset: Math.max(from + 1, run.resumeOffset) };
      }
      const { offsets, end } = await this.#candidatesFrom(from);
      if (offsets.length === 0) return { resumeOffset: end };
      const { run, doneCount } = await uncommitted.readScattered(offsets, limits);
      return { run, resumeOffset: offsets[doneCount] ?? end };
    } catch (error) {
      // A trim has overtaken the read, and may have kept the jobs.
      if (state.startOffset === startOffset) throw error;
      return { resumeOffset: from };
    }
  }

  /** Lists the records in [from, end) that may be unfinished jobs of the keys, without reading any. */
  async #candidatesFrom(from: number): Promise<{ offsets: number[]; end: number }> {
    const { replica, table } = this.#groups.led;
    const { keys, state } = replica;
    const { copies, waiting } = state.delays;
    const { before, selector } = this.#call;
    let end = Math.max(before, copies.end);
    const offsets: number[] = [];
    if (from < before) {
      keys.noteRead();
      const range = (selector.isPrefix ? recordsOfPrefix : recordsOfKey)(selector.key);
      const matches = await keys.find(range, {
        from,
        before,
        newestFirst: false,
        max: RECORDS_MAX,
      });
      if (matches.offsets.length === 0 && matches.indexing)
        await this.#caller.unreserved(matches.indexing);
      offsets.push(...matches.offsets);
      end = Math.min(end, matches.resumeOffset);
    }
    for (let at = copies.nextFrom(from), left = RECORDS_MAX; at < end; left -= 1) {
      if (left === 0) end = at;
      else offsets.push(at);
      at = copies.nextFrom(at + 1);
    }
    const groups = [...table.all()].map(({ state }) => ({ state, from: oldestPassedOf(state) }));
    const mayBeUnfinished = (offset: number) =>
      waiting.has(offset) ||
      groups.some((one) => offset >= one.from || one.state.recordAt(offset) !== undefined);
    const isCandidate = (offset: number) => offset < end && mayBeUnfinished(offset);
    return { offsets: [...new Set(offsets)].filter(isCandidate).sort((a, b) => a - b), end };
  }

  /** @param stored has originals and copies as they are stored */
  #select(stored: RecordRun): Found[] {
    const { transactions } = this.#groups.led.replica.state;
    const { key: wanted, isPrefix = false } = this.#call.selector;
    const copy: FoundCopy = { originalOffset: 0, start: 0 };
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const run = withoutStreamRecords(stored);
    const found: Found[] = [];
    for (let at = 0; at < run.count; at += 1) {
      const { bytes } = run;
      const [offset, end] = [elementAt(run.offsets, at), elementAt(run.ends, at)];
      const isCopy = findCopy(bytes, elementAt(run.starts, at), end, copy);
      const start = isCopy ? copy.start : elementAt(run.starts, at);
      if (!hasKey(bytes, start, end, wanted, isPrefix)) continue;
      // A consumer group that gets tombstones must still learn of each deletion.
      if (!findKey(bytes, start, end, key) || key.isDeletion) continue;
      if (transactions.countCommitted(offset, offset + 1) === 0) continue;
      const job = { ...singleRun(run, at), starts: Uint32Array.of(start) };
      const isOriginal = !isCopy && notBeforeOf(bytes, start, end) !== undefined;
      found.push({
        offset,
        appended: isCopy ? copy.originalOffset : offset,
        key: bytes.subarray(key.start, key.end),
        laneFor: isOriginal ? undefined : ({ settings }) => laneReader(settings.order, 1)(job, 0),
      });
    }
    return found;
  }

  /** Keeps the records that a tombstone follows. In a dry run, those that the deletion would append count too. */
  async #deletedAmong(found: readonly Found[]): Promise<readonly Found[]> {
    const { before, isDryRun } = this.#call;
    if (isDryRun || found.length === 0) return found;
    const { state, tombstones } = this.#groups.led.replica;
    const isDeleted = await tombstones.follow(
      spansOf(found.map(({ key }) => key)),
      found.map(({ appended }) => appended),
      { from: state.startOffset, before },
    );
    return found.filter((_, at) => isDeleted[at]);
  }

  #unfinishedAmong(found: readonly Found[]): { delayed: number[]; jobs: GroupJob[] } {
    const { replica, table } = this.#groups.led;
    const delayed: number[] = [];
    const jobs: GroupJob[] = [];
    for (const { offset, appended, laneFor } of found) {
      if (laneFor === undefined) {
        if (replica.state.delays.waiting.has(offset)) delayed.push(offset);
        continue;
      }
      for (const { name: group, state } of table.all()) {
        const job = { group, state, offset, appended, lane: laneFor(state) };
        if (isCancelable(job)) jobs.push(job);
      }
    }
    return { delayed, jobs };
  }

  async #cancel(delayed: readonly number[], jobs: readonly GroupJob[]): Promise<void> {
    const { led } = this.#groups;
    if (delayed.length > 0)
      this.#call.count(await cancelDelayedJobs(led, this.#delays, delayed, this.#caller));
    // The first job of a lane comes last, because the group can deliver the others as soon as it has ended.
    await forEachOf(jobs.toReversed(), CHANGES_AT_ONCE, (job) => this.#cancelInGroup(job));
  }

  async #cancelInGroup(job: GroupJob): Promise<void> {
    const { led } = this.#groups;
    const { group, state, offset, lane } = job;
    if (this.#caller.reason !== undefined) throw this.#caller.reason;
    if (!led.isCurrent(group, state) || !isCancelable(job)) return;
    const isCanceledNow = await this.#groups.changeJob(group, {
      offset,
      lane,
      dueMs: undefined,
      effects: { forgetsIdAt: forgottenIdOf(led, job.appended), requestHash: undefined },
      includesRunning: true,
      isMemoryFull: !this.#admitChange(),
    });
    const isRequested = !isCanceledNow && hasCancelRequest(job);
    if (isCanceledNow || isRequested) this.#call.count(1);
    if (isRequested && led.isCurrent(group, state)) this.#groups.tellOfCancellation(group, offset);
  }
}

function isCancelable(job: GroupJob): boolean {
  const { state, offset, lane } = job;
  if (offset < state.firstKept || !isUnfinished(state, offset, lane)) return false;
  return !isCanceled(state, offset) && !hasCancelRequest(job);
}

function hasCancelRequest({ state, offset }: GroupJob): boolean {
  const record = state.cancelRequests.size > 0 ? state.recordAt(offset) : undefined;
  return record?.status === IN_FLIGHT && state.cancelRequests.has(record);
}
