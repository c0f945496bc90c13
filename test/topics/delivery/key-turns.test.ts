// Under a concurrency or a rate, keys take turns, so that no key's backlog starves the others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { effectiveGroupSettings, ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import type { Received } from "../../../src/topics/delivery/calls.ts";
import { KeyTurns } from "../../../src/topics/delivery/key-turns.ts";
import { PendingSettlements } from "../../../src/topics/delivery/pending-settlements.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { GroupState } from "../../../src/topics/groups/state.ts";
import { PartitionReader } from "../../../src/topics/reading/reader.ts";
import { type Queue, restartQueue, startQueue } from "./leader-queue.ts";

const LIMITED = { concurrencyMax: 2 };

const upTo = (length: number) => Array.from({ length }, (_, at) => at);

/** Appends jobs whose keys repeat in a cycle. */
async function appendBacklog({ append, clock }: Queue, count: number, keyCount: number) {
  for (let from = 0; from < count; from += 1_000) {
    const keys = upTo(Math.min(1_000, count - from)).map((at) => `large/${(from + at) % keyCount}`);
    const appending = append(keys);
    await clock.advance(10);
    await appending;
  }
}

/** Finishes jobs one after the other, and returns their offsets. Like the workers of partitions, it waits for none by default. */
async function work({ clock, poll, settle }: Queue, count: number, waitMs = 0) {
  const offsets: number[] = [];
  while (offsets.length < count) {
    const polling = poll(waitMs);
    let isPending = true;
    const end = () => {
      isPending = false;
    };
    polling.then(end, end);
    while (isPending) await clock.advance(20);
    const received = await polling;
    offsets.push(received.delivered?.offsets[0] ?? assert.fail(`No job followed ${offsets}`));
    await settle(received, OUTCOME_DONE);
  }
  return offsets;
}

for (const settings of [LIMITED, { rateMax: 10 }])
  test(`keys take turns, each in its order: ${JSON.stringify(settings)}`, async (t) => {
    const queue = await startQueue(t, settings);
    await queue.append("aaaabbbcc");
    assert.deepEqual(await work(queue, 9, 1_000), [0, 4, 1, 7, 2, 5, 3, 8, 6]);
    assert.equal((await queue.groups.get("g")).status.lagRecords, 0);
  });

test("a job passes a backlog that no cache holds, which continues meanwhile", async (t) => {
  const queue = await startQueue(t, LIMITED);
  await appendBacklog(queue, 40_000, 4);
  await queue.append(["small"]);
  assert.deepEqual(await work(queue, 8), [0, 1, 2, 3, 4, 40_000, 5, 6]);
});

test("a job passes the backlog of many keys after one job of each", async (t) => {
  const queue = await startQueue(t, LIMITED);
  await appendBacklog(queue, 2_000, 50);
  await queue.append(["small", ""]);
  assert.deepEqual(await work(queue, 53), [...upTo(50), 2_000, 50, 2_001]);
});

test("new keys and jobs without a key leave half of the starts to an older backlog", async (t) => {
  const queue = await startQueue(t, LIMITED);
  await queue.append([..."aaaaa", "b", "", "c", "", "d"]);
  assert.deepEqual(await work(queue, 10), [0, 5, 1, 6, 2, 7, 3, 8, 4, 9]);
});

test("a restart keeps the turns of the keys that are behind, and those of new keys", async (t) => {
  let queue = await startQueue(t, LIMITED);
  await appendBacklog(queue, 3_000, 2);
  await queue.append("sss");
  assert.deepEqual(await work(queue, 3), [0, 1, 3_000]);
  queue = await restartQueue(t, queue);
  await queue.append("n");
  const others = (await work(queue, 10)).filter((offset) => offset > 3_000);
  assert.deepEqual(others.toSorted(), [3_001, 3_002, 3_003]);
});

for (const [what, settings, keys] of [
  ["without a limit", {}, "aaabbc"],
  ["at a concurrency of 1", { concurrencyMax: 1 }, "aaaabbbcc"],
  ["with total order", { ...LIMITED, order: ORDER_TOTAL }, "aaabbc"],
  ["if their keys differ", LIMITED, [..."abc", "", "", "d"]],
] as const)
  test(`jobs start oldest first, and no key falls behind, ${what}`, async (t) => {
    const { append, groups, receive, settle } = await startQueue(t, settings);
    await append(keys);
    for (const offset of upTo(keys.length)) {
      const received = await receive(1);
      assert.deepEqual(received.delivered?.offsets, [offset]);
      assert.equal((await groups.get("g")).status.keysBehind, 0);
      await settle(received, OUTCOME_DONE);
    }
  });

