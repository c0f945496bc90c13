// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { spansOf } from "../../../src/base/bytes.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { verifyKeyFiles } from "../../../src/cli/offline/verify-directory.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { isOfKeyIndex } from "../../../src/storage/layout.ts";
import { SortedBuffer } from "../../../src/storage/sorted-runs/sorted-buffer.ts";
import { SortedRun } from "../../../src/storage/sorted-runs/sorted-run.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { recordsOfKey } from "../../../src/topics/keys/key-format.ts";
import { ALWAYS_WAIT } from "../../../src/topics/keys/key-query.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import { makeRandom } from "../../support/prng.ts";
import { KeyedTopic } from "./keyed-topic.ts";

const KEY_BYTES_MAX = 2 * MIB;
const OPTIONS = { fileRecords: 8_192, segmentRecords: 100_000, keyBytesMax: KEY_BYTES_MAX };
const MANY = { recordsMax: 1_000, bytesMax: MIB };

const KINDS = [
  { what: "keys of 200 bytes", keyBytes: 200, deletion: false },
  { what: "tombstones with keys of 1,000 bytes", keyBytes: 1_000, deletion: true },
];

type Kind = Omit<(typeof KINDS)[number], "what">;
const LONG: Kind = { keyBytes: 200, deletion: false };

/** Keys share little, so files are not much smaller than buffers. */
const keyOf = (offset: number, { keyBytes }: Kind) => `${offset}-`.padEnd(keyBytes, "x");

function append(topic: KeyedTopic, count: number, kind: Kind): void {
  const { nextOffset } = topic.status();
  const { deletion } = kind;
  const records = Array.from({ length: count }, (_, at) => {
    const key = Buffer.from(keyOf(nextOffset + at, kind));
    const fields = deletion ? { key, deletion, erases: true } : { key };
    return toBinary(RecordSchema, create(RecordSchema, fields));
  });
  topic.appendRecords(spansOf(records));
}

/** Appends no faster than files are written. */
async function fill(topic: KeyedTopic, count: number, kind: Kind): Promise<void> {
  for (let left = count; left > 0; left -= 200) {
    append(topic, Math.min(left, 200), kind);
    await topic.replica.keys.idle();
  }
}

async function lookUp(topic: KeyedTopic, offset: number, kind: Kind): Promise<void> {
  const records = topic.ofKey(keyOf(offset, kind));
  const found: number[] = [];
  for (let before = topic.status().nextOffset; before > 0;) {
    const run = await records.readBack(before, MANY);
    found.push(...run.offsets);
    before = run.resumeOffset;
  }
  assert.deepEqual(found, [offset]);
}

async function list(topic: KeyedTopic, prefix: string): Promise<number> {
  const latestBefore = topic.status().nextOffset;
  const records = topic.select({ key: Buffer.from(prefix), isPrefix: true, latestBefore });
  let count = 0;
  for (let before = latestBefore; before > 0;) {
    const run = await records.readBack(before, MANY);
    [count, before] = [count + run.count, run.resumeOffset];
  }
  return count;
}

/** Observes what the indexes of these topics read from their logs, apart from single records. */
function watchScans(t: TestContext, topics: readonly KeyedTopic[]) {
  const scans = { recordCount: 0, running: 0, runningMax: 0 };
  for (const { replica } of topics) {
    const read = replica.unfiltered.readKept.bind(replica.unfiltered);
    t.mock.method(replica.unfiltered, "readKept", async (...args: Parameters<typeof read>) => {
      if (args[1].recordsMax === 1) return await read(...args);
      scans.running += 1;
      scans.runningMax = Math.max(scans.runningMax, scans.running);
      const run = await read(...args);
      scans.running -= 1;
      scans.recordCount += run?.count ?? 0;
      return run;
    });
  }
  return scans;
}

/** @returns a function for the memory of the largest buffer that was sorted for a file */
function watchBuffers(t: TestContext): () => number {
  const { mock } = t.mock.method(SortedBuffer.prototype, "writeTo");
  return () => Math.max(0, ...mock.calls.map((call) => (call.this as SortedBuffer).memoryBytes));
}

const keyFiles = async (fs: FileSystem) =>
  (await fs.list("log")).filter((name) => name.endsWith(".keys"));

