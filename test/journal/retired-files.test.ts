// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal } from "../../src/journal/journal.ts";
import { SimCrash, type SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { append, entriesOf, entry, openJournal, openWithReplicas } from "./journal-harness.ts";
import { appendMany, names, SMALL } from "./small-journal.ts";

// Goal: after its files are retired and deleted, the journal has no dropped entry, and still has all others.

const SECRET = "secret".padEnd(2_000, "secret");

const hasSecret = (fs: SimFileSystem) =>
  [...fs.dump().values()].some((bytes) => Buffer.from(bytes).includes("secret"));

/** Replica 1 has dropped entries in old, free and reused files. Replica 2 has one that it still needs. */
async function usedJournal(secretCount: number, sync: "always" | "none" = "always", diskSeed = 1) {
  const { clock, fs, journal } = await openWithReplicas(2, { ...SMALL, sync, diskSeed });
  for (let count = 1; count <= secretCount; count += 1) {
    await append(journal, [entry(1, journal.lastIndex(1) + 1, SECRET)]);
    if (count % 20 === 0) journal.setCheckpoint(1, journal.lastIndex(1), 1);
  }
  await append(journal, [entry(2, 2, "kept")]);
  await journal.setCommit(2, 2);
  await journal.idle();
  journal.setCheckpoint(1, journal.lastIndex(1), 1);
  return { clock, fs, journal };
}

async function purge(journal: Journal, replicaIds = [1, 2]): Promise<boolean> {
  return (await journal.retireFiles()) && (await journal.deleteRetiredFiles(replicaIds));
}

test("no old, free or reused file keeps a dropped entry, wherever the journal ends", async () => {
  for (let secretCount = 21; secretCount < 36; secretCount += 1) {
    const { fs, journal } = await usedJournal(secretCount);
    assert.ok(await purge(journal));
    fs.crash();
    assert.equal(hasSecret(fs.reopen()), false, `after ${secretCount} entries`);
  }
});

for (const sync of ["always", "none"] as const)
  test(`reuse overwrites dropped entries, and says so no earlier (sync ${sync})`, async () => {
    for (let secretCount = 21; secretCount < 36; secretCount += 1) {
      const { fs, journal } = await usedJournal(secretCount, sync, secretCount);
      const lastFile = journal.currentFile;
      for (let round = 0; !(await journal.hasOverwritten(lastFile)); round += 1) {
        assert.ok(round < 40, "The files are not reused");
        // These flushes are larger than the first ones, so the files end at other places.
        await append(journal, [entry(1, journal.lastIndex(1) + 1, "x".repeat(9_000))]);
        journal.setCheckpoint(1, journal.lastIndex(1), 1);
        await journal.copyForward([2]);
        await journal.freeFiles();
      }
      fs.crash(0);
      assert.equal(hasSecret(fs.reopen()), false, `after ${secretCount} entries`);
    }
  });

test("a retired file stays while a replica needs it, and further attempts add no files", async () => {
  const { fs, journal } = await usedJournal(1);
  assert.equal(await purge(journal, [1]), false);
  const files = names(fs, ".wal");
  assert.equal(await journal.deleteRetiredFiles([1]), false);
  assert.deepEqual(names(fs, ".wal"), files);
  assert.ok(await journal.deleteRetiredFiles([1, 2]));
  assert.equal(hasSecret(fs), false);
});

/** Makes the files that exist now impossible to rename or delete, as another program does on Windows. @returns a function that ends it */
function holdFiles(fs: SimFileSystem, suffix: string): () => void {
  const held = new Set(names(fs, suffix));
  assert.ok(held.size > 0);
  const [rename, remove] = [fs.rename.bind(fs), fs.remove.bind(fs)];
  const busy = () =>
    Promise.reject(Object.assign(new Error("busy"), { code: "EBUSY", syscall: "rename" }));
  fs.rename = (from, to) => (held.has(from) ? busy() : rename(from, to));
  fs.remove = (path) => (held.has(path) ? busy() : remove(path));
  return () => held.clear();
}

for (const suffix of [".wal", ".free"]) {
  for (const isPurging of [true, false]) {
    const what = isPurging ? "a purge" : "their removal";
    test(`held ${suffix} files delay only ${what}, and no append`, async () => {
      const { clock, fs, journal } = await usedJournal(21);
      await journal.copyForward([2], 1);
      await journal.freeFiles();
      const held = names(fs, suffix);
      const letGo = holdFiles(fs, suffix);
      if (isPurging) assert.equal(await purge(journal), false);
      for (let round = 0; round < 4; round += 1) {
        await appendMany(journal, 30);
        journal.setCheckpoint(1, journal.lastIndex(1), 1);
        await journal.copyForward([2], Number.MAX_SAFE_INTEGER);
        await journal.freeFiles();
        await clock.advance(1_000);
        assert.equal(journal.isOutOfSpace, false);
      }
      letGo();
      await clock.advance(1_000);
      await journal.idle();
      assert.deepEqual(
        names(fs, suffix).filter((name) => held.includes(name)),
        [],
      );
      if (isPurging) assert.ok((await journal.deleteRetiredFiles([1, 2])) && !hasSecret(fs));
      assert.match(JSON.stringify(await entriesOf(journal, 2)), /kept/);
    });
  }
}

for (const sync of ["always", "none"] as const) {
  test(`a power cut at any step of a purge loses no entry (sync ${sync})`, async () => {
    for (let step = 1, isDone = false; !isDone; step += 1) {
      const { fs, journal } = await usedJournal(25, sync, step);
      const stopAt = fs.steps + step;
      fs.onStep((at) => {
        if (at >= stopAt) throw new SimCrash();
      });
      isDone = await purge(journal).catch(() => false);
      assert.ok(isDone || fs.isStopped);
      fs.crash();
      const disk = fs.reopen();
      const next = (await openJournal(disk, { ...SMALL, sync, seed: 2 })).journal;
      assert.match(JSON.stringify(await entriesOf(next, 2)), /kept/, `step ${step}`);
      next.setCheckpoint(1, next.lastIndex(1), 1);
      assert.ok(isDone || (await purge(next)));
      assert.equal(hasSecret(disk), false, `step ${step}`);
    }
  });
}
