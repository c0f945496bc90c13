import { create, equals } from "@bufbuild/protobuf";
import {
  type Group,
  type GroupActivity,
  type GroupMember,
  GroupPartitionSchema,
  GroupSettingsSchema,
  type GroupStatus,
  GroupStatusSchema,
  type JobCounts,
  JobCountsSchema,
  type LagHistory,
  LagSampleSchema,
  ReachedLimit,
} from "../../gen/proglog/v1/group_service_pb.ts";
import type { PartitionOutcome } from "../../service/routing/all-partitions.ts";

/* The state of a consumer group in a partitioned topic, as the sum of its states in the partitions. */

const MEMBERS_MAX = 1_000;

/** A limit that needs attention in one partition must not be hidden by an ordinary one in another. */
const SEVERITY: Readonly<Record<ReachedLimit, number>> = {
  [ReachedLimit.UNSPECIFIED]: 0,
  [ReachedLimit.CONCURRENCY]: 1,
  [ReachedLimit.RATE]: 1,
  [ReachedLimit.OPEN_RECORDS]: 2,
  [ReachedLimit.KEYS_BEHIND]: 2,
  [ReachedLimit.ASIDE_RECORDS]: 3,
};

/** Returns undefined if no partition has reported the consumer group. */
export function sumGroup(
  topic: string,
  outcomes: readonly PartitionOutcome<Group | undefined>[],
): Group | undefined {
  const groups = outcomes.flatMap((outcome) => (outcome.error ? [] : (outcome.value ?? [])));
  const [first] = groups;
  if (first === undefined) return undefined;
  const partitions = outcomes.map((outcome) => {
    const { partition } = outcome;
    if (outcome.error) {
      const { message: error, reason } = outcome.error;
      return create(GroupPartitionSchema, {
        partition,
        error,
        missing: reason === "GROUP_NOT_FOUND",
      });
    }
    const { settings, status } = outcome.value ?? {};
    const isSame =
      settings && first.settings && equals(GroupSettingsSchema, settings, first.settings);
    return create(GroupPartitionSchema, { partition, status, settingsDiffer: !isSame });
  });
  const incomplete = groups.length < outcomes.length;
  const statuses = groups.flatMap(({ status }) => status ?? []);
  const activity = incomplete ? undefined : groups.map((one) => one.activity).reduce(addActivity);
  const status = sumStatus(statuses, incomplete);
  status.partitionsAtShare = countAtShare(
    status,
    statuses,
    first.effectiveSettings?.maxConcurrency,
  );
  return {
    ...first,
    topic,
    status,
    activity,
    partitions,
    incomplete,
  };
}

/** See `GroupStatus.partitions_at_share` in group_service.proto. */
function countAtShare(
  { reachedLimit, inFlightRecords }: GroupStatus,
  statuses: readonly GroupStatus[],
  concurrencyMax = 0,
): number {
  const isShared = (limit: ReachedLimit) =>
    limit === ReachedLimit.CONCURRENCY || limit === ReachedLimit.RATE;
  if (!isShared(reachedLimit) || statuses.every((one) => isShared(one.reachedLimit))) return 0;
  if (reachedLimit === ReachedLimit.CONCURRENCY && inFlightRecords >= concurrencyMax) return 0;
  return statuses.filter((one) => one.reachedLimit === reachedLimit).length;
}

function addActivity(left?: GroupActivity, right?: GroupActivity): GroupActivity | undefined {
  if (left === undefined || right === undefined) return undefined;
  return {
    ...(left.startTimeUnixUs < right.startTimeUnixUs ? left : right),
    doneRecords: left.doneRecords + right.doneRecords,
    failedAttempts: left.failedAttempts + right.failedAttempts,
    expiredAttempts: left.expiredAttempts + right.expiredAttempts,
    postponedAttempts: exactSum([left.postponedAttempts, right.postponedAttempts]),
    deadLetteredRecords: left.deadLetteredRecords + right.deadLetteredRecords,
    // A worker serves all partitions.
    workers: exactMax(left.workers, right.workers),
    waitMs: exactMax(left.waitMs, right.waitMs),
    overdueSchedules: left.overdueSchedules + right.overdueSchedules,
  };
}

