/* Derives the state of a job from that of its topic and its consumer group, on the leader. Nothing here reads the log. */

import type { JobPlace } from "../delivery/job-locator.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import { parseFailure } from "../groups/failures.ts";
import type { BlockingState, Job, UnknownCause } from "../groups/jobs/job.ts";
import { isCanceled, isUndelivered } from "../groups/jobs/progress.ts";
import type { Lane } from "../groups/lane.ts";
import {
  awaitsRetry,
  DEAD_LETTER,
  IN_FLIGHT,
  isFollower,
  type OpenRecord,
  WAITING,
} from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";

/** @returns undefined if the job was delayed and no longer is, so that it must be located again */
export function jobAt(groups: LedGroups, state: GroupState, place: JobPlace): Job | undefined {
  const { kind, offset, originalOffset } = place;
  if (kind !== "delayed") return { ...dueJobAt(groups, state, place), originalOffset };
  const dueMs = groups.replica.state.delays.waiting.dueMsOf(offset);
  if (dueMs === undefined) return undefined;
  return { offset, originalOffset, state: "delayed", dueTimeUs: dueMs * 1_000 };
}

function dueJobAt(groups: LedGroups, state: GroupState, { kind, offset, lane }: JobPlace): Job {
  const { startOffset, transactions } = groups.replica.state;
  const unknown = (unknownCause: UnknownCause): Job => ({ offset, state: "unknown", unknownCause });
  if (kind === "canceled" || isCanceled(state, offset)) return { offset, state: "canceled" };
  const { handover } = state;
  if (handover?.isFrozen && handover.running.get(offset)?.foreign) return unknown("removed");
  const isAhead = lane !== undefined && isUndelivered(state, offset, lane);
  const record = isAhead ? undefined : state.recordAt(offset);
  if (record !== undefined) return openJob(groups, state, record);
  const hasCopy = kind !== "missing" && offset >= state.firstKept;
  if (offset < startOffset && !hasCopy) return unknown("removed");
  if (transactions.aborted.has(offset)) return unknown("aborted");
  if (transactions.countCommitted(offset, offset + 1) === 0) return unknown("open-transaction");
  if (isAhead) return waitingJob(groups, state, offset, lane, 0);
  const ending = state.jobs.endingAt(offset);
  if (ending === "canceled")
    return { offset, state: ending, ...(kind === "missing" && { lacksRecord: true }) };
  if (kind !== "stored") return unknown("removed");
  if (ending !== "done") return unknown(ending);
  // It may be a dead letter that was discarded for lack of memory.
  return offset < state.packed.discardedEnd ? unknown("not-recorded") : { offset, state: ending };
}

export function openJob(groups: LedGroups, state: GroupState, record: Readonly<OpenRecord>): Job {
  const { offset, attempts, readyMs, within } = record;
  if (record.status === IN_FLIGHT) {
    const { member = "", endsMs = 0 } = state.leaseOf(record.deliveryId) ?? {};
    const job: Job = {
      offset,
      attempts,
      state: "running",
      member,
      leaseEndTimeUs: timeOf(groups, endsMs),
    };
    return state.cancelRequests.has(record) ? { ...job, isCancelRequested: true } : job;
  }
  const own = blockingStateOf(record, groups.nowMs);
  if (own === undefined) {
    return { ...waitingJob(groups, state, offset, within?.lane ?? 0, readyMs), attempts };
  }
  const dueTimeUs = own === "retrying" ? timeOf(groups, readyMs) : undefined;
  return { offset, attempts, state: own, dueTimeUs, ...parseFailure(record.reason) };
}

/** Describes a job that waits for a member, for its lane, or for a new time that has not taken effect yet. */
function waitingJob(
  groups: LedGroups,
  state: GroupState,
  offset: number,
  lane: Lane,
  readyMs: number,
): Job {
  const dueTimeUs = dueTimeOf(groups, state, offset, readyMs);
  const blocker = failedFirstOf(groups, state, lane) ?? firstTimedOf(groups, state, lane);
  if (blocker !== undefined && blocker.offset < offset) {
    const { offset: blockingOffset, state: blockingState } = blocker;
    return { offset, state: "blocked", blockingOffset, blockingState, dueTimeUs };
  }
  return { offset, state: dueTimeUs === undefined ? "queued" : "retrying", dueTimeUs };
}

/** Describes a job that is known to be unfinished. */
export function unfinishedJob(
  groups: LedGroups,
  state: GroupState,
  offset: number,
  lane: Lane,
): Job {
  const record = isUndelivered(state, offset, lane) ? undefined : state.recordAt(offset);
  return record ? openJob(groups, state, record) : waitingJob(groups, state, offset, lane, 0);
}

