// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { toPosition } from "../../../src/base/units.ts";
import { verifyKeyFiles } from "../../../src/cli/offline/verify-folder.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { BLOCK_BYTES, DamagedKeyFileError, KeyFile } from "../../../src/topics/keys/key-file.ts";
import { makeRandom } from "../../support/prng.ts";
import { KeyedTopic } from "./keyed-topic.ts";

const SMALL = { fileRecords: 10 };
const MANY = { recordsMax: 1_000, bytesMax: 1_000_000 };

function nameOf(first: number, level: number): string {
  return `${first}`.padStart(20, "0").concat(`-${level}.keys`);
}

async function keyFiles(fs: FileSystem): Promise<string[]> {
  return (await fs.list("log")).filter((name) => name.includes(".keys"));
}

/** A topic with the keys 0 to 9, again and again. */
async function openWith(fs: FileSystem, count: number): Promise<KeyedTopic> {
  const topic = await KeyedTopic.open(fs, SMALL);
  topic.append(Array.from({ length: count }, (_, at) => `${at % 10}`));
  await topic.replica.written();
  return topic;
}

/** Offsets of a key's records, newest first. */
async function offsetsOf(topic: KeyedTopic, key: string): Promise<number[]> {
  const records = topic.ofKey(key);
  const found: number[] = [];
  for (let before = topic.status().nextOffset; before > 0; ) {
    const run = await records.readBack(before, MANY);
    found.push(...run.offsets);
    before = run.resumeOffset;
  }
  return found;
}

const everyTenth = (from: number, to: number) =>
  Array.from({ length: (to - from) / 10 }, (_, at) => to - 10 * (at + 1) + 3);

test("key files are made for readers, merged, and removed with their records", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 200);
  assert.deepEqual(await keyFiles(fs), []);

  assert.deepEqual(
    [...(await topic.ofKey("3").readBack(200, { ...MANY, recordsMax: 1 })).offsets],
    [193],
  );
  assert.deepEqual(await keyFiles(fs), [nameOf(190, 0)]);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 200));
  await topic.replica.keys.idle();
  const all = [nameOf(0, 1), nameOf(160, 0), nameOf(170, 0), nameOf(180, 0), nameOf(190, 0)];
  assert.deepEqual(await keyFiles(fs), all);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 200));

  await topic.trim(175);
  assert.deepEqual(await keyFiles(fs), all.slice(2));
  assert.deepEqual(await offsetsOf(topic, "3"), [193, 183]);
  await topic.replica.close();
});

test("appended records get key files when readers look for older ones, and not otherwise", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { ...SMALL, keyBytesMax: 1_000_000 });
  const append = async (count: number) => {
    topic.append(Array.from({ length: count }, () => "a"));
    await topic.replica.keys.idle();
  };
  const readLast = async () => {
    await topic.ofKey("a").readRun(topic.status().nextOffset - 1, MANY);
  };
  await append(25);
  assert.deepEqual(await keyFiles(fs), []);
  // The keys of 80 records and more stay in memory, and older ones go without a file.
  for (let round = 0; round < 12; round += 1) {
    await readLast();
    await append(10);
  }
  assert.deepEqual(await keyFiles(fs), []);
  await topic.ofKey("none").readBack(topic.status().nextOffset, MANY);
  const [newest = ""] = (await keyFiles(fs)).reverse();
  assert.ok(newest < nameOf(70, 0), newest);
  await append(20);
  assert.ok((await keyFiles(fs)).includes(nameOf(60, 0)));
  // Nobody reads any more: all keys are dropped.
  const count = (await keyFiles(fs)).length;
  for (let round = 0; round < 12; round += 1) await append(10);
  assert.equal((await keyFiles(fs)).length, count);
  assert.deepEqual(await offsetsOf(topic, "none"), []);
  assert.equal((await offsetsOf(topic, "a")).length, topic.status().nextOffset);
  await topic.replica.close();
});

test("a damaged or foreign key file is made again, wherever the damage is", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await openWith(fs, 300);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 300));
  await topic.replica.keys.idle();
  const saved = await topic.save();
  await topic.replica.close();
  const [name = ""] = await keyFiles(fs);
  assert.equal(name, nameOf(0, 1));
  const file = await fs.open(`log/${name}`, { mode: "write" });
  const sound = new Uint8Array(await file.size());
  await file.read(sound, toPosition(0));
  for (let at = 0; at < sound.length; at += 101) {
    await file.write([Uint8Array.of((sound[at] ?? 0) ^ 1)], toPosition(at));
    topic = await KeyedTopic.open(fs, SMALL, saved);
    assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 300), `byte ${at}`);
    await topic.replica.close();
    await fs.remove(`log/${name}`);
    const again = await fs.open(`log/${name}`, { mode: "create" });
    await again.write([sound], toPosition(0));
    await again.close();
  }
  await file.close();
});

test("a key file of records that the log has lost is not used for those in their place", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await openWith(fs, 15);
  const saved = await topic.save();
  topic.append(Array.from({ length: 5 }, () => "lost"));
  assert.deepEqual(await offsetsOf(topic, "lost"), [19, 18, 17, 16, 15]);
  await topic.replica.close();
  topic = await KeyedTopic.open(fs, SMALL, saved);
  topic.append(["x"]); // at another time
  topic.append(["new", "new", "new", "new", "new"]);
  assert.deepEqual(await offsetsOf(topic, "new"), [20, 19, 18, 17, 16]);
  assert.deepEqual(await offsetsOf(topic, "lost"), []);
  await topic.replica.close();
});

test("without room for key files the same records are found", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 300);
  await topic.save();
  fs.setCapacity(0);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 300));
  assert.deepEqual(await keyFiles(fs), []);
  await topic.replica.close();
});

test("log verify notes a damaged key file", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 20);
  await offsetsOf(topic, "3");
  await topic.replica.close();
  for await (const { what } of verifyKeyFiles(fs, "log")) assert.fail(what);
  const file = await fs.open(`log/${nameOf(10, 0)}`, { mode: "write" });
  await file.write([Uint8Array.of(255)], toPosition(9));
  await file.close();
  const found: string[] = [];
  for await (const { severity, file } of verifyKeyFiles(fs, "log")) found.push(severity, file);
  assert.deepEqual(found, ["note", `log/${nameOf(10, 0)}`]);
});

test("a key file that is truncated while it is open is reported as damaged", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 20);
  await offsetsOf(topic, "3");
  await topic.replica.close();
  const file = await fs.open(`log/${nameOf(10, 0)}`, { mode: "write" });
  const keyFile = await KeyFile.open(file);
  // A merge reuses its buffer, so after a short read it would find an earlier block with a valid checksum.
  const buffer = new Uint8Array(BLOCK_BYTES);
  await keyFile.readBlocks(buffer, 0);
  await file.truncate(BLOCK_BYTES - 1);
  await assert.rejects(keyFile.readBlocks(buffer, 0), DamagedKeyFileError);
  await file.close();
});

test("files are merged twice, and answer as before", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 10 * 16 * 16 + 30);
  const { nextOffset } = topic.status();
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, nextOffset));
  await topic.replica.keys.idle();
  const last = [nextOffset - 30, nextOffset - 20, nextOffset - 10].map((first) => nameOf(first, 0));
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 2), ...last]);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, nextOffset));
  assert.deepEqual(await offsetsOf(topic, "none"), []);
  await topic.replica.close();
});
