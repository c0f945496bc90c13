import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { withoutRecords } from "../../../src/archive/format/slices.ts";
import { type RestoreOptions, restoreTopic } from "../../../src/archive/restore.ts";
import { ERASE_AUTO } from "../../../src/base/setting-definitions.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { decodeBlock } from "../../../src/storage/record-block.ts";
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

test("a record that was lost to corruption deletes no key", async (t) => {
  const { restore, save, source } = await begin(t);
  const untilUs = await save("bob=1", "ann=secret", "bob=2", "cy=1", "cy=2", "dan=1");
  // `log repair --quarantine` leaves gaps, as an erasure does.
  const { read } = source;
  source.read = async (first, end) => {
    const whole = await read(first, end);
    const sliced = { bytes: whole.block, block: decodeBlock(whole.block), first, end };
    return { ...whole, block: withoutRecords(sliced, (at) => at === 2 || at === 3).bytes };
  };
  await save("ann");
  assert.equal((await restore()).text, "bob=1 cy=2 dan=1");
  assert.equal((await restore({ untilUs })).text, "bob=1 bob=2 cy=1 cy=2 dan=1");
});

for (const [what, deletionRetentionMs] of [
  ["has left", 2_000],
  ["is still there", DAY_MS],
] as const)
  test(`a time between two backups is exact without the erased records, if their tombstone ${what}`, async (t) => {
    const { append, clock, restore, save } = await begin(t, { deletionRetentionMs });
    await save("ann=secret", "bob=1");
    const times = [];
    for (const record of ["ann=secret", "bob=2", "cy=secret", "ann", "cy", "bob=3"]) {
      await append(record);
      times.push(clock.wallUs());
      await clock.advance(10);
    }
    await save("bob=4");
    const texts = [];
    for (const untilUs of times)
      texts.push((await restore({ untilUs })).text.replaceAll(/ \w+=deleted/g, ""));
    assert.deepEqual(texts, ["bob=1", ...Array(4).fill("bob=1 bob=2"), "bob=1 bob=2 bob=3"]);
    const undoing = restore({ untilUs: times[1], undoesDeletions: true });
    await assert.rejects(undoing, { reason: "ARCHIVE_INEXACT" });
  });

test("such a time is not exact if a trim hides whose tombstone has left", async (t) => {
  const { append, clock, restore, save, topic } = await begin(t);
  await save("ann=secret", "bob=1");
  await append("ann", "bob=2");
  const untilUs = clock.wallUs();
  await topic.trim(1);
  await save();
  await assert.rejects(restore({ untilUs }), { reason: "ARCHIVE_INEXACT" });
});
