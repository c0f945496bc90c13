// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText, type Written } from "../../topics/cleanup/mirror.ts";

const SECOND_MS = 1_000;

/** Compacted as soon as there is something to compact. */
const COMPACTED: TopicSettings = {
  compaction: 1,
  compactionMaxLagMs: SECOND_MS,
  conflictWindowRecords: 1,
  deletionRetentionMs: 60 * SECOND_MS,
};

/** Nothing is answered from memory. */
const NO_TAIL = { recentBytesMax: 0, topicRecentBytesMax: 0 };

/** Topics above 512 KiB count as large. The journal takes all appends while the clock stands still. */
const LITTLE_MEMORY = {
  compactionKeyBytesMax: 16 * KIB,
  retentionIntervalMs: SECOND_MS,
  journalBytesMax: 64 * MIB,
  journalFileBytes: MIB,
  checkpointBytes: 64 * MIB,
};

/** Enough for a look, the work, and what the next looks decide about deletion marks. */
const A_WHILE_MS = 45 * SECOND_MS;

async function append(cluster: Several, ...records: Written[]): Promise<void> {
  const { node } = await cluster.leads("t");
  await cluster.run(node.topics.topic("t").produce({ records: records.map(toBody) }));
}

async function read(cluster: Several, name: string): Promise<string[]> {
  const topic = cluster.node(name).topics.topic("t");
  const { firstOffset } = topic.status();
  const limits = { recordsMax: 7, bytesMax: 600 };
  const records = await cluster.run(readToEnd(topic, firstOffset, limits));
  return records.map(({ offset, body }) => `${offset} ${toText(body)}`);
}

function updates(key: string, count: number): Written[] {
  return Array.from({ length: count }, (_, at) => ({ key, value: `${at}` }));
}

test("All replicas keep the latest record of each key, and deletion marks for their time", async () => {
  const cluster = await Several.three(1, { settings: NO_TAIL });
  await cluster.create("t", COMPACTED);
  await append(
    cluster,
    ...updates("a", 30),
    { key: "b", value: "1" },
    { key: "b", value: undefined },
  );
  await append(cluster, ...updates("a", 30), { key: "", value: "end" });
  await cluster.clock.advance(A_WHILE_MS);
  const names = cluster.running().map(({ name }) => name);
  for (const name of names) {
    assert.deepEqual(await read(cluster, name), ["31 b=deleted", "61 a=29", "62 =end"], name);
  }
  await cluster.clock.advance(90 * SECOND_MS);
  for (const name of names) {
    assert.deepEqual(await read(cluster, name), ["61 a=29", "62 =end"], name);
    const topic = cluster.node(name).topics.topic("t");
    const last = [0, 1, 2, 3, 100].map((count) => topic.resolve({ at: "last", count }));
    assert.deepEqual(await cluster.run(Promise.all(last)), [63, 62, 61, 0, 0]);
    assert.deepEqual([topic.compaction?.removedRecords, topic.compaction?.tombstoneCount], [61, 0]);
  }
});

test("Kafka's schedule compacts a small topic, and conditions then begin after the compaction", async () => {
  const cluster = await Several.three(1, { settings: NO_TAIL });
  await cluster.create("t", { compaction: 1, "cleanup.policy": "compact" });
  await append(
    cluster,
    { key: "b", value: "secret" },
    { key: "b", value: undefined },
    ...updates("a", 1),
  );
  const { name } = await cluster.leads("t");
  const topics = async () => (await cluster.leads("t")).node.topics;
  const appendIfUnchanged = async (since: number) => {
    const topic = (await topics()).topic("t");
    const unchanged = { since, keys: texts("c") };
    return cluster.run(topic.produce({ records: [toBody({ key: "a", value: "x" })], unchanged }));
  };
  await cluster.clock.advance(A_WHILE_MS);
  await appendIfUnchanged(0);
  assert.equal((await read(cluster, name))[0], "0 b=secret");

  const schedule = { "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.9" };
  await cluster.run((await topics()).update("t", schedule, []));
  await cluster.clock.advance(A_WHILE_MS);
  for (const server of cluster.running())
    assert.deepEqual(await read(cluster, server.name), ["1 b=deleted", "2 a=0", "3 a=x"]);
  await assert.rejects(appendIfUnchanged(2), { reason: "CONDITION_EXPIRED" });
  await appendIfUnchanged(3);

  await cluster.clock.advance(A_WHILE_MS);
  assert.equal((await read(cluster, name))[1], "2 a=0", "too small a share is dirty");
  await cluster.run((await topics()).update("t", { "min.cleanable.dirty.ratio": "0.01" }, []));
  await cluster.clock.advance(A_WHILE_MS);
  assert.deepEqual(await read(cluster, name), ["1 b=deleted", "3 a=x", "4 a=x"]);
});

