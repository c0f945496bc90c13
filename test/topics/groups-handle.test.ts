// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { AbortSource } from "../../src/base/abortable.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { settle } from "../../src/testing/sim-clock.ts";
import type { ReceiveCall, ReceiveResult } from "../../src/topics/delivery/calls.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  type Settlement,
} from "../../src/topics/groups/commands.ts";
import { PartitionReader } from "../../src/topics/reading/reader.ts";
import { stop } from "../cluster/refusals.ts";
import { keyed } from "../support/keyed-records.ts";
import { type Life, startNode, texts } from "../support/simulated/node.ts";
import { fromTier } from "../support/tier.ts";

const CALLER = new AbortSource();
const NOT_DRAINING = new AbortController().signal;
const CALL = { sequence: 0, settlements: [], recordsMax: 100, bytesMax: 10_000, waitMs: 0 };

function receive(
  { node }: Life,
  group: string,
  member: string,
  call: Partial<Pick<ReceiveCall, "waitMs" | "sequence" | "settlements">> = {},
  draining = NOT_DRAINING,
): Promise<ReceiveResult> {
  const { groups } = node.topics.topic("t");
  return groups.receive({ ...CALL, group, member, ...call }, CALLER, draining);
}

/** Index of the last command in the log of the topic "t". */
function lastCommand({ node }: Life): number {
  const found = node.work.replicas.list().find(({ entry }) => entry.name === "t");
  assert.ok(found?.raft !== undefined);
  return found.raft.lastCommandIndex;
}

function offsetsOf({ received }: ReceiveResult): readonly number[] {
  return received.delivered?.offsets ?? [];
}

function allDone({ received }: ReceiveResult): readonly Settlement[] {
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  return [{ deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" }];
}

test("a member that waits costs no entry, and the clock is only logged while a lease runs", async () => {
  const life = await startNode();
  const { node, clock } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, { leaseMs: 10_000 });
  const created = lastCommand(life);
  const waiting = receive(life, "g", "m1", { waitMs: 60_000 });
  await clock.advance(30_000);
  assert.equal(lastCommand(life), created);
  assert.equal(node.work.raft.awakeCount, 0);
  await topic.produce({ records: texts("a") });
  await clock.advance(1_000);
  assert.deepEqual(offsetsOf(await waiting), [0]);
  await clock.advance(5_000);
  const ticked = lastCommand(life) - created;
  assert.ok(ticked > 2 && ticked < 10, `${ticked} entries`);
  const again = receive(life, "g", "m2", { waitMs: 60_000 });
  await clock.advance(5_000);
  assert.deepEqual(offsetsOf(await again), [0]);
  await stop(life);
});

test("retention waits for a group that holds it, and is counted by one that does not", async () => {
  const life = await startNode({ settings: { retentionIntervalMs: 1_000 } });
  const { node, clock } = life;
  await node.topics.create("t", { retentionBytes: 1_000, maxSegmentRecords: 2 });
  const topic = node.topics.topic("t");
  await topic.groups.create("holds", 0, { holdsRetention: 1 });
  await topic.groups.create("late", 0, {});
  for (let at = 0; at < 40; at += 1) await topic.produce({ records: texts("x".repeat(100)) });
  await clock.advance(5_000);
  assert.equal(topic.status().firstOffset, 0);
  const delivered = await receive(life, "holds", "m");
  assert.equal(offsetsOf(delivered).length, 40);
  await clock.advance(2_000);
  assert.equal(topic.status().firstOffset, 0);
  await receive(life, "holds", "m", { settlements: allDone(delivered) });
  await clock.advance(2_000);
  const { firstOffset } = topic.status();
  assert.ok(firstOffset > 20);
  const { status } = await topic.groups.get("late");
  assert.deepEqual([status.overtakenRecords, status.position], [firstOffset, firstOffset]);
  await stop(life);
});

test("what members have, and when their leases end, survives a restart", async () => {
  const first = await startNode();
  await first.node.topics.create("t", {});
  const topic = first.node.topics.topic("t");
  await topic.groups.create("g", 0, { leaseMs: 10_000 });
  await topic.produce({ records: texts("a", "b") });
  const delivered = await receive(first, "g", "m1");
  assert.deepEqual(offsetsOf(delivered), [0, 1]);
  await first.clock.advance(6_000);
  await stop(first);
  const second = await startNode({ fs: first.fs.reopen(), seed: 2 });
  const waiting = receive(second, "g", "m2", { waitMs: 60_000 });
  let isDelivered = false;
  void waiting.then(() => {
    isDelivered = true;
  });
  await second.clock.advance(3_000);
  assert.ok(!isDelivered, "the lease still runs");
  await second.clock.advance(3_000);
  assert.ok(isDelivered, "the time before the restart counts");
  await stop(second);
});

test("commands of groups share entries with appends, in the order of the calls", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: texts("a", "b") });
  const delivered = await receive(life, "g", "m");
  const before = lastCommand(life);
  const call = { group: "g", member: "m", sequence: 1, settlements: allDone(delivered) };
  const [first, settled, second] = await Promise.all([
    topic.produce({ records: texts("c") }),
    topic.groups.settle(call),
    topic.produce({ records: texts("d") }),
  ]);
  assert.equal(lastCommand(life) - before, 1);
  assert.deepEqual([first.firstOffset, settled.lostCount, second.firstOffset], [2, 0, 3]);
  await stop(life);
});

