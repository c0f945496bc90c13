/** These scenarios run last and at the same time, so that one kill serves all of them. */
import { LANGUAGES, numbered, plain, type Scenario, valuesOf, warmUp } from "../scenario.ts";

const BEFORE = numbered("before", 200, 40);
const DURING = numbered("during", 400, 40);
const AFTER = numbered("after", 200, 40);

export const FAILOVERS: readonly Scenario[] = [
  {
    name: "appends whose leader is killed before it responds are stored once",
    connect: { direct: false, timeoutMs: 120_000 },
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
    group: {},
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
      { handled: [...BEFORE, ...AFTER], mayRepeat: true },
    ],
  },
  {
    name: "workers in all languages share a group through a failover, in order per key",
    isMixed: true,
    group: {},
    steps: [
      { given: BEFORE },
      ...LANGUAGES.flatMap((language) => [
        { op: "connect", client: language, language },
        { op: "work", client: language, start: language },
        { next: language },
      ]),
      // Each worker has a record in progress.
      { together: "kill" },
      { serve: LANGUAGES },
      { given: DURING },
      { handled: [...BEFORE, ...DURING], mayRepeat: true },
      // Each worker also gets records from the new leader.
      { hold: LANGUAGES },
      { given: AFTER },
      ...LANGUAGES.map((language) => ({ next: language })),
      { serve: LANGUAGES },
      { handled: [...BEFORE, ...DURING, ...AFTER], mayRepeat: true },
    ],
  },
];
