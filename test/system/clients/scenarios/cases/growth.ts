import { numbered, type Scenario, type Step } from "../scenario.ts";

/** Each record has its own key, because a growth does not keep the order of a key. */
const keyed = (prefix: string, count: number) =>
  numbered(prefix, count).map(({ value = "" }) => ({ key: value, value }));

/** Its key belongs to partition 1 of 2, and to partition 3 of 4. */
const MOVED = { key: "k14", value: "moved", id: "once" };

const REFUSED = { error: { reason: "WRONG_PARTITION" } };

const BEFORE = keyed("before", 2);
const BETWEEN = keyed("between", 12);
const LAST = { key: "last", value: "last" };
const ADDED = [...BETWEEN, LAST];

export const GROWTH: readonly Scenario[] = [1, 2].map((partitions) => ({
  name: `readers, cursors, appenders and workers continue when a topic grows from ${partitions} to 5 partitions`,
  topic: { partitions, partitioning: "client" },
  // A lost settlement would keep the group from finishing.
  group: { lease: "1h", order: "none" },
  steps: [
    { op: "appendAll", records: BEFORE, partition: 0 },
    { op: "read", as: "saved", byKey: BEFORE },
    { op: "read", follow: true, start: "tail" },
    { receive: "tail", byKey: BEFORE },
    { op: "read", follow: true, partition: 0, start: "first" },
    { receive: "first", byKey: BEFORE },
    // A growth is no shutdown, so it must not interrupt the running handler.
    { op: "work", concurrency: 3, shutdownMs: 1, start: "worker" },
    { next: "worker" },

    { op: "addPartitions", total: 4 },
    { op: "appendAll", records: BETWEEN.slice(0, 1), partition: 3 },
    { op: "appendAll", records: BETWEEN.slice(1, 2), partition: 0 },
    { receive: "first", byKey: BETWEEN.slice(1, 2) },
    { op: "addPartitions", total: 5 },
    { op: "appendAll", records: BETWEEN.slice(2) },
    { op: "append", record: LAST, partition: 4, ok: { partition: 4 } },
    { op: "addPartitions", total: 5 },
    { op: "addPartitions", total: 4, error: { reason: "SETTING_INVALID" } },

    { receive: "tail", byKey: ADDED },
    { op: "read", from: { cursor: "$saved.events.1.record.cursor" }, byKey: ADDED },
    { op: "latest", keys: ["before0", "last"], ok: { records: [BEFORE[0], LAST] } },
    { serve: ["worker"] },
    { handled: [...BEFORE, ...ADDED] },
  ],
}));

export const GROWN_DUPLICATES: readonly Scenario[] = [
  {
    name: "a duplicate has the partition of its original after a growth",
    topic: { partitions: 2, partitioning: "client" },
    steps: [
      { op: "append", record: MOVED, ok: { partition: 1, offset: 0 } },
      { op: "addPartitions", total: 4 },
      { op: "connect", client: "later" },
      {
        op: "append",
        client: "later",
        record: MOVED,
        ok: { partition: 1, offset: 0, isDuplicate: true },
      },
      // A writer that names its partitions may use an ID once in each.
      {
        op: "append",
        client: "later",
        record: MOVED,
        partition: 3,
        ok: { partition: 3, offset: 0, isDuplicate: false },
      },
    ],
  },
  {
    name: "a transaction that only reads is refused in a partition that a growth has left without its key",
    topic: { partitions: 2, partitioning: "client" },
    steps: [
      { op: "append", record: MOVED },
      { op: "addPartitions", total: 4 },
      ...[{ keys: [MOVED.key] }, { key: MOVED.key }].flatMap((read, at): Step[] => [
        { op: "transaction", start: `t${at}` },
        { next: `t${at}` },
        { reply: `t${at}`, with: { read: { topic: "$topic", partition: 3, ...read } } },
        { finish: `t${at}`, ...REFUSED },
      ]),
    ],
  },
];
