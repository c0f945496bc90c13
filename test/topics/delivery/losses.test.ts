// @tiers ci

// A trim counts each job that it takes from a consumer group, also those of keys that are behind.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import type { GroupSettings } from "../../../src/topics/definitions/settings.ts";
import { GroupReader } from "../../../src/topics/delays/views.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { type Queue, restartQueue, startQueue } from "./leader-queue.ts";

const keysOf = (length: number, keyCount: number) =>
  Array.from({ length }, (_, at) => `${at % keyCount}`);

const topicOf = ({ life }: Queue) => life.node.topics.topic("t");

async function lostAfter(queue: Queue, beforeOffset: number): Promise<number> {
  await topicOf(queue).trim(beforeOffset);
  return (await queue.groups.get("g")).status.overtakenRecords;
}

/** Of 200 jobs with two keys, the first two are done, and all others are passed. The job at offset 200 is done too. */
async function startBehind(t: TestContext, settings: GroupSettings = { concurrencyMax: 3 }) {
  const queue = await startQueue(t, settings);
  await queue.append([...keysOf(200, 2), "last"]);
  const running = [await queue.receive(1), await queue.receive(1), await queue.receive(1)];
  for (const received of running) await queue.settle(received, OUTCOME_DONE);
  assert.equal((await queue.groups.get("g")).status.blockedRecords, 198);
  return queue;
}

/** Delays the next read of a consumer group until `during` has ended. */
function interruptRead(t: TestContext, during: () => Promise<unknown>): void {
  const read: GroupReader["readRun"] = async function (this: GroupReader, ...values) {
    mock.restore();
    await during();
    return await this.readRun(...values);
  };
  const { mock } = t.mock.method(GroupReader.prototype, "readRun", read);
}

for (const settings of [{ concurrencyMax: 3 }, {}])
  test(`each trim counts its passed and new jobs: ${JSON.stringify(settings)}`, async (t) => {
    let queue = await startBehind(t, settings);
    assert.equal(await lostAfter(queue, 50), 48);
    assert.equal(await lostAfter(queue, 51), 49);
    queue = await restartQueue(t, queue);
    assert.deepEqual((await Promise.all([lostAfter(queue, 90), lostAfter(queue, 90)]))[1], 88);
    await queue.append("abc");
    assert.equal(await lostAfter(queue, 203), 200);
  });

for (const keyCount of [2, 150])
  test(`${keyCount} dead letters count with the jobs behind them, and finished jobs do not`, async (t) => {
    const queue = await startQueue(t);
    await queue.append(keysOf(keyCount, keyCount));
    await queue.settle(await queue.receive(keyCount), OUTCOME_DEAD_LETTER);
    await queue.append(keysOf(400, keyCount).flatMap((key) => [key, "healthy"]));
    await queue.settle(await queue.receive(1_000), OUTCOME_DONE);
    assert.equal(await lostAfter(queue, keyCount + 600), keyCount + 300);
  });

test("jobs that start during the count are not lost", async (t) => {
  const queue = await startBehind(t);
  interruptRead(t, async () => {
    await queue.settle(await queue.receive(), OUTCOME_DONE);
    await queue.receive();
  });
  assert.equal(await lostAfter(queue, 100), 96);
});

test("jobs that a seek skips during the count are not lost", async (t) => {
  const queue = await startBehind(t);
  interruptRead(t, async () => {
    await queue.groups.move("g", 150, { skipsUnfinished: true });
    await queue.append(["other"]);
    for (const _ of "123") await queue.receive();
  });
  assert.equal(await lostAfter(queue, 100), 0);
});

for (const fault of ["fails", "hangs"])
  test(`a trim counts a lower bound if the read ${fault}`, async (t) => {
    const queue = await startBehind(t);
    const error = new ProglogError("STORE_CORRUPT", "The record is damaged");
    interruptRead(t, () => (fault === "fails" ? Promise.reject(error) : new Promise(() => {})));
    const [lostCount] = await Promise.all([lostAfter(queue, 100), queue.clock.advance(2_000)]);
    assert.equal(lostCount, 97);
  });

test("retention spares a group that begins to hold it during the count", async (t) => {
  const queue = await startBehind(t);
  interruptRead(t, () => queue.groups.update("g", { holdsRetention: 1 }, []));
  await queue.life.node.topics.update("t", { retentionAgeMs: 1_000 }, []);
  await queue.clock.advance(60_000);
  const { settings, status } = await queue.groups.get("g");
  assert.deepEqual([settings.holdsRetention, status.overtakenRecords], [1, 0]);
});

test("all replicas have the same count, also after a failover", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  for (const name of "abc") await cluster.start(name);
  await cluster.create("t");
  await cluster.until(() => cluster.isReplicated("t"));
  const first = await cluster.leads("t");
  const topic = first.node.topics.topic("t");
  await cluster.run(topic.groups.create("g", 0, { leaseMs: 600_000 }));
  const records = [...keysOf(100, 1), "last"].map((key) => keyed(key, "x"));
  await cluster.run(topic.produce({ records }));
  const call = { group: "g", sequence: 0, settlements: [], recordsMax: 1, bytesMax: 99, waitMs: 0 };
  const { signal } = new AbortController();
  for (const member of "mn")
    await cluster.run(topic.groups.receive({ ...call, member }, new AbortSource(), signal));
  const countsAfter = async (beforeOffset: number) => {
    await cluster.run((await cluster.leads("t")).node.topics.topic("t").trim(beforeOffset));
    const states = cluster
      .running()
      .flatMap(({ node }) => node.work.replicas.list().filter(({ entry }) => entry.name === "t"))
      .map(({ machine }) => machine.state);
    await cluster.until(() => states.every(({ startOffset }) => startOffset === beforeOffset));
    return states.map(({ groups }) => groups.get("g")?.state.overtaken);
  };

  assert.deepEqual(await countsAfter(30), [29, 29, 29]);
  cluster.kill(first.name);
  assert.deepEqual(await countsAfter(60), [59, 59]);
  await cluster.start(first.name);
  await cluster.until(() => cluster.serves(first.name, "t"));
  assert.deepEqual(await countsAfter(101), [99, 99, 99]);
});
