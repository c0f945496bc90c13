// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES, spansOf } from "../../src/base/bytes.ts";
import { GIB, KIB, MIB, toOffset } from "../../src/base/units.ts";
import { verifyCheckpoint, writeCheckpoint } from "../../src/storage/checkpoint.ts";
import { encodeBatch } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import { type LogExtent, NOT_COMPACTED } from "../../src/storage/log-types.ts";
import { Segment } from "../../src/storage/segment.ts";
import { ENTRY_BYTES } from "../../src/storage/segment-index.ts";
import { eachFrame, splitFrames } from "../../src/storage/stored-runs.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { checkedOptions, DIR, flipBit, readFile, writeFile } from "./fixture.ts";

/** A log with one segment, whose records have these sizes. @param generation 0 for a dense segment */
async function written(generation: number, sizes: readonly number[]) {
  const fs = new SimFileSystem(makeRandom(1));
  await fs.makeDir(DIR);
  const segment = new Segment({ fs, dir: DIR }, toOffset(0), generation);
  const records = spansOf(sizes.map((size) => new Uint8Array(size)));
  const { bytes } = encodeBatch({
    firstOffset: toOffset(0),
    raftIndex: 2,
    appendTimeUs: 1,
    records,
  });
  await segment.create();
  await segment.writeSparse(eachFrame(splitFrames(bytes, 0)));
  await segment.close();
  const options = checkedOptions(fs, { segmentBytesMax: GIB });
  const log = await Log.openAt(options, { segments: [segment.extentOf(segment.written)] });
  const positions = [0, ...splitFrames(bytes, 0).ends];
  return { fs, log, positions, store: segment.store.path, index: segment.index.path };
}

/** Scrubs the segment, and checks that the visitor learns of every read. */
async function scrub(log: Log, fs: SimFileSystem) {
  let [counted, frameCount] = [fs.readBytes, 0];
  const result = await log.scrubFiles(toOffset(0), async (readBytes, verified) => {
    counted += readBytes;
    frameCount += verified?.frames.length ?? 0;
  });
  assert.ok(counted >= fs.readBytes, `${fs.readBytes - counted} bytes were not counted`);
  assert.equal(frameCount, result.soundEnd);
  return result;
}

const times = (count: number, size: number) => new Array<number>(count).fill(size);

for (const [kind, generation] of [
  ["dense", 0],
  ["sparse", 1],
] as const) {
  test(`one pass over a ${kind} segment verifies its frames and corrects its index`, async () => {
    const { fs, log, index } = await written(generation, times(2_500, KIB));
    const sound = await readFile(fs, index);
    for (const entry of [3, 2_400]) await flipBit(fs, index, entry * ENTRY_BYTES + 8);
    const before = fs.readBytes;
    const damage = { kind: "indexRebuilt", file: index };
    assert.deepEqual(await scrub(log, fs), { soundEnd: 2_500, isComplete: true, damage });
    assert.ok(fs.readBytes - before < 1.01 * fs.usedBytes);
    assert.deepEqual(await readFile(fs, index), sound);
  });

  test(`a corrupt length in a ${kind} segment ends the pass, and a large record does not`, async () => {
    const { fs, log, positions, store } = await written(generation, [9 * MIB, 1, 9 * MIB]);
    assert.equal((await scrub(log, fs)).isComplete, true);
    // The second frame claims 8 MiB more.
    await flipBit(fs, store, (positions[1] ?? 0) + 2, 7);
    assert.deepEqual(await scrub(log, fs), { soundEnd: 1, isComplete: false, damage: undefined });
  });

  test(`a ${kind} segment can be trimmed while its check pauses`, async () => {
    const { fs, log, store } = await written(generation, times(2_500, KIB));
    const { isComplete } = await log.scrubFiles(toOffset(0), async () => {
      log.roll();
      await log.trimBefore(log.nextOffset);
      assert.equal(await fs.exists(store), false);
    });
    assert.equal(isComplete, false);
  });
}

test("the index of a dense segment is also corrected after a corrupt record", async () => {
  const { fs, log, positions, store, index } = await written(0, times(20, 100));
  const sound = await readFile(fs, index);
  await flipBit(fs, store, (positions[5] ?? 0) + 50);
  await flipBit(fs, index, 10 * ENTRY_BYTES + 8);
  assert.equal((await scrub(log, fs)).soundEnd, 5);
  assert.deepEqual(await readFile(fs, index), sound);
});

for (const [size, count] of [
  [KIB, 2_500],
  [16 * KIB, 300],
] as const) {
  test(`records of ${size} bytes are found while a sparse index cannot be written`, async () => {
    const { fs, log, index } = await written(1, times(count, size));
    await writeFile(fs, index, EMPTY_BYTES);
    fs.failNext({ op: "write", times: Number.POSITIVE_INFINITY }, "ENOSPC");
    await scrub(log, fs);
    for (let offset = count - 1; offset >= 0; offset -= 17) {
      assert.deepEqual(await log.frameAt(toOffset(offset)), { first: offset, end: offset + 1 });
      assert.ok((await log.read(toOffset(offset))).length > size);
    }
    assert.equal((await readFile(fs, index)).length < count * ENTRY_BYTES, true);
  });
}

async function withCheckpoint(
  fs: SimFileSystem,
  appliedIndex: number,
  extent: LogExtent = { segments: [] },
): Promise<SimFileSystem> {
  await fs.makeDir(DIR);
  const head = { partitionId: 1, replicaId: 2, appliedIndex, appliedTerm: 1 };
  const log = { startOffset: 0, nextOffset: 0, extent };
  const state = new Uint8Array(3 * MIB);
  await writeCheckpoint(fs, DIR, { ...head, ...log, confState: EMPTY_BYTES, state });
  return fs;
}

async function verified(fs: SimFileSystem, betweenSteps?: () => Promise<unknown>) {
  let counted = fs.readBytes;
  for await (const { readBytes, found } of verifyCheckpoint(fs, DIR)) {
    counted += readBytes;
    assert.equal(counted, fs.readBytes);
    assert.ok(readBytes < MIB + KIB);
    if (found !== undefined) return typeof found === "object" ? found.appliedIndex : found;
    await betweenSteps?.();
  }
  return assert.fail("There was no result");
}

test("a checkpoint with the progress of an erasure of keys is sound", async () => {
  const compacted = { ...NOT_COMPACTED, keysErasedOffset: 1 };
  const fs = await withCheckpoint(new SimFileSystem(makeRandom(1)), 7, { segments: [], compacted });
  assert.equal(await verified(fs), 7);
});

test("a large checkpoint is verified in windows", async () => {
  const fs = await withCheckpoint(new SimFileSystem(makeRandom(1)), 7);
  const path = `${DIR}/checkpoint`;
  assert.equal(await verified(fs), 7);
  const size = fs.sizes().get(path) ?? 0;
  for (const at of [0, 13, MIB, size - 5, size - 1]) {
    await flipBit(fs, path, at);
    assert.equal(await verified(fs), "damaged", `byte ${at}`);
    await flipBit(fs, path, at);
  }
  assert.equal(await verified(fs, () => withCheckpoint(fs, 8)), "replaced");
  await fs.remove(path);
  assert.equal(await verified(fs), "damaged");
});
