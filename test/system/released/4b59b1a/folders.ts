import type { ReleasedBatch, ReleasedFolder, ReleasedTopic } from "../released-folder.ts";

/*
 * Data folders of version 0.1.0, revision 4b59b1a. `clean` was stopped by SIGTERM. `crash` is the same folder
 * after more writes, ended by SIGKILL: what came last is in the journal only. `grown` is of a server whose cluster
 * grew to three and shrank to this one again, also ended by SIGKILL: its journal has changes of membership.
 */

const DAY = "2026-12-18T";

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
  ...{ name: "default", id: 1n, createTime: `${DAY}15:27:14.730563Z`, settings: {} },
  batches: [
    at(
      "15:27:14.988532",
      ...["hello", "", "Grüße ☃", "carriage return\r", "last, without a line feed"],
    ),
  ],
};

const ORDERS: ReleasedTopic = {
  ...{ name: "orders", id: 2n, createTime: `${DAY}15:27:15.084375Z` },
  settings: { replicationFactor: 1 },
  batches: [
    at(
      "15:27:15.213277",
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
      "empty key",
      "no key",
      { key: Uint8Array.of(255, 0, 254), value: Uint8Array.of(0, 1, 2, 3, 4, 255) },
    ),
    at(
      "15:27:15.308897",
      ...numbers(1, 6, (number) => ({
        key: "us",
        value: `line ${number}`,
        headers: [["source", "seq"]] as const,
      })),
    ),
  ],
};

/** Trimmed by hand, to an offset within a segment. */
const TRIMMED: ReleasedTopic = {
  ...{ name: "trimmed", id: 3n, createTime: `${DAY}15:27:15.407407Z` },
  settings: { maxSegmentRecords: 10 },
  firstOffset: 33,
  batches: [
    counted("15:27:16.256322", 34, 35),
    counted("15:27:16.365479", 36, 40),
    counted("15:27:16.471404", 41, 45),
    counted("15:27:16.594977", 46, 50),
    counted("15:27:16.705055", 51, 55),
    counted("15:27:16.808022", 56, 60),
  ],
};

const kept = (number: number) => `record ${number} of a topic that keeps 2 KiB`;

/** Trimmed by retention. */
const KEPT_SMALL: ReleasedTopic = {
  ...{ name: "kept-small", id: 4n, createTime: `${DAY}15:27:17.023098Z` },
  settings: { maxSegmentRecords: 5, retentionAge: "3153600000s", retentionBytes: "2048" },
  firstOffset: 35,
  batches: [
    counted("15:27:17.984522", 36, 40, kept),
    counted("15:27:18.081272", 41, 45, kept),
    counted("15:27:18.206064", 46, 50, kept),
    counted("15:27:18.316067", 51, 55, kept),
    counted("15:27:18.411002", 56, 60, kept),
  ],
};

/** All settings were set, and one cleared. */
const TUNED: ReleasedTopic = {
  ...{ name: "tuned", id: 5n, createTime: `${DAY}15:27:18.497511Z` },
  settings: {
    ...{ maxRecordBytes: 131_072, maxSegmentBytes: 1_048_576, maxSegmentRecords: 1_000 },
    ...{ retentionAge: "3153600000s", replicationFactor: 1 },
  },
  batches: [],
};

const EMPTY: ReleasedTopic = {
  ...{ name: "empty", id: 6n, createTime: `${DAY}15:27:18.680789Z`, settings: {}, batches: [] },
};

/** Written by idempotent producers. */
const ONCE: ReleasedTopic = {
  ...{ name: "once", id: 8n, createTime: `${DAY}15:27:19.114728Z`, settings: {} },
  batches: [
    at("15:27:19.253352", "p1 batch 0", "p1 batch 0, second"),
    at("15:27:19.279501", "p1 batch 1", "p1 batch 1, second"),
    at("15:27:19.302139", "p1 batch 2", "p1 batch 2, second"),
    at("15:27:19.319104", "p2 batch 0"),
  ],
};

const FENCED: ReleasedTopic = {
  ...{ name: "fenced", id: 9n, createTime: `${DAY}15:27:19.409170Z`, settings: {} },
  batches: [at("15:27:19.463453", "token 7")],
};

const CLEAN: ReleasedFolder = {
  name: "4b59b1a, clean stop",
  file: new URL("clean.tar.gz", import.meta.url),
  featureLevel: 1,
  topics: [DEFAULT, ORDERS, TRIMMED, KEPT_SMALL, TUNED, EMPTY, ONCE, FENCED],
  deletedTopics: ["gone"],
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 2", "p1 batch 2, second"], producer: ["p1", 4n, 2n] },
      outcome: { firstOffset: 4n, duplicateOf: `${DAY}15:27:19.302139Z` },
    },
    { topic: "once", values: ["x"], producer: ["p1", 4n, 4n], outcome: "SEQUENCE_GAP" },
    { topic: "once", values: ["x"], producer: ["p1", 4n, 3n], outcome: { firstOffset: 7n } },
    { topic: "once", values: ["x"], producer: ["p1", 3n, 0n], outcome: "PRODUCER_FENCED" },
    {
      ...{ topic: "once", values: ["p2 batch 0"], producer: ["p2", 5n, 0n] },
      outcome: { firstOffset: 6n, duplicateOf: `${DAY}15:27:19.319104Z` },
    },
    { topic: "once", values: ["x"], producer: ["p9", 1n, 0n], outcome: "PRODUCER_UNKNOWN" },
    { topic: "fenced", values: ["x"], fencingToken: 6n, outcome: "FENCED" },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 7n, expectedNextOffset: 0n },
      outcome: "OFFSET_MISMATCH",
    },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 7n, expectedNextOffset: 1n },
      outcome: { firstOffset: 1n },
    },
  ],
  nextTopicId: 10n,
};

