import { processOfMember } from "../../base/member-names.ts";
import { namePartitions } from "../../base/partitions.ts";
import {
  type Group,
  type GroupMember,
  type GroupStatus,
  ReachedLimit,
} from "../../gen/proglog/v1/group_service_pb.ts";
import { type Cell, columns, countRecords, plural, table } from "../results.ts";
import { retriesOf } from "../retries.ts";
import { GROUP_SETTINGS } from "../settings.ts";
import { printRoughly, printTime } from "../time.ts";

/* The text that commands print about consumer groups. */

const NOTHING = "nothing";
const LIMITS: Readonly<Record<ReachedLimit, string>> = {
  [ReachedLimit.UNSPECIFIED]: NOTHING,
  [ReachedLimit.OPEN_RECORDS]: "max-open-records",
  [ReachedLimit.ASIDE_RECORDS]: "max-dead-letters",
  [ReachedLimit.KEYS_BEHIND]: "max-keys-behind",
  [ReachedLimit.CONCURRENCY]: "max-concurrency",
  [ReachedLimit.RATE]: "max-rate",
};

const FAILURE = "a failed internal check (a bug in proglog); the server log has the cause";
const AT_LEAST = "at least ";
const STATUS_COLUMNS = ["LAG", "BLOCKED", "IN FLIGHT", "WAITING", "DEAD LETTERS", "OLDEST"];

type Progress = Pick<Group, "status"> & { readonly incomplete?: boolean };

/** Qualifies a count of jobs. An unknown partition adds none, and the partitions of a split may count the same ones. */
function countPrefix({ status, incomplete }: Progress, count: number | bigint | undefined): string {
  if (status?.dividing && count) return incomplete ? "about " : "up to ";
  return incomplete ? AT_LEAST : "";
}

/** The lag is a lower bound while a partition is unknown, or the records that wait behind their keys are not counted. */
function lagPrefix({ status, incomplete }: Progress): string {
  if (status?.dividing) return "about ";
  const isCounted = status?.blockedRecords !== undefined || status?.keysBehind === 0;
  return isCounted && !incomplete ? "" : AT_LEAST;
}

export function printCount(group: Progress, count: number | bigint | undefined): Cell {
  return bounded(countPrefix(group, count), count);
}

function bounded(prefix: string, count: number | bigint | undefined): Cell {
  return prefix === "" || count === undefined ? count : `${prefix}${count.toLocaleString("en")}`;
}

export function printLag(group: Progress): string {
  return `${lagPrefix(group)}${countRecords(group.status?.lagRecords ?? 0n)}`;
}

/** The cells under {@link STATUS_COLUMNS}. */
function statusCells(group: Progress): Cell[] {
  const { status, incomplete } = group;
  const oldestUs = status?.oldestOpenTimeUnixUs;
  const ageMs = oldestUs === undefined ? undefined : Date.now() - Number(oldestUs) / 1_000;
  const noAge = incomplete ? "unknown" : undefined;
  const counts = [status?.inFlightRecords, status?.waitingRecords, status?.asideRecords];
  return [
    bounded(lagPrefix(group), status?.lagRecords),
    status?.blockedRecords ?? "unknown",
    ...counts.map((count) => printCount(group, count)),
    ageMs === undefined ? noAge : `${incomplete ? AT_LEAST : ""}${printRoughly(ageMs)}`,
  ];
}

export function groupTable(groups: readonly Group[]): string {
  const hasDelayed = groups.some(({ status }) => (status?.delayedRecords ?? 0n) > 0n);
  const rows = groups.map((group) => {
    const { name, status } = group;
    const label = group.effectiveSettings?.paused ? `${name} (paused)` : name;
    const row = [status?.failed ? `${name} (failed)` : label, ...statusCells(group)];
    return hasDelayed ? [...row, printCount(group, status?.delayedRecords)] : row;
  });
  return table(["GROUP", ...STATUS_COLUMNS, ...(hasDelayed ? ["DELAYED"] : [])], rows);
}

export function memberTable(members: readonly GroupMember[]): string {
  const rows = members.map(({ name, inFlightRecords }) => {
    const worker = processOfMember(name);
    return [worker?.host, worker?.pid, inFlightRecords, name];
  });
  return table(["HOST", "PID", "IN FLIGHT", "MEMBER"], rows);
}

/** The progress and the settings of a consumer group, followed by a table of its partitions if it has any. */
export function describeGroup(group: Group): string {
  const { name, topic, settings, effectiveSettings, status, partitions } = group;
  const rows: (readonly [string, Cell])[] = [
    ["name", name],
    ["topic", topic],
    ...(status === undefined ? [] : describeStatus(group, status)),
    ["retries last", retriesOf(group).text],
    ...GROUP_SETTINGS.describe(settings, effectiveSettings),
  ];
  return partitions.length === 0 ? columns(rows) : `${columns(rows)}\n${partitionTable(group)}`;
}

