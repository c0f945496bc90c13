import type { TopicSettings } from "proglog/admin";
import {
  LANGUAGES,
  type Language,
  type NewRecord,
  numbered,
  plain,
  type Scenario,
  valuesOf,
  warmUp,
} from "../scenario.ts";

const BEFORE = numbered("before", 60, 20);
const DURING = numbered("during", 120, 20);
const AFTER = numbered("after", 60, 20);

/** No lease ends during a scenario, so each record is handled exactly once. */
const UNTIMED = { lease: "1h" };

export const FAILOVERS: readonly Scenario[] = [
  {
    name: "appends whose leader is killed before it responds are stored once",
    connect: { direct: false },
    steps: [
      warmUp("first"),
      { proxy: "drop-responses" },
      { op: "appendEach", records: DURING, start: "each" },
      { storedAtLeast: 2 },
      { together: "kill" },
      { proxy: "pass" },
      { finish: "each", ok: { results: DURING.map((_, at) => ({ ok: { offset: at + 1 } })) } },
      { stored: [...plain("first"), ...DURING] },
    ],
  },
  {
    name: "a tail and direct calls continue when the leader is killed",
    connect: { direct: "$advertised" },
    steps: [
      ...BEFORE.slice(0, 10).map((record) => ({ op: "append", record })),
      { op: "read", follow: true, start: "tail" },
      { receive: "tail", values: valuesOf(BEFORE.slice(0, 10)) },
      { together: "kill" },
      { op: "appendAll", records: AFTER },
      { receive: "tail", values: valuesOf(AFTER) },
    ],
  },
  {
    name: "partitions keep the order of each key when a leader is killed",
    topic: { partitions: 2 },
    group: UNTIMED,
    steps: [
      { op: "appendAll", records: BEFORE },
      { op: "read", follow: true, start: "tail" },
      { op: "work", concurrency: 2, start: "worker" },
      { receive: "tail", byKey: BEFORE },
      { next: "worker" },
      { together: "kill" },
      { serve: ["worker"] },
      { op: "appendAll", records: AFTER },
      { receive: "tail", byKey: AFTER },
      { handled: [...BEFORE, ...AFTER] },
    ],
  },
  sharedGroup("a topic", {}, ["python", "go"]),
  sharedGroup("a partitioned topic", { partitions: 2 }, ["typescript", "asyncio"]),
];

function sharedGroup(what: string, topic: TopicSettings, finishing: readonly Language[]): Scenario {
  /** Each language appends a part. */
  const appendInTurns = (records: readonly NewRecord[]) =>
    LANGUAGES.map((client, at) => {
      const size = records.length / LANGUAGES.length;
      return { op: "appendAll", client, records: records.slice(at * size, (at + 1) * size) };
    });
  return {
    name: `workers share a group of ${what} through a failover, in order per key`,
    isMixed: true,
    topic,
    group: UNTIMED,
    steps: [
      ...LANGUAGES.map((language) => ({ op: "connect", client: language, language })),
      ...appendInTurns(BEFORE),
      ...LANGUAGES.flatMap((client) => [{ op: "work", client, start: client }, { next: client }]),
      // When the leader is killed, some workers have a record in progress, and the others wait for a response.
      { proxy: "drop-responses" },
      { serve: finishing },
      { together: "kill" },
      { proxy: "pass" },
      { serve: LANGUAGES },
      ...appendInTurns(DURING),
      { handled: [...BEFORE, ...DURING] },
      // Each worker also gets records from the new leader.
      { hold: LANGUAGES },
      ...appendInTurns(AFTER),
      ...LANGUAGES.map((language) => ({ next: language })),
      { serve: LANGUAGES },
      { handled: [...BEFORE, ...DURING, ...AFTER] },
    ],
  };
}
