// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { RELAY_PRODUCER_PREFIX } from "../../../src/base/job-identity.ts";
import { ORDER_NONE } from "../../../src/topics/definitions/settings.ts";
import type { ReceiveResult } from "../../../src/topics/delivery/calls.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
  OUTCOME_RENEWED,
} from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { jobsOf, receive, settle, withTime } from "../delays/jobs.ts";
import { CALLER, Queue } from "./queue.ts";

// Goal: a running job whose cancellation was requested ends as done or as canceled, and harms no other job.

const LEASE_MS = 10_000;
const WITH_IDS = { deduplicationWindowMs: 3_600_000 };

function report(queue: Queue, { received }: ReceiveResult, outcome: number, ...offsets: number[]) {
  const deliveryId = received.delivered?.deliveryId ?? 0;
  const settlements = [{ deliveryId, offsets, outcome, delayMs: undefined, reason: "" }];
  return queue.topic.groups.settle({ group: "g", member: "m", sequence: 0, settlements });
}

/** Returns the offset and the attempt of each record of the next delivery. */
async function next(queue: Queue, member = "other"): Promise<string[]> {
  const { offsets = [], attempts = [] } =
    (await queue.receive(100, member)).received.delivered ?? {};
  return offsets.map((offset, at) => `${offset} #${attempts[at]}`);
}

const ENDINGS: Record<string, (queue: Queue, running: ReceiveResult) => Promise<unknown>> = {
  "a failure": (queue, running) => report(queue, running, OUTCOME_FAILED, 0),
  "a permanent failure": (queue, running) => report(queue, running, OUTCOME_DEAD_LETTER, 0),
  "a release": (queue, running) => report(queue, running, OUTCOME_RELEASED, 0),
  "a postponement": ({ topic }, running) =>
    settle(topic, "g", running, { outcome: OUTCOME_RELEASED, delayMs: 60_000 }),
  "an expired lease": ({ clock }) => clock.advance(LEASE_MS + 1_000),
};

for (const [what, end] of Object.entries(ENDINGS)) {
  test(`${what} cancels the job, and only then frees its key, its slot and its ID`, async () => {
    for (const attemptsMax of [1, 5]) {
      const queue = await Queue.start(
        { leaseMs: LEASE_MS, attemptsMax, concurrencyMax: 1 },
        WITH_IDS,
      );
      await queue.append("a", "", { id: "x" });
      const running = await queue.receive(1);
      await queue.append("a");
      assert.equal(await queue.cancel(0), "running");
      assert.equal((await queue.get(0)).isCancelRequested, undefined);
      const { state, isCancelRequested } = await queue.cancelRunning(0);
      assert.deepEqual([state, isCancelRequested], ["running", true]);
      assert.equal(await queue.append("a", "", { id: "x" }), 0);
      await queue.append("b");
      assert.deepEqual(await next(queue), []);

      const waiting = queue.get(0, 60_000);
      await end(queue, running);
      assert.equal((await withTime(queue.clock, waiting)).state, "canceled");
      assert.equal((await report(queue, running, OUTCOME_DONE, 0)).lostCount, 1);
      assert.equal((await queue.cancelRunning(0)).state, "canceled");
      const { failed, expired, deadLettered } = (await queue.topic.groups.activity("g")).outcomes;
      assert.deepEqual([failed, expired, deadLettered], [0, 0, 0]);
      assert.equal(await queue.append("a", "", { id: "x" }), 3);
      assert.deepEqual(await next(queue), ["1 #1"]);
      await queue.stop();
    }
  });
}

test("a job that is acknowledged first is done, and keeps its ID", async () => {
  const queue = await Queue.start({ leaseMs: LEASE_MS, order: ORDER_NONE }, WITH_IDS);
  for (const id of "xy") await queue.append("", "", { id });
  const running = await queue.receive();
  await queue.cancelRunning(0);
  assert.equal((await report(queue, running, OUTCOME_DONE, 0)).lostCount, 0);
  assert.equal((await queue.cancelRunning(0)).state, "done");
  assert.equal(await queue.append("", "", { id: "x" }), 0);
  await queue.clock.advance(LEASE_MS / 2);
  assert.equal((await report(queue, running, OUTCOME_RENEWED, 1)).leaseEndsAfterMs, LEASE_MS);
  await queue.stop();
});

test("a delayed job is canceled by the offset of its append, which frees its ID", async () => {
  const queue = await Queue.start({}, WITH_IDS);
  await queue.append("a", "", { id: "x", delayMs: 10 });
  await queue.clock.advance(1_000);
  const running = await queue.receive();
  assert.equal((await queue.cancelRunning(0)).offset, 1);
  await report(queue, running, OUTCOME_RELEASED, 1);
  assert.deepEqual(await queue.states(0, 1), ["canceled", "canceled"]);
  assert.equal(await queue.append("a", "", { id: "x" }), 2);
  assert.equal((await queue.cancelRunning(2)).state, "canceled");
  await queue.stop();
});

test("if a member dies, the other jobs of its delivery return as they would without the request", async () => {
  for (const isRequested of [false, true]) {
    const queue = await Queue.start({ leaseMs: LEASE_MS });
    for (const key of "ab") await queue.append(key);
    await queue.receive();
    if (isRequested) await queue.cancelRunning(0);
    await queue.clock.advance(LEASE_MS + 1_000);
    assert.deepEqual(await next(queue), isRequested ? ["1 #2"] : ["0 #2", "1 #2"]);
    await queue.stop();
  }
});

