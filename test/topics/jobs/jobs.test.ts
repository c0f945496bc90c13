import assert from "node:assert/strict";
import { test } from "node:test";
import { DAY_MS } from "../../../src/base/units.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { append, drain, jobsOf, readValues, settle, withTime } from "../delays/jobs.ts";
import { CALLER, Queue } from "./queue.ts";

const DEAD = { outcome: OUTCOME_DEAD_LETTER };
const RETRYING = { outcome: OUTCOME_FAILED, delayMs: 60_000 };

test("the counts and the listings tell blocked jobs from those behind a running one", async () => {
  const queue = await Queue.start();
  const { topic } = queue;
  for (const key of "abcaaabbc") await queue.append(key);
  await settle(topic, "g", await queue.receive(1), DEAD);
  await settle(topic, "g", await queue.receive(1), { outcome: OUTCOME_FAILED, delayMs: 60_000 });
  await queue.receive(1);
  await queue.append("d");
  await queue.receive(1, "other");
  await queue.cancel(4);
  assert.deepEqual(await queue.states(0, 1, 2, 3, 4, 6, 8), [
    "dead-letter",
    "retrying",
    "running",
    "blocked",
    "canceled",
    "blocked",
    "queued",
  ]);
  const { blockingOffset, blockingState } = await queue.get(7);
  assert.deepEqual([blockingOffset, blockingState], [1, "retrying"]);
  assert.deepEqual((await queue.status()).jobCounts, {
    running: 2,
    retrying: 1,
    blockedByDeadLetter: 2,
    blockedByRetry: 2,
    queued: 1,
    blockedKeys: 2,
    isEstimated: false,
  });
  assert.deepEqual(
    (await topic.jobs.listBlocking("g", 0, 9)).map((job) => `${job.state} ${job.blockedRecords}`),
    ["dead-letter 2", "retrying 2"],
  );
  assert.deepEqual(
    topic.jobs.listRunning("g", 0, 9).map(({ offset, member }) => `${offset} ${member}`),
    ["2 m", "9 other"],
  );
  await queue.stop();
});

for (const [blocker, failure] of Object.entries({ "dead-letter": DEAD, retrying: RETRYING })) {
  for (const other of ["running", "retrying"]) {
    test(`the last jobs count as blocked by a ${blocker} job while another key is ${other}`, async () => {
      const queue = await Queue.start();
      const { topic } = queue;
      for (const key of "xk") await queue.append(key);
      const first = await queue.receive(1);
      if (other === "retrying") await settle(topic, "g", first, RETRYING);
      await settle(topic, "g", await queue.receive(1), failure);
      for (const count of [1, 2]) {
        await queue.append("k");
        await queue.receive(1);
        const { queued, blockedKeys } = (await queue.status()).jobCounts ?? {};
        assert.deepEqual([queued, blockedKeys], [0, 1]);
        const [job] = await topic.jobs.listBlocking("g", 0, 9);
        assert.deepEqual([job?.state, job?.blockedRecords], [blocker, count]);
      }
      await queue.cancel(1);
      assert.deepEqual((await queue.receive()).received.delivered?.offsets, [2, 3]);
      await queue.stop();
    });
  }
}

test("a permanent failure counts as one attempt", async () => {
  const queue = await Queue.start({ leaseMs: 10_000 });
  const { topic } = queue;
  for (const key of "abcd") await queue.append(key);
  await settle(topic, "g", await queue.receive(1), DEAD);
  const repeated = await queue.receive(1);
  await settle(topic, "g", repeated, DEAD);
  await settle(topic, "g", repeated, DEAD);
  await settle(topic, "g", await queue.receive(1), { outcome: OUTCOME_FAILED, delayMs: 0 });
  await settle(topic, "g", await queue.receive(1), DEAD);
  const expired = await queue.receive(1);
  await queue.clock.advance(11_000);
  await settle(topic, "g", expired, DEAD);
  await queue.restart(true);
  for (const [offset, expected] of [1, 1, 2, 1].entries()) {
    const { state, attempts } = await withTime(queue.clock, queue.get(offset));
    assert.deepEqual([state, attempts], ["dead-letter", expected], `offset ${offset}`);
  }
  await queue.stop();
});