for (const event of ["nothing", "a restart", "a trim"])
  test(`keys that have taken turns return to the order of appends at a concurrency of 1, after ${event}`, async (t) => {
    let queue = await startQueue(t, LIMITED);
    await queue.append(upTo(60).map((at) => `${at < 40 ? Math.floor(at / 2) : (7 * at) % 12}`));
    await queue.append(upTo(24).map((at) => `${at % 12}`));
    const done = await work(queue, 42);
    assert.ok((await queue.groups.get("g")).status.keysBehind > 8);
    await queue.groups.update("g", { concurrencyMax: 1 }, []);
    await queue.append(["new", ""]);
    const firstOffset = event === "a trim" ? 75 : 0;
    if (event === "a trim") await queue.life.node.topics.topic("t").trim(firstOffset);
    if (event === "a restart") queue = await restartQueue(t, queue);
    const left = upTo(86).filter((offset) => offset >= firstOffset && !done.includes(offset));
    assert.deepEqual(await work(queue, left.length), left);
    assert.equal((await queue.groups.get("g")).status.keysBehind, 0);
  });

for (const [longCount, shortCount] of [
  [1, 15],
  [1, 50],
  [2, 15],
] as const)
  test(`${longCount} long and ${shortCount} short keys fill the slots, also beside a dead letter`, async (t) => {
    const { append, receive, settle } = await startQueue(t, { concurrencyMax: 4 });
    const keyAt = (at: number) => (at % 4 < longCount ? `long/${at % 4}` : `${at % shortCount}`);
    await append(["dead", "dead", ...upTo(160).map(keyAt)]);
    await settle(await receive(), OUTCOME_DEAD_LETTER);
    const slots: Received[] = [];
    let roundCount = 0;
    for (let startCount = 0; startCount < 160 && roundCount < 160; roundCount += 1)
      for (const at of upTo(4)) {
        const slot = (at + roundCount) % 4;
        if (slots[slot]?.delivered) await settle(slots[slot], OUTCOME_DONE);
        slots[slot] = await receive();
        if (slots[slot].delivered) startCount += 1;
      }
    assert.ok(roundCount <= 46, `${roundCount} rounds instead of 40`);
  });

test("the oldest jobs get half of the slots that jobs have just left", () => {
  const counters = { nowMs: 0, lastDeliveryId: 1, lastFencingToken: 0 };
  const state = GroupState.create(effectiveGroupSettings({ concurrencyMax: 4 }), 3, counters);
  const applied = new PendingSettlements();
  applied.add([{ deliveryId: 1, offsets: upTo(3), outcome: OUTCOME_DONE, delayMs: 0, reason: "" }]);
  assert.equal(new KeyTurns().next(state, applied, 4).byAgeMax, 2);
});

test("a small tenant gets its turns while a slow job occupies the other slot", async (t) => {
  const queue = await startQueue(t, LIMITED);
  await queue.append(["slow"]);
  await queue.receive();
  await appendBacklog(queue, 100, 2);
  await queue.append("sss");
  const small = (await work(queue, 12)).filter((offset) => offset > 100);
  assert.deepEqual(small, [101, 102, 103]);
});

test("keys that take turns never reach the limit on blocked keys", async (t) => {
  const queue = await startQueue(t, { ...LIMITED, keysBehindMax: 8 });
  await queue.append(upTo(60).map((at) => `${Math.floor(at / 4)}`));
  const counts = new Set<number>();
  for (const _ of upTo(60)) {
    await work(queue, 1);
    counts.add((await queue.groups.get("g")).status.keysBehind);
  }
  assert.equal(Math.max(...counts), 4);
});

test("records that compaction has removed take no turns", async (t) => {
  const queue = await startQueue(t, { rateMax: 10 });
  await appendBacklog(queue, 100, 2);
  assert.deepEqual(await work(queue, 3, 1_000), [0, 1, 2]);
  const settings = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
  await queue.life.node.topics.update("t", settings, []);
  await queue.append("c");
  await queue.clock.advance(60_000);
  assert.deepEqual(new Set(await work(queue, 3, 1_000)), new Set([98, 99, 100]));
  assert.equal((await queue.groups.get("g")).status.lagRecords, 0);
});

test("a corrupt record holds up no job before it, and is reported after them", async (t) => {
  let queue = await startQueue(t, LIMITED);
  await appendBacklog(queue, 40, 2);
  queue = await restartQueue(t, queue);
  const { readRun } = PartitionReader.prototype;
  const readBefore: typeof readRun = async function (this: PartitionReader, offset, limits) {
    if (offset >= 20) throw new ProglogError("STORE_CORRUPT", "The record is damaged");
    return await readRun.call(this, offset, { ...limits, recordsMax: 20 - offset });
  };
  t.mock.method(PartitionReader.prototype, "readRun", readBefore);
  assert.deepEqual(await work(queue, 20), upTo(20));
  await assert.rejects(work(queue, 1), { reason: "STORE_CORRUPT" });
});
