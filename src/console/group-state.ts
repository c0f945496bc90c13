import { namePartitions } from "../base/partitions.ts";
import { lacksWorkers } from "../base/queue-status.ts";
import {
  type Group,
  type GroupPartition,
  type GroupStatus,
  ReachedLimit,
} from "../gen/proglog/v1/group_service_pb.ts";
import { age, ago, count, countDeadLetters, countRecords, orUnknown, UNKNOWN } from "./text.ts";
import { boundText, sumText } from "./topic-state.ts";

/** A busy group reaches some of its limits for a moment: that holds nobody up. */
const HELD_UP_MS = 60_000;

/** The most warnings about single partitions of one group. */
const WARNINGS_MAX = 3;

/** A group in a whole topic, or in one partition. */
export interface Progress {
  readonly partitions?: readonly GroupPartition[];
  readonly status?: GroupStatus | undefined;
  /** The status leaves out partitions. */
  readonly incomplete?: boolean;
}

export function isPartitioned({ partitions }: Group): boolean {
  return partitions.length > 0;
}

/** A change of the settings may have reached only some partitions. */
export function mayDiffer({ incomplete, partitions }: Group): boolean {
  return incomplete || partitions.some((one) => one.settingsDiffer);
}

export function isPaused({ effectiveSettings }: Group): boolean {
  return effectiveSettings?.paused === true;
}

function isStopped({ status }: Group): boolean {
  return status?.failed === true || status?.reachedLimit === ReachedLimit.ASIDE_RECORDS;
}

/** An open transaction keeps records from the group. */
export function isHeldBack({ status }: Group): boolean {
  return (status?.heldBackRecords ?? 0n) > 0n;
}

/** Prints a number of the status, which is a lower bound if partitions are left out. */
export function figureOf(
  { status, incomplete }: Group,
  name: "delayedRecords" | "asideRecords" | "activeMembers",
): string {
  return boundText(status?.[name], incomplete, status?.dividing);
}

type JobCount = "queued" | "running" | "retrying" | "blockedByDeadLetter" | "blockedByRetry";
const BLOCKED = ["blockedByDeadLetter", "blockedByRetry"] as const;

/** The sum of these counts over the partitions that have reported them. */
export function jobCountOf({ status, partitions = [] }: Progress, ...names: JobCount[]): number {
  const all = status?.jobCounts
    ? [status.jobCounts]
    : partitions.flatMap((one) => one.status?.jobCounts ?? []);
  return all
    .flatMap((counts) => names.map((name) => Number(counts[name])))
    .reduce((sum, one) => sum + one, 0);
}

export function jobCountText(progress: Progress, ...names: JobCount[]): string {
  const counts = progress.status?.jobCounts;
  const isPartial = counts === undefined || progress.incomplete === true;
  const text = sumText(jobCountOf(progress, ...names), isPartial);
  return !isPartial && counts.estimated && !names.includes("retrying") ? `about ${text}` : text;
}

type Figure = readonly [title: string, text: string];

/** The disjoint parts of the lag. */
export function lagParts(progress: Progress): readonly [Figure, Figure, Figure, Figure] {
  const { status, incomplete = false } = progress;
  const running = status?.jobCounts?.running ?? status?.inFlightRecords;
  return [
    ["Queued", jobCountText(progress, "queued")],
    ["Running", boundText(running, incomplete, status?.dividing)],
    ["Awaiting retry", jobCountText(progress, "retrying")],
    ["Blocked", jobCountText(progress, ...BLOCKED)],
  ];
}

export function outcomeFigures({ activity }: Group): readonly Figure[] {
  return [
    ["Done", orUnknown(activity?.doneRecords, count)],
    ["Failed attempts", orUnknown(activity?.failedAttempts, count)],
    ["Postponed attempts", orUnknown(activity?.postponedAttempts, count)],
    ["Expired leases", orUnknown(activity?.expiredAttempts, count)],
  ];
}

export function waitingTimeText({ activity }: Group): string {
  return orUnknown(activity?.waitMs, (ms) => (ms > 0n ? age(Number(ms)) : "none"));
}

/** The content of a badge. `accent` is green. */
export interface Status {
  readonly text: string;
  readonly tone: "" | "accent" | "caution" | "bad";
}

/** A group is green only if it is known that most of its jobs can run, and that none waits for an operator. */
export function healthOf(group: Group): Status | undefined {
  const { status, incomplete, partitions } = group;
  const isMost = (...names: JobCount[]) =>
    2 * jobCountOf(group, ...names) > Number(status?.lagRecords);
  if (isStopped(group)) return { text: "stopped", tone: "bad" };
  if (partitions.some((one) => one.settingsDiffer))
    return { text: "settings differ", tone: "caution" };
  if (status === undefined || incomplete) return { text: "incomplete", tone: "caution" };
  if (isPaused(group)) return { text: "paused", tone: "caution" };
  if (status.dividing) return { text: "being split", tone: "" };
  if (status.moving) return { text: "moving", tone: "" };
  if (isMost(...BLOCKED)) return { text: "blocked", tone: "bad" };
  if (lacksWorkers(group)) return { text: "no workers", tone: "caution" };
  if (isMost("retrying", ...BLOCKED)) return { text: "retrying", tone: "caution" };
  if (status.jobCounts?.blockedByDeadLetter ?? status.blockingAsideRecords)
    return { text: "keys blocked", tone: "caution" };
  if (group.activity?.overdueSchedules) return { text: "schedule overdue", tone: "caution" };
  if (status.partitionsAtShare > 0) return { text: "at a partition's limit", tone: "" };
  if (status.reachedLimit === ReachedLimit.RATE) return { text: "at rate limit", tone: "" };
  if (status.reachedLimit === ReachedLimit.CONCURRENCY)
    return { text: "at concurrency limit", tone: "" };
  if (status.activeMembers > 0) {
    const isFree =
      status.jobCounts !== undefined && status.reachedLimit !== ReachedLimit.KEYS_BEHIND;
    return { text: "working", tone: isFree ? "accent" : "" };
  }
  if (exactLagOf(group) !== 0) return undefined;
  if (isHeldBack(group)) return { text: "waiting for a transaction", tone: "" };
  return { text: "up to date", tone: status.asideRecords > 0 ? "" : "accent" };
}

