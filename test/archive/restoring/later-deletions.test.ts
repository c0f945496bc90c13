import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type RestoreOptions, restoreTopic } from "../../../src/archive/restore.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { withMark } from "../../../src/topics/records/erasing-mark.ts";
import { startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";
import { start } from "../backed-up-topic.ts";
import { targetOf } from "../local-topics.ts";

// Goal: a restore leaves out the keys that the archive deletes after its time.

async function begin(t: TestContext, settings: TopicSettings = { eraseDeletedKeys: 2 }) {
  const tools = await start(t, settings);
  const { backUp, clusterId, store, topicId, write } = tools;
  /** Appends `key=value`, or the tombstone of `key`, and backs the topic up. @returns the time of the backup */
  const save = async (...records: string[]) => {
    for (const [key = "", value] of records.map((one) => one.split("="))) await write(key, value);
    return (await backUp()).timeUs;
  };
  const other = await startNode({ seed: 2 });
  t.after(() => other.node.close());
  const run = (name: string, options: RestoreOptions, target = targetOf(other.node)) =>
    restoreTopic(store, { clusterId, topicId, name: "t" }, target, { ...options, name });
  let count = 0;
  const restore = async (options: RestoreOptions) => {
    const name = `copy-${++count}`;
    const result = await run(name, options);
    const topic = other.node.topics.topic(name);
    const records = await readToEnd(topic, 0, { recordsMax: 3, bytesMax: 600 });
    return { ...result, topic, texts: records.map(({ body }) => toText(body)) };
  };
  return { ...tools, other, restore, run, save };
}

for (const eraseDeletedKeys of [1, 2])
  test(`a key that is deleted later never reaches the target (mode ${eraseDeletedKeys})`, async (t) => {
    const { other, restore, save } = await begin(t, { eraseDeletedKeys });
    const untilUs = await save("ann=secret", "bob=1", "ann=secret", "cy=secret");
    await save("bob=2", "ann", "dan=1", "dan", "cy", "cy=new");
    const { texts, deletedKeys, deletedRecords, nextOffset, check } = await restore({ untilUs });
    assert.deepEqual(
      [texts, deletedKeys, deletedRecords, nextOffset, check?.count],
      [["bob=1"], 2, 3, 4, 1],
    );
    assert.ok(![...other.fs.dump()].some(([, bytes]) => Buffer.from(bytes).includes("secret")));
    const undone = await restore({ untilUs, undoesDeletions: true });
    assert.deepEqual([undone.texts.length, undone.deletedKeys], [4, 0]);
  });

test("a later tombstone that keeps the history removes nothing", async (t) => {
  for (const eraseDeletedKeys of [0, 2]) {
    const { restore, save, topic } = await begin(t, { eraseDeletedKeys });
    const untilUs = await save("ann=1");
    await topic.produce({ records: [withMark(toBody({ key: "ann", value: undefined }), false)] });
    await save("bob");
    assert.deepEqual((await restore({ untilUs })).texts, ["ann=1"]);
  }
});

test("deleted keys that exceed the memory are applied in parts", async (t) => {
  const { restore, save } = await begin(t);
  const keys = Array.from({ length: 30 }, (_, at) => `key-${at}`);
  const untilUs = await save(...keys.flatMap((key) => [`${key}=1`, `${key}=2`]));
  const deleted = keys.filter((_, at) => at % 3 > 0);
  await save(...deleted, ...deleted.slice(0, 5));
  const whole = await restore({ untilUs });
  assert.deepEqual([whole.texts.length, whole.deletedKeys], [20, 20]);
  for (const windowOffsets of [14, 1_000]) {
    const parts = await restore({ untilUs, deletionLimits: { keyBytes: 200, windowOffsets } });
    assert.deepEqual([parts.texts, parts.deletedKeys, parts.deletedRecords], [whole.texts, 20, 40]);
  }
});

test("a deletion counts although the newest upload has lost its tombstone", async (t) => {
  const { compact, leap, open, restore, save, topic } = await begin(t, {
    eraseDeletedKeys: 2,
    compactionMaxLagMs: 4_000,
  });
  const untilUs = await save("ann=secret", "bob=1");
  await save("ann", "cy=1", "cy");
  await compact();
  await topic.trim(3);
  leap(3 * DAY_MS);
  await save("bob=2");
  assert.equal((await open()).head?.earlier.length, 1);
  assert.deepEqual((await restore({ untilUs })).texts, ["bob=1"]);
});

test("a restored tombstone has erased its key if it did so later", async (t) => {
  const settings = { eraseDeletedKeys: 2, compactionMaxLagMs: 4_000 };
  const { compact, restore, save } = await begin(t, settings);
  const untilUs = await save("ann=secret", "bob=1", "ann");
  await compact();
  await save("bob=2");
  assert.deepEqual((await restore({ untilUs })).texts, ["bob=1", "ann=deleted"]);
});

test("the record IDs of a deleted key end, and the others remain", async (t) => {
  const { restore, save, topic } = await begin(t);
  const batch = {
    records: ["ann", "bob"].map((key) => toBody({ key, value: "1" })),
    options: [0, 1].map((index) => ({ index, id: "load" })),
  };
  await topic.produce(batch);
  const untilUs = await save();
  await save("ann");
  const { duplicates } = await (await restore({ untilUs })).topic.produce(batch);
  assert.deepEqual(duplicates, [{ index: 1, offset: 1 }]);
});

test("a resumed restore fails if it has already sent a key that is deleted by now", async (t) => {
  const { other, run, save } = await begin(t);
  const untilUs = await save("ann=secret", "bob=1");
  const target = { ...targetOf(other.node), end: () => Promise.reject(new Error("interrupted")) };
  await assert.rejects(run("copy", { untilUs }, target), /interrupted/);
  await save("ann");
  await assert.rejects(run("copy", { untilUs }), { reason: "RESTORE_MISMATCH" });
});

test("damage that may hide a later deletion stops an exact restore", async (t) => {
  const { flip, keys, restore, save } = await begin(t);
  const untilUs = await save(...Array(20).fill("ann=secret"));
  await save("ann");
  flip(keys("parts").at(-1));
  await assert.rejects(restore({ untilUs }), { reason: "ARCHIVE_DAMAGED", message: /deletions/ });
  assert.match(`${(await restore({ untilUs, mayBeInexact: true })).notes}`, /deleted later/);
  assert.equal((await restore({ untilUs, undoesDeletions: true })).texts.length, 20);
});
