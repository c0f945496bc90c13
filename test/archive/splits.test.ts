import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import { wholeTopics } from "../../src/archive/format/partitioned-topics.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { restorePartitions } from "../../src/archive/restore-partitions.ts";
import { TopicChoice } from "../../src/archive/restoring/topic-choice.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { encodeText } from "../../src/base/bytes.ts";
import { allPartitions, partitionOfKey } from "../../src/base/partitions.ts";
import { ERASE_AUTO } from "../../src/base/setting-definitions.ts";
import { DAY_MS } from "../../src/base/units.ts";
import type { Node } from "../../src/cluster/node.ts";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { startNode } from "../support/simulated/node.ts";
import { readToEnd } from "../support/topic-reads.ts";
import { toBody, toText } from "../topics/cleanup/mirror.ts";
import { partitionsOf, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

// Goal: a topic that has split is restored to any time with the partitions that it had then, and each record once.

const KEYS = Array.from({ length: 16 }, (_, at) => `key-${at}`);
const partitionOf = (key: string, count: number) => partitionOfKey(encodeText(key), count) ?? 0;

const MOVED = KEYS.find((key) => partitionOf(key, 4) === 3) ?? assert.fail();
const OF_PARENT =
  KEYS.map((key) => `other-${key}`).find((key) => partitionOf(key, 4) === 0) ?? assert.fail();

const entriesOf = (node: Node) => node.work.catalogue.state.partitionsOf("t");

/** The records of each partition, as `OFFSET key=value`. */
async function contentOf(node: Node): Promise<string[][]> {
  const content: string[][] = [];
  for (const { name } of entriesOf(node)) {
    const topic = node.topics.topic(name);
    const limits = { recordsMax: 100, bytesMax: 10_000 };
    const records = await readToEnd(topic, topic.status().firstOffset, limits);
    content.push(records.map(({ offset, body }) => `${offset} ${toText(body)}`));
  }
  return content;
}

const without = (content: string[][], part: string) =>
  content.map((records) => records.filter((one) => !one.includes(part)));

async function startServer(t: TestContext, seed: number) {
  const { node, clock } = await startNode({ seed, settings: { retentionIntervalMs: 1_000 } });
  t.after(() => node.close());
  const wait = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 1) await clock.advance(1_000);
  };
  const append = (key: string, value?: string) => {
    const entries = entriesOf(node);
    const { name = "" } = entries[partitionOf(key, entries.length)] ?? {};
    return node.topics.topic(name).produce({ records: [toBody({ key, value })] });
  };
  /** @returns a time after the appends, and what the topic had then */
  const write = async (value: string) => {
    for (const key of KEYS) await append(key, value);
    await clock.advance(10);
    const moment = { untilUs: clock.wallUs(), content: await contentOf(node) };
    await clock.advance(10);
    return moment;
  };
  const split = async (partitionCount: number) => {
    const { catalogue } = node.work;
    const { id = 0 } = catalogue.state.partitioned("t") ?? catalogue.state.get("t") ?? {};
    const command = { name: "t", topicId: id, topicCountMax: 100, partitionCount };
    await catalogue.submit({ kind: "split", ...command });
    await wait(5);
  };
  return { node, clock, wait, append, write, split };
}

async function begin(t: TestContext, settings: TopicSettings = {}) {
  const server = await startServer(t, 1);
  const { node, clock } = server;
  await node.topics.create("t", settings);
  const store = new MemoryStore();
  const save = (source: PartitionSource) => {
    store.nowMs = clock.wallUs() / 1_000;
    return backUpTopic(store, source, 7 * DAY_MS);
  };
  const backUp = async (partitions = allPartitions(entriesOf(node).length)) => {
    for (const at of partitions) await save(sourceOf(node, entriesOf(node)[at]?.name ?? ""));
    await clock.advance(10);
  };
  const restore = async (options: Parameters<typeof restorePartitions>[3] = {}) => {
    const target = await startServer(t, 2);
    const topics = wholeTopics(await topicsIn(store));
    const choice = new TopicChoice(store, topics, undefined, options.untilUs);
    const topic = (await choice.topicNamed("t", false)) ?? assert.fail();
    const results = topic.partitions
      ? await restorePartitions(store, topic, partitionsOf(target.node), options)
      : [await restoreTopic(store, topic, targetOf(target.node), options)];
    return { ...target, results, content: await contentOf(target.node) };
  };
  const open = (partition: number) => {
    const { clusterId } = node.work.catalogue.state;
    return PartitionArchive.openToRestore(store, clusterId, entriesOf(node)[partition]?.id ?? 0);
  };
  return { ...server, store, save, backUp, restore, open };
}

