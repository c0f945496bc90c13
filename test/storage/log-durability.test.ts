// @runtimes bun node

// What opening and trimming must have made durable before they go on: random power cuts
// meet these moments too rarely.
import assert from "node:assert/strict";
import { test } from "node:test";
import { toOffset } from "../../src/base/units.ts";
import { Log } from "../../src/storage/log.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { appendRaw, newLog } from "../support/raw-log.ts";
import { logOptions, utf8 } from "./fixture.ts";

test("segments go one after the other: from the back when newer, from the front when older", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const log = await newLog(logOptions(fs, { segmentRecordsMax: 1 }));
  for (let record = 0; record < 6; record += 1) appendRaw(log, [utf8("x")]);
  await log.close();
  const extent = { segments: [{ base: 2, records: 1, storeBytes: 9 }] };
  assert.deepEqual(await removals(fs, () => Log.openAt(logOptions(fs), extent)), [
    ...["5.log", "5.idx", "sync", "4.log", "4.idx", "sync", "3.log", "3.idx", "sync"],
    ...["0.log", "0.idx", "sync", "1.log", "1.idx", "sync"],
  ]);
});

test("a trim removes from the front, each segment durably before the next", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const log = await newLog(logOptions(fs, { segmentRecordsMax: 1 }));
  for (let record = 0; record < 3; record += 1) appendRaw(log, [utf8("x")]);
  await log.sync();
  assert.deepEqual(await removals(fs, () => log.trimBefore(toOffset(2))), [
    ...["0.log", "0.idx", "sync", "1.log", "1.idx", "sync"],
  ]);
  log.roll();
  // The log's next segment must be there for good before its last one with records goes.
  assert.deepEqual(await removals(fs, () => log.trimBefore(toOffset(3))), [
    ...["sync", "2.log", "2.idx", "sync"],
  ]);
});

/** Removals and syncs of the directory that `work` does, in order. */
async function removals(fs: SimFileSystem, work: () => Promise<unknown>): Promise<string[]> {
  const seen: string[] = [];
  fs.onStep((_step, op, path) => {
    if (op === "remove") seen.push(path.slice(-5));
    if (op === "syncDir") seen.push("sync");
  });
  await work();
  fs.onStep(undefined);
  return seen;
}
