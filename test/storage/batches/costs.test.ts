// @tiers ci
// @runtimes bun
// @schedule own-process

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import { KIB, MIB, toOffset } from "../../../src/base/units.ts";
import { BatchCache } from "../../../src/storage/batches/batch-cache.ts";
import { batchFrameOf } from "../../../src/storage/batches/batch-frame.ts";
import { encodeBatchFrame } from "../../../src/storage/frame.ts";
import { Log } from "../../../src/storage/log.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { collect } from "../../support/in-process/api.ts";
import { makeRandom } from "../../support/prng.ts";
import { readsOf } from "../../support/store-reads.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { allData, appendBodies, checkedOptions, utf8 } from "../fixture.ts";

declare const Bun: { gc(isSynchronous: boolean): void };

const REWRITING = { pace: async () => {}, mayReplace: () => true };
const open = () => Log.openAt(checkedOptions(new SimFileSystem(makeRandom(1))), { segments: [] });

function appendKept(log: Log, { stored }: ReturnType<typeof keptBatch>): void {
  log.append(
    encodeBatchFrame(
      { offset: log.nextOffset, raftIndex: 2, appendTimeUs: 1, lastOfEntry: true },
      stored,
    ),
  );
}

test("the records that compaction has left at the end of a segment take few reads", async () => {
  const total = 20_000;
  const log = await open();
  while (log.nextOffset < total) appendBodies(log, Array(1_000).fill(utf8("x".repeat(20))));
  log.roll();
  const end = log.nextOffset;
  await log.rewrite(toOffset(0), end, { ...REWRITING, isRemoved: (at) => at < total - 1_000 });
  const { count } = await readsOf(async () => {
    for (let at = total - 1_000; at < end;)
      at =
        (await log.readRun(toOffset(at), { bytesMax: 256 * KIB, recordsMax: end - at, end }))
          ?.resumeOffset ?? assert.fail();
  });
  assert.ok(count <= 2, `${count} reads`);
});

for (const way of ["scan", "copy"])
  test(`a ${way} reads batches of one record only a few times`, async () => {
    const log = await open();
    const batch = keptBatch([randomBytes(2_500).toString("hex")]);
    for (let left = 400; left > 0; left -= 1) {
      appendKept(log, batch);
      if (way === "copy") appendBodies(log, [utf8("x".repeat(3_000))]);
    }
    await log.written();
    const { bytes } = await readsOf(() =>
      way === "scan"
        ? allData(log)
        : collect(log.stored({ firstOffset: 0, endOffset: log.nextOffset })),
    );
    assert.ok(bytes < 6 * log.diskBytes, `read ${bytes} of ${log.diskBytes} bytes`);
  });

test("compaction does not hold the batches of which it keeps one small record", async () => {
  const log = await open();
  const batch = keptBatch(["small", ...Array(9).fill("x".repeat(100_000))]);
  for (let left = 100; left > 0; left -= 1) appendKept(log, batch);
  log.roll();
  const used = () => {
    Bun.gc(true);
    return process.memoryUsage().external;
  };
  const before = used();
  let held = 0;
  const isRemoved = (at: number) => {
    if (at === 990) held = used() - before;
    return at % 10 > 0;
  };
  await log.rewrite(toOffset(0), log.nextOffset, { ...REWRITING, isRemoved });
  assert.ok(held < 40 * MIB, `${Math.round(held / MIB)} MiB are held`);
});

test("the cache holds a pooled buffer only if the decoded records are in it", () => {
  const freeBytesAfterDecoding = (headerCount: number) => {
    const headers = Array.from({ length: headerCount }, () => ["name", "value"] as const);
    const { stored } = keptBatch(Array(10).fill({ value: "x".repeat(500), headers }));
    const mark = { offset: toOffset(0), raftIndex: 2, appendTimeUs: 1, lastOfEntry: true };
    const frame = batchFrameOf(encodeBatchFrame(mark, stored).bytes, 0) ?? assert.fail();
    const pool = poisoningPool();
    new BatchCache(MIB, pool).decode({}, frame);
    return pool.freeBytes;
  };
  assert.equal(freeBytesAfterDecoding(0), 0);
  assert.ok(freeBytesAfterDecoding(50) > 0, "The outgrown buffer is still held");
});

test("a search for batches does not read a large ordinary record, or report it as a batch", async () => {
  const log = await open();
  const batch = keptBatch(Array(10).fill("x".repeat(500)));
  appendKept(log, batch);
  appendBodies(log, [utf8("x".repeat(100 * KIB))]);
  appendKept(log, batch);
  await log.written();
  for (const bytesMax of [MIB, KIB]) {
    const { bytes } = await readsOf(async () => {
      const found = await log.readBatches(toOffset(10), { bytesMax, end: log.nextOffset });
      assert.deepEqual(found, { frames: [], retryOffset: 11 });
    });
    assert.ok(bytes < KIB, `${bytes} bytes were read`);
  }
});
