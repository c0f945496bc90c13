// @runtimes bun node
// @schedule own-process

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import type { LogError } from "proglog";
import { connect } from "../../src/sdk/index.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

// Goal: during an outage appends fail by their deadlines and take bounded memory, and other failures are not lost.
// Method: a `fetch` that refuses every connection, with a simulated clock or in a process of its own.

const TIMEOUT_MS = 30_000;

/** Runs a client without a server, and records after how much simulated time each tracked call fails. */
function outage() {
  const clock = new SimClock();
  const refuse = () => Promise.reject(new Error("ECONNREFUSED"));
  const log = connect(
    "http://localhost",
    { timeoutMs: TIMEOUT_MS },
    refuse,
    clock,
    new SeededRandom(1),
  );
  const failures: { readonly tookMs: number; readonly error: LogError }[] = [];
  const track = (call: Promise<unknown>) => {
    const startMs = clock.monotonicMs();
    call.catch((error) => failures.push({ tookMs: clock.monotonicMs() - startMs, error }));
  };
  const untilFailed = async (count: number) => {
    for (await settle(); failures.length < count; await settle()) clock.next();
    return failures;
  };
  return { clock, topic: log.topic("default"), track, untilFailed };
}

test("each append fails about timeoutMs after its call, however many batches wait before it", async () => {
  const { clock, topic, track, untilFailed } = outage();
  for (let at = 0; at < 10; at += 1) track(topic.append("x".repeat(600_000)));
  for (let at = 0; at < 50; at += 1) clock.schedule(at * 1_000, () => track(topic.append("x")));
  for (const { tookMs, error } of await untilFailed(60)) {
    assert.ok(Math.abs(tookMs - TIMEOUT_MS) <= TIMEOUT_MS / 10, `${tookMs} ms`);
    assert.match(error.message, /ECONNREFUSED/);
    assert.deepEqual([error.isRetryable, error.mayBeDone], [true, false]);
  }
});

test("the timeouts of appendAll do not add up, and do not delay an append", async () => {
  const { topic, track, untilFailed } = outage();
  await topic.appendAll([]);
  for (let at = 0; at < 10; at += 1) track(topic.appendAll(["x"]));
  // Each of them is queued once its code has been imported.
  await new Promise((resolve) => setTimeout(resolve, 20));
  track(topic.append("x"));
  for (const { tookMs, error } of await untilFailed(11)) {
    const isAppend = error.appendedCount === undefined;
    assert.ok(tookMs <= (isAppend ? 1 : 2) * TIMEOUT_MS, `${tookMs} ms`);
  }
});

/** Runs a module in which `topic` belongs to a client without a server. @returns its standard output */
async function runProgram(program: string): Promise<string> {
  const source = `import { connect } from "proglog";
globalThis.fetch = () => Promise.reject(new Error("ECONNREFUSED"));
const log = connect("http://localhost", { timeoutMs: 50 });
const topic = log.topic("default");
${program}`;
  const flags = process.versions["bun"] ? [] : ["--expose-gc", "--input-type=module"];
  return (await promisify(execFile)(process.execPath, [...flags, "-e", source])).stdout;
}

test("a failure that nobody awaits is an unhandled rejection", async () => {
  const output = await runProgram(`
process.on("unhandledRejection", (error, promise) => console.log(calls.get(promise)));
const calls = new Map([
  [topic.group("billing").run(() => {}), "run"],
  [log.createTopic("other"), "createTopic"],
  [topic.latest(["a"]), "latest"],
  [topic.transact(["a"], () => []), "transact"],
  [topic.append("a"), "append"],
  [topic.appendAll(["a"]), "appendAll"],
]);`);
  assert.deepEqual(output.trim().split("\n").sort(), [
    "append",
    "appendAll",
    "createTopic",
    "latest",
    "run",
    "transact",
  ]);
});

test("short appends fill the buffer at about 64 MiB of memory", async () => {
  const output = await runProgram(`
const used = () => {
  globalThis.Bun ? Bun.gc(true) : gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
};
const before = used();
for (let at = 0; at < 110_000; at += 1) topic.append("x");
const usedMiB = (used() - before) / 2 ** 20;
const { code } = await topic.append("x").catch((error) => error);
console.log(JSON.stringify({ code, usedMiB }));
process.exit();`);
  const { code, usedMiB } = JSON.parse(output) as { code: string; usedMiB: number };
  assert.equal(code, "resource_exhausted");
  assert.ok(usedMiB < 80, `${usedMiB} MiB`);
});
