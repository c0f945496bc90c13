// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ArchivedPart, decodePart } from "../../../src/archive/format/heads.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { backUpTopic, findFault, Upload } from "../../../src/archive/upload.ts";
import { readBackTopic } from "../../../src/archive/verifying/read-back.ts";
import { salvage } from "../../../src/archive/writing/salvage.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { ERASE_OFF } from "../../../src/base/setting-definitions.ts";
import { DAY_MS, MIB } from "../../../src/base/units.ts";
import { archivedEndOf } from "../../../src/cluster/backup/led-archive.ts";
import { encodeBlock } from "../../../src/storage/record-block.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";
import { start, WEEK_MS } from "../backed-up-topic.ts";
import { contentOf, targetOf } from "../local-topics.ts";

// Goal: damage is found, what the topic still has is uploaded again, and nothing intact is discarded.
// Method: a topic on a simulated clock whose blocks have two offsets, and an archive in memory.

const COMPACTED = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
const REFUSED = { reason: /^ARCHIVE_(DAMAGED|INEXACT)$/ };

test("a backup finds a modified part, and reads only the damaged block from the topic", async (t) => {
  const { store, reads, append, backUp, restored, verify, keys, flip } = await start(t);
  await append(10);
  await backUp();
  await append(2);
  await backUp();
  const [key = ""] = keys("parts");
  const intact = store.objects.get(key);
  flip(key);
  assert.equal((await verify(false)).condition, "ok");
  const { damage: found, isLatestExact, spans } = await verify();
  assert.deepEqual([found.map((one) => one.key), isLatestExact, spans], [[key], false, []]);
  const { fault, damage, content } = await backUp();
  assert.ok(fault?.includes(key), fault);
  assert.deepEqual(damage, []);
  // The others compare the last record.
  assert.deepEqual(
    reads.filter((offset) => offset !== 11),
    [4],
  );
  assert.deepEqual(store.objects.get(`${key}-1`), intact);
  assert.deepEqual(await restored(), content);
  assert.equal((await verify()).spans[0]?.backups, 3);
});

test("a verification offers only backups that can be restored, also if a merged part has a changed byte", async (t) => {
  const { append, backUp, restored, verify, keys, flip } = await start(t);
  for (let count = 0; count < 9; count += 1) {
    await append(2);
    await backUp();
  }
  flip(keys("parts").find((key) => /\/0{16}-0{14}16-/.test(key)));
  for (const { fromUs, toUs } of (await verify()).spans) {
    await restored(fromUs);
    await restored(toUs);
  }
});

test("a changed byte costs the block that has it and no other, wherever it is", async (t) => {
  const { store, open, append, backUp, keys, flip } = await start(t);
  await append(8);
  await backUp();
  const archive = await open();
  const part = archive.head?.parts[0] ?? assert.fail();
  const [key = ""] = keys("parts");
  const intact = store.objects.get(key) ?? assert.fail();
  const blocks = decodePart(intact).map((bytes) => bytes.join());
  for (let at = 0; at < intact.length; at += 1) {
    flip(key, (at + 0.5) / intact.length);
    const found = (await salvage(archive, part)).map(({ bytes }) => bytes.join());
    assert.ok(found.length >= 3 && found.every((one) => blocks.includes(one)), `byte ${at}`);
    store.objects.set(key, intact);
  }
  const other = await archive.putPart(decodePart(intact).slice(0, 2), { first: 0, end: 4 });
  store.objects.set(key, store.objects.get(archive.keyOf(other)) ?? assert.fail());
  assert.deepEqual(await salvage(archive, part), [], "another part under this name");
});

test("a damaged part that is to be merged does not stop uploads, also if it cannot be repaired", async (t) => {
  for (const isTrimmed of [false, true]) {
    const { node, topic, source, open, append, restored, verify, keys, flip } = await start(t);
    const archive = await open();
    for (let round = 0; round < 20; round += 1) {
      await append(1);
      assert.ok(await new Upload(archive, await source.capture(), source, WEEK_MS).run());
      if (round === 2) flip(keys("parts")[1]);
      if (round === 2 && isTrimmed) await topic.trim(2);
    }
    assert.ok((archive.head?.parts.length ?? 0) < 10);
    assert.deepEqual(await restored(), await contentOf(node, "t"));
    assert.equal((await verify()).damage.length, Number(isTrimmed));
  }
});