test("a call that is repeated while its records are being delivered gets them, and stops nobody", async () => {
  const life = await startNode();
  const { node, clock } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: texts("a", "b") });
  const call = { sequence: 1, waitMs: 10_000 };
  const release = life.fs.hold({ op: "write" });
  const first = receive(life, "g", "m1", call);
  await settle();
  const repeated = receive(life, "g", "m1", call);
  release();
  const other = receive(life, "g", "m2", call);
  await clock.advance(100);
  await topic.produce({ records: texts("c") });
  await clock.advance(100);
  const answers = await Promise.race([Promise.all([first, repeated, other]), clock.advance(100)]);
  assert.deepEqual(answers?.map(offsetsOf), [[0, 1], [0, 1], [2]]);
  await stop(life);
});

test("a call that ends while an append is refused that had records for it does not wait on", async () => {
  const life = await startNode();
  const { node, clock } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  const draining = new AbortController();
  const waiting = receive(life, "g", "m", { waitMs: 60_000 }, draining.signal);
  await clock.advance(100);
  const refused = topic.produce({ records: texts("a"), expectedNextOffset: 7 });
  draining.abort();
  await assert.rejects(refused, { reason: "OFFSET_MISMATCH" });
  const answer = await Promise.race([waiting, clock.advance(100)]);
  assert.deepEqual(answer && offsetsOf(answer), []);
  await stop(life);
});

test("records that are read for a call that ends meanwhile go to the next one", async () => {
  const first = await startNode();
  await first.node.topics.create("t", {});
  const topic = first.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: texts("a", "b") });
  await stop(first);
  const life = await startNode({ fs: first.fs.reopen(), seed: 2 });
  const draining = new AbortController();
  const release = life.fs.hold({ op: "read" });
  const ended = receive(life, "g", "m1", { waitMs: 1_000 }, draining.signal);
  await settle();
  draining.abort();
  assert.deepEqual(offsetsOf(await ended), []);
  release();
  await settle();
  assert.deepEqual(offsetsOf(await receive(life, "g", "m2")), [0, 1]);
  await stop(life);
});

test("a deleted topic is not kept in memory by the signal that would end its calls", async () => {
  const life = await startNode();
  const { node } = life;
  const { signal } = new AbortController();
  await node.topics.create("t", {});
  await node.topics.topic("t").groups.create("g", 0, {});
  await receive(life, "g", "m", {}, signal);
  const waiting = receive(life, "g", "m", { waitMs: 60_000 }, signal);
  await Promise.all([assert.rejects(waiting), node.topics.delete("t")]);
  assert.equal(getEventListeners(signal, "abort").length, 0);
  await stop(life);
});

