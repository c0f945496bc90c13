// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../src/base/bytes.ts";
import { elementAt } from "../../src/base/errors.ts";
import { KIB, MIB, toOffset } from "../../src/base/units.ts";
import { writeStored } from "../../src/kafka/records/stored-batches.ts";
import type { Fetched } from "../../src/service/kafka/fetch.ts";
import { decodeCheckpoint, encodeCheckpoint } from "../../src/storage/checkpoint.ts";
import { decodeRecord, isOverwritten, isPlaceholder } from "../../src/storage/frame.ts";
import { REDO_NAME } from "../../src/storage/layout.ts";
import { Log } from "../../src/storage/log.ts";
import { NOT_COMPACTED } from "../../src/storage/log-types.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { rebuildExtent } from "../../src/topics/replica/rebuild.ts";
import { readBatches } from "../kafka/support/batches.ts";
import { collect } from "../support/collect.ts";
import { makeRandom } from "../support/prng.ts";
import {
  appendBodies,
  BATCHES,
  DIR,
  onDisks,
  readFile,
  STORE_0,
  utf8,
  writeFile,
} from "./fixture.ts";
import {
  fillLog,
  LAYOUTS,
  type Layout,
  optionsOf,
  READERS,
  removalOf,
  secretOf,
  without,
} from "./overwritten-log.ts";

const REDO = `${DIR}/${REDO_NAME}`;

const rangeOf = (first: number, end: number, step = 1) =>
  Array.from({ length: Math.ceil((end - first) / step) }, (_, at) => first + at * step);

async function simulated(layout: Layout, entryCount?: number) {
  const [random, clock] = [makeRandom(1), new SimClock()];
  const fs = new SimFileSystem(random);
  const filled = await fillLog(optionsOf(fs, { clock }), layout, random, entryCount);
  const overwrite = (offsets: readonly number[]) =>
    filled.log.overwrite(0, filled.log.nextOffset, removalOf(offsets));
  return { ...filled, clock, fs, overwrite };
}

const deadBytesOf = (log: Log) => log.segments()[0]?.deadBytes ?? 0;

async function storedFrames(log: Log): Promise<Uint8Array[]> {
  const pieces = await collect(log.stored({ firstOffset: 0, endOffset: log.nextOffset }));
  return pieces.flatMap(({ frames }) => frames);
}

