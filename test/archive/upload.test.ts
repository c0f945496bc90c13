// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { endOf } from "../../src/archive/format/heads.ts";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import type { PartitionSource } from "../../src/archive/format/partition-source.ts";
import { backUpTopic, Upload } from "../../src/archive/upload.ts";
import { EMPTY_BYTES } from "../../src/base/bytes.ts";
import { type CapturedPartition, encodeBlock } from "../../src/storage/record-block.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { contentOf, restoreAll, sourceOf } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** A topic whose blocks have ten offsets and no record. */
class EmptyTopic implements PartitionSource {
  marksBefore = 0;
  captured: CapturedPartition = {
    clusterId: "c",
    topicId: 1,
    name: "t",
    timeUs: 0,
    startOffset: 0,
    nextOffset: 0,
    diskBytes: 0,
    topicsMade: 1,
    state: EMPTY_BYTES,
  };
  readonly reads: number[] = [];

  async capture(): Promise<CapturedPartition> {
    return this.captured;
  }

  async read(firstOffset: number, before: number) {
    this.reads.push(firstOffset);
    const endOffset = Math.min(before, firstOffset + 10);
    const [places, numbers] = [new Uint32Array(0), new Float64Array(0)];
    const records = { starts: places, ends: places, offsets: numbers, appendTimesUs: numbers };
    const bytes = { bytes: EMPTY_BYTES, count: 0 };
    const block = encodeBlock({ ...bytes, ...records, firstOffset, endOffset });
    return { block, endOffset, marksBefore: this.marksBefore };
  }

  async save(store: MemoryStore, changes: Partial<CapturedPartition>, retentionMs = 0) {
    this.captured = { ...this.captured, ...changes };
    this.reads.length = 0;
    const archive = await PartitionArchive.open(store, "c", 1);
    assert.ok(await new Upload(archive, this.captured, this, retentionMs).run());
    const { head } = await PartitionArchive.open(store, "c", 1);
    assert.ok(head !== undefined);
    assert.equal(head.state?.nextOffset, this.captured.nextOffset);
    return head;
  }
}

test("all records are read again when deletion marks have gone before they were archived", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  topic.marksBefore = 15;
  await topic.save(store, { nextOffset: 40 });
  assert.deepEqual(topic.reads, [0, 10, 20, 30]);
  topic.marksBefore = 40;
  await topic.save(store, { nextOffset: 60 });
  assert.deepEqual(topic.reads, [40, 50], "the archive has all marks that have gone");
  topic.marksBefore = 61;
  const head = await topic.save(store, { nextOffset: 80 });
  assert.deepEqual(topic.reads, [60, 0, 10, 20, 30, 40, 50, 60, 70]);
  assert.deepEqual([head.parts[0]?.first, endOf(head), head.marksBefore], [0, 80, 61]);
});

test("a renewal that is interrupted goes on, and the archive stays as it was until then", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  const old = await topic.save(store, { nextOffset: 40 });
  const archive = await PartitionArchive.open(store, "c", 1);
  const parts = [await archive.putPart([], { first: 0, end: 30 })];
  const renewal = { parts, marksBefore: 50, life: 0, compacted: [] };
  await archive.commit({ ...old, renewal });
  const head = await topic.save(store, { nextOffset: 60 });
  assert.deepEqual(topic.reads, [30, 40, 50]);
  assert.deepEqual([head.parts.length, head.marksBefore, head.renewal], [2, 50, undefined]);
});

test("an archive is made anew when its topic has lost records and has others in their place", async () => {
  const { node } = await startNode({ seed: 1 });
  const { node: other } = await startNode({ seed: 2 });
  const store = new MemoryStore();
  const topics = [node, other].map((one) => one.topics.topic("default"));
  await topics[0]?.produce({ records: texts("a", "b", "lost") });
  const source = sourceOf(node, "default");
  const { clusterId, topicId } = await source.capture();
  await backUpTopic(store, source, 0);
  // The same topic as far as its ids say.
  const present = sourceOf(other, "default");
  const changed = {
    capture: async () => ({ ...(await present.capture()), clusterId, topicId }),
    read: present.read,
  };
  for (const records of [texts("new"), texts("x", "y", "z")]) {
    await topics[1]?.produce({ records });
    await backUpTopic(store, changed, 0);
    const { node: restored } = await startNode({ seed: 3 });
    await restoreAll(store, restored);
    assert.deepEqual(await contentOf(restored, "default"), await contentOf(other, "default"));
    await restored.close();
  }
  await node.close();
  await other.close();
});

