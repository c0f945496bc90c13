// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../../src/base/bytes.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { toPosition } from "../../../src/base/units.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { recordsOfKey } from "../../../src/topics/keys/key-format.ts";
import { ALWAYS_WAIT } from "../../../src/topics/keys/key-query.ts";
import { readFile } from "../../storage/fixture.ts";
import { makeRandom } from "../../support/prng.ts";
import { clean, plainHost, toBody } from "../cleanup/mirror.ts";
import { KeyedTopic } from "./keyed-topic.ts";

const OPTIONS = { fileRecords: 10, keyBytesMax: 1_000_000 };
const ONE = { recordsMax: 1, bytesMax: 1_000 };

/** Without their leading zeros and their suffix. */
async function keyFiles(fs: FileSystem): Promise<string[]> {
  const names = (await fs.list("log")).filter((name) => name.includes(".keys"));
  return names.map((name) => name.replace(/^0+(?=\d)|\.keys$/g, ""));
}

/** The key of each record is its offset. */
async function appendUpTo(topic: KeyedTopic, end: number): Promise<void> {
  const { nextOffset } = topic.status();
  topic.append(Array.from({ length: end - nextOffset }, (_, at) => `key ${nextOffset + at}`));
  await topic.catchUp();
}

async function openWith(count: number) {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, OPTIONS);
  await appendUpTo(topic, count);
  return { fs, topic };
}

async function lookUp(topic: KeyedTopic, offset: number, times = 1): Promise<void> {
  for (let left = times; left > 0; left -= 1) {
    const run = await topic.ofKey(`key ${offset}`).readBack(topic.status().nextOffset, ONE);
    assert.deepEqual([...run.offsets], [offset]);
  }
}

async function lookUpAll(topic: KeyedTopic): Promise<void> {
  const { firstOffset, nextOffset } = topic.status();
  for (let offset = firstOffset; offset < nextOffset; offset += 1) await lookUp(topic, offset);
}

test("only the key files that reads have passed often enough are merged", async () => {
  const { fs, topic } = await openWith(205);
  const unmerged = ["0-1", "160-0", "170-0", "180-0", "190-0"];
  await lookUp(topic, 195, 500);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), unmerged);
  await lookUp(topic, 175, 100);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-1", "160-0", "170-1.part-30"]);
  await lookUp(topic, 0, 300);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-2.part-200"]);
  await lookUpAll(topic);
  await topic.replica.close();
});

test("the searches of a topic that is only written merge nothing", async () => {
  const { fs, topic } = await openWith(35);
  const key = recordsOfKey(Buffer.from("key 0"));
  for (let left = 500; left > 0; left -= 1)
    await topic.replica.keys.findLast([key], { from: 0, before: 35 }, ALWAYS_WAIT);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-0", "10-0", "20-0"]);
  await topic.replica.close();
});

/** Its files are merged into one, across the end of a range of level 1. */
async function openMerged() {
  const { fs, topic } = await openWith(205);
  await lookUp(topic, 0, 400);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-2.part-200"]);
  return { fs, topic };
}

test("appends merge their files beside one that reads have merged, and then with it", async () => {
  const { fs, topic } = await openMerged();
  await appendUpTo(topic, 485);
  assert.deepEqual(await keyFiles(fs), ["0-2.part-200", "200-1.part-120", "320-1"]);
  await appendUpTo(topic, 645);
  assert.deepEqual(await keyFiles(fs), ["0-2"]);
  await lookUpAll(topic);
  await topic.replica.close();
});

test("a restart keeps a file that reads have merged, and removes the parts that a crash has left", async () => {
  const { fs, topic } = await openWith(205);
  const path = "log/00000000000000000190-0.keys";
  const part = await readFile(fs, path);
  await lookUp(topic, 0, 400);
  await topic.catchUp();
  const saved = await topic.save();
  await topic.replica.close();
  const file = await fs.open(path, { mode: "create" });
  await file.write([part], toPosition(0));
  await file.close();
  const again = await KeyedTopic.open(fs, OPTIONS, saved);
  await lookUpAll(again);
  assert.deepEqual([await keyFiles(fs), again.memory.scanWaitCount], [["0-2.part-200"], 0]);
  await again.replica.close();
});

