/* Finds the jobs that block their keys, and divides a consumer group's lag by what its jobs wait for. */

import { pause } from "../../base/pause.ts";
import type { Lag } from "../groups/lag.ts";
import type { Lane } from "../groups/lane.ts";
import type { LedGroups } from "../groups/led-groups.ts";
import { ASIDE, type LaneState, type OpenRecord } from "../groups/open-record.ts";
import type { PassedCounter } from "../groups/passed-counter.ts";
import type { GroupState } from "../groups/state.ts";
import type { BlockingState, Job, JobCounts } from "./job.ts";
import { countCanceled, isCanceled } from "./progress.ts";
import { blockingStateOf, firstOpenOf, openJob } from "./status.ts";
import { readUpcoming, type Upcoming } from "./waiting.ts";

/** The packed dead letters that a listing examines before it lets other work run. */
const SEARCHED_LETTERS = 2_048;

interface Blocker {
  readonly record: Readonly<OpenRecord>;
  readonly lane: Readonly<LaneState>;
  readonly state: BlockingState;
}

/** Yields the open records that block their lanes, whether or not a job waits behind them. */
function* blockersOf(group: GroupState, nowMs: number): Generator<Blocker> {
  for (const record of group.keptRecords()) {
    const lane = record.within;
    if (lane?.open[0] !== record) continue;
    const state = blockingStateOf(record, nowMs);
    if (state !== undefined) yield { record, lane, state };
  }
}

/** Whether {@link countJobs} needs the jobs from the position on. */
export function hasBlockers(group: GroupState, nowMs: number): boolean {
  return group.packed.blockingCount > 0 || blockersOf(group, nowMs).next().done !== true;
}

/** Counts the jobs from the position on by lane, except the canceled ones. */
function countUpcoming(group: GroupState, upcoming: Upcoming | undefined): Map<Lane, number> {
  const counts = new Map(upcoming?.byLane);
  if (upcoming === undefined || counts.size === 0) return counts;
  for (const [offset, { lane, dueMs }] of group.jobs.deferred) {
    if (dueMs !== undefined || offset < group.position || offset >= upcoming.end) continue;
    const count = counts.get(lane) ?? 0;
    if (count > 1) counts.set(lane, count - 1);
    else counts.delete(lane);
  }
  return counts;
}

/** Whether {@link countJobs} needs the passed records by lane. */
export function needsLaneCounts(group: GroupState, nowMs: number): boolean {
  for (const { lane } of blockersOf(group, nowMs)) if (lane.next >= 0) return true;
  const needsPacked = group.behind > 0 || group.jobs.deferred.size > 0;
  return needsPacked && group.packed.lanes.totals.behindCount > 0;
}

/** Returns a function that counts the jobs behind a blocker. Its result is undefined if they have not been counted yet. */
function followerCounter(
  group: GroupState,
  counter: PassedCounter,
  upcoming: ReadonlyMap<Lane, number>,
) {
  const canceled = countCanceled(group).passedByLane;
  return ({ lane, open, next }: Readonly<LaneState>): number | undefined => {
    const passed = next < 0 ? 0 : counter.countOf(lane);
    if (passed === undefined) return undefined;
    const openCount = open.filter(({ offset }, at) => at > 0 && !isCanceled(group, offset)).length;
    return openCount + Math.max(0, passed - (canceled.get(lane) ?? 0)) + (upcoming.get(lane) ?? 0);
  };
}

