// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpCluster, nextListedTopics } from "../../../src/archive/format/cluster-archive.ts";
import { MemoryStore } from "../memory-store.ts";
import { archivedCluster } from "../saved-list.ts";

function clusterOf(timeUs: number, ...names: string[]) {
  const topics = names.map((name, at) => ({ name, topicId: at + 1 }));
  return { clusterId: "c", timeUs, topics };
}

test("a list of topics that is older than the saved one does not take its place", async () => {
  const store = new MemoryStore();
  let present = clusterOf(1, "a");
  const save = () => backUpCluster(store, "c", 0, async () => present);
  await backUpCluster(store, "c", 0, async () => {
    const captured = present;
    if (present.topics.length === 1) {
      present = clusterOf(2, "a", "b");
      await save();
    }
    return captured;
  });
  assert.deepEqual(await archivedCluster(store, "c"), present);
});

test("a backup through a server that is behind neither drops new topics nor lists deleted ones", () => {
  const topic = (name: string, topicId: number) => ({ name, topicId });
  const before = [topic("kept", 1), topic("new", 5), topic("replaced", 6)];
  const stale = [topic("deleted", 2), topic("kept", 1), topic("replaced", 3)];
  assert.deepEqual(nextListedTopics(before, stale, new Set([2, 3])), before);
  assert.deepEqual(nextListedTopics(before, [], new Set([1, 5])), [topic("replaced", 6)]);
});

test("lists of topics do not grow without end", async () => {
  const store = new MemoryStore();
  for (let count = 1; count <= 100; count += 1) {
    store.nowMs = count;
    await backUpCluster(store, "c", 0, async () => clusterOf(1_000 * count, `t${count}`));
  }
  assert.ok(store.objects.size <= 33, `${store.objects.size} lists`);
  assert.equal((await archivedCluster(store, "c"))?.topics[0]?.name, "t100");
});

test("a list of topics that is deleted while a restore looks for an earlier one is skipped", async () => {
  const store = new MemoryStore();
  for (const timeUs of [1, 2, 3]) {
    await backUpCluster(store, "c", 0, async () => clusterOf(timeUs, `t${timeUs}`));
  }
  const get = store.get.bind(store);
  store.get = (key) => {
    store.objects.delete("c/cluster/heads/0000000000000002");
    return get(key);
  };
  assert.equal((await archivedCluster(store, "c", 1))?.timeUs, 1);
});

test("a damaged list of topics is replaced by the next backup", async () => {
  const store = new MemoryStore();
  const save = (timeUs: number) =>
    backUpCluster(store, "c", 0, async () => clusterOf(timeUs, timeUs === 2 ? "b" : "a"));
  await save(1);
  await save(2);
  const newest = [...store.objects.keys()].findLast((key) => key.includes("/heads/")) ?? "";
  store.objects.set(newest, new Uint8Array(3));
  await assert.rejects(archivedCluster(store, "c"), { reason: "ARCHIVE_DAMAGED" });
  await save(3);
  assert.equal((await archivedCluster(store, "c"))?.timeUs, 3);
});

test("a list is captured again after a conflict, ten times at most", async () => {
  const store = new MemoryStore();
  let count = 0;
  const overtaken = async () => {
    count += 1;
    await backUpCluster(store, "c", 0, async () => clusterOf(count, `other${count}`));
    return clusterOf(count, "own");
  };
  await assert.rejects(backUpCluster(store, "c", 0, overtaken), /every attempt conflicted/);
  assert.equal(count, 10);
});
