// @tiers fast ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast, shareOfTier } from "../../support/tier.ts";
import { FEATURES, KAFKA_FEATURES } from "./product/features.ts";
import { type ProductResult, runProduct, serverCountOf } from "./product/run.ts";
import { WHOLE_READ } from "./product/transactions/observer.ts";

/** Odd seeds have one server, even ones three. */
const SEEDS = [1, 2];

/** The fast tier has only a short run on one server. */
const OPTIONS = isAtLeast("ci") ? {} : { workMs: 10_000 };

/** Every change of the product changes all runs. These seeds run only as long as a rare operation has not happened. */
const SPARE_SEEDS = Array.from({ length: 30 }, (_, index) => 3 + 2 * index);

/** For runs with only Kafka's clients. Those with odd seeds begin with an upgrade. */
const KAFKA_SEEDS = [1];
const SPARE_KAFKA_SEEDS = [2, 3, 4, 5, 6];

const results = new Map<string, ProductResult>();

/** Runs a seed once, and asserts that it violates no property. */
async function resultOf(seed: number, isKafkaOnly = false): Promise<ProductResult> {
  const seconds = OPTIONS.workMs === undefined ? "" : ` --seconds ${OPTIONS.workMs / 1_000}`;
  const flags = `${isKafkaOnly ? "--kafka" : "--product"} --seed ${seed}${seconds}`;
  const result = results.get(flags) ?? (await runProduct(seed, { ...OPTIONS, isKafkaOnly }));
  results.set(flags, result);
  const replay = `Repeat it: npm run suite -- sim ${flags} --trace FILE`;
  assert.equal(result.violations.length, 0, [...result.violations, replay].join("\n"));
  return result;
}

// Goal: where features meet, an acknowledged record is readable exactly once, a restore equals the state at its time,
// and nobody sees or changes what they may not.
// Method: see product/README.md.
for (const seed of shareOfTier(seedsFromEnv(SEEDS))) {
  test(`all features keep their promises together (seed ${seed}, servers ${serverCountOf(seed)})`, async () => {
    await resultOf(seed);
  });
}

// Goal: while leaders change, Kafka's clients see no lost, duplicated or reordered record, and no offset that goes back.
for (const seed of seedsFromEnv(KAFKA_SEEDS)) {
  test(
    `Kafka's clients see no anomaly under frequent faults (seed ${seed})`,
    fromTier("release"),
    async () => {
      await resultOf(seed, true);
    },
  );
}

test("every operation and every fault of the model has happened", {
  skip: !isAtLeast("release") || process.env["SEED"] !== undefined,
}, async () => {
  const declared = [...new Set([...FEATURES, ...KAFKA_FEATURES])].flatMap(({ counts }) => counts);
  const reached = new Set<string>();
  const run = async (seed: number, isKafkaOnly = false) => {
    for (const name of (await resultOf(seed, isKafkaOnly)).counts.keys()) reached.add(name);
  };
  for (const seed of SEEDS) await run(seed);
  for (const seed of KAFKA_SEEDS) await run(seed, true);
  const missing = () => declared.filter((name) => !reached.has(name));
  for (const seed of SPARE_KAFKA_SEEDS)
    if (missing().some((name) => name.startsWith("Kafka:"))) await run(seed, true);
  for (const seed of SPARE_SEEDS) if (missing().length > 0) await run(seed);
  // These runs reach it only by chance. Those with faults in transactions declare it, and must reach it.
  reached.delete(WHOLE_READ);
  // This also fails for a count that no feature declares.
  assert.deepEqual([...reached].sort(), declared.sort());
});

test("a run of the product is a function of its seed", fromTier("release"), async () => {
  const [seed = 1] = seedsFromEnv(SEEDS);
  assert.deepEqual(await runProduct(seed), await resultOf(seed));
});
