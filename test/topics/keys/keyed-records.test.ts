// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { toPosition } from "../../../src/base/units.ts";
import { splitFrames } from "../../../src/storage/stored-runs.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { KeyMatches } from "../../../src/topics/keys/key-query.ts";
import type { KeyedRecords, ReadLimits } from "../../../src/topics/records/reads.ts";
import { flipBit, readFile } from "../../storage/fixture.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast, shareOfTier } from "../../support/tier.ts";
import { KeyedTopic } from "./keyed-topic.ts";
import { integersFrom } from "./support.ts";

const MANY: ReadLimits = { recordsMax: 1_000, bytesMax: 1_000_000 };

/** Offsets from `from` to `before`, read until there are no more. */
async function readOn(records: KeyedRecords, from: number, before: number, limits = MANY) {
  const found: number[] = [];
  for (let at = from; at < before;) {
    const run = await records.readRun(at, { ...limits, endOffset: before });
    assert.ok(run.count <= limits.recordsMax);
    assert.ok(run.resumeOffset > at);
    found.push(...run.offsets.subarray(0, run.count));
    at = run.resumeOffset;
  }
  return found;
}

async function readBack(records: KeyedRecords, before: number, limits = MANY) {
  const found: number[] = [];
  for (let at = before; at > 0;) {
    const run = await records.readBack(at, limits);
    assert.ok(run.resumeOffset < at);
    found.push(...run.offsets.subarray(0, run.count));
    at = run.resumeOffset;
  }
  return found;
}

for (const seed of shareOfTier(seedsFromEnv(isAtLeast("release") ? 20 : 7), 2)) {
  test(`reads by key return what a search of all records does (SEED=${seed})`, async () => {
    const random = integersFrom(seed);
    let fs = new SimFileSystem(makeRandom(seed));
    const options = {
      fileRecords: [4, 32, 1000][random(3)] ?? 4,
      keyBytesMax: [0, 20_000, 5_000_000][seed % 3] ?? 0,
    };
    let topic = await KeyedTopic.open(fs, options);
    const twin: string[] = [];
    let first = 0;
    const universe = [2, 50, 2000][random(3)] ?? 2;
    const someKey = () => (random(3) === 0 ? "hot" : `k${random(universe)}`);
    const check = async () => {
      const key = random(8) === 0 ? "" : someKey();
      const limits = { recordsMax: 1 + random(40), bytesMax: 1 + random(300) };
      const from = first + random(twin.length - first + 1);
      const before = from + random(twin.length - from + 1);
      const isWanted = (at: number) => key === "" || twin[at] === key;
      const all = twin.flatMap((_, at) => (at >= first && isWanted(at) ? [at] : []));
      const wanted = all.filter((at) => at >= from && at < before);
      assert.deepEqual(await readOn(topic.ofKey(key), from, before, limits), wanted);
      const below = all.filter((at) => at < before).reverse();
      assert.deepEqual(await readBack(topic.ofKey(key), before, limits), below);
      const count = random(all.length + 2);
      const place = await topic.ofKey(key).resolve({ at: "last", count });
      assert.equal(place, count === 0 ? twin.length : (all.at(-count) ?? all[0] ?? twin.length));
    };
    for (let step = 0; step < 60; step += 1) {
      const choice = random(20);
      if (choice < 8) {
        const keys = Array.from({ length: 1 + random(120) }, () =>
          random(9) === 0 ? "" : someKey(),
        );
        topic.append(keys);
        twin.push(...keys);
      } else if (choice < 15) await check();
      else if (choice < 17) await topic.catchUp();
      else if (choice === 17) topic.replica.keys.evict();
      else if (choice === 18) {
        first += random(Math.ceil((twin.length - first) / 3) + 1);
        await topic.trim(first);
      } else {
        const saved = await topic.save();
        const isPowerCut = random(2) === 0;
        if (isPowerCut) fs.crash();
        else await topic.replica.close();
        fs = fs.reopen();
        topic = await KeyedTopic.open(fs, options, saved);
      }
    }
    await check();
    await topic.replica.close();
  });
}

