import assert from "node:assert/strict";
import { FOLDERS as AT_0486B7D } from "../0486b7d/folders.ts";
import type {
  ReleasedBatch,
  ReleasedFolder,
  ReleasedGroup,
  ReleasedRecord,
  ReleasedTopic,
} from "../released-folder.ts";

/*
 * Data folders of version 0.2.0 before its release, revision b5c9747, at feature level 4: with keys, groups and
 * compaction. `clean` was stopped by SIGTERM. `crash` is the same folder after more writes, ended by SIGKILL between the
 * decision to compact `states` and the work. `raised` is the folder `crash` of 0486b7d, whose feature level that
 * revision raised, also ended by SIGKILL.
 *
 * Leases are 12 hours, and delays 10 minutes or 7 days, of the time in which a server runs: they never end in a test.
 */

const DAY = "2026-12-24T";

function numbers<T>(from: number, to: number, make: (number: number) => T): T[] {
  return Array.from({ length: to - from + 1 }, (_, at) => make(from + at));
}

function offsets(from: number, to: number): number[] {
  return numbers(from, to, (offset) => offset);
}

function at(time: string, ...records: ReleasedBatch["records"]): ReleasedBatch {
  return { at: `${DAY}${time}Z`, records };
}

/** Values are the numbers from the first to the last one. */
function counted(time: string, from: number, to: number, text = (number: number) => `${number}`) {
  return at(time, ...numbers(from, to, text));
}

/** A record whose value begins with its key. */
function keyed(value: string): ReleasedRecord {
  return { key: value.replace(/\d+$/, ""), value };
}

function group(
  name: string,
  time: string,
  status: ReleasedGroup["status"],
  left: ReleasedGroup["left"],
  more: Partial<ReleasedGroup> = {},
): ReleasedGroup {
  const settings = { lease: "43200s", ...more.settings };
  return { name, createTime: `${DAY}${time}Z`, status, left, ...more, settings };
}

const DEFAULT: ReleasedTopic = {
  ...{ name: "default", id: 403_477_294_452n, createTime: `${DAY}02:27:14.643034Z`, settings: {} },
  batches: [at("02:27:14.909999", "hello", "", "carriage return\r")],
};

const ORDERS: ReleasedTopic = {
  ...{ name: "orders", id: 403_477_294_453n, createTime: `${DAY}02:27:15.009818Z` },
  settings: { replicationFactor: 1 },
  batches: [
    at(
      "02:27:15.141181",
      {
        key: "eu",
        value: "first",
        headers: [
          ["trace", "1"],
          ["trace", "2"],
          ["empty", ""],
        ],
        clientTimeUnixUs: 1_700_000_000_000_000n,
      },
      "Grüße ☃",
      "",
      { key: Uint8Array.of(255, 0, 254), value: Uint8Array.of(0, 1, 2, 3, 4, 255) },
    ),
  ],
};

/** Everything but the last record can be compacted, when `compactionMaxLag` is set. */
const COMPACTED = { compaction: true, conflictWindowRecords: 1, compactionMaxLag: "0s" };

/**
 * 17 batches of 65,536 records, nearly all with the key `tick`. It was read by key, so there are key files, one of them
 * merged. Then it was compacted: the files name more than a million records that are gone.
 */
const INDEXED: ReleasedTopic = {
  ...{ name: "indexed", id: 403_477_294_454n, createTime: `${DAY}02:27:15.183517Z` },
  settings: COMPACTED,
  batches: [
    { ...at("02:27:19.696622", { key: "early", value: "3" }), from: 196_608 },
    { ...at("02:27:25.297386", { key: "rare", value: "16" }), from: 1_048_576 },
    { ...at("02:27:25.297386", { key: "tick", value: "" }), from: 1_114_111 },
    at("02:27:25.512902", "last"),
  ],
  windowStart: 1_114_112,
  compaction: { cleanOffset: 1_114_112, removedRecords: 1_114_109, deletionMarks: 0 },
};

