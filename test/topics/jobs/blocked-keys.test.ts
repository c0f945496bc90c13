// @runtimes bun

// Goal: with more than a thousand blocked keys, the status becomes exact, and stays so without reading the backlog again.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { pause } from "../../../src/base/pause.ts";
import { TopicMetrics } from "../../../src/cluster/status/metrics.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import type { SearchedJobs } from "../../../src/topics/groups/jobs/job.ts";
import type { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { keyed } from "../../support/keyed-records.ts";
import { settle, withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const KEYS = 1_200;
const JOBS = 3 * KEYS;

/** Gives each key a dead letter and three further jobs, which take several scans. */
async function blocked(): Promise<Queue> {
  const queue = await Queue.start();
  const append = (value: string) =>
    queue.topic.produce({
      records: Array.from({ length: KEYS }, (_, at) => keyed(`k${at}`, value)),
    });
  await append("");
  while ((await queue.status()).deadLetters < KEYS)
    await settle(queue.topic, "g", await queue.receive(600), { outcome: OUTCOME_DEAD_LETTER });
  // This makes the leader pack the last dead letters.
  await queue.receive();
  for (let count = 0; count < JOBS; count += KEYS)
    await withTime(queue.clock, append("x".repeat(800)));
  await queue.clock.advance(1_000);
  return queue;
}

async function figuresOf(queue: Queue) {
  const { queued, blockedByDeadLetter, blockedKeys, isEstimated } =
    (await queue.status()).jobCounts ?? {};
  const { waitMs } = await queue.topic.groups.activity("g");
  return {
    queued,
    blocked: blockedByDeadLetter,
    keys: blockedKeys,
    isEstimated,
    waits: waitMs && 1,
  };
}

/** Returns the figures after the work that one call has begun. */
async function settledFiguresOf(queue: Queue) {
  await figuresOf(queue);
  await queue.clock.advance(1_000);
  return await figuresOf(queue);
}

const EXACT = { queued: 0, blocked: JOBS, keys: KEYS, isEstimated: false, waits: 0 };

/** Checks that one call is exact. Its only reads are those of single jobs, such as the oldest one. */
async function checkCheap(t: TestContext, queue: Queue, expected: object): Promise<void> {
  const { mock } = t.mock.method((queue.topic.groups as GroupsHandle).led.reader, "readRun");
  assert.deepEqual(await figuresOf(queue), expected);
  const runs = await Promise.all(mock.calls.map(({ result }) => result));
  assert.ok(runs.reduce((sum, run) => sum + (run?.count ?? 0), 0) < 20);
  mock.restore();
}

test("the jobs of many blocked keys are read once, also while the group works", async (t) => {
  const queue = await blocked();
  await queue.cancel(KEYS + 1);
  let expected = { ...EXACT, blocked: JOBS - 1 };
  assert.deepEqual(await settledFiguresOf(queue), expected);
  await checkCheap(t, queue, expected);
  for (let round = 0; round < 3; round += 1) {
    for (const key of ["free", "free", "k5"]) await queue.append(key);
    let running = await queue.receive(1);
    while (running.received.delivered === undefined) running = await queue.receive(1);
    expected = { ...expected, blocked: expected.blocked + 1 };
    await checkCheap(t, queue, { ...expected, queued: 1 });
    await settle(queue.topic, "g", running, { outcome: OUTCOME_DONE });
    await queue.drain();
  }
  await queue.stop();
});

test("the figures follow a canceled dead letter, a rescheduled job and a seek", async (t) => {
  const queue = await blocked();
  assert.deepEqual(await settledFiguresOf(queue), EXACT);
  await queue.cancel(0);
  const freed = { ...EXACT, queued: 3, blocked: JOBS - 3, keys: KEYS - 1 };
  assert.deepEqual(await settledFiguresOf(queue), { ...freed, waits: 1 });
  await queue.reschedule(KEYS, { delayMs: 60_000 });
  // The rescheduled job is retrying, and the other two jobs of its key wait for it.
  const rescheduled = { ...freed, queued: 0, keys: KEYS };
  assert.deepEqual(await settledFiguresOf(queue), rescheduled);
  await checkCheap(t, queue, rescheduled);
  await queue.clock.advance(60_000);
  await checkCheap(t, queue, { ...freed, waits: 1 });
  await queue.topic.groups.move("g", JOBS, { skipsUnfinished: true });
  assert.deepEqual(await settledFiguresOf(queue), {
    ...freed,
    queued: 1,
    blocked: KEYS - 1,
    waits: 1,
  });
  await queue.stop();
});

test("a count ends when no job blocks its key any more", async (t) => {
  const queue = await Queue.start({ retryDelayMs: 60_000 });
  await queue.append("a");
  await settle(queue.topic, "g", await queue.receive(1), { outcome: OUTCOME_FAILED });
  const records = Array.from({ length: 50 }, () => keyed("a", "x".repeat(20_000)));
  for (let count = 0; count < 8; count += 1)
    await withTime(queue.clock, queue.topic.produce({ records }));
  const { reader } = (queue.topic.groups as GroupsHandle).led;
  const readRun = reader.readRun.bind(reader);
  let readEnd = 0;
  const readSlowly: typeof readRun = async (offset, limits) => {
    if (limits.recordsMax > 1) await pause(queue.clock, 100);
    readEnd = Math.max(readEnd, offset);
    return await readRun(offset, limits);
  };
  t.mock.method(reader, "readRun", readSlowly);
  const countJobs = async () => (await withTime(queue.clock, queue.status())).jobCounts;
  assert.equal((await countJobs())?.isEstimated, true);
  await withTime(queue.clock, queue.cancel(0));
  assert.equal((await countJobs())?.queued, 400);
  await queue.clock.advance(5_000);
  assert.ok(readEnd < 300, `The backlog was read up to offset ${readEnd}`);
  await queue.stop();
});

test("a listing has the number of each key", async () => {
  const queue = await blocked();
  const list = () => queue.topic.jobs.listBlocking("g", 0, 2 * KEYS);
  await list();
  await queue.clock.advance(1_000);
  assert.deepEqual(
    (await list()).map(({ blockedRecords }) => blockedRecords),
    Array(KEYS).fill(3),
  );
  await queue.stop();
});

test("passed jobs are listed as queued once their packed dead letter is retried or canceled", async () => {
  const queue = await blocked();
  await queue.append("free");
  let running = await queue.receive(1);
  while (running.received.delivered === undefined) running = await queue.receive(1);
  const list = async () => {
    const offsets: number[] = [];
    for (let from: number | undefined = 0; from !== undefined;) {
      const page: SearchedJobs = await queue.topic.jobs.listQueued("g", from, KEYS);
      offsets.push(...page.found.map(({ offset }) => offset));
      from = page.resumeOffset;
    }
    return offsets;
  };
  const followersOf = (...letters: number[]) =>
    [1, 2, 3].flatMap((round) => letters.map((offset) => round * KEYS + offset));
  assert.deepEqual(await list(), []);
  await queue.topic.groups.retryDeadLetters("g", [5]);
  assert.deepEqual(await list(), [5, ...followersOf(5)]);
  await queue.cancel(0);
  assert.deepEqual(await list(), [5, ...followersOf(0, 5)]);
  await queue.stop();
});

test("the metric of blocked records is absent until it includes those that the group has not read", async () => {
  const queue = await blocked();
  const metrics = new TopicMetrics(() => queue.life.node, ["t"], 1, queue.clock);
  const values = [];
  for (let scrape = 0; scrape < 3; scrape += 1) {
    values.push(metrics.read().find(({ name }) => name === "proglog_group_blocked_records")?.value);
    await queue.clock.advance(1_000);
  }
  assert.deepEqual([values[0], values[1] ?? JOBS, values[2]], [undefined, JOBS, JOBS]);
  await queue.stop();
});
