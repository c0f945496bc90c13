import assert from "node:assert/strict";
import { test } from "node:test";
import { pause } from "../../src/base/pause.ts";
import { ClusterChoice } from "../../src/client-core/cluster-choice.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

/** @param world for each address, its cluster, "silent", "dead", or "" for an older server */
function client(world: Record<string, string>) {
  const clock = new SimClock();
  const seen = { probeCount: 0, warnings: [] as string[] };
  const identify = async (url: string, signal: AbortSignal) => {
    seen.probeCount += 1;
    if (world[url] === "dead") throw new Error("Connection refused");
    if (world[url] === "silent") await pause(clock, 1e9, signal);
    return world[url];
  };
  const warn = (text: string) => seen.warnings.push(text);
  const choice = new ClusterChoice(Object.keys(world), identify, clock, warn);
  /** @returns the cluster that a call names, its fault, or "waiting" after this much simulated time */
  const call = async (url: string, ms = 0, signal = new AbortController().signal) => {
    const result = choice.check(url, signal).then((fault) => fault ?? choice.id ?? "any");
    await settle();
    for (let passedMs = 0; passedMs < ms; passedMs += 50) await clock.advance(50).then(settle);
    return await Promise.race([result, "waiting"]);
  };
  const refuse = (url: string) => {
    const failure = { reason: "WRONG_SERVER", message: "", isRetryable: true, mayBeDone: false };
    choice.failed(url, { ...failure, metadata: { clusterId: `${world[url]}` } });
  };
  return { world, clock, choice, seen, call, refuse };
}

test("a call does not wait for a dead address, or for a silent one beside a majority", async () => {
  assert.equal(await client({ a: "x", b: "dead", c: "dead" }).call("a"), "x");
  assert.equal(await client({ a: "silent", b: "x", c: "x" }).call("b"), "x");
  assert.equal(await client({ a: "", b: "", c: "" }).call("a"), "any");
  assert.equal(await client({ a: "silent" }).call("a"), "any");
});

test("concurrent calls share one survey, and a majority needs no other", async () => {
  const { call, clock, seen } = client({ a: "x", b: "x", c: "x" });
  assert.deepEqual(await Promise.all([call("a"), call("a", 50)]), ["x", "x"]);
  await clock.advance(60_000);
  assert.deepEqual([await call("a"), seen.probeCount], ["x", 3]);
});

test("a silent address delays only the first call, even if that call gives up", async () => {
  const { call } = client({ a: "x", b: "silent" });
  const timeout = new AbortController();
  assert.equal(await call("a", 100, timeout.signal), "waiting");
  timeout.abort();
  assert.equal(await call("a", 500), "x");
  assert.equal(await call("a"), "x");
});

test("calls wait for surveys until any server has responded", async () => {
  const early = client({ a: "dead", b: "dead", c: "dead" });
  await early.call("a");
  Object.assign(early.world, { a: "y", b: "x", c: "x" });
  assert.match(await early.call("a"), /belongs to cluster y/);

  const { call, choice } = client({ a: "silent", b: "silent" });
  choice.heard();
  assert.deepEqual([await call("a", 2_100), await call("a")], ["any", "any"]);
});

test("a client that has found only the wrong server leaves it when the others return", async () => {
  const { world, call, clock, seen } = client({ a: "y", b: "dead", c: "dead" });
  assert.equal(await call("a"), "y");
  Object.assign(world, { b: "x", c: "x" });
  await clock.advance(10_000);
  await call("a");
  assert.match(await call("a"), /belongs to cluster y/);
  assert.equal(seen.warnings.length, 2);
});

test("a client keeps its cluster while that is down, and uses a repaired address again", async () => {
  const { world, call, refuse } = client({ a: "x", b: "x", c: "x" });
  await call("a");
  Object.assign(world, { a: "y", b: "dead", c: "dead" });
  refuse("a");
  assert.match(await call("a"), /belongs to cluster y/);
  world["a"] = "x";
  assert.equal(await call("a"), "x");
});

test("a slow response does not end a conflict", async () => {
  const { world, call } = client({ a: "y", b: "x" });
  assert.match(await call("a"), /different clusters \(a to y, b to x\)/);
  world["b"] = "silent";
  assert.match(await call("a", 600), /different clusters/);
});