/** Its deletion mark stays. Its group has records that compaction has removed. */
const STATES: ReleasedTopic = {
  ...{ name: "states", id: 403_477_294_455n, createTime: `${DAY}02:27:28.274869Z` },
  settings: { ...COMPACTED, maxSegmentRecords: 4, deletionRetention: "8640000000s" },
  batches: [
    { ...at("02:27:28.357081", keyed("c1")), from: 2 },
    { ...at("02:27:28.593673", "no key", { key: "b", value: "", deletion: true }), from: 4 },
    at("02:27:28.628536", keyed("a3")),
    { ...at("02:27:28.628536", keyed("d2")), from: 8 },
    at("02:27:28.674383", keyed("c2")),
  ],
  windowStart: 9,
  compaction: { cleanOffset: 9, removedRecords: 4, deletionMarks: 1 },
  groups: [
    group(
      "cache",
      "02:27:28.423026",
      { position: 3, lagRecords: 7, inFlightRecords: 2, waitingRecords: 1, activeMembers: 1 },
      [4, 5, 6, 8, 10],
    ),
  ],
};

/** Its deletion mark has gone. */
const WIPED: ReleasedTopic = {
  ...{ name: "wiped", id: 403_477_294_456n, createTime: `${DAY}02:27:28.712400Z` },
  settings: { ...COMPACTED, maxSegmentRecords: 4, deletionRetention: "0s" },
  batches: [
    { ...at("02:27:28.835667", keyed("c1")), from: 2 },
    { ...at("02:27:28.859070", "no key"), from: 4 },
    { ...at("02:27:28.891035", keyed("a3")), from: 6 },
    { ...at("02:27:28.891035", keyed("d2")), from: 8 },
    at("02:27:28.921277", keyed("c2")),
  ],
  windowStart: 9,
  compaction: { cleanOffset: 9, removedRecords: 5, deletionMarks: 0, marksBefore: 9 },
};

/** Trimmed by hand, to an offset within a segment, before its group had seen anything. */
const TRIMMED: ReleasedTopic = {
  ...{ name: "trimmed", id: 403_477_294_457n, createTime: `${DAY}02:27:28.944947Z` },
  settings: { maxSegmentRecords: 10 },
  firstOffset: 13,
  batches: [counted("02:27:29.099501", 13, 19), counted("02:27:29.131332", 20, 29)],
  groups: [
    group(
      "slow",
      "02:27:29.036928",
      { position: 13, lagRecords: 17, oldestOpenOffset: 13, overtakenRecords: 13 },
      offsets(13, 30),
    ),
  ],
};

const kept = (number: number) => `record ${number} of a topic that keeps 1 KiB`;

/** Trimmed by retention. */
const KEPT_SMALL: ReleasedTopic = {
  ...{ name: "kept-small", id: 403_477_294_458n, createTime: `${DAY}02:27:29.246345Z` },
  settings: { maxSegmentRecords: 5, retentionBytes: "1024" },
  firstOffset: 25,
  batches: [
    counted("02:27:29.512188", 25, 29, kept),
    counted("02:27:29.545115", 30, 34, kept),
    counted("02:27:29.573048", 35, 39, kept),
  ],
};

/** Retention waits for its group. */
const HELD: ReleasedTopic = {
  ...{ name: "held", id: 403_477_294_459n, createTime: `${DAY}02:27:29.622873Z` },
  settings: KEPT_SMALL.settings,
  batches: [
    counted("02:27:29.720636", 0, 4, kept),
    counted("02:27:29.765163", 5, 9, kept),
    counted("02:27:29.795661", 10, 14, kept),
    counted("02:27:29.813572", 15, 19, kept),
    counted("02:27:29.848449", 20, 24, kept),
    counted("02:27:29.880046", 25, 29, kept),
    counted("02:27:29.925006", 30, 34, kept),
    counted("02:27:29.954830", 35, 39, kept),
  ],
  groups: [
    group("archive", "02:27:29.690585", { lagRecords: 40 }, offsets(0, 40), {
      settings: { holdsRetention: true },
    }),
  ],
};