test("a key goes on at its own records when another append came between", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, { leaseMs: 60_000 });
  const produce = (...keys: string[]) => {
    return topic.produce({ records: keys.map((key) => keyed(key, "")) });
  };
  await produce("one", "two");
  const both = await receive(life, "g", "m1");
  assert.deepEqual(offsetsOf(both), [0, 1]);
  const free = receive(life, "g", "m2", { waitMs: 10_000 });
  await life.clock.advance(100);
  await produce("one", "two", "free");
  await life.clock.advance(100);
  assert.deepEqual(offsetsOf(await free), [4]);
  // While a member waits, records are looked at before it is known where they come: here both at 5.
  const waiting = receive(life, "g", "m3", { waitMs: 10_000 });
  await life.clock.advance(100);
  await Promise.all([produce("one"), produce("two")]);
  await produce("free, too");
  await life.clock.advance(100);
  assert.deepEqual(offsetsOf(await waiting), [7]);
  const [settlement] = allDone(both);
  assert.ok(settlement);
  const { groups } = topic;
  const settlements = [{ ...settlement, offsets: [1] }];
  const settled = groups.settle({ group: "g", member: "m1", sequence: 0, settlements });
  await life.clock.advance(100);
  await settled;
  const freed = receive(life, "g", "m4", { waitMs: 10_000 });
  await life.clock.advance(100);
  assert.deepEqual(offsetsOf(await freed), [3, 6], "5 is of the key that the first member has");
  await stop(life);
});

/** After a restart the key "busy" goes on at offset 100, when "m" has finished what it holds. Other keys follow. */
async function restartWithKeyBehind(): Promise<{ life: Life; held: ReceiveResult }> {
  const first = await startNode();
  await first.node.topics.create("t", {});
  const topic = first.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: Array.from({ length: 1_500 }, () => keyed("busy", "x")) });
  const held = await receive(first, "g", "m");
  assert.deepEqual(offsetsOf(await receive(first, "g", "other")), []);
  await topic.produce({ records: Array.from({ length: 3_000 }, (_, at) => keyed(`${at}`, "x")) });
  await stop(first);
  return { life: await startNode({ fs: first.fs.reopen(), seed: 2 }), held };
}

test("other keys go on while the records of a key that is behind cannot be read", async () => {
  const { life, held } = await restartWithKeyBehind();
  const { readRun } = PartitionReader.prototype;
  PartitionReader.prototype.readRun = function (offset, limits) {
    if (offset !== 100) return readRun.call(this, offset, limits);
    return Promise.reject(new ProglogError("STORE_CORRUPT", "The record is damaged"));
  };
  const work = async (member: string) => {
    let settlements = member === "m" ? allDone(held) : [];
    for (let call = 0; call < 5; call += 1) {
      const result = await receive(life, "g", member, { settlements });
      assert.equal(offsetsOf(result).length, 100);
      settlements = allDone(result);
    }
  };
  try {
    await Promise.all(["m", "m2", "m3", "m4"].map(work));
  } finally {
    PartitionReader.prototype.readRun = readRun;
  }
  await stop(life);
});

test("a key that was passed before a restart does not wait until the others have no more records", async () => {
  const { life, held } = await restartWithKeyBehind();
  let result = held;
  const busy: number[] = [];
  for (let call = 0; call < 20; call += 1) {
    result = await receive(life, "g", "m", { settlements: allDone(result) });
    busy.push(...offsetsOf(result).filter((offset) => offset < 1_500));
  }
  assert.deepEqual(
    busy,
    Array.from({ length: 1_400 }, (_, at) => 100 + at),
  );
  await stop(life);
});

for (const [behind, next] of [
  [150, 50],
  [190, 100],
] as const) {
  test(`none of ${behind} passed records is skipped when an append of ${next} cannot deliver them`, async () => {
    const life = await startNode();
    await life.node.topics.create("t", {});
    const topic = life.node.topics.topic("t");
    await topic.groups.create("g", 0, {});
    const produce = (keys: readonly string[]) =>
      topic.produce({ records: keys.map((key) => keyed(key, "x")) });
    const offsets: number[] = [];
    const work = async (member: string, first: ReceiveResult) => {
      for (let result = first; offsetsOf(result).length > 0;) {
        offsets.push(...offsetsOf(result));
        result = await receive(life, "g", member, { waitMs: 100, settlements: allDone(result) });
      }
    };
    await produce(["a"]);
    const first = await receive(life, "g", "m1");
    await life.clock.advance(1);
    await produce([...Array<string>(behind).fill("a"), "b"]);
    const second = await receive(life, "g", "m2");
    // It waits while records are gathered. What is picked for it at the next append is dropped: there is more.
    const working = [work("m1", first)];
    await life.clock.advance(5);
    await produce(Array.from({ length: next }, (_, at) => `${at}`));
    working.push(work("m2", second));
    await life.clock.advance(500);
    await Promise.all(working);
    assert.deepEqual(
      offsets.sort((left, right) => left - right),
      Array.from({ length: behind + next + 2 }, (_, at) => at),
    );
    await stop(life);
  });
}