test("a part that cannot be read stops neither backups nor merges", async (t) => {
  const { store, append, backUp, keys } = await start(t);
  for (let round = 0; round < 2; round += 1) {
    await append(1);
    await backUp();
  }
  const get = store.get.bind(store);
  store.get = async (key, range) => {
    if (key === keys("parts")[0]) throw new ProglogError("ARCHIVE_UNAVAILABLE", "I/O error");
    return await get(key, range);
  };
  for (let count = 3; count <= 10; count += 1) {
    await append(1);
    const { nextOffset, readBackFailure } = await backUp();
    assert.deepEqual([nextOffset, readBackFailure], [count, undefined]);
  }
  assert.ok(keys("parts").some((key) => /\/0{16}-0{15}8-/.test(key)));
});

test("what only the archive has survives a repair, and what is lost is reported until it expires", async (t) => {
  const { topic, store, append, backUp, restored, verify, keys, leap } = await start(t);
  await append(4);
  const first = await backUp();
  await append(4);
  const second = await backUp();
  await append(2);
  await topic.trim(6);
  const third = await backUp();
  const key = keys("parts")[1] ?? "";
  const lost = store.objects.get(key) ?? assert.fail();
  store.objects.delete(key);
  const { damage, content } = await backUp();
  const offsets = damage.map(({ part, isCurrent }) => [part?.first, part?.end, isCurrent]);
  assert.deepEqual(offsets, [[4, 8, false]]);
  assert.deepEqual(await restored(), content);
  for (const days of [2, 2]) {
    leap(days * DAY_MS);
    assert.equal((await backUp()).damage.length, 1);
  }
  assert.deepEqual(await restored(first.timeUs), first.content);
  assert.deepEqual(await restored(third.timeUs), third.content);
  await assert.rejects(restored(second.timeUs), REFUSED);
  const spans = (await verify(false)).spans.map(({ fromUs }) => fromUs);
  assert.deepEqual(spans, [first.timeUs, third.timeUs]);

  store.objects.set(key, lost);
  assert.deepEqual(await restored(second.timeUs), second.content);
  assert.equal((await verify()).condition, "ok");
  store.objects.delete(key);
  leap(4 * DAY_MS);
  await backUp();
  assert.deepEqual((await backUp()).damage, []);
});

test("the intact blocks of a damaged part are kept when the topic no longer has them", async (t) => {
  const { topic, append, backUp, restored, keys, flip } = await start(t);
  await append(10);
  await backUp();
  await topic.trim(4);
  const between = await backUp();
  await topic.trim(10);
  await backUp();
  flip(keys("parts")[0], 0.1);
  await backUp();
  assert.deepEqual(await restored(between.timeUs), between.content);
});

test("the records of a damaged or missing newest head stay restorable after a trim", async (t) => {
  for (const isMissing of [false, true]) {
    const { node, topic, store, append, backUp, restored, keys, flip, leap } = await start(t);
    await append(2);
    await backUp();
    await append(4);
    const { timeUs } = await backUp();
    const content = await contentOf(node, "t");
    if (isMissing) store.objects.delete(keys("heads").at(-1) ?? "");
    else flip(keys("heads").at(-1));
    await append(1);
    await topic.trim(6);
    for (const days of [0, 2, 2]) {
      leap(days * DAY_MS);
      assert.equal((await backUp()).damage.length, Number(!isMissing));
    }
    assert.deepEqual(await restored(timeUs), content);
    leap(4 * DAY_MS);
    await backUp();
    assert.deepEqual((await backUp()).damage, []);
  }
});

test("trimmed records stay restorable when no head is intact", async (t) => {
  for (const isMissing of [false, true]) {
    const { topic, store, append, backUp, restored, keys, flip, leap } = await start(t);
    await append(2);
    await backUp();
    await append(4);
    const { timeUs, content } = await backUp();
    for (const key of keys("heads")) {
      if (isMissing) store.objects.delete(key);
      else flip(key);
    }
    await append(2);
    await topic.trim(5);
    assert.match((await backUp()).fault ?? "", /heads/);
    for (const days of [2, 2]) {
      leap(days * DAY_MS);
      const { content: latest } = await backUp();
      assert.deepEqual(await restored(), latest);
    }
    assert.deepEqual(await restored(timeUs), content);
  }
});