test("the first read by key waits for several key files, and returns a whole page", async () => {
  for (const isNewestFirst of [false, true]) {
    const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 8 });
    topic.append(Array.from({ length: 100 }, (_, at) => (at % 10 === 0 ? "a" : "b")));
    await topic.save();
    const records = topic.ofKey("a");
    const run = await (isNewestFirst ? records.readBack(100, MANY) : records.readRun(0, MANY));
    assert.deepEqual([run.count, run.resumeOffset], [10, isNewestFirst ? 0 : 100]);
    await topic.replica.close();
  }
});

test("a read waits for a key file and then for a long search in it, and returns a whole page", async () => {
  const keys = Array.from({ length: 2_048 }, (_, at) => `a/${at}/`.padEnd(200, "x"));
  for (const latestBefore of [undefined, keys.length]) {
    const options = { fileRecords: keys.length, segmentRecords: 4_096, keyBytesMax: 5_000_000 };
    const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), options);
    topic.append(keys);
    await topic.save();
    const records = topic.select({ key: Buffer.from("a/"), isPrefix: true, latestBefore });
    const run = await records.readBack(keys.length, MANY);
    assert.deepEqual([run.count, run.resumeOffset], [1_000, keys.length - 1_000]);
    await topic.replica.close();
  }
});

test("a prefix with much of a key file is scanned where its records are, and searched elsewhere", async (t) => {
  const random = integersFrom(1);
  const isWanted = (at: number) => at >= 2_048 && at % 8 !== 0;
  const keyOf = (at: number) => `${isWanted(at) ? "a" : "b"}/${random(1e9)}/`.padEnd(240, "x");
  const keys = Array.from({ length: 16_384 }, (_, at) => keyOf(at));
  const options = { fileRecords: keys.length, segmentRecords: 32_768, keyBytesMax: 50_000_000 };
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), options);
  topic.append(keys);
  await topic.save();
  await topic.catchUp();
  const records = topic.select({ key: Buffer.from("a/"), isPrefix: true });
  const all = [...keys.keys()].filter(isWanted);
  const page = { ...MANY, recordsMax: 100 };
  assert.deepEqual(await readOn(records, 0, keys.length, page), all);
  assert.deepEqual(await readBack(records, keys.length, page), all.toReversed());
  const find = t.mock.method(topic.replica.keys, "find");
  const middle = await records.readRun(9_000, page);
  assert.deepEqual([middle.count, middle.offsets[0], find.mock.callCount()], [100, 9_001, 0]);
  const first = await records.readRun(0, page);
  assert.deepEqual([first.count, first.offsets[0]], [100, 2_049]);
  assert.ok(find.mock.callCount() > 0);
  await topic.replica.close();
});

test("a read ends if the work that it has waited for is needed again", async (t) => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 8 });
  topic.append(["a"]);
  let searchCount = 0;
  t.mock.method(topic.replica.keys, "find", async (): Promise<KeyMatches> => {
    searchCount += 1;
    assert.ok(searchCount < 50, "The search makes no progress");
    const work = searchCount % 2 === 0 ? "search" : "keys";
    return { offsets: [], resumeOffset: 0, indexing: Promise.resolve(), work };
  });
  const { count, resumeOffset } = await topic.ofKey("a").readRun(0, MANY);
  assert.deepEqual([count, resumeOffset, searchCount], [0, 0, 3]);
  await topic.replica.close();
});

test("a reader that waits for a key is woken by its records only", async () => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 32 });
  topic.append(["a", "b"]);
  const records = topic.ofKey("a");
  let woken = 0;
  const reader = { wake: () => (woken += 1), fail: assert.ifError };
  for (const isInMemory of [false, true]) {
    if (isInMemory) await records.readRun(topic.status().nextOffset, MANY);
    else topic.replica.keys.evict();
    for (let round = 0; round < 3; round += 1) {
      const { nextOffset } = topic.status();
      woken = 0;
      records.whenAppended(nextOffset, reader);
      topic.append(Array.from({ length: 50 }, (_, at) => `other ${at}`));
      await Promise.resolve();
      assert.equal(woken, 0);
      topic.append(["b", "a", "a"]);
      assert.equal(woken, 1);
      // It came already.
      records.whenAppended(nextOffset, reader);
      await Promise.resolve();
      assert.equal(woken, 2);
    }
  }
  await topic.replica.close();
});

