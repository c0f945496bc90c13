import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB, toOffset } from "../../src/base/units.ts";
import { BlockCache, CachedBlocks } from "../../src/storage/block-cache.ts";
import { Log } from "../../src/storage/log.ts";
import { RunBuilder } from "../../src/storage/run-builder.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { collect } from "../support/in-process/api.ts";
import { makeRandom } from "../support/prng.ts";
import { appendBodies, checkedOptions, INDEX_0, STORE_0, text, utf8 } from "./fixture.ts";

const ONE = { recordsMax: 1, bytesMax: 1 };

const bodyOf = (offset: number) =>
  `${offset}`.padEnd(offset % 97 === 96 ? 3_000 : offset % 40, "-");

async function openLog(count: number, blockCache = new BlockCache(() => MIB)) {
  const fs = new SimFileSystem(makeRandom(1));
  // The block cache admits records only if their reads need the thread pool.
  fs.hitChance = 0;
  const log = await Log.openAt(checkedOptions(fs, { blockCache }), { segments: [] });
  const append = async (bodies: readonly string[]) => {
    appendBodies(log, bodies.map(utf8));
    await log.sync();
  };
  await append(Array.from({ length: count }, (_, offset) => bodyOf(offset)));
  const read = async (offset: number) => {
    const run = await log.readRun(toOffset(offset), ONE);
    if (run === undefined) return "unreadable";
    const body = run.count > 0 ? text(run.bytes.subarray(run.starts[0], run.ends[0])) : "removed";
    run.bytes.fill(0); // as a response that is encoded in place does
    return body;
  };
  /** The operations on files that the read of each offset takes. */
  const costsOf = async (...offsets: number[]) => {
    const costs: number[] = [];
    for (const offset of offsets) {
      const before = fs.steps;
      assert.equal(await read(offset), bodyOf(offset));
      costs.push(fs.steps - before);
    }
    return costs;
  };
  const heat = async (offset: number) =>
    assert.equal((await costsOf(offset, offset, offset)).at(-1), 0);
  const remove = async (removed: number) => {
    log.roll();
    await log.rewrite(toOffset(0), log.nextOffset, {
      isRemoved: (offset) => offset === removed,
      compresses: false,
      pace: async () => {},
      mayReplace: () => true,
    });
  };
  return { fs, log, blockCache, append, read, costsOf, heat, remove };
}

async function storedPieces(log: Log, firstOffset: number, endOffset: number) {
  return await collect(log.stored({ firstOffset, endOffset }));
}

test("a hot record takes no read, and another takes one if its part of the index is hot", async () => {
  const { costsOf, append } = await openLog(1_100);
  assert.deepEqual(await costsOf(5, 5, 5, 5, 0, 96, 97, 1_023), [2, 2, 0, 0, 1, 1, 1, 1]);
  assert.deepEqual(await costsOf(1_024, 1_025, 1_099), [2, 2, 1]);
  await append([1_100, 1_101, 1_102].map(bodyOf));
  assert.deepEqual(await costsOf(1_100, 1_101, 1_102), [2, 2, 1]);
});

test("a record in the page cache takes small reads, and no memory of the block cache", async () => {
  const { fs, blockCache, costsOf } = await openLog(1_100);
  fs.hitChance = 1;
  assert.deepEqual((await costsOf(...new Array(20).fill(20))).slice(-6), [2, 2, 1, 1, 1, 1]);
  const [cachedBytes, readBytes] = [blockCache.bytes, fs.readBytes];
  assert.deepEqual(await costsOf(5, 5, 5, 5), [1, 1, 1, 1]);
  assert.ok(fs.readBytes - readBytes <= 4 * 512);
  assert.equal(blockCache.bytes, cachedBytes);
});

test("a list of offsets is complete when the page cache has only some of them", async () => {
  const { fs, log } = await openLog(5_000);
  fs.hitChance = 0.5;
  for (let first = 0; first < 20; first += 1) {
    const offsets = Array.from({ length: 12 }, (_, at) => first + 400 * at);
    const into = new RunBuilder(offsets.length, MIB);
    assert.equal(await log.readScattered(offsets, into), offsets.length);
    const { bytes, starts, ends } = into.finish(5_000);
    const bodies = offsets.map((_, at) => text(bytes.subarray(starts[at], ends[at])));
    assert.deepEqual(bodies, offsets.map(bodyOf));
  }
});

test("a compacted segment keeps the hot blocks of its index", async () => {
  const { costsOf, remove } = await openLog(600);
  await remove(0);
  const costs = await costsOf(1, 301, 2, 302, 3, 303, 4, 304, 5, 305);
  assert.deepEqual(costs.slice(-4), [2, 2, 1, 1]);
});

