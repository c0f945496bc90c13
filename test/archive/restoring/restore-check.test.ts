// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { PartitionArchive } from "../../../src/archive/format/partition-archive.ts";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import {
  type RestoreOptions,
  type RestoreTarget,
  restoreTopic,
} from "../../../src/archive/restore.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { DAY_MS, HOUR_MS, MIB, printTime } from "../../../src/base/units.ts";
import { decodeBlock, encodeBlock, type RecordBlock } from "../../../src/storage/record-block.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";
import { contentOf, endingAt, sourceOf, targetOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

// Goal: a restore that succeeds has the records of the original, and any other one says what it lacks.
// Method: topic "t" of a node with a simulated clock is restored beside itself, through faulty targets and archives.

const COMPACTED = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 5 };
const DAMAGED = { reason: "ARCHIVE_DAMAGED" };

async function start(t: TestContext, settings: TopicSettings = {}) {
  // Large enough that no restore waits for a checkpoint, which would need the clock.
  const journal = { journalFileBytes: MIB, checkpointBytes: 8 * MIB, journalBytesMax: 16 * MIB };
  const { node, clock } = await startNode({
    seed: 1,
    settings: { retentionIntervalMs: 1_000, ...journal },
  });
  t.after(() => node.close());
  await node.topics.create("t", settings);
  const topic = node.topics.topic("t");
  const store = new MemoryStore();
  /** @param keys a character for each record @returns their append time */
  const append = async (keys: string) => {
    const records = [...keys].map((key) => toBody({ key, value: "value" }));
    const { appendTimeUs } = await topic.produce({ records });
    await clock.advance(1);
    return appendTimeUs;
  };
  /** @param aheadMs by how much the time of the head is wrong */
  const backUp = async (aheadMs = 0) => {
    const source = sourceOf(node, "t");
    const timeUs = clock.wallUs() + aheadMs * 1_000;
    store.nowMs = clock.wallUs() / 1_000;
    const capture = async () => ({ ...(await source.capture()), timeUs });
    await backUpTopic(store, { ...source, capture }, DAY_MS);
    await clock.advance(1);
    return timeUs;
  };
  let copyCount = 0;
  const restore = async (options: RestoreOptions = {}, target: RestoreTarget = targetOf(node)) => {
    const [archived = assert.fail()] = await topicsIn(store);
    copyCount += 1;
    return await restoreTopic(store, archived, target, { name: `copy-${copyCount}`, ...options });
  };
  const compact = async () => {
    for (let second = 0; second < 6; second += 1) await clock.advance(1_000);
  };
  const offsetsOf = async (name: string) =>
    (await contentOf(node, name)).map((line) => Number.parseInt(line, 10));
  const assertEqual = async (name: string) =>
    assert.deepEqual(await contentOf(node, name), await contentOf(node, "t"));
  const keysOf = (directory: string) =>
    [...store.objects.keys()].filter((key) => key.includes(`/${directory}/`)).toSorted();
  const damage = (key = "") => {
    const bytes = store.objects.get(key) ?? assert.fail(key);
    store.objects.set(key, bytes.with(-2, (bytes.at(-2) ?? 0) ^ 1));
    return key;
  };
  const tools = { append, backUp, restore, compact, offsetsOf, assertEqual, keysOf, damage };
  return { node, clock, topic, store, ...tools };
}

/** A target that stores something else than it is sent. */
function changing(
  target: RestoreTarget,
  change: (block: RecordBlock) => RecordBlock,
): RestoreTarget {
  const restore = (source: string, bytes: Uint8Array) => {
    const block = decodeBlock(bytes.slice());
    return target.restore(source, block.count === 0 ? bytes : encodeBlock(change(block)));
  };
  return { ...target, restore };
}

const FAULTS: Record<string, (block: RecordBlock) => RecordBlock> = {
  "loses a record": (block) => ({ ...block, count: block.count - 1 }),
  "changes a byte": (block) => ({ ...block, bytes: block.bytes.with(-1, 33) }),
  "changes a time": (block) => ({
    ...block,
    appendTimesUs: block.appendTimesUs.map((us) => us + 1),
  }),
};

