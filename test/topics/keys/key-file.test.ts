// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { concat, readU64, viewOf } from "../../../src/base/bytes.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { bytesInMemory, KeyFile } from "../../../src/topics/keys/key-file.ts";
import { KeyFileWriter } from "../../../src/topics/keys/key-file-writer.ts";
import {
  BLOCK_BYTES,
  DamagedKeyFileError,
  ENTRY_BYTES,
  FENCE_BYTES,
  FOOTER_BYTES,
  SECTION_BLOCKS,
} from "../../../src/topics/keys/key-format.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import { mergeKeyFiles } from "../../../src/topics/keys/merge.ts";
import { withoutStamp } from "./unstamped.ts";

const ALL = { from: 0, before: 2 ** 32, max: 1_000_000, newestFirst: false };
const KEYS = 300_000;

/** Rising, and with varying low bits. */
const hashOf = (key: number) => key * 2 ** 23 + (Math.imul(key + 1, 0x2c1b3c6d) >>> 10);

function encode(first: number, end: number, fill: (writer: KeyFileWriter) => void): Uint8Array {
  const writer = new KeyFileWriter(1, { first, end, lastTimeUs: 1 });
  fill(writer);
  return concat(writer.finish());
}

const distinct = (first: number) =>
  encode(first, first + KEYS, (writer) => {
    for (let key = 0; key < KEYS; key += 1) writer.add(hashOf(key), first + key);
  });

const DISTINCT = distinct(0);

async function openCounted(content: Uint8Array, memory: KeyMemory) {
  const bytes = bytesInMemory(content);
  const read = { bytes: 0 };
  const counting: typeof bytes.read = (target, at) => {
    read.bytes += target.length;
    return bytes.read(target, at);
  };
  return { file: await KeyFile.open({ ...bytes, read: counting }, 1, memory), read };
}

test("without memory for its tables, a look-up reads one block and its fences", async () => {
  const memory = new KeyMemory(4 * KIB);
  const { file, read } = await openCounted(DISTINCT, memory);
  assert.ok(file.footer.blocks > 4 * SECTION_BLOCKS && read.bytes < KIB);
  for (let key = 1; key < KEYS; key += 997) {
    for (const isThere of [true, false]) {
      read.bytes = 0;
      const query = { ...ALL, max: 1, newestFirst: true };
      const found = await file.find(hashOf(key) + Number(!isThere), query);
      assert.deepEqual(found, isThere ? [key] : []);
      assert.ok(read.bytes <= 6 * KIB, `${read.bytes} bytes`);
      assert.ok(memory.bytes <= memory.bytesMax);
    }
  }
});

test("with memory, filters save most reads for absent keys, and hide no key", async () => {
  const memory = new KeyMemory(2 * MIB);
  const { file, read } = await openCounted(DISTINCT, memory);
  for (let round = 1; round <= 2; round += 1) {
    read.bytes = 0;
    for (let key = 0; key < KEYS; key += 100)
      assert.deepEqual(await file.find(hashOf(key) + round, ALL), []);
  }
  assert.ok(read.bytes < (KEYS / 100) * 400, `${read.bytes} bytes`);
  for (let key = 0; key < KEYS; key += 61)
    assert.deepEqual(await file.find(hashOf(key), ALL), [key]);
  const keys = Array.from({ length: KEYS / 60 }, (_, at) => 60 * at);
  assert.ok(!keys.some((key) => file.tryRuleOut(hashOf(key))));
  assert.ok(keys.filter((key) => file.tryRuleOut(hashOf(key) + 1)).length > 0.9 * keys.length);
  await file.close();
  assert.equal(memory.bytes, 0);
});

test("hot keys need no read, even if their blocks would not fit into memory", async () => {
  const { file, read } = await openCounted(DISTINCT, new KeyMemory(32 * KIB));
  for (let round = 0; round < 3; round += 1) {
    read.bytes = 0;
    for (let key = 1; key < 20_000; key += 1_000)
      assert.deepEqual(await file.find(hashOf(key), ALL), [key]);
  }
  assert.equal(read.bytes, 0);
});