/** All settings were set, and two cleared. */
const TUNED: ReleasedTopic = {
  ...{ name: "tuned", id: 403_477_294_460n, createTime: `${DAY}02:27:29.994018Z`, batches: [] },
  settings: {
    ...{ maxRecordBytes: 131_072, maxSegmentBytes: 1_048_576, maxSegmentRecords: 1_000 },
    ...{ retentionAge: "3153600000s", compaction: true, deletionRetention: "3600s" },
    ...{ compactionMinLag: "60s", compactionMaxLag: "0s" },
  },
};

/** Written by idempotent producers; p1 was opened twice. */
const ONCE: ReleasedTopic = {
  ...{ name: "once", id: 403_477_294_462n, createTime: `${DAY}02:27:30.376879Z`, settings: {} },
  batches: [
    at("02:27:30.647020", "p1 old epoch"),
    at("02:27:30.833101", "p1 batch 0", "second"),
    at("02:27:30.918045", "p1 batch 1"),
    at("02:27:31.083313", "p2 batch 0"),
  ],
};

const FENCED: ReleasedTopic = {
  ...{ name: "fenced", id: 403_477_294_463n, createTime: `${DAY}02:27:31.212187Z`, settings: {} },
  batches: [
    at("02:27:31.529650", "token 7"),
    at("02:27:31.673780", "token 3 of a"),
    at("02:27:31.746437", "token 5 of b"),
  ],
};

/** Its conflict window had 4 records when it had 6, and 100 afterwards. */
const STOCK: ReleasedTopic = {
  ...{ name: "stock", id: 403_477_294_464n, createTime: `${DAY}02:27:31.808942Z` },
  settings: { conflictWindowRecords: 100 },
  batches: [
    at(
      "02:27:32.084838",
      ...["apple", "pear", "plum", "apple", "fig", "pear"].map((key, value) => {
        return { key, value: `${value}` };
      }),
    ),
    at("02:27:32.251580", { key: "plum", value: "6" }),
  ],
  windowStart: 2,
};