function exactMax<T extends number | bigint>(left?: T, right?: T): T | undefined {
  if (left === undefined || right === undefined) return undefined;
  return left > right ? left : right;
}

function sumStatus(statuses: readonly GroupStatus[], isIncomplete: boolean): GroupStatus {
  const sum = create(GroupStatusSchema);
  for (const status of statuses) {
    sum.lagRecords += status.lagRecords;
    sum.inFlightRecords += status.inFlightRecords;
    sum.waitingRecords += status.waitingRecords;
    sum.asideRecords += status.asideRecords;
    sum.discardedAsideRecords += status.discardedAsideRecords;
    sum.keysBehind += status.keysBehind;
    sum.activeMembers += status.activeMembers;
    sum.overtakenRecords += status.overtakenRecords;
    sum.heldBackRecords += status.heldBackRecords;
    sum.moving ||= status.moving;
    sum.failed ||= status.failed;
    if (status.dividing) sum.dividing = true;
    if ((SEVERITY[status.reachedLimit] ?? 1) > (SEVERITY[sum.reachedLimit] ?? 1)) {
      sum.reachedLimit = status.reachedLimit;
      sum.blockingJob = status.blockingJob;
    }
    const timeUs = status.oldestOpenTimeUnixUs;
    if (timeUs !== undefined && timeUs <= (sum.oldestOpenTimeUnixUs ?? timeUs))
      sum.oldestOpenTimeUnixUs = timeUs;
  }
  if (isIncomplete) return sum;
  sum.jobCounts = sumJobCounts(statuses);
  sum.blockedRecords = exactSum(statuses.map(({ blockedRecords }) => blockedRecords));
  sum.blockingAsideRecords = exactSum(statuses.map((one) => one.blockingAsideRecords));
  sum.delayedRecords = exactSum(statuses.map(({ delayedRecords }) => delayedRecords));
  return sum;
}

function sumJobCounts(statuses: readonly GroupStatus[]): JobCounts | undefined {
  const sum = create(JobCountsSchema);
  for (const { jobCounts: counts } of statuses) {
    if (counts === undefined) return undefined;
    sum.running += counts.running;
    sum.retrying += counts.retrying;
    sum.blockedByDeadLetter += counts.blockedByDeadLetter;
    sum.blockedByRetry += counts.blockedByRetry;
    sum.queued += counts.queued;
    sum.blockedKeys += counts.blockedKeys;
    sum.estimated ||= counts.estimated;
  }
  return sum;
}

/** Returns undefined if one of the values is unknown. */
function exactSum(values: readonly (bigint | undefined)[]): bigint | undefined {
  let sum = 0n;
  for (const value of values) {
    if (value === undefined) return undefined;
    sum += value;
  }
  return sum;
}

/** A worker uses the same member names in all partitions. */
export function sumMembers(members: readonly GroupMember[]): GroupMember[] {
  const byName = new Map<string, GroupMember>();
  for (const member of members) {
    const inFlightRecords =
      member.inFlightRecords + (byName.get(member.name)?.inFlightRecords ?? 0);
    byName.set(member.name, { ...member, inFlightRecords });
  }
  return [...byName.values()]
    .sort((left, right) => right.inFlightRecords - left.inFlightRecords)
    .slice(0, MEMBERS_MAX);
}

/** All histories end now. A sample is unknown unless every partition has it. */
export function sumHistory(histories: readonly (LagHistory | undefined)[]): LagHistory | undefined {
  const first = histories.find((history) => history !== undefined);
  if (first === undefined) return undefined;
  const length = Math.max(...histories.map((history) => history?.samples.length ?? 0));
  const samples = Array.from({ length }, (_, at) => {
    const lags = histories.map((history) => history?.samples.at(at - length)?.lagRecords);
    return create(LagSampleSchema, { lagRecords: exactSum(lags) });
  });
  return { ...first, samples };
}
