// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { toOffset } from "../../src/base/units.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogOptions } from "../../src/storage/log-types.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { appendRaw, newLog } from "../support/raw-log.ts";
import { DIR, logOptions, STORE_0, text, utf8 } from "./fixture.ts";

async function opened(changes: Partial<LogOptions> = {}) {
  const fs = new SimFileSystem(makeRandom(1));
  const clock = new SimClock();
  const log = await newLog(logOptions(fs, { clock, writeDelayMs: 5, ...changes }));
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

test("a sync waits for the delay and covers what was appended before it, of all segments", async () => {
  const { fs, clock, log } = await opened({ segmentRecordsMax: 1 });
  for (const record of ["a", "b", "c"]) appendRaw(log, [utf8(record)]);
  let isSynced = false;
  const synced = log.sync().then(() => {
    isSynced = true;
  });
  await clock.advance(4);
  assert.equal(isSynced, false);
  await clock.advance(1);
  await synced;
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
