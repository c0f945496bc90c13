import type { TopicSettings } from "proglog/admin";
import {
  type NewRecord,
  numbered,
  plain,
  type Scenario,
  type Step,
  valuesOf,
} from "../scenario.ts";

const ARGUMENT = { kind: "argument" };
const CAUGHT_UP = { isCaughtUp: true };
const REPLACED = { reason: "TOPIC_REPLACED", isRetryable: false };
const INDEXED = { prefixDelimiter: "/" };
const ANN = { keyPrefix: "ann/" };
const TAIL = { op: "read", ...ANN, follow: true, reportsCaughtUp: true };

/** Records whose key is their value up to the colon. */
const chat = (...values: string[]): NewRecord[] =>
  values.map((value) => ({ key: value.split(":")[0] ?? "", value }));

/** Appends at different times, which decide the order of partitions. */
const inTurn = (records: readonly NewRecord[]): Step[] =>
  records.flatMap((record) => [{ given: [record] }, { pauseMs: 3 }]);

const eventsOf = (...values: string[]) => values.map((value) => ({ record: { value } }));

const CHAT = chat("ann/a:1", "bob/a:2", "ann/b:3", "ann:4", "ann/c:5", "ann/a:6", "anna/d:7");
const OF_ANN = ["ann/a:1", "ann/b:3", "ann/c:5", "ann/a:6"];

/** More keys than the first page of a list has, in each of two partitions. */
const ROOMS = chat(...Array.from({ length: 300 }, (_, at) => `ann/${at}:old`));

const LAYOUTS: readonly (readonly [string, TopicSettings])[] = [
  ["a topic", {}],
  ["a partitioned topic", { partitions: 3 }],
];

