import type { TopicSettings } from "proglog/admin";
import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import type { NewRecord, Scenario, Step } from "../scenario.ts";

const ANN = { keyPrefix: "ann/" };
const BY_CLIENT: TopicSettings = { partitions: 3, partitioning: "client" };

const LAYOUTS: readonly (readonly [string, TopicSettings])[] = [
  ["a topic", {}],
  ["a topic that is partitioned by key", { partitions: 3 }],
  ["a topic that is partitioned by client", BY_CLIENT],
];

const named = (...keys: string[]): NewRecord[] => keys.map((key) => ({ key, value: key }));
const tombstone = (key: string): NewRecord => ({ key, isDeletion: true });

/** Counts from the partition of the key's hash. */
const partitionOf = (key: string, step: number) =>
  ((partitionOfKey(Buffer.from(key), 3) ?? 0) + step) % 3;

/** Appends a record of the key to a partition that its hash does not select. */
const elsewhere = (key: string): Step => ({
  op: "append",
  record: { key, value: "old" },
  partition: partitionOf(key, 1),
});

export const DELETIONS: readonly Scenario[] = [
  ...LAYOUTS.map(
    ([what, topic]): Scenario => ({
      name: `a key and a prefix are deleted in ${what}`,
      topic,
      steps: [
        { given: named("ann", "ann/a", "ann/a", "ann/ab", "ann/b", "ann/c", "anna/a") },
        { op: "deleteKeys", key: "ann/a", ok: { count: 1, keepsHistory: false } },
        { op: "deleteKeys", ...ANN, ok: { count: 3 } },
        { op: "deleteKeys", ...ANN, ok: { count: 0 } },
        { op: "listKeys", byKey: named("ann", "anna/a") },
        { op: "read", ...ANN, values: ["", "", "", ""] },
      ],
    }),
  ),
  {
    name: "the keys of several pages are deleted in a topic that has grown, and erased at once",
    steps: [
      { given: named(...Array.from({ length: 1_100 }, (_, at) => `ann/${at}`), "ben/a") },
      { op: "addPartitions", total: 3 },
      { op: "append", record: { key: "ann/0", value: "later" }, partition: 2 },
      { op: "deleteKeys", ...ANN, erase: true, ok: { count: 1_101 } },
      { op: "read", counts: true, ok: { count: 1_102 } },
      { op: "listKeys", values: ["ben/a"] },
    ],
  },
  {
    name: "a deletion cancels the unfinished jobs of its keys, and counts them",
    topic: { partitions: 3 },
    group: { skipTombstones: true },
    steps: [
      { given: named("ann/a", "ann/a", "ann/b", "ben/a") },
      { op: "deleteKeys", ...ANN, ok: { count: 2, canceledJobs: 3 } },
      { op: "work", start: "worker" },
      { next: "worker", event: { record: { value: "ben/a" } } },
      { reply: "worker" },
      { admin: "getGroup", args: ["$topic", "workers"], until: { lag: 0 } },
    ],
  },
  {
    name: "a deletion says that the topic keeps histories, and cannot erase them",
    topic: { eraseDeletedKeys: false },
    steps: [
      { given: named("ann/a") },
      { op: "deleteKeys", ...ANN, ok: { count: 1, keepsHistory: true } },
      { op: "deleteKeys", ...ANN, erase: true, error: { reason: "ERASURE_OFF" } },
    ],
  },
  {
    name: "a deletion without a key or a prefix fails without a request",
    topic: false,
    connect: { timeoutMs: 3_600_000, waitForServer: true },
    steps: [
      { proxy: "refuse" },
      ...[{}, { key: "" }, { keyPrefix: "" }, { isFilterMissing: true }, { key: "a", ...ANN }].map(
        (fields) => ({ op: "deleteKeys", ...fields, error: { kind: "argument" } }),
      ),
    ],
  },
  {
    name: "a read with a filter that is missing or empty fails instead of returning all keys",
    steps: [
      { given: named("ann/a", "ben/a") },
      ...["read", "readPage", "listKeys"].flatMap((op) =>
        [
          { isFilterMissing: true },
          { keyPrefix: "" },
          ...(op === "listKeys" ? [] : [{ key: "" }]),
        ].map((fields) => ({ op, ...fields, error: { kind: "argument" } })),
      ),
    ],
  },
  {
    name: "an appended tombstone reaches the partitions that have its key, and no others",
    topic: BY_CLIENT,
    steps: [
      ...["a", "b", "c"].map(elsewhere),
      { op: "append", record: tombstone("a"), ok: { partition: partitionOf("a", 0) } },
      { op: "read", key: "a", values: ["", ""] },
      { op: "appendAll", records: [tombstone("b"), { key: "b", value: "new" }], ok: { count: 2 } },
      { op: "read", key: "b", partition: partitionOf("b", 1), values: [""] },
      { op: "read", key: "b", partition: partitionOf("b", 0), values: ["", "new"] },
      { op: "read", key: "b", partition: partitionOf("b", 2), values: [] },
      { op: "append", record: tombstone("c"), partition: partitionOf("c", 0) },
      { op: "listKeys", keyPrefix: "c", values: ["old"] },
    ],
  },
  {
    name: "an appended tombstone reaches its key after a growth that the client has not seen",
    steps: [
      { op: "appendAll", records: named("a", "b", "c", "d") },
      { admin: "addPartitions", args: ["$topic", 3, { partitioning: "client" }] },
      { op: "appendEach", records: ["a", "b", "c", "d"].map(tombstone) },
      { op: "listKeys", values: [] },
    ],
  },
  {
    name: "the tombstone of a caller that cannot read reaches the partitions that have its key",
    topic: BY_CLIENT,
    steps: [
      elsewhere("a"),
      {
        createToken: { grants: [{ actions: ["produce", "delete"], topic: "$topic" }] },
        as: "writer",
      },
      { op: "connect", client: "writer", token: "$writer.secret" },
      { op: "append", client: "writer", record: tombstone("a") },
      { op: "read", key: "a", values: ["", ""] },
    ],
  },
  {
    name: "the tail of a list fails when one of its keys is trimmed, and not before",
    steps: [
      { given: named("ben/a", "ann/a", "ann/b") },
      { op: "listKeys", ...ANN, values: ["ann/b", "ann/a"], as: "list" },
      { op: "read", ...ANN, from: { cursor: "$list.cursor" }, follow: true, start: "tail" },
      { admin: "trimTopic", args: ["$topic", 1] },
      { given: named("ann/c") },
      { receive: "tail", values: ["ann/c"] },
      { admin: "trimTopic", args: ["$topic", 2] },
      { finish: "tail", error: { reason: "DELETIONS_MISSED" } },
      {
        op: "read",
        ...ANN,
        from: { cursor: "$list.cursor" },
        error: { reason: "DELETIONS_MISSED" },
      },
    ],
  },
];