for (const removal of ["a trim", "compaction"]) {
  test(`a key leaves a file that reads have merged after ${removal}`, async () => {
    const { fs, topic } = await openMerged();
    const range = { from: 0, before: 205 };
    const listed = () =>
      topic.replica.keys.findLast([recordsOfKey(Buffer.from("key 7"))], range, ALWAYS_WAIT);
    assert.deepEqual(await listed(), [7]);
    const before = await readFile(fs, "log/00000000000000000000-2.part-200.keys");
    if (removal === "a trim") await topic.trim(100);
    else {
      topic.append(["key 7"]);
      await topic.compact();
    }
    await topic.catchUp();
    await topic.catchUp();
    assert.deepEqual(await listed(), [-1]);
    if (removal === "a trim") {
      const after = await readFile(fs, "log/00000000000000000000-2.part-200.keys");
      assert.ok(after.length < 0.7 * before.length);
    } else assert.deepEqual(await keyFiles(fs), ["0-1", "160-0", "170-0", "180-0", "190-0"]);
    await lookUp(topic, 150);
    await topic.replica.close();
  });
}

test("a merge that a full disk has refused keeps its parts, and must be paid for again", async () => {
  const { fs, topic } = await openWith(35);
  await topic.save();
  await lookUp(topic, 0, 100);
  fs.setCapacity(fs.usedBytes);
  await topic.catchUp();
  fs.setCapacity(Number.POSITIVE_INFINITY);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-0", "10-0", "20-0"]);
  await lookUp(topic, 0, 100);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), ["0-1.part-30"]);
  await topic.replica.close();
});

test("the files stay few although reads merge them across the end of every range", async () => {
  const { fs, topic } = await openMerged();
  for (const end of [320, 480]) {
    await appendUpTo(topic, end + 15);
    await lookUp(topic, end - 5, 40);
    await topic.catchUp();
  }
  const files = await keyFiles(fs);
  assert.ok(files.length <= 5, files.join(" "));
  await lookUpAll(topic);
  await topic.replica.close();
});

/** Deletes "key 7", erases it and removes its tombstone. It does not wait for merges. */
async function eraseKey(fs: FileSystem, topic: KeyedTopic): Promise<void> {
  const host = plainHost(fs, async () => void (await topic.save()));
  topic.apply({ kind: "settings", changes: { eraseDeletedKeys: ERASE_ON }, cleared: [] });
  topic.appendRecords(spansOf([toBody({ key: "key 7", value: undefined })]));
  const before = topic.status().nextOffset;
  topic.apply({ kind: "erase-keys", endOffset: before });
  await clean(topic.replica, host);
  topic.apply({ kind: "note-erased", before, markedFrom: before, postponed: [] });
  topic.apply({ kind: "remove-tombstones", mark: before });
  await clean(topic.replica, host);
  while ((await topic.replica.keys.catchUp(async () => {})) === "advanced");
}

async function listsErasedKey(topic: KeyedTopic): Promise<boolean> {
  for (let round = 0; round < 2; round += 1) await topic.catchUp();
  const [key, range] = [recordsOfKey(Buffer.from("key 7")), { from: 0, before: 10 }];
  return (await topic.replica.keys.findLast([key], range, ALWAYS_WAIT))[0] === 7;
}

test("an erased key leaves a merged file although its successors cannot be merged", async () => {
  const { fs, topic } = await openMerged();
  const open = fs.open.bind(fs);
  fs.open = (path, options) =>
    path.endsWith("-1.keys.tmp") ? Promise.reject(new Error("No space")) : open(path, options);
  await eraseKey(fs, topic);
  assert.equal(await listsErasedKey(topic), false);
  await topic.replica.close();
});

test("a key that is erased while a merged file is being synced does not stay in it", async () => {
  const { fs, topic } = await openWith(35);
  const [renaming, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const rename = fs.rename.bind(fs);
  fs.rename = async (from, to) => {
    if (to.endsWith("-1.part-30.keys")) {
      renaming.resolve();
      await resumed.promise;
    }
    await rename(from, to);
  };
  await lookUp(topic, 0, 100);
  await topic.replica.keys.catchUp(async () => {});
  await renaming.promise;
  await eraseKey(fs, topic);
  resumed.resolve();
  assert.equal(await listsErasedKey(topic), false);
  await topic.replica.close();
});
