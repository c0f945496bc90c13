// @runtimes bun node

// Keys whose first record is set aside while a run of them is with a member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { hasReason, ProglogError } from "../../../src/base/errors.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";

const NOT_DRAINING = new AbortController().signal;
const CALL = { group: "g", member: "m", sequence: 0 };
const RUN = 100;

/** The answer to a call for up to {@link RUN} records that does not wait. */
async function receive(life: Life) {
  const { groups } = life.node.topics.topic("t");
  const call = { ...CALL, settlements: [], recordsMax: RUN, bytesMax: 100_000, waitMs: 0 };
  const receiving = groups.receive(call, new AbortSource(), NOT_DRAINING);
  await life.clock.advance(20);
  return (await receiving).received;
}

/** Takes up to {@link RUN} records, and settles the first `count` of them. @returns the offsets of all */
async function work(life: Life, outcome: number, count = RUN): Promise<readonly number[]> {
  const { groups } = life.node.topics.topic("t");
  const received = await receive(life);
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  const settlement = { deliveryId, outcome, delayMs: undefined, reason: "" };
  const settlements = [{ ...settlement, offsets: offsets.slice(0, count) }];
  if (offsets.length > 0) await groups.settle({ ...CALL, settlements });
  return offsets;
}

function range(from: number, length: number): readonly number[] {
  return Array.from({ length }, (_, at) => from + at);
}

/** So many keys with a run each, of which the first record is set aside; then a run of records with keys of their own. */
async function startWithDeadLetters(keys: number) {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  for (const key of range(0, keys)) {
    await topic.produce({ records: range(0, RUN).map(() => keyed(`bad-${key}`, "x")) });
  }
  await topic.produce({ records: range(0, RUN).map((key) => keyed(`good-${key}`, "x")) });
  for (const _ of range(0, keys)) await work(life, OUTCOME_DEAD_LETTER, 1);
  return { life, topic };
}

test("other keys go on beside any number of runs whose first record is set aside", async () => {
  const { life: first, topic: before } = await startWithDeadLetters(20);
  assert.deepEqual(await work(first, OUTCOME_DONE), range(20 * RUN, RUN));
  const { waitingRecords, keysBehind, deadLetters } = (await before.groups.get("g")).status;
  assert.deepEqual([waitingRecords, keysBehind, deadLetters], [2 * (RUN - 1), 18, 20]);
  await stop(first);

  const life = await startNode({ fs: first.fs.reopen(), seed: 2 });
  const topic = life.node.topics.topic("t");
  await topic.groups.retryDeadLetters("g", []);
  const done: number[] = [];
  for (let left = 100; left > 0 && done.length < 20 * RUN; left -= 1) {
    done.push(...(await work(life, OUTCOME_DONE)));
  }
  // A stable sort: it keeps the order in which each key's records came.
  const byKey = done.sort((left, right) => Math.floor(left / RUN) - Math.floor(right / RUN));
  assert.deepEqual(byKey, range(0, 20 * RUN));
  await stop(life);
});

/** Whether a call that does not wait is told that all is settled. */
async function isAllSettled(life: Life): Promise<boolean> {
  return (await receive(life)).allSettled;
}

test("all is settled when only records wait whose key is closed", async () => {
  const { life, topic } = await startWithDeadLetters(1);
  await work(life, OUTCOME_DONE);
  assert.equal((await topic.groups.get("g")).status.waitingRecords, RUN - 1);
  assert.equal(await isAllSettled(life), true);
  await topic.produce({ records: [keyed("good-0", "x")] });
  await work(life, OUTCOME_FAILED);
  assert.equal(await isAllSettled(life), false, "a record waits for its next attempt");
  await stop(life);
});

test("new records of a closed key count in the lag as blocked, and come in order after a retry", async () => {
  const { life, topic } = await startWithDeadLetters(1);
  await work(life, OUTCOME_DONE);
  for (const added of range(1, 2)) {
    await topic.produce({ records: [keyed("bad-0", "x")] });
    assert.equal(await isAllSettled(life), true);
    const { lagRecords, blockedRecords, keysBehind } = (await topic.groups.get("g")).status;
    const count = RUN - 1 + added;
    assert.deepEqual([lagRecords, blockedRecords, keysBehind], [count, count, 1]);
  }
  await topic.groups.retryDeadLetters("g", []);
  const done = [...(await work(life, OUTCOME_DONE)), ...(await work(life, OUTCOME_DONE))];
  assert.deepEqual(done, [...range(0, RUN), ...range(2 * RUN, 2)]);
  await stop(life);
});

test("on a full disk calls are answered when only records of a closed key are new", async () => {
  const { life, topic } = await startWithDeadLetters(1);
  await work(life, OUTCOME_DONE);
  life.fs.setCapacity(life.fs.usedBytes);
  let refusal: unknown;
  for (let left = 200; left > 0 && refusal === undefined; left -= 1) {
    topic.produce({ records: [keyed("bad-0", "x".repeat(20_000))] }).catch((error: unknown) => {
      refusal = error;
    });
    await life.clock.advance(50);
  }
  assert.ok(hasReason(refusal, "DISK_FULL"));
  assert.deepEqual([await isAllSettled(life), await isAllSettled(life)], [true, true]);
  life.fs.setCapacity(Number.POSITIVE_INFINITY);
  await life.clock.advance(30_000);
  assert.equal(await isAllSettled(life), true);
  assert.equal((await topic.groups.get("g")).status.position, topic.status().nextOffset);
  await stop(life);
});

for (const isAborted of [false, true]) {
  test(`a trim${isAborted ? " whose caller has left" : ""} that removes a dead letter gives a waiting member the key's next record`, async () => {
    const { life, topic } = await startWithDeadLetters(1);
    await work(life, OUTCOME_DONE);
    const call = { ...CALL, settlements: [], recordsMax: 1, bytesMax: 1_000, waitMs: 20_000 };
    let offsets: readonly number[] | undefined;
    void topic.groups.receive(call, new AbortSource(), NOT_DRAINING).then(({ received }) => {
      offsets = received.delivered?.offsets;
    });
    await life.clock.advance(20);
    const caller = new AbortSource();
    const trimming = topic.trim(1, { caller }).catch(() => {});
    if (isAborted) caller.abort(new ProglogError("INTERNAL", "The caller has left"));
    await Promise.all([trimming, life.clock.advance(20)]);
    assert.deepEqual(offsets, [1]);
    await stop(life);
  });
}
