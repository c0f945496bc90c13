import assert from "node:assert/strict";
import { test } from "node:test";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import type { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { keyed } from "../../support/keyed-records.ts";
import { settle, withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const HOUR_MS = 3_600_000;
const SETTINGS = { attemptsMax: 5, continuesPastDeadLetters: 0 };
const FAILED = { outcome: OUTCOME_FAILED, delayMs: HOUR_MS };
const UNFINISHED = ["retrying", "dead-letter", "blocked", "blocked", "delayed"];

/** Returns a queue at its end, whose jobs are {@link UNFINISHED} up to offset 4, and done from 5 to 7. */
async function withUnfinishedJobs(): Promise<Queue> {
  const queue = await Queue.start(SETTINGS);
  for (const key of "abab") await queue.append(key);
  await queue.append("c", "", { delayMs: HOUR_MS });
  await settle(queue.topic, "g", await queue.receive(1), FAILED);
  await settle(queue.topic, "g", await queue.receive(1), { outcome: OUTCOME_DEAD_LETTER });
  for (const key of "xyz") await queue.append(key);
  await queue.drain();
  assert.deepEqual(await queue.states(0, 1, 2, 3, 4, 7), [...UNFINISHED, "done"]);
  return queue;
}

test("a move back keeps the unfinished jobs before its target, also when it is repeated", async () => {
  const queue = await withUnfinishedJobs();
  for (let times = 0; times < 2; times += 1)
    assert.equal((await queue.topic.groups.move("g", 6)).skippedRecords, 0);
  await queue.restart(false);
  assert.deepEqual(await queue.states(0, 1, 2, 3, 4, 5, 6), [...UNFINISHED, "done", "queued"]);
  assert.equal((await queue.get(0)).attempts, 1);
  await queue.topic.groups.retryDeadLetters("g", [], true);
  await queue.drain();
  assert.deepEqual(await queue.states(0, 1, 2, 3, 6, 7), Array(6).fill("done"));
  await queue.stop();
});

for (const isPowerCut of [false, true]) {
  test(`a running job that fails during a move back is kept (power cut: ${isPowerCut})`, async () => {
    const queue = await Queue.start(SETTINGS);
    for (const key of "abc") await queue.append(key);
    const running = await queue.receive(1);
    await queue.drain();
    assert.equal((await queue.topic.groups.move("g", 2)).inFlightRecords, 1);
    await queue.restart(isPowerCut);
    await settle(queue.topic, "g", running, FAILED);
    assert.deepEqual(await queue.states(0, 1, 2), ["retrying", "done", "queued"]);
    await queue.stop();
  });
}

test("a move back does not revive the jobs that a pending move has skipped", async () => {
  const queue = await Queue.start(SETTINGS);
  for (const key of "aab") await queue.append(key);
  const running = await queue.receive(1);
  await queue.drain();
  assert.equal((await queue.topic.groups.move("g", 3)).skippedRecords, 2);
  await queue.topic.groups.move("g", 2);
  await settle(queue.topic, "g", running, FAILED);
  assert.deepEqual(await queue.states(0, 1, 2), ["moved-past", "moved-past", "queued"]);
  await queue.stop();
});

test("a move back keeps packed dead letters that were retried, and the jobs behind them", async () => {
  const queue = await Queue.start(SETTINGS);
  const records = Array.from({ length: 200 }, (_, at) => keyed(`k${at}`, ""));
  await queue.topic.produce({ records });
  await settle(queue.topic, "g", await queue.receive(200), { outcome: OUTCOME_DEAD_LETTER });
  await queue.topic.produce({ records });
  await queue.drain();
  const groups = queue.topic.groups as GroupsHandle;
  await groups.update("g", { paused: 1 }, []);
  await groups.retryDeadLetters("g", []);
  assert.ok(groups.led.group("g").state.packed.retriedCount > 0);
  const preview = { skipsUnfinished: true, validateOnly: true };
  assert.equal((await groups.move("g", 150, preview)).skippedRecords, 150);
  await groups.move("g", 300);
  assert.equal((await queue.status()).lagRecords, 400);
  await groups.update("g", { paused: 0 }, []);
  assert.equal((await queue.drain()).length, 400);
  await queue.stop();
});

test("a move that skips jobs counts them, and changes nothing if it only validates", async () => {
  const queue = await withUnfinishedJobs();
  const skipped = async (...call: [offset: number, options?: object]) => {
    const moving = queue.topic.groups.move("g", call[0], { ...call[1], validateOnly: true });
    return (await withTime(queue.clock, moving)).skippedRecords;
  };
  assert.equal(await skipped(8), 3);
  assert.equal(await skipped(8, { isToTime: true }), 0);
  assert.equal(await skipped(3, { skipsUnfinished: true }), 2);
  for (const key of "pqr") await queue.append(key);
  await queue.cancel(8);
  await queue.restart(false);
  assert.equal(await skipped(10), 4);
  assert.deepEqual(await queue.states(0, 1, 2, 3, 4), UNFINISHED);
  assert.equal((await queue.topic.groups.move("g", 10)).skippedRecords, 4);
  assert.deepEqual(await queue.states(0, 1, 9, 10), [
    "moved-past",
    "dead-letter",
    "moved-past",
    "queued",
  ]);
  await queue.stop();
});

for (const skipsUnfinished of [false, true]) {
  test(`a move back keeps the times of retrying and rescheduled jobs (skips unfinished: ${skipsUnfinished})`, async () => {
    const queue = await Queue.start(SETTINGS);
    for (const key of ["a", "b", "", "c", "a"]) await queue.append(key);
    for (let left = 3; left > 0; left -= 1)
      await settle(queue.topic, "g", await queue.receive(1), FAILED);
    await queue.reschedule(1, { delayMs: 3 * HOUR_MS });
    await queue.reschedule(3, { delayMs: 2 * HOUR_MS });
    await queue.drain();
    const dueSeconds = () =>
      Promise.all(
        [0, 1, 2, 3].map(async (one) => Math.round(((await queue.get(one)).dueTimeUs ?? 0) / 1e6)),
      );
    const before = await dueSeconds();
    await queue.topic.groups.move("g", 0, { skipsUnfinished });
    await queue.restart(true);
    await queue.drain();
    assert.deepEqual(await queue.states(0, 1, 2, 3, 4), [...Array(4).fill("retrying"), "blocked"]);
    assert.deepEqual(await dueSeconds(), before);
    await queue.clock.advance(1.5 * HOUR_MS);
    await queue.drain();
    assert.deepEqual(await queue.states(0, 1, 2, 3), ["done", "retrying", "done", "retrying"]);
    await queue.stop();
  });
}

test("a job that fails while a move back waits keeps its delay, also after a restart", async () => {
  const queue = await Queue.start(SETTINGS);
  await queue.append("a");
  const running = await queue.receive(1);
  await queue.topic.groups.move("g", 0);
  await queue.restart(false);
  await settle(queue.topic, "g", running, FAILED);
  await queue.drain();
  assert.deepEqual(await queue.states(0), ["retrying"]);
  await queue.clock.advance(1.5 * HOUR_MS);
  await queue.drain();
  assert.deepEqual(await queue.states(0), ["done"]);
  await queue.stop();
});