test("packed dead letters are listed, canceled, skipped and rescheduled", async () => {
  const queue = await Queue.start();
  const { topic } = queue;
  const records = Array.from({ length: 304 }, (_, at) => keyed(`${at % 300}`, `${at}`));
  await topic.produce({ records });
  await settle(topic, "g", await queue.receive(300), DEAD);
  await queue.drain();
  const { blockedKeys, blockedByDeadLetter } = (await queue.status()).jobCounts ?? {};
  assert.deepEqual([blockedKeys, blockedByDeadLetter], [4, 4]);
  const listed = await topic.jobs.listBlocking("g", 1, 2);
  assert.deepEqual(
    listed.map((job) => `${job.offset} ${job.blockedRecords}`),
    ["1 1", "2 1"],
  );
  await queue.cancel(0);
  await topic.groups.skipDeadLetters("g", [1]);
  await queue.reschedule(2, { delayMs: 5_000 });
  await queue.reschedule(3);
  await queue.cancel(3);
  assert.deepEqual((await queue.drain()).sort(), ["300", "301", "303"]);
  assert.deepEqual(await queue.states(0, 1, 2, 3), [
    "canceled",
    "canceled",
    "retrying",
    "canceled",
  ]);
  await queue.clock.advance(5_100);
  assert.deepEqual(await queue.drain(), ["2", "302"]);
  await queue.stop();
});

test("a wait follows a delayed job through its copy, and ends with the job", async () => {
  const queue = await Queue.start();
  await queue.append("k", "", { delayMs: 1_000 });
  const [short, long] = [queue.get(0, 1_500), queue.get(0, 30_000)];
  await queue.clock.advance(2_000);
  assert.equal((await short).state, "queued");
  await queue.drain();
  const startMs = queue.clock.monotonicMs();
  assert.deepEqual(await withTime(queue.clock, long), {
    offset: 1,
    originalOffset: 0,
    state: "done",
  });
  assert(queue.clock.monotonicMs() - startMs < 100);
  await queue.stop();
});

test("an old copy is found in key files, also after retention has removed its original", async () => {
  const queue = await Queue.start();
  await queue.append("k", "", { delayMs: 60_000 });
  await queue.reschedule(0, { delayMs: 9_000 });
  await queue.reschedule(0);
  await queue.clock.advance(1_000);
  await assert.rejects(queue.cancel(1), { reason: "FIELD_INVALID" });
  await queue.topic.produce({ records: new Array(70_000).fill(keyed("", "x")) });
  await queue.topic.trim(1);
  await queue.restart(false);
  assert.equal((await withTime(queue.clock, queue.get(0))).offset, 3);
  assert.equal(await queue.cancel(0), "canceled");
  assert.equal(jobsOf(await queue.receive(1))[0]?.offset, 4);
  await queue.stop();
});

test("a job that the group may not have run is never reported as done", async () => {
  const queue = await Queue.start();
  const { groups } = queue.topic;
  for (const key of "abcde") await queue.append(key);
  await groups.create("late", 2, {});
  assert.equal((await queue.get(1, 0, "late")).unknownCause, "before-start");
  await settle(queue.topic, "g", await queue.receive(2));
  await settle(queue.topic, "g", await queue.receive(1), { outcome: OUTCOME_FAILED });
  await groups.move("g", 4);
  await queue.topic.trim(1);
  assert.deepEqual(await queue.states(0, 1, 2, 3, 4), [
    "removed",
    "done",
    "moved-past",
    "moved-past",
    "queued",
  ]);
  await groups.move("g", 3);
  await queue.drain();
  assert.deepEqual(await queue.states(2, 3), ["moved-past", "done"]);
  await assert.rejects(queue.get(5), { reason: "OFFSET_OUT_OF_RANGE" });
  await queue.stop();
});

test("compaction removes a job without making it done, and keeps a rescheduled one", async () => {
  const queue = await Queue.start(
    {},
    { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 },
  );
  await queue.append("late", "late", { delayMs: 60_000 });
  await queue.reschedule(0);
  await queue.clock.advance(100);
  const old = await queue.append("k", "old");
  for (const key of "kx") await queue.append(key, key);
  await queue.clock.advance(10_000);
  await queue.restart(false);
  assert.deepEqual(await queue.drain(), ["late", "k", "x"]);
  await queue.clock.advance(10_000);
  await queue.restart(false);
  assert.deepEqual(await queue.states(0, old), ["done", "removed"]);
  await queue.stop();
});

