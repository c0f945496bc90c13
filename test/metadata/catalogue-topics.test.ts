// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type CatalogueEntry, TopicTable } from "../../src/metadata/catalogue-topics.ts";

function entryOf(partition: number): CatalogueEntry {
  return {
    ...{ id: 2 + partition, name: `t~${partition}`, createTimeUs: 1, settings: { partitions: 2 } },
    ...{ replicationFactor: 1, placementVersion: 1, replicas: [], leaving: [], initial: [] },
  };
}

test("the list of a topic's partitions is made once, and again after a change", () => {
  const topics = new TopicTable();
  const [first, second] = [entryOf(0), entryOf(1)];
  topics.set(first);
  assert.deepEqual(topics.partitionsOf("t"), [first]);
  topics.set(second);
  assert.deepEqual(topics.partitionsOf("t"), [first, second]);
  assert.equal(topics.partitionsOf("t"), topics.partitionsOf("t"));
  const moved = { ...second, placementVersion: 2 };
  topics.set(moved);
  assert.deepEqual(topics.partitionsOf("t"), [first, moved]);
  for (const entry of [first, moved]) topics.delete(entry);
  assert.deepEqual(topics.partitionsOf("t"), []);
});
