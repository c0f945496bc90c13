// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { viewOf } from "../../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { toPosition } from "../../../src/base/units.ts";
import { verifyKeyFiles } from "../../../src/cli/offline/verify-directory.ts";
import { crc32 } from "../../../src/platform/crc32.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { flipBit, readFile } from "../../storage/fixture.ts";
import { makeRandom } from "../../support/prng.ts";
import { KeyedTopic, StoppedClock } from "./keyed-topic.ts";

const SMALL = { fileRecords: 10 };
const ROOMY = { ...SMALL, keyBytesMax: 1_000_000 };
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
  for (let before = topic.status().nextOffset; before > 0;) {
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

/** Counts the reads of the log's records from now on. */
function countLogReads(t: TestContext, topic: KeyedTopic): () => number {
  const { mock } = t.mock.method(topic.replica.unfiltered, "readKept");
  return () => mock.calls.filter(({ arguments: [, limits] }) => limits.recordsMax > 1).length;
}

test("appended records get key files without a read of the log, once the topic is read by key", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, ROOMY);
  topic.append(Array(25).fill("a"));
  await topic.replica.keys.idle();
  assert.deepEqual(await keyFiles(fs), []);
  await topic.ofKey("a").readRun(24, MANY);
  assert.deepEqual([topic.replica.keys.missingCount, topic.replica.keys.isBehind], [20, true]);
  await topic.catchUp();
  assert.deepEqual([topic.replica.keys.missingCount, topic.replica.keys.isBehind], [0, false]);
  const logReads = countLogReads(t, topic);
  for (let round = 0; round < 30; round += 1) topic.append(Array(5).fill("a"));
  await topic.replica.keys.idle();
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 1), nameOf(160, 0)]);
  assert.equal(logReads(), 0);
  topic.replica.keys.evict();
  assert.equal((await offsetsOf(topic, "a")).length, 175);
  await topic.replica.close();
});

test("key files stay in use after compaction has removed their last records, and a restart", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await KeyedTopic.open(fs, ROOMY);
  topic.append(["once", "other"]);
  for (let round = 0; round < 168; round += 1) topic.append(["often"]);
  await topic.catchUp();
  await topic.compact();
  const saved = await topic.save();
  await topic.replica.close();
  topic = await KeyedTopic.open(fs, ROOMY, saved);
  const logReads = countLogReads(t, topic);
  assert.deepEqual(await offsetsOf(topic, "once"), [0]);
  assert.equal(logReads(), 0);
  await topic.replica.close();
});

test("a key file of lost records is not used after compaction has removed its last offset", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await openWith(fs, 15);
  const saved = await topic.save();
  topic.append(Array(5).fill("lost"));
  await topic.catchUp();
  await topic.replica.close();
  topic = await KeyedTopic.open(fs, SMALL, saved);
  topic.append(["x", "new", "y", "y", "y", "y"]);
  await topic.compact();
  assert.deepEqual(await offsetsOf(topic, "new"), [16]);
  await topic.replica.close();
});

test("a key file of lost records is not merged with others", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await openWith(fs, 15);
  const saved = await topic.save();
  topic.append(Array(5).fill("lost"));
  await topic.catchUp();
  await topic.replica.close();
  topic = await KeyedTopic.open(fs, ROOMY, saved);
  topic.append(["new", ...Array(144).fill("other")]);
  await topic.ofKey("none").readRun(20, MANY);
  for (let first = 30; first < 160; first += 10) await topic.ofKey("none").readRun(first, MANY);
  await topic.replica.keys.idle();
  assert.deepEqual(await offsetsOf(topic, "new"), [15]);
  await topic.replica.close();
});

async function keyFileBytes(fs: FileSystem): Promise<number> {
  let bytes = 0;
  for (const name of await keyFiles(fs)) bytes += (await readFile(fs, `log/${name}`)).length;
  return bytes;
}