/** Its groups are in every state. */
const JOBS: ReleasedTopic = {
  ...{ name: "jobs", id: 403_477_294_465n, createTime: `${DAY}02:27:32.466797Z`, settings: {} },
  batches: [
    at(
      "02:27:32.720753",
      ...["a1", "b1", "a2", "c1"].map(keyed),
      "n1",
      ...["a3", "b2"].map(keyed),
      "n2",
      ...["c2", "d1"].map(keyed),
    ),
  ],
  groups: [
    group(
      "behind",
      "02:27:34.142999",
      {
        ...{ position: 3, lagRecords: 7, inFlightRecords: 2, keysBehind: 1, activeMembers: 2 },
        ...{ reachedLimit: "KEYS_BEHIND", blockingOffset: 0 },
      },
      [],
      { settings: { maxKeysBehind: 1 } },
    ),
    // Two leases have ended; one of the records is to be retried, without order.
    group(
      "ended",
      "02:27:33.705915",
      { position: 2, lagRecords: 8, waitingRecords: 1, asideRecords: 1 },
      offsets(1, 10),
      {
        settings: { maxAttempts: 1, retryDelay: "0s", continuePastAside: true },
        aside: [[0, 1, "The lease ended"]],
      },
    ),
    group("from-now", "02:27:34.981233", { position: 10, oldestOpenOffset: 10 }, [10]),
    group(
      "full",
      "02:27:34.046085",
      {
        ...{ position: 2, lagRecords: 8, inFlightRecords: 2, activeMembers: 1 },
        ...{ reachedLimit: "OPEN_RECORDS", blockingOffset: 0 },
      },
      [],
      { settings: { maxOpenRecords: 2 } },
    ),
    group(
      "in-order",
      "02:27:35.124761",
      { position: 2, lagRecords: 8, inFlightRecords: 2, activeMembers: 1 },
      offsets(2, 10),
      { settings: { order: "GROUP_ORDER_TOTAL" }, fencingToken: 55_834_574_849n },
    ),
    group(
      "moving",
      "02:27:34.552574",
      {
        ...{ position: 1, lagRecords: 9, inFlightRecords: 1, activeMembers: 1 },
        ...{ moving: true, blockingOffset: 0 },
      },
      [8, 9, 10],
    ),
    // 0 failed and waits for 7 days, 9 for 10 minutes; 3 is set aside. So do the later records of their keys.
    group(
      "retries",
      "02:27:33.431091",
      { position: 10, waitingRecords: 8, asideRecords: 1 },
      [1, [4, 2], 6, 10],
      { settings: { maxAttempts: 3, retryDelay: "600s" }, aside: [[3, 0, "not for us ☃"]] },
    ),
    group(
      "rewound",
      "02:27:34.736627",
      { position: 7, lagRecords: 3, oldestOpenOffset: 7 },
      [7, 8, 9, 10],
    ),
    // Of the first four records the second is done, of 4, 7 and 9 the second.
    group(
      "shared",
      "02:27:32.806590",
      { position: 10, inFlightRecords: 5, keysBehind: 3, activeMembers: 2 },
      [5, 6, 10],
    ),
    group(
      "stopped",
      "02:27:33.837425",
      {
        ...{ position: 1, lagRecords: 9, asideRecords: 1 },
        ...{ reachedLimit: "ASIDE_RECORDS", blockingOffset: 0 },
      },
      "GROUP_ASIDE_FULL",
      { settings: { maxAsideRecords: 1 }, aside: [[0, 0, ""]] },
    ),
    group(
      "unordered",
      "02:27:35.200495",
      { position: 3, lagRecords: 7, inFlightRecords: 2, activeMembers: 1 },
      offsets(3, 10),
      { settings: { order: "GROUP_ORDER_NONE" } },
    ),
  ],
};

const BILLING = ["produce,consume orders"];
const READER = {
  ...{ name: "reader", may: ["consume jobs*"] },
  secret: "proglog_yln8xALVns_BBgv0FEzvtRSfxBrJ8UTlKb8D-CoFjXDBZRC2",
};
const REVOKED = "proglog__VcnJ2ccONZMnSzInK6ZyTTQ8ICv0oDYig8NNEkZ4pvDdKGa";

const ONE_OF_CACHE = { topic: "states", group: "cache", member: "one" };
const ONE = { topic: "jobs", member: "one" };