test("Kafka's segment.ms lets retention remove records sooner", async () => {
  const { clock, node } = await startNode({ settings: { retentionIntervalMs: SECOND_MS } });
  const retentionAgeMs = 160 * SECOND_MS;
  await node.topics.create("plain", { retentionAgeMs });
  await node.topics.create("rolled", { retentionAgeMs, "segment.ms": "2000" });
  const topics = ["plain", "rolled"].map((name) => node.topics.topic(name));
  for (const waitMs of [15 * SECOND_MS, 150 * SECOND_MS]) {
    for (const topic of topics) await topic.produce({ records: texts("x") });
    await clock.advance(waitMs);
  }
  assert.deepEqual(
    topics.map((topic) => topic.status().firstOffset),
    [0, 1],
  );
});

test("A topic can have compaction and retention", async () => {
  const cluster = await Several.three(4, { settings: NO_TAIL });
  await cluster.create("t", { ...COMPACTED, retentionAgeMs: 120 * SECOND_MS });
  await append(cluster, { key: "b", value: "1" }, ...updates("a", 30));
  await cluster.clock.advance(A_WHILE_MS);
  const { name } = await cluster.leads("t");
  assert.deepEqual(await read(cluster, name), ["0 b=1", "29 a=28", "30 a=29"]);
  await cluster.clock.advance(100 * SECOND_MS);
  await append(cluster, { key: "a", value: "new" });
  await cluster.clock.advance(A_WHILE_MS);
  for (const server of cluster.running()) {
    assert.deepEqual(await read(cluster, server.name), ["31 a=new"], server.name);
  }
});

test("Retention goes on while the journal is too long to take what compaction decides", async () => {
  const { clock, node } = await startNode({ settings: { retentionIntervalMs: 10 * SECOND_MS } });
  await node.topics.create("compacted", COMPACTED);
  await node.topics.create("trimmed", { retentionAgeMs: 60 * SECOND_MS });
  const records = updates("a", 30).map(toBody);
  await node.topics.topic("compacted").produce({ records });
  await node.topics.topic("trimmed").produce({ records: texts("old") });
  node.work.raft.options.flowControl.hold(true);
  await clock.advance(200 * SECOND_MS);
  assert.equal(node.topics.topic("trimmed").status().firstOffset, 1);
  assert.equal(node.topics.topic("compacted").compaction?.removedRecords, 0);
});

test("A small topic is compacted while large ones are, however many they are", async () => {
  const { clock, node } = await startNode({ settings: LITTLE_MEMORY });
  const large = ["a", "b", "c", "d", "e"];
  for (const name of [...large, "small"]) {
    const value = "x".repeat(name === "small" ? 1 : 20 * KIB);
    await node.topics.create(name, { ...COMPACTED, maxSegmentBytes: 256 * KIB });
    for (let count = 0; count < 40; count += 1) {
      await node.topics.topic(name).produce({ records: [toBody({ key: "k", value })] });
    }
  }
  const finished = new Set<string>();
  for (let tick = 0; tick < 1_000 && finished.size <= large.length; tick += 1) {
    await clock.advance(5);
    for (const name of [...large, "small"]) {
      if (node.topics.topic(name).compaction?.removedRecords === 38) finished.add(name);
    }
  }
  assert.equal([...finished][0], "small");
  assert.deepEqual([...finished].sort(), [...large, "small"]);
});

