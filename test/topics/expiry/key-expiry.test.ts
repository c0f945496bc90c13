// Goal: a key expires at its deadline, and never earlier. Method: a node with a simulated disk and clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { clientsOf, startApi, text } from "../../support/in-process/api.ts";
import { startTopic, timed } from "./expiring-topic.ts";

test("a key gets its tombstone within a second of the deadline of its latest record", async (t) => {
  const { clock, expired, produce } = await startTopic(t, { keyTtlMs: 5_000 });
  await produce(timed("own", 2_000), timed("topic"), timed("renewed"), timed("never", 0));
  await clock.advance(1_990);
  assert.deepEqual(await expired(), []);
  await produce(timed("renewed"));
  const seen = [];
  for (const ms of [1_000, 2_000, 1_000, 990, 1_000, 60_000]) {
    await clock.advance(ms);
    seen.push((await expired()).join());
  }
  const all = "own,topic,renewed";
  assert.deepEqual(seen, ["own", "own", "own,topic", "own,topic", all, all]);
});

test("from its deadline on, a key is deleted for reads and lists", async (t) => {
  const { clock, node, produce } = await startTopic(t);
  const { port } = await startApi(t, { topics: node.topics, cluster: node.cluster, clock });
  const { log } = clientsOf(port);
  const reads = {
    latest: async (key: Uint8Array) => {
      const { results } = await log.getLatest({ topic: "t", keys: [key] });
      return results.filter((one) => one.record?.record?.deletion === false).length;
    },
    list: async () => (await log.listKeys({ topic: "t" })).records.length,
    history: async (key: Uint8Array) => {
      const { records } = await log.consume({ topic: "t", key });
      return records.filter(({ record }) => !record?.deletion).length;
    },
  };
  for (const ttlMs of [7, 3_007])
    for (const [key, count] of Object.entries(reads)) {
      await produce(timed(key, ttlMs));
      await clock.advance(ttlMs - 1);
      assert.equal(await count(text(key)), 1, key);
      await clock.advance(1);
      assert.equal(await count(text(key)), 0, key);
    }
});