const CLEAN: ReleasedFolder = {
  name: "b5c9747, clean stop",
  file: new URL("clean.tar.gz", import.meta.url),
  featureLevel: 4,
  topics: [
    ...[DEFAULT, ORDERS, INDEXED, STATES, WIPED, TRIMMED, KEPT_SMALL, HELD, TUNED],
    ...[ONCE, FENCED, STOCK, JOBS],
  ],
  deletedTopics: ["gone"],
  access: { tokens: [READER], revoked: [REVOKED], names: { billing: BILLING } },
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 1"], producer: ["p1", 5n, 1n] },
      outcome: { firstOffset: 3n, duplicateOf: `${DAY}02:27:30.918045Z` },
    },
    { topic: "once", values: ["x"], producer: ["p1", 5n, 3n], outcome: "SEQUENCE_GAP" },
    { topic: "once", values: ["x"], producer: ["p1", 5n, 2n], outcome: { firstOffset: 5n } },
    { topic: "once", values: ["x"], producer: ["p1", 3n, 1n], outcome: "PRODUCER_FENCED" },
    { topic: "fenced", values: ["x"], fencingToken: 6n, outcome: "FENCED" },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 4n, fencingScope: "locks/b" },
      outcome: "FENCED",
    },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 3n, fencingScope: "locks/a" },
      outcome: { firstOffset: 3n },
    },
    { topic: "stock", values: ["x"], unchanged: [2n, "kiwi", "plum"], outcome: "KEY_CHANGED" },
    { topic: "stock", values: ["x"], unchanged: [4n, "apple"], outcome: { firstOffset: 7n } },
    { topic: "states", values: ["x"], unchanged: [9n, "c"], outcome: "KEY_CHANGED" },
  ],
  calls: [
    { ...ONE, group: "shared", sequence: 1n, outcome: [0, 2, 3] },
    { ...ONE, group: "shared", sequence: 2n, done: [1n, 2n], outcome: [2] },
    { ...ONE, group: "shared", sequence: 3n, done: [1n, 0n, 2n], outcome: [] },
    { ...ONE, group: "shared", sequence: 1n, done: [1n, 3n], outcome: "CALL_SUPERSEDED" },
    { ...ONE, group: "retries", sequence: 2n, done: [3n, 2n, 8n], outcome: [2, 8] },
    { ...ONE, group: "moving", sequence: 1n, done: [9n, 0n], outcome: [] },
    { ...ONE, group: "in-order", sequence: 1n, done: [11n, 0n, 1n], outcome: [] },
    { ...ONE_OF_CACHE, sequence: 2n, done: [1n, 0n], outcome: [] },
    { ...ONE_OF_CACHE, sequence: 1n, outcome: [2] },
  ],
  nextTopicId: 403_477_294_466n,
};

/** A group of {@link JOBS} after more calls. */
function later(
  name: string,
  status: ReleasedGroup["status"],
  left: ReleasedGroup["left"],
  more: Partial<ReleasedGroup> = {},
): ReleasedGroup {
  const before = JOBS.groups?.find((one) => one.name === name) ?? assert.fail(name);
  return { ...before, aside: [], status, left, ...more };
}

const JOBS_LATER: ReleasedTopic = {
  ...JOBS,
  batches: [...JOBS.batches, at("02:27:57.916532", ...["a4", "a5"].map(keyed))],
  groups: [
    // Its limit was cleared.
    later(
      "behind",
      { position: 3, lagRecords: 9, inFlightRecords: 2, keysBehind: 1, activeMembers: 2 },
      [3, 4, 7, 8, 9, 12],
      { settings: { lease: "43200s" } },
    ),
    later(
      "ended",
      { position: 2, lagRecords: 10, waitingRecords: 1, asideRecords: 1 },
      offsets(1, 12),
      { aside: [[0, 1, "The lease ended"]] },
    ),
    // A member waited for the last records, and got them with their append.
    later(
      "from-now",
      { position: 12, oldestOpenOffset: 10, inFlightRecords: 2, activeMembers: 1 },
      [12],
    ),
    later(
      "full",
      { position: 2, lagRecords: 10, inFlightRecords: 2, activeMembers: 1 },
      [3, 4, 7, 8, 9, 12],
      { settings: { lease: "43200s", maxOpenRecords: 3, maxAttempts: 2 } },
    ),
    later(
      "in-order",
      { position: 3, lagRecords: 9, oldestOpenOffset: 2, inFlightRecords: 1, activeMembers: 1 },
      offsets(3, 12),
      { fencingToken: 55_834_574_850n },
    ),
    group(
      "late",
      "02:27:57.586064",
      { position: 9, lagRecords: 3, oldestOpenOffset: 9 },
      offsets(9, 12),
    ),
    later("moving", { position: 8, lagRecords: 4, oldestOpenOffset: 8 }, offsets(8, 12)),
    // 3 is retried.
    later("retries", { position: 10, lagRecords: 2, waitingRecords: 9 }, [1, 3, [4, 2], 6, 8, 12]),
    later(
      "shared",
      {
        ...{ position: 10, lagRecords: 2, oldestOpenOffset: 3, inFlightRecords: 5 },
        ...{ keysBehind: 1, activeMembers: 3 },
      },
      [10, 11, 12],
    ),
    // 0 was skipped.
    later("stopped", { position: 1, lagRecords: 11, oldestOpenOffset: 1 }, offsets(1, 12)),
    // The lease of 0 has ended.
    group(
      "ticked",
      "02:27:57.101512",
      { position: 1, lagRecords: 11, waitingRecords: 1 },
      [[0, 2], ...offsets(1, 12)],
      { settings: { retryDelay: "600s" } },
    ),
    later(
      "unordered",
      {
        ...{ position: 3, lagRecords: 9, inFlightRecords: 2, activeMembers: 1 },
        ...{ moving: true, blockingOffset: 0 },
      },
      offsets(5, 12),
    ),
  ],
};