// Goal: `--until` a time before a power cut has what the topic had then. Method: a topic with other records from an offset on.
test("a restore up to a time before a topic lost its end has what it had then, and none of the later records", async () => {
  const { node, clock } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  const before = node.topics.topic("default");
  await before.produce({ records: texts("a") });
  const source = sourceOf(node, "default");
  await backUpTopic(store, source, DAY_MS);
  const { clusterId, topicId } = await source.capture();
  await clock.advance(1_000);
  const { appendTimeUs: untilUs } = await before.produce({ records: texts("b", "lost") });
  await backUpTopic(store, source, DAY_MS);
  const had = await contentOf(node, "default");

  const { node: other, clock: later } = await startNode({ seed: 2 });
  await later.advance(60_000);
  const present = sourceOf(other, "default");
  const changed = {
    capture: async () => ({ ...(await present.capture()), clusterId, topicId }),
    read: present.read,
  };
  for (const text of ["x", "y", "z", "new"]) {
    await other.topics.topic("default").produce({ records: texts(text) });
    const { fault } = await backUpTopic(store, changed, DAY_MS);
    assert.equal(fault !== undefined, text === "x");
  }
  const restored = async (until?: number) => {
    const { node: third } = await startNode({ seed: 3 });
    try {
      await restoreAll(store, third, until);
      return await contentOf(third, "default");
    } finally {
      await third.close();
    }
  };
  assert.deepEqual(await restored(untilUs), had);
  assert.deepEqual(await restored(untilUs - 1), had.slice(0, 1));
  // The archive cannot tell whether the topic had lost its end by then.
  await assert.rejects(restored(untilUs + 1), { reason: "ARCHIVE_INEXACT" });
  const now = await contentOf(other, "default");
  assert.deepEqual(await restored(), now);
  assert.deepEqual(await restored(later.wallUs()), now);
  // What the topic had is kept as long as what it has removed.
  later.jumpWall(2 * 60 * MINUTE_MS * 1_000);
  store.nowMs = later.wallUs() / 1_000;
  for (const text of ["1", "2"]) {
    await other.topics.topic("default").produce({ records: texts(text) });
    await backUpTopic(store, changed, MINUTE_MS / 2);
  }
  assert.equal((await PartitionArchive.open(store, clusterId, topicId)).head?.earlier.length, 0);
  await node.close();
  await other.close();
});

test("records that are removed while a backup reads do not end it", async () => {
  const { node } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  await topic.produce({ records: texts("a", "b", "c", "d") });
  const { capture, read } = sourceOf(node, "default");
  const trimmed: PartitionSource = {
    capture,
    async read(first, end) {
      if (first === 0) await topic.trim(2);
      return await read(first, end);
    },
  };
  const store = new MemoryStore();
  const { startOffset, nextOffset } = await backUpTopic(store, trimmed, 0);
  assert.deepEqual([startOffset, nextOffset], [2, 4]);
  const { node: other } = await startNode({ seed: 2 });
  await restoreAll(store, other);
  assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
  await node.close();
  await other.close();
});

test("an older state does not take the place of one that another writer has saved meanwhile", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  await topic.save(store, { nextOffset: 10, state: Uint8Array.of(1) });
  let isFirst = true;
  const slow: PartitionSource = {
    async capture() {
      const { captured } = topic;
      if (isFirst) {
        isFirst = false;
        await topic.save(store, { state: Uint8Array.of(2) });
      }
      return captured;
    },
    read: (first, end) => topic.read(first, end),
  };
  await backUpTopic(store, slow, 0);
  const { head } = await PartitionArchive.open(store, "c", 1);
  assert.deepEqual(head?.state?.bytes, Uint8Array.of(2));
});

test("many small uploads leave few parts", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  for (let nextOffset = 1; nextOffset <= 200; nextOffset += 1) {
    const { parts } = await topic.save(store, { nextOffset });
    assert.ok(parts.length <= 32, `${parts.length} parts`);
    let next = 0;
    for (const { first, end } of parts) {
      assert.equal(first, next);
      next = end;
    }
  }
});

test("what a topic has removed stays in its archive for a while", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  for (let day = 0; day < 10; day += 1) {
    store.nowMs = (1 + day) * DAY_MS;
    const timeUs = 1_000 * store.nowMs;
    const changes = { nextOffset: 10 * day + 10, startOffset: 10 * day, timeUs };
    const { parts } = await topic.save(store, changes, 3 * DAY_MS);
    // For an hour more than the retention, by the time of the backup before.
    assert.equal(parts[0]?.first, Math.max(0, 10 * (day - 5)), `day ${day}`);
  }
});

