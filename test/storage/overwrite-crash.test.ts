// @runtimes bun node

// Goal: overwriting loses or changes no other record, shows no reader a torn frame, and is permanent once it has resolved.
// Method: random records are removed from a segment of each layout, beside readers of every kind, and with a power cut or a
// `kill -9` at every change of the disk. The start that follows is interrupted too.
// Replay one run: SEED=17 node --test test/storage/overwrite-crash.test.ts
import assert from "node:assert/strict";
import { test } from "node:test";
import { REDO_NAME } from "../../src/storage/layout.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogExtent } from "../../src/storage/log-types.ts";
import { SimCrash, SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { DIR } from "./fixture.ts";
import {
  ENTRY_RECORDS,
  fillLog,
  LAYOUTS,
  optionsOf,
  READERS,
  type Records,
  removalOf,
  secretOf,
  tearingWrites,
  without,
} from "./overwritten-log.ts";

/** A few offsets, and sometimes a whole entry. */
function pickOffsets(random: () => number, end: number): number[] {
  const entry = random() < 0.4 ? integerFrom(random, 0, end / ENTRY_RECORDS - 1) : -1;
  return Array.from({ length: end }, (_, offset) => offset).filter(
    (offset) => random() < 0.12 || Math.floor(offset / ENTRY_RECORDS) === entry,
  );
}

/** All other records are unchanged, and each of the removed ones is unchanged or gone. */
function assertOnlyRemoved(found: Records, all: Records, removed: readonly number[]): void {
  const gone = removed.filter((offset) => !found.has(offset));
  assert.deepEqual(found, without(all, gone));
}

function interrupt(fs: SimFileSystem, random: () => number): SimFileSystem {
  if (random() < 0.7) fs.crash();
  return fs.reopen();
}

/** Starts until a start is not interrupted. */
async function restart(stopped: SimFileSystem, extent: LogExtent, random: () => number) {
  for (let fs = stopped; ; fs = interrupt(fs, random)) {
    if (random() < 0.5) fs.stopAtChange(integerFrom(random, 1, 12));
    const log = await Log.openAt(optionsOf(fs), extent).catch((error) =>
      assert.ok(fs.isStopped, error),
    );
    fs.onStep(undefined);
    if (log && !fs.isStopped) return { fs, log };
  }
}

for (const layout of LAYOUTS) {
  test(`a crash at any step of overwriting a ${layout} segment harms no other record`, async () => {
    for (const seed of seedsFromEnv(3)) {
      const random = makeRandom(seed);
      const original = new SimFileSystem(random);
      const { extent, log: first, records } = await fillLog(optionsOf(original), layout, random);
      const end = first.nextOffset;
      const removed = pickOffsets(random, end);
      for (let [change, isDone] = [1, false]; !isDone; change += 1) {
        const running = SimFileSystem.fromDump(random, original.dump());
        const before = await Log.openAt(optionsOf(running), extent);
        running.stopAtChange(change);
        isDone = await before.overwrite(0, end, removalOf(removed)).then(
          (isOverwritten) => assert.ok(isOverwritten, `seed ${seed}`) ?? true,
          (error) => assert.ok(running.isStopped, error) ?? false,
        );
        const stopped = interrupt(running, random);
        const offline = await Log.openReadOnly(optionsOf(stopped));
        assertOnlyRemoved(await READERS.scan(offline), records, removed);

        const { fs, log } = await restart(stopped, extent, random);
        assert.equal(await fs.exists(`${DIR}/${REDO_NAME}`), false);
        const found = await READERS.scan(log);
        assertOnlyRemoved(found, records, removed);
        if (!isDone) assert.ok(await log.overwrite(0, end, removalOf(removed)));
        fs.crash();
        const last = fs.reopen();
        const files = Buffer.concat([...last.dump().values()]);
        for (const offset of removed) assert.ok(!files.includes(secretOf(offset)), `seed ${seed}`);
        const after = await Log.openAt(optionsOf(last), extent);
        assert.deepEqual(await READERS.scan(after), without(records, removed), `seed ${seed}`);
      }
    }
  });

  test(`readers of a ${layout} segment get whole frames while it is overwritten, and no removed record afterwards`, async () => {
    for (const seed of seedsFromEnv(3)) {
      const random = makeRandom(seed);
      const fs = tearingWrites(new SimFileSystem(random, { turnsMax: 12 }));
      const filled = await fillLog(optionsOf(fs), layout, random);
      const { log } = filled;
      let { records } = filled;
      for (let round = 0; round < 3; round += 1) {
        const removed = pickOffsets(random, log.nextOffset);
        let isDone = false;
        const reading = Object.values(READERS).map(async (read) => {
          while (!isDone) assertOnlyRemoved(await read(log), records, removed);
        });
        const earlierCopy = READERS.copy(log);
        const overwriting = log.overwrite(0, log.nextOffset, removalOf(removed)).finally(() => {
          isDone = true;
        });
        await Promise.all([overwriting, ...reading]);
        assert.ok(await overwriting, `seed ${seed}`);
        assert.deepEqual(await earlierCopy, records);
        records = without(records, removed);
        for (const read of Object.values(READERS)) assert.deepEqual(await read(log), records);
      }
    }
  });
}

test("a start syncs the redo file of a killed server before it overwrites a frame", async () => {
  for (const seed of seedsFromEnv(12)) {
    const random = makeRandom(seed);
    const killed = new SimFileSystem(random);
    const { extent, log, records } = await fillLog(optionsOf(killed), "dense", random, 1);
    const stopAtSync = (fs: SimFileSystem, name: string) =>
      fs.onStep((_, op, path) => {
        if (op === "sync" && path.endsWith(name)) throw new SimCrash();
      });
    stopAtSync(killed, REDO_NAME);
    await assert.rejects(log.overwrite(0, ENTRY_RECORDS, removalOf([2, 5, 8])));
    const starting = killed.reopen();
    stopAtSync(starting, ".log");
    await assert.rejects(Log.openAt(optionsOf(starting), extent));
    starting.crash(0.5);
    const after = await Log.openAt(optionsOf(starting.reopen()), extent);
    assertOnlyRemoved(await READERS.scan(after), records, [2, 5, 8]);
  }
});
