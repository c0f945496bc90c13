// @tiers ci
// @runtimes bun

// Goal: the offsets of Kafka's groups are backed up and restored with their topics. Method: nodes on simulated disks,
// and an archive in memory.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { wholeTopics } from "../../src/archive/format/partitioned-topics.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { restorePartitions } from "../../src/archive/restore-partitions.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import type { ByteWriter } from "../../src/base/bytes.ts";
import { DAY_MS, MIB } from "../../src/base/units.ts";
import { Node } from "../../src/cluster/node.ts";
import type { NodeOptions } from "../../src/cluster/node-options.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { KafkaOffsetTable } from "../../src/topics/groups/kafka-offsets.ts";
import { commit, committed } from "../kafka/support/offsets.ts";
import { makeRandom } from "../support/prng.ts";
import { nodeOptions, texts } from "../support/simulated/node.ts";
import { partitionsOf, restoreAll, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

async function start(t: TestContext, seed: number, options: Partial<NodeOptions> = {}) {
  const clock = new SimClock();
  const fs = new SimFileSystem(makeRandom(seed));
  const node = await Node.open({ ...nodeOptions(fs, seed), clock, ...options });
  t.after(() => node.close());
  return { node, clock };
}

test("the continuous archive notices a commit without new records", async (t) => {
  const store = new MemoryStore();
  const archive = { name: "memory", open: async () => store, intervalMs: 1_000, retentionMs: 0 };
  const { node, clock } = await start(t, 1, { archive });
  await node.topics.topic("default").produce({ records: texts("a", "b", "c") });
  for (const offset of [1, 2]) {
    await clock.advance(1_001);
    await commit(node, "g", "default", [offset]);
  }
  await clock.advance(1_001);
  const { node: other } = await start(t, 2);
  await restoreAll(store, other);
  assert.deepEqual(await committed(other, "g", "default"), [2]);
});

test("a restore lowers offsets to its end, forgets their stamps, and renews them", async (t) => {
  const [store, { node, clock }] = [new MemoryStore(), await start(t, 1)];
  const topic = node.topics.topic("default");
  await topic.produce({ records: texts("a", "b") });
  const untilUs = clock.wallUs() + 1_000;
  await clock.advance(60_000);
  await topic.produce({ records: texts("c", "d") });
  await commit(node, "slow", "default", [1], { metadata: "kept" });
  await commit(node, "fast", "default", [4]);
  await backUpTopic(store, sourceOf(node, "default"), DAY_MS);

  const { node: other, clock: later } = await start(t, 2);
  await later.advance(120_000);
  const [archived = assert.fail()] = await topicsIn(store);
  await restoreTopic(store, archived, targetOf(other), { untilUs, name: "copy" });
  assert.deepEqual(await committed(other, "fast", "copy"), [2]);
  const [slow = assert.fail()] = await other.cluster.kafka.offsets.find("slow");
  assert.deepEqual([slow.topic, slow.offset, slow.metadata], ["copy", 1, "kept"]);
  assert.ok(slow.commitTimeUs > clock.wallUs());
  assert.deepEqual(await commit(other, "fast", "copy", [0], { term: 1, sequence: 0 }), ["ok"]);
  assert.deepEqual(await committed(other, "fast", "copy"), [0]);
});

test("each partition gets its own offsets, of the latest backup or of an earlier one", async (t) => {
  const [store, { node, clock }] = [new MemoryStore(), await start(t, 1)];
  await node.topics.create("events", { partitions: 3 });
  const names = [0, 1, 2].map((partition) => `events~${partition}`);
  for (const name of names)
    await node.topics.topic(name).produce({ records: texts("a", "b", "c") });
  const backUp = async (offsets: readonly number[]) => {
    await clock.advance(60_000);
    await commit(node, "g", "events", offsets);
    for (const name of names) await backUpTopic(store, sourceOf(node, name), DAY_MS);
    return clock.wallUs() + 1_000;
  };
  const untilUs = await backUp([1, 2]);
  await backUp([3, 2, 1]);

  const { node: other } = await start(t, 2);
  const [topic = assert.fail()] = wholeTopics(await topicsIn(store));
  await restorePartitions(store, topic, partitionsOf(other));
  await restorePartitions(store, topic, partitionsOf(other), { untilUs, name: "earlier" });
  assert.deepEqual(await committed(other, "g", "events"), [3, 2, 1]);
  assert.deepEqual(await committed(other, "g", "earlier"), [1, 2, undefined]);
});

test("offsets are not restored beyond their limits", async (t) => {
  const [store, { node }] = [new MemoryStore(), await start(t, 1)];
  await commit(node, "g", "default", [0]);
  await backUpTopic(store, sourceOf(node, "default"), DAY_MS);
  const { node: other } = await start(t, 2);

  t.mock.method(KafkaOffsetTable.prototype, "encode", (writer: ByteWriter) => {
    writer.varint(1).varint(0).varint(1);
    writer
      .text("g")
      .varint(0)
      .text("x".repeat(3 * MIB))
      .varint(0)
      .varint(0);
  });
  const { state } = await sourceOf(node, "default").capture();
  t.mock.restoreAll();
  await assert.rejects(
    other.topics.backups.begin("large", state, 0, {}),
    /size of Kafka's offsets/,
  );
});