for (const [fault, change] of Object.entries(FAULTS)) {
  test(`a restore fails if its target ${fault}, also when it is resumed, or compared by reading`, async (t) => {
    const { node, append, backUp, restore } = await start(t);
    await append("abc");
    await backUp();
    const mismatch = { reason: "RESTORE_MISMATCH", message: /offsets? (0 to 2|\d)/ };
    await assert.rejects(restore({ name: "new" }, changing(targetOf(node), change)), mismatch);
    await assert.rejects(restore({ name: "new" }), mismatch);
    assert.throws(() => node.topics.topic("new"), { reason: "TOPIC_RESTORING" });
    const { check: _, ...unchecked } = changing(targetOf(node), change);
    await assert.rejects(restore({ name: "read" }, unchecked), mismatch);
    await assert.rejects(restore({ name: "read" }), mismatch);
  });
}

test("every way to check gives the same count and checksum, and none is claimed without a check", async (t) => {
  const { node, append, backUp, restore } = await start(t);
  for (const keys of ["abc", "de", "f"]) {
    await append(keys);
    await backUp();
  }
  const { check } = await restore({ name: "first" });
  assert.equal(check?.count, 6);
  await assert.rejects(restore({ name: "resumed" }, endingAt(3, targetOf(node))));
  const resumed = await restore({ name: "resumed" });
  assert.deepEqual([resumed.restoredRecords, resumed.check], [3, check]);
  const again = await restore({ name: "first" });
  assert.deepEqual([again.wasRestored, again.check], [true, check]);
  const { check: _, ...unchecked } = targetOf(node);
  assert.deepEqual((await restore({}, unchecked)).check, check);
  assert.equal((await restore({}, { ...unchecked, open: async () => undefined })).check, undefined);
});

test("a topic that was restored earlier may have been trimmed, but must not lack newer records", async (t) => {
  const { node, append, backUp, restore } = await start(t);
  await append("abc");
  await backUp();
  await restore({ name: "copy" });
  await node.topics.topic("copy").trim(2);
  const { check } = await restore({ name: "copy" });
  assert.deepEqual([check?.count, check?.removedCount], [1, 2]);
  await append("de");
  await backUp();
  await assert.rejects(restore({ name: "copy" }), /lacks the records at offsets 3 to 4/);
});

test("the server compares only a bounded range of an unfinished restore with that source", async (t) => {
  const { node, store, append, backUp, restore } = await start(t);
  await append("abc");
  await backUp();
  const target = targetOf(node);
  await target.begin("new", (await topicsIn(store))[0]?.state ?? assert.fail());
  await target.restore("s", emptyBlock(5, 7));
  const range = { firstOffset: 5, endOffset: 7, checksum: 0, ignored: EMPTY_BYTES };
  assert.equal((await target.check("s", range))?.isEqual, true);
  await assert.rejects(target.check("other", range), { reason: "TOPIC_NOT_EMPTY" });
  for (const [firstOffset, endOffset, reason] of [
    [4, 7, "OFFSET_OUT_OF_RANGE"],
    [5, 8, "OFFSET_OUT_OF_RANGE"],
    [7, 5, "FIELD_INVALID"],
    [5, 2 ** 60, "FIELD_INVALID"],
  ] as const) {
    await assert.rejects(target.check("s", { ...range, firstOffset, endOffset }), { reason });
  }
  let source = "";
  const done = targetOf(node);
  const check: RestoreTarget["check"] = (...parts) => {
    [source] = parts;
    return done.check(...parts);
  };
  const checksum = (await restore({}, { ...done, check })).check?.checksum ?? assert.fail();
  const verdict = await done.check(source, { ...range, firstOffset: 0, endOffset: 3, checksum });
  assert.deepEqual([verdict?.isDone, verdict?.isEqual, verdict?.recordCount], [true, false, 0]);
});

