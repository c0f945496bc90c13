/* The text that `queue` prints about consumer groups, in the terms of the job guides. */
import { workerOfMember } from "../../base/member-names.ts";
import { topicOfName } from "../../base/partitions.ts";
import { lacksWorkers } from "../../base/queue-status.ts";
import type { Group, GroupMember } from "../../gen/proglog/v1/group_service_pb.ts";
import { type Cell, columns, table } from "../results.ts";
import { retriesOf } from "../retries.ts";
import { GROUP_SETTINGS } from "../settings.ts";
import { printCommand } from "../shell-command.ts";
import { describeActivity, printCount, printHoldUp, printWait } from "./group-reports.ts";

const UNKNOWN = "unknown";
const SHOWN_SETTINGS = ["lease", "decode-grace", "max-concurrency", "max-rate", "rate-period"];

/** The numbers of jobs by state. */
function countsOf(queue: Group): Record<string, Cell> {
  const { status } = queue;
  const counts = status?.jobCounts;
  const bounded = (count?: number) => printCount(queue, count) ?? UNKNOWN;
  const estimated = (count?: bigint) => (counts?.estimated ? `about ${count}` : (count ?? UNKNOWN));
  return {
    queued: estimated(counts?.queued),
    running: bounded(status?.inFlightRecords),
    retrying: counts?.retrying ?? UNKNOWN,
    blocked: estimated(counts && counts.blockedByDeadLetter + counts.blockedByRetry),
    "dead letters": bounded(status?.asideRecords),
  };
}

export function queueTable(queues: readonly Group[]): string {
  const rows = queues.map((queue) => {
    const { topic, name, activity, status, effectiveSettings } = queue;
    const mark = status?.failed ? " (failed)" : effectiveSettings?.paused ? " (paused)" : "";
    return [
      topic,
      name + mark,
      activity?.workers ?? UNKNOWN,
      ...Object.values(countsOf(queue)),
      printWait(queue),
    ];
  });
  return table(
    [
      "TOPIC",
      "GROUP",
      "WORKERS",
      "QUEUED",
      "RUNNING",
      "RETRYING",
      "BLOCKED",
      "DEAD LETTERS",
      "WAIT",
    ],
    rows,
  );
}

export function describeQueue(queue: Group): string {
  const { status, settings, effectiveSettings } = queue;
  const lostCount = status?.overtakenRecords;
  const losses = {
    "lost to retention": lostCount && `at least ${lostCount}`,
    "dead letters discarded": status?.discardedAsideRecords,
  };
  return columns([
    ...Object.entries(countsOf(queue)),
    ["delayed", printCount(queue, status?.delayedRecords) ?? UNKNOWN],
    ...Object.entries(losses).filter(([, count]) => count),
    ...describeActivity(queue),
    ["held up by", printHoldUp(queue)],
    ["retries last", retriesOf(queue).text],
    ["after-dead-letter", effectiveSettings?.continuePastAside ? "continue" : "block"],
    ...GROUP_SETTINGS.describe(settings, effectiveSettings).filter(([name]) =>
      SHOWN_SETTINGS.includes(name),
    ),
  ]);
}

/** Says what needs attention, with the command to run next. */
export function adviceFor(queue: Group): string[] {
  const { topic: address, name, status, activity, effectiveSettings } = queue;
  const topic = topicOfName(address);
  const run = (command: string, args = [topic, name], flags = {}) =>
    `run:\n  ${printCommand(command, args, flags)}`;
  const findings = [
    [effectiveSettings?.paused, `The queue is paused. To resume it, ${run("queue resume")}`],
    [
      lacksWorkers(queue),
      "Jobs are waiting, but no worker is connected. Start one, or check its log.",
    ],
    [status?.jobCounts?.retrying, `Jobs await a retry. To see why, ${run("queue retrying")}`],
    [
      status?.asideRecords,
      `The queue has dead letters. To see why they failed, ${run("queue dead-letters")}\nTo retry all of them, ${run("queue retry")}`,
    ],
    [
      status?.jobCounts?.blockedKeys,
      `Keys are blocked. To see by which jobs, ${run("job list", [topic, name], { blocking: true })}`,
    ],
    [
      activity?.overdueSchedules,
      `Schedules are overdue, so start their program. To list them, ${run("schedule list", [topic])}`,
    ],
  ] as const;
  return findings.flatMap(([applies, advice]) => (applies ? advice : []));
}

export function workerTable(members: readonly GroupMember[]): string {
  const workers = Map.groupBy(members, ({ name }) => workerOfMember(name));
  const rows = Array.from(workers, ([worker, own]) => [
    worker,
    own.reduce((sum, { inFlightRecords }) => sum + inFlightRecords, 0),
  ]);
  return table(["WORKER", "RUNNING"], rows);
}