for (const { what, ...kind } of KINDS) {
  test(`${what} become files by their size, so look-ups do not read them again`, async (t) => {
    const fs = new SimFileSystem(makeRandom(1));
    let topic = await KeyedTopic.open(fs, OPTIONS);
    const largestBuffer = watchBuffers(t);
    await topic.catchUp();
    let scans = watchScans(t, [topic]);
    await fill(topic, 16_000, kind);
    for (let offset = 0; offset < 16_000; offset += 999) await lookUp(topic, offset, kind);
    assert.equal(scans.recordCount, 0);
    assert.ok(topic.memory.bytes <= KEY_BYTES_MAX);
    const [first, ...partials] = await keyFiles(fs);
    assert.equal(first, "00000000000000000000-0.keys");
    assert.ok(partials.length > 0 && partials.length < 8, partials.join());

    const saved = await topic.save();
    await topic.replica.close();
    for await (const finding of verifyKeyFiles(fs, "log", 1)) assert.fail(finding.what);
    topic = await KeyedTopic.open(fs, OPTIONS, saved);
    scans = watchScans(t, [topic]);
    for (let offset = 0; offset < 16_000; offset += 999) await lookUp(topic, offset, kind);
    assert.ok(scans.recordCount < 1_500, `${scans.recordCount} records were read after a restart`);

    await topic.replica.keys.discard();
    await topic.catchUp();
    assert.equal((await keyFiles(fs))[0], first);
    assert.ok(largestBuffer() < KEY_BYTES_MAX / 4, `a buffer had ${largestBuffer()} bytes`);
    await topic.replica.close();
  });

  test(`${what} are found within the memory on a full disk, and saved when it has room`, async (t) => {
    const fs = new SimFileSystem(makeRandom(1));
    const topic = await KeyedTopic.open(fs, OPTIONS);
    await fill(topic, 16_000, kind);
    await topic.save();
    fs.setCapacity(fs.usedBytes);
    const largestBuffer = watchBuffers(t);
    await lookUp(topic, 7, kind);
    const forward = topic.ofKey(keyOf(15_000, kind));
    let run = await forward.readRun(0, MANY);
    while (run.count === 0) run = await forward.readRun(run.resumeOffset, MANY);
    assert.deepEqual([...run.offsets], [15_000]);
    await topic.replica.keys.idle();
    assert.deepEqual(await keyFiles(fs), []);
    assert.ok(topic.memory.bytes <= KEY_BYTES_MAX && largestBuffer() < KEY_BYTES_MAX / 4);
    fs.setCapacity(Number.POSITIVE_INFINITY);
    await topic.catchUp();
    await topic.catchUp();
    const scans = watchScans(t, [topic]);
    await lookUp(topic, 7, kind);
    assert.equal(scans.recordCount, 0);
    await topic.replica.close();
  });
}

async function openMany(count: number, memory: KeyMemory, fileRecords = OPTIONS.fileRecords) {
  const open = (_: unknown, at: number) =>
    KeyedTopic.open(new SimFileSystem(makeRandom(at)), { ...OPTIONS, fileRecords, memory });
  return await Promise.all(Array.from({ length: count }, open));
}

for (const [partitionCount, recordCount] of [
  [32, 2_000],
  [256, 200],
] as const) {
  test(`the newest keys of ${partitionCount} partitions are read in turns, and only once`, async (t) => {
    const memory = new KeyMemory(KEY_BYTES_MAX);
    const topics = await openMany(partitionCount, memory);
    for (const topic of topics) append(topic, recordCount, LONG);
    const scans = watchScans(t, topics);
    const listAll = () => Promise.all(topics.map((topic) => list(topic, "17-")));
    for (let round = 0; round < 2; round += 1) {
      assert.deepEqual(await listAll(), Array(partitionCount).fill(1));
      await Promise.all(topics.map(({ replica }) => replica.keys.idle()));
    }
    scans.recordCount = 0;
    await listAll();
    assert.deepEqual([scans.runningMax, scans.recordCount], [2, 0]);
    assert.ok(memory.bytes <= KEY_BYTES_MAX);
    for (const { replica } of topics) await replica.close();
    assert.equal(memory.bytes, 0);
  });
}

test("evicted keys are written, unless their records are few", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, OPTIONS);
  await topic.catchUp();
  const scans = watchScans(t, [topic]);
  for (const [count, files, readCount] of [
    [10, [], 10],
    [490, ["00000000000000000000-0.part-500.keys"], 10],
  ] as const) {
    append(topic, count, LONG);
    topic.replica.keys.evict();
    await lookUp(topic, 3, LONG);
    await topic.replica.keys.idle();
    assert.deepEqual([await keyFiles(fs), scans.recordCount], [files, readCount]);
  }
  await topic.replica.close();
});