test("a restore that is resumed after the original was trimmed and compacted equals the original", async (t) => {
  const world = await start(t, COMPACTED);
  const { node, clock, topic, append, backUp, restore, compact, assertEqual } = world;
  await append("xyaaab");
  await backUp();
  await assert.rejects(restore({ name: "copy" }, endingAt(3, targetOf(node))));
  await append("ccccc");
  await compact();
  await topic.trim(1);
  clock.jumpWall(DAY_MS * 1_000);
  // The first one uploads the topic again, and keeps the replaced records for its own time.
  await backUp();
  await backUp();
  const { check, startOffset } = await restore({ name: "copy" });
  assert.deepEqual([startOffset, check?.count], [1, 8]);
  await compact();
  await assertEqual("copy");
});

for (const changes of [
  { compaction: 0 },
  { compactionMinLagMs: DAY_MS, compactionMaxLagMs: 2 * DAY_MS },
]) {
  test(`with ${JSON.stringify(changes)}, a restore keeps what the original keeps`, async (t) => {
    const { node, append, backUp, restore, compact, assertEqual } = await start(t, COMPACTED);
    await append("aaabbbbb");
    await compact();
    await node.topics.update("t", changes, []);
    await backUp();
    const { name, check, notes } = await restore();
    assert.deepEqual([check?.count, notes], [6, []]);
    await compact();
    await assertEqual(name);
  });
}

test(`a lost part does not make a topic compact its young records unnoticed`, async (t) => {
  const world = await start(t, { compaction: 1, compactionMinLagMs: HOUR_MS });
  const { node, append, backUp, restore, compact, offsetsOf, damage, keysOf } = world;
  for (const keys of ["aa", "bb", "c"]) {
    await append(keys);
    await backUp();
  }
  damage(keysOf("parts")[1]);
  const { name } = await restore({ mayBeInexact: true });
  await compact();
  assert.deepEqual(await offsetsOf(name), [0, 1, 4]);
  assert.equal(await node.topics.topic(name).resolve({ at: "last", count: 2 }), 1);
});

for (const seed of seedsFromEnv(2)) {
  test(`--until at the time of each record ends after it, whatever the times of heads (seed ${seed})`, async (t) => {
    const { append, backUp, restore } = await start(t);
    const random = makeRandom(seed);
    const times: number[] = [];
    // A head is later than the next records when they are in flight, or when its clock is ahead.
    const errorsMs = [0, 3, HOUR_MS, -3, -HOUR_MS];
    for (let count = 0; count < 16; count += 1) {
      times.push(await append("a"));
      if (count % 2 === 1) await backUp(errorsMs[integerFrom(random, 0, errorsMs.length - 1)]);
    }
    for (const [offset, untilUs] of times.entries()) {
      const { nextOffset, isAtEnd } = await restore({ untilUs });
      assert.deepEqual([nextOffset, isAtEnd], [offset + 1, offset === times.length - 1]);
    }
  });
}

test("--until is refused if a record that may have been in flight at a capture is not in the archive", async (t) => {
  const { topic, append, backUp, restore } = await start(t);
  await append("a");
  await backUp(5);
  const untilUs = await append("b");
  await append("c");
  await topic.trim(2);
  await backUp(10);
  await assert.rejects(restore({ untilUs }), { reason: "ARCHIVE_INEXACT" });
});

test("--until finds a time reset that the newest backup has forgotten, and reports the late records", async (t) => {
  const { clock, topic, append, backUp, restore } = await start(t);
  const firstUs = await append("a");
  await backUp();
  clock.jumpWall(HOUR_MS * 1_000);
  await append("b");
  await backUp();
  clock.jumpWall(-HOUR_MS * 1_000);
  await clock.advance(2_000);
  const untilUs = await append("c");
  await append("d");
  await backUp();
  await topic.trim(3);
  await backUp();
  const { nextOffset, notes } = await restore({ untilUs });
  assert.equal(nextOffset, 3);
  assert.match(notes.join(), /before offset 2 whose append times are after the requested time/);
  assert.equal((await restore({ untilUs: firstUs })).nextOffset, 1);
});

