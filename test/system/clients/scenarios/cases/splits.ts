import { partitionOfKey } from "../../../../../src/base/partitions.ts";
import { numbered, type Scenario, type Step } from "../scenario.ts";

const KEY_COUNT = 16;
const BEFORE = numbered("before", 16, KEY_COUNT);
const BETWEEN = numbered("between", 16, KEY_COUNT);
const AFTER = numbered("after", 16, KEY_COUNT);
const ALL = [...BEFORE, ...BETWEEN, ...AFTER];

const partitionOf = (key: string, count: number) => partitionOfKey(Buffer.from(key), count);

/** It belongs to partition 1 of 2, and to partition 3 of 4. */
const MOVING = "k14";
const ofMoving = (records: typeof ALL) => records.filter(({ key }) => key === MOVING);
const moving = (value: string) => ({ key: MOVING, value });

/** A split is refused until the previous one has finished. */
const split = (total: number): Step => ({
  op: "addPartitions",
  total,
  splits: true,
  repeats: true,
});

/** The runner's own connection does not pass the proxy. */
const splitAside = (total: number): Step => ({ admin: "addPartitions", args: ["$topic", total] });

/** The cursor of a read that has not reached the split in all partitions. */
const BEFORE_SPLIT = { matches: "^c-*0[0-9a-z]" };

const READERS: Scenario = {
  name: "splits: tails, saved cursors and pages continue without a gap or a repeat",
  steps: [
    { op: "appendAll", records: BEFORE },
    { op: "read", limit: 5, as: "first" },
    { op: "readPage", limit: 6, as: "page" },
    { op: "read", follow: true, start: "tail" },
    { op: "read", follow: true, key: MOVING, start: "key" },
    { receive: "tail", byKey: BEFORE },
    { receive: "key", byKey: ofMoving(BEFORE) },

    split(2),
    { op: "appendAll", records: BETWEEN },
    { receive: "tail", byKey: BETWEEN },
    { op: "read", as: "second", byKey: [...BEFORE, ...BETWEEN] },
    { op: "read", limit: 1, events: [{ record: { cursor: BEFORE_SPLIT } }] },
    {
      op: "read",
      from: { cursor: "$second.events.0.record.cursor" },
      events: [
        { record: { cursor: BEFORE_SPLIT } },
        ...Array(29).fill({ record: {} }),
        { record: { cursor: { not: BEFORE_SPLIT } } },
      ],
    },
    { op: "read", key: MOVING, limit: 1, as: "ofKey" },
    { op: "readBatches", partition: 0, as: "ofParent" },
    split(4),
    { op: "appendAll", records: AFTER },

    { receive: "tail", byKey: AFTER },
    { receive: "key", byKey: ofMoving([...BETWEEN, ...AFTER]) },
    { op: "append", record: moving("last") },
    { next: "tail", event: { record: { value: "last", partition: 3 } } },
    { next: "key", event: { record: { value: "last", partition: 3 } } },
    ...[
      { cursor: "$first.events.4.record.cursor", rest: ALL.slice(5) },
      { cursor: "$second.events.31.record.cursor", rest: AFTER },
    ].flatMap(({ cursor, rest }): Step[] => [
      { op: "read", from: { cursor }, byKey: [...rest, moving("last")] },
      { op: "read", from: { cursor }, key: MOVING, byKey: [...ofMoving(rest), moving("last")] },
    ]),
    {
      op: "read",
      from: { cursor: "$ofKey.events.0.record.cursor" },
      key: MOVING,
      byKey: [...ofMoving(ALL).slice(1), moving("last")],
    },
    { op: "readPage", before: "$page.older", events: Array(10).fill({ record: {} }) },
    // It has the first ID of the topic, but would skip records of the children.
    { op: "read", from: { cursor: "$ofParent.cursor" }, error: { kind: "log" } },
  ],
};

const appends = (partitions: number): Scenario => ({
  name: `splits: appends of an unknown outcome are stored once and in order, from ${partitions} to 4 partitions`,
  topic: { partitions },
  connect: { direct: false },
  steps: [
    { op: "connect", client: "other", direct: false },
    { op: "appendEach", records: BEFORE },
    { op: "append", client: "other", record: { key: "own", value: "own0" } },
    // The first batches of one client are stored. That of the other one never arrives.
    { request: "hold", containing: "own1" },
    { op: "append", client: "other", record: { key: "own", value: "own1" }, start: "held" },
    { request: "await" },
    { proxy: "drop-responses" },
    { op: "appendEach", records: BETWEEN, start: "lost" },
    { storedAtLeast: BEFORE.length + 2 },
    splitAside(4),
    { admin: "getTopic", args: ["$topic"], until: { partitions: Array(4).fill({ status: {} }) } },
    {
      op: "appendAll",
      records: numbered("bulk", 16, 1).map((one) => ({ ...one, key: "bulk" })),
      start: "bulk",
    },
    { proxy: "pass" },
    { finish: "held", ok: { partition: partitionOf("own", 4) } },
    { finish: "lost", ok: { results: BETWEEN.map(() => ({ ok: {} })) } },
    { finish: "bulk", ok: { count: 16 } },
    {
      op: "read",
      byKey: [
        ...BEFORE,
        ...BETWEEN,
        ...numbered("own", 2).map((one) => ({ ...one, key: "own" })),
        ...numbered("bulk", 16).map((one) => ({ ...one, key: "bulk" })),
      ],
    },
  ],
});

const TRANSACT: Scenario = {
  name: "splits: transact reads its keys again when they have moved",
  steps: [2, 4].flatMap((total): Step[] => [
    { op: "append", record: moving("read") },
    { op: "transact", keys: [MOVING], start: `to${total}` },
    { next: `to${total}` },
    split(total),
    { op: "append", record: moving("unseen") },
    { reply: `to${total}`, with: { records: [moving("stale")] } },
    { next: `to${total}`, event: { records: [moving("unseen")] } },
    { reply: `to${total}`, with: { records: [moving("decided")] } },
    { finish: `to${total}`, ok: { count: 1 } },
    { op: "latest", keys: [MOVING], ok: { records: [moving("decided")] } },
  ]),
};

const WORKERS: Scenario = {
  name: "splits: a running job ends once, and a job keeps its ID and its idempotency key",
  group: { lease: "1h", retryDelay: "1ms" },
  steps: [
    { op: "append", record: moving("running"), as: "appended" },
    { op: "work", concurrency: 3, start: "worker" },
    { next: "worker", event: { identity: "0-0" }, as: "first" },
    { op: "append", record: moving("behind") },
    split(4),
    { op: "append", record: moving("later"), ok: { partition: 3 }, as: "later" },
    { op: "jobStatus", job: "$appended.job", ok: { state: "running" } },
    { reply: "worker", with: { fail: "declined" } },
    {
      next: "worker",
      event: {
        record: { value: "running", partition: 3 },
        attempt: 2,
        identity: "0-0",
        idempotencyKey: "$first.idempotencyKey",
      },
    },
    { reply: "worker" },
    { next: "worker", event: { record: { value: "behind" }, identity: "0-1" } },
    { reply: "worker" },
    { next: "worker", event: { record: { value: "later" }, identity: "$later.identity" } },
    { reply: "worker" },
    { op: "waitForJob", job: "$appended.job", ok: { state: "done" } },
    { op: "waitForJob", job: "$later.job", ok: { state: "done" } },
  ],
};

export const SPLITS: readonly Scenario[] = [READERS, appends(1), appends(2), TRANSACT, WORKERS];
