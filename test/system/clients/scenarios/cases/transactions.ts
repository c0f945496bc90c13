import { type Fields, keyed, plain, type Scenario, type Step } from "../scenario.ts";

const GROUP = ["$topic", "workers"];
const UNTIMED = { lease: "1h", maxAttempts: 1 };

const stageIn = (topic: string, ...values: string[]) => ({
  stage: keyed(...values).map((record) => ({ topic, record })),
});
const stage = (...values: string[]) => stageIn("$output", ...values);
const read = (...keys: string[]) => ({ read: { topic: "$output", keys } });
const found = (...values: (string | null)[]) => ({
  records: values.map((value) => value && { value }),
});
const job = (value: string, attempt = 1) => ({ record: { value }, attempt });
const change = (value: string): Step => ({
  op: "append",
  topic: "$output",
  record: keyed(value)[0],
});
const groupHas = (until: object): Step => ({ admin: "getGroup", args: GROUP, until });
const FINISHED = groupHas({ lag: 0, inFlightRecords: 0, deadLetters: 0, isIncomplete: false });

const WITH_ID = { topic: "$output", record: { value: "once", id: "1" } };
const REMINDERS = {
  stage: [
    { topic: "$topic", record: { value: "late", id: "1", delayMs: 3_600_000 } },
    { topic: "$topic", record: { value: "soon", id: "2", delayMs: 50 } },
  ],
};

/** An aborted transaction may hold up readers for a moment. */
const outputs = (...values: string[]): Step => ({
  op: "read",
  topic: "$output",
  byKey: keyed(...values),
  repeats: true,
});

/** Checks the next call of a handler or function, and replies to it. */
const call = (name: string, event: object, reply: Fields = {}): Step[] => [
  { next: name, event },
  { reply: name, with: reply },
];

/** A worker gets the job `a1` before the record `x1` of the same transaction is readable. */
const afterFirstPart = (what: string, steps: readonly Step[]): Scenario => ({
  name: `transactions: after one part was delivered, ${what} finds the other`,
  hasLateOutcomes: true,
  output: {},
  group: UNTIMED,
  steps: [
    { op: "work", start: "worker" },
    { op: "transaction", start: "write" },
    ...call("write", {}, { stage: [...stageIn("$topic", "a1").stage, ...stage("x1").stage] }),
    { next: "worker", event: job("a1") },
    ...steps,
    { finish: "write" },
  ],
});

const TIMEOUT_MS = 3_000;
const BLOCKED = { reason: "TRANSACTION_PENDING", isRetryable: true, mayBeDone: false };
const READ_INPUT = { read: { topic: "$topic", keys: ["a"] } };

/** One run of four functions. An open transaction blocks the key of three, and that of `busy` has changed each time. */
const conflictingRuns = (...beforeReplies: Step[]): Step[] => [
  ...call("write", {}, READ_INPUT),
  ...call("fail", {}, READ_INPUT),
  ...call("busy", {}, read("x")),
  { next: "transact" },
  { next: "busy" },
  change("x1"),
  ...beforeReplies,
  ...call("write", {}, stageIn("$topic", "a1")),
  ...call("fail", {}, { fail: "declined" }),
  { reply: "transact", with: { records: keyed("a1") } },
  { reply: "busy", with: stage("x stale") },
];