test("parts of lost heads that cannot be listed again are kept and reported for the retention", async (t) => {
  for (const lostHeads of [1, 3]) {
    const { clock, topic, store, backUp, restored, keys, flip, leap } = await start(t, COMPACTED);
    const write = async (...keysOfRecords: string[]) => {
      for (const key of keysOfRecords)
        await topic.produce({ records: [toBody({ key, value: "" })] });
      for (let round = 0; round < 5; round += 1) await clock.advance(1_000);
    };
    await write("a");
    await backUp();
    await write("b", "b", "c", "d");
    await backUp();
    const key = keys("parts")[1] ?? assert.fail();
    for (const head of keys("heads").slice(-lostHeads)) flip(head);
    await topic.trim(5);
    const conditionAfter = async (days: number) => {
      leap(days * DAY_MS);
      const { damage, content } = await backUp();
      assert.deepEqual(await restored(), content);
      return [store.objects.has(key), damage.some(({ kind }) => kind === "orphans")];
    };
    for (const days of [0, 2, 2, 2]) assert.deepEqual(await conditionAfter(days), [true, true]);
    for (const days of [2, 0, 2]) await conditionAfter(days);
    assert.deepEqual(await conditionAfter(2), [false, false]);
  }
});

test("parts from before and after a lost end are not mixed when their heads are lost", async (t) => {
  const { store, clusterId, topicId, append, backUp, restored, verify, keys } = await start(t);
  await append(4);
  await backUp();
  const other = await start(t);
  await other.clock.advance(60_000);
  const capture = async () => ({ ...(await other.source.capture()), clusterId, topicId });
  const backUpOther = () => backUpTopic(store, { capture, read: other.source.read }, WEEK_MS);
  for (let round = 0; round < 3; round += 1) {
    await other.append(2);
    await backUpOther();
  }
  const timeUs = other.clock.wallUs();
  await other.clock.advance(10);
  await other.topic.trim(6);
  for (const key of keys("heads")) store.objects.delete(key);
  await backUpOther();
  await assert.rejects(restored(timeUs), REFUSED);
  assert.match((await verify(false)).damage[0]?.why ?? "", /between offsets 0 and 5/);
});

test("a repair of a compacted topic revives no deleted key, and claims no time that it has lost", async (t) => {
  for (const deletionRetentionMs of [1_000, DAY_MS]) {
    const world = await start(t, {
      ...COMPACTED,
      deletionRetentionMs,
      eraseDeletedKeys: ERASE_OFF,
    });
    const { topic, store, write, compact, open, backUp, restored, keys } = world;
    await write("gone", "secret");
    const first = await backUp();
    await write("gone");
    await write("a", "1");
    const second = await backUp();
    for (const value of ["2", "3", "4"]) await write("a", value);
    await backUp();
    await compact();
    const isRemoved = deletionRetentionMs === 1_000;
    assert.equal(topic.tombstoneBounds.removedTombstonesEnd > 1, isRemoved);
    store.objects.delete(keys("parts")[1] ?? "");
    const { damage } = await backUp();
    assert.equal(damage.length, 1);
    const offsets = (await restored()).map((line) => Number.parseInt(line, 10));
    // The value is absent, or its tombstone follows it.
    assert.deepEqual(
      offsets.filter((offset) => offset < 2),
      isRemoved ? [] : [0, 1],
    );
    assert.equal((await open()).head?.marksBefore, topic.tombstoneBounds.removedTombstonesEnd);
    assert.deepEqual(await restored(first.timeUs), first.content);
    await assert.rejects(restored(second.timeUs), REFUSED);
  }
});

test("a missing last part is not filled with the records that replaced a lost end", async (t) => {
  const { store, clusterId, topicId, open, append, backUp, restored, keys } = await start(t);
  await append(2);
  const { timeUs } = await backUp();
  store.objects.delete(keys("parts")[0] ?? "");
  const other = await start(t);
  await other.clock.advance(60_000);
  await other.append(3);
  const capture = async () => ({ ...(await other.source.capture()), clusterId, topicId });
  await backUpTopic(store, { capture, read: other.source.read }, WEEK_MS);
  assert.equal((await open()).head?.life, 1);
  assert.deepEqual(await restored(), await contentOf(other.node, "t"));
  await assert.rejects(restored(timeUs), REFUSED);
});

test("a lost end is noticed when compaction has removed the record at the last archived offset", async (t) => {
  for (const isListed of [true, false]) {
    const [lost, live] = [await start(t, COMPACTED), await start(t, COMPACTED)];
    const { store, clusterId, topicId } = lost;
    for (const { write } of [lost, live]) await write("common", "1");
    await lost.backUp();
    await lost.write("lost", "1");
    await lost.write("busy", "0");
    await lost.backUp();
    if (!isListed) store.objects.delete(lost.keys("heads").at(-1) ?? "");
    await live.compact();
    await live.write("live", "1");
    for (const value of ["1", "2", "3", "4"]) await live.write("busy", value);
    await live.compact();
    const capture = async () => ({ ...(await live.source.capture()), clusterId, topicId });
    const { fault } = await backUpTopic(store, { capture, read: live.source.read }, WEEK_MS);
    assert.match(fault ?? "", /has lost, such as the one at offset 1$/);
    assert.deepEqual(await lost.restored(), await contentOf(live.node, "t"));
  }
});