test("every time is restored with its partitions, also between the last backup and two splits", async (t) => {
  const { backUp, clock, open, restore, split, write } = await begin(t);
  const moments = [await write("a")];
  await backUp();
  moments.push(await write("b"));
  await split(2);
  moments.push(await write("c"));
  await split(4);
  moments.push(await write("d"));
  await backUp();
  const check = async () => {
    for (const { untilUs, content } of moments)
      assert.deepEqual((await restore({ untilUs })).content, content);
  };
  await check();
  clock.jumpWall(3 * DAY_MS * 1_000);
  await backUp();
  assert.equal((await open(0)).head?.earlier.length, 1, "The parent keeps its foreign records");
  assert.equal((await open(1)).head?.earlier.length, 0, "A child is uploaded twice");
  await check();
});

test("without a state from before the split, an earlier time gets the later partitions, which then accept all offsets", async (t) => {
  const { backUp, node, restore, split, write } = await begin(t);
  const { untilUs } = await write("a");
  await write("b");
  await split(2);
  await backUp();
  const restored = await restore({ untilUs });
  assert.deepEqual(restored.content, without(await contentOf(node), "=b"));
  const child = restored.node.topics.topic("t~1");
  await child.produce({ records: [toBody({ key: undefined, value: "keyless" })] });
  assert.match((await contentOf(restored.node))[1]?.at(-1) ?? "", /keyless/);
  await restored.wait(5);
  await restored.split(4);
  assert.equal((await restored.write("c")).content.flat().length, 2 * KEYS.length + 1);
});

test("a child without a backup is refused, or restored from its parent's last backup before the split", async (t) => {
  const { backUp, restore, split, write } = await begin(t, { partitions: 2 });
  const before = await write("a");
  await backUp();
  const unsaved = await write("b");
  await split(4);
  const { content } = await write("c");
  assert.deepEqual((await restore()).content, before.content);
  await backUp([0]);
  const refusal = {
    reason: "ARCHIVE_INCOMPLETE",
    message: /partition 2 .*before the topic was split/,
  };
  await assert.rejects(restore(), refusal);
  const partial = await restore({ allowsMissing: true });
  const old = without(without(content, "=b"), "=c");
  assert.deepEqual(partial.content, old.with(0, content[0] ?? []));
  assert.match(partial.results[2]?.notes.join() ?? "", /lacks everything after/);
  assert.deepEqual((await restore({ untilUs: before.untilUs })).content, before.content);
  await assert.rejects(restore({ untilUs: unsaved.untilUs }), { reason: "ARCHIVE_INEXACT" });
});

test("an upload that a split overtakes does not save the earlier state with gaps", async (t) => {
  const { node, restore, save, split, write } = await begin(t, { partitions: 2 });
  await write("a");
  await save(sourceOf(node, "t~0"));
  const { capture, read } = sourceOf(node, "t~1");
  await save({
    capture,
    async read(first, end) {
      if (entriesOf(node).length === 2) await split(4);
      return await read(first, end);
    },
  });
  await assert.rejects(restore(), { reason: "ARCHIVE_INCOMPLETE" });
});

for (const [what, deletionRetentionMs, isSavedFirst] of [
  ["is in its archive", DAY_MS, true],
  ["has left between two of its backups", 2_000, true],
  ["has left before its first backup", 2_000, false],
] as const)
  test(`a key that a child has deleted does not return before the split, if the tombstone ${what}`, async (t) => {
    const settings = {
      eraseDeletedKeys: ERASE_AUTO,
      compactionMaxLagMs: 2_000,
      deletionRetentionMs,
    };
    const { append, backUp, clock, restore, split, wait, write } = await begin(t, settings);
    const { untilUs, content } = await write("a");
    await backUp();
    await split(4);
    if (isSavedFirst) await backUp();
    await append(MOVED);
    // The parent removes a tombstone too, so that its uploads are compared.
    await append(OF_PARENT);
    await wait(20);
    for (let round = 0; round < 2; round += 1) {
      await backUp();
      assert.deepEqual((await restore({ untilUs })).content, without(content, ` ${MOVED}=`));
      clock.jumpWall(3 * DAY_MS * 1_000);
    }
    assert.deepEqual((await restore({ untilUs, undoesDeletions: true })).content, content);
  });

test("a damaged part from before the split is repaired with the children's records", async (t) => {
  const { backUp, open, restore, split, store, write } = await begin(t);
  const { untilUs, content } = await write("a");
  await backUp();
  await split(2);
  await backUp();
  const archive = await open(0);
  store.objects.delete(archive.keyOf(archive.head?.parts[0] ?? assert.fail()));
  await backUp();
  assert.deepEqual((await restore({ untilUs })).content, content);
});