test("the cache stays within its memory, and evicts what was used least recently", async () => {
  const { log, blockCache, costsOf, heat } = await openLog(50, new BlockCache(() => 4 * KIB));
  await heat(0);
  for (let offset = 1; offset < 50; offset += 1) {
    await heat(offset);
    assert.deepEqual(await costsOf(0), [0]);
    assert.ok(blockCache.bytes <= 4 * KIB);
  }
  assert.deepEqual(await costsOf(1), [1]);
  await log.close();
  assert.equal(blockCache.bytes, 0);
});

test("a loop of cached reads sometimes waits for the file, which lets other work run", async () => {
  const { costsOf, heat } = await openLog(1);
  await heat(0);
  assert.ok((await costsOf(...new Array(300).fill(0))).includes(1));
});

test("a hot record is not returned after it was cut off or removed, or from another log", async () => {
  const { log, blockCache, append, read, heat, remove } = await openLog(3);
  const extent = log.extent();
  await append([3, 4].map(bodyOf));
  await heat(4);
  await log.cutBack(extent);
  await append(["a longer record", "new"]);
  assert.equal(await read(4), "new");

  await heat(2);
  const namesake = await openLog(2, blockCache);
  await namesake.append(["other"]);
  assert.equal(await namesake.read(2), "other");

  for (const offset of [1, 2]) {
    await heat(offset);
    await remove(offset);
    assert.equal(await read(offset), "removed");
  }
});

test("what was being read when its file changed is not kept", () => {
  const blocks = new CachedBlocks<string>(new BlockCache(() => MIB), 1);
  const keepOld = blocks.noteMiss(0) ?? assert.fail();
  blocks.clear();
  blocks.noteMiss(0)?.("new", 3);
  keepOld("old", 3);
  assert.equal(blocks.use(0), "new");
});

for (const kind of ["dense", "compacted"]) {
  test(`the scrubber's read finds damage under a hot record of a ${kind} segment`, async () => {
    const { fs, log, heat, remove } = await openLog(3);
    if (kind === "compacted") await remove(0);
    await heat(2);
    for (const [path, size] of fs.sizes())
      if (path.endsWith(".log") && size > 0) fs.corrupt(path, size - 1);
    await assert.rejects(storedPieces(log, 2, 3), { reason: "STORE_CORRUPT" });
  });
}

test("damaged bytes do not outlive their repair", async () => {
  const { fs, log, read, heat } = await openLog(3);
  const [sound = assert.fail()] = await storedPieces(log, 2, 3);
  fs.corrupt(STORE_0, (fs.sizes().get(STORE_0) ?? 0) - 1);
  for (let left = 3; left > 0; left -= 1) assert.equal(await read(2), "unreadable");
  await log.repair(sound);
  await heat(2);

  const other = await openLog(98);
  other.fs.corrupt(INDEX_0, 96 * 16 + 8);
  for (let left = 3; left > 0; left -= 1) assert.equal(await other.read(96), "unreadable");
  await other.log.readFrames(toOffset(96), ONE);
  await other.heat(96);
});

test("near records share one read of each file, and distant ones do not read what lies between", async () => {
  const { fs, log } = await openLog(5_000, new BlockCache(() => 0));
  const costOf = async (offsets: number[]) => {
    const [steps, bytes] = [fs.steps, fs.readBytes];
    const into = new RunBuilder(offsets.length, MIB);
    assert.equal(await log.readScattered(offsets, into), offsets.length);
    return { reads: fs.steps - steps, bytes: fs.readBytes - bytes };
  };
  const near = Array.from({ length: 100 }, (_, at) => 7 * at);
  assert.equal((await costOf(near)).reads, 2);
  assert.equal((await costOf(near.toReversed())).reads, 2);
  const distant = await costOf([1, 2_001, 4_001]);
  assert.ok(distant.reads === 6 && distant.bytes < KIB, JSON.stringify(distant));
});

test("a list ends before a damaged record, and passes damage that it does not want", async () => {
  const { fs, log } = await openLog(98, new BlockCache(() => 0));
  const [sizeBefore = 0] = await log.diskBytesOf([{ first: 0, end: 96 }]);
  fs.corrupt(STORE_0, sizeBefore);
  const read = (...offsets: number[]) => log.readScattered(offsets, new RunBuilder(3, MIB));
  assert.deepEqual([await read(1, 96, 97), await read(96, 1), await read(1, 95, 97)], [1, 0, 3]);
});
