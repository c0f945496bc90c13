import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../src/base/environment.ts";
import { pause } from "../../src/base/pause.ts";
import { AddressHealth, quietMsOf } from "../../src/client-core/address-health.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";

const SILENT = "the server stopped responding";
const NEVER = 1e9;

/** @param delaysMs how long each address takes to respond to a probe */
function addresses(delaysMs: Record<string, number>, stale: readonly string[] = []) {
  const time = new SimClock();
  const state = { blockedUntilMs: 0, probeCount: 0 };
  /** After a blocked event loop, timers run before responses are read. */
  const blockable = (lagMs: number): Clock => ({
    monotonicMs: () => time.monotonicMs(),
    wallUs: () => time.wallUs(),
    schedule(delayMs, callback) {
      let cancel = time.schedule(delayMs, () => {
        const leftMs = state.blockedUntilMs - time.monotonicMs();
        if (leftMs > 0) cancel = time.schedule(leftMs + lagMs, callback);
        else callback();
      });
      return () => cancel();
    },
  });
  const probe = async (url: string, signal: AbortSignal) => {
    state.probeCount += 1;
    await pause(blockable(25), delaysMs[url] ?? NEVER, signal);
    return !stale.includes(url);
  };
  const health = new AddressHealth(Object.keys(delaysMs), probe, blockable(0));
  const faults: string[] = [];
  const watch = (method = "LogService/Produce") =>
    health.watch("a", quietMsOf(method), (fault) => faults.push(fault));
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left -= 25) {
      await settle();
      await time.advance(25);
    }
    await settle();
  };
  return { time, state, health, faults, watch, pass };
}

test("the calls that wait at a silent address share one check, and all give up", async () => {
  const { state, faults, watch, pass } = addresses({ a: NEVER, b: 1 });
  for (let count = 0; count < 20; count += 1) watch();
  await pass(3_000);
  assert.deepEqual([faults, state.probeCount], [Array(20).fill(SILENT), 3]);
});

test("a stale server is left without a grace period", async () => {
  const { faults, watch, pass } = addresses({ a: 1, b: 1 }, ["a"]);
  watch();
  await pass(1_200);
  assert.deepEqual(faults, ["the server is not ready"]);
});

for (const [name, delaysMs, stale] of [
  ["a busy server responds to probes late", { a: 1_400, b: 1 }, []],
  ["a slow link delays all probes", { a: 4_000, b: 1_500 }, []],
  ["no server responds", { a: NEVER, b: NEVER }, []],
  ["the other server is stale", { a: NEVER, b: 1 }, ["b"]],
] as const) {
  test(`a call keeps waiting if ${name}`, async () => {
    const { faults, watch, pass } = addresses(delaysMs, stale);
    watch();
    await pass(10_000);
    assert.deepEqual(faults, []);
  });
}

test("a blocked event loop is not taken for silence, in any step of a check", async () => {
  for (const beforeMs of [500, 1_200, 1_700]) {
    const { time, state, faults, watch, pass } = addresses({ a: 900, b: 1 });
    watch();
    await pass(beforeMs);
    state.blockedUntilMs = time.monotonicMs() + 3_000;
    await pass(6_000);
    assert.deepEqual(faults, [], `${beforeMs}`);
  }
});

test("an address is not probed while it responds to other calls, or after the call has ended", async () => {
  const { state, health, watch, pass } = addresses({ a: NEVER, b: 1 });
  const stop = watch("FollowService/Follow");
  for (let count = 0; count < 5; count += 1) {
    health.heard("a");
    await pass(1_500);
  }
  stop();
  await pass(3_000);
  assert.equal(state.probeCount, 0);
});

test("another call takes over the check of a call that has ended", async () => {
  const { faults, watch, pass } = addresses({ a: NEVER, b: 1 });
  const stop = watch();
  watch();
  await pass(1_200);
  stop();
  await pass(2_000);
  assert.deepEqual(faults, [SILENT]);
});

test("silent addresses get no call until they respond", async () => {
  const delaysMs = { a: NEVER, b: NEVER, c: 1 };
  const { health, watch, pass } = addresses(delaysMs);
  const avoided = () => ["a", "b", "c"].filter((url) => health.needsCheck(url, true));
  watch();
  await pass(3_000);
  assert.deepEqual(avoided(), ["a", "b"]);
  delaysMs.b = 1;
  const checks = ["a", "b"].map((url) => health.check(url, new AbortController().signal));
  await pass(400);
  assert.deepEqual([await Promise.all(checks), avoided()], [[SILENT, undefined], ["a"]]);
});