const inLayout = ([what, topic]: (typeof LAYOUTS)[number]): Scenario[] => [
  {
    name: `${what} is read by prefix from every start, and a tail says once that it has caught up`,
    topic,
    steps: [
      { ...TAIL, start: "empty" },
      { next: "empty", event: CAUGHT_UP },
      ...inTurn(CHAT),
      { receive: "empty", byKey: chat(...OF_ANN) },
      { op: "read", ...ANN, values: OF_ANN, as: "all" },
      { op: "read", keyPrefix: "anna", values: ["anna/d:7"] },
      { op: "read", keyPrefix: "eve/", reportsCaughtUp: true, events: [CAUGHT_UP] },
      { op: "read", ...ANN, from: { last: 2 }, values: OF_ANN.slice(2) },
      {
        op: "read",
        ...ANN,
        from: { timeMs: "$all.events.1.record.timeMs" },
        values: OF_ANN.slice(1),
      },
      {
        op: "read",
        ...ANN,
        from: { cursor: "$all.events.1.record.cursor" },
        values: OF_ANN.slice(2),
      },
      { ...TAIL, from: "end", start: "end" },
      { next: "end", event: CAUGHT_UP },
      { ...TAIL, start: "tail" },
      { receive: "tail", byKey: chat(...OF_ANN) },
      { next: "tail", event: CAUGHT_UP },
      { proxy: "refuse" },
      { given: chat("bob/a:8", "ann/a:9") },
      { proxy: "pass" },
      ...["empty", "end", "tail"].map((name) => ({ receive: name, values: ["ann/a:9"] })),
      { given: chat("ann/b:10") },
      { receive: "tail", values: ["ann/b:10"] },
    ],
  },
  {
    name: `the keys of ${what} are listed, and a tail continues the list`,
    topic,
    steps: [
      { op: "listKeys", values: [], as: "none" },
      ...inTurn([...CHAT, { key: "ann/b", isDeletion: true }]),
      { op: "listKeys", ...ANN, values: ["ann/a:6", "ann/c:5"], as: "list" },
      { op: "listKeys", values: ["anna/d:7", "ann/a:6", "ann/c:5", "ann:4", "bob/a:2"] },
      {
        op: "listKeys",
        keyPrefix: "bob/",
        omitValues: true,
        events: [{ record: { key: "bob/a", value: "" } }],
      },
      { op: "connect", client: "peer", language: "typescript" },
      { op: "listKeys", client: "peer", ...ANN, as: "peer" },
      { op: "read", keyPrefix: "bob/", from: { cursor: "$none.cursor" }, values: ["bob/a:2"] },
      { given: chat("ann/c:8") },
      { op: "read", from: { cursor: "$peer.cursor" }, values: ["ann/c:8"] },
      { op: "read", client: "peer", from: { cursor: "$list.cursor" }, values: ["ann/c:8"] },
      { ...TAIL, from: { cursor: "$list.cursor" }, start: "tail" },
      { receive: "tail", values: ["ann/c:8"] },
      { next: "tail", event: CAUGHT_UP },
    ],
  },
  {
    name: `${what} is paged backwards as a whole, by prefix and by key`,
    topic,
    steps: [
      { op: "readPage", values: [], ok: { older: null } },
      ...inTurn(CHAT),
      { op: "readPage", values: valuesOf(CHAT).toReversed(), ok: { older: null } },
      { op: "readPage", ...ANN, limit: 2, values: ["ann/a:6", "ann/c:5"], as: "first" },
      { op: "readPage", key: "ann/a", limit: 1, values: ["ann/a:6"], as: "key" },
      { given: chat("ann/a:8") },
      // The last page is full, and still known to be the last.
      ...["main", "peer"].flatMap((client) => [
        ...(client === "peer" ? [{ op: "connect", client, language: "typescript" }] : []),
        {
          op: "readPage",
          client,
          ...ANN,
          limit: 2,
          before: "$first.older",
          values: ["ann/b:3", "ann/a:1"],
          ok: { older: null },
        },
      ]),
      {
        op: "readPage",
        key: "ann/a",
        before: "$key.older",
        values: ["ann/a:1"],
        ok: { older: null },
      },
      { op: "read", ...ANN, from: { cursor: "$first.cursor" }, values: ["ann/a:8"] },
      { op: "read", key: "ann/a", from: { cursor: "$key.cursor" }, values: ["ann/a:8"] },
      { op: "readPage", key: "ann/a", before: "$first.cursor", values: ["ann/a:6", "ann/a:1"] },
      { op: "read", ...ANN, limit: 2, as: "read" },
      {
        op: "readPage",
        ...ANN,
        before: "$read.events.1.record.cursor",
        values: ["ann/b:3", "ann/a:1"],
      },
    ],
  },
  {
    name: `a grant on keys allows its prefix in ${what}, and no shorter one`,
    topic,
    steps: [
      ...inTurn(CHAT),
      {
        createToken: { grants: [{ actions: ["read"], topic: "$topic", key: "ann/*" }] },
        as: "ann",
      },
      { op: "close" },
      { op: "connect", token: "$ann.secret" },
      { op: "read", ...ANN, values: OF_ANN },
      { op: "readPage", ...ANN, limit: 3, values: OF_ANN.slice(1).toReversed(), as: "page" },
      { op: "readPage", ...ANN, before: "$page.older", values: ["ann/a:1"] },
      { op: "listKeys", ...ANN, values: ["ann/a:6", "ann/c:5", "ann/b:3"], as: "list" },
      { ...TAIL, from: { cursor: "$list.cursor" }, start: "tail" },
      { next: "tail", event: CAUGHT_UP },
      { given: chat("bob/a:8", "ann/a:9") },
      { receive: "tail", values: ["ann/a:9"] },
      { cancel: "tail" },
      ...["read", "readPage", "listKeys"].flatMap((op) => [
        { op, keyPrefix: "ann", error: { code: "permission_denied" }, values: [] },
        { op, error: { code: "permission_denied" }, values: [] },
      ]),
    ],
  },
  {
    name: `a list and the position of a page fail when ${what} was created again`,
    topic,
    steps: [
      { given: [...ROOMS, ...chat(...ROOMS.map(({ key }) => `${key}x:old`))] },
      { op: "readPage", ...ANN, as: "page" },
      { op: "listKeys", ...ANN, pauses: true, counts: true, start: "list" },
      { next: "list", as: "list" },
      { admin: "deleteTopic", args: ["$topic"] },
      { admin: "createTopic", args: ["$topic", topic] },
      { given: [...ROOMS, ...ROOMS, ...ROOMS] },
      { reply: "list" },
      { finish: "list", error: REPLACED },
      { op: "readPage", ...ANN, before: "$page.older", error: REPLACED },
      { op: "read", ...ANN, from: { cursor: "$list.cursor" }, error: REPLACED, values: [] },
    ],
  },
];