for (const layout of LAYOUTS) {
  onDisks(
    `overwriting a ${layout} segment keeps its files and their sizes, and appends continue`,
    async (fs) => {
      const { log, records } = await fillLog(optionsOf(fs), layout, makeRandom(1));
      const [names, { diskBytes }] = [await fs.list(DIR), log];
      const removed = [0, 5, 11, ...rangeOf(24, 36), 47];
      assert.ok(await log.overwrite(0, 48, removalOf(removed)));
      assert.deepEqual([await fs.list(DIR), log.diskBytes], [names, diskBytes]);
      for (const read of Object.values(READERS))
        assert.deepEqual(await read(log), without(records, removed));
      for (const name of names) {
        const bytes = Buffer.from(await readFile(fs, `${DIR}/${name}`));
        for (const offset of removed) assert.ok(!bytes.includes(secretOf(offset)));
      }
      appendBodies(log, [utf8("later")]);
      await log.sync();
      assert.equal((await READERS.scan(log)).size, without(records, removed).size + 1);
      await log.close();
    },
  );

  test(`the padding of a ${layout} segment is neither sent to a peer nor rewritten`, async () => {
    const { log, overwrite, records } = await simulated(layout);
    const sizeOf = async () =>
      (await storedFrames(log)).reduce((sum, data) => sum + data.length, 0);
    const before = await sizeOf();
    const removed = [2, 3, 11, ...rangeOf(24, 36)];
    assert.ok(await overwrite(removed));
    assert.ok((await sizeOf()) < 0.8 * before);
    assert.ok(
      !(await storedFrames(log)).some((data) => isOverwritten(data) || isPlaceholder(data)),
    );
    const { rewriteRoomBytes } = await log.planRemoval(0, 48, removalOf([]));
    log.roll();
    await log.rewrite(toOffset(0), log.nextOffset, { ...removalOf([]), isRemoved: () => false });
    assert.ok(log.diskBytes < rewriteRoomBytes + 500, `${log.diskBytes} ${rewriteRoomBytes}`);
    assert.deepEqual(await READERS.scrub(log), without(records, removed));
    assert.equal(deadBytesOf(log), 0);
  });

  test(`the dead bytes of a ${layout} segment are counted once, saved, and found again by a scrub`, async () => {
    const { extent, fs, log, overwrite } = await simulated(layout);
    assert.ok(await overwrite([2, 3]));
    assert.ok(await overwrite([2, 3, 4, ...rangeOf(24, 36)]));
    const deadBytes = deadBytesOf(log);
    assert.ok(deadBytes > log.diskBytes / 5);
    assert.deepEqual(await log.diskBytesOf([{ first: 0, end: 48 }]), [log.diskBytes]);
    assert.equal(deadBytesOf(await Log.openAt(optionsOf(fs), await log.sync())), deadBytes);
    const unsaved = await Log.openAt(optionsOf(fs), extent);
    await READERS.scrub(unsaved);
    assert.equal(deadBytesOf(unsaved), deadBytes);
  });

  test(`the entries of an overwritten ${layout} segment are found without a checkpoint`, async () => {
    const { fs, log, overwrite } = await simulated(layout);
    assert.ok(await overwrite([0, 11, 47]));
    const { appendTimeUs, lastOfEntry, raftIndex } = decodeRecord(
      await log.read(toOffset(47)),
      toOffset(47),
    );
    assert.deepEqual([raftIndex, appendTimeUs, lastOfEntry], [250, 1_000_003, true]);
    const { appliedIndex, compactedEnd, damage, nextOffset } = await rebuildExtent(fs, DIR, 999);
    assert.deepEqual([appliedIndex, nextOffset, compactedEnd, damage], [250, 48, 48, undefined]);
  });
}

test("a Kafka consumer gets the offsets of a batch that has lost its first and last records", async () => {
  const { log, overwrite } = await simulated("kept");
  assert.ok(await overwrite([12, 13, 17, 23]));
  const { frames } = await log.readBatches(toOffset(12), { bytesMax: MIB, end: toOffset(24) });
  const target = Buffer.alloc(64 * KIB);
  const fetched = { isZstdTopic: false, showsAppendTime: false } as Fetched;
  const size = writeStored(
    target,
    elementAt(frames, 0),
    { codecs: new Set(), version: 12 },
    fetched,
  );
  const { position, records } = readBatches(target.subarray(0, size));
  const expected = [14, 15, 16, 18, 19, 20, 21, 22].map((offset) => [offset, secretOf(offset)]);
  assert.deepEqual([records.map(({ offset, key }) => [offset, key]), position], [expected, 24]);
});

test("a checkpoint has dead bytes only in a version of its own, which tells no erasure from a repeated one", () => {
  const head = {
    partitionId: 1,
    replicaId: 1,
    appliedIndex: 1,
    appliedTerm: 1,
    startOffset: 0,
    nextOffset: 2,
  };
  const checkpointOf = (dead: object, erased: object) => ({
    ...head,
    confState: EMPTY_BYTES,
    state: EMPTY_BYTES,
    extent: {
      segments: [{ base: 0, records: 2, storeBytes: 90, ...dead }],
      compacted: { ...NOT_COMPACTED, ...erased },
    },
  });
  for (const erased of [{}, { keysErasedOffset: 0 }, { keysErasedOffset: 2 }]) {
    const checkpoint = checkpointOf({ deadBytes: 45 }, erased);
    assert.deepEqual(decodeCheckpoint(encodeCheckpoint(checkpoint), ""), checkpoint);
    assert.ok(elementAt(encodeCheckpoint(checkpointOf({}, erased)), 8) <= 5);
  }
});