test("keys that arrive faster than they are written stay within the memory", async () => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), OPTIONS);
  await topic.catchUp();
  for (let batch = 0; batch < 40; batch += 1) {
    append(topic, 1_000, LONG);
    assert.ok(topic.memory.bytes <= 1.25 * KEY_BYTES_MAX, `${topic.memory.bytes} bytes`);
  }
  for (const offset of [0, 9_000, 39_999]) await lookUp(topic, offset, LONG);
  await topic.replica.close();
});

test("the partial files that a crash has left beside their merge are deleted", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await KeyedTopic.open(fs, OPTIONS);
  await topic.catchUp();
  const remove = t.mock.method(fs, "remove", async () => {});
  await fill(topic, 14_000, LONG);
  const saved = await topic.save();
  await topic.replica.close();
  remove.mock.restore();
  const left = await keyFiles(fs);
  // The previous release deletes the files of its index whose names it does not know.
  for (const name of left) assert.ok(isOfKeyIndex(name, "keys"), name);
  topic = await KeyedTopic.open(fs, OPTIONS, saved);
  for (const offset of [0, 9_000, 13_999]) await lookUp(topic, offset, LONG);
  assert.ok(left.length > 12);
  assert.equal((await keyFiles(fs)).length, 2);
  await topic.replica.close();
});

test("a partial file of records that the log has lost is not used for those in their place", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  let topic = await KeyedTopic.open(fs, OPTIONS);
  await topic.catchUp();
  append(topic, 100, LONG);
  const saved = await topic.save();
  await fill(topic, 2_000, LONG);
  await topic.replica.close();
  topic = await KeyedTopic.open(fs, OPTIONS, saved);
  const other = { ...LONG, keyBytes: 50 };
  append(topic, 2_000, other);
  await lookUp(topic, 500, other);
  await topic.replica.close();
});

test("look-ups of many keys together read few leaves at a time", async (t) => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { ...OPTIONS, fileRecords: 2_000 });
  await topic.catchUp();
  await fill(topic, 2_000, LONG);
  const saved = await topic.save();
  await topic.replica.close();
  const open = fs.open.bind(fs);
  const reads = { running: 0, runningMax: 0 };
  t.mock.method(fs, "open", async (...args: Parameters<typeof open>) => {
    const file = await open(...args);
    const read = file.read.bind(file);
    file.read = async (target, at) => {
      reads.running += 1;
      reads.runningMax = Math.max(reads.runningMax, reads.running);
      await setImmediate();
      reads.running -= 1;
      return await read(target, at);
    };
    return file;
  });
  const again = await KeyedTopic.open(fs, { ...OPTIONS, fileRecords: 2_000 }, saved);
  const offsets = Array.from({ length: 100 }, (_, at) => 20 * at);
  const keys = offsets.map((offset) => recordsOfKey(Buffer.from(keyOf(offset, LONG))));
  const find = () => again.replica.keys.findLast(keys, { from: 0, before: 2_000 }, ALWAYS_WAIT);
  for (const found of await Promise.all(Array.from({ length: 20 }, find)))
    assert.deepEqual(found, offsets);
  assert.ok(reads.runningMax > 64 && reads.runningMax < 300, `${reads.runningMax} reads`);
  await again.replica.close();
});

test("long searches of many partitions take turns", async (t) => {
  const memory = new KeyMemory(8 * MIB);
  const topics = await openMany(12, memory, 2_000);
  for (const topic of topics) {
    append(topic, 2_000, LONG);
    await topic.catchUp();
  }
  const { forEachLast } = SortedRun.prototype;
  let [running, runningMax] = [0, 0];
  async function watched(this: SortedRun, ...args: Parameters<typeof forEachLast>) {
    const [range, selection, visible, visit] = args;
    let leafCount = 0;
    try {
      await forEachLast.call(this, range, selection, visible, (lasts) => {
        leafCount += 1;
        if (leafCount === 49) running += 1;
        runningMax = Math.max(runningMax, running);
        return visit(lasts);
      });
    } finally {
      if (leafCount >= 49) running -= 1;
    }
  }
  t.mock.method(SortedRun.prototype, "forEachLast", watched);
  const counts = await Promise.all(topics.map((topic) => list(topic, "")));
  assert.deepEqual([counts, runningMax], [Array(12).fill(2_000), 4]);
  for (const { replica } of topics) await replica.close();
  assert.deepEqual([memory.bytes < KIB, memory.longSearches.isExhausted], [true, false]);
});
