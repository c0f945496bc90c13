// @tiers ci release
// @runtimes node
// @needs go

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { describeScenario, scenarioOf } from "./scenario.ts";
import { runSeed, type SeedResult } from "./sim.ts";

/**
 * Some seconds on one core: short runs with few calls, in which each fault and each change comes at least four times.
 * CI runs five of them, and `npm run suite -- sim` runs as many others as one likes.
 */
const SEEDS = [9, 12, 199, 1574, 2267, ...(isAtLeast("release") ? [11, 18, 24, 1142] : [])];

/** Of them those that are run twice. */
const REPEATED = [9, 2267];

const runs = new Map<number, SeedResult>();

// Goal: no acknowledged record is lost, repeated, moved or changed, and clients are told the truth, whatever happens
// to machines, disks, links, clocks and the cluster's members, in any order; and when it ends, all works again.
// Method: whole servers on simulated machines, on one thread; clients and operators at any of them; faults from a
// seed; then checks of every replica, of what each Raft core was told, and of all answers (see ending.ts,
// group-views.ts, porcupine/). Replay one: npm run suite -- sim --seed 17
for (const seed of seedsFromEnv(SEEDS)) {
  test(`what clients are told holds, and all is well in the end (seed ${seed}: ${describeScenario(scenarioOf(seed))})`, async () => {
    const run = await runSeed(seed);
    runs.set(seed, run);
    assert.deepEqual(run.violations, []);
    assert.ok((run.summary["ok"] ?? 0) > 0, "nothing was done at all");
  });
}

test("a run is a function of its seed", fromTier("release"), async () => {
  // Together they have nearly all kinds of faults, all changes, and workers.
  for (const seed of seedsFromEnv(REPEATED).slice(0, REPEATED.length)) {
    const { summary, digest } = runs.get(seed) ?? (await runSeed(seed));
    const again = await runSeed(seed);
    assert.deepEqual(again.summary, summary);
    assert.equal(again.digest, digest);
  }
  const digests = new Set(Array.from(runs.values(), ({ digest }) => digest));
  assert.equal(digests.size, runs.size);
});
