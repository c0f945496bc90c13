// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import { KIB } from "../../src/base/units.ts";
import { Node } from "../../src/cluster/node.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { nodeOptions, SMALL, startNode, texts } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";
import { contentOf, restoreAll, sourceOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const INTERVAL_MS = 10_000;

async function startArchived(
  store: MemoryStore,
  fs = new SimFileSystem(makeRandom(1)),
  seed = 1,
  clock = new SimClock(),
) {
  const archive = {
    name: "memory",
    open: async () => store,
    intervalMs: INTERVAL_MS,
    retentionMs: 0,
  };
  const settings = { ...SMALL, retentionIntervalMs: 1_000 };
  const node = await Node.open({ ...nodeOptions(fs, seed), clock, archive, settings });
  return { node, clock, fs };
}

test("what is new is in the archive after an interval, also after a restart", async () => {
  const store = new MemoryStore();
  const { node, clock, fs } = await startArchived(store);
  await node.topics.create("orders", {});
  const topic = node.topics.topic("orders");
  for (let round = 0; round < 12; round += 1) {
    await topic.produce({ records: texts(`${round}`, "x") });
    await clock.advance(INTERVAL_MS + 1);
    assert.deepEqual(node.work.archiver.lag, { seconds: 0, records: 0 });
  }
  await topic.produce({ records: texts("late") });
  await clock.advance(4_000);
  assert.equal(node.work.archiver.lag.records, 1);
  await node.close();

  const next = await startArchived(store, fs, 2);
  await next.clock.advance(INTERVAL_MS + 1);
  const parts = [...store.objects.keys()].filter((key) => key.includes("/parts/"));
  assert.ok(parts.length > 2);
  const { node: other } = await startNode({ seed: 3 });
  const restored = await restoreAll(store, other);
  assert.deepEqual(restored.map(({ name }) => name).sort(), ["default", "orders"]);
  const content = await contentOf(next.node, "orders");
  assert.equal(content.length, 25);
  assert.deepEqual(await contentOf(other, "orders"), content);
  await next.node.close();
  await other.close();
});

test("a topic is not reported while it is being restored, and is uploaded afterwards", async () => {
  const { node: source } = await startNode({ seed: 2 });
  await source.topics.topic("default").produce({ records: texts("a", "b") });
  const { state } = await sourceOf(source, "default").capture();
  const { block } = await sourceOf(source, "default").read(0, 2);
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  await clock.advance(INTERVAL_MS + 1);

  await node.topics.backups.restore("default", 0, "source", block, {});
  await clock.advance(9 * INTERVAL_MS);
  const { failure, lag } = node.work.archiver;
  assert.deepEqual([failure, lag.records], [undefined, 0]);

  const end = { endOffset: 2, keepsRecords: false, state };
  await node.topics.backups.end("default", 0, "source", end, {});
  await clock.advance(2 * INTERVAL_MS);
  assert.equal((await topicsIn(store))[0]?.state?.nextOffset, 2);
  await source.close();
  await node.close();
});

test("retention waits for the archive", async () => {
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  await node.topics.create("short", { retentionBytes: 1, maxSegmentRecords: 2 });
  const topic = node.topics.topic("short");
  store.onWrite = () => {
    throw new Error("The store is gone");
  };
  for (let round = 0; round < 20; round += 1) await topic.produce({ records: texts("x") });
  await clock.advance(3 * INTERVAL_MS);
  assert.equal(topic.status().firstOffset, 0);
  assert.ok(node.work.archiver.failureCount > 0);
  assert.ok(node.work.archiver.lag.seconds >= 20);
  store.onWrite = () => {};
  await clock.advance(2 * INTERVAL_MS);
  assert.ok(topic.status().firstOffset > 10);
  await node.close();
});

test("compaction waits for the archive, so that every time can be restored", async () => {
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  const settings = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
  await node.topics.create("keys", settings);
  const topic = node.topics.topic("keys");
  const times: number[] = [];
  for (let round = 0; round < 30; round += 1) {
    const records = [toBody({ key: "a", value: `${round}` })];
    times.push((await topic.produce({ records })).appendTimeUs);
    await clock.advance(1_000);
  }
  await clock.advance(INTERVAL_MS + 1);
  assert.ok((topic.compaction?.removedRecords ?? 0) > 10);
  const { node: other } = await startNode({ seed: 2 });
  await restoreAll(store, other, times[14]);
  assert.equal((await contentOf(other, "keys")).length, 15);
  await node.close();
  await other.close();
});

test("a large topic does not keep the others from the archive", async () => {
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  await node.topics.create("large", {});
  const [large, small] = ["large", "default"].map((name) => node.topics.topic(name));
  for (let count = 0; count < 60; count += 1) {
    await large?.produce({ records: [new Uint8Array(20 * KIB)] });
    await clock.advance(1);
  }
  const put = store.put.bind(store);
  let uploadLarge = () => {};
  const isSlow = new Promise<void>((resolve) => {
    uploadLarge = resolve;
  });
  store.put = async (key, body) => {
    if (key.includes(`/topics/${large?.info.id}/parts/`)) await isSlow;
    await put(key, body);
  };
  for (let round = 1; round <= 3; round += 1) {
    await small?.produce({ records: texts("x") });
    await clock.advance(INTERVAL_MS + 1);
    const saved = (await topicsIn(store)).find(({ name }) => name === "default");
    assert.equal(saved?.state?.nextOffset, round);
  }
  assert.equal(node.work.archiver.lag.records, 60);
  uploadLarge();
  await clock.advance(INTERVAL_MS + 1);
  assert.deepEqual(node.work.archiver.lag, { seconds: 0, records: 0 });
  await node.close();
});

test("a topic that is archived anew does not keep the others from the archive", async () => {
  const store = new MemoryStore();
  const { node, clock, fs } = await startArchived(store);
  await node.topics.create("large", {});
  const { info } = node.topics.topic("large");
  for (let count = 0; count < 60; count += 1) {
    await node.topics.topic("large").produce({ records: [new Uint8Array(20 * KIB)] });
    await clock.advance(1);
  }
  await clock.advance(3 * INTERVAL_MS);
  assert.deepEqual(node.work.archiver.lag, { seconds: 0, records: 0 });
  await node.close();
  const parts = `/topics/${info.id}/parts/`;
  for (const key of store.objects.keys()) if (key.includes(parts)) store.objects.delete(key);

  const next = await startArchived(store, fs, 2);
  const put = store.put.bind(store);
  let uploadLarge = () => {};
  const isSlow = new Promise<void>((resolve) => {
    uploadLarge = resolve;
  });
  store.put = async (key, body) => {
    if (key.includes(parts)) await isSlow;
    await put(key, body);
  };
  for (let round = 1; round <= 3; round += 1) {
    await next.node.topics.topic("default").produce({ records: texts("x") });
    await next.clock.advance(INTERVAL_MS + 1);
    const saved = (await topicsIn(store)).find(({ name }) => name === "default");
    assert.equal(saved?.state?.nextOffset, round);
  }
  uploadLarge();
  await next.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(next.node.work.archiver.lag, { seconds: 0, records: 0 });
  const { clusterId, topicId } = await sourceOf(next.node, "large").capture();
  const archive = await PartitionArchive.open(store, clusterId, topicId);
  const { head } = archive;
  assert.deepEqual([head?.state?.nextOffset, head?.parts[0]?.first], [60, 0]);
  await archive.checkParts(head?.parts ?? assert.fail());
  await next.node.close();
});

test("the lag is that of the oldest record from the first look of a new leader on", async () => {
  const store = new MemoryStore();
  const { node, clock, fs } = await startArchived(store);
  const topic = node.topics.topic("default");
  await topic.produce({ records: texts("saved") });
  await clock.advance(INTERVAL_MS + 1);
  store.onWrite = () => {
    throw new Error("The store is full");
  };
  for (const text of ["a", "b"]) await topic.produce({ records: texts(text) });
  await clock.advance(3 * INTERVAL_MS);
  const { seconds } = node.work.archiver.lag;
  assert.ok(seconds >= 30 && seconds <= 41, `${seconds} s`);
  await node.close();

  const later = new SimClock();
  later.jumpWall(1_000_000_000);
  const next = await startArchived(store, fs, 2, later);
  await later.advance(INTERVAL_MS + 1);
  const lag = next.node.work.archiver.lag;
  // Appended 10 s after the first clock began; the second one is 1,000 s ahead of it.
  assert.ok(lag.seconds >= 999 && lag.seconds <= 1_001, `${lag.seconds} s`);
  assert.equal(lag.records, 2);
  store.onWrite = () => {};
  await later.advance(INTERVAL_MS + 1);
  assert.deepEqual(next.node.work.archiver.lag, { seconds: 0, records: 0 });
  await next.node.close();
});

test("a store that never answers does not keep the server from stopping", async () => {
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  await node.topics.topic("default").produce({ records: texts("x") });
  store.put = () => new Promise(() => {});
  await clock.advance(INTERVAL_MS + 1);
  let isClosed = false;
  void node.close().then(() => {
    isClosed = true;
  });
  for (let left = 20; !isClosed && left > 0; left -= 1) await clock.advance(1_000);
  assert.ok(isClosed);
});

test("a topic that is deleted during its upload is no failure of the archive", async () => {
  const store = new MemoryStore();
  const { node, clock } = await startArchived(store);
  await node.topics.create("short", {});
  const { info } = node.topics.topic("short");
  await node.topics.topic("short").produce({ records: texts("x") });
  const list = store.list.bind(store);
  store.list = async function* (prefix, isShallow) {
    if (prefix.includes(`/topics/${info.id}/`)) {
      // Without the last upload, which would wait for this one.
      const command = { kind: "delete", name: "short", topicId: info.id } as const;
      await node.work.catalogue.propose(command).catch(() => {});
      await node.work.replicas.settle(info.id);
    }
    yield* list(prefix, isShallow);
  };
  await clock.advance(3 * INTERVAL_MS);
  assert.throws(() => node.topics.topic("short"), { reason: "TOPIC_NOT_FOUND" });
  assert.equal(node.work.archiver.failureCount, 0);
  await node.close();
});
