// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpTopic } from "../../src/archive/upload.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { contentOf, restoreAll, sourceOf } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

test("a restored topic has the same offsets, times and bytes, and another id", async () => {
  const { node, clock } = await startNode({ seed: 1 });
  await node.topics.create("orders", { maxSegmentRecords: 5 });
  const topic = node.topics.topic("orders");
  for (let at = 0; at < 40; at += 1) {
    await topic.produce({ records: texts(`value ${at}`, "") });
    await clock.advance(3);
  }
  await topic.trim(13);
  const store = new MemoryStore();
  const done = await backUpTopic(store, sourceOf(node, "orders"), 0);
  assert.deepEqual([done.startOffset, done.nextOffset], [13, 80]);

  const { node: other } = await startNode({ seed: 2, settings: {} });
  const [restored] = await restoreAll(store, other);
  assert.deepEqual([restored?.startOffset, restored?.nextOffset], [13, 80]);
  assert.deepEqual(await contentOf(other, "orders"), await contentOf(node, "orders"));
  const { info } = other.topics.topic("orders");
  assert.equal(info.settings.maxSegmentRecords, 5);
  assert.ok(info.id > topic.info.id + 1_000, "ids go on above all that the old cluster gave");
  const { firstOffset } = await other.topics.topic("orders").produce({ records: texts("next") });
  assert.equal(firstOffset, 80);
  await node.close();
  await other.close();
});
