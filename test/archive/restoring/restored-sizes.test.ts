// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { PartitionSource } from "../../../src/archive/format/partition-source.ts";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { EMPTY_BLOCK_OFFSETS_MAX } from "../../../src/storage/record-block.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { makeRandom } from "../../support/prng.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { WEEK_MS } from "../backed-up-topic.ts";
import { contentOf, sourceOf, targetOf } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

async function start(t: TestContext) {
  const journal = { journalFileBytes: MIB, checkpointBytes: 8 * MIB, journalBytesMax: 32 * MIB };
  const settings = {
    ...journal,
    retentionIntervalMs: 1_000,
    topicDefaults: DEFAULT_TOPIC_SETTINGS,
  };
  const { node, clock } = await startNode({ settings });
  t.after(() => node.close());
  return {
    node,
    maintain: () => clock.advance(3_000),
    statusOf: (name: string) => node.topics.topic(name).status(),
  };
}

/** Restores the topic "t" as "copy". */
async function copy(node: Node, source = sourceOf(node, "t"), target = targetOf(node)) {
  const store = new MemoryStore();
  return await restoreTopic(store, await backUpTopic(store, source, WEEK_MS), target, {
    name: "copy",
  });
}

const random = makeRandom(1);
const LARGE = Buffer.from(Uint8Array.from({ length: 30 * KIB }, () => 256 * random())).toString(
  "base64",
);

/** Each batch takes 31 KiB. A restore compresses its records separately, so that they take eight times as much. */
async function appendSimilar(node: Node, name: string, batchCount: number): Promise<void> {
  for (let at = 0; at < batchCount; at += 1)
    await node.topics.topic(name).produce({ records: keptBatch(Array(8).fill(LARGE)).records });
}

const COMPRESSED = { compression: 1, maxSegmentBytes: 16 * KIB };
const LIMIT = { retentionBytes: 200 * KIB };

for (const isLimitedLater of [false, true]) {
  test(`a restored topic with larger files is trimmed like its original, with a limit from ${isLimitedLater ? "after" : "before"} the backup`, async (t) => {
    const { node, maintain, statusOf } = await start(t);
    await node.topics.create("t", { ...COMPRESSED, ...(isLimitedLater ? {} : LIMIT) });
    await appendSimilar(node, "t", 4);
    await copy(node);
    assert.ok(statusOf("copy").diskBytes > 4 * LIMIT.retentionBytes);
    for (const name of ["t", "copy"]) await node.topics.update(name, LIMIT, []);
    for (const expected of [0, 0, 0, 0, 8, 16, 24, 32, 40]) {
      await maintain();
      assert.deepEqual(
        [statusOf("t").firstOffset, statusOf("copy").firstOffset],
        [expected, expected],
      );
      for (const name of ["t", "copy"]) await appendSimilar(node, name, 1);
    }
  });
}

test("records from a backup without sizes stay until new ones displace them", async (t) => {
  const { node, maintain, statusOf } = await start(t);
  await node.topics.create("t", { ...COMPRESSED, ...LIMIT });
  await appendSimilar(node, "t", 6);
  const source = sourceOf(node, "t");
  const capture = async () => {
    const { sizes: _, ...captured } = await source.capture();
    return captured;
  };
  await copy(node, { ...source, capture });
  await maintain();
  assert.equal(statusOf("copy").firstOffset, 0);
  await appendSimilar(node, "copy", 7);
  await maintain();
  assert.equal(statusOf("copy").firstOffset, 48);
});

const STATE = PartitionState.empty({}).encode();

test("a backup and a restore of 67 million removed offsets take few calls and little space", async (t) => {
  const { node, statusOf } = await start(t);
  const { backups } = node.topics;
  const endOffset = 4 * EMPTY_BLOCK_OFFSETS_MAX;
  await backups.begin("t", STATE, 0, {});
  for (let at = 0; at < endOffset; at += EMPTY_BLOCK_OFFSETS_MAX)
    await backups.restore("t", 0, "s", emptyBlock(at, at + EMPTY_BLOCK_OFFSETS_MAX), {});
  await backups.end("t", 0, "s", { endOffset, keepsRecords: false, state: STATE }, {});
  await node.topics.topic("t").produce({ records: texts("a", "b") });

  const source: PartitionSource = sourceOf(node, "t");
  const target = targetOf(node);
  const calls = [
    t.mock.method(source, "read"),
    t.mock.method(target, "restore"),
    t.mock.method(target, "check"),
  ];
  const { check } = await copy(node, source, target);
  assert.equal(check?.count, 2);
  for (const { mock } of calls) assert.ok(mock.callCount() < 10, `${mock.callCount()}`);
  assert.ok(statusOf("copy").diskBytes < KIB);
  assert.deepEqual(await contentOf(node, "copy"), await contentOf(node, "t"));
});

test("a restore refuses wider blocks than the cluster can store, and malformed sizes", async (t) => {
  const { backups } = (await start(t)).node.topics;
  await backups.begin("t", STATE, 0, {});
  const restore = (end: number) => backups.restore("t", 0, "s", emptyBlock(0, end), {});
  await assert.rejects(restore(EMPTY_BLOCK_OFFSETS_MAX + 1), /number of offsets.*16777216/);
  const end = { endOffset: 0, keepsRecords: false, state: STATE, sizes: Uint8Array.of(0, 9) };
  await assert.rejects(backups.end("t", 0, "s", end, {}), {
    reason: "FIELD_INVALID",
    metadata: { field: "sizes" },
  });
});