export function oldestPendingText({ status, incomplete }: Group): string {
  return status === undefined || incomplete ? UNKNOWN : ago(status.oldestOpenTimeUnixUs);
}

/** Undefined while the server knows only a lower bound or an estimate. */
export function exactLagOf({ status, incomplete }: Progress): number | undefined {
  if (status === undefined || incomplete || status.dividing) return undefined;
  const isCounting = status.blockedRecords === undefined && status.keysBehind > 0;
  return isCounting ? undefined : Number(status.lagRecords);
}

export function lagText(group: Progress): string {
  const lagRecords = group.status?.lagRecords ?? 0n;
  if (exactLagOf(group) !== undefined) return count(lagRecords);
  const bound = group.status?.dividing ? "about" : "at least";
  return lagRecords > 0n ? `${bound} ${count(lagRecords)}` : UNKNOWN;
}

/** How far a group is behind, in a word or two; undefined when it has finished everything. */
export function behindText(group: Group): string | undefined {
  if (exactLagOf(group) !== 0) return lagText(group);
  const asideRecords = group.status?.asideRecords ?? 0;
  return asideRecords > 0 ? `0 (${countDeadLetters(asideRecords)})` : undefined;
}

/** By lag, then by others that are not finished. */
export function furthestBehind(groups: readonly Group[]): Group | undefined {
  const lagOf = ({ status }: Group) => Number(status?.lagRecords ?? 0n);
  const restOf = ({ status, incomplete }: Group) =>
    (status?.keysBehind ?? 0) + (status?.asideRecords ?? 0) + Number(incomplete);
  return [...groups].sort(
    (left, right) => lagOf(right) - lagOf(left) || restOf(right) - restOf(left),
  )[0];
}

/** What keeps a group from its work, and what it has lost, in sentences. @param nowMs since 1970 */
export function groupWarnings(group: Group, nowMs: number): readonly string[] {
  const { name, status, partitions } = group;
  if (!isPartitioned(group)) return warningsOf(name, status, "", nowMs);
  const subject = `consumer group "${name}"`;
  const about = (has: (one: GroupPartition) => boolean, say: (which: string) => string) => {
    const found = partitions.filter(has).map(({ partition }) => partition);
    return found.length === 0 ? [] : [say(namePartitions(found))];
  };
  const own = partitions.flatMap((one) =>
    warningsOf(name, one.status, ` in partition ${one.partition}`, nowMs),
  );
  const rest = own.length - WARNINGS_MAX;
  return [
    ...about(
      (one) => one.status === undefined && !one.missing,
      (which) => `The state of ${subject} in ${which} is unknown, so its totals are incomplete.`,
    ),
    ...about(
      (one) => one.missing,
      (which) =>
        `Consumer group "${name}" does not exist in ${which}. Repeat its creation or deletion.`,
    ),
    ...about(
      (one) => one.settingsDiffer,
      (which) => `The settings of ${subject} differ in ${which}. Repeat their last change.`,
    ),
    ...own.slice(0, WARNINGS_MAX),
    ...(rest > 0 ? [`Further warnings about partitions of ${subject}: ${count(rest)}.`] : []),
  ];
}

/** @param where names the partition, after a space */
function warningsOf(
  name: string,
  status: GroupStatus | undefined,
  where: string,
  nowMs: number,
): readonly string[] {
  if (status === undefined) return [];
  const { asideRecords, blockingOffset, oldestOpenTimeUnixUs: oldestUs = 0n } = status;
  const { overtakenRecords, reachedLimit } = status;
  const subject = `Consumer group "${name}"`;
  const warnings: string[] = [];
  const isHeldUp = oldestUs > 0n && nowMs - Number(oldestUs / 1_000n) > HELD_UP_MS;
  const atOffset =
    blockingOffset === undefined ? "" : ` The blocking record is at offset ${blockingOffset}.`;
  const blocker = status.blockingJob ? ` The blocking job is ${status.blockingJob}.` : atOffset;
  if (status.failed) {
    warnings.push(
      `${subject} has stopped${where}: an internal check failed. See the log of the ${where ? "partition" : "topic"}'s leader.`,
    );
  } else if (reachedLimit === ReachedLimit.ASIDE_RECORDS) {
    const what = `it has reached its limit of ${countDeadLetters(asideRecords)}`;
    warnings.push(
      `${subject} has stopped${where}: ${what}. Retry or cancel some of them.${blocker}`,
    );
  } else if (reachedLimit === ReachedLimit.OPEN_RECORDS && isHeldUp) {
    warnings.push(`${subject} cannot advance${where}: it has too many pending records.${blocker}`);
  } else if (reachedLimit === ReachedLimit.KEYS_BEHIND && isHeldUp) {
    warnings.push(`${subject} cannot advance${where}: it has too many blocked keys.${blocker}`);
  }
  if (overtakenRecords > 0n) {
    const what = countRecords(Number(overtakenRecords));
    warnings.push(
      `Retention removed at least ${what} that consumer group "${name}" had not processed${where}.`,
    );
  }
  if (status.discardedAsideRecords > 0) {
    const what = countDeadLetters(Number(status.discardedAsideRecords));
    warnings.push(`${subject} has discarded ${what}${where} for lack of memory.`);
  }
  return warnings;
}
