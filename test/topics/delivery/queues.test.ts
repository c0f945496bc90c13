// @runtimes bun node

// What the leader does for job queues: pauses, postponements and retries.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import {
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
} from "../../../src/topics/groups/commands.ts";
import { BacklogMemory } from "../../../src/topics/replica/backlog-memory.ts";
import { startQueue } from "./leader-queue.ts";

test("a paused group delivers nothing, accepts settlements, and wakes its members when it is resumed", async (t) => {
  const { groups, clock, append, poll, receive, settle } = await startQueue(t);
  await append("a");
  const held = await receive();
  await groups.update("g", { paused: 1 }, []);
  assert.equal((await settle(held, OUTCOME_DONE)).lostCount, 0);
  assert.equal((await receive()).allSettled, true);

  const woken = t.mock.fn();
  groups.whenReady("g", woken);
  const waiting = poll(60_000);
  await append("bcdefghijkl");
  await clock.advance(5_000);
  const { delivered, allSettled } = await receive();
  assert.deepEqual([delivered, allSettled, woken.mock.callCount()], [undefined, false, 0]);
  const { halt, lagRecords, inFlightRecords } = (await groups.get("g")).status;
  assert.deepEqual([halt, lagRecords, inFlightRecords], ["paused", 11, 0]);

  await groups.update("g", {}, ["paused"]);
  await clock.advance(20);
  assert.deepEqual([(await waiting).delivered?.offsets.length, woken.mock.callCount()], [10, 1]);
});

test("the concurrency bounds early deliveries, and a retry or an expiry frees its slot", async (t) => {
  const queue = await startQueue(t, { concurrencyMax: 2, leaseMs: 5_000 });
  const { groups, clock, append, poll, receive, settle } = queue;
  const status = async () => {
    await clock.advance(20);
    const { inFlightRecords, reachedQuota } = (await groups.get("g")).status;
    return [inFlightRecords, reachedQuota, groups.isReady("g")];
  };
  const [first, , third] = [poll(60_000), poll(60_000), poll(60_000)];
  await clock.advance(20);
  for (const key of "ab") await append(key);
  assert.deepEqual(await status(), [2, undefined, false]);
  for (const key of "cdef") await append(key);
  assert.deepEqual(await status(), [2, "concurrencyMax", false]);
  await settle(await first, OUTCOME_FAILED, 60_000);
  assert.deepEqual((await third).delivered?.offsets, [2]);

  const woken = t.mock.fn();
  groups.whenReady("g", woken);
  await clock.advance(5_100);
  assert.equal(woken.mock.callCount(), 1);
  await groups.update("g", {}, ["concurrencyMax"]);
  assert.ok(((await receive()).delivered?.offsets.length ?? 0) > 1);
});

test("a rate wakes waiting members, and a change applies to them at once", async (t) => {
  const queue = await startQueue(t, { rateMax: 1, ratePeriodMs: 10_000 });
  const { groups, clock, append, poll, receive, settle } = queue;
  await append("abcd");
  await settle(await receive(), OUTCOME_DONE);
  const woken = t.mock.fn();
  groups.whenReady("g", woken);
  await clock.advance(10_000);
  const { delivered, allSettled } = await receive();
  assert.deepEqual([delivered, allSettled, woken.mock.callCount()], [undefined, false, 0]);
  assert.equal((await groups.get("g")).status.reachedQuota, "rateMax");
  await clock.advance(1_000);
  assert.equal(woken.mock.callCount(), 1);
  assert.equal((await groups.get("g")).status.reachedQuota, undefined);
  assert.deepEqual((await receive()).delivered?.offsets, [1]);
  const waiting = poll(60_000);
  await groups.update("g", { rateMax: 100 }, []);
  await clock.advance(200);
  assert.deepEqual((await waiting).delivered?.offsets, [2]);
});

