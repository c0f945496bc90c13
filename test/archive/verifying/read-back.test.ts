import assert from "node:assert/strict";
import { test } from "node:test";
import { directoryOf, padded } from "../../../src/archive/format/heads.ts";
import {
  loadVerification,
  readBackCluster,
  readBackTopic,
  type StepOptions,
} from "../../../src/archive/verifying/read-back.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";
import { ScriptedTopic, savedTopic, saveList } from "../scripted-topic.ts";

const OPTIONS = {
  nowUs: 1,
  retentionMs: 0,
  mode: "continue",
  bytesMax: () => 1,
  async repair() {},
} as const;

const step = ({ store }: ScriptedTopic, options: Partial<StepOptions> = {}) =>
  readBackTopic(store, "c", 1, { ...OPTIONS, ...options });

test("a topic without a head has no verification", async () => {
  const topic = new ScriptedTopic();
  assert.equal(await step(topic), undefined);
  topic.store.get = () => assert.fail("There is nothing to read");
  assert.equal(await loadVerification(topic.store, directoryOf("c", 1)), undefined);
});

test("a pass continues where its last step ended, and repairs what it finds", async () => {
  const topic = await savedTopic(2, 4);
  topic.damage("parts");
  assert.deepEqual((await step(topic))?.pass, { beganUs: 1, after: topic.keys("parts")[0] });
  const last = await step(topic, {
    nowUs: 2,
    repair: async () => void (await topic.putPart(2, 4)),
  });
  assert.deepEqual(
    [last?.pass, last?.verifiedUs, last?.damage, topic.keys("parts").length],
    [undefined, 1, [], 3],
  );
});

test("a verification that is superseded during its read is read again", async () => {
  const topic = await savedTopic(2);
  await step(topic);
  const get = topic.store.get.bind(topic.store);
  topic.store.get = async (key) => {
    topic.store.get = get;
    await step(topic, { nowUs: 2 });
    return await get(key);
  };
  assert.equal((await loadVerification(topic.store, directoryOf("c", 1)))?.timeUs, 2);
});

test("after the retention a corrupt head is deleted, and an unreadable one is no longer reported", async () => {
  const topic = await savedTopic(2, 2, 4);
  const keys = topic.keys("heads");
  topic.damage("heads", 0);
  topic.store.failReads(keys[1]);
  topic.store.nowMs = 2 * DAY_MS;
  // Only the second step sees the store's clock, in the object that the first one has written.
  for (const count of [2, 0])
    assert.equal((await step(topic, { nowUs: 2_000 * DAY_MS }))?.damage.length, count);
  assert.deepEqual(topic.keys("heads"), keys.slice(1));
});

test("a lost list of topics is reported until it is written again", async () => {
  const store = new MemoryStore();
  await store.delete(`c/cluster/heads/${padded(await saveList(store, 1))}`);
  assert.equal((await readBackCluster(store, "c", OPTIONS)).damage[0]?.why, "it is missing");
  const repair = async () => void (await saveList(store, 2));
  assert.deepEqual((await readBackCluster(store, "c", { ...OPTIONS, repair })).damage, []);
});