test("while many records come, they are delivered in batches, by the entries of appends", async () => {
  const life = await startNode();
  const { node, clock } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, { openMax: 10_000 });
  const before = lastCommand(life);
  const draining = new AbortController();
  const counts: number[] = [];
  const work = async (member: string) => {
    let settlements: readonly Settlement[] = [];
    while (!draining.signal.aborted) {
      const call = { waitMs: 10_000, settlements };
      const delivered = await receive(life, "g", member, call, draining.signal);
      counts.push(offsetsOf(delivered).length);
      settlements = allDone(delivered);
    }
  };
  const working = ["m1", "m2", "m3"].map(work);
  const appends = 100;
  for (let at = 0; at < appends; at += 1) {
    await topic.produce({ records: texts(...Array<string>(30).fill("x")) });
    await clock.advance(1);
  }
  const entries = lastCommand(life) - before;
  assert.ok(entries <= appends + 5, `${entries} entries`);
  assert.ok(counts.length <= appends / 2 + 5, `${counts}`);
  await clock.advance(20);
  draining.abort();
  await Promise.all(working);
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    appends * 30,
  );
  await stop(life);
});

test("an append with as many records as a member wants delivers them itself, however soon it comes", async () => {
  const life = await startNode();
  const { node, clock } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  const before = lastCommand(life);
  const appends = 10;
  const waiting = Array.from({ length: appends }, (_, at) =>
    receive(life, "g", `m${at}`, { waitMs: 1_000 }),
  );
  let deliveredCount = 0;
  for (const call of waiting) {
    call.then(() => {
      deliveredCount += 1;
    });
  }
  for (let at = 1; at <= appends; at += 1) {
    await topic.produce({ records: texts(...Array<string>(100).fill("x")) });
    await settle();
    assert.equal(deliveredCount, at);
    await clock.advance(1);
  }
  const entries = lastCommand(life) - before;
  assert.ok(entries <= appends + 2, `${entries} entries, of which some log the time`);
  assert.equal((await Promise.all(waiting)).flatMap(offsetsOf).length, appends * 100);
  await stop(life);
});

test("while records are appended, what members finish shares the entries of appends", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  const before = lastCommand(life);
  const appends = 50;
  const work = async () => {
    let result = await receive(life, "g", "m", { waitMs: 1_000 });
    let count = 0;
    for (; offsetsOf(result).length > 0; count += 1) {
      result = await receive(life, "g", "m", { waitMs: 1_000, settlements: allDone(result) });
    }
    return count;
  };
  const working = work();
  for (let at = 0; at < appends; at += 1) {
    void topic.produce({ records: texts("a") });
    await life.clock.advance(5);
  }
  const entries = lastCommand(life) - before;
  assert.ok(entries <= appends + 2, `${entries} entries`);
  // What was finished last does not wait for an append that does not come.
  await life.clock.advance(10);
  const { status } = await topic.groups.get("g");
  assert.deepEqual([status.position, status.inFlightRecords], [appends, 0]);
  await life.clock.advance(2_000);
  assert.equal(await working, appends);
  await stop(life);
});

test("what Settle says counts after what a Receive before it has settled, however that waits", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: [keyed("k", "a"), keyed("k", "b")] });
  const { deliveryId = 0 } = (await receive(life, "g", "m")).received.delivered ?? {};
  const done = (offset: number): readonly Settlement[] => [
    { deliveryId, offsets: [offset], outcome: OUTCOME_DONE, delayMs: undefined, reason: "" },
  ];
  // Later records of the key have to wait, so that nothing is delivered with them.
  await topic.produce({ records: [keyed("k", "c")] });
  const waiting = receive(life, "g", "m", { waitMs: 1_000, settlements: done(0) });
  await settle();
  const call = { group: "g", member: "m", sequence: 0, settlements: done(1) };
  const { lostCount } = await topic.groups.settle(call);
  assert.equal(lostCount, 0);
  assert.deepEqual(offsetsOf(await waiting), [2]);
  await stop(life);
});

