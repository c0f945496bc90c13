import type { Scenario, Step } from "../scenario.ts";

/** The yearly schedule was last due about half a year ago, so that it cannot become due during the test. */
const LAST_DUE = new Date(Date.now() - 180 * 86_400_000);
const YEARLY = {
  op: "schedule",
  name: "report",
  cron: `0 9 1 ${LAST_DUE.getUTCMonth() + 1} *`,
  timeZone: "Asia/Tokyo",
  value: "due",
};

/** It still has the times of {@link YEARLY}, so only the stored definition shows the change. */
const TWICE = { ...YEARLY, cron: YEARLY.cron.replace("0 9", "0 9,10") };

const timeMsOf = (yearsAgo: number) =>
  Date.UTC(LAST_DUE.getUTCFullYear() - yearsAgo, LAST_DUE.getUTCMonth());
const listed = (...schedules: object[]): Step => ({
  op: "listSchedules",
  ok: { schedules },
  repeats: true,
  as: "list",
});
const staysAt = (count: number): Step[] => [
  { pauseMs: 300 },
  { op: "read", events: Array(count).fill({}) },
];

function occurrence(yearsAgo: number) {
  const ms = timeMsOf(yearsAgo);
  const headers = { "scheduled-time": new Date(ms).toISOString().replace(".000", "") };
  return { key: "schedule:report", id: `report@${ms / 1_000}`, headers };
}

export const SCHEDULES: readonly Scenario[] = [
  {
    name: "schedules: schedulers append only the latest missed occurrence, and only once",
    topic: { partitions: 2 },
    group: {},
    steps: [
      { ...YEARLY, cron: "0 25 * * *", error: { kind: "argument" } },
      { ...YEARLY, timeZone: "Asia/Nowhere", error: { kind: "argument" } },
      { given: [{ ...occurrence(3), value: "old" }] },
      { ...YEARLY, name: "new", start: "without history" },
      { ...YEARLY, start: "one" },
      { ...YEARLY, start: "other" },
      { storedAtLeast: 2 },
      { pauseMs: 300 },
      { cancel: "without history" },
      { cancel: "one" },
      { cancel: "other" },
      { op: "read", events: [{}, { record: { ...occurrence(0), value: "due" } }] },
    ],
  },
  {
    name: "schedules: if clients choose the partitions, a schedule is in partition 0, where growth leaves it",
    topic: { partitions: 2, partitioning: "client" },
    steps: [
      {
        op: "append",
        record: {
          key: "schedule:report",
          value: "old",
          headers: Object.entries(occurrence(1).headers),
        },
        partition: 0,
      },
      { ...YEARLY, start: "scheduler" },
      { storedAtLeast: 2 },
      { cancel: "scheduler" },
      { op: "read", events: [{}, { record: { ...occurrence(0), partition: 0 } }] },
    ],
  },
  {
    name: "schedules: a new one is listed at once, needs only to read and append, and can be deleted",
    topic: { partitions: 2 },
    steps: [
      {
        createToken: { grants: [{ actions: ["read", "append"], topic: "$topic" }] },
        as: "app",
      },
      { op: "connect", client: "app", token: "$app.secret" },
      { ...YEARLY, client: "app", start: "scheduler" },
      listed({
        name: "report",
        cron: YEARLY.cron,
        timeZone: "Asia/Tokyo",
        lastRunMs: null,
        nextRunMs: timeMsOf(-1),
        isOverdue: false,
      }),
      ...staysAt(0),
      { cancel: "scheduler" },
      { op: "deleteSchedule", name: "report", ok: { isDeleted: true } },
      { op: "deleteSchedule", name: "report", ok: { isDeleted: false } },
      listed(),
    ],
  },
  {
    name: "schedules: a changed one starts from now, and an old process that restarts does not revert it",
    steps: [
      { given: [{ ...occurrence(0), value: "billed" }] },
      { ...YEARLY, start: "old" },
      listed({ lastRunMs: timeMsOf(0), lastJob: "0-0" }),
      { cancel: "old" },
      { ...TWICE, start: "new" },
      listed({ cron: TWICE.cron }),
      ...staysAt(1),
      { ...YEARLY, start: "restarted" },
      { op: "logs", ok: { entries: [{ text: { contains: "is superseded" } }] }, repeats: true },
      listed({ cron: TWICE.cron, nextRunMs: timeMsOf(-1) }),
    ],
  },
  {
    name: "schedules: a change is noticed although an older library has stored no definition",
    steps: [
      { given: [{ ...occurrence(0), value: "billed" }] },
      { ...YEARLY, timeZone: "UTC", start: "scheduler" },
      listed({ lastRunMs: timeMsOf(0), nextRunMs: timeMsOf(-1) + 9 * 3_600_000 }),
      ...staysAt(1),
    ],
  },
  {
    name: "schedules: one that cannot be stored still runs",
    steps: [
      { given: [{ ...occurrence(1), value: "old" }] },
      { ...YEARLY, cron: "0,".repeat(500) + YEARLY.cron, start: "scheduler" },
      { storedAtLeast: 2 },
      { op: "logs", ok: { entries: [{ text: { contains: "is not stored" } }] }, repeats: true },
    ],
  },
  {
    name: "schedules: a coalesced occurrence waits for the end of the previous one",
    group: {},
    steps: [
      { given: [{ ...occurrence(2), value: "stale" }] },
      { ...YEARLY, coalesce: true, start: "held" },
      listed({ lastRunMs: timeMsOf(2), isOverdue: false }),
      ...staysAt(1),
      { op: "cancelJob", job: "$list.schedules.0.lastJob", ok: { isInTime: true } },
      { ...YEARLY, coalesce: true, start: "restarted" },
      listed({ lastRunMs: timeMsOf(0), nextRunMs: timeMsOf(-1) }),
    ],
  },
  {
    name: "schedules: the definition and the last run survive retention and a restore",
    steps: [
      { given: [{ ...occurrence(1), value: "old" }] },
      { ...YEARLY, start: "scheduler" },
      listed({ lastRunMs: timeMsOf(0) }),
      { cancel: "scheduler" },
      { admin: "trimTopic", args: ["$topic", "end"] },
      { together: "backup" },
      { op: "deleteTopic" },
      { together: "restore" },
      { ...YEARLY, start: "restarted" },
      listed({ lastRunMs: timeMsOf(0), nextRunMs: timeMsOf(-1) }),
      ...staysAt(0),
    ],
  },
];
