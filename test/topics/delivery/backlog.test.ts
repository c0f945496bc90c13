// @tiers ci

// A group whose keys are behind its position: what it reads to catch up, and the lag that it reports.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { MIB } from "../../../src/base/units.ts";
import { SimFileNode } from "../../../src/testing/sim-disk.ts";
import type { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { GroupReader } from "../../../src/topics/delays/views.ts";
import { OUTCOME_DONE, type Settlement } from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom } from "../../support/prng.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";

const VALUE = "x".repeat(200);
const SETTINGS = {
  journalFileBytes: 4 * MIB,
  checkpointBytes: 4 * MIB,
  journalBytesMax: 64 * MIB,
  topicRecentBytesMax: 64 * 1024,
  topicDefaults: DEFAULT_TOPIC_SETTINGS,
};

function start(fs?: SimFileSystem): Promise<Life> {
  return startNode({ settings: SETTINGS, ...(fs && { fs, seed: 2 }) });
}

async function startWithBacklog(keys: readonly string[]): Promise<Life> {
  const life = await start();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  for (let from = 0; from < keys.length; from += 1_000) {
    await topic.produce({
      records: keys.slice(from, from + 1_000).map((key) => keyed(key, VALUE)),
    });
  }
  await topic.groups.create("g", 0, {});
  return life;
}

/** Settles what the member has, and takes up to 100 records. @returns what settles these */
async function receive(life: Life, member: string, settlements: readonly Settlement[] = []) {
  const sizes = { recordsMax: 100, bytesMax: MIB, waitMs: 0 };
  const call = { group: "g", member, sequence: 0, settlements, ...sizes };
  const { groups } = life.node.topics.topic("t");
  const { received } = await groups.receive(call, new AbortSource(), new AbortController().signal);
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  const done = { deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" };
  return offsets.length === 0 ? [] : [done];
}

async function whileTimePasses<T>({ clock }: Life, work: Promise<T>): Promise<T> {
  let isOver = false;
  const result = work.finally(() => {
    isOver = true;
  });
  result.catch(() => {});
  while (!isOver) await clock.advance(1);
  return await result;
}

function countReads(t: TestContext): { bytes: number } {
  const counted = { bytes: 0 };
  const { read } = SimFileNode.prototype;
  SimFileNode.prototype.read = function (target, at) {
    const bytes = read.call(this, target, at);
    counted.bytes += bytes;
    return bytes;
  };
  t.after(() => {
    SimFileNode.prototype.read = read;
  });
  return counted;
}

const RECORDS = 10_000;
const random = makeRandom(1);
const BACKLOGS = {
  "in turn": Array.from({ length: RECORDS }, (_, offset) => `k${offset % 500}`),
  "at random": Array.from({ length: RECORDS }, () => `k${Math.floor(random() * 500)}`),
};

for (const [order, keys] of Object.entries(BACKLOGS)) {
  for (const memberCount of [8, 64]) {
    test(`${memberCount} members read a backlog of 500 keys ${order} a bounded number of times`, async (t) => {
      const life = await startWithBacklog(keys);
      const counted = countReads(t);
      const lastOffsets = new Map<string | undefined, number>();
      let doneCount = 0;
      const work = async (member: string) => {
        for (let held: Settlement[] = []; doneCount < RECORDS;) {
          held = await receive(life, member, held);
          for (const offset of held[0]?.offsets ?? []) {
            assert.ok(offset > (lastOffsets.get(keys[offset]) ?? -1), `${offset} is out of order`);
            lastOffsets.set(keys[offset], offset);
            doneCount += 1;
          }
          await new Promise<void>((resolve) => life.clock.schedule(5, resolve));
        }
      };
      const members = Array.from({ length: memberCount }, (_, number) => work(`m${number}`));
      await whileTimePasses(life, Promise.all(members));
      const { bytes } = counted;
      await stop(life);
      assert.equal(doneCount, RECORDS);
      const times = bytes / (RECORDS * VALUE.length);
      assert.ok(times >= 1 && times < 20, `the backlog was read ${times} times`);
    });
  }
}

test("members share a few keys that are behind", async () => {
  const life = await startWithBacklog(Array.from({ length: 2_000 }, (_, at) => `k${at % 2}`));
  const held = await whileTimePasses(life, receive(life, "a"));
  await whileTimePasses(life, receive(life, "b"));
  const both = Promise.all([receive(life, "a", held), receive(life, "b")]);
  const [first, second] = await whileTimePasses(life, both);
  assert.deepEqual([first[0]?.offsets.length, second[0]?.offsets.length], [100, 100]);
  await stop(life);
});

test("the lag includes records that wait behind their keys, also after a restart and a trim", async (t) => {
  const status = async (life: Life) => {
    const { position, lagRecords, blockedRecords } = (
      await life.node.topics.topic("t").groups.get("g")
    ).status;
    return [position, lagRecords, blockedRecords];
  };
  const before = await startWithBacklog(Array.from({ length: RECORDS }, (_, at) => `k${at % 2}`));
  const held = await whileTimePasses(before, receive(before, "a"));
  assert.deepEqual(await whileTimePasses(before, receive(before, "idle")), []);
  const counted = countReads(t);
  const [position = 0, ...lag] = await status(before);
  assert.ok(position > 1_000);
  assert.deepEqual(lag, [RECORDS, position - 100]);
  assert.ok(counted.bytes < 100_000, `${counted.bytes} bytes were read for the status`);
  for (let calls = 0; calls < 10; calls += 1)
    await whileTimePasses(before, receive(before, "idle"));
  const [end = 0] = await status(before);
  await stop(before);

  const life = await start(before.fs.reopen());
  const unread = RECORDS - end;
  assert.deepEqual(await status(life), [end, unread + 100 + 2, undefined], "a lower bound");
  // The group continues while the records are counted.
  await whileTimePasses(life, receive(life, "a", held));
  await life.clock.advance(100);
  assert.deepEqual(await status(life), [end, RECORDS - 100, end - 200]);

  await whileTimePasses(life, life.node.topics.topic("t").trim(8_000));
  await life.clock.advance(1_000);
  assert.deepEqual(await status(life), [end, RECORDS - 8_000 + 100, end - 8_000]);
  await stop(life);
});

test("the count of the records that wait behind their keys stops when the group is deleted", async (t) => {
  const before = await startWithBacklog(Array.from({ length: RECORDS }, () => "k"));
  await whileTimePasses(before, receive(before, "a"));
  for (let calls = 0; calls < 10; calls += 1)
    await whileTimePasses(before, receive(before, "idle"));
  await stop(before);

  const life = await start(before.fs.reopen());
  const { groups } = life.node.topics.topic("t");
  const reads = t.mock.method(GroupReader.prototype, "readRun");
  const { status } = await groups.get("g");
  assert.equal(status.blockedRecords, undefined, "the count needs more than one read");
  const readCount = reads.mock.callCount();
  await whileTimePasses(life, groups.delete("g"));
  await life.clock.advance(100);
  assert.equal(reads.mock.callCount(), readCount);
  await stop(life);
});