test("a Settle before the member's last one is refused with the names of all", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const { groups } = life.node.topics.topic("t");
  await groups.create("g", 0, {});
  const call = { group: "g", member: "m", settlements: [] };
  await groups.settle({ ...call, sequence: 2 });
  await assert.rejects(groups.settle({ ...call, sequence: 1 }), {
    reason: "CALL_SUPERSEDED",
    metadata: { topic: "t", group: "g", member: "m", sequence: "1" },
  });
  await stop(life);
});

test("a restart hardly makes the delay of a record longer", fromTier("ci"), async () => {
  const first = await startNode();
  await first.node.topics.create("t", {});
  const topic = first.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  await topic.produce({ records: texts("a") });
  const [done] = allDone(await receive(first, "g", "m"));
  assert.ok(done !== undefined);
  const later = { ...done, outcome: OUTCOME_FAILED, delayMs: 3_600_000 };
  await topic.groups.settle({ group: "g", member: "m", sequence: 0, settlements: [later] });
  await first.clock.advance(3_000_000);
  await stop(first);
  const second = await startNode({ fs: first.fs.reopen(), seed: 2 });
  let isDelivered = false;
  void receive(second, "g", "m", { waitMs: 3_600_000 }).then((result) => {
    isDelivered = offsetsOf(result).length > 0;
  });
  await second.clock.advance(590_000);
  assert.ok(!isDelivered, "the delay still runs");
  await second.clock.advance(60_000);
  assert.ok(isDelivered, "the time before the restart counts");
  await stop(second);
});

test("members that wait cost nothing while a key is closed by a record that is set aside or delayed", async () => {
  const life = await startNode();
  const { clock, node } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  for (const [key, outcome] of [
    ["a", OUTCOME_DEAD_LETTER],
    ["b", OUTCOME_FAILED],
  ] as const) {
    await topic.produce({ records: [keyed(key, "1"), keyed(key, "2")] });
    const { deliveryId = 0, offsets = [] } =
      (await receive(life, "g", "m")).received.delivered ?? {};
    const settlement = { deliveryId, outcome, delayMs: 3_600_000, reason: "poison" };
    const settlements = [{ ...settlement, offsets: offsets.slice(0, 1) }];
    await topic.groups.settle({ group: "g", member: "m", sequence: 0, settlements });
  }
  const waiting = receive(life, "g", "m", { waitMs: 10_000 });
  const { schedule } = clock;
  let timers = 0;
  clock.schedule = (...args) => {
    timers += 1;
    return schedule.apply(clock, args);
  };
  await clock.advance(11_000);
  assert.deepEqual(offsetsOf(await waiting), []);
  assert.ok(timers < 500, `${timers} timers in 11 seconds`);
  await stop(life);
});

test("no record is taken for that of an append that is refused behind it", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  const { groups } = topic;
  await groups.create("g", 0, {});
  await topic.produce({ records: [keyed("b", "")] });
  await receive(life, "g", "m1");
  const call = { ...CALL, group: "g", member: "m2", bytesMax: 10, waitMs: 1_000 };
  const waiting = groups.receive(call, CALLER, NOT_DRAINING);
  await settle();
  // Too large together for the member, so that their entry does not deliver them.
  const appended = topic.produce({ records: [keyed("k", "x".repeat(20)), keyed("j", "long")] });
  const records = [...texts(""), keyed("b", "")];
  const refused = topic.produce({ records, expectedNextOffset: 100 });
  await assert.rejects(refused, { reason: "OFFSET_MISMATCH" });
  await appended;
  assert.deepEqual(offsetsOf(await waiting), [1]);
  await topic.produce({ records: [keyed("k", "")] });
  assert.deepEqual(offsetsOf(await receive(life, "g", "m3")), [2], "record 3 comes after record 1");
  await stop(life);
});
