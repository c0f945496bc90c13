// @runtimes bun node

// The system may fail to write back what it took, long after the write, and tells only who has had the file open
// since. Whoever closes it before is never told.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Log } from "../../src/storage/log.ts";
import { OpenSegments } from "../../src/storage/open-segments.ts";
import { settle } from "../../src/testing/sim-clock.ts";
import { appendRaw, newLog } from "../support/raw-log.ts";
import { machine } from "./failing-log.ts";
import { allTexts, INDEX_0, names, STORE_0, utf8 } from "./fixture.ts";

const SEGMENTS = 12;

/** A log of {@link SEGMENTS} segments, written and not synced. */
async function written(openMax: number, seed = 1) {
  const disk = machine(seed, {
    segmentRecordsMax: 1,
    openSegments: new OpenSegments(openMax),
  });
  const log = await newLog(disk.options);
  for (let record = 0; record < SEGMENTS; record += 1) {
    appendRaw(log, [utf8(`${record}`)]);
    await log.written();
  }
  await settle();
  return { ...disk, log };
}

for (let segment = 0; segment < SEGMENTS; segment += 1) {
  test(`a sync tells that segment ${segment} was not written back`, async () => {
    const { fs, log, failures } = await written(100, segment + 1);
    const stores = (await names(fs)).filter((name) => name.endsWith(".log"));
    fs.failWriteBack(`log/${stores[segment]}`);
    await assert.rejects(log.sync(), { reason: "DISK_FAILED" });
    assert.equal(failures.length, 1);
    await log.close();
  });
}

test("more open segments than may be are synced before they are closed", async () => {
  const { fs, log, failures, options } = await written(3);
  // Of all but the last three nothing is left to be written back.
  for (const name of (await names(fs)).slice(0, 2 * (SEGMENTS - 3)))
    fs.failWriteBack(`log/${name}`);
  const extent = await log.sync();
  assert.deepEqual(failures, []);
  fs.crash(0);
  const again = await Log.openAt({ ...options, fs: fs.reopen() }, extent);
  assert.equal((await allTexts(again)).length, SEGMENTS);
});

test("an error of a segment that had to be closed ends the log", async () => {
  const { fs, log, failures } = await written(3);
  fs.failNext({ op: "sync" }, "EIO");
  appendRaw(log, [utf8("one more")]);
  await settle();
  assert.equal(failures.length, 1);
  await assert.rejects(log.sync(), { reason: "DISK_FAILED" });
  await log.close();
});

test("so many segments are open as may be, however many are written and read", async () => {
  const { fs, log } = await written(3);
  let open = 0;
  let most = 0;
  fs.onStep((_step, op) => {
    if (op === "open") open += 1;
    if (op === "close") open -= 1;
    most = Math.max(most, open);
  });
  for (let round = 0; round < 3; round += 1) {
    await allTexts(log);
    appendRaw(log, [utf8("more")]);
    await log.written();
  }
  // A segment has two files. Reads do not wait for the closing of earlier segments, which lags by a few.
  assert.ok(most <= 3 * 2, `${most} more than before`);
  await log.close();
});

test("an error of a sync ahead of the checkpoint ends the log", async () => {
  const { fs, options, failures } = machine(1);
  const log = await newLog(options);
  appendRaw(log, [utf8("the files are there")]);
  await log.sync();
  fs.failNext({ op: "sync" }, "EIO");
  appendRaw(log, [new Uint8Array(800_000)]);
  await log.written();
  await settle();
  assert.equal(failures.length, 1);
  await assert.rejects(log.sync(), { reason: "DISK_FAILED" });
  await log.close();
});

test("much is synced soon, so that the next checkpoint does not keep the disk busy", async () => {
  const { fs, options } = machine(1);
  const log = await newLog(options);
  const synced: string[] = [];
  fs.onStep((_step, op, path) => {
    if (op === "sync") synced.push(path);
  });
  appendRaw(log, [new Uint8Array(400_000)]);
  await log.written();
  await settle();
  assert.deepEqual(synced, [], "little is left to the checkpoint");
  appendRaw(log, [new Uint8Array(400_000)]);
  await log.written();
  await settle();
  assert.deepEqual(synced, [STORE_0, INDEX_0]);
  await log.close();
});

test("many logs that write at the same moment do not open their segments all at once", async () => {
  const open = new OpenSegments(4);
  let [openCount, most] = [0, 0];
  const write = () => {
    const segment = {
      isOpen: false,
      rest: async () => {
        openCount -= 1;
      },
    };
    return open.withRoom(segment, async () => {
      openCount += 1;
      most = Math.max(most, openCount);
      await settle();
      open.touch(segment, settle);
    });
  };
  await Promise.all(Array.from({ length: 200 }, write));
  for (let turn = 0; turn < 50; turn += 1) await settle();
  assert.ok(most <= 4 + 2 * 16, `${most} segments were open`);
  assert.equal(openCount, 4);
});

test("a segment with many unwritten bytes does not wait for all small ones to be opened", async () => {
  const open = new OpenSegments(4);
  const order: number[] = [];
  const writes = [...Array<number>(200).fill(1), 1_000].map((unwrittenBytes) => {
    const segment = { isOpen: false, unwrittenBytes, rest: async () => {} };
    return open.withRoom(segment, async () => void order.push(unwrittenBytes));
  });
  await Promise.all(writes);
  assert.ok(order.indexOf(1_000) < 30, `turn ${order.indexOf(1_000)}`);
});

test("a write to an open segment does not wait until others are closed", async () => {
  const open = new OpenSegments(1);
  const busy = { isOpen: true, rest: async () => {} };
  const synced = Promise.withResolvers<void>();
  open.touch({ ...busy }, () => synced.promise);
  open.touch(busy, async () => {});
  await open.withRoom(busy, async () => synced.resolve());
});
