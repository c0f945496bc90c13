import type { TopicSettings } from "proglog/admin";
import { numbered, plain, type Scenario } from "../scenario.ts";

const BEFORE = numbered("before", 8, 4);
const AFTER = numbered("after", 8, 4);

export const HEALTH: readonly Scenario[] = [
  {
    name: "appends, tails and workers leave a stale server",
    group: {},
    connect: { via: "stale-first" },
    steps: [
      { op: "append", record: { value: "a" } },
      { op: "connect", client: "reader", via: "stale-first" },
      { op: "read", client: "reader", follow: true, limit: 1, values: ["a"] },
      { op: "connect", client: "worker", via: "stale-first" },
      { op: "work", client: "worker", start: "worker" },
      { serve: ["worker"] },
      { handled: plain("a") },
    ],
  },
  {
    name: "a tail and a worker that find only a stale server keep retrying",
    group: {},
    connect: { via: "stale", timeoutMs: 500 },
    steps: [
      { op: "read", follow: true, start: "tail" },
      { op: "work", start: "worker" },
      { pauseMs: 1_500 },
      { pending: "tail" },
      { pending: "worker" },
    ],
  },
  {
    name: "a call that cannot be repeated is not sent to a silent address",
    topic: false,
    isTimed: true,
    connect: { via: "proxy-first" },
    steps: [{ proxy: "silence" }, { op: "createTopic", ifExists: "fail", settings: {} }],
  },
  {
    name: "a slow call is not given up while its server responds to probes",
    isTimed: true,
    connect: { via: "proxy-first" },
    steps: [
      { request: "hold", containing: "a slow record" },
      { op: "append", record: { value: "a slow record" }, start: "append" },
      { request: "await" },
      { pauseMs: 3_000 },
      { pending: "append" },
      { request: "release" },
      { finish: "append" },
      { stored: plain("a slow record") },
    ],
  },
  frozenLeader("a topic", {}, "follower-first"),
  frozenLeader("a partitioned topic", { partitions: 2 }),
];

function frozenLeader(what: string, topic: TopicSettings, via?: string): Scenario {
  return {
    name: `appends, a tail and a worker of ${what} continue while its leader is frozen`,
    topic,
    group: { lease: "1h" },
    connect: { via },
    steps: [
      ...BEFORE.map((record) => ({ op: "append", record })),
      // Each client has to notice the silence for itself.
      { op: "connect", client: "reader" },
      { op: "read", client: "reader", follow: true, start: "tail" },
      { op: "connect", client: "worker", via },
      { op: "work", client: "worker", start: "worker" },
      { serve: ["worker"] },
      { receive: "tail", byKey: BEFORE },
      { handled: BEFORE },
      { together: "freeze" },
      { op: "appendAll", records: AFTER },
      { receive: "tail", byKey: AFTER },
      { handled: [...BEFORE, ...AFTER] },
      { stored: [...BEFORE, ...AFTER] },
    ],
  };
}
