// @runtimes bun node

// A group's concurrency and rate hold through restarts and changes, and stop it no longer than they must.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import { checkDivisible } from "../../../src/topics/delivery/quota.ts";
import { OUTCOME_DONE, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { GroupTable, NO_CLOCK } from "../../../src/topics/groups/table.ts";
import { type Queue, restartQueue, startQueue } from "./leader-queue.ts";

const DAILY = { rateMax: 1, ratePeriodMs: DAY_MS };

/** Finishes all jobs that may start now, and returns their number. */
async function runAll({ receive, settle }: Queue): Promise<number> {
  for (let count = 0; ; count += 1) {
    const received = await receive();
    if (received.delivered === undefined) return count;
    await settle(received, OUTCOME_DONE);
  }
}

test("a daily job is neither early nor late if the server restarts more often", async (t) => {
  let queue = await startQueue(t, DAILY);
  await queue.append("abcd");
  const counts = [];
  for (let life = 0; life < 7; life += 1) {
    counts.push(await runAll(queue));
    await queue.life.node.close();
    await queue.clock.advance(9 * HOUR_MS);
    queue = await restartQueue(t, queue);
  }
  assert.deepEqual(counts, [1, 0, 0, 1, 0, 0, 1]);
});

test("a job in flight may still start after a restart, so the period counts from its end", async (t) => {
  let queue = await startQueue(t, { ...DAILY, leaseMs: 600_000 });
  await queue.append("ab");
  const held = await queue.receive();
  for (const isLast of [false, true]) {
    await queue.life.node.close();
    await queue.clock.advance(isLast ? HOUR_MS : 2 * DAY_MS);
    queue = await restartQueue(t, queue);
    assert.equal(await runAll(queue), 0);
    await queue.settle(held, OUTCOME_DONE);
  }
});

test("after a change of the period, the interval counts from the last job", async (t) => {
  const queue = await startQueue(t, { rateMax: 1_000 });
  const { append, clock, groups } = queue;
  await groups.update("g", DAILY, []);
  await append("abcd");
  assert.equal(await runAll(queue), 1);
  await clock.advance(60_000);
  await groups.update("g", { ratePeriodMs: 50_000 }, []);
  assert.equal(await runAll(queue), 1);
  await groups.update("g", { ratePeriodMs: DAY_MS }, []);
  assert.equal(await runAll(queue), 0);
});

test("a long period is not reported as reached while a job could start", async (t) => {
  const { append, clock, groups, receive } = await startQueue(t, { rateMax: 1_000 });
  await append("ab");
  await receive();
  await groups.update("g", { rateMax: 10_000, ratePeriodMs: DAY_MS }, []);
  assert.equal((await groups.get("g")).status.reachedQuota, "rateMax");
  await clock.advance(11_000);
  assert.equal((await groups.get("g")).status.reachedQuota, undefined);
});

test("a limit is not reported as reached while all jobs wait for their keys", async (t) => {
  for (const [settings, limit] of [
    [DAILY, "rateMax"],
    [{ concurrencyMax: 1 }, "concurrencyMax"],
  ] as const) {
    const { append, groups, receive, settle } = await startQueue(t, settings);
    const reached = async () => (await groups.get("g")).status.reachedQuota;
    await append("aaa");
    const running = await receive();
    assert.equal(await reached(), undefined);
    if (limit === "rateMax") await settle(running, OUTCOME_RELEASED, HOUR_MS);
    assert.equal(await reached(), undefined);
    await append("b");
    assert.equal(await reached(), limit);
  }
});

test("a restored group counts its period from the restore", () => {
  const table = new GroupTable();
  const create = { group: "g", topicsBefore: 0, offset: 0, settings: DAILY, hasQueueRules: true };
  table.apply({ kind: "create-group", ...create }, NO_CLOCK, 5);
  const writer = new ByteWriter();
  table.encode(writer, true);
  const copy = GroupTable.decode(new ByteReader(writer.finish()));
  assert.equal(copy.get("g")?.state.lastRunUs, 5);
  copy.restored(0, 0, 0, 9);
  assert.equal(copy.get("g")?.state.lastRunUs, 9);
  const changes = { ratePeriodMs: HOUR_MS };
  copy.apply({ kind: "update-group", group: "g", changes, cleared: [] }, NO_CLOCK, 10);
  assert.equal(copy.get("g")?.state.lastRunUs, undefined);
});

test("a longer period is suggested only if there is one", () => {
  assert.throws(() => checkDivisible({ rateMax: 1 }, 2), /longer rate_period/);
  assert.throws(() => checkDivisible(DAILY, 2), /Use at least 2, or a topic/);
});

test("a delivery that follows a new limit in the log keeps it", async (t) => {
  const { append, clock, groups, poll } = await startQueue(t);
  await append("abcd");
  const [updating, polling] = [groups.update("g", { concurrencyMax: 1 }, []), poll(1_000)];
  await clock.advance(200);
  await updating;
  assert.deepEqual((await polling).delivered?.offsets, [0]);
});

test("neither a pause nor a seek frees a slot or renews the rate", async (t) => {
  for (const settings of [{ concurrencyMax: 1 }, DAILY]) {
    const queue = await startQueue(t, settings);
    const { append, groups, receive, settle } = queue;
    await append("abcd");
    const held = await receive();
    for (const paused of [1, 0]) await groups.update("g", { paused }, []);
    assert.equal(await runAll(queue), 0);
    await groups.move("g", 0);
    assert.equal(await runAll(queue), 0);
    await settle(held, OUTCOME_DONE);
    assert.equal(await runAll(queue), settings === DAILY ? 0 : 4);
  }
});

test("a share consumer's jobs under a limit shorten its waits at other servers", async (t) => {
  const { append, groups, life, receive } = await startQueue(t);
  const progressOf = (member: string) => life.node.cluster.kafka.backlogProgress("t", "g", member);
  await append("ab");
  await receive(1);
  assert.equal(progressOf("m"), 0);
  await groups.update("g", { concurrencyMax: 2 }, []);
  await receive(1);
  assert.deepEqual([progressOf("m"), progressOf("other")], [2, 0]);
});
