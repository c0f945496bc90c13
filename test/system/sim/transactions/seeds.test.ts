// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../../support/prng.ts";
import { isAtLeast } from "../../../support/tier.ts";
import { TRANSACTION_FEATURES } from "../product/features.ts";
import { runProduct } from "../product/run.ts";

const SEEDS = seedsFromEnv([2, 7]);
/** These run only as long as a rare operation has not happened. */
const SPARE_SEEDS = [11, 1, 5, 4, 9, 13, 15, 17, 19, 3];

test("transactions are atomic and pipelines exactly-once for every reader, under random faults", async () => {
  const declared = TRANSACTION_FEATURES.flatMap(({ counts }) => counts);
  const missing = new Set(declared.filter((name) => name.startsWith("transactions:")));
  const run = async (seed: number) => {
    const { counts, violations } = await runProduct(seed, { isTransactionsOnly: true });
    const replay = `Repeat it: npm run suite -- sim --transactions --seed ${seed} --trace FILE`;
    assert.equal(violations.length, 0, [...violations, replay].join("\n"));
    for (const name of counts.keys()) missing.delete(name);
  };
  for (const seed of SEEDS) await run(seed);
  if (!isAtLeast("release")) return;
  for (const seed of SPARE_SEEDS) if (missing.size > 0) await run(seed);
  assert.deepEqual([...missing], []);
});
