// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { createClient } from "@connectrpc/connect";
import { connect, type Log, type LogRecord } from "proglog";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { connect as connectWithClock } from "../../src/sdk/index.ts";
import { clientsOf, startApi } from "../support/in-process/api.ts";
import { advanceThrough } from "../support/simulated/clock.ts";
import { startNode } from "../support/simulated/node.ts";
import { ignoreStalls } from "../support/stalls.ts";
import { type ServerForTests, useServer } from "./support.ts";

let server: ServerForTests;
let log: Log;
// A slow sync would let the short leases expire.
useServer(
  (client, started) => {
    log = client;
    server = started;
  },
  { sync: "none" },
);

test("each record is handled once, those of a key in order, so many at the same time", async () => {
  const topic = await log.createTopic("shared");
  await log.createQueue(topic.name, "workers");
  const count = 300;
  const keys = ["a", "b", "c", "d", "e"];
  const records = Array.from({ length: count }, (_, at) => ({ key: keys[at % 5], value: `${at}` }));
  await topic.appendAll(records as { key: string; value: string }[]);
  const seen = new Map<string, number[]>(keys.map((key) => [key, []]));
  const stop = new AbortController();
  let handled = 0;
  let atWork = 0;
  let atWorkMax = 0;
  const options = { concurrency: 4, signal: stop.signal } as const;
  await topic.group("workers").run(async (record, { attempt }) => {
    assert.equal(attempt, 1);
    atWork += 1;
    atWorkMax = Math.max(atWorkMax, atWork);
    await pause(1);
    seen.get(new TextDecoder().decode(record.key))?.push(record.json<number>());
    atWork -= 1;
    handled += 1;
    if (handled === count) stop.abort();
  }, options);
  assert.ok(atWorkMax > 1 && atWorkMax <= 4, `${atWorkMax} at once`);
  for (const [at, key] of keys.entries()) {
    const expected = Array.from({ length: count / 5 }, (_, turn) => turn * 5 + at);
    assert.deepEqual(seen.get(key), expected, key);
  }
  // All is settled: a member that comes later gets only what is new.
  await topic.append("new");
  const later = new AbortController();
  const found: string[] = [];
  await topic.group("workers").run(
    (record) => {
      found.push(record.text());
      later.abort();
    },
    { signal: later.signal },
  );
  assert.deepEqual(found, ["new"]);
});

test("a record whose handler has failed comes again, and the next one of its key after it", async () => {
  const topic = await log.createTopic("failing");
  await log.createQueue(topic.name, "workers");
  for (const value of ["1", "2", "3"]) await topic.append({ key: "k", value });
  const stop = new AbortController();
  const seen: string[] = [];
  await topic.group("workers").run(
    (record, { attempt }) => {
      seen.push(`${record.text()}, attempt ${attempt}`);
      if (record.text() === "2" && attempt === 1) throw new Error("not now");
      if (record.text() === "3") stop.abort();
    },
    { concurrency: 2, signal: stop.signal },
  );
  assert.deepEqual(seen, ["1, attempt 1", "2, attempt 1", "2, attempt 2", "3, attempt 1"]);
});

async function callGroups(method: string, request: object): Promise<unknown> {
  const url = `${server.address}/proglog.v1.GroupService/${method}`;
  const body = JSON.stringify({ group: "workers", ...request });
  const headers = { "content-type": "application/json" };
  const answer = await fetch(url, { method: "POST", headers, body });
  assert.equal(answer.status, 200);
  return await answer.json();
}

async function createGroup(topic: string, lease: string): Promise<void> {
  await callGroups("CreateGroup", { topic, settings: { lease } });
}

test("whatever a handler throws, the worker continues and records a short, useful reason", async () => {
  const topic = await log.createTopic("aside");
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const circular = new Error("again");
  circular.cause = circular;
  const thrown = [
    new TypeError("fetch failed", { cause: new Error("connect ECONNREFUSED") }),
    { code: "23505", message: "duplicate key" },
    "just text",
    undefined,
    Object.assign(Object.create(null), { status: 503, request: { token: "secret" } }),
    revoked.proxy,
    Symbol("stop"),
    new Response(null, { status: 502 }),
    new Error("x".repeat(20_000_000), { cause: new Error("disk full") }),
    new TypeError("fetch failed", { cause: new AggregateError([new Error("ECONNREFUSED")]) }),
    circular,
    [5, 4, 3, 2, 1].reduce((cause, depth) => new Error(`${depth}`, { cause }), new Error("root")),
    new Error("€".repeat(400), { cause: "two\n  lines" }),
  ];
  await topic.appendAll(thrown.map((_, at) => `${at}`));
  await callGroups("CreateGroup", { topic: "aside", settings: { maxAttempts: 1 } });
  const stop = new AbortController();
  let handled = 0;
  await topic.group("workers").run(
    (record) => {
      handled += 1;
      if (handled === thrown.length) stop.abort();
      throw thrown[record.offset];
    },
    { signal: stop.signal },
  );
  const { records } = (await callGroups("ListAside", { topic: "aside" })) as {
    readonly records: readonly { readonly reason: string }[];
  };
  assert.deepEqual(
    records.map(({ reason }) => reason.split("\n")[0]),
    [
      "TypeError: fetch failed: Error: connect ECONNREFUSED",
      "duplicate key",
      "just text",
      "undefined",
      "{status: 503, request: ...}",
      "a value that cannot be read",
      "Symbol(stop)",
      "HTTP 502",
      `Error: ${"x".repeat(972)}...: Error: disk full`,
      "TypeError: fetch failed: AggregateError: Error: ECONNREFUSED",
      "Error: again",
      "Error: 1: Error: 2: Error: 3: Error: root",
      `Error: ${"€".repeat(326)}...: two lines`,
    ],
  );
  assert.match(`${records[0]?.reason}`, /\n +at .*group\.test\.ts:\d+/);
});

