// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { archivedClusters, archivedTopics } from "../../src/archive/format/archived-topics.ts";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import type { StoredObject } from "../../src/archive/stores/store.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { contentOf, restoreAll, sourceOf, targetOf } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const DAY_MS = 24 * 3_600_000;

/** Its lists are as they were some time ago: they lack what is new, and have what was deleted. */
class StaleStore extends MemoryStore {
  /** Keys as they are listed; undefined: as they are. */
  listed: readonly StoredObject[] | undefined;

  async keep(): Promise<void> {
    this.listed = undefined;
    const found: StoredObject[] = [];
    for await (const object of this.list("")) found.push(object);
    this.listed = found;
  }

  override async *list(prefix: string): AsyncGenerator<StoredObject, void, void> {
    if (this.listed === undefined) return yield* super.list(prefix);
    yield* this.listed.filter(({ key }) => key.startsWith(prefix));
  }
}

test("lists of names that are old neither lose a backup nor begin one anew", async () => {
  const { node, clock } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  const store = new StaleStore();
  const times: number[] = [];
  for (let round = 0; round < 12; round += 1) {
    times.push((await topic.produce({ records: texts(`${round}`) })).appendTimeUs);
    await clock.advance(1_000);
    const { fault, nextOffset } = await backUpTopic(store, sourceOf(node, "default"), DAY_MS);
    assert.deepEqual([fault, nextOffset], [undefined, round + 1]);
    if (round % 4 === 0) await store.keep();
  }
  // The next writer knows only what is listed.
  await topic.produce({ records: texts("last") });
  assert.equal((await backUpTopic(store, sourceOf(node, "default"), DAY_MS)).fault, undefined);
  await store.keep();
  const content = await contentOf(node, "default");
  // Another backup deletes old heads while a restore looks at them.
  for (const key of [...store.objects.keys()]
    .filter((one) => one.includes("/heads/"))
    .slice(2, 9)) {
    store.objects.delete(key);
  }
  for (const [round, untilUs] of [...times, undefined].entries()) {
    const { node: other } = await startNode({ seed: 2 });
    await restoreAll(store, other, untilUs);
    assert.deepEqual(await contentOf(other, "default"), content.slice(0, round + 1));
    await other.close();
  }
  await node.close();
});

test("the order of a listing decides neither what is restored nor what is deleted", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  const names = Array.from({ length: 12 }, (_, at) => `t${at}`);
  for (const name of names) {
    await node.topics.create(name, {});
    await backUpTopic(store, sourceOf(node, name), 0);
  }
  for (let round = 0; round < 40; round += 1) {
    await node.topics.topic("t0").produce({ records: texts(`${round}`) });
    assert.equal((await backUpTopic(store, sourceOf(node, "t0"), 0)).fault, undefined);
  }
  const listed: string[] = [];
  for await (const { key } of store.list("")) listed.push(key);
  assert.notDeepEqual(listed, listed.toSorted());
  const { clusterId, topicId } = await sourceOf(node, "t0").capture();
  const { heads } = await PartitionArchive.open(store, clusterId, topicId);
  const last32 = Array.from({ length: 32 }, (_, at) => 11 + at);
  assert.deepEqual(await heads.sequences(), last32);
  const { node: other } = await startNode({ seed: 2 });
  const restored = await restoreAll(store, other);
  assert.deepEqual(
    restored.map(({ name }) => name),
    names,
  );
  assert.equal((await contentOf(other, "t0")).length, 40);
  await node.close();
  await other.close();
});