async function threeBackups(t: TestContext) {
  const world = await start(t);
  const times = { records: [] as number[], backups: [] as number[] };
  for (let count = 0; count < 3; count += 1) {
    times.records.push(await world.append("a"), await world.append("b"));
    times.backups.push(await world.backUp());
  }
  return { ...world, ...times };
}

for (const length of [0, 100]) {
  test(`with a newest head of ${length} bytes, only what the older ones prove is restored unasked`, async (t) => {
    const { store, keysOf, restore, records, backups } = await threeBackups(t);
    const key = keysOf("heads").at(-1) ?? "";
    store.objects.set(key, store.objects.get(key)?.slice(0, length) ?? assert.fail());
    const earlierTime = printTime(backups[1] ?? 0);
    for (const untilUs of [undefined, records[3], records[4], backups[2]]) {
      await assert.rejects(restore({ untilUs }), { ...DAMAGED, metadata: { key, earlierTime } });
    }
    assert.equal((await restore({ untilUs: records[2] })).nextOffset, 3);
    assert.equal((await restore({ untilUs: backups[1] })).nextOffset, 4);
    const { nextOffset, flaw } = await restore({ mayBeInexact: true });
    assert.equal(nextOffset, 4);
    assert.match(flaw ?? "", /newest backup is damaged/);
  });
}

test("a damaged older head costs only the state of its own time", async (t) => {
  const { keysOf, damage, restore, records, backups } = await threeBackups(t);
  const key = damage(keysOf("heads").at(-2));
  for (const [offset, untilUs] of records.entries()) {
    assert.equal((await restore({ untilUs })).nextOffset, offset + 1);
  }
  const { stateTimeUs, notes } = await restore({ untilUs: backups[1] });
  assert.equal(stateTimeUs, backups[0]);
  assert.ok(notes.join().includes(key));
  assert.deepEqual((await restore({ untilUs: records[0] })).notes, []);
});

test("a damaged part fails only the restores that need it, and --inexact names its offsets", async (t) => {
  const { store, keysOf, damage, restore, offsetsOf, records } = await threeBackups(t);
  const key = damage(keysOf("parts")[1]);
  for (const name of ["modified", "missing"]) {
    await assert.rejects(restore({ name }), { ...DAMAGED, metadata: { key } });
    await assert.rejects(restore({ untilUs: records[2] }), DAMAGED);
    assert.equal((await restore({ untilUs: records[0] })).nextOffset, 1);
    const { lost, check } = await restore({ name, mayBeInexact: true });
    assert.deepEqual(
      lost.map(({ first, end }) => [first, end]),
      [[2, 4]],
    );
    assert.deepEqual([check?.count, await offsetsOf(name)], [4, [0, 1, 4, 5]]);
    await assert.rejects(restore({ name }), DAMAGED);
    store.objects.delete(key);
  }
});

test("a damaged list of parts loses only the offsets that it lists", async (t) => {
  const { node, store, append, backUp, restore, keysOf, damage, offsetsOf } = await start(t);
  await append("a".repeat(600));
  await backUp();
  const [{ clusterId, topicId } = assert.fail()] = await topicsIn(store);
  const archive = await PartitionArchive.openToWrite(store, clusterId, topicId);
  const parts = [];
  for (let first = 0; first < 600; first += 1) {
    const { block } = await sourceOf(node, "t").read(first, first + 1);
    parts.push(await archive.putPart([block], { first, end: first + 1 }));
  }
  await archive.commit({ ...(archive.head ?? assert.fail()), parts });
  const [first = 0, end = 0, , hash = ""] = archive.heads.newest?.lists?.[0]?.at(-1) ?? [];
  const key = damage(keysOf("parts").find((one) => one.endsWith(hash)));
  await assert.rejects(restore(), { ...DAMAGED, metadata: { key } });
  const { name, lost } = await restore({ mayBeInexact: true });
  assert.deepEqual(
    lost.map((range) => [range.first, range.end]),
    [[first, end]],
  );
  assert.equal((await offsetsOf(name)).length, 600 - (end - first));
});
