import { numbered, plain, type Scenario, valuesOf } from "../scenario.ts";

const SIX = numbered("r", 6, 2);
const LOST = numbered("lost", 500, 2);
const LARGE = numbered("large", 50).map((record) => ({ ...record, size: 100_000 }));
const BACKLOG = Array(80_000).fill("small");
const GONE = { reason: { oneOf: ["TOPIC_REPLACED", "TOPIC_NOT_FOUND"] }, isRetryable: false };

export const READS: readonly Scenario[] = [
  {
    name: "a record above the usual receive limit of gRPC is appended and read",
    topic: { maxRecordBytes: "6MiB" },
    steps: [
      { op: "append", record: { key: "large", value: "a", size: 5_000_000 } },
      { op: "read", events: [{ record: { key: "large", value: { contains: "a..." } } }] },
    ],
  },
  {
    name: "a read starts at an offset, a time or the last records, and selects a key",
    steps: [
      { given: SIX.slice(0, 3) },
      { pauseMs: 20 },
      { given: SIX.slice(3) },
      { op: "read", values: valuesOf(SIX), as: "all" },
      { op: "read", from: { offset: 4 }, values: ["r4", "r5"] },
      { op: "read", from: { last: 1 }, values: ["r5"] },
      { op: "read", from: { timeMs: "$all.events.3.record.timeMs" }, values: ["r3", "r4", "r5"] },
      { op: "read", from: "end", values: [] },
      { op: "read", limit: 2, values: ["r0", "r1"] },
      { op: "read", key: "k1", values: ["r1", "r3", "r5"] },
      { op: "read", key: "k0", from: { last: 2 }, values: ["r2", "r4"] },
      { op: "read", key: "absent", values: [] },
      {
        op: "read",
        from: { offset: 7 },
        error: {
          code: "out_of_range",
          reason: "OFFSET_OUT_OF_RANGE",
          metadata: { nextOffset: "6" },
        },
      },
    ],
  },
  {
    name: "a cursor is the same text in every language, and resumes after its record",
    steps: [
      { given: SIX },
      { op: "connect", client: "peer", language: "typescript" },
      { op: "read", client: "peer", limit: 3, as: "peer" },
      {
        op: "read",
        limit: 3,
        events: [{}, {}, { record: { cursor: "$peer.events.2.record.cursor" } }],
      },
      { op: "read", from: { cursor: "$peer.events.2.record.cursor" }, values: ["r3", "r4", "r5"] },
      {
        op: "read",
        key: "k1",
        from: { cursor: "$peer.events.1.record.cursor" },
        values: ["r3", "r5"],
      },
    ],
  },
  {
    name: "a tail resumes without a gap or a repeat when responses are lost",
    steps: [
      { given: SIX },
      { op: "read", follow: true, start: "all" },
      { op: "read", follow: true, key: "k1", from: { last: 1 }, start: "key" },
      { op: "read", follow: true, from: { timeMs: 1_000 }, start: "time" },
      { receive: "time", values: valuesOf(SIX) },
      { receive: "all", values: valuesOf(SIX) },
      { receive: "key", values: ["r5"] },
      { proxy: "drop-responses" },
      { given: LOST },
      { proxy: "pass" },
      { given: [{ key: "k1", value: "last" }] },
      { receive: "all", values: [...valuesOf(LOST), "last"] },
      { receive: "key", values: [...valuesOf(LOST.filter(({ key }) => key === "k1")), "last"] },
      { receive: "time", values: [...valuesOf(LOST), "last"] },
      { cancel: "all" },
      { op: "close" },
      { cancel: "key" },
    ],
  },
  {
    name: "a tail and a cursor fail when their topic was created again",
    steps: [
      { given: plain("old") },
      { op: "read", follow: true, start: "tail" },
      { next: "tail", as: "old" },
      { proxy: "refuse" },
      { admin: "deleteTopic", args: ["$topic"] },
      { admin: "createTopic", args: ["$topic"] },
      { given: plain("new", "newer") },
      { proxy: "pass" },
      { finish: "tail", error: GONE, values: ["old"] },
      { op: "read", values: ["new", "newer"], repeats: true },
      {
        op: "read",
        from: { cursor: "$old.record.cursor" },
        error: { code: "not_found", reason: "TOPIC_REPLACED" },
        values: [],
      },
    ],
  },
  {
    name: "a read that is cut off halfway resumes, and ends where the topic ended when it began",
    steps: [
      { op: "appendAll", records: LARGE },
      { proxy: "drop-responses", afterBytes: 4_500_000 },
      { op: "read", start: "read" },
      { next: "read" },
      { given: plain("later") },
      { pending: "read" },
      { proxy: "pass" },
      { finish: "read", events: LARGE.map((_, offset) => ({ record: { offset } })) },
    ],
  },
  {
    name: "a tail fails instead of skipping the records that were trimmed",
    steps: [
      { given: plain("read") },
      { op: "read", follow: true, start: "tail" },
      { next: "tail" },
      { proxy: "refuse" },
      { given: plain("trimmed", "kept") },
      { admin: "trimTopic", args: ["$topic", 2] },
      { proxy: "pass" },
      { finish: "tail", error: { reason: "OFFSET_OUT_OF_RANGE" }, values: ["read"] },
    ],
  },
  {
    // Runtimes of gRPC raise their flow-control windows during such a read.
    name: "a new connection catches up on many small records",
    steps: [{ given: BACKLOG }, { op: "read", counts: true, ok: { count: BACKLOG.length } }],
  },
];
