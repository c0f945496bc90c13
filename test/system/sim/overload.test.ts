// @tiers ci release
// @runtimes bun
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import type { Overload } from "./product/overload/feature.ts";
import { runProduct } from "./product/run.ts";

// Goal: load alone never moves a leader, makes a server stale or fails a client that retries. All times are simulated.

const IMPORT: Overload = {
  disks: [25, 25, 25],
  links: [],
  topicCount: 1,
  partitions: 12,
  replicationFactor: 3,
  writerCount: 48,
  megabytes: 80,
};

async function run(overload: Partial<Overload>, seed = 4) {
  const { violations, counts } = await runProduct(seed, { overload });
  assert.deepEqual(violations, []);
  return {
    megabytesPerSecond: (counts.get("overload: kB/s of the import") ?? Number.NaN) / 1_000,
    medianMs: counts.get("overload: ms of the median small append") ?? Number.NaN,
  };
}

test("an import fills equal disks' bandwidth, and other topics wait for only a few of its batches", async () => {
  const { megabytesPerSecond, medianMs } = await run(IMPORT);
  // A new server writes each byte three times: it allocates the journal, and writes the journal and the topic.
  assert.ok(megabytesPerSecond >= (0.9 * 25) / 3, `${megabytesPerSecond} MB/s`);
  const megabytesAhead = (megabytesPerSecond * medianMs) / 1_000;
  assert.ok(megabytesAhead <= 8, `${megabytesAhead} MB`);
});

test("a follower that cannot keep up with an import does not become stale", async () => {
  await run({ ...IMPORT, disks: [25, 25, 15], megabytes: isAtLeast("release") ? 150 : 80 });
});

test("a busy disk is not slow beside idle ones", fromTier("release"), async () => {
  await run({ ...IMPORT, partitions: 1, replicationFactor: 1, writerCount: 16 });
});

test("appends that wait long for their turn do not fail", fromTier("release"), async () => {
  await run({ ...IMPORT, disks: [12, 12, 12], topicCount: 4, megabytes: 120 });
});

test("an import over narrow links only slows the writer", async () => {
  await run({ ...IMPORT, disks: [], links: [6, 6, 4], megabytes: 60 });
});

for (const seed of isAtLeast("release") ? seedsFromEnv(4) : []) {
  test(`an import only slows the writer (npm run suite -- sim --overload --seed ${seed})`, async () => {
    await run({}, seed);
  });
}