test("work that takes longer than its lease is done once", async (t) => {
  const { node, clock } = await startNode();
  t.after(() => advanceThrough(clock, node.close()));
  const { port } = await startApi(t, { clock, topics: node.topics, cluster: node.cluster });
  const topic = connectWithClock(`http://127.0.0.1:${port}`, {}, undefined, clock).topic("default");
  await advanceThrough(clock, topic.append("slow"));
  const groups = createClient(GroupService, clientsOf(port).transport);
  const settings = { lease: { seconds: 2n } };
  await advanceThrough(clock, groups.createGroup({ topic: "default", group: "workers", settings }));
  const stop = new AbortController();
  const aborted: boolean[] = [];
  const running = topic.group("workers").run(
    async (_, { signal }) => {
      await new Promise<void>((resolve) => clock.schedule(5_000, resolve));
      aborted.push(signal.aborted);
      stop.abort();
    },
    { concurrency: 2, signal: stop.signal },
  );
  await advanceThrough(clock, running, 25);
  assert.deepEqual(aborted, [false]);
});

/** Records that are handled at once, so that a member gets many together, and then as many that are not. */
async function createMixed(name: string) {
  const topic = await log.createTopic(name);
  await topic.appendAll(Array.from({ length: 63 }, (_, at) => (at < 31 ? "quick" : `${at}`)));
  return topic;
}

test("records that were delivered together are done once, however long a program computes", async (t) => {
  ignoreStalls(t);
  const topic = await createMixed("computing");
  await createGroup("computing", "1s");
  const stop = new AbortController();
  const seen: string[] = [];
  await topic.group("workers").run(
    (record) => {
      const text = record.text();
      if (text === "quick") return;
      seen.push(text);
      const endMs = performance.now() + 100;
      while (performance.now() < endMs);
      if (new Set(seen).size === 32) stop.abort();
    },
    { concurrency: 2, signal: stop.signal },
  );
  assert.equal(seen.length, 32, `${seen}`);
});

test("no record waits for the slow work on another one", async () => {
  const topic = await createMixed("together");
  await log.createQueue(topic.name, "workers");
  const stop = new AbortController();
  const others = Promise.withResolvers<void>();
  let handled = 0;
  const timeout = AbortSignal.timeout(20_000);
  timeout.addEventListener("abort", () => others.reject(new Error(`only ${handled} are done`)));
  await topic.group("workers").run(
    async (record) => {
      if (record.text() === "31") {
        await others.promise.finally(() => stop.abort());
        return;
      }
      handled += 1;
      if (handled === 62) others.resolve();
    },
    { concurrency: 2, signal: stop.signal },
  );
  assert.equal(handled, 62);
});

test("closing the log ends the work, and gives back what was not begun", async () => {
  const topic = await log.createTopic("closed");
  await log.createQueue(topic.name, "workers");
  await topic.appendAll(["1", "2", "3", "4"]);
  const short = connect(server.address);
  const seen: string[] = [];
  let closing: Promise<void> | undefined;
  await short
    .topic("closed")
    .group("workers")
    .run(async (record) => {
      seen.push(record.text());
      // Two records were delivered together.
      if (record.text() === "2") closing = short.close();
    });
  await closing;
  const stop = new AbortController();
  const rest = (record: LogRecord) => {
    seen.push(record.text());
    if (record.text() === "4") stop.abort();
  };
  await topic.group("workers").run(rest, { signal: stop.signal });
  assert.deepEqual(seen, ["1", "2", "3", "4"]);
});

test("a group that does not exist, and bad input, are errors", async () => {
  const topic = await log.createTopic("none");
  const handle = () => {};
  await assert.rejects(topic.group("none").run(handle), { reason: "GROUP_NOT_FOUND" });
  await assert.rejects(topic.group("none").run(handle, { concurrency: 0 }), /concurrency/);
  await assert.rejects(topic.group("none").run(undefined as never), /without a handler function/);
  for (const generator of [function* () {}, async function* () {}]) {
    await assert.rejects(topic.group("none").run(generator as never), /a generator function/);
    await assert.rejects(log.transaction(generator as never), /a generator function/);
  }
  assert.throws(() => topic.group(""), /without a name/);
});