test("other groups lose a job only if it is delayed and the caller allows that", async () => {
  const queue = await Queue.start();
  await queue.topic.groups.create("other", 0, {});
  await queue.append("k", "queued");
  await queue.append("k", "delayed", { delayMs: 1_000 });
  await assert.rejects(queue.cancel(1), { reason: "JOB_SHARED" });
  await assert.rejects(queue.reschedule(1), { reason: "JOB_SHARED" });
  await queue.cancel(0);
  assert.deepEqual(
    [await queue.cancel(1, true), await queue.cancel(1, true)],
    ["canceled", "canceled"],
  );
  await queue.clock.advance(2_000);
  assert.deepEqual([await queue.drain(), await queue.drain("other")], [[], ["queued"]]);
  await queue.stop();
});

test("a change for all groups is refused once the job is due, unless it is a retry", async () => {
  const queue = await Queue.start();
  await queue.topic.groups.create("other", 0, {});
  await queue.append("k", "due", { delayMs: 60_000 });
  const change = { isForAllGroups: true, delayMs: 1_000 };
  await queue.reschedule(0, { ...change, requestId: "first" });
  await queue.clock.advance(2_000);
  assert.equal((await queue.reschedule(0, { ...change, requestId: "first" })).state, "queued");
  const refusal = { reason: "JOB_NOT_DELAYED" };
  await assert.rejects(queue.reschedule(0, change), refusal);
  await assert.rejects(queue.cancel(0, true), refusal);
  assert.deepEqual(await queue.states(0), ["queued"]);
  assert.equal(await queue.cancel(0), "canceled");
  await assert.rejects(queue.cancel(0, true), refusal);
  assert.deepEqual(await queue.drain("other"), ["due"]);
  await queue.stop();
});

test("a change for all groups applies to a due job if the topic has one group", async () => {
  const queue = await Queue.start();
  assert.equal(await queue.cancel(await queue.append("k"), true), "canceled");
  await queue.stop();
});

test("a retried request does not run a job again, also after a restart", async () => {
  const queue = await Queue.start();
  await queue.append("k");
  for (const state of ["queued", "dead-letter"]) {
    await settle(queue.topic, "g", await queue.receive(), DEAD);
    await queue.restart(false);
    assert.equal((await queue.reschedule(0, { requestId: "once" })).state, state);
  }
  await queue.stop();
});

test("canceling frees the ID of a delayed job that has become due", async () => {
  const queue = await Queue.start();
  await queue.append("k", "old", { id: "x", delayMs: 1_000 });
  await queue.clock.advance(2_000);
  await queue.cancel(0);
  await queue.append("k", "new", { id: "x" });
  assert.deepEqual(await queue.drain(), ["new"]);
  await queue.stop();
});

test("canceling frees the ID of a job that an older method has canceled", async () => {
  const queue = await Queue.start();
  await queue.append("k", "", { id: "x", delayMs: 1_000 });
  await queue.topic.delays.cancel([0]);
  assert.equal(await queue.append("k", "", { id: "x" }), 0);
  assert.equal(await queue.cancel(0), "canceled");
  assert.equal(await queue.append("k", "", { id: "x" }), 2);
  await queue.stop();
});

test("a job cannot be postponed beyond retention, max_delay or the room of its group", async () => {
  const queue = await Queue.start({ openMax: 1 }, { retentionAgeMs: DAY_MS, maxDelayMs: 9_000 });
  for (let at = 0; at <= 10; at += 1) await queue.append("", `${at}`);
  const delayed = await queue.append("k", "", { delayMs: 9_000 });
  await queue.clock.advance(5_000);
  await assert.rejects(queue.reschedule(delayed, { delayMs: 5_000 }), { reason: "DELAY_TOO_LONG" });
  await assert.rejects(queue.reschedule(0, { delayMs: DAY_MS }), { reason: "DELAY_TOO_LONG" });
  for (let at = 0; at < 10; at += 1) await queue.reschedule(at, { delayMs: 60_000 });
  await assert.rejects(queue.reschedule(10, { delayMs: 60_000 }), { reason: "JOB_CHANGES_FULL" });
  assert.deepEqual(await queue.drain(), ["10"]);
  await queue.stop();
});