for (const attemptsMax of [5, 1]) {
  test(`the lease is renewed until the other jobs are settled (${attemptsMax} attempts)`, async () => {
    const queue = await Queue.start({ leaseMs: LEASE_MS, attemptsMax });
    for (const key of "ab") await queue.append(key);
    const running = await queue.receive();
    await queue.cancelRunning(0);
    const renew = async () => {
      await queue.clock.advance(LEASE_MS * 0.6);
      const { lost, canceled, isRenewalRefused } = await report(queue, running, OUTCOME_RENEWED, 0);
      return [lost, canceled, isRenewalRefused];
    };
    for (let count = 0; count < 3; count += 1) assert.deepEqual(await renew(), [[], [0], false]);
    // The replay of the log must renew the lease too.
    await queue.restart(true);
    await withTime(queue.clock, queue.get(0));
    assert.deepEqual(await queue.states(0, 1), ["running", "running"]);
    await report(queue, running, OUTCOME_DONE, 1);
    assert.deepEqual(await renew(), [[0], [0], true]);
    await queue.clock.advance(LEASE_MS * 0.6);
    assert.deepEqual(await queue.states(0, 1), ["canceled", "done"]);
    await queue.stop();
  });
}

test("with one attempt, the other jobs of an expired delivery still do not run twice", async () => {
  const queue = await Queue.start({ leaseMs: LEASE_MS, attemptsMax: 1 });
  for (const key of "ab") await queue.append(key);
  await queue.receive();
  await queue.cancelRunning(0);
  await queue.clock.advance(LEASE_MS + 1_000);
  assert.deepEqual(await queue.states(0, 1), ["canceled", "dead-letter"]);
  await queue.stop();
});

test("a waiting call of the same worker reports the cancellation once, and no other call does", async () => {
  const queue = await Queue.start();
  const { groups } = queue.topic;
  const [own, other] = ["host.1.0123456789abcdef", "host.1.fedcba9876543210"];
  for (const key of "ab") await queue.append(key);
  await queue.receive(2, `${own}-1`);
  const stranger = receive(queue.topic, "g", `${other}-1`, 5_000);
  const sibling = receive(queue.topic, "g", `${own}-2`, 20_000);
  await queue.clock.advance(100);
  await queue.cancelRunning(0);
  assert.deepEqual((await sibling).settled.canceled, [0]);
  assert.equal(groups.hasCancellationFor("g", own), false);

  await queue.cancelRunning(1);
  assert.deepEqual(
    [own, other].map((one) => groups.hasCancellationFor("g", one)),
    [true, false],
  );
  assert.equal((await withTime(queue.clock, stranger)).settled.canceled, undefined);
  const later = receive(queue.topic, "g", `${own}-2`, 20_000);
  await queue.clock.advance(10);
  assert.deepEqual((await later).settled.canceled, [1]);
  await queue.stop();
});

const INTERRUPTIONS: Record<string, (queue: Queue) => Promise<void>> = {
  "a checkpoint": (queue) => queue.restart(false),
  "a power cut": (queue) => queue.restart(true),
  "a restore": async (queue) => queue.restore(await queue.capture()),
  "a restore to an earlier offset": async (queue) => queue.restore(await queue.capture(), 2),
};

for (const [what, interrupt] of Object.entries(INTERRUPTIONS)) {
  test(`the request survives ${what}`, async () => {
    const queue = await Queue.start({ leaseMs: LEASE_MS }, WITH_IDS);
    for (const id of "abc") await queue.append(id, id, { id });
    await queue.receive();
    for (const offset of [0, 2]) await queue.cancelRunning(offset);
    await interrupt(queue);
    assert.equal((await withTime(queue.clock, queue.get(0))).isCancelRequested, true);
    await queue.clock.advance(LEASE_MS + 2_000);
    assert.deepEqual(await queue.states(0), ["canceled"]);
    await queue.append("a", "again", { id: "a" });
    assert.deepEqual(
      jobsOf(await queue.receive()).map(({ value }) => value),
      ["b", "again"],
    );
    await queue.stop();
  });
}

const CANCELLATIONS: Record<string, (queue: Queue) => Promise<unknown>> = {
  waiting: (queue) => queue.cancel(0),
  delayed: (queue) => queue.cancel(0),
  running: async (queue) => {
    const running = await queue.receive();
    await queue.cancelRunning(0);
    await queue.restart(false);
    await withTime(queue.clock, queue.get(0));
    await report(queue, running, OUTCOME_RELEASED, 0);
  },
  dead: async (queue) => {
    await report(queue, await queue.receive(), OUTCOME_DEAD_LETTER, 0);
    await queue.topic.jobs.skip({ group: "g", offsets: [0], includesRetrying: false }, CALLER);
  },
};

for (const [what, cancel] of Object.entries(CANCELLATIONS)) {
  test(`a relay that repeats a row does not bring back a ${what} job that was canceled`, async () => {
    const queue = await Queue.start({}, WITH_IDS);
    const relay = async () => {
      const id = `${RELAY_PRODUCER_PREFIX}outbox`;
      const { epoch } = await queue.topic.openProducer(id);
      const options = [{ index: 0, id: "row", delayMs: what === "delayed" ? 60_000 : 0 }];
      const producer = { id, epoch, sequence: 0 };
      return await queue.topic.produce({ records: [keyed("a", "")], options, producer });
    };
    await relay();
    await cancel(queue);
    assert.equal(await queue.cancel(0), "canceled");
    assert.deepEqual((await relay()).duplicates, [{ index: 0, offset: 0 }]);
    await queue.stop();
  });
}

test("retention may remove a job while it is being canceled", async () => {
  const queue = await Queue.start();
  for (const key of "aab") await queue.append(key);
  const running = await queue.receive();
  for (const offset of [0, 1]) await queue.cancelRunning(offset);
  await queue.topic.trim(2);
  await report(queue, running, OUTCOME_RELEASED, 0, 1, 2);
  assert.deepEqual(await next(queue), ["2 #1"]);
  await queue.stop();
});
