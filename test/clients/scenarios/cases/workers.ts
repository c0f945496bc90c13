import { numbered, plain, type Scenario } from "../scenario.ts";

const JOBS = numbered("job", 200, 9);
const PAIR = [
  { key: "a", value: "a1" },
  { key: "a", value: "a2" },
];

export const WORKERS: readonly Scenario[] = [
  {
    name: "a handler that blocks for longer than the lease keeps its record",
    group: { lease: "3s" },
    steps: [
      { given: plain("slow") },
      { op: "work", start: "slow" },
      { next: "slow" },
      { op: "connect", client: "peer", language: "typescript" },
      { op: "work", client: "peer", start: "rival" },
      { serve: ["rival"] },
      { reply: "slow", with: { blockMs: 5_000 } },
      { handled: plain("slow") },
    ],
  },
  {
    name: "a worker creates its group, and handles keys concurrently and each in order",
    steps: [
      { given: JOBS },
      { op: "work", error: { code: "not_found", reason: "GROUP_NOT_FOUND" } },
      { op: "work", concurrency: 4, from: "start", start: "worker" },
      { next: "worker", event: { attempt: 1 } },
      { next: "worker" },
      { serve: ["worker"] },
      { handled: JOBS },
      { cancel: "worker" },
    ],
  },
  {
    name: "a worker handles each record once when responses are lost",
    group: {},
    connect: { direct: false },
    steps: [
      { given: PAIR },
      { op: "work", start: "worker" },
      { next: "worker", event: { record: { value: "a1" } } },
      { proxy: "drop-responses" },
      { serve: ["worker"] },
      {
        admin: "getGroup",
        args: ["$topic", "workers"],
        until: { oldestOpenOffset: { oneOf: [1, 2] } },
      },
      { proxy: "pass" },
      { handled: PAIR },
    ],
  },
  {
    name: "a failing record is retried, then dead-lettered, and blocks only its key",
    group: { maxAttempts: 2, retryDelay: 100 },
    steps: [
      { given: PAIR },
      { op: "work", start: "worker" },
      { next: "worker", event: { record: { value: "a1" }, attempt: 1 } },
      { reply: "worker", with: { fail: "card declined" } },
      { next: "worker", event: { record: { value: "a1" }, attempt: 2 } },
      { reply: "worker", with: { fail: "card declined" } },
      {
        admin: "listDeadLetters",
        args: ["$topic", "workers"],
        until: [{ offset: 0, attempts: 2, reason: { contains: "card declined" } }],
      },
      { op: "getGroup", ok: { deadLetters: 1 } },
      { given: [{ key: "b", value: "b1" }] },
      { next: "worker", event: { record: { value: "b1" } } },
      { reply: "worker" },
      { admin: "skipDeadLetters", args: ["$topic", "workers", "all"] },
      { next: "worker", event: { record: { value: "a2" }, attempt: 1 } },
    ],
  },
  {
    name: "retry-after uses no attempt, and later records of the key wait",
    group: { maxAttempts: 1 },
    steps: [
      { given: PAIR },
      { op: "work", start: "worker" },
      { next: "worker", event: { record: { value: "a1" } } },
      { reply: "worker", with: { retryAfterMs: 200 } },
      { next: "worker", event: { record: { value: "a1" }, attempt: 1 } },
      { reply: "worker", with: { retryAfterMs: 3_600_000 } },
      { admin: "getGroup", args: ["$topic", "workers"], until: { inFlightRecords: 0 } },
      { given: [{ key: "b", value: "b1" }] },
      { next: "worker", event: { record: { value: "b1" } } },
    ],
  },
  {
    name: "a worker that stops finishes its record and releases the others",
    group: { lease: "1h" },
    steps: [
      { given: numbered("job", 20, 1) },
      { op: "work", start: "first" },
      { next: "first" },
      { reply: "first" },
      { next: "first", event: { record: { value: "job1" } } },
      { cancel: "first", waits: false },
      { reply: "first", with: { blockMs: 300 } },
      { cancel: "first" },
      {
        admin: "getGroup",
        args: ["$topic", "workers"],
        until: { inFlightRecords: 0, oldestOpenOffset: 2 },
      },
      { op: "work", start: "second" },
      { next: "second", event: { record: { value: "job2" }, attempt: 1 } },
      { serve: ["second"] },
      { handled: numbered("job", 20, 1) },
      { op: "close" },
      { finish: "second" },
    ],
  },
  {
    name: "a worker gets a delayed record when it is due, and a reader at once",
    group: {},
    steps: [
      { op: "append", record: { value: "in an hour", notBeforeMs: "$inOneHourMs" } },
      {
        op: "appendAll",
        records: [
          { value: "in a day", delayMs: 86_400_000 },
          { value: "soon", delayMs: 300 },
        ],
      },
      {
        op: "read",
        limit: 1,
        events: [{ record: { value: "in an hour", notBeforeMs: "$inOneHourMs" } }],
      },
      { op: "work", start: "worker" },
      { next: "worker", event: { record: { value: "soon", originalOffset: 2 } } },
      { reply: "worker" },
      { handled: plain("soon") },
    ],
  },
];