test("Two large topics take turns", async () => {
  const { clock, node } = await startNode({ settings: LITTLE_MEMORY });
  const records = [toBody({ key: "k", value: "x".repeat(20 * KIB) })];
  for (const name of ["a", "b"]) {
    await node.topics.create(name, { ...COMPACTED, maxSegmentBytes: 256 * KIB });
    for (let count = 0; count < 100; count += 1) await node.topics.topic(name).produce({ records });
  }
  const removed = () =>
    ["a", "b"].map((name) => node.topics.topic(name).compaction?.removedRecords ?? 0);
  for (let tick = 0; tick < 1_000 && !removed().includes(98); tick += 1) await clock.advance(5);
  assert(removed().includes(98) && Math.min(...removed()) > 49, `${removed()}`);
});

test("Deletion marks stay while a server is down that may have what they delete", async () => {
  const cluster = await Several.three(2, { settings: NO_TAIL });
  await cluster.create("t", COMPACTED);
  await append(cluster, { key: "b", value: "1" }, ...updates("a", 20));
  const leader = await cluster.leads("t");
  const away = cluster.running().find(({ name }) => name !== leader.name)?.name ?? "";
  await cluster.until(() => cluster.node(away).topics.topic("t").status().nextOffset === 21);
  cluster.kill(away);
  await append(cluster, { key: "b", value: undefined }, { key: "", value: "end" });
  await cluster.clock.advance(300 * SECOND_MS);
  assert.deepEqual(await read(cluster, leader.name), ["20 a=19", "21 b=deleted", "22 =end"]);
  await cluster.start(away, { settings: NO_TAIL });
  await cluster.clock.advance(200 * SECOND_MS);
  for (const { name } of cluster.running()) {
    assert.deepEqual(await read(cluster, name), ["20 a=19", "22 =end"], name);
  }
});

test("Deletion marks stay until the groups of the topic have finished them", async () => {
  const cluster = await Several.three(5, { settings: NO_TAIL });
  await cluster.create("t", COMPACTED);
  await append(cluster, { key: "b", value: "1" }, ...updates("a", 20));
  const groups = async () => (await cluster.leads("t")).node.topics.topic("t").groups;
  await cluster.run((await groups()).create("slow", 1, {}));
  await append(cluster, { key: "b", value: undefined }, { key: "", value: "end" });
  await cluster.clock.advance(300 * SECOND_MS);
  const { name } = await cluster.leads("t");
  assert.deepEqual(await read(cluster, name), ["20 a=19", "21 b=deleted", "22 =end"]);
  await cluster.run((await groups()).move("slow", 22));
  await cluster.clock.advance(100 * SECOND_MS);
  assert.deepEqual(await read(cluster, name), ["20 a=19", "22 =end"]);
});

for (const maxSegmentRecords of [20, 1_000]) {
  const what = `in segments of ${maxSegmentRecords} records`;
  test(`Damage in a replica that is not compacted yet is repaired from one that is, ${what}`, async () => {
    const cluster = await Several.three(3, { settings: NO_TAIL });
    await cluster.create("t", { ...COMPACTED, maxSegmentRecords });
    await append(cluster, ...updates("a", 50), { key: "", value: "end" });
    const leader = await cluster.leads("t");
    const away = cluster.running().find(({ name }) => name !== leader.name)?.name ?? "";
    await cluster.until(() => cluster.node(away).topics.topic("t").status().nextOffset === 51);
    await cluster.stop(away);
    await cluster.clock.advance(A_WHILE_MS);
    const expected = ["49 a=49", "50 =end"];
    assert.deepEqual(await read(cluster, leader.name), expected);
    const path = cluster.files(away, "t").find((file) => file.endsWith("00.log")) ?? "";
    await cluster.damage(away, path, 100, 300);
    await cluster.start(away, { settings: NO_TAIL });
    await cluster.clock.advance(A_WHILE_MS);
    for (const { name } of cluster.running()) {
      assert.deepEqual(await read(cluster, name), expected, name);
    }
  });
}