export const KEYS: readonly Scenario[] = [
  ...LAYOUTS.flatMap(inLayout),
  {
    name: "a list keeps its snapshot, and pages and tails continue, when the leader is killed",
    topic: { ...INDEXED, partitions: 2 },
    steps: [
      { given: ROOMS },
      ...inTurn(chat("ann/0:1", "ann/0:2")),
      { op: "readPage", ...ANN, limit: 1, values: ["ann/0:2"], as: "page" },
      { op: "listKeys", ...ANN, pauses: true, start: "list" },
      { next: "list", as: "list" },
      { ...TAIL, from: { cursor: "$list.cursor" }, start: "tail" },
      { next: "tail", event: CAUGHT_UP },
      { given: chat("ann/1:new", "ann/2:new") },
      { together: "kill" },
      { reply: "list" },
      { receive: "list", byKey: [...chat("ann/0:2"), ...ROOMS.slice(1)] },
      { finish: "list", ok: { count: ROOMS.length } },
      { op: "readPage", ...ANN, limit: 1, before: "$page.older", values: ["ann/0:1"] },
      { op: "appendAll", records: chat("ann/1:last", "ann/3:last") },
      { receive: "tail", byKey: chat("ann/1:new", "ann/2:new", "ann/1:last", "ann/3:last") },
    ],
  },
  ...[1, 2].map(
    (partitions): Scenario => ({
      name: `lists and pages continue when a topic grows from ${partitions} to 4 partitions`,
      topic: { ...INDEXED, partitions, partitioning: "client" },
      steps: [
        { op: "appendAll", records: ROOMS, partition: 0 },
        { op: "readPage", ...ANN, limit: ROOMS.length - 1, as: "page" },
        { op: "listKeys", ...ANN, pauses: true, start: "list" },
        { next: "list", as: "list" },
        { op: "addPartitions", total: 4 },
        { op: "appendAll", records: chat("ann/new:1"), partition: 3 },
        { reply: "list" },
        { receive: "list", values: valuesOf(ROOMS).toReversed() },
        { finish: "list", ok: { count: ROOMS.length } },
        {
          op: "readPage",
          ...ANN,
          before: "$page.older",
          values: ["ann/0:old"],
          ok: { older: null },
        },
        { op: "read", ...ANN, from: { cursor: "$list.cursor" }, values: ["ann/new:1"] },
        { op: "listKeys", partition: 3, values: ["ann/new:1"], as: "one" },
        { op: "readPage", partition: 3, before: "$one.cursor", values: ["ann/new:1"] },
        { op: "readPage", partition: 0, before: 1, values: ["ann/0:old"] },
        { op: "readPage", before: 1, error: { reason: "PARTITION_REQUIRED" } },
      ],
    }),
  ),
  {
    name: "a page is filled from several responses, and ends at trimmed records",
    steps: [
      {
        op: "appendAll",
        records: numbered("r", 12).map((record) => ({ ...record, size: 400_000 })),
      },
      {
        op: "readPage",
        limit: 11,
        events: Array.from({ length: 11 }, (_, at) => ({ record: { offset: 11 - at } })),
        as: "page",
      },
      { admin: "trimTopic", args: ["$topic", 10] },
      { op: "readPage", before: "$page.older", values: [], ok: { older: null } },
      { op: "readPage", limit: 2, events: [{}, {}], ok: { older: null } },
    ],
  },
  {
    name: "a list continues over pages without a key",
    steps: [
      { given: chat("oldest:1") },
      // A page ends when the keys that it has seen fill their share of its memory.
      {
        given: Array.from({ length: 2_500 }, (_, at) => ({
          key: `${at}`.padEnd(1_000),
          isDeletion: true,
        })),
      },
      { op: "listKeys", values: ["oldest:1"] },
    ],
  },
  {
    name: "a list whose next page gets no response is canceled",
    steps: [
      { given: [...ROOMS, ...numbered("r", 1_000, 1_000)] },
      { op: "listKeys", pauses: true, start: "list" },
      { next: "list" },
      { proxy: "drop-responses" },
      { reply: "list" },
      { next: "list" },
      { pending: "list" },
      { cancel: "list" },
    ],
  },
  {
    name: "a tombstone hides the history of its key alone, and the topic says when it is erased",
    topic: false,
    steps: [
      { op: "createTopic", ifExists: "fail", settings: INDEXED },
      { op: "getTopic", ok: { ...INDEXED, eraseDeletedKeys: "auto", keyErasure: null } },
      {
        op: "updateTopic",
        settings: { prefixDelimiter: "//" },
        error: { reason: "SETTING_INVALID" },
      },
      { op: "updateTopic", writesBack: true },
      {
        given: [
          ...CHAT,
          { key: "ann/a", isDeletion: true },
          ...chat("ann/a:8"),
          ...plain("keyless"),
        ],
      },
      {
        op: "read",
        key: "ann/a",
        events: [{ record: { isDeletion: true } }, ...eventsOf("ann/a:8")],
      },
      { op: "readPage", key: "ann/a", values: ["ann/a:8", ""], ok: { older: null } },
      { op: "read", key: "ann/a", follow: true, limit: 2, values: ["", "ann/a:8"] },
      { op: "read", key: "ann/b", values: ["ann/b:3"] },
      {
        op: "getTopic",
        ok: {
          eraseDeletedKeys: "auto",
          keyErasure: { waitingTombstones: 1, waitingFor: "due-time", hasDueTime: true },
        },
        repeats: true,
      },
      { op: "updateTopic", settings: { eraseDeletedKeys: true } },
      { op: "updateTopic", writesBack: true },
      { op: "getTopic", ok: { eraseDeletedKeys: true } },
    ],
  },
  {
    name: "invalid prefixes and pages fail without a request",
    topic: false,
    connect: { timeoutMs: 3_600_000, waitForServer: true },
    steps: [
      { proxy: "refuse" },
      ...["read", "readPage", "listKeys"].flatMap((op) =>
        ["", "x".repeat(1_025)].map((keyPrefix) => ({ op, keyPrefix, error: ARGUMENT })),
      ),
      { op: "read", key: "a", ...ANN, error: ARGUMENT },
      { op: "readPage", key: "a", ...ANN, error: ARGUMENT },
      ...[-1, 1_001].map((limit) => ({ op: "readPage", limit, error: ARGUMENT })),
      ...["", "no cursor", -1].map((before) => ({ op: "readPage", before, error: ARGUMENT })),
    ],
  },
];