test("a hot block needs no read, hides no damage from a check, and gives way to keys", async () => {
  const [memory, content] = [new KeyMemory(MIB), new Uint8Array(DISTINCT)];
  const { file, read } = await openCounted(content, memory);
  const heat = async () => {
    for (let round = 0; round < 5; round += 1) {
      read.bytes = 0;
      for (const key of [1 + round, 9_000 + round])
        assert.deepEqual(await file.find(hashOf(key), ALL), [key]);
    }
    assert.equal(read.bytes, 0);
  };
  await heat();
  const keys = { evict: () => assert.fail("Blocks have displaced keys") };
  memory.used(keys, MIB - memory.bytes);
  assert.equal(memory.blocks.bytes, 0);
  memory.forget(keys);
  await heat();
  content.fill(0, 10, 20);
  await assert.rejects(file.check(), DamagedKeyFileError);
  await file.close();
  assert.equal(memory.blocks.bytes, 0);
});

// Method: the memory is too small for the file's filters, and for a cache entry of each key.
test("hot keys that a file lacks need few reads, and a bounded amount of memory", async () => {
  const memory = new KeyMemory(64 * KIB);
  const { file, read } = await openCounted(DISTINCT, memory);
  const searchAll = async (step: number) => {
    read.bytes = 0;
    for (let key = 0; key < KEYS; key += step)
      assert.deepEqual(await file.find(hashOf(key) + 1, ALL), []);
  };
  await searchAll(1_000);
  const coldBytes = memory.bytes;
  for (let round = 0; round < 2; round += 1) await searchAll(1_000);
  // A few keys displace each other in the table that counts misses.
  assert.ok(read.bytes <= 0.05 * (KEYS / 1_000) * BLOCK_BYTES, `${read.bytes} bytes`);
  assert.ok(memory.bytes > coldBytes);
  assert.ok(file.tryRuleOut(hashOf(1_000) + 1) && !file.tryRuleOut(hashOf(1_000)));
  for (let round = 0; round < 2; round += 1) await searchAll(70);
  assert.ok(memory.bytes <= 2 * coldBytes, `${memory.bytes} bytes`);
  await file.close();
  assert.equal(memory.bytes, 0);
});

test("a hot key that begins a block or a section is found, though the block before lacks it", async () => {
  const { file } = await openCounted(DISTINCT, new KeyMemory(64 * KIB));
  const keyOfFence = (at: number) => readU64(viewOf(DISTINCT), at + 8);
  const directoryAt = DISTINCT.length - FOOTER_BYTES - file.sectionCount * ENTRY_BYTES;
  for (const fenceAt of [SECTION_BLOCKS * BLOCK_BYTES + FENCE_BYTES, directoryAt + ENTRY_BYTES]) {
    const key = keyOfFence(fenceAt);
    for (let round = 0; round < 3; round += 1) {
      const earlier = { ...ALL, before: key, newestFirst: true };
      assert.deepEqual(await file.find(hashOf(key), earlier), []);
    }
    assert.equal(file.tryRuleOut(hashOf(key)), false);
    assert.deepEqual(await file.find(hashOf(key), ALL), [key]);
  }
});

test("a list that spans sections is searched in both directions", async () => {
  const count = 1_200_000;
  const content = encode(0, count + 2, (writer) => {
    writer.add(5, count);
    for (let offset = 0; offset < count; offset += 1) writer.add(7, offset);
    writer.add(9, count + 1);
  });
  const { file } = await openCounted(content, new KeyMemory(MIB));
  assert.ok(file.footer.blocks > 2 * SECTION_BLOCKS);
  for (let from = 0; from < count; from += 100_000) {
    const query = { ...ALL, from, before: from + 100_000 };
    const isAll = (found: number[]) =>
      found.length === 100_000 && found.every((offset, at) => offset === from + at);
    assert.ok(isAll(await file.find(7, query)), `from ${from}`);
    assert.ok(isAll((await file.find(7, { ...query, newestFirst: true })).reverse()));
  }
  const others = await Promise.all([4, 5, 6, 8, 9, 10].map((hash) => file.find(hash, ALL)));
  assert.deepEqual(others, [[], [count], [], [], [count + 1], []]);
});

