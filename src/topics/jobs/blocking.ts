/* Finds the jobs that block their keys, and divides a consumer group's lag by what its jobs wait for. */

import { pause } from "../../base/pause.ts";
import type { Lag } from "../groups/lag.ts";
import type { LedGroups } from "../groups/led-groups.ts";
import type { LaneState, OpenRecord } from "../groups/open-record.ts";
import type { PassedCounter } from "../groups/passed-counter.ts";
import type { GroupState } from "../groups/state.ts";
import type { BlockingState, Job, JobCounts } from "./job.ts";
import { countCanceled, isCanceled } from "./progress.ts";
import { blockingStateOf, openJob } from "./status.ts";

/** The packed dead letters that a listing examines before it lets other work run. */
const SEARCHED_LETTERS = 2_048;

interface Blocker {
  readonly record: Readonly<OpenRecord>;
  readonly lane: Readonly<LaneState>;
  readonly state: BlockingState;
}

function* blockersOf(group: GroupState, nowMs: number): Generator<Blocker> {
  for (const record of group.keptRecords()) {
    const lane = record.within;
    if (lane?.open[0] !== record || (lane.open.length === 1 && lane.next < 0)) continue;
    const state = blockingStateOf(record, nowMs);
    if (state !== undefined) yield { record, lane, state };
  }
}

/** Whether {@link countJobs} needs the passed records by lane. */
export function needsLaneCounts(group: GroupState, nowMs: number): boolean {
  for (const { lane } of blockersOf(group, nowMs)) if (lane.next >= 0) return true;
  return group.behind > 0 && group.packed.lanes.totals.behindCount > 0;
}

/** Returns a function that counts the jobs behind a blocker. Its result is undefined if they have not been counted yet. */
function followerCounter(group: GroupState, counter: PassedCounter) {
  const canceled = countCanceled(group).passedByLane;
  return ({ lane, open, next }: Readonly<LaneState>): number | undefined => {
    const passed = next < 0 ? 0 : counter.countOf(lane);
    if (passed === undefined) return undefined;
    const openCount = open.filter(({ offset }, at) => at > 0 && !isCanceled(group, offset)).length;
    return openCount + Math.max(0, passed - (canceled.get(lane) ?? 0));
  };
}

/** @returns undefined until the passed records have been counted */
export function countJobs(
  group: GroupState,
  { lagRecords, blockedRecords }: Lag,
  counter: PassedCounter,
  nowMs: number,
): JobCounts | undefined {
  const needsLanes = needsLaneCounts(group, nowMs);
  if (blockedRecords === undefined || (needsLanes && !counter.hasLanes)) return undefined;
  const countFollowers = followerCounter(group, counter);
  const packed = countPacked(group, counter);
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
  const blockedMax = Math.min(blockedRecords, others);
  const blockedByDeadLetter = Math.min(blocked["dead-letter"], blockedMax);
  const blockedByRetry = Math.min(blocked.retrying, blockedMax - blockedByDeadLetter);
  return {
    running,
    retrying,
    blockedByDeadLetter,
    blockedByRetry,
    queued: others - blockedByDeadLetter - blockedByRetry,
    blockedKeys,
    isEstimated: (needsLanes && !counter.areLanesCurrent) || group.packed.pendingCount > 0,
  };
}

/** Counts the jobs and the keys behind packed dead letters. Those of a letter that was just retried or skipped may count. */
function countPacked(group: GroupState, counter: PassedCounter) {
  const { lanes, deadCount } = group.packed;
  const keys = Math.min(lanes.totals.behindCount - lanes.totals.freedCount, deadCount);
  if (keys <= 0) return { jobs: 0, keys: 0 };
  let jobs = counter.packedCount ?? keys;
  for (const [lane, count] of countCanceled(group).passedByLane) {
    if (lanes.get(lane) !== undefined) jobs -= count;
  }
  return { jobs: Math.max(0, jobs), keys };
}

export async function listBlocking(
  groups: LedGroups,
  group: GroupState,
  counter: PassedCounter,
  from: number,
  limit: number,
): Promise<Job[]> {
  await counter.refresh(group.lanes.hasPassed);
  const { packed } = group;
  const countFollowers = followerCounter(group, counter);
  const found = new Map<number, Job>();
  for (const { record, lane } of blockersOf(group, groups.nowMs)) {
    const blockedRecords = countFollowers(lane);
    if (record.offset < from || blockedRecords === 0) continue;
    found.set(record.offset, { ...openJob(groups, group, record), blockedRecords });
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