test("the index of a compacted topic shrinks with it, in a few steps, and answers meanwhile", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const clock = new StoppedClock();
  const options = { ...ROOMY, fileRecords: 100, segmentRecords: 50_000, clock };
  const topic = await KeyedTopic.open(fs, options);
  await topic.catchUp();
  topic.append(["once"]);
  for (let batch = 0; batch < 257; batch += 1) topic.append(Array(100).fill(`${batch % 3}`));
  await topic.catchUp();
  await topic.catchUp();
  await topic.compact();
  await topic.catchUp();
  assert.ok((await keyFileBytes(fs)) > 25_000, "a large file is kept for a while");
  await clock.advance(1_000);
  topic.replica.keys.evict();
  const found: number[][] = [];
  await topic.replica.keys.catchUp(async () => {
    if (found.length === 0) found.push([...(await topic.ofKey("once").readRun(0, MANY)).offsets]);
  });
  assert.deepEqual(found, [[0]]);
  assert.ok((await topic.catchUp()) < 30);
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 3), nameOf(25_600, 0)]);
  assert.ok((await keyFileBytes(fs)) < 10_000);
  const logReads = countLogReads(t, topic);
  assert.deepEqual(await offsetsOf(topic, "once"), [0]);
  assert.deepEqual(await offsetsOf(topic, "0"), [25_600]);
  assert.deepEqual([await topic.catchUp(), logReads()], [0, 0]);
  await topic.replica.close();
});

test("the removed versions of a key cost few searches, and none after the next rebuild", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { ...ROOMY, fileRecords: 1_000, segmentRecords: 5_000 });
  for (let at = 0; at < 2_000; at += 1) topic.append(["hot", `${at}`]);
  topic.append(["hot"]);
  await topic.catchUp();
  await topic.compact();
  const find = t.mock.method(topic.replica.keys, "find");
  const searchesBeforeLast = async () => {
    find.mock.resetCalls();
    const run = await topic.ofKey("hot").readBack(4_000, { ...MANY, recordsMax: 1 });
    assert.deepEqual([run.count, run.resumeOffset], [0, 0]);
    return find.mock.callCount();
  };
  const first = await searchesBeforeLast();
  assert.ok(first > 5 && first < 20, `${first} searches`);
  await topic.catchUp();
  assert.equal(await searchesBeforeLast(), 1);
  assert.deepEqual(await offsetsOf(topic, "hot"), [4_000]);
  assert.deepEqual(await offsetsOf(topic, "7"), [15]);
  await topic.replica.close();
});

test("an outdated key file is closed while its successor takes its name, as Windows requires", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { ...ROOMY, fileRecords: 1_000, segmentRecords: 5_000 });
  const [open, rename] = [fs.open.bind(fs), fs.rename.bind(fs)];
  const opened = new Map<object, string>();
  t.mock.method(fs, "open", async (...args: Parameters<typeof open>) => {
    const file = await open(...args);
    const close = file.close.bind(file);
    opened.set(file, args[0]);
    file.close = () => close().finally(() => opened.delete(file));
    return file;
  });
  for (let at = 0; at < 2_000; at += 1) topic.append(["hot", `${at}`]);
  topic.append(["hot"]);
  await topic.catchUp();
  await topic.compact();
  assert.equal((await topic.ofKey("hot").readBack(4_000, { ...MANY, recordsMax: 1 })).count, 0);

  const reads: Promise<number[]>[] = [];
  const wasOpen: boolean[] = [];
  t.mock.method(fs, "rename", async (from: string, to: string) => {
    reads.push(offsetsOf(topic, "7"));
    await setImmediate();
    wasOpen.push([...opened.values()].includes(to));
    await rename(from, to);
  });
  await topic.catchUp();
  assert.deepEqual(new Set(wasOpen), new Set([false]));
  for (const offsets of await Promise.all(reads)) assert.deepEqual(offsets, [15]);
  await topic.replica.close();
});

test("a merge that meets a damaged file has it made again", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 150);
  await topic.catchUp();
  await flipBit(fs, `log/${nameOf(20, 0)}`, 9);
  topic.append(Array.from({ length: 10 }, (_, at) => `${at}`));
  await topic.catchUp();
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 1)]);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, 160));
  await topic.replica.close();
});

