import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../src/base/units.ts";
import type { Journal } from "../../src/journal/journal.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { append, newReplica, openJournal } from "./journal-harness.ts";
import { appendMany, names, opened, SMALL } from "./small-journal.ts";

// Goal: the journal has its files ready for a heavy load, and knows the latency of its disk. All times are simulated.

/** Fills about eight files, and then frees them at once, as a checkpoint does during an import. */
async function fillAndFree(journal: Journal): Promise<void> {
  await appendMany(journal, 56);
  journal.setCheckpoint(1, journal.lastIndex(1), 1);
  await journal.freeFiles();
}

test("a load that frees many files at a time uses them all again", async () => {
  const { fs, journal } = await opened();
  journal.limitFreeFiles(MIB);
  await fillAndFree(journal);
  await fillAndFree(journal);
  const fileCount = names(fs, ".wal").length + names(fs, ".free").length;
  fs.failNext({ op: "remove", path: /\.free$/, times: 1e6 }, "EIO");
  for (let round = 0; round < 3; round += 1) await fillAndFree(journal);
  assert.ok(names(fs, ".free").length >= 6);
  assert.ok(names(fs, ".wal").length + names(fs, ".free").length <= fileCount + 1);
});

test("free files are given back when space is short, and when the load has ended", async () => {
  const { fs, journal, clock } = await opened();
  const freeCountAt = async (bytesMax: number) => {
    journal.limitFreeFiles(bytesMax);
    await journal.idle();
    return names(fs, ".free").length;
  };
  await freeCountAt(MIB);
  await fillAndFree(journal);
  assert.equal(await freeCountAt(3 * SMALL.fileBytes), 5);
  await clock.advance(20_000);
  assert.equal(await freeCountAt(MIB), 5);
  await clock.advance(20_000);
  assert.equal(await freeCountAt(MIB), 2);
  await fillAndFree(journal);
  assert.equal(await freeCountAt(0), 2);
});

/** Appends 24 MiB to a new journal, with 8 MiB in flight, on a disk whose syncs use its bandwidth one after the other. */
async function load(syncMs: number, bytesPerMs: number) {
  const clock = new SimClock();
  let busyUntilMs = 0;
  let zerosMax = 0;
  const latency = (op: string, _path: string, bytes: number) => {
    if (!op.startsWith("sync") && bytes === 0) return undefined;
    if (op === "sync") zerosMax = Math.max(zerosMax, bytes);
    busyUntilMs = Math.max(busyUntilMs, clock.monotonicMs()) + bytes / bytesPerMs;
    const delayMs = busyUntilMs - clock.monotonicMs() + syncMs;
    return new Promise<void>((resolve) => clock.schedule(delayMs, resolve));
  };
  let result: { latencyMs: number; elapsedMs: number } | undefined;
  const fs = new SimFileSystem(makeRandom(1), { latency });
  void openJournal(fs, { clock, fileBytes: 64 * MIB }).then(async ({ journal }) => {
    await journal.addReplica(newReplica(1));
    const startMs = clock.monotonicMs();
    const payload = [new Uint8Array(256 * KIB)];
    let index = 1;
    const write = async () => {
      while (index <= 96) {
        index += 1;
        await append(journal, [{ replicaId: 1, index, term: 1, kind: 0, payload }]);
      }
    };
    await Promise.all(Array.from({ length: 32 }, write));
    result = { latencyMs: journal.syncLatencyMs, elapsedMs: clock.monotonicMs() - startMs };
  });
  while (result === undefined) await clock.advance(20);
  return { ...result, zerosMax };
}

test("a new journal grows quickly although syncs are slow", async () => {
  const { elapsedMs, latencyMs } = await load(100, 500_000);
  // With a sync for each 512 KiB of zeros, it would take 48 syncs.
  assert.ok(elapsedMs <= 15 * 100, `${elapsedMs} ms`);
  assert.ok(latencyMs >= 100 && latencyMs < 120, `${latencyMs} ms`);
});

test("a low bandwidth is not taken for latency, and keeps the steps of zeros small", async () => {
  const { latencyMs, zerosMax } = await load(1, 10_000);
  assert.ok(latencyMs < 60, `${latencyMs} ms`);
  assert.ok(zerosMax <= 520 * KIB, `${zerosMax} bytes`);
});
