import { plain, type Scenario } from "../scenario.ts";

const ARGUMENT = { kind: "argument" };
const NO_TOPIC = {
  kind: "log",
  code: "not_found",
  reason: "TOPIC_NOT_FOUND",
  metadata: { topic: "$topic" },
  isRetryable: false,
  mayBeDone: false,
};

export const ADMINISTRATION: readonly Scenario[] = [
  {
    name: "a topic is created, configured and deleted",
    topic: false,
    steps: [
      { op: "append", record: { value: "a" }, error: NO_TOPIC },
      { op: "read", error: NO_TOPIC },
      {
        op: "createTopic",
        ifExists: "fail",
        settings: { partitions: 2, retentionAgeMs: 3_600_000, maxRecordBytes: 4_096 },
      },
      {
        op: "createTopic",
        ifExists: "fail",
        settings: {},
        error: { code: "already_exists", reason: "TOPIC_EXISTS" },
      },
      { op: "createTopic", ifExists: "keep", settings: { maxRecordBytes: 2_048 } },
      { op: "updateTopic", settings: { retentionAgeMs: 7_200_000 } },
      {
        op: "getTopic",
        ok: { partitions: 2, retentionAgeMs: 7_200_000, maxRecordBytes: 4_096, compaction: false },
        repeats: true,
      },
      { op: "append", record: { value: "a" } },
      { op: "deleteTopic" },
      { op: "getTopic", error: NO_TOPIC, repeats: true },
    ],
  },
  {
    name: "a deletion whose last upload fails succeeds, and is logged",
    topic: false,
    connect: { via: "unarchived", token: null },
    steps: [
      { op: "createTopic", ifExists: "fail", settings: {} },
      { op: "append", record: { value: "a" } },
      { op: "deleteTopic" },
      {
        op: "logs",
        ok: { entries: [{ level: "warning", text: { contains: "may lack the last changes" } }] },
      },
    ],
  },
  {
    name: "a group is created, configured and deleted",
    steps: [
      { given: plain("a", "b", "c") },
      {
        op: "createGroup",
        ifExists: "fail",
        from: { offset: 1 },
        settings: { leaseMs: 60_000, maxAttempts: 3 },
      },
      { op: "createGroup", ifExists: "fail", settings: {}, error: { reason: "GROUP_EXISTS" } },
      { op: "createGroup", ifExists: "keep", from: "end", settings: { maxAttempts: 9 } },
      { op: "updateGroup", settings: { retryDelayMs: 2_500 } },
      {
        op: "getGroup",
        ok: { leaseMs: 60_000, maxAttempts: 3, retryDelayMs: 2_500, lag: 2, deadLetters: 0 },
      },
      {
        op: "updateGroup",
        settings: { leaseMs: 1 },
        error: { code: "invalid_argument", reason: "SETTING_INVALID" },
      },
      { op: "deleteGroup" },
      { op: "getGroup", error: { reason: "GROUP_NOT_FOUND" } },
    ],
  },
  {
    name: "invalid arguments fail without a request",
    topic: false,
    connect: { timeoutMs: 3_600_000, waitForServer: true },
    steps: [
      { proxy: "refuse" },
      { op: "connect", client: "bad", urls: [], error: ARGUMENT },
      { op: "connect", client: "bad", urls: ["ftp://127.0.0.1:1"], error: ARGUMENT },
      { op: "connect", client: "bad", timeoutMs: -1, error: ARGUMENT },
      { op: "append", topic: "", record: { value: "a" }, error: ARGUMENT },
      { op: "append", record: { value: "a" }, ifNextOffset: -1, error: ARGUMENT },
      { op: "append", record: { value: "a" }, partition: -1, error: ARGUMENT },
      { op: "append", record: { value: "a", delayMs: -1 }, error: ARGUMENT },
      {
        op: "append",
        record: { value: "a", delayMs: 1_000, notBeforeMs: "$inOneHourMs" },
        error: ARGUMENT,
      },
      { op: "append", record: { value: "a", id: "x".repeat(257) }, error: ARGUMENT },
      { op: "append", record: { isDeletion: true }, error: ARGUMENT },
      { op: "read", from: { cursor: "no cursor" }, error: ARGUMENT },
      { op: "transact", keys: [], error: ARGUMENT },
      { op: "work", concurrency: -1, error: ARGUMENT },
      { op: "work", group: "", error: ARGUMENT },
    ],
  },
];
