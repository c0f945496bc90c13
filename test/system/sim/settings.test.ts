// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast } from "../../support/tier.ts";
import { drawnSettings } from "./product/actors/settings.ts";
import { READER_COUNTS } from "./product/keys/reader.ts";
import { runProduct } from "./product/run.ts";

/** The odd seeds found wrong trims in 0.11.0. Only even seeds draw prefixes and erasure. */
const SEEDS = isAtLeast("release") ? [7, 9, 21, 2] : [7, 2];

/** Every change of the product changes all runs. These seeds run only as long as an operation has not happened. */
const SPARE_SEEDS = Array.from({ length: 20 }, (_, at) => 101 + at);

const DECLARED = drawnSettings({ hasKeyFeatures: true }).counts;

const reached = new Set<string>();

async function run(seed: number): Promise<void> {
  const { violations, counts } = await runProduct(seed, { isSettingsOnly: true });
  const replay = `Repeat it: npm run suite -- sim --settings --seed ${seed} --trace FILE`;
  assert.equal(violations.length, 0, [...violations, replay].join("\n"));
  for (const name of counts.keys()) reached.add(name);
}

for (const seed of seedsFromEnv(SEEDS))
  test(`new replicas and restores keep what a topic's settings keep (seed ${seed})`, () =>
    run(seed));

test("every operation of the runs with drawn settings has happened", {
  skip: !isAtLeast("release") || process.env["SEED"] !== undefined,
}, async () => {
  const missing = () => DECLARED.filter((name) => !reached.has(name));
  for (const seed of SPARE_SEEDS) if (missing().length > 0) await run(seed);
  // These runs reach the other cases of that reader only by chance. `keys.test.ts` requires them.
  for (const name of READER_COUNTS) if (!DECLARED.includes(name)) reached.delete(name);
  assert.deepEqual([...reached].sort(), DECLARED.toSorted());
});