/** Returns the time that a job waits for, unless that has come. */
function dueTimeOf(groups: LedGroups, state: GroupState, offset: number, readyMs: number) {
  const deferredUs = (state.jobs.deferred.get(offset)?.dueMs ?? 0) * 1_000;
  const dueUs = readyMs > groups.nowMs ? timeOf(groups, readyMs) : deferredUs;
  return dueUs > groups.clock.wallUs() ? dueUs : undefined;
}

/** A job that the later jobs of its lane wait for, other than by being queued or running. */
export interface Blocker {
  readonly offset: number;
  readonly lane: Lane;
  readonly state: BlockingState;
}

/** A job that waits for a time of its own, although it is not the first open record of its lane. */
export interface TimedJob extends Blocker {
  readonly dueTimeUs: number;
  /** It is undefined if the job is new or passed. */
  readonly record: Readonly<OpenRecord> | undefined;
}

/** Returns the retrying jobs for which `awaitsRetry` is false, such as a rescheduled one that no member has reached. */
export function rescheduledJobs(groups: LedGroups, state: GroupState): TimedJob[] {
  const lanes = new Set(state.jobs.rescheduledByLane.keys());
  const { nowMs } = groups;
  for (const record of state.keptRecords())
    if (isTimedFollower(record, nowMs)) lanes.add(record.lane);
  return [...lanes].flatMap((lane) => {
    const timed = timedJobsOf(groups, state, lane);
    const unordered = timed.filter((job) => job.lane === 0);
    const first = timed.find((job) => job.lane !== 0);
    return first && !failedFirstOf(groups, state, lane) ? [first, ...unordered] : unordered;
  });
}

export function isTimedFollower(record: Readonly<OpenRecord>, nowMs: number): boolean {
  return record.status === WAITING && record.readyMs > nowMs && isFollower(record);
}

function firstTimedOf(groups: LedGroups, state: GroupState, lane: Lane): TimedJob | undefined {
  return lane === 0 ? undefined : timedJobsOf(groups, state, lane).find((job) => job.lane !== 0);
}

/** The offsets rise. A retried dead letter that has left the lane is returned with lane 0. */
function timedJobsOf(groups: LedGroups, state: GroupState, lane: Lane): TimedJob[] {
  const { nowMs } = groups;
  const offsets = new Set(state.jobs.rescheduledByLane.get(lane));
  for (const record of state.lanes.get(lane)?.open ?? [])
    if (isTimedFollower(record, nowMs)) offsets.add(record.offset);
  const jobs = [...offsets].flatMap((offset): TimedJob | [] => {
    const isAhead = isUndelivered(state, offset, lane);
    const record = isAhead ? undefined : state.recordAt(offset);
    if (!isAhead && (record?.status !== WAITING || awaitsRetry(record, nowMs))) return [];
    const dueTimeUs = dueTimeOf(groups, state, offset, record?.readyMs ?? 0);
    if (dueTimeUs === undefined || isCanceled(state, offset)) return [];
    const own = isAhead ? lane : (record?.within?.lane ?? 0);
    return { offset, lane: own, state: "retrying", dueTimeUs, record };
  });
  return jobs.sort((left, right) => left.offset - right.offset);
}

/** Returns the first open record of a lane if it is a dead letter or awaits a retry. */
function failedFirstOf({ nowMs }: LedGroups, state: GroupState, lane: Lane): Blocker | undefined {
  const first = firstOpenOf(state, lane);
  const blockingState = first && blockingStateOf(first, nowMs);
  return first && blockingState && { offset: first.offset, lane, state: blockingState };
}

/** Returns the first open record of a lane, unless that is a single. */
function firstOpenOf(state: GroupState, lane: Lane): Readonly<OpenRecord> | undefined {
  const listed = state.lanes.get(lane)?.open[0];
  // A packed lane does not know whether its dead letter has been retried.
  return listed?.status === DEAD_LETTER ? state.recordAt(listed.offset) : listed;
}

/** Returns undefined if the record is running or queued, or waits for an earlier one. */
export function blockingStateOf(
  record: Readonly<OpenRecord>,
  nowMs: number,
): BlockingState | undefined {
  if (record.status === DEAD_LETTER) return "dead-letter";
  return awaitsRetry(record, nowMs) ? "retrying" : undefined;
}

/** Converts a time of the groups' clock to microseconds since 1970. A past time becomes the present. */
function timeOf({ clock, nowMs }: LedGroups, timeMs: number): number {
  return Math.round(clock.wallUs() + Math.max(0, timeMs - nowMs) * 1_000);
}