test("a key file of another version is no damage, and is made again in the background", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await openWith(fs, 10);
  await topic.catchUp();
  const saved = await topic.save();
  await topic.replica.close();
  const path = `log/${nameOf(0, 0)}`;
  const sound = Uint8Array.from(await readFile(fs, path));
  const footer = sound.slice(-64);
  viewOf(footer).setUint32(4, 3, true);
  viewOf(footer).setUint32(60, crc32(footer.subarray(0, 60)), true);
  const file = await fs.open(path, { mode: "write" });
  await file.write([footer], toPosition(sound.length - 64));
  await file.close();
  for await (const { what } of verifyKeyFiles(fs, "log", 1)) assert.fail(what);
  topic = await KeyedTopic.open(fs, SMALL, saved);
  await topic.catchUp();
  assert.deepEqual(Uint8Array.from(await readFile(fs, path)), sound);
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
  for (let at = 0; at < sound.length; at += 17) {
    await file.write([Uint8Array.of((sound[at] ?? 0) ^ 1)], toPosition(at));
    topic = await KeyedTopic.open(fs, ROOMY, saved);
    // This makes it read the filters.
    assert.deepEqual(await offsetsOf(topic, "none"), []);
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
  assert.equal(await topic.replica.keys.catchUp(async () => {}), "stuck");
  await topic.replica.close();
});

test("key files that the disk has refused are written when it has room again", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, ROOMY);
  for (let at = 0; at < 30; at += 1) topic.append([`${at}`]);
  await topic.save();
  fs.setCapacity(fs.usedBytes);
  assert.deepEqual(await offsetsOf(topic, "3"), [3]);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), []);
  fs.setCapacity(Number.POSITIVE_INFINITY);
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 0), nameOf(10, 0), nameOf(20, 0)]);
  assert.deepEqual(await offsetsOf(topic, "13"), [13]);
  await topic.replica.close();
});

test("log verify notes a damaged key file", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 20);
  await offsetsOf(topic, "3");
  await topic.replica.close();
  for await (const { what } of verifyKeyFiles(fs, "log", 1)) assert.fail(what);
  const file = await fs.open(`log/${nameOf(10, 0)}`, { mode: "write" });
  await file.write([Uint8Array.of(255)], toPosition(9));
  await file.close();
  const found: string[] = [];
  for await (const { severity, file } of verifyKeyFiles(fs, "log", 1)) found.push(severity, file);
  assert.deepEqual(found, ["note", `log/${nameOf(10, 0)}`]);
});

test("files are merged again and again, and answer as before", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 10 * 16 * 16 + 30);
  const { nextOffset } = topic.status();
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, nextOffset));
  await topic.replica.keys.idle();
  const last = [nextOffset - 30, nextOffset - 20, nextOffset - 10].map((first) => nameOf(first, 0));
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 3), ...last]);
  assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, nextOffset));
  assert.deepEqual(await offsetsOf(topic, "none"), []);
  await topic.replica.close();
});

async function overwrite(fs: FileSystem, name: string, bytes: Uint8Array, at = 0): Promise<void> {
  const file = await fs.open(`log/${name}`, { mode: "create" });
  await file.write([bytes], toPosition(at));
  await file.close();
}

/** A logger that keeps the fields of its warnings. */
function warnings() {
  const fields: unknown[] = [];
  const warn = (_: string, one?: object) => void fields.push(one);
  return { fields, logger: { ...SILENT_LOGGER, warn } };
}

const droppedAt = (first: number) => ({ topic: "t", file: `log/${nameOf(first, 0)}` });

test("a leaf of another key file hides no record", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const { fields, logger } = warnings();
  const topic = await KeyedTopic.open(fs, { ...SMALL, logger });
  topic.append([...Array(10).fill("b"), ...Array(10).fill("a")]);
  await topic.catchUp();
  const other = await readFile(fs, `log/${nameOf(0, 0)}`);
  // The entry takes 15 bytes, and the rest of the leaf 8.
  await overwrite(fs, nameOf(10, 0), other.subarray(0, 23));
  assert.equal((await offsetsOf(topic, "a")).length, 10);
  assert.deepEqual(fields, [droppedAt(10)]);
  await topic.replica.close();
});