test("what follows records of other keys is waited for, not read again and again", async () => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 32 });
  topic.append(["a"]);
  const records = topic.ofKey("a");
  const { resumeOffset } = await records.readRun(0, MANY);
  topic.append(["b", "b"]);
  assert.equal(topic.mayHaveFrom(resumeOffset), true);
  assert.equal(records.mayHaveFrom(resumeOffset), false);
  topic.append(["a"]);
  assert.equal(records.mayHaveFrom(resumeOffset), true);
  await topic.replica.close();
});

test("a reader that waits for a key goes on after records of others were trimmed", async () => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 32 });
  topic.append(["a"]);
  const records = topic.ofKey("a");
  const { resumeOffset } = await records.readRun(0, MANY);
  let woken = 0;
  const reader = { wake: () => (woken += 1), fail: assert.ifError };
  const stop = records.whenAppended(resumeOffset, reader);
  topic.append(["b", "b"]);
  await topic.trim(3);
  // As for a heartbeat: the wait continues.
  assert.equal((await records.readRun(resumeOffset, MANY)).resumeOffset, 3);
  topic.append(["b"]);
  topic.append(["a"]);
  assert.equal(woken, 1);
  await topic.trim(4);
  assert.deepEqual([...(await records.readRun(resumeOffset, MANY)).offsets], [4]);
  // This time it has missed one.
  await topic.trim(5);
  await assert.rejects(records.readRun(resumeOffset, MANY), /offset 4/);
  stop();
  await topic.replica.close();
});

for (const [direction, fileRecords] of [
  ["oldest first", 8],
  ["oldest first", 1000],
  ["newest first", 8],
  ["newest first", 1000],
] as const) {
  test(`a read by key ends if a trim passes its search (${direction}, ${fileRecords} a file)`, async (t) => {
    const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords });
    topic.append(Array.from({ length: 100 }, () => "b"));
    await topic.save();
    const { keys } = topic.replica;
    const find = keys.find.bind(keys);
    let searchCount = 0;
    t.mock.method(keys, "find", async (...query: Parameters<typeof find>) => {
      searchCount += 1;
      // A loop of searches without I/O would block the whole process.
      assert.ok(searchCount < 50, "The search makes no progress");
      if (searchCount === 1) await topic.trim(60);
      return await find(...query);
    });
    const records = topic.ofKey("a");
    if (direction === "oldest first") {
      await assert.rejects(records.readRun(0, MANY), { reason: "OFFSET_OUT_OF_RANGE" });
    } else {
      const { count, resumeOffset } = await records.readBack(100, MANY);
      assert.deepEqual({ count, resumeOffset }, { count: 0, resumeOffset: 0 });
    }
    await topic.replica.close();
  });
}

test("a backward read returns the records that a trim during the read has kept", async (t) => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), { fileRecords: 1000 });
  topic.append(Array.from({ length: 100 }, () => "a"));
  await topic.save();
  topic.append(Array.from({ length: 300 }, () => "b"));
  const { keys } = topic.replica;
  const find = keys.find.bind(keys);
  t.mock.method(keys, "find", async (...query: Parameters<typeof find>) => {
    const matches = await find(...query);
    await topic.trim(60);
    return matches;
  });
  const { offsets, resumeOffset } = await topic.ofKey("a").readBack(400, MANY);
  assert.deepEqual(
    [...offsets],
    Array.from({ length: 40 }, (_, at) => 99 - at),
  );
  assert.equal(resumeOffset, 0);
  await topic.replica.close();
});

for (const fileRecords of [8, 1000]) {
  test(`a damaged record is met where it is, and hides no others (${fileRecords} a file)`, async () => {
    const fs = new SimFileSystem(makeRandom(1));
    const written = await KeyedTopic.open(fs, { fileRecords });
    written.append(Array.from({ length: 40 }, (_, at) => (at === 20 ? "b" : "a")));
    const saved = await written.save();
    await written.replica.close();
    const store = "log/00000000000000000000.log";
    const { length } = await readFile(fs, store);
    await flipBit(fs, store, Math.floor((length * 20.9) / 40));

    const topic = await KeyedTopic.open(fs, { fileRecords }, saved);
    const range = (from: number, end: number) =>
      Array.from({ length: end - from }, (_, at) => from + at);
    const isDamage = { reason: "STORE_CORRUPT" };
    for (let round = 0; round < 2; round += 1) {
      const records = topic.ofKey("a");
      assert.deepEqual(await readOn(records, 0, 20), range(0, 20));
      await assert.rejects(records.readRun(20, MANY), isDamage);
      assert.deepEqual(await readOn(records, 21, 40), range(21, 40));
      assert.deepEqual([...(await records.readBack(40, MANY)).offsets], range(21, 40).reverse());
      await assert.rejects(records.readBack(21, MANY), isDamage);
      assert.deepEqual(await readBack(records, 20), range(0, 20).reverse());
      // It may have been the one that is wanted.
      await assert.rejects(topic.ofKey("none").readRun(0, MANY), isDamage);
      topic.append(["a"]);
      assert.deepEqual(await readOn(records, 40 + round, 41 + round), [40 + round]);
    }
    await topic.replica.close();
  });
}