test("two clusters and other files in one place do not disturb each other", async () => {
  const store = new MemoryStore();
  const note = new TextEncoder().encode("not ours");
  const nodes = [await startNode({ seed: 1 }), await startNode({ seed: 2 })].map(
    ({ node }) => node,
  );
  const contents = new Map<string, string[]>();
  for (const [at, node] of nodes.entries()) {
    await node.topics.topic("default").produce({ records: texts(`${at}`) });
    const source = sourceOf(node, "default");
    const { clusterId, topicId } = await source.capture();
    await backUpTopic(store, source, 0);
    contents.set(clusterId, await contentOf(node, "default"));
    for (const key of [
      "aaa/notes",
      "zzz/2026/12/log",
      `${clusterId}/topics/old-copy/heads/1`,
      `${clusterId}/topics/${topicId}/heads/0000000000000009-conflict`,
      `${clusterId}/topics/${topicId}/parts/readme`,
    ]) {
      store.objects.set(key, note);
    }
    await node.topics.topic("default").produce({ records: texts("more") });
    assert.equal((await backUpTopic(store, source, 0)).fault, undefined);
    contents.set(clusterId, await contentOf(node, "default"));
  }
  assert.equal(contents.size, 2);
  assert.deepEqual(await archivedClusters(store), [...contents.keys()].toSorted());
  for (const [clusterId, content] of contents) {
    const [topic, ...others] = await archivedTopics(store, clusterId);
    assert.ok(topic !== undefined && others.length === 0);
    const { node: other } = await startNode({ seed: 3 });
    await restoreTopic(store, topic, targetOf(other));
    assert.deepEqual(await contentOf(other, "default"), content);
    await other.close();
  }
  for (const node of nodes) await node.close();
});

test("a topic that is deleted and made again during its backup ends it, and the next one has the new topic", async () => {
  const { node } = await startNode({ seed: 1 });
  await node.topics.create("t", {});
  await node.topics.topic("t").produce({ records: texts("old") });
  const store = new MemoryStore();
  const { topicId: oldId, clusterId } = await sourceOf(node, "t").capture();
  const changing = {
    capture: () => node.topics.backups.capture("t", oldId, {}),
    async read(first: number, end: number) {
      await node.topics.delete("t");
      await node.topics.create("t", {});
      await node.topics.topic("t").produce({ records: texts("new", "newer") });
      return await node.topics.backups.read(node.topics.topic("t", oldId), first, end);
    },
  };
  await backUpTopic(store, changing, 0).then(
    () => assert.fail("it was saved"),
    ({ reason }) => assert.equal(reason, "TOPIC_REPLACED"),
  );
  assert.equal((await PartitionArchive.describe(store, clusterId, oldId))?.state, undefined);
  await backUpTopic(store, sourceOf(node, "t"), 0);
  const { node: other } = await startNode({ seed: 2 });
  const topics = await archivedTopics(store, clusterId);
  await restoreTopic(store, topics.at(-1) ?? assert.fail(), targetOf(other));
  assert.deepEqual(await contentOf(other, "t"), await contentOf(node, "t"));
  await node.close();
  await other.close();
});

test("two restores at once give one whole topic", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  for (let round = 0; round < 7; round += 1) {
    await node.topics.topic("default").produce({ records: texts(`${round}`, "x") });
    await backUpTopic(store, sourceOf(node, "default"), 0);
  }
  const { node: other } = await startNode({ seed: 2 });
  const restored = await Promise.all([restoreAll(store, other), restoreAll(store, other)]);
  assert.deepEqual(
    restored.map(([topic]) => topic?.nextOffset),
    [14, 14],
  );
  assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
  await node.close();
  await other.close();
});

test("blocks that come in another order than they were sent are sent again", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  for (let round = 0; round < 7; round += 1) {
    await node.topics.topic("default").produce({ records: texts(`${round}`, "x") });
    await backUpTopic(store, sourceOf(node, "default"), 0);
  }
  const [clusterId = ""] = await archivedClusters(store);
  const [topic] = await archivedTopics(store, clusterId);
  const { node: other } = await startNode({ seed: 2 });
  const target = targetOf(other);
  let calls = 0;
  const mixed: typeof target = {
    ...target,
    async restore(source, block) {
      calls += 1;
      // As a call that is repeated after a fail-over.
      if (calls % 3 === 0) for (let turns = 0; turns < 50; turns += 1) await Promise.resolve();
      if (calls % 3 === 0) await target.restore(source, block);
      return await target.restore(source, block);
    },
  };
  await restoreTopic(store, topic ?? assert.fail(), mixed);
  assert.ok(calls > 9, `${calls} calls`);
  assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
  await node.close();
  await other.close();
});
