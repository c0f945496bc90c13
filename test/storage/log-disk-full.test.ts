// @runtimes bun node

// A full disk is waited for.
import assert from "node:assert/strict";
import { test } from "node:test";
import { toOffset } from "../../src/base/units.ts";
import { checkFrame, decodeRecord } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { appendRaw, newLog } from "../support/raw-log.ts";
import { appendAll, machine, TEXTS } from "./failing-log.ts";
import { allTexts, appendBodies, checkedOptions, DIR, logOptions, text, utf8 } from "./fixture.ts";

// Goal: whatever finds no space, nothing is lost, doubled or reported. Method: fail each
// operation that can, one in each run, several times in a row.
for (const [op, count] of [
  ["write", 12],
  ["open", 6],
] as const) {
  for (let after = 0; after < count; after += 1) {
    test(`no space at ${op} number ${after + 1} is waited for, at the same position`, async () => {
      const { fs, clock, failures, warnings, options } = machine(after + 1, {
        segmentRecordsMax: 2,
      });
      const log = await newLog(options);
      fs.failNext({ op, path: /\.(log|idx)$/, after, times: 3 }, "ENOSPC");
      await appendAll(log, clock);
      assert.deepEqual(warnings, ["The disk is full: waiting for space"]);
      assert.equal(log.isDiskFull, false);
      assert.deepEqual(failures, []);
      assert.deepEqual(await allTexts(log), TEXTS);
      await log.sync();
      await log.close();
      const again = await Log.openReadOnly({ fs, dir: DIR });
      assert.deepEqual(await allTexts(again), TEXTS);
      assert.deepEqual(again.recovery.cutBytes, 0);
      assert.equal(again.recovery.rebuiltIndexes, 0);
      await again.close();
    });
  }
}

test("on a full disk the log says so, takes what it may hold, reads on, and goes on by itself", async () => {
  const { fs, clock, failures, options } = machine(3, { pendingBytesMax: 100 });
  const log = await newLog(options);
  appendRaw(log, [utf8("first")]);
  await log.written();
  fs.setCapacity(60);
  appendRaw(log, [new Uint8Array(80)]);
  await settle();
  assert.equal(log.isDiskFull, true);
  assert.equal(log.hasRoom(), true);
  appendRaw(log, [new Uint8Array(20)]);
  assert.equal(log.hasRoom(), false);
  let hasRoom = false;
  const waiting = log.whenRoom().then(() => {
    hasRoom = true;
  });
  await clock.advance(60_000);
  assert.equal(hasRoom, false);
  assert.deepEqual(
    (await allTexts(log)).map(({ length }) => length),
    [5, 80, 20],
  );
  fs.setCapacity(10_000);
  await clock.advance(1000);
  await waiting;
  await log.written();
  assert.deepEqual([log.isDiskFull, failures.length], [false, 0]);
  assert.deepEqual(
    (await allTexts(log)).map(({ length }) => length),
    [5, 80, 20],
  );
  await log.close();
});

test("attempts come after 100 ms, then 200, up to one second", async () => {
  const { fs, clock, options } = machine(1);
  const log = await newLog(options);
  await settle();
  const attempts: number[] = [];
  fs.onStep((_step, op) => {
    if (op === "write") attempts.push(clock.monotonicMs());
  });
  fs.failNext({ op: "write", path: /log$/, times: 8 }, "ENOSPC");
  appendRaw(log, [utf8("a")]);
  await clock.advance(10_000);
  const stores = attempts.slice(0, 9);
  assert.deepEqual(stores, [0, 100, 300, 700, 1500, 2500, 3500, 4500, 5500]);
  await log.close();
});

test("a log that is closed on a full disk tries once more, then says what is lost", async () => {
  const { fs, failures, options } = machine();
  const log = await newLog(options);
  appendRaw(log, [utf8("kept")]);
  await log.written();
  fs.setCapacity(30);
  appendRaw(log, [utf8("lost")]);
  const syncing = log.sync();
  const syncRejects = assert.rejects(syncing, { reason: "DISK_FULL" });
  await settle();
  await assert.rejects(log.close(), {
    reason: "DISK_FULL",
    message: "Cannot write the last 12 bytes before closing: the disk is full",
  });
  await syncRejects;
  assert.deepEqual(failures, []);
  const again = await Log.openReadOnly({ fs, dir: DIR });
  assert.deepEqual(await allTexts(again), ["kept"]);
  await again.close();
});

test("a trim goes on while the disk is full, and makes the room", async () => {
  const { fs, clock, failures, options } = machine(5, { segmentRecordsMax: 1 });
  const log = await newLog(options);
  for (let record = 0; record < 3; record += 1) appendRaw(log, [new Uint8Array(100)]);
  await log.written();
  fs.setCapacity(fs.usedBytes + 50);
  appendRaw(log, [new Uint8Array(100)]);
  await settle();
  assert.equal(log.isDiskFull, true);
  await log.trimBefore(toOffset(1));
  await clock.advance(1000);
  await log.written();
  assert.equal(log.isDiskFull, false);
  assert.deepEqual(failures, []);
  await log.close();
});

test("envelopes, too, are neither lost nor doubled when the disk is full for a while", async () => {
  const fs = new SimFileSystem(makeRandom(9));
  const clock = new SimClock();
  const log = await newLog(checkedOptions(fs, { clock, segmentBytesMax: 200 }));
  fs.setCapacity(300);
  for (let batch = 0; batch < 10; batch += 1) {
    appendBodies(log, [utf8(`batch ${batch}`), utf8("more")], batch + 2);
    await clock.advance(300);
    fs.setCapacity(300 + batch * 100);
  }
  await clock.advance(5000);
  await log.sync();
  await log.close();
  const again = await Log.openReadOnly({ fs, dir: DIR, check: checkFrame });
  assert.deepEqual([again.nextOffset, again.recovery.cutBytes], [20, 0]);
  await again.close();
});

