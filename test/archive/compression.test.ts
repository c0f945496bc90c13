// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { constants, zstdCompressSync } from "node:zlib";
import { decodePart } from "../../src/archive/format/heads.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { beginRenewal, Upload } from "../../src/archive/upload.ts";
import { concat } from "../../src/base/bytes.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { compressZstd } from "../../src/platform/codecs/zstd.ts";
import { Replica } from "../../src/raft/replica.ts";
import { isCompressedBlock } from "../../src/storage/record-block.ts";
import { compressedBy } from "../support/compressed-blocks.ts";
import { start, WEEK_MS } from "./backed-up-topic.ts";
import { contentOf, targetOf } from "./local-topics.ts";

// Goal: archives with compressed and mixed blocks behave like others, whichever server has compressed them.

const TEXT = "a value that repeats ".repeat(20);
const ON = { compression: 1 };

type World = Awaited<ReturnType<typeof start>>;

/** For each listed part, "z" for a compressed block and "-" for another one. */
async function layoutOf({ open, store }: World): Promise<string[]> {
  const archive = await open();
  return (archive.head?.parts ?? []).map((part) =>
    marksOf(decodePart(store.objects.get(archive.keyOf(part)) ?? assert.fail())),
  );
}

function marksOf(blocks: readonly Uint8Array[]): string {
  return blocks.map((block) => (isCompressedBlock(block) ? "z" : "-")).join("");
}

function isMarked({ keys, store }: World): boolean {
  const head = new TextDecoder().decode(store.objects.get(keys("heads").at(-1) ?? ""));
  return JSON.parse(head.split("\n")[1] ?? "").compressed === true;
}

test("mixed blocks are merged, verified, restored to any time, and expire in the middle of a block", async (t) => {
  const world = await start(t);
  const { node, clock, topic, append, backUp, restored, verify, leap } = world;
  const moments: { timeUs: number; content: string[] }[] = [];
  for (let round = 0; round < 8; round += 1) {
    await node.topics.update("t", { compression: round % 2 }, []);
    await append(1, TEXT);
    moments.push({ timeUs: clock.wallUs(), content: await contentOf(node, "t") });
    await clock.advance(10);
    await append(1, TEXT);
    await backUp();
    assert.equal(isMarked(world), round > 0);
  }
  assert.deepEqual(await layoutOf(world), ["-z-z-z-z"]);
  for (const { timeUs, content } of moments.slice(2, 4))
    assert.deepEqual(await restored(timeUs), content);

  await topic.trim(3);
  for (const days of [0, 8, 0]) {
    leap(days * DAY_MS);
    await backUp();
  }
  assert.deepEqual(await layoutOf(world), ["z-z-z-z"]);
  assert.equal((await world.open()).head?.parts[0]?.first, 3);
  assert.equal((await verify()).condition, "ok");

  const target = targetOf(node);
  const sent: Uint8Array[] = [];
  const restore: typeof target.restore = (source, block) => {
    sent.push(block);
    return target.restore(source, block);
  };
  const { check } = await restoreTopic(
    world.store,
    { ...world, name: "t" },
    { ...target, restore },
    { name: "copy" },
  );
  assert.deepEqual([marksOf(sent.slice(1)), check?.count], ["z-z-z-z", 13]);
  assert.deepEqual(await contentOf(node, "copy"), await contentOf(node, "t"));
  assert.equal(node.topics.topic("copy").info.settings.compression, 1);
});

test("a server that compresses differently continues and repairs the archive", async (t) => {
  const { source, reads, append, backUp, restored, verify, keys, flip } = await start(t, ON);
  await append(10, TEXT);
  const first = await backUp();
  const { read } = source;
  const params = { [constants.ZSTD_c_checksumFlag]: 1 };
  source.read = async (...range) => {
    const found = await read(...range);
    return {
      ...found,
      block: compressedBy(found.block, (bytes) => zstdCompressSync(bytes, { params })),
    };
  };
  await append(2, TEXT);
  assert.equal((await backUp()).fault, undefined);

  flip(keys("parts")[0]);
  assert.equal((await verify()).damage.length, 1);
  const { damage, content } = await backUp();
  // The reads of offset 11 compare the last record.
  assert.deepEqual([damage, reads.filter((offset) => offset !== 11)], [[], [4]]);
  assert.equal(keys("parts").length, 3, "the repaired part has another name");
  assert.equal((await verify()).condition, "ok");
  assert.deepEqual(await restored(), content);
  assert.deepEqual(await restored(first.timeUs), first.content);
});

test("a missing part is rebuilt under its name after the setting has changed", async (t) => {
  for (const compression of [0, 1]) {
    const { node, store, append, backUp, keys } = await start(t, { compression });
    await append(4, TEXT);
    await backUp();
    const [key = ""] = keys("parts");
    store.objects.delete(key);
    await node.topics.update("t", { compression: 1 - compression }, []);
    assert.deepEqual([(await backUp()).damage, keys("parts")], [[], [key]]);
  }
});

test("a head that lists compressed blocks says so, also if another writer has uploaded them", async (t) => {
  const renewed = await start(t);
  await renewed.append(2, TEXT);
  await renewed.backUp();
  await renewed.node.topics.update("t", ON, []);
  await renewed.append(2, TEXT);
  const { source, open } = renewed;
  const records = await new Upload(await open(), await source.capture(), source, WEEK_MS).readAll();
  await beginRenewal(await open(), records ?? assert.fail());
  assert.ok(isMarked(renewed));

  const lost = await start(t, ON);
  await lost.append(4, TEXT);
  const { timeUs, content } = await lost.backUp();
  for (const key of lost.keys("heads")) lost.store.objects.delete(key);
  await lost.topic.trim(4);
  await lost.backUp();
  assert.ok(isMarked(lost));
  assert.deepEqual(await lost.restored(timeUs), content);
});

test("a block that an earlier release has ended with an empty frame is verified and restored", async (t) => {
  const { append, backUp, restored, source, store, verify } = await start(t, ON);
  const emptyFrame = zstdCompressSync(new Uint8Array(0));
  const hasEmptyFrame = (bytes: Uint8Array) => Buffer.from(bytes).includes(emptyFrame);
  const read = source.read.bind(source);
  t.mock.method(source, "read", async (...args: Parameters<typeof read>) => {
    const result = await read(...args);
    const block = compressedBy(result.block, (bytes) => concat([compressZstd(bytes), emptyFrame]));
    return { ...result, block };
  });
  await append(2, TEXT);
  const { content, timeUs } = await backUp();
  assert.ok([...store.objects.values()].some(hasEmptyFrame));
  assert.equal((await verify()).condition, "ok");
  const propose = t.mock.method(Replica.prototype, "propose");
  assert.deepEqual(await restored(timeUs), content);
  const blocks = propose.mock.calls.flatMap(
    (call) => (call.arguments[0] as { block?: Uint8Array }).block ?? [],
  );
  assert.deepEqual(
    [...new Set(blocks.map(hasEmptyFrame))],
    [false],
    "older replicas would refuse the frame",
  );
});

test("a leader refuses compressed data that is not standard", async (t) => {
  const { node, source, append } = await start(t, ON);
  await append(2, TEXT);
  const { backups } = node.topics;
  const { block } = await source.read(0, 2);
  const restore = (bytes: Uint8Array) => backups.restore("default", 0, "source", bytes, {});
  const twoFrames = compressedBy(block, (content) =>
    concat([compressZstd(content.subarray(0, 9)), compressZstd(content.subarray(9))]),
  );
  await assert.rejects(restore(twoFrames), { reason: "FIELD_INVALID", message: /standard/ });
});
