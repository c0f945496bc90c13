// @runtimes bun own-process

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { KIB, MIB, toOffset } from "../../../src/base/units.ts";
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
    for (let at = total - 1_000; at < end; )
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