function describeStatus(group: Group, status: GroupStatus): (readonly [string, Cell])[] {
  const { activeMembers, blockedRecords, delayedRecords: delayed } = status;
  const { discardedAsideRecords: discarded, overtakenRecords: lost } = status;
  const oldestUs = status.oldestOpenTimeUnixUs;
  const appended = oldestUs === undefined ? [] : [`appended ${printTime(Number(oldestUs))}`];
  const hasOffsets = group.partitions.length === 0;
  const oldest = [...(hasOffsets ? [`offset ${status.oldestOpenOffset}`] : []), ...appended];
  const count = (records: number | bigint) => countPrefix(group, records) + countRecords(records);
  const members = countPrefix(group, activeMembers) + plural(activeMembers, "member");
  const blocked =
    blockedRecords === undefined ? "unknown" : `${countRecords(blockedRecords)} of the lag`;
  return [
    hasOffsets
      ? ["position", `${status.position}${status.moving ? ", moving" : ""}`]
      : ["partitions", group.partitions.length],
    ["lag", printLag(group)],
    ["blocked", blocked],
    ["delayed", delayed === undefined ? "unknown" : `${count(delayed)} not due yet`],
    ["oldest open", oldest.join(", ") || (group.incomplete ? "unknown" : "none")],
    ["in flight", `${count(status.inFlightRecords)} of ${members}`],
    ["waiting", count(status.waitingRecords)],
    ["dead letters", count(status.asideRecords)],
    ...(discarded > 0n
      ? [["discarded", `${count(discarded)} of the dead letters, for lack of memory`] as const]
      : []),
    ["blocked keys", printCount(group, status.keysBehind)],
    ["lost to retention", lost > 0n ? `${AT_LEAST}${countRecords(lost)}` : count(lost)],
    ...describeActivity(group),
    ["held up by", printHoldUp(group)],
  ];
}

export function describeActivity(group: Group): (readonly [string, Cell])[] {
  const { activity } = group;
  const outcomes =
    activity &&
    [
      `${activity.doneRecords} done`,
      `${activity.failedAttempts} failed`,
      `${activity.expiredAttempts} expired`,
      `${activity.postponedAttempts ?? "unknown"} postponed in the last ${printRoughly(Math.max(0, Date.now() - Number(activity.startTimeUnixUs) / 1_000))}`,
    ].join(", ");
  return [
    ["workers", activity?.workers ?? "unknown"],
    ["waiting time", printWait(group)],
    ["attempts", outcomes ?? "unknown"],
    ["overdue schedules", activity?.overdueSchedules ?? "unknown"],
  ];
}

export function printWait({ activity }: Group): string {
  return activity?.waitMs === undefined ? "unknown" : printRoughly(Number(activity.waitMs));
}

export function printHoldUp({ status, effectiveSettings, incomplete, partitions }: Group): string {
  const holdUp = status && holdUpOf(status, effectiveSettings?.paused);
  if (status?.partitionsAtShare && holdUp === LIMITS[status.reachedLimit])
    return `the share of ${holdUp} in ${status.partitionsAtShare} of ${partitions.length} partitions`;
  const isPartial = incomplete || status?.dividing;
  return holdUp === undefined || (holdUp === NOTHING && isPartial) ? "unknown" : holdUp;
}

function holdUpOf(status: GroupStatus, isPaused = false): string {
  const { blockingOffset, failed, heldBackRecords, moving, reachedLimit } = status;
  if (failed) return FAILURE;
  if (isPaused) return "a pause";
  if (heldBackRecords > 0n && !moving && reachedLimit === ReachedLimit.UNSPECIFIED)
    return `an open transaction, which holds back ${countRecords(heldBackRecords)}`;
  const reached = LIMITS[reachedLimit] ?? String(reachedLimit);
  const limit = moving ? "a move, until members acknowledge their in-flight records" : reached;
  if (status.blockingJob) return `${limit}, because of job ${status.blockingJob}`;
  return blockingOffset === undefined ? limit : `${limit}, because of offset ${blockingOffset}`;
}

function partitionTable({ partitions, effectiveSettings }: Group): string {
  const rows = partitions.map(({ partition, status, missing, settingsDiffer }): Cell[] => {
    const isPaused = effectiveSettings?.paused && !settingsDiffer;
    if (status !== undefined)
      return [partition, status.position, ...statusCells({ status }), holdUpOf(status, isPaused)];
    return [
      partition,
      ...Array<Cell>(STATUS_COLUMNS.length + 2).fill(missing ? "missing" : "unknown"),
    ];
  });
  return table(["PARTITION", "POSITION", ...STATUS_COLUMNS, "HELD UP BY"], rows);
}

/** Says what is wrong with the partitions of a consumer group, and how to repair it. */
export function warningsOf({ name, partitions }: Group): string[] {
  const unknown = partitions.filter(({ status, missing }) => status === undefined && !missing);
  const findings = [
    [unknown, `is unknown in`, `, so its totals are lower bounds. ${unknown[0]?.error}`],
    [
      partitions.filter(({ missing }) => missing),
      "does not exist in",
      ". Repeat the interrupted command that created or deleted it",
    ],
    [
      partitions.filter(({ settingsDiffer }) => settingsDiffer),
      "has other settings in",
      ". Repeat the `queue update` that was interrupted",
    ],
  ] as const;
  return findings.flatMap(([found, what, advice]) => {
    const named = namePartitions(found.map(({ partition }) => partition));
    return found.length === 0 ? [] : [`Consumer group ${name} ${what} ${named}${advice}`];
  });
}