/** A topic with a record for each key, of which `isCorrupt` selects those that get a flipped bit. */
async function corruptTopic(
  keys: string[],
  fileRecords: number,
  isCorrupt: (offset: number) => boolean,
) {
  const fs = new SimFileSystem(makeRandom(1));
  const options = { fileRecords, segmentRecords: keys.length, keyBytesMax: 100_000_000 };
  const written = await KeyedTopic.open(fs, options);
  written.append(keys);
  const saved = await written.save();
  await written.replica.close();
  const store = "log/00000000000000000000.log";
  const bytes = Uint8Array.from(await readFile(fs, store));
  for (const [offset, end] of splitFrames(bytes, 0).ends.entries())
    if (isCorrupt(offset)) bytes.fill(0xff, end - 1, end);
  const file = await fs.open(store, { mode: "write" });
  await file.write([bytes], toPosition(0));
  await file.close();
  return await KeyedTopic.open(fs, options, saved);
}

for (const [what, fileRecords, isCorrupt] of [
  ["2,000 corrupt records", 65_536, (at: number) => at >= 400 && at < 2_400],
  ["1,200 separate corrupt records", 65_536, (at: number) => at % 2 === 1 && at < 2_400],
  ["a corrupt record at the end of a key file", 800, (at: number) => at === 2_399],
] as const) {
  test(
    `the latest record of a key is found next to ${what}, unless it may be stale`,
    fromTier("ci"),
    async () => {
      const keys = ["old", ...Array<string>(2_449).fill("other"), "later", "other"];
      const topic = await corruptTopic(keys, fileRecords, isCorrupt);
      topic.append(["new"]);
      const latest = async (key: string, before = keys.length + 1) => [
        ...(await topic.ofKey(key).readBack(before, { ...MANY, recordsMax: 1 })).offsets,
      ];
      assert.deepEqual(await latest("new"), [2_452]);
      assert.deepEqual(await latest("later"), [2_450]);
      assert.deepEqual(
        await latest(
          "old",
          keys.findIndex((_, at) => isCorrupt(at)),
        ),
        [0],
      );
      for (const key of ["old", "absent"]) {
        await assert.rejects(latest(key), { reason: "STORE_CORRUPT" });
        assert.ok(topic.ofKey(key).mayHaveFrom(1), "a tail must not wait past the corruption");
      }
      await topic.replica.close();
    },
  );
}

test("records that compaction has removed are not looked for one after the other", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { fileRecords: 20_000, segmentRecords: 100_000 });
  for (let batch = 0; batch < 200; batch += 1) topic.append(Array(100).fill("hot"));
  topic.append(["other"]);
  const records = topic.ofKey("hot");
  assert.equal((await readOn(records, 0, 20_000)).length, 20_000); // the key file names all of them
  await topic.compact();
  await records.readRun(0, MANY);
  let reads = 0;
  fs.onStep((_, operation) => {
    if (operation === "read") reads += 1;
  });
  assert.deepEqual(await readOn(records, 0, 20_001), [19_999]);
  assert.ok(reads < 20, `${reads} reads`);
  await topic.replica.close();
});

test("a read of many records lets other work run before it returns, and a read of few does not wait", async () => {
  const clock = new SimClock();
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), {
    fileRecords: 300,
    clock,
  });
  topic.append(Array(300).fill("a"));
  await topic.replica.written();
  const records = topic.ofKey("a");
  assert.equal((await records.readRun(0, { ...MANY, recordsMax: 10 })).count, 10);
  const reading = records.readRun(0, MANY);
  assert.equal(await Promise.race([reading, setImmediate("other work")]), "other work");
  await clock.advance(0);
  assert.equal((await reading).count, 300);
  await topic.replica.close();
});
