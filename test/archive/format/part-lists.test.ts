// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ArchivedPart, type ArchiveHead, hashOf } from "../../../src/archive/format/heads.ts";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { DAY_MS, MIB } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";

const STATE = { timeUs: 1, startOffset: 0, topicsMade: 1, bytes: new Uint8Array() };

/** Parts of a topic, 32 MiB each. */
function partsUpTo(count: number, from = 0): ArchivedPart[] {
  return Array.from({ length: count - from }, (_, at) => {
    const first = 1_000 * (from + at);
    const sha256 = hashOf([new TextEncoder().encode(`${first}`)]);
    return { first, end: first + 1_000, bytes: 32 * MIB, sha256 };
  });
}

function headOf(parts: readonly ArchivedPart[]): ArchiveHead {
  const place = { clusterId: "c", topicId: 1, name: "t", trims: [], earlier: [], compacted: [] };
  return { ...place, parts, marksBefore: 0, life: 0, state: undefined, renewal: undefined };
}

function openToWrite(store: MemoryStore) {
  return PartitionArchive.openToWrite(store, "c", 1);
}

/** Bytes that were written since the last call. */
function written(store: MemoryStore) {
  const known = new Set<string>();
  return () => {
    let bytes = 0;
    for (const [key, { length }] of store.objects) {
      if (!known.has(key)) bytes += length;
      known.add(key);
    }
    return bytes;
  };
}

test("a head of a topic of 1 TB costs what is new, and has all parts", async () => {
  const store = new MemoryStore();
  const archive = await openToWrite(store);
  const bytes = written(store);
  let parts = partsUpTo(32_768);
  assert.ok(await archive.commit(headOf(parts)));
  const all = bytes();
  let sum = 0;
  for (let count = 32_769; count <= 32_788; count += 1) {
    // Retention removes as much as comes.
    parts = [...parts.slice(1), ...partsUpTo(count, count - 1)];
    assert.ok(await archive.commit(headOf(parts)));
    sum += bytes();
  }
  assert.ok(all > 2 * MIB && sum / 20 < all / 50, `${all} bytes, then ${sum / 20} each`);
  assert.deepEqual((await PartitionArchive.open(store, "c", 1)).head?.parts, parts);
});

test("lists that are used stay, others go after a day", async () => {
  const store = new MemoryStore();
  const archive = await openToWrite(store);
  const dayMs = 24 * 3_600_000;
  for (const day of [0, 1, 2, 3]) {
    store.nowMs = day * dayMs;
    await archive.commit(headOf(partsUpTo(2_000, 200 * day)));
  }
  const before = store.objects.size;
  await archive.tidy(store.nowMs, 0);
  assert.ok(store.objects.size < before);
  assert.equal((await PartitionArchive.open(store, "c", 1)).head?.parts.length, 1_400);
});

test("old lists stay for a day after the last head that names them", async () => {
  const store = new MemoryStore();
  const archive = await openToWrite(store);
  await archive.commit(headOf(partsUpTo(2_000)));
  const restoring = archive.heads.newest ?? assert.fail();
  store.nowMs = 3 * DAY_MS;
  await archive.commit(headOf([]));
  await archive.tidy(store.nowMs, 0);
  const { parts } = await (await openToWrite(store)).recordsOf(restoring);
  assert.equal(parts.length, 2_000);
});

/** An archive whose parts exist with their sizes, and the keys of its lists. */
async function longArchive(count: number) {
  const store = new MemoryStore();
  const archive = await openToWrite(store);
  const parts = partsUpTo(count).map((part) => ({ ...part, bytes: 1 }));
  await archive.commit({ ...headOf(parts), state: { ...STATE, nextOffset: 1_000 * count } });
  const lists = [...store.objects.keys()].filter((key) => key.includes("/parts/"));
  for (const part of parts) await store.put(archive.keyOf(part), Uint8Array.of(0));
  return { store, archive, parts, lists };
}

test("lost lists of all levels are rebuilt from the names of the parts", async () => {
  const { store, archive, parts, lists } = await longArchive(20_000);
  assert.equal(archive.heads.newest?.lists?.length, 2);
  // Parts that were merged, or belong to another generation.
  for (const { first, end } of parts.slice(0, 5)) {
    await archive.putPart([], { first, end: first + 500 });
    await archive.putPart([], { first: first + 500, end });
  }
  for (const key of [lists[0], lists[7], lists.at(-1)]) store.objects.delete(key ?? "");
  await assert.rejects(PartitionArchive.open(store, "c", 1), { reason: "ARCHIVE_DAMAGED" });
  assert.match((await openToWrite(store)).damage ?? "", /missing/);
  assert.deepEqual((await PartitionArchive.open(store, "c", 1)).head?.parts, parts);
});

test("the parts of a list that cannot be rebuilt are not deleted", async () => {
  const { store, archive, parts, lists } = await longArchive(600);
  const [lost, intact] = parts.map((part) => archive.keyOf(part));
  for (const key of [lists[0], lost]) store.objects.delete(key ?? "");
  const writer = await openToWrite(store);
  const head = writer.head ?? assert.fail();
  assert.deepEqual(head.parts.at(-1), parts.at(-1));
  for (const day of [3, 6]) {
    store.nowMs = day * DAY_MS;
    await writer.commit({ ...head, parts: head.parts.slice(1) });
    await writer.tidy(store.nowMs, 0);
  }
  assert.ok(store.objects.has(intact ?? ""));
});

test("an archive that has lost a list of its renewal is whole without it", async () => {
  const store = new MemoryStore();
  const parts = partsUpTo(10);
  const renewal = { parts: partsUpTo(2_000), marksBefore: 7, life: 1, compacted: [] };
  await (await openToWrite(store)).commit({ ...headOf(parts), renewal });
  const [list = ""] = [...store.objects.keys()].filter((key) => key.includes("/parts/"));
  store.objects.delete(list);
  for (const archive of [await PartitionArchive.open(store, "c", 1), await openToWrite(store)]) {
    assert.deepEqual(archive.head?.parts, parts);
    assert.deepEqual(archive.head.renewal, { parts: [], marksBefore: 0, life: 1, compacted: [] });
    assert.equal(archive.damage, undefined);
  }
});
