import type { ReleasedBatch, ReleasedFolder, ReleasedTopic } from "../released-folder.ts";

/*
 * Data folders of version 0.2.0 before its release, revision 0486b7d, at feature level 3: with time resets and access.
 * `clean` was stopped by SIGTERM. `crash` is the same folder after more writes, ended by SIGKILL. `raised` is the
 * folder `grown` of 4b59b1a, whose feature level that revision raised, also ended by SIGKILL.
 *
 * The clock of `clean` was wrong once, in 2040: the catalogue's times never go back. Tokens are of these folders only.
 */

const DAY = "2026-12-23T";
const IN_2040 = "2040-01-01T00:00:00.181616Z";

function numbers<T>(from: number, to: number, make: (number: number) => T): T[] {
  return Array.from({ length: to - from + 1 }, (_, at) => make(from + at));
}

function at(time: string, ...records: ReleasedBatch["records"]): ReleasedBatch {
  return { at: `${DAY}${time}Z`, records };
}

/** Values are the numbers from the first to the last one. */
function counted(time: string, from: number, to: number, text = (number: number) => `${number}`) {
  return at(time, ...numbers(from, to, text));
}

const DEFAULT: ReleasedTopic = {
  ...{ name: "default", id: 23_292_958_585n, createTime: `${DAY}22:58:21.612372Z`, settings: {} },
  batches: [],
};

const ORDERS: ReleasedTopic = {
  ...{ name: "orders", id: 23_292_958_586n, createTime: `${DAY}22:58:21.666431Z` },
  settings: { replicationFactor: 1 },
  batches: [
    at(
      "22:58:21.676211",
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

/** Trimmed by hand, to an offset within a segment. */
const TRIMMED: ReleasedTopic = {
  ...{ name: "trimmed", id: 23_292_958_587n, createTime: `${DAY}22:58:21.681751Z` },
  settings: { maxSegmentRecords: 10 },
  firstOffset: 13,
  batches: [counted("22:58:21.699706", 13, 19), counted("22:58:21.704373", 20, 29)],
};

const kept = (number: number) => `record ${number} of a topic that keeps 1 KiB`;

/** Trimmed by retention. */
const KEPT_SMALL: ReleasedTopic = {
  ...{ name: "kept-small", id: 23_292_958_588n, createTime: `${DAY}22:58:21.718093Z` },
  settings: { maxSegmentRecords: 5, retentionAge: "3153600000s", retentionBytes: "1024" },
  firstOffset: 25,
  batches: [
    counted("22:58:21.758223", 25, 29, kept),
    counted("22:58:21.762918", 30, 34, kept),
    counted("22:58:21.766142", 35, 39, kept),
  ],
};

/** All settings were set, and one cleared. */
const TUNED: ReleasedTopic = {
  ...{ name: "tuned", id: 23_292_958_589n, createTime: `${DAY}22:58:21.774510Z`, batches: [] },
  settings: {
    ...{ maxRecordBytes: 131_072, maxSegmentBytes: 1_048_576, maxSegmentRecords: 1_000 },
    retentionAge: "3153600000s",
  },
};

/** Written by idempotent producers; p1 was opened twice. */
const ONCE: ReleasedTopic = {
  ...{ name: "once", id: 23_292_958_591n, createTime: `${DAY}22:58:21.843226Z`, settings: {} },
  batches: [
    at("22:58:21.857810", "p1 old epoch"),
    at("22:58:21.873028", "p1 batch 0", "second"),
    at("22:58:21.881488", "p1 batch 1"),
    at("22:58:21.889571", "p2 batch 0"),
  ],
};

const FENCED: ReleasedTopic = {
  ...{ name: "fenced", id: 23_292_958_592n, createTime: `${DAY}22:58:21.895162Z`, settings: {} },
  batches: [at("22:58:21.913947", "token 7")],
};

/** Its append times went back when the clock was right again. */
const CLOCK: ReleasedTopic = {
  ...{ name: "clock", id: 23_292_958_593n, createTime: IN_2040, settings: {} },
  batches: [
    { at: "2040-01-01T00:00:00.230648Z", records: ["in 2040", "in 2040, too"] },
    at("22:58:25.462519", "the clock is right again"),
    at("22:58:25.469036", "and goes on"),
  ],
  since: [["2027-01-01T00:00:00.000000Z", 4]],
};

const STAFF = "group:staff";
const BILLING = ["produce,consume orders"];
const READER = {
  ...{ name: "reader", may: ["consume orders*", "monitor *"] },
  secret: "proglog_Cj0kSjjqCEYxTv93d6cmhl7dpuGupgJfXVcskLB-Zh74sFgp",
};
const CI = {
  ...{ name: "ci", may: ["produce orders"] },
  secret: "proglog_jkv8EKhfqQhqqv_7ngvZ9CT2Tgu2re63TnUAbYyVTbJdLqpo",
};
const REVOKED = "proglog_4Sl0JdmAO1HSdI0yPrFnJoPQ7j-XxD2XyUEqKPZcZE-GpDCT";

const CLEAN: ReleasedFolder = {
  name: "0486b7d, clean stop",
  file: new URL("clean.tar.gz", import.meta.url),
  featureLevel: 3,
  topics: [DEFAULT, ORDERS, TRIMMED, KEPT_SMALL, TUNED, ONCE, FENCED, CLOCK],
  deletedTopics: ["gone"],
  access: {
    tokens: [CI, READER],
    revoked: [REVOKED],
    names: { billing: BILLING, [STAFF]: ["manage *"] },
  },
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 1"], producer: ["p1", 5n, 1n] },
      outcome: { firstOffset: 3n, duplicateOf: `${DAY}22:58:21.881488Z` },
    },
    { topic: "once", values: ["x"], producer: ["p1", 5n, 3n], outcome: "SEQUENCE_GAP" },
    { topic: "once", values: ["x"], producer: ["p1", 5n, 2n], outcome: { firstOffset: 5n } },
    { topic: "once", values: ["x"], producer: ["p1", 3n, 1n], outcome: "PRODUCER_FENCED" },
    { topic: "fenced", values: ["x"], fencingToken: 6n, outcome: "FENCED" },
    { topic: "fenced", values: ["x"], fencingToken: 7n, outcome: { firstOffset: 1n } },
  ],
  nextTopicId: 23_292_958_594n,
};

const CRASH: ReleasedFolder = {
  name: "0486b7d, killed",
  file: new URL("crash.tar.gz", import.meta.url),
  featureLevel: 3,
  topics: [
    ...[DEFAULT, ORDERS, KEPT_SMALL, TUNED],
    { ...TRIMMED, firstOffset: 21, batches: [counted("22:58:21.704373", 21, 29)] },
    { ...ONCE, batches: [...ONCE.batches, at("22:58:28.935527", "p1 batch 2")] },
    { ...FENCED, batches: [...FENCED.batches, at("22:58:28.942149", "token 9")] },
    {
      ...{ ...CLOCK, batches: [...CLOCK.batches, at("22:58:28.926956", "after a restart")] },
      since: [
        [`${DAY}22:58:26.000000Z`, 4],
        ["2027-01-01T00:00:00.000000Z", 5],
      ],
    },
    {
      ...{ name: "late", id: 23_292_958_594n, createTime: IN_2040, settings: {} },
      batches: [at("22:58:28.918671", "late 1", "late 2")],
    },
    // Appends that came at the same time share an entry of the journal.
    {
      ...{ name: "shared", id: 23_292_958_595n, createTime: IN_2040, settings: {} },
      batches: [at("22:58:28.963572", ...numbers(1, 12, () => ["shared", "of two"]).flat())],
    },
  ],
  deletedTopics: ["gone"],
  access: {
    tokens: [
      {
        ...{ name: "late", may: ["consume late"] },
        secret: "proglog_XPHtAaKFBBNj3SvnfyM5PkhLTyL57qqKNlN2q4d7GfBZTGV6",
      },
      READER,
    ],
    revoked: [REVOKED, CI.secret],
    names: { billing: BILLING, [STAFF]: ["manage,monitor *"] },
  },
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 2"], producer: ["p1", 5n, 2n] },
      outcome: { firstOffset: 5n, duplicateOf: `${DAY}22:58:28.935527Z` },
    },
    { topic: "fenced", values: ["x"], fencingToken: 8n, outcome: "FENCED" },
  ],
  nextTopicId: 23_292_958_596n,
};

