/* Finds the jobs that block their keys, and divides a consumer group's lag by what its jobs wait for. */

import { pause } from "../../base/pause.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import type { Job, JobCounts } from "../groups/jobs/job.ts";
import { lagOf } from "../groups/lag.ts";
import type { GroupState } from "../groups/state.ts";
import type { Group } from "../groups/table.ts";
import { blockersOf, FollowerCounter, failedBlockersOf } from "./follower-counter.ts";
import { blockingStateOf, isTimedFollower, rescheduledJobs, unfinishedJob } from "./status.ts";

/** The packed dead letters that a listing examines before it lets other work run. */
const SEARCHED_LETTERS = 2_048;

const NOTHING_BLOCKED = { "dead-letter": 0, retrying: 0, keys: 0, isEstimated: false };

/** A listing has a counter of its own, so that the totals never wait for the numbers of single lanes. */
const counters = {
  totals: new WeakMap<GroupState, FollowerCounter>(),
  lanes: new WeakMap<GroupState, FollowerCounter>(),
};

/** It is also true if a rescheduled job has become due, and has not been delivered yet. */
export function hasBlockers(state: GroupState, nowMs: number): boolean {
  if (state.packed.blockingCount > 0 || failedBlockersOf(state, nowMs).next().done !== true)
    return true;
  for (const lane of state.jobs.rescheduledByLane.keys()) if (lane !== 0) return true;
  for (const record of state.keptRecords()) if (isTimedFollower(record, nowMs)) return true;
  return false;
}

/** @returns undefined if no record blocks its lane */
async function refreshedCounter(groups: LedGroups, group: Group, kind: keyof typeof counters) {
  const { state } = group;
  if (!hasBlockers(state, groups.nowMs)) {
    for (const known of Object.values(counters)) known.get(state)?.clear();
    return undefined;
  }
  const counter = counters[kind].get(state) ?? new FollowerCounter(groups, state, kind === "lanes");
  counters[kind].set(state, counter);
  await counter.refresh(group);
  return counter;
}

/** @returns undefined until the passed records have been counted */
export async function countJobs(groups: LedGroups, group: Group): Promise<JobCounts | undefined> {
  const { state } = group;
  const counter = await refreshedCounter(groups, group, "totals");
  const blocked = counter === undefined ? NOTHING_BLOCKED : counter.totals();
  const { lagRecords, blockedRecords } = lagOf(state, groups.replica.state);
  if (blocked === undefined || blockedRecords === undefined) return undefined;
  const { nowMs } = groups;
  let retrying = rescheduledJobs(groups, state).length;
  for (const record of state.keptRecords()) {
    if (blockingStateOf(record, nowMs) === "retrying") retrying += 1;
  }
  const { running } = state;
  const others = Math.max(0, lagRecords - running - retrying);
  const blockedByDeadLetter = Math.min(blocked["dead-letter"], others);
  const blockedByRetry = Math.min(blocked.retrying, others - blockedByDeadLetter);
  return {
    running,
    retrying,
    blockedByDeadLetter,
    blockedByRetry,
    queued: others - blockedByDeadLetter - blockedByRetry,
    blockedKeys: blocked.keys,
    isEstimated: blocked.isEstimated || state.packed.pendingCount > 0,
  };
}

/** Counts the jobs that wait for a dead letter or a retrying job. @returns undefined unless the number is exact */
export async function countBlocked(groups: LedGroups, group: Group): Promise<number | undefined> {
  const counter = await refreshedCounter(groups, group, "totals");
  const blocked = counter === undefined ? NOTHING_BLOCKED : counter.totals();
  return blocked?.isEstimated === false ? blocked["dead-letter"] + blocked.retrying : undefined;
}

export async function listBlocking(
  groups: LedGroups,
  group: Group,
  from: number,
  limit: number,
): Promise<Job[]> {
  const counter = await refreshedCounter(groups, group, "lanes");
  if (counter === undefined) return [];
  const { state } = group;
  const { packed } = state;
  const countFollowers = counter.byLane();
  const found = new Map<number, Job>();
  for (const blocker of blockersOf(groups, state)) {
    const { offset, lane } = blocker;
    const blockedRecords = countFollowers(blocker);
    if (offset < from || blockedRecords === 0) continue;
    found.set(offset, { ...unfinishedJob(groups, state, offset, lane), blockedRecords });
  }
  const sizeMax = found.size + limit;
  for (let next = from; found.size < sizeMax && counter.hasPackedFollowers;) {
    const letters = packed.letters.list("dead", next, SEARCHED_LETTERS);
    const sizeBefore = found.size;
    for (const letter of letters) {
      const { offset, attempts, failure } = letter;
      next = offset + 1;
      const blockedRecords = packed.blockedBy(letter) ? countFollowers(letter) : 0;
      if (blockedRecords === 0) continue;
      found.set(offset, { offset, attempts, ...failure, state: "dead-letter", blockedRecords });
    }
    if (letters.length < SEARCHED_LETTERS) break;
    if (found.size === sizeBefore) next = counter.firstPackedBlockerFrom(next);
    await pause(groups.clock, 0);
  }
  return [...found.values()].sort((left, right) => left.offset - right.offset).slice(0, limit);
}