test("a restore with an older state keeps a new time, and how jobs ended", async () => {
  const queue = await Queue.start();
  await queue.append("k", "skipped");
  await settle(queue.topic, "g", await queue.receive(), DEAD);
  await queue.topic.groups.skipDeadLetters("g", [0]);
  await queue.append("k", "later", { delayMs: 1_000 });
  const state = await queue.capture();
  await queue.reschedule(1, { delayMs: 9_000 });
  await queue.restore(state);
  await queue.clock.advance(5_000);
  assert.deepEqual(await queue.drain(), []);
  await queue.clock.advance(5_000);
  assert.deepEqual(await queue.drain(), ["later"]);
  assert.deepEqual(await queue.states(0, 1), ["canceled", "done"]);
  assert.deepEqual(await readValues(queue.topic), ["skipped", "later"]);
  await queue.stop();
});

test("after a restore to an earlier offset, a cancellation does not hit another job", async () => {
  const queue = await Queue.start();
  for (const key of "ab") await queue.cancel(await queue.append(key, key));
  await queue.restore(await queue.capture(), 1);
  await queue.append("b", "new");
  assert.deepEqual(await queue.drain(), ["new"]);
  await queue.stop();
});

test("after a restore to an earlier offset, the earlier jobs keep their states", async () => {
  // The low limit makes the group pack its dead letters.
  for (const keysBehindMax of [100, 2]) {
    const queue = await Queue.start({ keysBehindMax });
    for (const key of "abcdaee") await queue.append(key, key);
    await settle(queue.topic, "g", await queue.receive(1), DEAD);
    await queue.cancel(1);
    await queue.reschedule(2, { delayMs: DAY_MS });
    await queue.cancel(6);
    for (let round = 0; round < 3; round += 1) await queue.drain();
    await queue.restore(await queue.capture(), 5);
    await queue.restart(false);
    const expected = ["dead-letter", "canceled", "retrying", "done", "blocked"];
    assert.deepEqual(await queue.states(0, 1, 2, 3, 4), expected);
    for (const key of "ee") await queue.append(key, "new");
    assert.deepEqual(await queue.drain(), ["new", "new"]);
    await queue.stop();
  }
});

test("a new leader keeps the changes of jobs, and recognizes a retried request", async () => {
  const cluster = await Several.three();
  await cluster.create("t", {});
  await cluster.until(() => cluster.isReplicated("t"));
  const first = await cluster.leads("t");
  let topic = first.node.topics.topic("t");
  await cluster.run(topic.groups.create("g", 0, {}));
  for (const key of "abc") await cluster.run(append(topic, key, key, key === "c" ? DAY_MS : 0));
  const sooner = { group: "g", offset: 2, requestId: "once" };
  await cluster.run(topic.jobs.cancel({ group: "g", offset: 0 }, CALLER));
  await cluster.run(topic.jobs.reschedule({ group: "g", offset: 1, delayMs: DAY_MS }, CALLER));
  await cluster.run(topic.jobs.reschedule(sooner, CALLER));
  cluster.kill(first.name);
  topic = (await cluster.leads("t")).node.topics.topic("t");
  await cluster.clock.advance(5_000);
  assert.deepEqual(await cluster.run(drain(topic, "g")), ["c"]);
  assert.equal((await cluster.run(topic.jobs.reschedule(sooner, CALLER))).state, "done");
  await cluster.closeAll();
});

test("changes survive when the jobs behind a dead letter give up their room", async () => {
  const queue = await Queue.start({ openMax: 6 });
  for (const value of "abcdef") await queue.append("k", value);
  await queue.cancel(2);
  await settle(queue.topic, "g", await queue.receive(), DEAD);
  await queue.cancel(4);
  await queue.reschedule(5, { delayMs: DAY_MS });
  await queue.drain();
  const { waitingRecords, lagRecords } = await queue.status();
  assert.deepEqual([waitingRecords, lagRecords], [0, 3]);
  await queue.reschedule(0);
  assert.deepEqual(await queue.drain(), ["a", "b", "d"]);
  await queue.stop();
});