/** @returns undefined until the passed records have been counted */
export function countJobs(
  group: GroupState,
  { lagRecords, blockedRecords }: Lag,
  counter: PassedCounter,
  upcoming: Upcoming | undefined,
  nowMs: number,
): JobCounts | undefined {
  const needsLanes = needsLaneCounts(group, nowMs);
  if (blockedRecords === undefined || (needsLanes && !counter.hasLanes)) return undefined;
  const byLane = countUpcoming(group, upcoming);
  const countFollowers = followerCounter(group, counter, byLane);
  const packed = countPacked(group, counter, byLane);
  const blocked = { "dead-letter": packed.jobs, retrying: 0 };
  let blockedKeys = packed.keys;
  for (const { lane, state } of blockersOf(group, nowMs)) {
    const count = countFollowers(lane) ?? lane.open.length;
    blocked[state] += count;
    if (count > 0) blockedKeys += 1;
  }
  let retrying = 0;
  for (const record of group.keptRecords()) {
    if (blockingStateOf(record, nowMs) === "retrying") retrying += 1;
  }
  const running = group.inFlight;
  const others = Math.max(0, lagRecords - running - retrying);
  const upcomingCount = [...byLane.values()].reduce((sum, count) => sum + count, 0);
  const blockedMax = Math.min(blockedRecords + upcomingCount, others);
  const blockedByDeadLetter = Math.min(blocked["dead-letter"], blockedMax);
  const blockedByRetry = Math.min(blocked.retrying, blockedMax - blockedByDeadLetter);
  return {
    running,
    retrying,
    blockedByDeadLetter,
    blockedByRetry,
    queued: others - blockedByDeadLetter - blockedByRetry,
    blockedKeys,
    isEstimated:
      (needsLanes && !counter.areLanesCurrent) ||
      group.packed.pendingCount > 0 ||
      (upcomingCount > 0 && upcoming?.revision !== group.revision) ||
      upcoming?.isComplete === false,
  };
}

/** Counts the jobs and the keys behind packed dead letters. Those of a letter that was just retried or skipped may count. */
function countPacked(
  group: GroupState,
  counter: PassedCounter,
  upcoming: ReadonlyMap<Lane, number>,
) {
  const { lanes, deadCount } = group.packed;
  let keys = Math.max(0, Math.min(lanes.totals.behindCount - lanes.totals.freedCount, deadCount));
  let jobs = keys === 0 ? 0 : (counter.packedCount ?? keys);
  for (const [lane, count] of countCanceled(group).passedByLane) {
    if (lanes.get(lane) === undefined) continue;
    jobs = Math.max(0, jobs - count);
    if (counter.countOf(lane) === count && !upcoming.has(lane)) keys = Math.max(0, keys - 1);
  }
  for (const [lane, count] of upcoming) {
    const blocked = lanes.get(lane);
    if (blocked === undefined || firstOpenOf(group, lane)?.status !== ASIDE) continue;
    jobs += count;
    if (blocked.next < 0) keys += 1;
  }
  return { jobs, keys };
}

export async function listBlocking(
  groups: LedGroups,
  group: GroupState,
  counter: PassedCounter,
  from: number,
  limit: number,
): Promise<Job[]> {
  const upcoming = hasBlockers(group, groups.nowMs) ? await readUpcoming(groups, group) : undefined;
  await counter.refresh(group.lanes.hasPassed);
  const { packed } = group;
  const byLane = countUpcoming(group, upcoming);
  const countFollowers = followerCounter(group, counter, byLane);
  const found = new Map<number, Job>();
  for (const { record, lane } of blockersOf(group, groups.nowMs)) {
    const blockedRecords = countFollowers(lane);
    if (record.offset < from || blockedRecords === 0) continue;
    found.set(record.offset, { ...openJob(groups, group, record), blockedRecords });
  }
  // The search below skips the letters whose lanes are not behind.
  for (const [lane, blockedRecords] of byLane) {
    const letter = packed.lanes.get(lane)?.next === -1 ? firstOpenOf(group, lane) : undefined;
    if (letter?.status === ASIDE && letter.offset >= from)
      found.set(letter.offset, { ...openJob(groups, group, letter), blockedRecords });
  }
  const sizeMax = found.size + limit;
  for (let next = from; found.size < sizeMax && packed.lanes.totals.behindCount > 0; ) {
    const letters = packed.letters.list("dead", next, SEARCHED_LETTERS);
    const sizeBefore = found.size;
    for (const letter of letters) {
      const { offset, attempts, failure } = letter;
      next = offset + 1;
      const lane = packed.blockedBy(letter) && packed.laneAt(letter.lane);
      const blockedRecords = lane ? countFollowers(lane) : 0;
      if (blockedRecords === 0) continue;
      found.set(offset, { offset, attempts, ...failure, state: "dead-letter", blockedRecords });
    }
    if (letters.length < SEARCHED_LETTERS) break;
    if (found.size === sizeBefore) next = packed.lanes.firstBlockerFrom(next);
    await pause(groups.clock, 0);
  }
  return [...found.values()].sort((left, right) => left.offset - right.offset).slice(0, limit);
}