const bulky = (number: number) => `${`${number}`.padStart(4, "0")} ${"proglog ".repeat(500)}`;

/** One entry of the journal each. */
const BULK_TIMES = [
  ...["24.246463", "24.253292", "24.270455", "24.280310", "24.293327", "24.302810", "24.308462"],
  ...["24.313150", "24.319862", "24.322381", "24.327431", "24.329772", "24.331267", "24.334086"],
  ...["24.334086", "24.336959", "24.339582", "24.341690", "24.344485", "24.348908", "24.352747"],
  ...["24.354322", "24.356034", "24.358342", "24.359958"],
];

/** Appends that came at the same time share entries of the journal. */
const SHARED_COUNTS = [
  ["15:27:24.477299", 1],
  ["15:27:24.481992", 1],
  ["15:27:24.486704", 1],
  ["15:27:24.511145", 39],
  ["15:27:24.529335", 1],
  ["15:27:24.535484", 17],
] as const;

const CRASH: ReleasedFolder = {
  name: "4b59b1a, killed",
  file: new URL("crash.tar.gz", import.meta.url),
  featureLevel: 1,
  topics: [
    DEFAULT,
    {
      ...ORDERS,
      batches: [
        ...ORDERS.batches,
        at(
          "15:27:23.146721",
          ...numbers(1, 3, (number) => ({ key: "later", value: `after the restart ${number}` })),
        ),
      ],
    },
    {
      ...TRIMMED,
      firstOffset: 41,
      batches: [counted("15:27:16.471404", 42, 45), ...TRIMMED.batches.slice(3)],
    },
    KEPT_SMALL,
    { ...TUNED, settings: { ...TUNED.settings, maxSegmentRecords: 2_000 } },
    EMPTY,
    {
      ...ONCE,
      batches: [
        ...ONCE.batches,
        at("15:27:23.170480", "p1 batch 3"),
        at("15:27:23.187819", "p1 batch 4"),
        at("15:27:23.250678", "p3 batch 0"),
      ],
    },
    { ...FENCED, batches: [...FENCED.batches, at("15:27:23.271018", "token 9")] },
    {
      ...{ name: "late", id: 10n, createTime: `${DAY}15:27:23.543260Z`, settings: {} },
      batches: [counted("15:27:23.670595", 1, 20, (number) => `late ${number}`)],
    },
    {
      ...{ name: "bulk", id: 12n, createTime: `${DAY}15:27:24.130489Z` },
      settings: { maxSegmentBytes: 524_288 },
      batches: BULK_TIMES.map((time, batch) =>
        counted(`15:27:${time}`, batch * 16 + 1, batch * 16 + 16, bulky),
      ),
    },
    {
      ...{ name: "shared", id: 13n, createTime: `${DAY}15:27:24.447818Z`, settings: {} },
      batches: SHARED_COUNTS.map(([time, count]) =>
        at(time, ...numbers(1, count, () => ["shared", "of two"]).flat()),
      ),
    },
  ],
  deletedTopics: ["gone", "gone-too"],
  attempts: [
    {
      ...{ topic: "once", values: ["p1 batch 2", "p1 batch 2, second"], producer: ["p1", 4n, 2n] },
      outcome: { firstOffset: 4n, duplicateOf: `${DAY}15:27:19.302139Z` },
    },
    {
      ...{ topic: "once", values: ["p1 batch 4"], producer: ["p1", 4n, 4n] },
      outcome: { firstOffset: 8n, duplicateOf: `${DAY}15:27:23.187819Z` },
    },
    { topic: "once", values: ["x"], producer: ["p1", 4n, 6n], outcome: "SEQUENCE_GAP" },
    { topic: "once", values: ["x"], producer: ["p1", 4n, 5n], outcome: { firstOffset: 10n } },
    {
      ...{ topic: "once", values: ["p3 batch 0"], producer: ["p3", 13n, 0n] },
      outcome: { firstOffset: 9n, duplicateOf: `${DAY}15:27:23.250678Z` },
    },
    { topic: "fenced", values: ["x"], fencingToken: 8n, outcome: "FENCED" },
    {
      ...{ topic: "fenced", values: ["x"], fencingToken: 9n, expectedNextOffset: 2n },
      outcome: { firstOffset: 2n },
    },
  ],
  nextTopicId: 14n,
};

const GROWN: ReleasedFolder = {
  name: "4b59b1a, once of three",
  file: new URL("grown.tar.gz", import.meta.url),
  featureLevel: 1,
  topics: [
    {
      ...{ name: "default", id: 1n, createTime: `${DAY}15:29:39.448521Z` },
      ...{ settings: {}, batches: [] },
    },
    {
      ...{ name: "before", id: 2n, createTime: `${DAY}15:29:39.640714Z`, settings: {} },
      batches: [
        counted("15:29:39.756912", 1, 20),
        counted("15:30:16.568016", 21, 40),
        counted("15:30:19.926558", 41, 50),
      ],
    },
    {
      ...{ name: "during", id: 3n, createTime: `${DAY}15:30:16.348317Z`, settings: {} },
      batches: [counted("15:30:16.475217", 1, 20, (number) => `during ${number}`)],
    },
  ],
  deletedTopics: [],
  attempts: [],
  nextTopicId: 4n,
};

export const FOLDERS: readonly ReleasedFolder[] = [CLEAN, CRASH, GROWN];
