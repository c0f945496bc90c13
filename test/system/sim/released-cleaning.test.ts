// @tiers ci release
// @runtimes node
// @needs git

// Goal: the cleaner removes exactly the records that the erasers and the compactor of version 0.22.0 remove. Method: replicas of
// both versions apply the same random entries, and the records in their files are compared after each round.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { MIB } from "../../../src/base/units.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { Mirror, shortSpill } from "../../topics/cleanup/mirror.ts";
import { RemovingHistory, recordsInFiles } from "../../topics/cleanup/removing-history.ts";
import { extractRevision } from "../released/extract.ts";

const REVISION = "7864cfcf";
const SEEDS = seedsFromEnv(25);

/** The replica of the release's own tests. */
async function loadMirror(): Promise<typeof import("../../topics/cleanup/mirror.ts")> {
  // Inside the checkout, its modules find the packages.
  mkdirSync("dist/released", { recursive: true });
  const dir = mkdtempSync(resolve("dist/released", "cleaning-"));
  try {
    extractRevision(REVISION, dir, ["package.json", "src", "test"]);
    return await import(pathToFileURL(join(dir, "test/topics/cleanup/mirror.ts")).href);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

type ReleasedErasers = Record<
  "keyEraser" | "compactor" | "eraser" | "trimmedEraser",
  { run(host: unknown, onWaiting: () => Promise<void>): Promise<void> }
>;

test("the cleaner leaves the same records in the files as version 0.22.0", async (t) => {
  const released = await loadMirror();
  let removedCount = 0;
  const used = new Set<string>();
  for (const seed of SEEDS) {
    const random = makeRandom(seed);
    const limits = { segmentBytesMax: seed % 3 === 0 ? 40_000 : 2_000, segmentRecordsMax: 1_000 };
    const history = new RemovingHistory(random);
    const old = new released.Mirror(random, limits, MIB);
    // They differ in whether the keys fit into memory, and whether records may be overwritten in place.
    const mirrors = [MIB, 100, MIB, 100].map((keyBytesMax, at) =>
      Object.assign(new Mirror(random, limits, keyBytesMax), { featureLevel: 25 + (at >> 1) }),
    );
    const all = [old, ...mirrors];
    for (const mirror of all) await mirror.open();
    for (let round = 0; round < 6; round += 1) {
      history.addRound();
      const erasesTrimmed = random() < 0.3 && history.state.keyErasure.endOffset > 0;
      for (const mirror of all) {
        mirror.apply(history);
        if (erasesTrimmed) mirror.replica.trimmedEraser.request(mirror.appliedIndex);
      }
      const { keyEraser, compactor, eraser, trimmedEraser } =
        old.replica as unknown as ReleasedErasers;
      const host = released.plainHost(old.fs, () => old.checkpoint());
      for (const one of [keyEraser, compactor, eraser, trimmedEraser])
        await one.run(host, async () => {});
      // Which trimmed records remain depends on where the segments begin.
      const from = erasesTrimmed ? 0 : history.state.startOffset;
      const expected = await recordsInFiles(old, from);
      for (const [at, mirror] of mirrors.entries()) {
        // In every third round, the disk soon has no room for spilled keys.
        const writeCount = (seed + round) % 3 === 0 ? at : Number.POSITIVE_INFINITY;
        await mirror.compact({ spill: shortSpill(mirror.fs, writeCount) });
        const where = `seed ${seed}, round ${round}, replica ${at}`;
        assert.deepEqual(await recordsInFiles(mirror, from), expected, where);
        assert.equal(mirror.replica.cleaner.isDue, false, where);
      }
    }
    const { compaction, nextOffset, orphanErasure, startOffset, transactions } = history.state;
    if (compaction.removedTombstonesEnd > 0) used.add("tombstones");
    if (orphanErasure.id > 0) used.add("orphans");
    if (transactions.abortedErasedEnd > 0) used.add("aborted records");
    removedCount += nextOffset - startOffset - (await recordsInFiles(old, startOffset)).length;
  }
  if (SEEDS.length > 1) assert.ok(used.size === 3 && removedCount > 20 * SEEDS.length);
  t.diagnostic(`${removedCount} records were removed`);
});
