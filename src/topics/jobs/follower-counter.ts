/*
 * Counts the jobs that wait for a dead letter or a retrying job, on the leader.
 *
 * No job of a lane finishes while the same record blocks it. Its number of followers therefore depends neither on the position
 * nor on the other lanes, and each count only reads what was appended since the last one.
 */

import { RECORDS_MAX, ScanPacer, scan } from "../delivery/job-scan.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import type { BlockingState } from "../groups/jobs/job.ts";
import { isUnfinished } from "../groups/jobs/progress.ts";
import { oldestOpenOf } from "../groups/lag.ts";
import type { Lane } from "../groups/lane.ts";
import { indexOfOffset } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { PackedFollowers } from "./packed-followers.ts";
import { type Blocker, blockingStateOf, rescheduledJobs } from "./status.ts";

/** The jobs below `end` that follow the job at `offset` in its lane, including canceled ones. */
interface Followers {
  readonly offset: number;
  end: number;
  count: number;
}

interface BlockedJobs extends Readonly<Record<BlockingState, number>> {
  readonly keys: number;
  readonly isEstimated: boolean;
}

/** Yields the dead letters and retrying jobs that are the first open records of their lanes. */
export function* failedBlockersOf(group: GroupState, nowMs: number): Generator<Blocker> {
  for (const record of group.keptRecords()) {
    if (record.within?.open[0] !== record) continue;
    const state = blockingStateOf(record, nowMs);
    if (state !== undefined) yield { offset: record.offset, lane: record.within.lane, state };
  }
}

/** Yields the jobs that block their lanes, whether or not a job waits behind them. Packed dead letters are left out. */
export function* blockersOf(groups: LedGroups, group: GroupState): Generator<Blocker> {
  yield* failedBlockersOf(group, groups.nowMs);
  for (const job of rescheduledJobs(groups, group)) if (job.lane !== 0) yield job;
}

/** Returns the offsets of the unfinished jobs that are canceled, by lane. */
function canceledByLane(state: GroupState): Map<Lane, number[]> {
  const byLane = new Map<Lane, number[]>();
  for (const [offset, { lane, dueMs }] of state.jobs.deferred) {
    if (dueMs !== undefined || !isUnfinished(state, offset, lane)) continue;
    const offsets = byLane.get(lane) ?? [];
    offsets.push(offset);
    byLane.set(lane, offsets);
  }
  return byLane;
}

export class FollowerCounter {
  readonly #groups: LedGroups;
  readonly #state: GroupState;
  /** Each packed lane needs its own number, so `PassedTally` cannot replace reading the passed records. */
  readonly #isByLane: boolean;
  readonly #pacer = new ScanPacer();
  #unpacked = new Map<Lane, Followers>();
  #packed: PackedFollowers | undefined;
  /** The last complete count, which is the estimate while another one is incomplete. */
  #lastPacked: PackedFollowers | undefined;
  #seekCount: number;
  #compactedEnd: number;
  #erasedEnd: number;
  /** The end of the topic when the last step began. */
  #target = 0;
  #hasMore = false;
  /** A count has reached the end of the topic at some time. */
  #hasCompleted = false;

  constructor(groups: LedGroups, state: GroupState, isByLane: boolean) {
    this.#groups = groups;
    this.#state = state;
    this.#isByLane = isByLane;
    this.#seekCount = state.seekCount;
    this.#compactedEnd = groups.replica.state.compaction.endOffset;
    this.#erasedEnd = groups.replica.state.keyErasure.recordsEnd;
  }

  /** Resolves after one scan. A longer count continues in the background. */
  refresh(group: Group): Promise<void> {
    return this.#pacer.run(this.#groups, group, () => this.#step());
  }