test("a lost end is noticed when the archive has none of the lost records", async (t) => {
  const [lost, live] = [await start(t), await start(t)];
  const { store, clusterId, topicId } = lost;
  await lost.append(5);
  await lost.topic.trim(5);
  await lost.backUp();
  await live.append(3);
  const capture = async () => ({ ...(await live.source.capture()), clusterId, topicId });
  await backUpTopic(store, { capture, read: live.source.read }, WEEK_MS);
  assert.deepEqual(await lost.restored(), await contentOf(live.node, "t"));
});

test("an unlisted part from before the removal of a tombstone does not revive its key", async (t) => {
  const world = await start(t, { ...COMPACTED, deletionRetentionMs: 1_000 });
  const { node, topic, write, compact, open, backUp, restored } = world;
  await write("kept", "1");
  await backUp();
  await write("gone", "secret");
  await backUp();
  await write("gone");
  for (const value of ["1", "2", "3"]) await write("busy", value);
  await compact();
  // All heads were lost, and the new upload was interrupted after its first part.
  const archive = await open();
  const head = archive.head ?? assert.fail();
  const { removedTombstonesEnd: marksBefore } = topic.tombstoneBounds;
  await archive.commit({ ...head, parts: head.parts.slice(0, 1), state: undefined, marksBefore });
  await backUp();
  assert.deepEqual(await restored(), await contentOf(node, "t"));
});

test("the backup of a restored topic claims no time whose records its original had compacted", async (t) => {
  const { clock, store, clusterId, topicId, write, compact, backUp } = await start(t, COMPACTED);
  const times: number[] = [];
  for (const key of "abcade") {
    await write(key, "value");
    times.push(clock.wallUs());
    await clock.advance(10);
  }
  await compact();
  await write("f", "value");
  await backUp();
  const copy = await start(t);
  copy.leap(DAY_MS);
  const original = { clusterId, topicId, name: "t" };
  await restoreTopic(store, original, targetOf(copy.node), { untilUs: times.at(-1) });
  const { content } = await copy.backUp();
  assert.deepEqual(await copy.restored(), content);
  await assert.rejects(copy.restored(times[1]), { reason: "ARCHIVE_INEXACT" });
});

test("an archive is not replaced by a topic that is small because it has lost records", async (t) => {
  const { source, open, append, backUp } = await start(t);
  await append(2);
  await backUp();
  const archive = await open();
  const head = archive.head ?? assert.fail();
  const parts = head.parts.map((part) => ({ ...part, bytes: 500 * MIB }));
  await archive.commit({ ...head, parts });
  await append(1);
  await new Upload(archive, await source.capture(), source, WEEK_MS).run();
  assert.deepEqual([archive.head?.parts[0], archive.head?.earlier], [parts[0], []]);
});

test("a pass continues where the last step ended, and only a complete one counts", async (t) => {
  const { store, source, clusterId, topicId, open, append, backUp, keys, flip } = await start(t);
  for (let round = 0; round < 3; round += 1) {
    await append(2);
    await backUp();
  }
  for (const key of store.objects.keys()) if (key.includes("/verified")) store.objects.delete(key);
  flip(keys("parts")[1]);
  const steps: unknown[] = [];
  for (const nowUs of [1, 2, 3, 4]) {
    let repairs = 0;
    const step = await readBackTopic(store, clusterId, topicId, {
      nowUs,
      retentionMs: WEEK_MS,
      mode: "continue",
      bytesMax: () => 1,
      async repair(damage) {
        repairs += 1;
        await findFault(await open(), source, damage);
      },
    });
    steps.push([step?.verifiedUs, repairs, step?.damage.length]);
  }
  const expected = [undefined, undefined, 1, 1].map((timeUs, at) => [timeUs, Number(at === 1), 0]);
  assert.deepEqual(steps, expected);
});

