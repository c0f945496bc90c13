import {
  BATCH_RECORDS_MAX,
  type NewRecord,
  numbered,
  plain,
  type Scenario,
  type Step,
  valuesOf,
  warmUp,
} from "../scenario.ts";

const MANY = numbered("r", 300, 7);
const BULK = numbered("bulk", 3_000);
const OVER_LIMIT = numbered("r", BATCH_RECORDS_MAX + 500);
const WITH_IDS: NewRecord[] = numbered("r", 400, 400).map((record) => ({
  ...record,
  id: record.value,
}));
/** Together, they exceed the smallest limit of a request. */
const LONG_KEYS = numbered("l", 400).map(({ value = "" }) => ({
  value,
  key: `long/${value}`.padEnd(1_000, "."),
}));
const HALF_MIB = 2 ** 19;
const UNREACHED = { kind: "log", mayBeDone: false };
const REPLACE_TOPIC_OF_HELD_REQUEST: readonly Step[] = [
  { request: "await" },
  { admin: "deleteTopic", args: ["$topic"] },
  { admin: "createTopic", args: ["$topic"] },
];

export const APPENDS: readonly Scenario[] = [
  {
    name: "a record keeps its key, value and headers",
    topic: { stampWriter: true },
    steps: [
      {
        op: "append",
        record: {
          key: "ключ",
          value: "größe ✓",
          headers: [
            ["from", "shop"],
            ["empty", ""],
          ],
        },
        ok: { offset: 0, isDuplicate: false },
      },
      { op: "append", record: { value: "" }, ok: { offset: 1 } },
      {
        op: "read",
        events: [
          {
            record: {
              offset: 0,
              key: "ключ",
              value: "größe ✓",
              headers: { from: "shop", empty: "" },
              id: null,
              notBeforeMs: null,
            },
          },
          {
            record: {
              offset: 1,
              key: "",
              value: "",
              isDeletion: false,
              writer: { contains: "admin" },
            },
          },
        ],
      },
    ],
  },
  {
    name: "appends that are not awaited keep their order, and a closed client refuses more",
    steps: [
      {
        op: "appendEach",
        records: MANY,
        ok: { results: MANY.map((_, offset) => ({ ok: { offset } })) },
      },
      { stored: MANY },
      { op: "close" },
      { op: "append", record: { value: "too late" }, error: { mayBeDone: false } },
    ],
  },
  {
    name: "appends are stored once when their responses are lost",
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { proxy: "drop-responses" },
      { op: "appendEach", records: MANY, start: "each" },
      { storedAtLeast: 2 },
      { proxy: "pass" },
      {
        finish: "each",
        ok: { results: MANY.map((_, at) => ({ ok: { offset: at + 1, isDuplicate: false } })) },
      },
      { proxy: "drop-responses" },
      { op: "appendAll", records: BULK, start: "bulk" },
      { storedAtLeast: MANY.length + 2 },
      { proxy: "pass" },
      { finish: "bulk", ok: { count: BULK.length } },
      { stored: [...plain("first"), ...MANY, ...BULK] },
    ],
  },
  {
    name: "an append that times out without a response may be done, and the next one is not taken for its retry",
    connect: { direct: false, timeoutMs: 3_000 },
    steps: [
      warmUp("first"),
      { proxy: "drop-responses" },
      {
        op: "append",
        record: { value: "unknown" },
        error: { kind: "log", mayBeDone: true, isRetryable: true },
      },
      { proxy: "pass" },
      warmUp("next"),
      { stored: plain("first", "unknown", "next") },
    ],
  },
  {
    name: "an append that reaches no server is not done, and a bulk append takes only what it can hold",
    isTimed: true,
    connect: { timeoutMs: 1_500 },
    steps: [
      { proxy: "refuse" },
      { op: "append", record: { value: "unsent" }, error: { ...UNREACHED, isRetryable: true } },
      {
        op: "appendAll",
        records: Array(1_000).fill({ value: "large", size: HALF_MIB }),
        reportsTaken: true,
        error: { ...UNREACHED, appendedCount: 0 },
        events: { atMost: 200 },
      },
      { proxy: "pass" },
      warmUp("first"),
      { stored: plain("first") },
    ],
  },
  {
    name: "a refused record fails alone, and stops a bulk append",
    topic: { maxRecordBytes: 2_048 },
    steps: [
      {
        op: "appendEach",
        records: [{ value: "a" }, { value: "large", size: 4_096 }, { value: "b" }],
        ok: {
          results: [
            { ok: { offset: 0 } },
            {
              error: {
                code: "invalid_argument",
                reason: "RECORD_TOO_LARGE",
                mayBeDone: false,
                isRetryable: false,
              },
            },
            { ok: { offset: 1 } },
          ],
        },
      },
      {
        op: "appendAll",
        records: [{ value: "large", size: 4_096 }, { value: "c" }],
        error: { reason: "RECORD_TOO_LARGE", appendedCount: 0 },
      },
      { op: "append", record: { value: "d" } },
      { stored: plain("a", "b", "d") },
    ],
  },
  {
    name: "a batch that is too large for the server is split",
    connect: { direct: false },
    steps: [
      warmUp("first"),
      // The records that arrive while this one is in flight form one batch.
      { request: "hold", containing: "in flight" },
      { op: "append", record: { value: "in flight" }, start: "held" },
      { request: "await" },
      { op: "appendEach", records: OVER_LIMIT, start: "each" },
      { pauseMs: 1_000 },
      { request: "release" },
      { finish: "each", ok: { results: OVER_LIMIT.map((_, at) => ({ ok: { offset: at + 2 } })) } },
    ],
  },
  {
    name: "bulk calls adapt to the low limits of a server",
    topic: false,
    connect: { via: "limited", token: null },
    steps: [
      { op: "createTopic", ifExists: "fail", settings: {} },
      { op: "appendAll", records: WITH_IDS, ok: { count: 400 } },
      { op: "appendAll", records: WITH_IDS, ok: { count: 0, duplicateCount: 400 } },
      { op: "appendAll", records: LONG_KEYS, ok: { count: 400 } },
      { op: "read", values: valuesOf([...WITH_IDS, ...LONG_KEYS]) },
      {
        op: "latest",
        keys: LONG_KEYS.map(({ key }) => key),
        ok: { records: LONG_KEYS.map(({ value }) => ({ value })) },
      },
      { op: "deleteKeys", keyPrefix: "long/", ok: { count: 400 } },
      {
        op: "appendAll",
        records: [...numbered("r", 30), { value: "large", size: 9_000 }],
        error: { reason: "BATCH_TOO_LARGE", appendedCount: 30, mayBeDone: false },
      },
      { op: "addPartitions", total: 2 },
      // The keys are in partition 0, so about half of these tombstones are copied.
      {
        op: "appendAll",
        records: WITH_IDS.slice(0, 200).map(({ key }) => ({ key, isDeletion: true })),
      },
      { op: "listKeys", partition: 0, counts: true, ok: { count: 200 } },
      { op: "deleteKeys", keyPrefix: "k" },
      { op: "listKeys", values: [] },
    ],
  },
  {
    name: "a conditional append fails on a conflict, but not on its own lost response",
    connect: { direct: false },
    steps: [
      { op: "append", record: { value: "a" }, ifNextOffset: 0, ok: { offset: 0 } },
      {
        op: "append",
        record: { value: "late" },
        ifNextOffset: 0,
        error: { code: "failed_precondition", reason: "OFFSET_MISMATCH", mayBeDone: false },
      },
      { proxy: "drop-responses" },
      { op: "append", record: { value: "b" }, ifNextOffset: 1, start: "lost" },
      { storedAtLeast: 2 },
      { proxy: "pass" },
      { finish: "lost", ok: { offset: 1 } },
      { stored: plain("a", "b") },
    ],
  },
  {
    name: "transact notices a change of its last key",
    steps: [
      { op: "transact", keys: ["anna", "ben"], start: "one" },
      { next: "one" },
      { given: [{ key: "ben", value: "5" }] },
      { reply: "one", with: { records: [{ key: "anna", value: "stale" }] } },
      { next: "one", event: { records: [null, { value: "5" }] } },
      { reply: "one", with: { records: [] } },
      { finish: "one", ok: { count: 0 } },
    ],
  },
  {
    name: "transact decides again after a conflict, and only then",
    steps: [
      { given: [{ key: "anna", value: "100" }] },
      { op: "transact", keys: ["anna", "ben"], start: "one" },
      { op: "transact", keys: ["anna"], start: "other" },
      { next: "one", event: { records: [{ value: "100" }, null] } },
      { next: "other", event: { records: [{ value: "100" }] } },
      { given: [{ key: "carl", value: "5" }] },
      {
        reply: "one",
        with: {
          records: [
            { key: "anna", value: "70" },
            { key: "ben", value: "30" },
          ],
        },
      },
      { finish: "one", ok: { count: 2 } },
      { reply: "other", with: { records: [{ key: "anna", value: "101" }] } },
      { next: "other", event: { records: [{ value: "70" }] } },
      { reply: "other", with: { records: [{ key: "anna", value: "71" }] } },
      { finish: "other", ok: { count: 1 } },
      {
        op: "latest",
        keys: ["ben", "dora", "anna"],
        ok: { records: [{ value: "30" }, null, { value: "71", offset: 4 }] },
      },
    ],
  },
  {
    name: "transact appends once when its response is lost, and nothing if its function declines",
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { op: "transact", keys: ["count"], start: "lost" },
      { next: "lost" },
      { proxy: "drop-responses" },
      { reply: "lost", with: { records: [{ key: "count", value: "1" }] } },
      { storedAtLeast: 2 },
      { proxy: "pass" },
      { finish: "lost", ok: { count: 1 } },
      { op: "transact", keys: ["count"], start: "failing" },
      { next: "failing" },
      { reply: "failing", with: { fail: "no funds" } },
      { finish: "failing", error: { kind: "other", message: { contains: "no funds" } } },
      { op: "transact", keys: ["count"], start: "empty" },
      { next: "empty" },
      { reply: "empty", with: { records: [] } },
      { finish: "empty", ok: { count: 0 } },
      { stored: plain("first", "1") },
    ],
  },
  {
    name: "a repeated ID is not appended",
    steps: [
      { op: "append", record: { value: "a", id: "one" } },
      {
        op: "appendEach",
        records: [{ value: "b", id: "two" }, { value: "again", id: "one" }, { value: "c" }],
        ok: {
          results: [
            { ok: { offset: 1, isDuplicate: false } },
            { ok: { offset: 0, isDuplicate: true } },
            { ok: { offset: 2, isDuplicate: false } },
          ],
        },
      },
      {
        op: "appendAll",
        records: [
          { value: "again", id: "two" },
          { value: "d", id: "three" },
        ],
        ok: { count: 1, duplicateCount: 1 },
      },
      { op: "read", events: ["one", "two", null, "three"].map((id) => ({ record: { id } })) },
    ],
  },
  {
    name: "the copy of a record that was read has an ID only if the program sets one",
    steps: [
      { op: "append", record: { key: "a", value: "a", id: "one" } },
      { op: "append", record: { key: "b", value: "b", id: "two" } },
      { op: "copy", key: "a", keepsId: true },
      { op: "copy", key: "b", keepsId: true, isStaged: true },
      { op: "copy", key: "a" },
      { op: "copy", key: "b", isStaged: true },
      {
        op: "read",
        events: [
          { record: { key: "a", value: "a", id: "one" } },
          { record: { key: "b", value: "b", id: "two" } },
          { record: { key: "a", value: "a", id: null } },
          { record: { key: "b", value: "b", id: null } },
        ],
      },
    ],
  },
  {
    name: "a tombstone is appended and read",
    topic: { compaction: true, compactionMinLag: "1h" },
    steps: [
      {
        op: "appendAll",
        records: [
          { key: "a", value: "1" },
          { key: "a", isDeletion: true },
        ],
      },
      {
        op: "read",
        events: [
          { record: { isDeletion: false } },
          { record: { key: "a", value: "", isDeletion: true } },
        ],
      },
    ],
  },
  {
    name: "appends continue in a topic that was created again, and then restored",
    steps: [
      ...[0, 1, 2].map((offset) => ({ op: "append", record: { value: "same" }, ok: { offset } })),
      { together: "backup" },
      { admin: "deleteTopic", args: ["$topic"] },
      { admin: "createTopic", args: ["$topic"] },
      { op: "append", record: { value: "between" }, ok: { offset: 0 } },
      { admin: "deleteTopic", args: ["$topic"] },
      { together: "restore" },
      { op: "append", record: { value: "same" }, ok: { offset: 3 } },
      { stored: plain("same", "same", "same", "same") },
    ],
  },
  {
    name: "a producer is reopened as often as the topic forgets it",
    isTimed: true,
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { request: "hold", containing: "persistent" },
      { op: "append", record: { value: "persistent" }, start: "append" },
      ...REPLACE_TOPIC_OF_HELD_REQUEST,
      { request: "hold", containing: "persistent" },
      { request: "release" },
      ...REPLACE_TOPIC_OF_HELD_REQUEST,
      { request: "release" },
      { finish: "append", ok: { offset: 0 } },
      { stored: plain("persistent") },
    ],
  },
  {
    name: "an append whose outcome is unknown is not repeated in a topic that was created again",
    isTimed: true,
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { proxy: "drop-responses" },
      { op: "append", record: { value: "unknown" }, start: "lost" },
      { storedAtLeast: 2 },
      { proxy: "refuse" },
      { admin: "deleteTopic", args: ["$topic"] },
      { admin: "createTopic", args: ["$topic"] },
      { proxy: "pass" },
      { finish: "lost", error: { kind: "log", mayBeDone: true } },
      { op: "append", record: { value: "next" }, ok: { offset: 0 } },
    ],
  },
  {
    name: "transact does not append to a topic that was created again after it has read",
    steps: [
      { given: [{ key: "anna", value: "100" }] },
      { op: "transact", keys: ["anna"], start: "update" },
      { next: "update" },
      { admin: "deleteTopic", args: ["$topic"] },
      { admin: "createTopic", args: ["$topic"] },
      { given: plain("new") },
      { reply: "update", with: { records: [{ key: "anna", value: "70" }] } },
      { finish: "update", error: { reason: "TOPIC_REPLACED", mayBeDone: false } },
      { stored: plain("new") },
    ],
  },
  {
    name: "appends that are not awaited fill only a bounded buffer",
    topic: false,
    steps: [
      { proxy: "refuse" },
      {
        op: "appendEach",
        records: Array(200).fill({ value: "large", size: HALF_MIB }),
        reportsTaken: true,
        start: "each",
      },
      // The buffer holds 64 MiB. When it is full, a library may wait or refuse.
      ...Array(100).fill({ next: "each" }),
      { pauseMs: 1_000 },
      { seen: "each", events: { atMost: 150 } },
      { proxy: "pass" },
      { finish: "each", ok: { results: { each: { error: UNREACHED } } } },
    ],
  },
  {
    name: "close waits for a pending append",
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { proxy: "drop-responses" },
      { op: "append", record: { value: "pending" }, start: "pending" },
      { storedAtLeast: 2 },
      { op: "close", start: "close" },
      { pauseMs: 300 },
      { pending: "close" },
      { proxy: "pass" },
      { finish: "pending", ok: { offset: 1 } },
      { finish: "close" },
    ],
  },
  {
    name: "an invalid record stops a bulk append",
    steps: [
      {
        op: "appendAll",
        records: [{ value: "a" }, { isDeletion: true }, { value: "b" }],
        error: { kind: "argument" },
      },
      { op: "append", record: { value: "next" } },
      {
        op: "read",
        events: {
          oneOf: [["next"], ["a", "next"]].map((values) =>
            values.map((value) => ({ record: { value } })),
          ),
        },
      },
    ],
  },
];
