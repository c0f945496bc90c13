/* Lists the queued jobs of a consumer group, on the leader. The state has only those that were returned, so the others are read. */

import { scan } from "../delivery/job-scan.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import type { Job, SearchedJobs } from "../groups/jobs/job.ts";
import { isCanceled, isUndelivered } from "../groups/jobs/progress.ts";
import type { Lane } from "../groups/lane.ts";
import { WAITING } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import { openJob, unfinishedJob } from "./status.ts";

/** It takes one scan, so it can end before it has found `limit` jobs. @throws STORE_CORRUPT */
export async function listQueued(
  groups: LedGroups,
  state: GroupState,
  from: number,
  limit: number,
): Promise<SearchedJobs> {
  const { stableOffset } = groups.replica.state;
  const found = new Map<number, Job>();
  const note = (job: Job) => {
    if (job.state === "queued" && !isCanceled(state, job.offset)) found.set(job.offset, job);
  };
  const start = Math.max(from, firstUndeliveredOf(groups, state));
  let end = await scan(groups, state, [start, stableOffset], (offset, lane) => {
    if (found.size === limit) return true;
    if (isUndelivered(state, offset, lane)) note(unfinishedJob(groups, state, offset, lane));
    return false;
  });
  // A scan stops silently at a corrupt record. This read reports it.
  if (end === start && start < stableOffset)
    await groups.reader.readRun(start, { recordsMax: 1, bytesMax: 1, endOffset: stableOffset });

  const retried = state.packed.letters.list("retried", from, limit);
  end = Math.min(end, (retried[limit - 1]?.offset ?? end) + 1);
  const returned = retried.flatMap(({ offset }) => state.recordAt(offset) ?? []);
  for (const record of [...state.openRecords(), ...returned]) {
    const { offset, status, lane } = record;
    if (status === WAITING && offset >= from && !isUndelivered(state, offset, lane))
      note(openJob(groups, state, record));
  }
  const jobs = [...found.values()].filter(({ offset }) => offset < end);
  return {
    found: jobs.sort((left, right) => left.offset - right.offset).slice(0, limit),
    resumeOffset: end < stableOffset ? end : undefined,
  };
}

/** Returns the first offset at which a queued job may be new or passed. The passed jobs of a blocked lane need no read. */
function firstUndeliveredOf(groups: LedGroups, state: GroupState): number {
  const { lanes, packed } = state;
  const isBlocked = (lane: Lane, next: number) =>
    unfinishedJob(groups, state, next, lane).state === "blocked";
  const hasFreeLanes = packed.retriedCount > 0 || packed.lanes.totals.freedCount > 0;
  let first = Math.min(state.position, hasFreeLanes ? packed.lanes.oldestNext : Infinity);
  for (const { lane, next } of lanes.behind()) {
    if (next < first && !isBlocked(lane, next)) first = next;
  }
  return first;
}
