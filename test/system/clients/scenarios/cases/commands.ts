import { type Fields, keyed, plain, type Scenario, type Step } from "../scenario.ts";

const TOPIC = { topic: "$topic" };

const stage = (...values: string[]) => ({
  stage: keyed(...values).map((record) => ({ ...TOPIC, record })),
});
/** Each record has its value as its ID. */
const stageOnce = (...values: string[]) => ({
  stage: values.map((value) => ({ ...TOPIC, record: { key: value[0], value, id: value } })),
});
const history = (key: string, fields = {}) => ({ read: { ...TOPIC, key, ...fields } });
const latest = (key: string, fields = {}) => ({ read: { ...TOPIC, keys: [key], ...fields } });
const expect = (key: string, lastOffset: number | null) => ({
  expect: { ...TOPIC, key, lastOffset },
});
const found = (...values: string[]) => ({ records: values.map((value) => ({ value })) });
const at = (...offsets: number[]) => ({
  staged: offsets.map((offset) => ({ offset, isDuplicate: false })),
});

/** An aborted transaction may hold up readers for a moment. */
const has = (...values: string[]): Step => ({ op: "read", byKey: keyed(...values), repeats: true });

const call = (name: string, event: object, reply: Fields = {}): Step[] => [
  { next: name, event },
  { reply: name, with: reply },
];

/** A transaction whose function runs once, and reads nothing. */
const commit = (name: string, reply: Fields, outcome: object, request = {}): Step[] => [
  { op: "transaction", start: name, ...request },
  ...call(name, {}, reply),
  { finish: name, ...outcome },
];

const WINDOW = { conflictWindowRecords: 1_024 };
const TRAFFIC: Step = { given: keyed(...Array.from({ length: 1_025 }, (_, n) => `z${n}`)) };

const MISMATCH = { error: { reason: "OFFSET_MISMATCH", mayBeDone: false } };
const REPEATED = { error: { reason: "DUPLICATE_RECORD", mayBeDone: false } };

/** A transaction that cannot read the history of `a` from an offset. */
const lacksHistory = (from: number): Step[] =>
  commit(`from ${from}`, history("a", { from }), { error: { reason: "OFFSET_OUT_OF_RANGE" } });

/** A transaction that reads the history of `a` from an offset. */
const hasHistory = (from: number, ...values: string[]): Step[] => [
  { op: "transaction", start: "load" },
  ...call("load", {}, history("a", { from })),
  ...call("load", found(...values)),
  { finish: "load" },
];

/** In a topic with four partitions, the hash of the key `c` does not select partition 0. */
const GROW: Step = { op: "addPartitions", total: 4 };