  /** Drops all numbers, which ends a count in the background. The time that the counts have taken still delays the next one. */
  clear(): void {
    this.#unpacked = new Map();
    [this.#packed, this.#lastPacked, this.#hasMore] = [undefined, undefined, false];
  }

  async #step(): Promise<boolean> {
    const pacer = this.#pacer;
    // New blockers must not keep a long count from ending.
    if (!(pacer.isContinuing && this.#hasMore)) this.#findBlockers();
    const [unpacked, packed, from] = [this.#unpacked, this.#packed, this.#countedEnd];
    const target = this.#groups.replica.state.stableOffset;
    const mustWait = target - from > RECORDS_MAX && pacer.isPaused(this.#groups);
    let end = from;
    if (from < target && !mustWait) {
      end = await scan(this.#groups, this.#state, [from, target], (offset, lane) => {
        packed?.add(offset, lane);
        const followers = unpacked.get(lane);
        if (followers === undefined || offset < followers.end) return false;
        followers.count += 1;
        followers.end = offset + 1;
        return false;
      });
      end = Math.min(end, target);
      for (const followers of unpacked.values()) followers.end = Math.max(followers.end, end);
      if (packed !== undefined) packed.end = Math.max(packed.end, end);
    }
    this.#target = target;
    if (end >= target) [this.#hasCompleted, this.#lastPacked] = [true, packed];
    this.#hasMore = end > from && end < target;
    return this.#hasMore;
  }

  get #countedEnd(): number {
    let end = this.#packed?.end ?? Number.POSITIVE_INFINITY;
    for (const followers of this.#unpacked.values()) end = Math.min(end, followers.end);
    return end;
  }

  /** Keeps the numbers that still hold, and begins the others. */
  #findBlockers(): void {
    const state = this.#state;
    const { compaction, keyErasure } = this.#groups.replica.state;
    const removes = (end: number, counted: number) => end !== counted && end > oldestOpenOf(state);
    const isCompacted =
      removes(compaction.endOffset, this.#compactedEnd) ||
      removes(keyErasure.recordsEnd, this.#erasedEnd);
    if (isCompacted || state.seekCount !== this.#seekCount) {
      this.#unpacked.clear();
      this.#packed = undefined;
    }
    [this.#seekCount, this.#compactedEnd] = [state.seekCount, compaction.endOffset];
    this.#erasedEnd = keyErasure.recordsEnd;
    const blockers = [...blockersOf(this.#groups, state)];
    this.#unpacked = new Map(blockers.map((one) => [one.lane, this.#followersOf(one)]));
    this.#packed = this.#packedFollowers();
  }

  /** Returns what has been counted in a lane that is not packed, or what its state tells if that reaches further. */
  #followersOf({ lane, offset }: Pick<Blocker, "lane" | "offset">): Followers {
    const { open = [], next = -1 } = this.#state.lanes.get(lane) ?? {};
    const end = Math.max(offset + 1, next < 0 ? this.#state.position : next);
    const known = this.#unpacked.get(lane);
    if (known?.offset === offset && known.end > end) return known;
    return { offset, end, count: open.length - indexOfOffset(open, offset + 1) };
  }

  #packedFollowers(): PackedFollowers | undefined {
    const state = this.#state;
    const { packed, position } = state;
    if (packed.blockingCount === 0 || packed.deadCount === 0) return undefined;
    // The tally does not tell whether a lane has any jobs besides its canceled ones.
    const canceled = [...canceledByLane(state)].flatMap(([lane, offsets]) =>
      packed.lanes.get(lane) ? offsets : [],
    );
    const needsLanes = this.#isByLane || canceled.some((offset) => offset < position);
    const tally = needsLanes || state.behind > 0 ? undefined : state.passed.count;
    const last = this.#packed;
    if (last?.revision !== packed.lanes.revision) return new PackedFollowers(state, tally);
    // The tally saves reading what the members have processed meanwhile. It also changes when `PassedCounter` corrects it.
    const isCorrected =
      last.tally !== undefined && last.position === position && last.tally !== tally;
    const prefersTally = tally !== undefined && (last.end < position || isCorrected);
    const lacksLanes =
      last.tally !== undefined && canceled.some((offset) => offset < last.position);
    return prefersTally || lacksLanes ? new PackedFollowers(state, tally) : last;
  }

  /** @returns undefined until the passed records have been read once */
  totals(): BlockedJobs | undefined {
    const state = this.#state;
    if (!this.#hasCompleted && this.#countedEnd < state.position) return undefined;
    const canceled = canceledByLane(state);
    const { deadCount, blockingCount, lanes } = state.packed;
    const totals = { "dead-letter": 0, retrying: 0, keys: 0, isEstimated: false };
    if (blockingCount > 0 && deadCount > 0) {
      const packed = this.#packed;
      const isExact = packed?.revision === lanes.revision && packed.end >= this.#target;
      for (const one of isExact ? [packed] : [packed, this.#lastPacked]) {
        const { jobs = 0, keys = 0 } = one?.totals(canceled) ?? {};
        totals["dead-letter"] = Math.max(totals["dead-letter"], jobs);
        totals.keys = Math.min(Math.max(totals.keys, keys), deadCount);
      }
      totals.isEstimated ||= !isExact;
    }
    for (const blocker of blockersOf(this.#groups, state)) {
      const followers = this.#followersOf(blocker);
      const count = withoutCanceled(followers, canceled.get(blocker.lane));
      totals[blocker.state] += count;
      if (count > 0) totals.keys += 1;
      totals.isEstimated ||= followers.end < this.#target;
    }
    totals.isEstimated ||= state.seekCount !== this.#seekCount;
    return totals;
  }

  /** Returns a function that counts the jobs of a blocked lane. Its result is undefined until its passed records were read. */
  byLane(): (blocker: Pick<Blocker, "lane" | "offset">) => number | undefined {
    const { packed, position } = this.#state;
    const canceled = canceledByLane(this.#state);
    return (blocker) => {
      const { lane, offset } = blocker;
      const next = this.#state.lanes.get(lane)?.next ?? -1;
      let followers = this.#followersOf(blocker);
      for (const one of packed.lanes.get(lane) ? [this.#packed, this.#lastPacked] : []) {
        const count = one?.countOf(lane, offset);
        if (one !== undefined && count !== undefined && one.end > followers.end)
          followers = { offset, end: one.end, count };
      }
      const isRead = followers.end >= position || (this.#hasCompleted && followers.end > next);
      return isRead ? withoutCanceled(followers, canceled.get(lane)) : undefined;
    };
  }

  /** Returns the offset of the first packed letter from `from` on for which a job may wait, or Infinity. */
  firstPackedBlockerFrom(from: number): number {
    const counts = [...new Set([this.#packed, this.#lastPacked])];
    const counted = counts.map((one) => one?.firstBlockerFrom(from) ?? Number.POSITIVE_INFINITY);
    return Math.min(this.#state.packed.lanes.firstBlockerFrom(from), ...counted);
  }

  get hasPackedFollowers(): boolean {
    const isBehind = this.#state.packed.lanes.totals.behindCount > 0;
    return isBehind || [this.#packed, this.#lastPacked].some((one) => one?.totals(new Map()).jobs);
  }
}

function withoutCanceled(
  { offset, end, count }: Followers,
  canceled: readonly number[] = [],
): number {
  return Math.max(0, count - canceled.filter((one) => one > offset && one < end).length);
}