/** An archive that got something every minute, and once more two days later. */
async function oldArchive() {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  for (let count = 1; count <= 300; count += 1) {
    store.nowMs = count * MINUTE_MS;
    await topic.save(store, { nextOffset: count });
  }
  const sleeper = await PartitionArchive.open(store, "c", 1);
  store.nowMs += 2 * DAY_MS;
  const { parts } = await topic.save(store, { nextOffset: 301 });
  return { topic, store, sleeper, parts };
}

function storedParts({ objects }: MemoryStore): string[] {
  return [...objects.keys()].filter((key) => key.includes("/parts/"));
}

test("old heads go, but for the last ones and one of each hour, and so do parts that are not used", async () => {
  const { store, sleeper, parts } = await oldArchive();
  assert.ok(storedParts(store).length > parts.length);
  await sleeper.tidy(store.nowMs, 3 * DAY_MS);
  const sequences = await sleeper.heads.sequences();
  assert.ok(sequences.length > 32 && sequences.length <= 32 + 6, `${sequences.length} heads`);
  assert.equal(storedParts(store).length, parts.length);
});

test("a part stays for a day after the last head that lists it, however old it is", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  const backUp = async (atMs: number) => {
    store.nowMs = atMs;
    const nextOffset = topic.captured.nextOffset + 1;
    topic.captured = { ...topic.captured, nextOffset, timeUs: 1_000 * atMs };
    await backUpTopic(store, topic, 0);
  };
  for (let day = 1; day <= 7; day += 1) await backUp(day * DAY_MS);
  const old = storedParts(store);
  const left = () => old.filter((key) => store.objects.has(key)).length;
  const foreign = "c/topics/1/parts/readme";
  await store.put(foreign, EMPTY_BYTES);
  // The first of these backups merges the old parts, and the others cause the heads of that hour to be deleted.
  for (let minute = 0; minute < 40; minute += 1) await backUp(10 * DAY_MS + minute * MINUTE_MS);
  const ofFirstHour = storedParts(store);
  await backUp(11 * DAY_MS - MINUTE_MS);
  assert.deepEqual([old.length, left()], [7, 7]);
  await backUp(11 * DAY_MS + 30 * MINUTE_MS);
  const merged = ofFirstHour.filter((key) => !old.includes(key));
  assert.deepEqual(
    merged.filter((key) => !store.objects.has(key)),
    [],
  );
  await backUp(11 * DAY_MS + 120 * MINUTE_MS);
  assert.equal(left(), 0);
  assert.ok(store.objects.has(foreign));
});

test("a writer that has slept deletes nothing that another one uses", async () => {
  const { topic, store, sleeper } = await oldArchive();
  const present = await PartitionArchive.open(store, "c", 1);
  const { head } = present;
  assert.ok(head !== undefined);
  // The sleeper's head does not have this part, though it is old.
  const found = await present.putPart([], { first: 301, end: 310 });
  store.nowMs += 2 * DAY_MS;
  await present.commit({ ...head, parts: [...head.parts, found] });
  await sleeper.tidy(store.nowMs, 3 * DAY_MS);
  assert.ok(storedParts(store).some((key) => key.endsWith(found.sha256)));
  await topic.save(store, { nextOffset: 320 });
});

test("a clock that is a year ahead neither removes records early, nor keeps later ones for a year", async () => {
  const topic = new EmptyTopic();
  const store = new MemoryStore();
  const save = (day: number, aheadMs = 0) => {
    store.nowMs = (1 + day) * DAY_MS;
    const timeUs = 1_000 * (store.nowMs + aheadMs);
    return topic.save(
      store,
      { nextOffset: 10 * day + 10, startOffset: 10 * day, timeUs },
      3 * DAY_MS,
    );
  };
  for (const day of [0, 1, 2]) await save(day);
  assert.equal((await save(3, 365 * DAY_MS)).parts[0]?.first, 0);
  for (const day of [4, 5, 6, 7, 8]) await save(day);
  assert.equal((await save(9)).parts[0]?.first, 40);
});

test("a clock that is a year ahead deletes nothing that is new", async () => {
  const { store, sleeper, parts } = await oldArchive();
  const unused = await sleeper.putPart([], { first: 301, end: 310 });
  await sleeper.tidy(store.nowMs + 365 * DAY_MS, 3 * DAY_MS);
  assert.equal(storedParts(store).length, parts.length + 1);
  assert.ok(storedParts(store).some((key) => key.endsWith(unused.sha256)));
  assert.ok((await sleeper.heads.sequences()).length > 32);
});