test("a merge of files with several sections keeps every offset that is not trimmed", async () => {
  const memory = new KeyMemory(0);
  const open = async (content: Uint8Array) => (await openCounted(content, memory)).file;
  const files = [await open(DISTINCT), await open(distinct(KEYS))];
  const parts: Uint8Array[] = [];
  const range = { first: 0, end: 2 * KEYS, lastTimeUs: 1 };
  for await (const some of mergeKeyFiles(files, 1, range, 1_000)) parts.push(...some);
  const merged = await open(concat(parts));
  await merged.check();
  assert.deepEqual([merged.footer.records, merged.footer.keys], [2 * KEYS - 1_000, KEYS]);
  for (let key = 0; key < KEYS; key += 499) {
    const wanted = [key, KEYS + key].filter((offset) => offset >= 1_000);
    assert.deepEqual(await merged.find(hashOf(key), ALL), wanted);
  }
});

test("a check finds damage in every part of a file", async () => {
  const content = encode(0, 2, (writer) => writer.add(1, 1));
  for (let at = 0; at < content.length; at += 7) {
    const damaged = content.with(at, (content[at] ?? 0) ^ 1);
    const check = async () => (await openCounted(damaged, new KeyMemory(0))).file.check();
    await assert.rejects(check, DamagedKeyFileError, `byte ${at}`);
  }
});

/** A file of a few blocks, with one record for each of the keys. */
const withKeys = (keys: readonly number[]) =>
  encode(0, 10_000, (writer) => {
    for (const key of keys) writer.add(hashOf(key), key);
  });

const SOME_KEYS = Array.from({ length: 2_000 }, (_, key) => key);

async function mergeAlone(content: Uint8Array): Promise<void> {
  const { file } = await openCounted(content, new KeyMemory(0));
  for await (const _ of mergeKeyFiles([file], 1, file.footer, 0));
}

test("a block at another position is damage, also in a file without a stamp", async () => {
  for (const content of [withKeys(SOME_KEYS), withoutStamp(withKeys(SOME_KEYS))]) {
    await mergeAlone(content);
    content.copyWithin(0, BLOCK_BYTES, 2 * BLOCK_BYTES);
    const { file } = await openCounted(content, new KeyMemory(MIB));
    const misplaced = { message: "block 0 belongs to another place" };
    await assert.rejects(file.find(hashOf(3), ALL), misplaced);
    await assert.rejects(file.check(), misplaced);
    await assert.rejects(mergeAlone(content), misplaced);
  }
});

test("falling hashes in a merge are damage", async () => {
  const content = withoutStamp(withKeys(SOME_KEYS));
  // This block begins with the same list, and ends with a higher hash than the next block has.
  content.set(withoutStamp(withKeys([0, 1_999])).subarray(0, BLOCK_BYTES));
  await assert.rejects(mergeAlone(content), { name: "UnsortedKeyFileError" });
});

test("tables give way to keys, but keep a quarter of the memory; few files stay open", () => {
  const memory = new KeyMemory(1_000);
  const evicted: string[] = [];
  const item = (name: string) => ({ evict: () => evicted.push(name) });
  memory.used(item("old keys"), 400);
  for (const name of ["a", "b", "c", "d"]) memory.usedTable(item(name), 200);
  assert.deepEqual(evicted, ["a"]);
  memory.used(item("new keys"), 500);
  assert.deepEqual(evicted.splice(0), ["a", "b", "c", "old keys"]);
  for (let file = 0; file <= 256; file += 1) memory.usedFile(item(`file ${file}`), 0);
  assert.deepEqual(evicted, ["file 0"]);
});
