/* How far a consumer group is with one job. These functions change nothing, and replicated commands depend on them. */
import type { Lane } from "../lane.ts";
import type { GroupState } from "../state.ts";

/** Whether the record is new or passed: see `open-record.ts`. */
export function isUndelivered(state: GroupState, offset: number, lane: Lane): boolean {
  if (offset >= state.position) return true;
  const next = state.lanes.get(lane)?.next ?? -1;
  return next >= 0 && offset >= next;
}

export function isUnfinished(state: GroupState, offset: number, lane: Lane): boolean {
  return isUndelivered(state, offset, lane) || state.recordAt(offset) !== undefined;
}

/** Whether the job has a deferred cancellation. */
export function isCanceled({ jobs }: GroupState, offset: number): boolean {
  const change = jobs.deferred.get(offset);
  return change !== undefined && change.dueMs === undefined;
}

/** Counts the canceled jobs that the position and the lanes still include. */
export function countCanceled(state: GroupState) {
  const counts = { all: 0, passed: 0 };
  for (const [offset, { lane, dueMs }] of state.jobs.deferred) {
    if (dueMs !== undefined || !isUnfinished(state, offset, lane)) continue;
    counts.all += 1;
    if (offset < state.position && isUndelivered(state, offset, lane)) counts.passed += 1;
  }
  return counts;
}
