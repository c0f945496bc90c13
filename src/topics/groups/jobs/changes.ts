/*
 * Applies the cancellation and the rescheduling of jobs to a consumer group. Like `GroupState`, this is deterministic.
 *
 * A lane's first open record is changed at once. Any other change is *deferred*: the leader picks the job as usual,
 * and every replica withholds it when it applies that delivery. The order of the log therefore decides each race between a
 * change and a delivery, and a change never voids the leader's picks.
 */
import { type Refusal, refuse } from "../../definitions/errors.ts";
import type { DeliverCommand } from "../commands.ts";
import { DEAD_LETTER, IN_FLIGHT, isFollower } from "../open-record.ts";
import type { Delivered, GroupState } from "../state.ts";
import type { JobChange } from "./commands.ts";
import { DEFERRED_MAX } from "./ledger.ts";
import { isCanceled, isUndelivered, isUnfinished } from "./progress.ts";

export interface JobChanged {
  readonly kind: "job-changed";
  /** It is false if the job was running, canceled or finished, and also if its cancellation was only requested. */
  readonly isChanged: boolean;
}

/** Starts the ledger of a consumer group that is older than feature level 18, or was restored without one. */
export function startLedger(state: GroupState): void {
  state.jobs.start(state.position, "not-recorded");
  for (const { offset, status } of state.openRecords()) {
    if (status === IN_FLIGHT) state.jobs.delivered([offset]);
  }
}

/** All consumer groups of a partition. */
interface AllGroups {
  readonly deferredCount: number;
  all(): Iterable<{ readonly state: GroupState }>;
}

export function changeJob(
  state: GroupState,
  change: JobChange & { readonly group: string },
  clockUs: number,
  groups: AllGroups,
): JobChanged | Refusal {
  const { group, offset, lane, dueMs, isMemoryFull, includesRunning, effects } = change;
  const { jobs } = state;
  const record = state.recordAt(offset);
  const isWaiting = record ? record.status !== IN_FLIGHT : isUndelivered(state, offset, lane);
  const isRequest =
    includesRunning === true && record?.status === IN_FLIGHT && !state.cancelRequests.has(record);
  if (!(isWaiting || isRequest) || isCanceled(state, offset) || !jobs.isStarted) {
    return { kind: "job-changed", isChanged: false };
  }
  const isLater = dueMs !== undefined && delayOf(dueMs, clockUs) > 0;
  const ofDeferred =
    isMemoryFull && groups.deferredCount < DEFERRED_MAX
      ? { limit: "--memory-limit", limitMax: groups.deferredCount }
      : { limit: "a partition", limitMax: DEFERRED_MAX };
  const exceeded = () => {
    if (jobs.deferred.has(offset) || (dueMs !== undefined && !isLater)) return undefined;
    const needsRoom = isLater && record?.isPostponed !== true;
    if (needsRoom && state.postponed + jobs.rescheduledCount >= state.exemptMax)
      return { limit: "the consumer group", limitMax: state.exemptMax };
    const isFirst = record !== undefined && state.isKept(offset) && !isFollower(record);
    const mayDefer = isLater || (!isFirst && record?.status !== DEAD_LETTER);
    return mayDefer && groups.deferredCount >= ofDeferred.limitMax ? ofDeferred : undefined;
  };
  if (exceeded() !== undefined) {
    // Compaction removes records without a delivery.
    for (const { state: one } of groups.all())
      one.jobs.dropDeferred((...job) => !isUnfinished(one, ...job));
    const limit = exceeded();
    if (limit !== undefined) return refuse("JOB_CHANGES_FULL", { group, ...limit });
  }

  jobs.wasChanged = true;
  if (isRequest) {
    state.requestCancel(record, effects.forgetsIdAt ?? offset);
    return { kind: "job-changed", isChanged: false };
  }
  const isDead = record?.status === DEAD_LETTER;
  if (isDead) state.release([offset], dueMs !== undefined);
  if (state.isKept(offset)) carryOut(state, offset, dueMs, clockUs);
  else if (isLater || (dueMs === undefined && !isDead)) jobs.defer(offset, { lane, dueMs });
  else jobs.defer(offset, undefined);
  return { kind: "job-changed", isChanged: true };
}

function delayOf(dueMs: number, clockUs: number): number {
  return Math.max(0, dueMs - Math.floor(clockUs / 1_000));
}

function carryOut(
  state: GroupState,
  offset: number,
  dueMs: number | undefined,
  clockUs: number,
  deliveryId = 0,
): void {
  if (dueMs === undefined) {
    state.cancel(offset, deliveryId);
    return;
  }
  const delayMs = delayOf(dueMs, clockUs);
  state.postpone(offset, deliveryId, delayMs);
  // A record behind another one can become a passed record again, which has no time.
  const record = state.recordAt(offset, deliveryId);
  const isDeferred = record !== undefined && isFollower(record) && delayMs > 0;
  state.jobs.defer(offset, isDeferred ? { lane: record.lane, dueMs } : undefined);
}

/** Applies a delivery, and takes back its jobs that have deferred changes before any member sees them. */
export function deliverJobs(
  state: GroupState,
  command: DeliverCommand,
  clockUs: number,
): Delivered[] | undefined {
  const all = state.deliver(command);
  if (all === undefined) return undefined;
  for (const { offsets } of all) state.jobs.delivered(offsets);
  if (state.jobs.deferred.size === 0) return all;
  return all.map((delivered, at) => {
    const rest = withhold(state, delivered, clockUs);
    const { member: name = "", sequence = 0 } = command.recipients[at] ?? {};
    const member = rest !== delivered && rest.offsets.length === 0 && state.members.get(name);
    // A call that has got nothing continues to wait.
    if (member && sequence !== 0) member.receivedSequence = sequence - 1;
    return rest;
  });
}

function withhold(state: GroupState, delivered: Delivered, clockUs: number): Delivered {
  const { deliveryId, offsets, attempts } = delivered;
  const { deferred } = state.jobs;
  const changed = offsets.filter((offset) => deferred.has(offset));
  if (changed.length === 0) return delivered;
  for (const offset of changed) {
    const dueMs = deferred.get(offset)?.dueMs;
    if (dueMs !== undefined && delayOf(dueMs, clockUs) === 0) state.jobs.defer(offset, undefined);
    else carryOut(state, offset, dueMs, clockUs, deliveryId);
  }
  const isHeld = offsets.map((offset) => state.recordAt(offset, deliveryId)?.status === IN_FLIGHT);
  const held = offsets.filter((_, at) => isHeld[at]);
  return {
    ...delivered,
    offsets: held,
    attempts: attempts.filter((_, at) => isHeld[at]),
    withheldCount: offsets.length - held.length,
  };
}
