// @tiers ci
// @runtimes node
// @schedule own-process

// Goal: no option of a JavaScript program is ignored. The process is its own, because each warning comes once.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Log } from "proglog";
import { addMiddleware, connect, listKeys, readPage } from "proglog";
import { createAdmin } from "proglog/admin";
import { openOutbox } from "proglog/outbox";
import { startServer } from "proglog/server";
import { resumeStream, writeStream } from "proglog/streams";
import { simulate } from "proglog/testing";
import { textsOf, useServer } from "./support.ts";

let log: Log;
useServer((connected) => {
  log = connected;
});

/** What a program without types can pass. */
const untyped = (options: unknown) => options as never;

async function warningsOf(work: () => unknown): Promise<string[]> {
  const { warn } = console;
  const warnings: string[] = [];
  console.warn = (text: string) => warnings.push(text.replace("proglog: ", ""));
  try {
    await work();
  } finally {
    console.warn = warn;
  }
  return warnings;
}

test("createTopic applies its settings, and says when an existing topic has others", async () => {
  const admin = createAdmin(log);
  const settings = { partitions: 4, retentionAge: "7d", maxRecordBytes: "2MiB" };
  const silent = await warningsOf(async () => {
    await log.createTopic("events", settings);
    await log.createTopic("events", settings);
    await log.createTopic("events");
  });
  assert.deepEqual(silent, []);
  const { ownSettings } = await admin.getTopic("events");
  assert.deepEqual(
    [ownSettings.partitions, ownSettings.retentionAge, ownSettings.maxRecordBytes],
    [4, 604_800_000, 2 ** 21],
  );

  await log.createTopic("single");
  const [ofLog, ofAdmin] = await warningsOf(async () => {
    await log.createTopic("single", { partitions: 4, compaction: true });
    await admin.createTopic("events", { partitions: 1, ifExists: "keep" });
  });
  assert.match(
    `${ofLog}`,
    /"single" already exists.*compaction is false, not true; partitions is 1, not 4/,
  );
  assert.match(`${ofAdmin}`, /"events" already exists.*partitions is 4, not 1/);

  await log.createTopic("single", { maxDelay: "1h", ifExists: "update" });
  assert.equal((await admin.getTopic("single")).settings.maxDelay, 3_600_000);
  await assert.rejects(
    log.createTopic("single", { partitions: 4, ifExists: "update" }),
    /partitions/,
  );
  await assert.rejects(log.createTopic("single", { ifExists: "fail" }), { reason: "TOPIC_EXISTS" });
  await assert.rejects(log.createTopic("other", { retentionAge: "soon" }), TypeError);
});

test("createTopic reads inherited settings, and can be the callback of Array.map", async () => {
  class Settings {
    get partitions() {
      return 3;
    }
  }
  const warnings = await warningsOf(async () => {
    await log.createTopic("inherited", new Settings());
    await Promise.all(["first", "second"].map(log.createTopic, log));
  });
  assert.deepEqual(warnings, []);
  assert.equal((await createAdmin(log).getTopic("inherited")).settings.partitions, 3);
});

test("every entry refuses an unknown option, with the nearest right name", async () => {
  const topic = await log.createTopic("jobs");
  const signal = AbortSignal.abort();
  const calls: readonly (readonly [
    method: string,
    name: string,
    meant: string,
    call: (options: never) => unknown,
  ])[] = [
    ["connect", "timeout", "timeoutMs", (options) => connect("http://127.0.0.1:1", options)],
    ["createTopic", "numPartitions", "partitions", (options) => log.createTopic("jobs", options)],
    ["createTopic", "retention_age", "retentionAge", (options) => log.createTopic("jobs", options)],
    ["append", "jobId", "id", (options) => topic.append("a", options)],
    ["append", "delayMs", "delay", (options) => topic.append("a", options)],
    ["append", "expectedNextOffset", "ifNextOffset", (options) => topic.append("a", options)],
    ["appendAll", "partiton", "partition", (options) => topic.appendAll(["a"], options)],
    ["read", "prefix", "keyPrefix", (options) => textsOf(topic.read(options))],
    ["read", "keys", "key", (options) => textsOf(topic.read(options))],
    ["read", "fromBeginning", "from", (options) => textsOf(topic.read(options))],
    ["latest", "abortSignal", "signal", (options) => topic.latest(["k"], options)],
    ["transact", "partitions", "partition", (options) => topic.transact(["k"], () => [], options)],
    [
      "run",
      "workers",
      "concurrency",
      (options: object) => topic.group("g").run(() => {}, { ...options, signal }),
    ],
    ["openOutbox", "onRefuse", "onRefused", (options) => openOutbox(log, options)],
    ["startServer", "port", "listen", (options) => startServer(options)],
    ["simulate", "server", "servers", (options: object) => simulate({ ...options }, () => {})],
  ];
  for (const [method, name, meant, call] of calls) {
    const message = new RegExp(`option "${name}".*Did you mean "${meant}"`);
    for (const value of [1, undefined]) {
      const calling = async () => await call(untyped({ [name]: value }));
      await assert.rejects(calling, { name: "TypeError", message }, method);
    }
  }
  assert.deepEqual(await textsOf(topic.read()), []);
});

async function assertRefused(cases: readonly (readonly [RegExp, () => unknown])[]): Promise<void> {
  for (const [message, call] of cases)
    await assert.rejects(async () => await call(), { name: "TypeError", message }, `${call}`);
}

