// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB, toOffset } from "../../src/base/units.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogOptions } from "../../src/storage/log-types.ts";
import { WriteBuffer } from "../../src/storage/write-buffer.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { appendRaw, newLog } from "../support/raw-log.ts";
import { DIR, logOptions, STORE_0, text, utf8 } from "./fixture.ts";

async function opened(changes: Partial<LogOptions> = {}) {
  const fs = new SimFileSystem(makeRandom(1));
  const clock = new SimClock();
  const log = await newLog(
    logOptions(fs, { clock, writeBuffer: new WriteBuffer(clock, 5, MIB), ...changes }),
  );
  const writes: string[] = [];
  fs.onStep((_step, op, path) => {
    if (op === "write" && path.endsWith(".log")) writes.push(path);
  });
  return { fs, clock, log, writes };
}

test("what is appended within the delay is written together, and can be read before", async () => {
  const { fs, clock, log, writes } = await opened();
  appendRaw(log, [utf8("a")]);
  await clock.advance(3);
  appendRaw(log, [utf8("b")]);
  await clock.advance(1);
  assert.deepEqual(writes, []);
  assert.equal(text(await log.read(toOffset(1))), "b");
  await clock.advance(1);
  assert.deepEqual(writes, [STORE_0]);
  assert.equal(fs.dump().get(STORE_0)?.length, 18);
  appendRaw(log, [utf8("c")]);
  await clock.advance(4);
  assert.equal(writes.length, 1, "the second delay was shorter");
  await clock.advance(1);
  assert.equal(writes.length, 2);
  await log.close();
});

test("much is written without the delay, and what comes meanwhile waits again", async () => {
  const { fs, clock, log, writes } = await opened();
  const letGo = fs.hold({ op: "write", path: /\.log$/ });
  appendRaw(log, [new Uint8Array(300_000)]);
  await settle();
  assert.equal(writes.length, 1);
  appendRaw(log, [utf8("later")]);
  letGo();
  await settle();
  assert.equal(writes.length, 1);
  await clock.advance(5);
  assert.equal(writes.length, 2);
  await log.close();
});

test("a sync does not wait for the delay, and covers what was appended before it, of all segments", async () => {
  const { fs, clock, log } = await opened({ segmentRecordsMax: 1 });
  for (const record of ["a", "b", "c"]) appendRaw(log, [utf8(record)]);
  await log.sync();
  assert.equal(clock.timerCount, 0);
  fs.crash(0);
  const again = await Log.openReadOnly({ fs: fs.reopen(), dir: DIR });
  assert.equal(again.nextOffset, 3);
});

test("closing writes at once; discarding does not; neither leaves a timer", async () => {
  for (const discardPending of [false, true]) {
    const { fs, clock, log } = await opened();
    appendRaw(log, [utf8("a")]);
    await log.close({ discardPending });
    assert.equal(fs.dump().get(STORE_0)?.length ?? 0, discardPending ? 0 : 9);
    assert.equal(clock.timerCount, 0);
  }
});

async function sharing(count: number, bytesMax: number) {
  const clock = new SimClock();
  const writeBuffer = new WriteBuffer(clock, 5, bytesMax);
  const all = await Promise.all(
    Array.from({ length: count }, () => opened({ clock, writeBuffer })),
  );
  return { all, clock, writeCounts: () => all.map(({ writes }) => writes.length) };
}

test("logs take turns, so more logs cause no more writes", async () => {
  const { all, clock, writeCounts } = await sharing(10, MIB);
  for (let round = 0; round < 20; round += 1) {
    for (const { log } of all) appendRaw(log, [utf8("a")]);
    await Promise.all(all.map(({ log }) => log.buffered()));
    await clock.advance(5);
  }
  assert.deepEqual(writeCounts(), Array(10).fill(2));
  await clock.advance(50);
  for (const { fs } of all) assert.equal(fs.dump().get(STORE_0)?.length, 20 * 9);
  assert.equal(clock.timerCount, 0);
});

test("when the buffer fills, the log that has waited longest writes", async () => {
  const { all, writeCounts } = await sharing(5, 100_000);
  for (const { log } of all) {
    appendRaw(log, [new Uint8Array(20_000)]);
    await settle();
  }
  assert.deepEqual(writeCounts(), [1, 1, 0, 0, 0]);
});

test("a batch that does not fit into the buffer holds back its writer, and a closed log frees its share", async () => {
  const { all, writeCounts } = await sharing(2, 100_000);
  const [first, second] = all;
  assert.ok(first && second);
  const letGo = second.fs.hold({ op: "write", path: /\.log$/ });
  for (const { log } of all) appendRaw(log, [new Uint8Array(60_000)]);
  const buffered = second.log.buffered().then(() => "buffered");
  assert.equal(await Promise.race([buffered, settle()]), undefined);
  letGo();
  await buffered;
  await first.log.close({ discardPending: true });
  appendRaw(second.log, [new Uint8Array(60_000)]);
  await settle();
  assert.deepEqual(writeCounts(), [0, 1]);
});

test("retention measures the same sizes before and after batches are written", async () => {
  const { log } = await opened({ segmentBytesMax: MIB, segmentRecordsMax: 100 });
  for (const size of [9_000, 10, 500]) appendRaw(log, [new Uint8Array(size)]);
  const ranges = [0, 1, 2].map((first) => ({ first, end: first + 1 }));
  const before = await log.diskBytesOf(ranges);
  await log.written();
  assert.deepEqual(before, await log.diskBytesOf(ranges));
});
