import { keyed, numbered, plain, type Scenario, type Step } from "../scenario.ts";

export const GROUP = ["$topic", "workers"];

export const job = (value: string, attempt: number) => ({ record: { value }, attempt });
export const groupHas = (until: object): Step => ({ admin: "getGroup", args: GROUP, until });
export const deadLetters = (...until: object[]): Step => ({
  admin: "listDeadLetters",
  args: GROUP,
  until,
});

export const JOBS: readonly Scenario[] = [
  {
    name: "jobs: createQueue creates what is missing, with retries for a day, and changes nothing else",
    topic: false,
    steps: [
      { op: "createQueue", partitions: 2, start: "rival" },
      { op: "createQueue", partitions: 2 },
      { finish: "rival" },
      { op: "getTopic", ok: { partitions: 2 } },
      groupHas({ settings: { maxAttempts: 154, retryDelay: 1_000, maxOpenRecords: 10_000 } }),
      { given: plain("old") },
      { op: "createQueue", group: "brief", retryForMs: 15_000 },
      { op: "logs", ok: { entries: [] } },
      { op: "createQueue", group: "brief" },
      { op: "logs", ok: { entries: [{ level: "warning", text: { contains: "--retry-for" } }] } },
      { op: "getGroup", group: "brief", ok: { maxAttempts: 5, lag: 1 } },
      {
        createToken: { grants: [{ actions: ["produce", "consume"], topic: "$topic" }] },
        as: "app",
      },
      { op: "connect", client: "app", token: "$app.secret" },
      { op: "createQueue", client: "app" },
    ],
  },
  {
    name: "jobs: failures are logged, and a dead letter has its root cause and its worker",
    group: { maxAttempts: 2, retryDelay: 0 },
    steps: [
      { given: plain("confidential") },
      { op: "work", start: "worker" },
      { next: "worker" },
      { reply: "worker", with: { fail: "card declined" } },
      { next: "worker" },
      { reply: "worker", with: { fail: "too long ".repeat(200), cause: "connection refused" } },
      deadLetters({
        reason: { contains: "connection refused" },
        member: { matches: "^[\\w-]{1,32}\\.\\d+\\.[0-9a-f]{16}(-\\d+)?$" },
      }),
      { cancel: "worker" },
      {
        op: "logs",
        ok: {
          entries: [{ level: "warning", text: { contains: "card declined" } }, { level: "error" }],
        },
      },
      { op: "logs", ok: { entries: { each: { text: { not: { contains: "confidential" } } } } } },
    ],
  },
  {
    name: "jobs: a permanent error and a value that is not JSON are dead letters at once",
    group: { retryDelay: "10m" },
    steps: [
      { given: plain("seven") },
      { op: "appendTyped", data: { id: 7 } },
      { op: "work", isTyped: true, start: "worker" },
      { next: "worker", event: { data: { id: 7 } } },
      { reply: "worker", with: { fail: "no such customer", isPermanent: true } },
      deadLetters({ offset: 0 }, { reason: { contains: "no such customer" } }),
    ],
  },
  {
    name: "jobs: a handler that exceeds its time limit is canceled, and its record fails",
    group: { lease: "1h", maxAttempts: 1 },
    steps: [
      { given: plain("slow", "next") },
      { op: "work", handlerTimeoutMs: 1, start: "worker" },
      { next: "worker" },
      { reply: "worker", with: { awaitsCancel: true } },
      { next: "worker", event: job("next", 1) },
      { reply: "worker", with: { awaitsCancel: true } },
      deadLetters(...Array(2).fill({ reason: { contains: "time limit" } })),
    ],
  },
  {
    name: "jobs: a shutdown with a deadline releases its records, and uses no attempt",
    group: { lease: "1h", maxAttempts: 1 },
    steps: [
      { given: plain("slow") },
      { op: "work", shutdownMs: 100, start: "old" },
      { next: "old" },
      { reply: "old", with: { awaitsCancel: true } },
      { cancel: "old" },
      { op: "work", start: "new" },
      { next: "new", event: job("slow", 1) },
    ],
  },
  {
    name: "jobs: each handler starts from the context of its worker",
    group: {},
    steps: [
      { given: numbered("job", 8, 1) },
      { op: "work", context: "of the worker", start: "worker" },
      { serve: ["worker"] },
      { handled: numbered("job", 8, 1) },
      { seen: "worker", events: { each: { context: "of the worker" } } },
    ],
  },
  {
    name: "jobs: middleware surrounds all appends and handlers, with the first one outermost",
    group: {},
    connect: { middleware: ["a", "b"] },
    steps: [
      { op: "append", record: { value: "one" } },
      { op: "appendAll", records: plain("two") },
      { op: "transact", keys: ["k"], start: "transact" },
      { next: "transact" },
      { reply: "transact", with: { records: keyed("k1") } },
      { finish: "transact" },
      { op: "read", events: Array(3).fill({ record: { headers: { via: "ab" } } }) },
      { op: "work", start: "single" },
      { next: "single", event: { via: "ab" } },
      { op: "work", group: "other", from: "start", batchSize: 3, start: "batch" },
      { next: "batch", event: { via: "ab" } },
    ],
  },
  {
    name: "jobs: a batch fails in all or in single records, and each key keeps its order",
    // The server delivers a last attempt on its own.
    group: { lease: "1h", maxAttempts: 2, retryDelay: 0 },
    steps: [
      { given: keyed("x1", "y1") },
      { op: "work", batchSize: 3, start: "worker" },
      { next: "worker", event: { batch: [job("x1", 1), job("y1", 1)] } },
      { reply: "worker", with: { failAt: [0, 1] } },
      { next: "worker", event: { batch: [{ attempt: 2 }] } },
      { reply: "worker" },
      { next: "worker", event: { batch: [{ attempt: 2 }] } },
      { given: keyed("a1", "b1", "a2", "a3") },
      { reply: "worker" },
      { next: "worker", event: { batch: [job("a1", 1), job("b1", 1), job("a2", 1)] } },
      { reply: "worker", with: { failAt: [0] } },
      { next: "worker", event: { batch: [job("a1", 2)] } },
      { reply: "worker" },
      { next: "worker", event: { batch: { 0: job("a2", 1) } } },
      { serve: ["worker"] },
      groupHas({ lag: 0, inFlightRecords: 0, deadLetters: 0 }),
    ],
  },
  {
    name: "jobs: in a group without order, all records of a failed batch await their retry",
    group: { lease: "1h", retryDelay: "10m", order: "none" },
    steps: [
      { given: keyed("a1", "a2") },
      { op: "work", batchSize: 2, start: "worker" },
      { next: "worker", event: { batch: [job("a1", 1), job("a2", 1)] } },
      { reply: "worker", with: { failAt: [0, 1] } },
      {
        op: "listRetrying",
        ok: { jobs: [{ value: "a1" }, { value: "a2" }] },
        repeats: true,
      },
    ],
  },
  {
    name: "jobs: a worker at its rate limit holds no records, and uses no attempts",
    group: { lease: "1h", maxAttempts: 1 },
    steps: [
      { given: numbered("job", 6, 6) },
      { op: "work", concurrency: 3, rateLimit: { records: 1, periodMs: 3_600_000 }, start: "slow" },
      { next: "slow" },
      { serve: ["slow"] },
      { pauseMs: 300 },
      { op: "work", rateLimit: { records: 2, periodMs: 50 }, start: "fast" },
      { serve: ["fast"] },
      { handled: numbered("job", 6, 6) },
      { seen: "slow", events: { atMost: 1 } },
      { cancel: "slow" },
    ],
  },
  ...[1, 2].map(
    (partitions): Scenario => ({
      name: `jobs: a worker at its rate limit stays listed, with ${partitions} partitions`,
      topic: { partitions },
      group: {},
      steps: [
        { given: numbered("job", 6, 6) },
        { op: "work", rateLimit: { records: 1, periodMs: 3_600_000 }, start: "slow" },
        { next: "slow" },
        { reply: "slow" },
        // The server forgets a worker 10 seconds after its last call.
        { pauseMs: 11_000 },
        {
          admin: "getGroup",
          args: ["$topic", "workers"],
          until: { members: [{ inFlightRecords: 0 }] },
        },
        { cancel: "slow" },
      ],
    }),
  ),
  {
    name: "jobs: a delayed record is listed and canceled",
    topic: { partitions: 2 },
    steps: [
      { op: "append", record: { value: "later", notBeforeMs: "$inOneHourMs" }, partition: 1 },
      {
        op: "listDelayed",
        ok: { jobs: [{ offset: 0, partition: 1, value: "later", dueMs: "$inOneHourMs" }] },
      },
      { op: "cancelDelayed", offset: 0, partition: 1, ok: { isInTime: true } },
      { op: "listDelayed", ok: { jobs: [] } },
      { op: "cancelDelayed", offset: 0, partition: 1, ok: { isInTime: false } },
    ],
  },
  {
    name: "jobs: a record that awaits a retry is listed, run at once and canceled",
    group: { lease: "1h", retryDelay: "10m" },
    steps: [
      { given: keyed("a1") },
      { op: "work", start: "worker" },
      ...["rescheduleJob", "cancelJob"].flatMap((op): Step[] => [
        { next: "worker", event: { record: { value: "a1" } } },
        { reply: "worker", with: { fail: `before ${op}` } },
        {
          op: "listRetrying",
          ok: { jobs: [{ offset: 0, value: "a1", reason: { contains: op } }] },
          repeats: true,
        },
        { op, job: "0-0", ok: op === "cancelJob" ? { isInTime: true } : { isEnded: false } },
      ]),
      { given: keyed("a2") },
      { next: "worker", event: job("a2", 1) },
    ],
  },
];