test("a rewrite is preferred if it writes fewer pages, or if half of the segment would be dead", async () => {
  const { log, overwrite } = await simulated("dense", 40);
  const plan = (offsets: readonly number[]) => log.planRemoval(0, 480, removalOf(offsets));
  const few = await plan(rangeOf(0, 480, 100));
  assert.ok(few.prefersOverwriting && few.overwriteRoomBytes < 8 * KIB);
  assert.equal((await plan(rangeOf(0, 480, 4))).prefersOverwriting, false);
  assert.ok((await plan(rangeOf(0, 470))).rewriteRoomBytes < log.diskBytes / 30);
  assert.ok(await overwrite(rangeOf(0, 200)));
  assert.equal((await plan(rangeOf(0, 210))).prefersOverwriting, true);
  assert.equal((await plan(rangeOf(200, 270))).prefersOverwriting, false);
});

test("a thousand records are overwritten with four syncs, and a few with a few reads", async () => {
  const { fs, log, overwrite } = await simulated("dense", 170);
  const { readBytes } = fs;
  assert.ok(await overwrite([7, 1_001]));
  assert.ok(fs.readBytes - readBytes < log.diskBytes / 30);
  const synced: string[] = [];
  fs.onStep((_, op, path) => {
    if (op.startsWith("sync") && !path.endsWith(".idx")) synced.push(path);
  });
  assert.ok(await overwrite(rangeOf(0, 2_000, 2)));
  assert.deepEqual(synced, [REDO, DIR, STORE_0, DIR]);
});

test("offsets outside the given range stay, and a range that no segment has is refused", async () => {
  const { log, records } = await simulated("built");
  assert.ok(await log.overwrite(3, 5, removalOf([2, 3, 4, 5])));
  await assert.rejects(log.overwrite(0, 49, removalOf([6])), { reason: "DRAINING" });
  const forbidden = removalOf([6], { mayReplace: () => false });
  await assert.rejects(log.overwrite(0, 48, forbidden), { reason: "DRAINING" });
  assert.deepEqual(await READERS.scan(log), without(records, [3, 4]));
});

test("a batch that would grow, and a very large frame, are left to a rewrite", async () => {
  const log = await Log.openAt(optionsOf(new SimFileSystem(makeRandom(1))), { segments: [] });
  appendBodies(log, Array(200).fill(EMPTY_BYTES), 2, BATCHES);
  appendBodies(log, [new Uint8Array(9 * MIB)]);
  assert.equal(await log.overwrite(0, 201, removalOf([3, 50, 51, 99, 140])), false);
  assert.equal(await log.overwrite(0, 201, removalOf([200])), false);
  assert.equal((await READERS.scan(log)).size, 201);
});

test("overwriting waits for an earlier copy until that has passed the records", async () => {
  const { log, overwrite } = await simulated("dense");
  const copy = log.stored({ firstOffset: 0, endOffset: 48, bytesMax: 1 });
  await copy.next();
  assert.ok(await overwrite([0]));
  const overwriting = overwrite([2]);
  await settle();
  assert.deepEqual([log.isRemovalWaiting(1, 48), log.isRemovalWaiting(3, 48)], [true, false]);
  await copy.next();
  assert.ok(Buffer.concat((await copy.next()).value?.frames ?? []).includes(secretOf(2)));
  assert.ok(await overwriting);
  const last = overwrite([40]);
  await copy.return();
  assert.ok(await last);
});

test("a damaged frame is reported, and is not turned into a sound one", async () => {
  const { fs, overwrite } = await simulated("dense");
  fs.corrupt(STORE_0, 100);
  await assert.rejects(overwrite([0]), { reason: "STORE_CORRUPT" });
});

