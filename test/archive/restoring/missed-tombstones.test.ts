import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type RestoreOptions, restoreTopic } from "../../../src/archive/restore.ts";
import { ERASE_AUTO } from "../../../src/base/setting-definitions.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toText } from "../../topics/cleanup/mirror.ts";
import { start } from "../backed-up-topic.ts";
import { targetOf } from "../local-topics.ts";
import { rangesOf } from "../scripted-topic.ts";

// Goal: no restore brings back a key whose tombstone came and left between two backups.

const SETTINGS = {
  eraseDeletedKeys: ERASE_AUTO,
  compactionMaxLagMs: 2_000,
  deletionRetentionMs: 2_000,
};

async function begin(t: TestContext, settings: TopicSettings = {}) {
  const tools = await start(t, { ...SETTINGS, ...settings });
  const { backUp, clusterId, compact, store, topicId, write } = tools;
  /** Appends `key=value`, or the tombstone of `key`, and waits until that has left. */
  const append = async (...records: string[]) => {
    for (const [key = "", value] of records.map((one) => one.split("="))) await write(key, value);
    if (records.some((one) => !one.includes("="))) await compact();
  };
  const save = async (...records: string[]) => {
    await append(...records);
    return (await backUp()).timeUs;
  };
  const restore = async (options: RestoreOptions = {}) => {
    const { node } = await startNode({ seed: 2 });
    t.after(() => node.close());
    const archived = { clusterId, topicId, name: "t" };
    const result = await restoreTopic(store, archived, targetOf(node), options);
    const limits = { recordsMax: 3, bytesMax: 600 };
    const records = await readToEnd(node.topics.topic("t"), result.startOffset, limits);
    return { ...result, text: records.map(({ body }) => toText(body)).join(" ") };
  };
  return { ...tools, append, restore, save };
}

test("the next backup replaces only the parts of those keys, and earlier times lack them too", async (t) => {
  const { keys, open, restore, save } = await begin(t);
  await save("bob=1", "cy=1");
  const untilUs = await save("ann=secret", "bob=2", "ann=secret");
  const known = new Set(keys("parts"));
  await save("ann", "ann=new");
  const archive = await open();
  const added = archive.head?.parts.filter((part) => !known.has(archive.keyOf(part)));
  assert.equal(rangesOf(added), "2-5 5-7");
  assert.equal((await restore()).text, "bob=1 cy=1 bob=2 ann=new");
  const small = { keyBytes: 1, windowOffsets: 2 };
  for (const deletionLimits of [undefined, small]) {
    const { text, deletedRecords, notes } = await restore({ untilUs, deletionLimits });
    assert.deepEqual([text, deletedRecords, notes], ["bob=1 cy=1 bob=2", 2, []]);
  }
  const undone = await restore({ untilUs, undoesDeletions: true });
  assert.equal(undone.text, "bob=1 cy=1 ann=secret bob=2 ann=secret");
});

test("an erased record also stands for the trimmed ones of its key, across several backups", async (t) => {
  const { leap, restore, save, topic } = await begin(t);
  const untilUs = await save("ann=secret", "bob=1", "cy=secret", "dan=1");
  await save("ann=secret", "cy");
  await topic.trim(2);
  leap(DAY_MS);
  await save("ann");
  const { text, deletedKeys } = await restore({ untilUs });
  assert.deepEqual([text, deletedKeys], ["bob=1 dan=1", 2]);
});

test("a damaged later part fails the restore, and never counts as an erasure", async (t) => {
  const { flip, open, restore, save } = await begin(t);
  const untilUs = await save("ann=secret", "bob=1");
  await save("ann");
  const archive = await open();
  flip(archive.keyOf(archive.head?.parts[0] ?? assert.fail()));
  await assert.rejects(restore({ untilUs }), { reason: "ARCHIVE_DAMAGED" });
  const { text, notes } = await restore({ untilUs, mayBeInexact: true });
  assert.equal(text, "ann=secret bob=1");
  assert.match(notes.join(), /may have records of keys that were deleted later/);
});

test("a record that compaction has removed is restored, with a warning", async (t) => {
  const { append, restore, save } = await begin(t, { compaction: 1, conflictWindowRecords: 1 });
  const untilUs = await save("bob=1", "ann=1");
  await append("bob=2", "ann", "cy=1", "dan=1");
  await save();
  const { text, notes } = await restore({ untilUs });
  assert.equal(text, "bob=1 ann=1");
  assert.match(notes.join(), /compaction removed tombstones before a backup read them/);
});