export const TRANSACTIONS: readonly Scenario[] = [
  {
    name: "transactions: an append with the ID of an open record waits for its outcome",
    hasLateOutcomes: true,
    output: {},
    group: UNTIMED,
    steps: [
      { op: "work", start: "worker" },
      { op: "transaction", start: "write" },
      ...call("write", {}, { stage: [...stageIn("$topic", "a1").stage, WITH_ID] }),
      ...call("worker", job("a1")),
      { op: "append", ...WITH_ID, ok: { offset: 0, isDuplicate: true } },
      { finish: "write" },
    ],
  },
  afterFirstPart("a handler that fails", [
    { reply: "worker", with: read("x") },
    ...call("worker", found("x1"), { fail: "declined", isPermanent: true }),
    groupHas({ deadLetters: 1 }),
  ]),
  afterFirstPart("a handler that only reads", [
    { reply: "worker", with: read("x") },
    ...call("worker", found("x1")),
    FINISHED,
  ]),
  afterFirstPart("a function that only reads", [
    { op: "transaction", start: "snapshot" },
    ...call("snapshot", {}, read("x")),
    ...call("snapshot", found("x1")),
    { finish: "snapshot" },
  ]),
  afterFirstPart("a read outside a transaction", [
    { op: "latest", topic: "$output", keys: ["x"], start: "latest" },
    { op: "read", topic: "$output", key: "x", from: { last: 1 }, start: "last" },
    { op: "read", topic: "$output", values: ["x1"] },
    { finish: "latest", ok: found("x1") },
    { finish: "last", values: ["x1"] },
  ]),
  {
    name: "transactions: a failure after a single read is discarded if the key has changed",
    output: {},
    group: UNTIMED,
    steps: [
      { given: keyed("a1") },
      { op: "work", start: "worker" },
      ...call("worker", job("a1"), read("x")),
      { next: "worker", event: found(null) },
      change("x1"),
      { reply: "worker", with: { fail: "insufficient funds", isPermanent: true } },
      ...call("worker", job("a1"), read("x")),
      ...call("worker", found("x1")),
      FINISHED,
    ],
  },
  {
    name: "transactions: only a handler that succeeds appends, also behind plain acknowledgments of its key",
    output: {},
    group: { lease: "1h", retryDelay: 0 },
    connect: { middleware: ["a", "b"] },
    steps: [
      { given: keyed("a1", "a2", "a3", "a4") },
      { op: "work", start: "worker" },
      ...call("worker", job("a1")),
      ...call("worker", job("a2")),
      ...call("worker", job("a3"), stage("x1", "x2")),
      ...call("worker", job("a4"), { ...stage("x failed"), fail: "declined" }),
      ...call("worker", job("a4", 2), { ...stage("x postponed"), retryAfterMs: 0 }),
      ...call("worker", job("a4", 2), stage("x3")),
      FINISHED,
      { cancel: "worker" },
      outputs("x1", "x2", "x3"),
      { op: "read", topic: "$output", events: { each: { record: { headers: { via: "ab" } } } } },
      { op: "logs", ok: { entries: [{ text: { contains: "declined" } }] } },
    ],
  },
  {
    name: "transactions: a conflict uses no attempt, and a refusal fails the record with its reason",
    topic: { partitions: 2 },
    output: {},
    group: UNTIMED,
    steps: [
      { given: keyed("a1", "a2") },
      { op: "work", start: "worker" },
      ...call("worker", job("a1"), read("x")),
      { next: "worker", event: found(null) },
      change("x1"),
      { reply: "worker", with: stage("x stale") },
      ...call("worker", job("a1"), read("x")),
      { next: "worker", event: found("x1") },
      change("x2"),
      { reply: "worker", with: read("x") },
      ...call("worker", found("x2"), { fail: "the reads disagree" }),
      ...call("worker", job("a1"), read("x")),
      ...call("worker", found("x2"), stage("x3")),
      { next: "worker", event: job("a2") },
      { reply: "worker", with: { stage: [...stage("x4").stage, ...stageIn("absent", "y").stage] } },
      { admin: "listDeadLetters", args: GROUP, until: [{ reason: { contains: "absent" } }] },
      outputs("x1", "x2", "x3"),
    ],
  },
  {
    name: "transactions: a function reads across partitions, sees its outputs, and runs again after a conflict",
    output: { partitions: 3 },
    steps: [
      { op: "transaction", start: "write" },
      ...call("write", {}, read("a", "b", "c", "d")),
      { next: "write", event: found(null, null, null, null) },
      change("d1"),
      { reply: "write", with: stage("a stale", "b stale") },
      ...call("write", {}, { ...stage("a1", "b1", "a2"), ...read("a", "d") }),
      ...call(
        "write",
        { records: [{ value: "a2", offset: -1 }, { value: "d1" }] },
        {
          stage: [{ topic: "$topic", record: { value: "audit" }, partition: 0 }],
        },
      ),
      { finish: "write" },
      outputs("a1", "a2", "b1", "d1"),
      { stored: plain("audit") },

      { op: "transaction", start: "snapshot" },
      ...call("snapshot", {}, read("a", "b", "c", "d")),
      { next: "snapshot", event: found("a2", "b1", null, "d1") },
      change("c1"),
      { reply: "snapshot" },
      ...call(
        "snapshot",
        {},
        { stage: [{ topic: "$output", record: { value: "", id: "1".repeat(257) } }] },
      ),
      { finish: "snapshot", error: { kind: "argument", message: { contains: "256" } } },
    ],
  },
  {
    name: "transactions: delays and IDs take effect only with the commit",
    output: {},
    group: UNTIMED,
    steps: [
      { op: "work", start: "worker" },
      { op: "transaction", start: "write" },
      ...call("write", {}, { ...REMINDERS, ...read("x") }),
      { next: "write", event: found(null) },
      change("x1"),
      { reply: "write" },
      ...call("write", {}, REMINDERS),
      { finish: "write" },
      ...call("worker", job("soon"), REMINDERS),
      groupHas({ lag: 0, inFlightRecords: 0, delayedRecords: 1 }),
      { stored: plain("late", "soon") },
    ],
  },
  {
    name: "transactions: the timeout ends the retries behind an open transaction, and those under contention",
    output: {},
    connect: { timeoutMs: TIMEOUT_MS },
    isTimed: true,
    steps: [
      { leaveOpen: { key: "a" } },
      ...["write", "fail", "busy"].map((start) => ({ op: "transaction", start })),
      { op: "transact", keys: ["a"], start: "transact" },
      ...conflictingRuns(),
      ...conflictingRuns({ pauseMs: TIMEOUT_MS + 100 }),
      ...["write", "fail", "transact"].map((finish) => ({ finish, error: BLOCKED })),
      { finish: "busy", error: { reason: "KEY_CHANGED", isRetryable: true, mayBeDone: false } },
    ],
  },
  {
    name: "transactions: a worker needs work, read and produce, and a snapshot only read",
    output: { partitions: 3 },
    group: UNTIMED,
    steps: [
      {
        createToken: {
          grants: [
            { actions: ["work"], topic: "$topic", group: "workers" },
            { actions: ["read", "produce"], topic: "$output" },
          ],
        },
        as: "worker",
      },
      { createToken: { grants: [{ actions: ["read"], topic: "$output" }] }, as: "reader" },
      { op: "connect", client: "worker", token: "$worker.secret" },
      { op: "connect", client: "reader", token: "$reader.secret" },
      { given: keyed("a1") },
      { op: "work", client: "worker", start: "worker" },
      ...call("worker", job("a1"), read("d")),
      ...call("worker", found(null), stage("d1")),
      FINISHED,
      { op: "transaction", client: "reader", start: "snapshot" },
      ...call("snapshot", {}, read("a", "b", "c", "d")),
      ...call("snapshot", found(null, null, null, "d1")),
      { finish: "snapshot" },
    ],
  },
  {
    name: "transactions: a batch with a failed record is run again without it",
    output: {},
    group: { lease: "1h", retryDelay: "10m" },
    connect: { middleware: ["a"] },
    steps: [
      { given: keyed("a1", "a2", "b1", "a3") },
      { op: "work", batchSize: 4, start: "worker" },
      ...call("worker", { batch: { 3: job("a3") } }, { ...stage("x of all"), failAt: [1] }),
      ...call("worker", { batch: [job("a1"), job("b1")] }, stage("x1")),
      { op: "listRetrying", ok: { jobs: [{ value: "a2" }] }, repeats: true },
      groupHas({ lag: 2, inFlightRecords: 0 }),
      outputs("x1"),
    ],
  },
  {
    name: "transactions: a commit whose response is lost takes effect once, and close waits for it",
    connect: { direct: false },
    steps: [
      { op: "transaction", start: "once" },
      ...call("once", {}, { read: { topic: "$topic", keys: ["a"] } }),
      { next: "once" },
      { proxy: "drop-responses" },
      { reply: "once", with: stageIn("$topic", "a1") },
      { storedAtLeast: 1 },
      { op: "close", start: "close" },
      { pauseMs: 200 },
      { pending: "close" },
      { proxy: "pass" },
      { finish: "once" },
      { stored: plain("a1") },
    ],
  },
  {
    name: "transactions: a refusal after a lost response leaves the outcome unknown",
    connect: { direct: false },
    steps: [
      { op: "getTopic" },
      { op: "transaction", start: "once" },
      { proxy: "drop-responses" },
      ...call("once", {}, stageIn("$topic", "a1")),
      { storedAtLeast: 1 },
      { admin: "deleteTopic", args: ["$topic"] },
      { proxy: "pass" },
      {
        finish: "once",
        events: [{}],
        error: { mayBeDone: true, message: { contains: "unknown" } },
      },
    ],
  },
  {
    name: "transactions: a zombie appends nothing, and continues with its key",
    output: {},
    group: { lease: "3s", retryDelay: 0, maxAttempts: 100 },
    connect: { direct: false },
    steps: [
      { given: keyed("a1") },
      { op: "work", start: "zombie" },
      { next: "zombie" },
      { proxy: "refuse" },
      { reply: "zombie", with: stage("x of the zombie") },
      groupHas({ inFlightRecords: 0 }),
      { admin: "updateGroup", args: [...GROUP, { lease: "1h" }] },
      { op: "connect", client: "peer", language: "typescript", urls: "$advertised" },
      { op: "work", client: "peer", start: "rival" },
      ...call("rival", {}, stage("x1")),
      { cancel: "rival" },
      { proxy: "pass" },
      { given: keyed("a2") },
      ...call("zombie", job("a2"), stage("x2")),
      FINISHED,
      outputs("x1", "x2"),
    ],
  },
  {
    name: "transactions: a shutdown discards the outputs of its handler, and a growth does not",
    output: {},
    group: { ...UNTIMED, order: "none" },
    steps: [
      { given: keyed("a1") },
      { op: "work", shutdownMs: 1, start: "old" },
      ...call("old", job("a1"), { ...stage("x canceled"), awaitsCancel: true }),
      { cancel: "old" },
      { op: "work", start: "new" },
      { next: "new", event: job("a1") },
      { op: "addPartitions", total: 2 },
      { op: "addPartitions", topic: "$output", total: 2 },
      {
        reply: "new",
        with: {
          stage: [...stage("x1").stage, { topic: "$topic", record: { value: "b1" }, partition: 1 }],
        },
      },
      ...call("new", { record: { value: "b1", partition: 1 } }, stage("x2")),
      FINISHED,
      outputs("x1", "x2"),
    ],
  },
  {
    name: "transactions: a worker whose leader is killed before it responds appends once",
    output: {},
    group: UNTIMED,
    connect: { direct: false },
    steps: [
      { given: keyed("a1", "a2") },
      { op: "work", start: "worker" },
      { next: "worker", event: job("a1") },
      // The commit needs a new connection, as it does if its first attempt times out.
      { proxy: "pass" },
      { proxy: "drop-responses" },
      { reply: "worker", with: stage("x1") },
      groupHas({ lag: 1 }),
      { together: "kill" },
      { proxy: "pass" },
      ...call("worker", job("a2"), stage("x2")),
      FINISHED,
      outputs("x1", "x2"),
    ],
  },
];
