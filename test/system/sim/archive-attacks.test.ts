// @tiers release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { archiveAttacks } from "./product/actors/archive-attacks.ts";
import { ATTACKS } from "./product/archive/attacks.ts";
import { runProduct, serverCountOf } from "./product/run.ts";

const ALL = Object.keys(ATTACKS);

/** These attacks reach the most code. */
const FEW = ["damaged-copy", "damaged-archive", "wrong-clock", "cut-off-leader"];

/** Runs with these attacks are added until every kind of damage and of restore has happened. */
const VARIED = ["damaged-copy", "damaged-archive", "interrupted-restore", "restore-in-place"];
const SEED_MAX = 60;

/** The others run on one server, which is faster. */
const NEED_PEERS = ["cut-off-leader", "other-settings", "moved-archive"];

async function run(seed: number, attacks: readonly string[]) {
  const result = await runProduct(seed, { attacks });
  const flags = attacks.map((name) => `--attack ${name}`).join(" ");
  const replay = `Repeat it: npm run suite -- sim ${flags} --seed ${seed} --trace FILE`;
  assert.equal(result.violations.length, 0, [...result.violations, replay].join("\n"));
  return result;
}

// Goal: a restore that exits with 0 equals its source, and what is intact or repairable can be restored.
// Method: see product/README.md.
for (const seed of seedsFromEnv([2])) {
  test(`a restore from an attacked archive is exact or fails (seed ${seed}, servers ${serverCountOf(seed)})`, async () => {
    await run(seed, FEW);
  });
}

const isReplay = process.env["SEED"] !== undefined;

test("every attack on the archive and every kind of restore has happened", {
  skip: isReplay,
}, async () => {
  const declared = archiveAttacks(ALL).counts;
  const reached = new Set<string>();
  const note = async (seed: number, attacks: readonly string[]) => {
    for (const name of (await run(seed, attacks)).counts.keys())
      if (name.startsWith("archive:")) reached.add(name);
  };
  for (const name of ALL) await note(NEED_PEERS.includes(name) ? 2 : 1, [name]);
  const isMissing = (name: string) => !reached.has(name);
  for (let seed = 1; seed <= SEED_MAX && declared.some(isMissing); seed += 2)
    await note(seed, VARIED);
  assert.deepEqual([...reached].sort(), [...declared].sort());
});

test("a run that attacks the archive is a function of its seed", {
  skip: isReplay,
}, async () => {
  assert.deepEqual(await run(1, FEW), await run(1, FEW));
});