const CRASH: ReleasedFolder = {
  name: "b5c9747, killed",
  file: new URL("crash.tar.gz", import.meta.url),
  featureLevel: 4,
  topics: [
    ...[DEFAULT, ORDERS, INDEXED, WIPED, KEPT_SMALL, HELD, TUNED, JOBS_LATER],
    {
      ...STATES,
      batches: [
        ...STATES.batches,
        at("02:27:56.263670", keyed("a4"), { key: "d", value: "", deletion: true }, keyed("e1")),
        at("02:27:56.347716", ...["e2", "e3"].map(keyed)),
      ],
      windowStart: 14,
      compaction: { cleanOffset: 9, removedRecords: 4, deletionMarks: 1, decidedTo: 14 },
      groups: [
        group(
          "cache",
          "02:27:28.423026",
          { position: 3, lagRecords: 12, inFlightRecords: 2, waitingRecords: 1, activeMembers: 1 },
          [4, 5, 6, 8, ...offsets(10, 15)],
        ),
      ],
    },
    {
      ...{ ...TRIMMED, firstOffset: 21, batches: [counted("02:27:29.131332", 21, 29)] },
      groups: [
        group(
          "slow",
          "02:27:29.036928",
          { position: 21, lagRecords: 9, oldestOpenOffset: 21, overtakenRecords: 21 },
          offsets(21, 30),
        ),
      ],
    },
    { ...ONCE, batches: [...ONCE.batches, at("02:27:56.613217", "p1 batch 2")] },
    {
      ...FENCED,
      batches: [
        ...FENCED.batches,
        at("02:27:56.637650", "token 9"),
        at("02:27:56.664867", "token 4 of a"),
      ],
    },
    {
      ...STOCK,
      batches: [...STOCK.batches, at("02:27:56.731462", { key: "kiwi", value: "7" })],
    },
    {
      ...{ name: "late", id: 403_477_294_466n, createTime: `${DAY}02:27:56.475264Z`, settings: {} },
      batches: [at("02:27:56.570953", "late 1", "late 2")],
    },
    // Appends that came at the same time share an entry of the journal.
    {
      ...{ name: "at-once", id: 403_477_294_467n, createTime: `${DAY}02:27:56.857801Z` },
      settings: {},
      batches: [at("02:27:56.994074", ...numbers(1, 12, () => ["at once", "of two"]).flat())],
    },
  ],
  deletedTopics: ["gone"],
  access: {
    tokens: [
      {
        ...{ name: "late", may: ["consume late"] },
        secret: "proglog_cJmH5Oo1jHWGkxJ5HVQT2YTHlUCXEnnVSXEDhkr0EfMRpt86",
      },
      READER,
    ],
    revoked: [REVOKED],
    names: { billing: BILLING, "group:staff": ["monitor *"] },
  },
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 2"], producer: ["p1", 5n, 2n] },
      outcome: { firstOffset: 5n, duplicateOf: `${DAY}02:27:56.613217Z` },
    },
    { topic: "fenced", values: ["x"], fencingToken: 8n, outcome: "FENCED" },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 3n, fencingScope: "locks/a" },
      outcome: "FENCED",
    },
    { topic: "stock", values: ["x"], unchanged: [7n, "kiwi"], outcome: "KEY_CHANGED" },
    { topic: "states", values: ["x"], unchanged: [14n, "e"], outcome: "KEY_CHANGED" },
  ],
  calls: [
    { ...ONE, group: "from-now", sequence: 1n, outcome: [10, 11] },
    { ...ONE, group: "shared", sequence: 2n, done: [1n, 0n, 2n], outcome: [] },
    { ...ONE, group: "shared", member: "three", sequence: 1n, outcome: [5, 6] },
    { ...ONE, group: "shared", member: "three", sequence: 1n, done: [14n, 5n], outcome: [] },
    { ...ONE, group: "in-order", member: "two", sequence: 1n, done: [15n, 2n], outcome: [] },
    { ...ONE, group: "unordered", sequence: 2n, done: [12n, 0n, 2n], outcome: [] },
    { ...ONE_OF_CACHE, sequence: 2n, done: [1n, 0n], outcome: [] },
  ],
  nextTopicId: 403_477_294_468n,
};

