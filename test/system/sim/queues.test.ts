// @tiers ci release
// @runtimes node
// @schedule background

// Goal: a job that fails, crashes its worker or cannot be decoded delays only its own key, and healthy jobs finish without
// an operator. No removal of records loses a job. Method: see product/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { JOB_LAW } from "./product/actors/job-law.ts";
import { QUEUES } from "./product/actors/queues.ts";
import { type ProductResult, runProduct } from "./product/run.ts";

/** Odd seeds have one server, even ones three. */
const SEEDS = Array.from({ length: isAtLeast("release") ? 20 : 2 }, (_, at) => at + 1);
/** These run only as long as a rare event has not happened. */
const SPARE_SEEDS = [21, 23, 25, 27, 29, 31];

const results = new Map<number, ProductResult>();

async function resultOf(seed: number): Promise<ProductResult> {
  const result = results.get(seed) ?? (await runProduct(seed, { isQueuesOnly: true }));
  results.set(seed, result);
  const replay = `Repeat it: npm run suite -- sim --queues --seed ${seed} --trace FILE`;
  assert.equal(result.violations.length, 0, [...result.violations, replay].join("\n"));
  return result;
}

for (const seed of seedsFromEnv(SEEDS)) {
  test(`bad jobs delay only their own keys (seed ${seed})`, async () => {
    await resultOf(seed);
  });
}

test(
  "the runs reach every state of a job and every failure of a worker",
  fromTier("release"),
  async () => {
    let missing = [...QUEUES.counts, ...JOB_LAW.counts];
    for (const seed of [...SEEDS, ...SPARE_SEEDS]) {
      if (missing.length === 0) break;
      const { counts } = await resultOf(seed);
      missing = missing.filter((name) => !counts.has(name));
    }
    assert.deepEqual(missing, []);
  },
);

test("a run with queues is a function of its seed", async () => {
  assert.deepEqual(await runProduct(1, { isQueuesOnly: true }), await resultOf(1));
});
