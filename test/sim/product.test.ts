// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../support/prng.ts";
import { FEATURES } from "./product/features.ts";
import { type ProductResult, runProduct, serverCountOf } from "./product/run.ts";

/** Odd seeds have one server, even ones three. */
const SEEDS = [1, 2];

/** Every change of the product changes all runs. These seeds run only as long as a rare operation has not happened. */
const SPARE_SEEDS = [3, 5, 7, 9, 11, 13, 15, 17, 19, 21];

const results = new Map<number, ProductResult>();

/** Runs a seed once, and asserts that it violates no property. */
async function resultOf(seed: number): Promise<ProductResult> {
  const result = results.get(seed) ?? (await runProduct(seed));
  results.set(seed, result);
  const replay = `Repeat it: npm run sim -- --product --seed ${seed} --trace FILE`;
  assert.equal(result.violations.length, 0, [...result.violations, replay].join("\n"));
  return result;
}

// Goal: where features meet, an acknowledged record is readable exactly once, a restore equals the state at its time,
// and nobody sees or changes what they may not.
// Method: see docs/adr/0038-model-of-the-whole-product.md.
for (const seed of seedsFromEnv(SEEDS)) {
  test(`all features keep their promises together (seed ${seed}, servers ${serverCountOf(seed)})`, async () => {
    await resultOf(seed);
  });
}

test("every operation and every fault of the model has happened", {
  skip: process.env["SEED"] !== undefined,
}, async () => {
  const declared = FEATURES.flatMap(({ counts }) => counts);
  const reached = new Set<string>();
  for (const seed of [...SEEDS, ...SPARE_SEEDS]) {
    for (const name of (await resultOf(seed)).counts.keys()) reached.add(name);
    if (declared.every((name) => reached.has(name))) break;
  }
  // This also fails for a count that no feature declares.
  assert.deepEqual([...reached].sort(), declared.sort());
});

test("a run of the product is a function of its seed", async () => {
  const [seed = 1] = seedsFromEnv(SEEDS);
  assert.deepEqual(await runProduct(seed), await resultOf(seed));
});
