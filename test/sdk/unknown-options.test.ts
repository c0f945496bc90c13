// @tiers ci
// @runtimes node
// @schedule own-process

// Goal: no option of a JavaScript program is ignored silently. The process is its own, because each warning comes once.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Log } from "proglog";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { openOutbox } from "proglog/outbox";
import { startServer } from "proglog/server";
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

test("every entry names an unknown option once, with the nearest right name", async () => {
  const topic = await log.createTopic("jobs");
  const signal = AbortSignal.abort();
  const refused = () => {};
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
    // These calls fail for another reason, which saves their work.
    [
      "openOutbox",
      "onRefuse",
      "onRefused",
      (options) => openOutbox(untyped(undefined), options).catch(refused),
    ],
    ["startServer", "port", "listen", (options) => startServer(options).catch(refused)],
    [
      "simulate",
      "server",
      "servers",
      (options: object) => simulate({ ...options, seed: -1 }, () => {}).catch(refused),
    ],
  ];
  for (const [method, name, meant, call] of calls) {
    const warnings = await warningsOf(async () => {
      await call(untyped({ [name]: 1, unset: undefined }));
      await call(untyped({ [name]: 1 }));
    });
    assert.deepEqual(warnings, [
      `${method} ignores the unknown option "${name}". Did you mean "${meant}"?`,
    ]);
  }
});

test("an option without a near name gets advice, also where a function has no options", async () => {
  const topic = await log.createTopic("advice");
  const admin = createAdmin(log) as unknown as { listTokens(options: object): Promise<unknown> };
  const group = topic.group as (name: string, options: unknown) => unknown;
  const warnings = await warningsOf(async () => {
    await topic.append("a", untyped({ priority: 1 }));
    await topic.group("g").run(() => {}, untyped({ maxAttempts: 20, signal: AbortSignal.abort() }));
    group.call(topic, "g", { lease: "1m" });
    ["g"].map(group, topic);
    await admin.listTokens({ prefix: "a" });
    await textsOf(topic.read(untyped("end")));
    await topic.append("key", untyped(new Uint8Array(3)));
    await log.createTopic("advice", untyped(new Map([["partitions", 4]])));
  });
  assert.deepEqual(warnings, [
    'append ignores the unknown option "priority". Its options are id, delay, notBefore, ifNextOffset, partition, signal.',
    'run ignores the unknown option "maxAttempts". To configure the group, use createQueue or updateGroup.',
    'group ignores the unknown option "lease". To configure the group, use createQueue or updateGroup.',
    'listTokens ignores the unknown option "prefix". It has no options.',
    "read ignores a string in place of its options. Pass an object.",
    "append ignores a collection in place of its options. Pass an object.",
    "createTopic ignores a collection in place of its options. Pass an object.",
  ]);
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

// This test is the last one, because it uses up the warnings of unknown options.
test("a flood of unknown options is cut short, and does not silence other warnings", async () => {
  const topic = await log.createTopic("flooded");
  const data = Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`field${at}`, at]));
  assert.ok((await warningsOf(() => topic.append("a", untyped(data)))).length <= 100);
  const [warning] = await warningsOf(() => log.createTopic("flooded", { partitions: 2 }));
  assert.match(`${warning}`, /partitions is 1, not 2/);
});