const RAISED: ReleasedFolder = {
  name: "0486b7d, raised from 4b59b1a",
  file: new URL("raised.tar.gz", import.meta.url),
  featureLevel: 3,
  topics: [
    {
      ...{ name: "default", id: 1n, createTime: "2026-12-18T15:29:39.448521Z" },
      ...{ settings: {}, batches: [] },
    },
    {
      ...{ name: "before", id: 2n, createTime: "2026-12-18T15:29:39.640714Z", settings: {} },
      batches: [
        { at: "2026-12-18T15:29:39.756912Z", records: numbers(1, 20, (number) => `${number}`) },
        { at: "2026-12-18T15:30:16.568016Z", records: numbers(21, 40, (number) => `${number}`) },
        { at: "2026-12-18T15:30:19.926558Z", records: numbers(41, 50, (number) => `${number}`) },
        at("22:58:29.686965", "at level 1"),
        at("22:58:29.704192", "at level 3"),
      ],
    },
    {
      ...{ name: "during", id: 3n, createTime: "2026-12-18T15:30:16.348317Z", settings: {} },
      batches: [
        {
          at: "2026-12-18T15:30:16.475217Z",
          records: numbers(1, 20, (number) => `during ${number}`),
        },
      ],
    },
    {
      ...{ name: "after", id: 4n, createTime: `${DAY}22:58:29.712807Z`, settings: {} },
      batches: [at("22:58:29.721654", "after")],
    },
  ],
  deletedTopics: [],
  access: {
    tokens: [
      {
        ...{ name: "raised", may: ["produce after"] },
        secret: "proglog_5Y9ISvQf2t3kkuYdD1fbjT9d30y3RgeZi5321FDz32XjFRNL",
      },
    ],
    revoked: [],
    names: {},
  },
  attempts: [],
  nextTopicId: 5n,
};

export const FOLDERS: readonly ReleasedFolder[] = [CLEAN, CRASH, RAISED];