const BEFORE = AT_0486B7D.find(({ name }) => name === "0486b7d, killed") ?? assert.fail();

function before(name: string): ReleasedTopic {
  return BEFORE.topics.find((topic) => topic.name === name) ?? assert.fail(name);
}

const RAISED: ReleasedFolder = {
  ...BEFORE,
  name: "b5c9747, raised from 0486b7d",
  file: new URL("raised.tar.gz", import.meta.url),
  featureLevel: 4,
  topics: [
    ...["default", "kept-small", "tuned", "clock", "late", "shared"].map(before),
    // Compaction has removed the first record with the key `eu`, and the one that was appended at level 3.
    {
      ...before("orders"),
      settings: { ...before("orders").settings, ...COMPACTED },
      batches: [
        ...before("orders").batches.map(({ at, records }) => ({
          ...{ at, from: 1, records: records.slice(1) },
        })),
        { ...at("02:14:31.354051", { key: "eu", value: "at level 4" }, "no key"), from: 5 },
      ],
      windowStart: 6,
      compaction: { cleanOffset: 6, removedRecords: 2, deletionMarks: 0 },
      groups: [
        group(
          "billing",
          "02:14:31.402785",
          { position: 3, lagRecords: 4, oldestOpenOffset: 1, inFlightRecords: 2, activeMembers: 1 },
          [3, 5, 6, 7],
        ),
      ],
    },
    {
      ...before("trimmed"),
      groups: [
        group(
          "slow",
          "02:14:31.416776",
          {
            ...{ position: 24, lagRecords: 6, oldestOpenOffset: 21, inFlightRecords: 1 },
            ...{ waitingRecords: 1, activeMembers: 1 },
          },
          offsets(24, 30),
        ),
      ],
    },
    {
      ...before("once"),
      batches: [
        ...before("once").batches,
        at("02:14:31.459117", { key: "new", value: "on condition" }),
      ],
    },
    {
      ...before("fenced"),
      batches: [...before("fenced").batches, at("02:14:31.474079", "token 1 of a")],
    },
    {
      ...{ name: "after", id: 23_292_958_596n, createTime: "2040-01-01T00:00:00.181616Z" },
      settings: { compaction: true },
      batches: [
        at(
          "02:14:33.418994",
          { key: "a", value: "after" },
          { key: "a", value: "", deletion: true },
        ),
      ],
    },
  ],
  attempts: [
    ...BEFORE.attempts,
    { topic: "once", values: ["x"], unchanged: [0n, "new"], outcome: "KEY_CHANGED" },
  ],
  nextTopicId: 23_292_958_597n,
};

export const FOLDERS: readonly ReleasedFolder[] = [CLEAN, CRASH, RAISED];
