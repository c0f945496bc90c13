import { LANGUAGES, type Scenario, type Step } from "../scenario.ts";

const statusOf = (job: string, ok: object): Step => ({ op: "jobStatus", job, ok, repeats: true });
const FIRST = { identity: "0-0" };
const LATER = { value: "later", delayMs: 7_200_000 };

export const JOB_HANDLES: readonly Scenario[] = [
  {
    name: "job handles: a delayed job has one identity, and its handler can tell the last attempt",
    group: { retryDelay: "10m", maxAttempts: 2 },
    steps: [
      { op: "append", record: { ...LATER, key: "k", id: "once" }, ok: FIRST },
      { op: "append", record: { ...LATER, key: "k", id: "once" }, ok: FIRST },
      { op: "listDelayed", ok: { jobs: [FIRST] } },
      { op: "rescheduleJob", job: FIRST.identity },
      { op: "work", start: "worker" },
      { next: "worker", event: { ...FIRST, record: { offset: { not: 0 } }, isLastAttempt: false } },
      { reply: "worker", with: { fail: "declined" } },
      { op: "listRetrying", ok: { jobs: [FIRST] }, repeats: true },
      { op: "append", record: { key: "k", value: "behind" }, as: "b" },
      statusOf("$b.identity", { blockedBy: FIRST.identity }),
      { op: "rescheduleJob", job: FIRST.identity },
      { next: "worker", event: { ...FIRST, isLastAttempt: true } },
      { reply: "worker", with: { fail: "declined" } },
      statusOf(FIRST.identity, { state: "dead-letter" }),
      {
        op: "logs",
        ok: { entries: Array(2).fill({ text: { matches: "job\\W+0-0" } }) },
        repeats: true,
      },
    ],
  },
  {
    name: "job handles: the producer and the handler get the same ID, with a time",
    group: {},
    steps: [
      { op: "work", start: "worker" },
      ...[{ delayMs: 200 }, { notBeforeMs: 1_000 }, {}].flatMap((options): Step[] => [
        {
          op: "append",
          record: { value: "a", ...options },
          ok: { job: { matches: "^0-\\d+-\\d+$" } },
          as: "a",
        },
        { next: "worker", event: { job: "$a.job" } },
        { reply: "worker" },
        statusOf("$a.job", { state: "done" }),
      ]),
      { cancel: "worker" },
    ],
  },
  {
    name: "job handles: the result of an append identifies its job in every state",
    group: { lease: "1h", retryDelay: "10m", maxAttempts: 2 },
    steps: [
      { op: "append", record: { ...LATER, key: "k" }, as: "a" },
      statusOf("$a.job", { state: "delayed", isEnded: false }),
      { op: "waitForJob", job: "$a.job", start: "waiter" },
      {
        op: "rescheduleJob",
        job: "$a.job",
        notBeforeMs: "$inOneHourMs",
        ok: { dueMs: "$inOneHourMs" },
      },
      { op: "rescheduleJob", job: "$a.job" },
      statusOf("$a.job", { state: "queued" }),
      { op: "work", start: "worker" },
      { next: "worker" },
      statusOf("$a.job", { state: "running" }),
      { op: "cancelJob", job: "$a.job", ok: { isInTime: false } },
      { op: "rescheduleJob", job: "$a.job", error: { reason: "JOB_NOT_WAITING" } },
      { reply: "worker", with: { fail: "declined" } },
      statusOf("$a.job", { state: "retrying", attempts: 1, reason: { contains: "declined" } }),
      { op: "append", record: { key: "k", value: "behind" }, as: "b" },
      { op: "jobStatus", job: "$b.job", ok: { state: "blocked" }, repeats: true, as: "blocked" },
      { pending: "waiter" },
      { op: "rescheduleJob", job: "$blocked.blockedBy" },
      { next: "worker", event: { record: { value: "later" } } },
      { reply: "worker", with: { fail: "declined", isPermanent: true } },
      { finish: "waiter", ok: { state: "dead-letter", isEnded: true } },
      { op: "cancelJob", job: "$a.job", ok: { isInTime: true } },
      { serve: ["worker"] },
      { op: "waitForJob", job: "$b.job", ok: { state: "done" } },
      statusOf("$a.job", { state: "canceled" }),
    ],
  },
  {
    name: "job handles: every language accepts the IDs of the others",
    isMixed: true,
    topic: { partitions: 2 },
    group: {},
    steps: [
      ...LANGUAGES.map((language): Step => ({ op: "connect", client: language, language })),
      ...LANGUAGES.flatMap((producer, at): Step[] => [
        { op: "append", client: producer, record: LATER, partition: at % 2, as: "a" },
        { op: "cancelJob", job: "$a.job", ok: { isInTime: true } },
        ...LANGUAGES.map(
          (client): Step => ({ op: "jobStatus", client, job: "$a.job", ok: { state: "canceled" } }),
        ),
      ]),
    ],
  },
  {
    name: "job handles: a duplicate identifies the first job, and no ID a job of a recreated topic",
    group: {},
    steps: [
      ...["17", "0-x", "0-1-2-3", "-1-0", "0-99999999999999999"].map(
        (job): Step => ({ op: "jobStatus", job, error: { kind: "argument" } }),
      ),
      { op: "append", record: { ...LATER, id: "once" }, as: "first" },
      { op: "append", record: { ...LATER, id: "once" }, ok: { isDuplicate: true }, as: "again" },
      { op: "createQueue", group: "other" },
      { op: "cancelJob", job: "$again.job", error: { reason: "JOB_SHARED" } },
      { op: "cancelJob", job: "$again.job", allGroups: true, ok: { isInTime: true } },
      statusOf("$first.job", { state: "canceled" }),
      { op: "deleteTopic" },
      { op: "createQueue" },
      { given: ["stranger"] },
      { op: "cancelJob", job: "$first.job", error: { reason: "TOPIC_REPLACED" } },
    ],
  },
  {
    name: "job handles: a wait ends when its client is closed",
    group: {},
    steps: [
      { op: "append", record: LATER, as: "a" },
      { op: "waitForJob", job: "$a.job", start: "waiter" },
      { pauseMs: 200 },
      { op: "close" },
      { finish: "waiter", error: { kind: "log" } },
    ],
  },
  {
    name: "job handles: a paused queue delivers nothing until it is resumed",
    topic: { partitions: 2 },
    group: {},
    steps: [
      { op: "pause" },
      { op: "work", start: "worker" },
      { op: "append", record: { value: "held" }, partition: 1, as: "a" },
      { pauseMs: 300 },
      { op: "jobStatus", job: "$a.job", ok: { state: "queued" } },
      { op: "resume" },
      { next: "worker", event: { record: { value: "held" } } },
    ],
  },
];