test("what is trimmed need not be written first: on a full disk it never could", async () => {
  const { fs, clock, failures, options } = machine(5);
  const log = await Log.openAt(options, { segments: [] });
  appendRaw(log, [new Uint8Array(1000)]);
  await log.written();
  fs.setCapacity(fs.usedBytes + 50);
  appendRaw(log, [new Uint8Array(1000)]);
  await settle();
  assert.equal(log.isDiskFull, true);
  log.roll();
  const trimmed = log.trimBefore(toOffset(2));
  await clock.advance(1000);
  await trimmed;
  assert.deepEqual([fs.usedBytes, log.isDiskFull], [0, false]);
  appendRaw(log, [new Uint8Array(900)]);
  await log.written();
  assert.deepEqual([log.firstOffset, log.nextOffset], [2, 3]);
  assert.deepEqual(failures, []);
  await log.close();
});

test("closing a log closes also the files that could not be deleted", async () => {
  const { fs, options } = machine(5, { segmentRecordsMax: 1 });
  const log = await newLog(options);
  for (let record = 0; record < 2; record += 1) appendRaw(log, [new Uint8Array(100)]);
  await log.written();
  fs.failNext({ op: "remove", times: 10 }, "EIO");
  const trimmed = assert.rejects(log.trimBefore(toOffset(1)), { reason: "DISK_FULL" });
  await settle();
  await log.close();
  await trimmed;
  fs.clearFaults();
  await fs.removeDir(DIR);
  assert.equal(fs.deletedAndOpenCount, 0);
});

test("little that is kept of a segment is moved out of it, written or not, and the rest makes room", async () => {
  const { fs, clock, failures, options } = machine(7);
  const log = await Log.openAt(options, { segments: [] });
  for (const name of ["a", "b", "c"]) appendRaw(log, [utf8(name.repeat(500)), utf8(name)]);
  await log.written();
  fs.setCapacity(fs.usedBytes + 10);
  appendRaw(log, [utf8("pending")]);
  await settle();
  assert.equal(log.isDiskFull, true);
  assert.equal(await log.splitAt(toOffset(5), 10), false);
  assert.equal(log.segments().length, 1);
  assert.equal(await log.splitAt(toOffset(5), 100), true);
  assert.deepEqual(
    log.segments().map(({ base, nextOffset }) => [base, nextOffset]),
    [
      [0, 5],
      [5, 7],
    ],
  );
  const trimmed = log.trimBefore(toOffset(5));
  await clock.advance(1000);
  await trimmed;
  appendRaw(log, [utf8("more")]);
  assert.deepEqual(await allTexts(log), ["c", "pending", "more"]);
  const extent = await log.sync();
  assert.deepEqual(extent.segments, [{ base: 5, records: 3, storeBytes: 36 }]);
  assert.deepEqual(failures, []);
  await log.close();
  const again = await Log.openAt(logOptions(fs), extent);
  assert.deepEqual(await allTexts(again), ["c", "pending", "more"]);
  await again.close();
});

test("closing a log ends also what is moved out of a segment, and leaves no file open", async () => {
  const { fs: whole, options: first } = machine();
  const filled = await newLog(first);
  appendRaw(filled, new Array<Uint8Array>(20_000).fill(utf8("x")));
  const extent = await filled.sync();
  await filled.close();
  for (let turns = 0; turns < 60; turns += 1) {
    const fs = SimFileSystem.fromDump(makeRandom(turns + 1), whole.dump());
    const log = await Log.openAt(logOptions(fs), extent);
    const split = log.splitAt(toOffset(1), 1_000_000).catch((error) => error.reason);
    for (let turn = 0; turn < turns; turn += 1) await undefined;
    await log.close();
    assert.ok([true, false, "DRAINING"].includes(await split));
    await settle();
    await fs.removeDir(DIR);
    assert.equal(fs.deletedAndOpenCount, 0, `${turns} turns`);
  }
});

test("tools read all of a log whose records were being moved when the process ended", async () => {
  const fs = new SimFileSystem(makeRandom(3));
  const log = await Log.openAt(checkedOptions(fs), { segments: [] });
  for (const record of TEXTS) appendBodies(log, [utf8(record)]);
  await log.written();
  assert.equal(await log.splitAt(toOffset(4), 1000), true);
  await log.written();
  const tool = await Log.openReadOnly({ fs: fs.reopen(), dir: DIR, check: checkFrame });
  const found: string[] = [];
  for await (const { offset, data } of tool.scan(tool.firstOffset)) {
    found.push(text(decodeRecord(data, offset).body));
  }
  assert.deepEqual(found, TEXTS);
  assert.deepEqual(tool.recovery.damaged, []);
  await tool.close();
});

test("a log that is refused keeps no file open: once deleted it would still take its space", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const log = await newLog(logOptions(fs, { segmentRecordsMax: 1 }));
  for (const record of ["one", "two", "three"]) appendRaw(log, [utf8(record)]);
  const { segments } = await log.sync();
  await log.close();
  const longer = segments.map((segment) => ({ ...segment, storeBytes: segment.storeBytes + 1 }));
  await assert.rejects(Log.openAt(logOptions(fs), { segments: longer }), {
    reason: "STORE_CORRUPT",
  });
  await fs.removeDir(DIR);
  assert.equal(fs.deletedAndOpenCount, 0);
});