test("a verification notices a newest head that is gone, or that belongs to another topic", async (t) => {
  const { store, clusterId, topicId, open, append, backUp, verify, keys } = await start(t);
  for (let round = 0; round < 2; round += 1) {
    await append(2);
    await backUp();
  }
  const damage = async () => (await verify(false)).damage.map(({ key, why }) => [key, why]);
  const archive = await open();
  await archive.commit({ ...(archive.head ?? assert.fail()), topicId: topicId + 1 });
  const foreign = keys("heads").at(-1) ?? "";
  assert.deepEqual(await damage(), [[foreign, "it belongs in another directory"]]);
  store.objects.delete(foreign);
  await readBackTopic(store, clusterId, topicId, {
    nowUs: 0,
    retentionMs: WEEK_MS,
    mode: "recheck",
    bytesMax: () => 0,
    repair: () => assert.fail("nothing is damaged"),
  });
  const newest = keys("heads").at(-1) ?? "";
  store.objects.delete(newest);
  assert.deepEqual(await damage(), [[newest, "it is missing"]]);
});

test("a clean-up deletes no part while the newest head is damaged", async (t) => {
  const { store, open, append, backUp, keys } = await start(t);
  await append(2);
  await backUp();
  await append(2);
  await backUp();
  store.nowMs += 3 * DAY_MS;
  await store.put(keys("heads").at(-1) ?? "", new Uint8Array(0));
  await (await open()).tidy(store.nowMs, WEEK_MS);
  assert.equal(keys("parts").length, 2);
});

test("no record counts as archived while damaged parts wait for their repair", async (t) => {
  const { store, source, open, append, backUp, keys } = await start(t);
  for (let round = 0; round < 2; round += 1) {
    await append(2);
    await backUp();
  }
  for (const key of keys("parts")) store.objects.delete(key);
  for (const expected of [0, 4]) {
    const archive = await open();
    await findFault(archive, source, [], { bytesMax: 1 });
    assert.equal(archivedEndOf(archive), expected);
  }
});

test("a verification writes nothing, and does not take a writer's clean-up for damage", async (t) => {
  const { store, append, backUp, verify, keys, leap } = await start(t);
  for (let round = 0; round < 7; round += 1) {
    await append(1);
    await backUp();
  }
  const [oldest = ""] = keys("parts");
  const get = store.get.bind(store);
  store.onWrite = () => assert.fail("written");
  store.get = async (key, range) => {
    if (key !== oldest) return await get(key, range);
    store.get = get;
    store.onWrite = () => {};
    await append(1);
    for (const days of [0, 2, 2]) {
      leap(days * DAY_MS);
      await backUp();
    }
    store.onWrite = () => assert.fail("written");
    return await get(key, range);
  };
  assert.deepEqual((await verify()).damage, []);
  assert.ok(!store.objects.has(oldest));
});

test("a part with the right hash is damaged if its blocks do not fit its offsets", async (t) => {
  const { open, append, backUp, verify } = await start(t);
  await append(4);
  await backUp();
  const archive = await open();
  const head = archive.head ?? assert.fail();
  const blocks = await archive.readPart(head.parts[0] ?? assert.fail());
  const cases: [readonly Uint8Array[], RegExp][] = [
    [blocks.slice(1), /begins at offset 2, expected 0/],
    [blocks.slice(0, 1), /end at offset 2/],
    [[new Uint8Array(9)], /cannot be decoded/],
  ];
  for (const [wrong, why] of cases) {
    const part: ArchivedPart = await archive.putPart(wrong, { first: 0, end: 4 });
    await archive.commit({ ...head, parts: [part] });
    assert.match((await verify()).damage[0]?.why ?? "", why);
  }
});

test("a block may cross the end of a read anywhere, also inside its length", async (t) => {
  const { open, append, backUp, verify } = await start(t);
  await append(2);
  await backUp();
  const archive = await open();
  const head = archive.head ?? assert.fail();
  const blockOf = (offset: number, size: number) => {
    const spans = { starts: Uint32Array.of(0), ends: Uint32Array.of(size), count: 1 };
    const numbers = { offsets: Float64Array.of(offset), appendTimesUs: Float64Array.of(0) };
    const range = { firstOffset: offset, endOffset: offset + 1 };
    return encodeBlock({ bytes: new Uint8Array(size), ...spans, ...numbers, ...range });
  };
  for (let shorter = 22; shorter <= 27; shorter += 1) {
    const blocks = [blockOf(0, 4 * MIB - shorter), blockOf(1, 20_000)];
    await archive.commit({ ...head, parts: [await archive.putPart(blocks, { first: 0, end: 2 })] });
    assert.deepEqual((await verify()).damage, [], `${shorter}`);
  }
});