test("without room for the redo file, nothing changes", async () => {
  const { fs, overwrite } = await simulated("built");
  const before = fs.dump();
  fs.setCapacity(fs.usedBytes + 100);
  await assert.rejects(overwrite([5]), { reason: "DISK_FULL" });
  assert.deepEqual(fs.dump(), before);
});

test("a frame that a full disk has torn is read from memory until it can be completed", async () => {
  const { clock, extent, fs, log, overwrite, records } = await simulated("built");
  fs.failNext({ op: "write", path: /\.log$/, times: 3 }, "ENOSPC");
  const overwriting = overwrite([5, 30]);
  await settle();
  assert.ok(log.isDiskFull);
  for (const read of Object.values(READERS))
    assert.deepEqual(await read(log), without(records, [5, 30]));
  await clock.advance(5_000);
  assert.ok(await overwriting);
  fs.crash(0);
  const next = await Log.openAt(optionsOf(fs.reopen()), extent);
  assert.deepEqual(await READERS.scan(next), without(records, [5, 30]));
});

test("a redo file that another program holds open is emptied", async () => {
  const { fs, log, overwrite } = await simulated("built");
  fs.failNext({ op: "remove", path: /overwriting/, times: 1_000 }, "EBUSY");
  assert.ok(await overwrite([5]));
  assert.ok(await overwrite([6]));
  assert.deepEqual([fs.sizes().get(REDO), log.isDiskFull], [0, false]);
});

test("a trim can free a full disk while a frame of its segment is torn", async () => {
  const { clock, fs, log, overwrite } = await simulated("dense");
  fs.failNext({ op: "write", path: /0\.log$/, times: 1_000 }, "ENOSPC");
  const overwriting = overwrite([5]);
  await settle();
  log.roll();
  const trimming = log.trimBefore(log.nextOffset);
  await clock.advance(5_000);
  await Promise.all([overwriting, trimming]);
  assert.deepEqual([await fs.exists(STORE_0), await fs.exists(REDO)], [false, false]);
});

for (const op of ["write", "sync"] as const) {
  test(`a failed ${op} of the store ends the log, and the next start completes the frames`, async () => {
    const { extent, fs, log, overwrite, records } = await simulated("built");
    fs.failNext({ op, path: /\.log$/ }, "EIO");
    await assert.rejects(overwrite([5, 30]), { reason: "DISK_FAILED" });
    await assert.rejects(log.sync(), { reason: "DISK_FAILED" });
    const next = await Log.openAt(optionsOf(fs.reopen()), extent);
    assert.deepEqual(await READERS.scan(next), without(records, [5, 30]));
  });
}

test("a redo file is not applied to a store that was replaced, cut or deleted", async () => {
  const { fs, overwrite } = await simulated("dense");
  fs.failNext({ op: "write", path: /\.log$/ }, "EIO");
  await assert.rejects(overwrite([0, 5, 30]));
  const redo = await readFile(fs, REDO);
  for (const [layout, entryCount] of [
    ["dense", 4],
    ["dense", 0],
    ["sparse", 4],
  ] as const) {
    const other = new SimFileSystem(makeRandom(2));
    const { extent } = await fillLog(optionsOf(other), layout, makeRandom(2), entryCount);
    const before = other.dump();
    await writeFile(other, REDO, redo);
    await Log.openAt(optionsOf(other), extent);
    assert.deepEqual(other.dump(), before);
  }
});

test("a split does not bring back a record that is overwritten while it reads", async () => {
  for (let turns = 0; turns < 400; turns += 20) {
    const { log, overwrite } = await simulated("dense", 1);
    const overwriting = overwrite([10]).catch(() => false);
    for (let left = turns; left > 0; left -= 1) await undefined;
    await log.splitAt(toOffset(8), MIB);
    if (await overwriting)
      assert.equal(decodeRecord(await log.read(toOffset(10)), toOffset(10)).kind, "removed");
  }
});