test("a newer key file of another topic is not used for a compacted one", async () => {
  const [fs, otherFs] = [new SimFileSystem(makeRandom(1)), new SimFileSystem(makeRandom(2))];
  let topic = await KeyedTopic.open(fs, SMALL);
  topic.append(["once", ...Array(11).fill("often")]);
  await topic.catchUp();
  await topic.compact();
  const saved = await topic.save();
  await topic.replica.close();
  const other = await KeyedTopic.open(otherFs, { ...SMALL, topicId: 2 });
  other.append(Array(10).fill("other"));
  await other.catchUp();
  await other.replica.close();
  await fs.remove(`log/${nameOf(0, 0)}`);
  await overwrite(fs, nameOf(0, 0), await readFile(otherFs, `log/${nameOf(0, 0)}`));
  const found: string[] = [];
  for await (const { what } of verifyKeyFiles(fs, "log", 1)) found.push(what);
  assert.match(found.join(), /another topic/);
  topic = await KeyedTopic.open(fs, SMALL, saved);
  assert.deepEqual(await offsetsOf(topic, "once"), [0]);
  await topic.replica.close();
});

for (const finder of ["a look-up", "a merge", "the scrubber"]) {
  test(`a key file with an unreadable block is logged and rebuilt when ${finder} finds it`, async (t) => {
    const fs = new SimFileSystem(makeRandom(1));
    const { fields, logger } = warnings();
    const topic = await KeyedTopic.open(fs, { ...ROOMY, logger });
    const append = (length: number) =>
      topic.append(Array.from({ length }, (_, at) => `${at % 10}`));
    append(150);
    await topic.catchUp();
    const open = fs.open.bind(fs);
    t.mock.method(fs, "open", async (...args: Parameters<typeof open>) => {
      const file = await open(...args);
      if (args[0] !== droppedAt(20).file || fields.length > 0) return file;
      const read = file.read.bind(file);
      const failure = Object.assign(new Error("I/O error"), { code: "EIO" });
      file.read = (target, at) => (at === 0 ? Promise.reject(failure) : read(target, at));
      return file;
    });
    if (finder === "a look-up") await offsetsOf(topic, "3");
    else if (finder === "the scrubber") await topic.replica.keys.scrub(async () => {});
    else {
      append(10);
      await topic.replica.keys.idle();
    }
    assert.deepEqual(fields, [droppedAt(20)]);
    await topic.catchUp();
    assert.equal(topic.replica.keys.missingCount, 0);
    assert.deepEqual(await offsetsOf(topic, "3"), everyTenth(0, topic.status().nextOffset));
    assert.equal(fields.length, 1);
    await topic.replica.close();
  });
}

test("the scrubber finds damage in a key file that is cached, and none in files that are merged or trimmed meanwhile", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const { fields, logger } = warnings();
  const topic = await KeyedTopic.open(fs, { ...ROOMY, logger });
  topic.append(Array(150).fill("a"));
  await topic.catchUp();
  for (let round = 0; round < 5; round += 1) await offsetsOf(topic, "a");
  const { length } = await readFile(fs, droppedAt(30).file);
  await flipBit(fs, droppedAt(30).file, 9);
  await flipBit(fs, droppedAt(40).file, length - 9);
  await topic.replica.keys.scrub(async () => {});
  assert.deepEqual(fields.splice(0), [droppedAt(30), droppedAt(40)]);
  await topic.catchUp();
  let pauseCount = 0;
  await topic.replica.keys.scrub(async () => {
    pauseCount += 1;
    if (pauseCount === 1) await topic.trim(25);
    else topic.append(Array(10).fill("a"));
    await topic.catchUp();
  });
  assert.deepEqual([fields, await keyFiles(fs)], [[], [nameOf(0, 1)]]);
  await topic.replica.close();
});

test("the further indexes of 0.21.0 are deleted", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await openWith(fs, 10);
  for (const suffix of [".prefix-47-1.keys", ".deleted.keys", ".tombstones.keys.tmp"]) {
    const path = `log/${nameOf(0, 0).replace(".keys", suffix)}`;
    await (await fs.open(path, { mode: "create" })).close();
  }
  await topic.catchUp();
  assert.deepEqual(await keyFiles(fs), [nameOf(0, 0)]);
  await topic.replica.close();
});
