/*
 * Finds the tombstones that must not erase yet, on the leader (ADR 105). A tombstone is *held* while a consumer group that
 * holds retention has not finished an earlier job of its key. That of an expiry is also held while a delayed record of
 * its key waits, because it does not cancel that.
 */

import { spansOf } from "../../base/bytes.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { KIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import { isKeyDeleted } from "../delivery/deleted-originals.ts";
import { appendedOffsetOf } from "../delivery/job-locator.ts";
import { laneReader } from "../delivery/lane-reader.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import { oldestPassedOf } from "../groups/dead-letters/retention.ts";
import { isCanceled, isUnfinished } from "../groups/jobs/progress.ts";
import { oldestOpenOf } from "../groups/lag.ts";
import type { Lane } from "../groups/lane.ts";
import { IN_FLIGHT } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import { copiesOf, recordsOfKey } from "../keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { ReadLimits, RecordRun } from "../records/reads.ts";
import { emptyRun } from "../records/runs.ts";
import { mayHaveDeadlines } from "../state/deadlines.ts";
import { addedFrom, type KeyErasure, type TombstoneRange } from "../state/erasure-point.ts";

/** The offsets that are listed, or the records that are read, at once. */
const STEP_MAX = 1_000;
const READ_BYTES = 256 * KIB;

export type HoldingJob = GroupJob | DelayedJob;

/** A delayed record that no consumer group has got yet. `offset` is that of the original. */
interface DelayedJob {
  /** One of the groups that will get it. It is empty if none holds retention. */
  readonly group: string;
  readonly state?: undefined;
  readonly offset: number;
  /** That of its copy, if it was released behind an open transaction. */
  readonly copyOffset: number;
}

/** An unfinished job. `offset` is that of the record by which its group knows it. */
interface GroupJob {
  readonly group: string;
  readonly state: GroupState;
  readonly offset: number;
  /** It is undefined if the record is corrupt. */
  readonly lane: Lane | undefined;
  /** See `RunningDeletions.uncanceledEnd`. */
  readonly mustRun: boolean;
}

/** A group that holds retention, as of the beginning of a search. Until it is moved, it only finishes jobs. */
interface Holder {
  readonly name: string;
  readonly state: GroupState;
  readonly seekCount: number;
  readonly undeliveredFrom: number;
}

function holdersOf({ table }: LedGroups): Holder[] {
  return [...table.all()]
    .filter(({ state }) => state.settings.holdsRetention === 1)
    .map(({ name, state }) => ({
      name,
      state,
      seekCount: state.seekCount,
      undeliveredFrom: oldestPassedOf(state),
    }));
}

/** No earlier delayed record can hold a tombstone. */
function oldestDelayedOf({ replica: { state } }: LedGroups): number {
  const { copies, waiting } = state.delays;
  if (!mayHaveDeadlines(state)) return Number.POSITIVE_INFINITY;
  if (copies.end > state.stableOffset) return state.startOffset;
  return waiting.count > 0 ? waiting.oldestOffset : Number.POSITIVE_INFINITY;
}

/** Whether the job still holds the tombstones of its key. */
export function isHolding(groups: LedGroups, job: HoldingJob): boolean {
  if (job.state === undefined) {
    const { delays, stableOffset } = groups.replica.state;
    return delays.waiting.has(job.offset) || job.copyOffset >= stableOffset;
  }
  const { group, state, offset, lane } = job;
  if (!groups.isCurrent(group, state) || state.settings.holdsRetention !== 1) return false;
  if (job.mustRun) return isRunning(state, offset);
  const isLeft =
    lane === undefined
      ? offset >= oldestPassedOf(state) || state.recordAt(offset) !== undefined
      : isUnfinished(state, offset, lane);
  return isLeft && !isCanceled(state, offset);
}

function isRunning(state: GroupState, offset: number): boolean {
  return state.recordAt(offset)?.status === IN_FLIGHT;
}

/** One search among the tombstones that an erasure would add to the last one. */
export class HeldTombstones {
  /** A job for each held tombstone, by the tombstone's offset. */
  readonly jobs = new Map<number, HoldingJob>();
  /** The erasure must end here, at a held tombstone that it cannot postpone. It is infinite if there is none. */
  limit = Number.POSITIVE_INFINITY;
  readonly #groups: LedGroups;
  readonly #holders: readonly Holder[];
  readonly #oldestOpen: number;
  readonly #postponedMax: number;
  #uncanceledEnd: number;

  /** @param uncanceledEnd see `RunningDeletions` */
  constructor(groups: LedGroups, postponedMax: number, uncanceledEnd = 0) {
    this.#uncanceledEnd = uncanceledEnd;
    this.#groups = groups;
    this.#holders = holdersOf(groups);
    const oldestOpen = this.#holders.map(({ state }) => oldestOpenOf(state));
    this.#oldestOpen = Math.min(oldestDelayedOf(groups), ...oldestOpen);
    this.#postponedMax = postponedMax;
  }