/** Calls a function with more arguments than it has. */
const loosely = (call: unknown, self: unknown, ...args: unknown[]) =>
  Reflect.apply(call as () => unknown, self, args);

test("an option without a near name gets advice, also where a function has no options", async () => {
  const topic = await log.createQueue("advice", "g");
  const [admin, group] = [createAdmin(log), topic.group("g")];
  await assertRefused([
    [/"key": .*Use . key, value/, () => topic.append("a", untyped({ key: "k" }))],
    [/"id": .* on each record/, () => topic.appendAll(["a"], untyped({ id: "1" }))],
    [/"maxAttempts": .*updateGroup/, () => group.run(() => {}, untyped({ maxAttempts: 20 }))],
    [/"lease": .*updateGroup/, () => loosely(topic.group, topic, "g", { lease: "1m" })],
    [/"prefix": expected no options/, () => loosely(admin.listTokens, admin, { prefix: "a" })],
    [/String as options/, () => loosely(admin.deleteTopic, admin, "advice", "g")],
    [/"until": expected no options/, () => loosely(group.pause, group, { until: 1 })],
    [/"timeout": expected no options/, () => loosely(log.close, log, { timeout: 1 })],
    [/"ttl"/, () => loosely(writeStream, null, topic, "k", new Blob([]).stream(), { ttl: 1 })],
    [/"partitions"/, () => log.topic("advice", untyped({ partitions: 2 }))],
    [/Did you mean "handle"/, () => addMiddleware(log, untyped({ append() {}, handler() {} }))],
  ]);
  assert.equal((await admin.getGroup("advice", "g")).settings.paused ?? false, false);
});

test("arguments of the wrong kind are refused", async () => {
  const topic = await log.createTopic("kinds");
  const read = (options: unknown) => () => textsOf(topic.read(untyped(options)));
  const { signal } = new AbortController();
  const url = "http://127.0.0.1:1";
  await assertRefused([
    [/String as options/, read("ann/1")],
    [/Number as options/, read(5)],
    [/Date as options/, read(new Date())],
    [/Null as options/, read(null)],
    [/String as follow/, read({ follow: "false" })],
    [/AbortController as signal/, read({ signal: new AbortController() })],
    [/Boolean as onCaughtUp/, read({ onCaughtUp: true })],
    [/String as options/, () => topic.append("key", untyped("value"))],
    [/Uint8Array as options/, () => topic.append("key", untyped(new Uint8Array(3)))],
    [/String as records/, () => topic.appendAll(untyped("abc"))],
    [/Object as records/, () => topic.appendAll(untyped({ value: "a" }))],
    [/String as keys/, () => topic.latest(untyped("ann"))],
    [/AbortSignal/, () => topic.latest(["k"], untyped({ signal: {} }))],
    [/AbortSignal as options/, () => topic.group("g").run(() => {}, untyped(signal))],
    [/Map as options/, () => log.createTopic("kinds", untyped(new Map([["partitions", 4]])))],
    [/String as onlyActive/, () => resumeStream(topic, "k", untyped({ onlyActive: "no" }))],
    [/String as timeoutMs/, () => connect(url, untyped({ timeoutMs: "5000" }))],
    [/Function as logger/, () => connect(url, untyped({ logger: console.log }))],
    [/expected http:/, () => connect(untyped({ url }))],
  ]);
  assert.deepEqual(await textsOf(topic.read()), []);
});

test("a filter that is present but undefined is refused", async () => {
  const topic = await log.createTopic("filters");
  await topic.append({ key: "ann/1", value: "private" });
  const [key, keyPrefix] = [untyped({ key: undefined }), untyped({ keyPrefix: undefined })];
  await assertRefused([
    [/undefined as the key:/, () => textsOf(topic.read(key))],
    [/undefined as the keyPrefix/, () => textsOf(topic.read(keyPrefix))],
    [/undefined as the key:/, () => readPage(topic, key)],
    [/undefined as the keyPrefix/, () => readPage(topic, keyPrefix)],
    [/undefined as the keyPrefix/, () => listKeys(topic, keyPrefix)],
    [/Undefined as prefix/, () => createAdmin(log).listTopics(untyped({ prefix: undefined }))],
  ]);
  const optional = untyped({ from: undefined, partition: undefined, signal: undefined });
  assert.deepEqual(await textsOf(topic.read(optional)), ["private"]);
});

test("what a caller of callbacks adds is not taken for options", async () => {
  const topic = log.topic("jobs");
  assert.equal(["g"].map(topic.group, topic)[0]?.name, "g");
  assert.equal(["jobs"].map(untyped(log.topic)).length, 1);
  for (const added of ["SIGTERM", new Event("pagehide")]) {
    const other = connect("http://127.0.0.1:1");
    await loosely(other.close, other, added);
    await assert.rejects(other.topic("jobs").append("a"), /closed/);
  }
});

test("the errors for unknown names suggest the right one too", async () => {
  await assert.rejects(
    log.topic("jobs").append(untyped({ value: "a", jobId: "7" })),
    /Did you mean "id"\?/,
  );
  await assert.rejects(
    createAdmin(log).createGroup("jobs", "g", untyped({ attempts: 3 })),
    /Did you mean "maxAttempts"\?/,
  );
});
