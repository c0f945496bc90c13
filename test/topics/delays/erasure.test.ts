// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { ERASE_OFF } from "../../../src/base/setting-definitions.ts";
import { DAY_MS, toOffset } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { CHECKPOINT_NAME, topicDir } from "../../../src/storage/layout.ts";
import type { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER } from "../../../src/topics/groups/commands.ts";
import type { Partition } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { stop } from "../../cluster/refusals.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode } from "../../support/simulated/node.ts";
import { toBody } from "../cleanup/mirror.ts";
import { append, drain, jobsOf, receive, settle, withTime } from "./jobs.ts";

/** Only compaction removes records here. A tombstone that erases its key would cancel the delayed record. */
const COMPACTED: TopicSettings = {
  eraseDeletedKeys: ERASE_OFF,
  compaction: 1,
  compactionMaxLagMs: 1_000,
  conflictWindowRecords: 1,
  deletionRetentionMs: 1_000,
};
const settings = { retentionIntervalMs: 1_000 };
const DELAY_MS = 2_000;
const A_WHILE_MS = 12_000;

/** Appends a delayed record and the tombstone of its key. The copy will be the last record of the topic. */
async function appendErased(topic: Partition, key = "user", value = "SECRET"): Promise<void> {
  await append(topic, key, value, DELAY_MS);
  await topic.produce({ records: [toBody({ key, value: undefined })] });
}

function includes(contents: Iterable<Uint8Array>, text: string): boolean {
  return [...contents].some((bytes) => Buffer.from(bytes).includes(text));
}

function isInFiles(fs: SimFileSystem, text = "SECRET"): boolean {
  const files = [...fs.dump()].filter(([path]) => path.startsWith("topics/"));
  return includes(new Map(files).values(), text);
}

async function start(node?: (node: Node) => Promise<unknown>) {
  const life = await startNode({ settings });
  await (node?.(life.node) ?? life.node.topics.create("t", COMPACTED));
  const topic = life.node.topics.topic("t");
  const pass = () => life.clock.advance(A_WHILE_MS);
  const drained = (group: string) => withTime(life.clock, drain(topic, group));
  const newGroupGets = async (group = "new") => {
    await topic.groups.create(group, topic.status().firstOffset, {});
    return await drained(group);
  };
  return { ...life, life, topic, pass, drained, newGroupGets };
}

test("the copy of an erased key is delivered to the existing group, and then erased", async () => {
  const { life, fs, topic, pass, drained, newGroupGets } = await start();
  await topic.groups.create("old", 0, {});
  await append(topic, "stays", "latest", DELAY_MS);
  await append(topic, "", "without a key", DELAY_MS);
  await appendErased(topic);
  await pass();
  assert.deepEqual(await drained("old"), ["", "latest", "without a key", "SECRET"]);
  await pass();
  assert.equal(isInFiles(fs), false);
  assert.deepEqual(await newGroupGets(), ["latest", "without a key"]);
  await topic.produce({ records: [toBody({ key: "k", value: "v" })], expectedNextOffset: 4 });
  assert.deepEqual(await drained("new"), ["v"]);
  await stop(life);
  const next = await startNode({ fs: fs.reopen(), seed: 2 });
  assert.equal(next.node.topics.topic("t").compaction?.isErasing, false);
  await stop(next);
});

test("a cancellation is erased after its original, and not before", async () => {
  const { life, topic, pass, newGroupGets } = await start();
  for (const key of ["superseded", "stays", ""]) await append(topic, key, "canceled", DELAY_MS);
  await topic.delays.cancel([0, 1, 2]);
  await append(topic, "superseded", "new");
  await append(topic, "other", "last");
  await pass();
  const stored = await topic.readStored(toOffset(0), { recordsMax: 6, bytesMax: 10_000 });
  assert.deepEqual([...stored.offsets.subarray(0, stored.count)], [1, 2, 4, 5]);
  assert.deepEqual(await newGroupGets(), ["new", "last"]);
  await stop(life);
});

test("a dead letter keeps its own copy, and no other", async () => {
  const { life, fs, clock, topic, pass, drained } = await start();
  await topic.groups.create("g", 0, {});
  await appendErased(topic, "dead", "DEAD-LETTER");
  await drained("g");
  await pass();
  const delivery = await withTime(clock, receive(topic, "g"));
  assert.equal(jobsOf(delivery)[0]?.value, "DEAD-LETTER");
  await settle(topic, "g", delivery, { outcome: OUTCOME_DEAD_LETTER });
  await appendErased(topic);
  await pass();
  await drained("g");
  await pass();
  assert.deepEqual([isInFiles(fs, "DEAD-LETTER"), isInFiles(fs)], [true, false]);
  await topic.groups.retryDeadLetters("g", []);
  assert.deepEqual(await drained("g"), ["DEAD-LETTER"]);
  await pass();
  assert.equal(isInFiles(fs, "DEAD-LETTER"), false);
  await stop(life);
});