  /** False once a group has been created, moved or made to hold retention, because it may need other records. */
  get isCurrent(): boolean {
    return holdersOf(this.#groups).every(({ state, seekCount }) =>
      this.#holders.some((known) => known.state === state && known.seekCount === seekCount),
    );
  }

  /**
   * @param wanted the erasure that would follow `last` if no tombstone were held
   * @throws NOT_LEADER; STORE_CORRUPT for a tombstone or a copy; the errors of a read
   */
  async search(last: KeyErasure, wanted: KeyErasure): Promise<void> {
    if (this.#oldestOpen === Number.POSITIVE_INFINITY) return;
    const { tombstones } = this.#groups.replica;
    const { endOffset: before, markedFrom, deferredFrom } = wanted;
    const { postponed = [] } = last;
    const newFrom = addedFrom(last, wanted);
    this.#uncanceledEnd = Math.min(this.#uncanceledEnd, before);
    await this.#searchByKey(postponed);
    for (let from = Math.max(newFrom, this.#oldestOpen); from < Math.min(before, this.limit);) {
      const range = { from, before, markedFrom, deferredFrom, postponed };
      const offsets = await tombstones.list(range, STEP_MAX, ALWAYS_WAIT);
      if (offsets === UNKNOWN || offsets.length === 0) break;
      await this.#searchByKey(offsets);
      from = elementAt(offsets, offsets.length - 1) + 1;
    }
    const from = Math.min(newFrom, postponed[0] ?? newFrom);
    await this.#searchUnindexed({ from, before, markedFrom, deferredFrom });
  }

  /** Looks the keys of these tombstones up in the index. */
  async #searchByKey(all: readonly number[]): Promise<void> {
    const { tombstones } = this.#groups.replica;
    let offsets = all.filter((offset) => offset > this.#oldestOpen);
    while (offsets.length > 0) {
      const keys = await tombstones.firstKeysAt(offsets);
      for (const [at, key] of keys.entries()) {
        const tombstone = elementAt(offsets, at);
        if (tombstone >= this.limit) return;
        const job = key && (await this.#findJob(key, tombstone));
        if (job !== undefined) this.#hold(tombstone, job);
      }
      offsets = offsets.slice(keys.length);
      await this.#yield();
    }
  }

  /** The first unfinished job of the key below `before`. It is the one that blocks the others. */
  async #findJob(key: Uint8Array, before: number): Promise<HoldingJob | undefined> {
    const { keys, state } = this.#groups.replica;
    const mustRun = await this.#isLeftToErasure(key, before);
    for (let from = Math.max(this.#oldestOpen, state.startOffset); from < before;) {
      const query = { from, before, newestFirst: false, max: STEP_MAX };
      const { offsets, resumeOffset, indexing } = await keys.find(recordsOfKey(key), query);
      for (const offset of offsets) {
        const isDelayed =
          mayHaveDeadlines(state) && state.delays.originals.mayHaveBetween(offset, offset + 1);
        const delayed = isDelayed ? await this.#delayedJobAt(offset, key) : undefined;
        if (delayed !== undefined) return delayed;
        if (mustRun ? !this.#isRunning(offset) : !this.#mayBeUnfinished(offset)) continue;
        // The index also lists the records that are gone, and those that no group gets.
        const limits = { recordsMax: 1, bytesMax: KIB, endOffset: offset + 1 };
        const run = await ifSound(this.#read(offset, limits));
        if (run !== undefined && (run.count === 0 || run.offsets[0] !== offset)) continue;
        const job = this.#jobAt(offset, run, 0, mustRun);
        if (job !== undefined) return job;
      }
      await indexing;
      from = Math.max(resumeOffset, state.startOffset);
    }
    return undefined;
  }

  /** Whether this tombstone or a later one is that of a `DeleteKeys` that could not cancel all its jobs. */
  async #isLeftToErasure(key: Uint8Array, tombstone: number): Promise<boolean> {
    if (tombstone >= this.#uncanceledEnd) return false;
    const requested = { from: tombstone, before: this.#uncanceledEnd, deferredFrom: 0 };
    return typeof (await this.#groups.replica.tombstones.lastOf(key, requested)) === "number";
  }

  async #delayedJobAt(offset: number, key: Uint8Array): Promise<DelayedJob | undefined> {
    const { replica } = this.#groups;
    const { delays, nextOffset: before, stableOffset: from } = replica.state;
    let copyOffset = NONE;
    if (!delays.waiting.has(offset)) {
      const [found] = await replica.keys.findLast(
        [copiesOf(offset)],
        { from, before },
        ALWAYS_WAIT,
      );
      if (typeof found !== "number" || found === NONE) return undefined;
      copyOffset = found;
    }
    if (await isKeyDeleted(replica, key, offset)) return undefined;
    return { group: this.#holders[0]?.name ?? "", offset, copyOffset };
  }

  /** Reads the unfinished jobs that the index does not list under their keys: kept jobs, and the copies of delayed records. */
  async #searchUnindexed(range: TombstoneRange): Promise<void> {
    const { jobReader, state } = this.#groups.replica;
    const nextFrom = (offset: number) => {
      const from = Math.max(offset, jobReader.firstOffset);
      return from < state.startOffset ? from : state.delays.copies.nextFrom(from);
    };
    const endOffset = Math.max(state.startOffset, state.stableOffset);
    for (let next = nextFrom(this.#oldestOpen), count = 1; next < endOffset; count += 1) {
      const isRead = next < state.startOffset || this.#mayBeUnfinished(next);
      const limits = { recordsMax: STEP_MAX, bytesMax: READ_BYTES, endOffset };
      const run = isRead ? await this.#read(next, limits) : undefined;
      if (run !== undefined) await this.#searchRun(run, range);
      next = nextFrom(Math.max(next + 1, run?.resumeOffset ?? 0));
      if (isRead || count % STEP_MAX === 0) await this.#yield();
    }
  }

  async #searchRun(run: RecordRun, range: TombstoneRange): Promise<void> {
    const { replica } = this.#groups;
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    const found: { readonly job: HoldingJob; readonly key: Uint8Array; readonly at: number }[] = [];
    for (let at = 0; at < run.count; at += 1) {
      const job = this.#jobAt(elementAt(run.offsets, at), run, at);
      if (job && findKey(run.bytes, elementAt(run.starts, at), elementAt(run.ends, at), key))
        found.push({ job, key: run.bytes.subarray(key.start, key.end), at });
    }
    const keys = spansOf(found.map((one) => one.key));
    const afters = found.map(() => range.from - 1);
    const hasTombstone = await replica.tombstones.follow(keys, afters, range);
    for (const { job, key, at } of found.filter((_, index) => hasTombstone[index])) {
      const appended = (await appendedOffsetOf(replica, job.offset)) ?? job.offset;
      const from = Math.max(range.from, appended + 1);
      for (let before = Math.min(range.before, this.limit); ;) {
        const last = await replica.tombstones.lastOf(key, { ...range, from, before });
        if (last === undefined || last === UNKNOWN) break;
        // An erasure does not reach kept jobs.
        const isLeft =
          job.offset >= replica.state.startOffset && (await this.#isLeftToErasure(key, last));
        const holder = isLeft ? this.#jobAt(job.offset, run, at, true) : job;
        if (holder !== undefined) this.#hold(last, holder);
        before = last;
      }
    }
  }

  async #read(offset: number, limits: ReadLimits): Promise<RecordRun> {
    const { reader, replica } = this.#groups;
    try {
      return await replica.backlogMemory.inTurn(() => reader.readRun(offset, limits));
    } catch (error) {
      if (offset < replica.jobReader.firstOffset) return emptyRun(offset + 1);
      throw error;
    }
  }

  #isRunning(offset: number): boolean {
    return this.#holders.some(({ state }) => isRunning(state, offset));
  }

  /** False only if all groups have finished the record. It needs no read. */
  #mayBeUnfinished(offset: number): boolean {
    return this.#holders.some(
      ({ state, undeliveredFrom }) =>
        offset >= undeliveredFrom || state.recordAt(offset) !== undefined,
    );
  }

  /** @param run has the record at index `at`, unless that is corrupt */
  #jobAt(
    offset: number,
    run: RecordRun | undefined,
    at: number,
    mustRun = false,
  ): HoldingJob | undefined {
    const key: RecordKey = { start: 0, end: 0, isDeletion: false };
    if (run) findKey(run.bytes, elementAt(run.starts, at), elementAt(run.ends, at), key);
    for (const { name, state } of this.#holders) {
      // The later tombstone replaces one that has not been delivered.
      if (key.isDeletion && state.recordAt(offset) === undefined) continue;
      const lane = run && laneReader(state.settings.order, 1)(run, at);
      const job = { group: name, state, offset, lane, mustRun };
      if (isHolding(this.#groups, job)) return job;
    }
    return undefined;
  }

  /** Keeps the first held tombstones, including the one at {@link limit}. */
  #hold(tombstone: number, job: HoldingJob): void {
    if (tombstone >= this.limit || this.jobs.has(tombstone)) return;
    this.jobs.delete(this.limit);
    this.jobs.set(tombstone, job);
    if (this.jobs.size > this.#postponedMax) this.limit = Math.max(...this.jobs.keys());
  }

  /** Reads from memory do not yield. */
  async #yield(): Promise<void> {
    const { clock, topic } = this.#groups;
    await pause(clock, 0);
    if (this.#groups.isLed) return;
    const message = `Cannot plan the erasure in topic "${topic}": this server does not lead it any more`;
    throw new ProglogError("NOT_LEADER", message, { metadata: { topic } });
  }
}
