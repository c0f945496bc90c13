import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import { keyed, type NewRecord, numbered, type Scenario, type Step } from "../scenario.ts";

const ANN = { keyPrefix: "ann/" };
const ARGUMENT = { kind: "argument" };
const SPREAD = keyed(..."abcdef");

const ofAnn = (value: string): NewRecord => ({ key: "ann/1", value });

/** Gives each record its own millisecond, in whichever partition. */
const oneByOne = (records: readonly NewRecord[]): Step[] =>
  records.flatMap((record) => [{ op: "append", record }, { pauseMs: 2 }]);

function inLayout(partitions: number): Scenario[] {
  const topic = { partitions };
  const where = partitions === 1 ? "in a topic" : "in a partitioned topic";
  const quiet = partitionOfKey(Buffer.from("ann/1"), partitions);
  return [
    {
      name: `the cursor of a batch passes the records of other keys ${where}`,
      topic,
      steps: [
        { op: "readBatches", ...ANN, values: [], ok: { isCaughtUp: true }, as: "empty" },
        { given: [ofAnn("first")] },
        { given: numbered("other", 2_500, 7) },
        {
          op: "readBatches",
          ...ANN,
          from: { cursor: "$empty.cursor" },
          values: ["first"],
          as: "read",
        },
        { op: "readBatches", ...ANN, follow: true, start: "tail" },
        { receive: "tail", values: ["first"] },
        { next: "tail", event: { isCaughtUp: true }, as: "tail" },
        {
          op: "readBatches",
          counts: true,
          ok: { count: 2_501, isCaughtUp: true, sizes: { each: { matches: "^(1000|\\d{1,3})$" } } },
        },
        { admin: "trimTopic", args: ["$topic", 100, partitions === 1 ? {} : { partition: quiet }] },
        { given: [ofAnn("second")] },
        { receive: "tail", values: ["second"] },
        { cancel: "tail" },
        { op: "read", ...ANN, from: { cursor: "$read.cursor" }, values: ["second"] },
        { op: "read", ...ANN, from: { cursor: "$tail.cursor" }, values: ["second"] },
      ],
    },
    {
      name: `a read ends at a time or an offset ${where}`,
      topic,
      steps: [
        ...oneByOne(keyed("a0", "b0", "a1", "c0", "a2", "d0")),
        { op: "read", as: "all" },
        { op: "read", key: "a", as: "a" },
        {
          op: "read",
          until: { timeMs: "$all.events.3.record.timeMs" },
          byKey: keyed("a0", "b0", "a1"),
        },
        {
          op: "read",
          key: "a",
          until: { timeMs: "$a.events.2.record.timeMs" },
          values: ["a0", "a1"],
        },
        { op: "read", key: "a", until: { offset: "$a.events.1.record.offset" }, values: ["a0"] },
        { op: "read", key: "a", until: { offset: 1_000 }, values: ["a0", "a1", "a2"] },
        { op: "read", until: { timeMs: 1 }, reportsCaughtUp: true, events: [{ isCaughtUp: true }] },
        {
          op: "readBatches",
          until: { timeMs: "$all.events.4.record.timeMs" },
          ok: { count: 4, isCaughtUp: true },
          as: "part",
        },
        { op: "read", from: { cursor: "$part.cursor" }, byKey: keyed("a2", "d0") },
        {
          op: "read",
          until: { offset: 1 },
          ...(partitions === 1 ? { values: ["a0"] } : { error: { reason: "PARTITION_REQUIRED" } }),
        },
        { op: "read", until: { offset: 1 }, follow: true, error: ARGUMENT },
        { op: "read", until: { offset: -1 }, error: ARGUMENT },
      ],
    },
    {
      name: `keys are listed in their order, from any key on, ${where}`,
      topic: { partitions },
      steps: [
        { given: keyed("d1", "b1", "e1", "a1", "c1", "b2") },
        { op: "append", record: { key: "c", isDeletion: true } },
        { op: "listKeys", order: "key", values: ["a1", "b2", "d1", "e1"] },
        {
          op: "listKeys",
          order: "key",
          startAfter: "a",
          pageSize: 2,
          values: ["b2", "d1"],
          as: "page",
        },
        { given: keyed("e2", "f1") },
        { op: "listKeys", order: "key", pageToken: "$page.nextPageToken", values: ["e1"] },
        { op: "read", from: { cursor: "$page.cursor" }, byKey: keyed("e2", "f1") },
      ],
    },
    {
      name: `a page token continues a list in another client, as of its first page, ${where}`,
      topic: { partitions, partitioning: "client" },
      steps: [
        ...oneByOne(SPREAD),
        { op: "connect", client: "peer", language: "typescript" },
        { op: "listKeys", pageSize: 2, values: ["f", "e"], as: "first" },
        { given: keyed("a again", "e again", "g") },
        {
          op: "listKeys",
          client: "peer",
          pageSize: 1,
          pageToken: "$first.nextPageToken",
          values: ["d"],
          as: "second",
        },
        { op: "listKeys", pageToken: "$second.nextPageToken", values: ["c", "b", "a"] },
        { op: "addPartitions", total: 5 },
        {
          op: "listKeys",
          pageSize: 3,
          pageToken: "$second.nextPageToken",
          values: ["c", "b", "a"],
          ok: { nextPageToken: null },
          as: "last",
        },
        { op: "read", from: { cursor: "$last.cursor" }, byKey: keyed("a again", "e again", "g") },
        { op: "listKeys", pageToken: "$first.cursor", error: ARGUMENT },
        { op: "listKeys", pageToken: "z.c1-1", error: ARGUMENT },
        { op: "listKeys", pageToken: "1.c1-1", error: { reason: "TOPIC_REPLACED" } },
        { op: "listKeys", pageSize: 1_001, error: ARGUMENT },
      ],
    },
  ];
}

export const READ_MODELS: readonly Scenario[] = [
  ...[1, 3].flatMap(inLayout),
  {
    name: "latest takes the keys of any partitions",
    topic: { partitions: 4 },
    steps: [
      { given: SPREAD },
      {
        op: "latest",
        keys: [..."fedcba", "absent", "f"],
        ok: { records: [...SPREAD.toReversed(), null, { value: "f" }] },
      },
    ],
  },
  {
    name: "the client time is stored, shown and copied",
    steps: [
      { op: "append", record: { key: "k", value: "before 1970", clientTimeMs: -1_500 } },
      { op: "copy", key: "k" },
      { op: "append", record: { value: "without" } },
      { op: "append", record: { key: "gone", isDeletion: true, clientTimeMs: 7 } },
      {
        op: "read",
        events: [-1_500, -1_500, null, 7].map((clientTimeMs) => ({ record: { clientTimeMs } })),
      },
    ],
  },
  {
    // A held request also holds its connection. Python and Go have only one, so their own tests delay a single partition.
    name: "a read of a grown topic returns a key in order, although its first partition is slow",
    steps: [
      { given: keyed("k1", "k2") },
      { op: "addPartitions", total: 2 },
      { op: "append", record: { key: "k", value: "k3" }, partition: 1 },
      { request: "hold" },
      { op: "read", key: "k", start: "read" },
      { request: "await" },
      // In other topics, a read passes a partition after one second.
      { pauseMs: 1_500 },
      { request: "release" },
      { finish: "read", values: ["k1", "k2", "k3"] },
    ],
  },
];