test("a copy that has outlived its tombstone is erased from the topic, the archive and restores", async () => {
  const { life, fs, node, clock, topic, pass } = await start();
  // As below feature level 12.
  const { handle } = node.work.replicas.find("t");
  handle.eraseCopies = async () => {};
  await appendErased(topic);
  await pass();
  await append(topic, "other", "1");
  await pass();
  assert.deepEqual([isInFiles(fs), topic.compaction?.tombstoneCount], [true, 0]);
  const store = new MemoryStore();
  const backUp = () => {
    store.nowMs = clock.wallUs() / 1_000;
    return backUpTopic(store, sourceOf(node, "t"), DAY_MS);
  };
  await backUp();
  Reflect.deleteProperty(handle, "eraseCopies");
  await pass();
  assert.equal(isInFiles(fs), false);
  await backUp();
  assert.equal(includes(store.objects.values(), "SECRET"), true);

  const restored = await start((target) => restoreAll(store, target));
  await restored.pass();
  assert.equal(isInFiles(restored.fs), false);
  assert.deepEqual(await restored.newGroupGets(), ["1"]);
  await stop(restored.life);

  for (let day = 0; day < 9; day += 1) {
    clock.jumpWall(DAY_MS * 1_000);
    await backUp();
  }
  assert.equal(includes(store.objects.values(), "SECRET"), false);
  await stop(life);
});

test("a copy is erased when its original and the tombstone were trimmed, and is not released again", async () => {
  const { life, fs, topic, pass } = await start();
  await append(topic, "user", "SECRET", DELAY_MS);
  await pass();
  await append(topic, "other", "1");
  await pass();
  assert.equal(isInFiles(fs), true);
  await topic.trim(1);
  await pass();
  assert.equal(isInFiles(fs), false);
  await append(topic, "other", "2");
  await stop(life);
  const disk = fs.reopen();
  await disk.remove(`${topicDir(topic.info.id)}/${CHECKPOINT_NAME}`);
  const next = await startNode({ fs: disk, seed: 2, settings });
  await next.clock.advance(2 * A_WHILE_MS);
  assert.deepEqual([isInFiles(disk), next.node.topics.topic("t").status().nextOffset], [false, 4]);
  await stop(next);
});

for (const isDeadLetter of [false, true]) {
  const how = isDeadLetter ? "has it as a dead letter" : "is behind";
  test(`a trim of the original leaves the copy to a later group that ${how}`, async () => {
    const { life, fs, clock, topic, pass, drained } = await start();
    await append(topic, "job", "SECRET", DELAY_MS);
    await pass();
    await topic.groups.create("g", 0, {});
    if (isDeadLetter) {
      const delivery = await withTime(clock, receive(topic, "g"));
      await settle(topic, "g", delivery, { outcome: OUTCOME_DEAD_LETTER });
    }
    await topic.trim(1);
    await pass();
    const store = new MemoryStore();
    await backUpTopic(store, sourceOf(life.node, "t"), DAY_MS);
    const restored = await start((target) => restoreAll(store, target));
    await restored.pass();
    for (const one of [{ topic, drained }, restored]) {
      if (isDeadLetter) await one.topic.groups.retryDeadLetters("g", []);
      assert.deepEqual(await one.drained("g"), ["SECRET"]);
    }
    await pass();
    assert.equal(isInFiles(fs), false);
    await stop(restored.life);
    await stop(life);
  });
}

test("a replica that was down, and a new one, erase the copy too", async () => {
  const cluster = await Several.three(1, { settings });
  await cluster.create("t", COMPACTED);
  const topic = async () => (await cluster.leads("t")).node.topics.topic("t");
  await cluster.run(appendErased(await topic()));
  await cluster.run((await topic()).groups.create("g", 0, {}));
  await cluster.clock.advance(A_WHILE_MS);
  await cluster.stop("c");
  const holders = () => [...cluster.servers.values()].filter(({ fs }) => isInFiles(fs));
  assert.equal(holders().length, 3);
  await cluster.run((await topic()).groups.delete("g"));
  await cluster.until(() => holders().length === 1);
  await cluster.start("c", { settings });
  await cluster.until(() => holders().length === 0);
  const { replicas } = cluster.node("b").work;
  replicas.giveUp(cluster.topicId("t"), "its disk was replaced");
  await cluster.until(() => !cluster.serves("b", "t"));
  await cluster.until(() => cluster.serves("b", "t"));
  await cluster.clock.advance(A_WHILE_MS);
  for (const { name, node } of cluster.running()) {
    const { compaction } = node.topics.topic("t");
    assert.deepEqual([compaction?.cleanOffset, compaction?.isErasing], [3, false], name);
  }
  assert.deepEqual(holders(), []);
  await cluster.closeAll();
});
