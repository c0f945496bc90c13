// @tiers ci release
// @runtimes node
// @schedule background

// Goal: every feature keeps its guarantees for each key while topics split, servers fail, and replicas are removed and added.
// Method: see product/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast } from "../../support/tier.ts";
import { runProduct } from "./product/run.ts";
import { SPLIT_FEATURES } from "./product/splits/features.ts";

/** Odd seeds have one server, even ones three. The first two have every feature between them, and the last two each have all. */
const SEEDS = isAtLeast("release") ? [1, 2, 3, 4, 5, 6] : [1, 2];
/** These run only as long as a rare operation has not happened. */
const SPARE_SEEDS = Array.from({ length: 10 }, (_, at) => 7 + at);
const SECONDS = 20;

const reached = new Set<string>();

async function run(seed: number): Promise<void> {
  const options = { isSplitOnly: true, workMs: SECONDS * 1_000 };
  const { violations, counts } = await runProduct(seed, options);
  const replay = `Repeat it: npm run suite -- sim --split --seed ${seed} --seconds ${SECONDS} --trace FILE`;
  assert.equal(violations.length, 0, [...violations, replay].join("\n"));
  for (const name of counts.keys()) reached.add(name);
}

for (const seed of seedsFromEnv(SEEDS))
  test(`all features keep their guarantees while topics split (seed ${seed})`, () => run(seed));

test("every operation and every fault of the runs with splits has happened", {
  skip: !isAtLeast("release") || process.env["SEED"] !== undefined,
}, async () => {
  const declared = SPLIT_FEATURES.flatMap(({ counts }) => counts);
  const missing = () => declared.filter((name) => !reached.has(name));
  for (const seed of SPARE_SEEDS) if (missing().length > 0) await run(seed);
  assert.deepEqual(missing(), []);
});