export const COMMANDS: readonly Scenario[] = [
  {
    name: "commands: the commit depends on the history that was read, from the start or from an offset",
    topic: { partitions: 3 },
    steps: [
      { given: keyed("a1", "a2") },
      { op: "transaction", start: "pay" },
      ...call("pay", {}, history("a")),
      { next: "pay", event: found("a1", "a2") },
      { given: keyed("a3") },
      { reply: "pay", with: stage("a stale") },
      ...call("pay", {}, history("a", { from: 3 })),
      { next: "pay", event: found() },
      { given: keyed("a4") },
      { reply: "pay", with: stage("a stale") },
      ...call("pay", {}, { ...stage("a5"), ...history("a", { from: 2 }) }),
      ...call("pay", found("a3", "a4", "a5"), stage("a6")),
      { finish: "pay", ok: at(4, 5) },
      has("a1", "a2", "a3", "a4", "a5", "a6"),
    ],
  },
  {
    name: "commands: a history that a trim has shortened is refused",
    steps: [
      { given: keyed("a1", "a2", "a3") },
      { admin: "trimTopic", args: ["$topic", 2] },
      ...lacksHistory(0),
      ...hasHistory(2, "a3"),
      { admin: "trimTopic", args: ["$topic", 3] },
      GROW,
      ...lacksHistory(0),
    ],
  },
  {
    name: "commands: a history that compaction has shortened is refused",
    topic: { ...WINDOW, compaction: true, compactionMaxLag: 1_000 },
    steps: [
      { given: keyed("a1", "a2", "a3") },
      TRAFFIC,
      { op: "read", key: "a", values: ["a3"], repeats: true },
      // The second compaction shows that the first one has finished.
      { given: keyed("b1", "b2") },
      TRAFFIC,
      { op: "read", key: "b", values: ["b2"], repeats: true },
      { given: keyed("a4") },
      ...lacksHistory(0),
      ...lacksHistory(1),
      ...hasHistory(2_055, "a4"),
    ],
  },
  {
    name: "commands: an expected offset holds while its key is unchanged, and a deleted key has none",
    topic: WINDOW,
    steps: [
      ...commit("create", { ...expect("a", null), ...stage("a1", "a2") }, { ok: at(0, 1) }),
      TRAFFIC,
      ...commit("again", { ...expect("a", null), ...stage("a stale") }, MISMATCH),
      ...commit("stale", { ...expect("a", 0), ...stage("a stale") }, MISMATCH),
      ...commit("foreign", { ...expect("a", 2), ...stage("a stale") }, MISMATCH),
      ...commit("absent", { ...expect("b", 1), ...stage("b stale") }, MISMATCH),
      ...commit("next", { ...expect("a", 1), ...stage("a3") }, { ok: at(1_027) }),
      { op: "append", record: { key: "a", isDeletion: true } },
      ...commit("anew", { ...expect("a", null), ...stage("a4") }, { ok: at(1_029) }),
    ],
  },
  {
    name: "commands: a repeated command is a duplicate, although its first run has changed the expected key",
    topic: { partitions: 3 },
    steps: (
      [
        [null, "a1"],
        [0, "a2"],
      ] as const
    ).flatMap(([version, value], offset) => {
      const command = { ...expect("a", version), ...stageOnce(value) };
      return [
        ...commit("first", command, { ok: at(offset) }),
        ...commit("repeat", command, { ok: { staged: [{ offset, isDuplicate: true }] } }),
        ...commit("other", { ...command, ...stageOnce(`${value} other`) }, MISMATCH),
      ];
    }),
  },
  {
    name: "commands: records of other keys do not make the function run again, and do not hide a change",
    topic: WINDOW,
    steps: [
      { op: "transaction", start: "slow" },
      ...call("slow", {}, history("a")),
      { next: "slow", event: found() },
      { given: keyed("a1") },
      TRAFFIC,
      { reply: "slow", with: stage("a stale") },
      ...call("slow", {}, history("a")),
      ...call("slow", found("a1"), latest("b")),
      { next: "slow" },
      TRAFFIC,
      { reply: "slow", with: stage("a2") },
      { finish: "slow", ok: at(2_051) },
    ],
  },
  {
    name: "commands: a repeated command is stored whole or not at all",
    steps: [
      ...commit("first", stageOnce("a1", "a2"), { ok: at(0, 1) }),
      ...commit("same", stageOnce("a2", "a1"), {
        ok: { staged: [1, 0].map((offset) => ({ offset, isDuplicate: true })) },
      }),
      ...commit("longer", stageOnce("a1", "a2", "a3"), REPEATED),
      ...commit("mixed", { stage: [...stageOnce("a1").stage, ...stage("b1").stage] }, REPEATED),
      ...commit("twice", stageOnce("c1", "c1"), {
        error: { reason: "FIELD_INVALID", message: { contains: "its own ID" } },
      }),
      has("a1", "a2"),
      ...commit(
        "rest",
        { ...stageOnce("a2", "a3"), skipsDuplicates: true },
        { ok: { staged: [{ offset: 1, isDuplicate: true }, { isDuplicate: false }] } },
      ),
      has("a1", "a2", "a3"),
    ],
  },
  {
    name: "commands: a commit reports positions in all topics, which can be compared with a cursor",
    topic: { partitions: 2, partitioning: "client" },
    output: {},
    steps: [
      ...commit(
        "spread",
        {
          stage: [
            { ...TOPIC, record: { value: "1" }, partition: 1 },
            { topic: "$output", record: { value: "2" } },
            { ...TOPIC, record: { value: "3" }, partition: 0 },
            { ...TOPIC, record: { value: "4" }, partition: 1 },
          ],
        },
        {
          ok: {
            staged: [
              { partition: 1, offset: 0, isCovered: true },
              { offset: 0 },
              { partition: 0, offset: 0, isCovered: false },
              { partition: 1, offset: 1, isCovered: false },
            ],
          },
        },
        { cursor: "c-1-7" },
      ),
    ],
  },
  {
    name: "commands: a cursor from before a topic grew covers no record of a new partition",
    topic: { partitions: 2, partitioning: "client" },
    steps: [
      ...commit(
        "grown",
        {
          stage: [
            { ...TOPIC, record: { value: "1" }, partition: 0 },
            { ...TOPIC, record: { value: "2" }, partition: 1 },
          ],
        },
        { ok: { staged: [{ isCovered: true }, { isCovered: false }] } },
        { cursor: "c5_0-7" },
      ),
    ],
  },
  {
    name: "commands: a cursor that is before a split covers what all later partitions have passed",
    topic: { partitions: 2, partitioning: "client" },
    steps: commit(
      "split",
      { stage: ["1", "2"].map((value) => ({ ...TOPIC, record: { value }, partition: 0 })) },
      { ok: { staged: [{ isCovered: true }, { isCovered: false }] } },
      { cursor: "c05-1-7" },
    ),
  },
  {
    name: "commands: after a lost response, only the positions of keys that were read are known",
    connect: { direct: false },
    steps: [
      { op: "transaction", start: "once" },
      ...call("once", {}, history("a")),
      { next: "once" },
      { proxy: "drop-responses" },
      { reply: "once", with: stage("a1", "b1", "a2") },
      { storedAtLeast: 3 },
      { given: keyed("a3") },
      { proxy: "pass" },
      { finish: "once", ok: at(0, -1, 2) },
      { stored: plain("a1", "b1", "a2", "a3") },
    ],
  },
  {
    name: "commands: in a grown topic, a key is written where it was read, and is protected in all partitions",
    steps: [
      { given: keyed("c1") },
      GROW,
      { op: "transaction", start: "named" },
      ...call("named", {}, latest("c", { partition: 0 })),
      ...call("named", found("c1"), stage("c2")),
      { finish: "named", ok: { staged: [{ partition: 0, offset: 1 }] } },

      { op: "transaction", start: "stray" },
      ...call("stray", {}, latest("c", { partition: 0 })),
      ...call("stray", found("c2"), {
        stage: [{ ...TOPIC, record: keyed("c stray")[0], partition: 1 }],
      }),
      { finish: "stray", error: { reason: "WRONG_PARTITION" } },

      { op: "transaction", start: "found" },
      ...call("found", {}, history("c")),
      ...call("found", found("c1", "c2"), { ...expect("c", 1), ...stage("c3") }),
      { finish: "found", ok: { staged: [{ partition: 0, offset: 2 }] } },

      { op: "transaction", start: "split" },
      ...call("split", {}, history("c")),
      { next: "split" },
      { op: "append", record: keyed("c4")[0], partition: 3 },
      { reply: "split", with: stage("c stale") },
      ...call("split", {}, history("c")),
      { finish: "split", error: { reason: "KEYS_SPAN_PARTITIONS" } },
    ],
  },
];