test("a repeated response waits for the rate, and counts again", async (t) => {
  const { groups, clock, append, receive } = await startQueue(t, { rateMax: 1 });
  await append("abc");
  const limits = { recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
  const call = { group: "g", member: "other", sequence: 1, settlements: [], ...limits };
  const ask = () => groups.receive(call, new AbortSource(), new AbortController().signal);
  await ask();
  await clock.advance(2_000);
  assert.deepEqual((await receive()).delivered?.offsets, [1]);
  const answered = t.mock.fn();
  void ask().then(answered);
  await clock.advance(950);
  assert.equal(answered.mock.callCount(), 0);
  await clock.advance(950);
  assert.deepEqual([answered.mock.callCount(), groups.isReady("g")], [1, false]);
});

test("a lost response does not let two jobs start within a long period", async (t) => {
  const settings = { rateMax: 1, ratePeriodMs: 60_000, leaseMs: 600_000 };
  const { groups, clock, append, receive } = await startQueue(t, settings);
  await append("abc");
  const limits = { recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
  const call = { group: "g", member: "other", sequence: 1, settlements: [], ...limits };
  const askAndWait = async (waitMs: number) => {
    const asking = groups.receive(call, new AbortSource(), new AbortController().signal).then(
      ({ received }) => received.delivered?.offsets,
      ({ reason }) => reason,
    );
    await clock.advance(waitMs);
    return await asking;
  };
  assert.deepEqual(await askAndWait(20_000), [0]);
  // No other job has started, so the retry succeeds, and the period begins again.
  assert.deepEqual(await askAndWait(59_000), [0]);
  assert.equal(groups.isReady("g"), false);
  await clock.advance(70_000);
  assert.deepEqual((await receive()).delivered?.offsets, [1]);
  assert.equal(await askAndWait(60_000), "RATE_LIMITED");
  assert.deepEqual(await askAndWait(59_000), [0]);
  assert.equal(groups.isReady("g"), false);
});

test("a postponed record is listed with its reason, and returns without the rest of its key", async (t) => {
  const { groups, clock, append, receive, settle } = await startQueue(t);
  await append("aaa");
  await settle(await receive(), OUTCOME_RELEASED, 5_000);
  const listed = groups
    .listRetrying("g", 0, 10)
    .map((one) => [one.offset, one.attempts, one.reason]);
  assert.deepEqual(listed, [[0, 0, "why"]]);
  await clock.advance(5_000);
  assert.deepEqual((await receive()).delivered?.offsets, [0]);
});

test("the records behind failed ones leave room for other keys, and keep their order", async (t) => {
  const settings = { openMax: 20, keysBehindMax: 5, retryDelayMs: 60_000 };
  const { clock, append, receive, settle } = await startQueue(t, settings);
  await append(Array.from({ length: 401 }, (_, at) => `${Math.floor(at / 10)}`));
  for (let key = 0; key < 40; key += 1) await settle(await receive(), OUTCOME_FAILED);
  const healthy = await receive();
  assert.deepEqual(healthy.delivered?.offsets, [400]);
  await settle(healthy, OUTCOME_DONE);

  await clock.advance(75_000);
  const done: number[] = [];
  for (let next = await receive(); next.delivered !== undefined; next = await receive()) {
    done.push(...next.delivered.offsets);
    await settle(next, OUTCOME_DONE);
  }
  // A stable sort: it keeps the order in which each key's records came.
  done.sort((left, right) => Math.floor(left / 10) - Math.floor(right / 10));
  assert.deepEqual(
    done,
    Array.from({ length: 400 }, (_, at) => at),
  );
});

test("a scrape does not read the backlog behind a retry", async (t) => {
  const { append, clock, life, receive, settle } = await startQueue(t);
  await append("a");
  await settle(await receive(), OUTCOME_RELEASED, 60_000);
  await append(`b${"a".repeat(500)}`);
  const reads = t.mock.method(BacklogMemory.prototype, "inTurn");
  new TopicMetrics(() => life.node, ["t"], 0, clock).read();
  await clock.advance(20);
  assert.equal(reads.mock.callCount(), 1, "the first job tells the waiting time");
});
