// @tiers ci release
// @runtimes node
// @schedule background

// Goal: prefixes and lists return exactly the right records, an erasure removes only the history of a deleted key, and
// nothing brings that back. Method: see product/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { KEY_FEATURES } from "./product/features.ts";
import { MUTANTS } from "./product/keys/mutants.ts";
import { runProduct } from "./product/run.ts";

/** Odd seeds have one server. Even ones have three, which repairs and copies need. */
const SEEDS = isAtLeast("release") ? [1, 2, 3, 4] : [2];
/** These run only as long as a rare event has not happened. */
const SPARE_SEEDS = [6, 8, 10, 12, 14, 16];
const SECONDS = isAtLeast("release") ? 60 : 20;

const MUTANT_SEEDS = [1, 3, 5, 7];

const reached = new Set<string>();

async function run(seed: number): Promise<void> {
  const { violations, counts } = await runProduct(seed, {
    isKeysOnly: true,
    workMs: SECONDS * 1_000,
  });
  const replay = `Repeat it: npm run suite -- sim --keys --seed ${seed} --seconds ${SECONDS} --trace FILE`;
  assert.equal(violations.length, 0, [...violations, replay].join("\n"));
  for (const name of counts.keys()) reached.add(name);
}

for (const seed of seedsFromEnv(SEEDS))
  test(`prefixes, lists and erasure keep their promises under faults (seed ${seed})`, () =>
    run(seed));

test("every case of prefixes, lists and erasure has happened", {
  skip: !isAtLeast("release") || process.env["SEED"] !== undefined,
}, async () => {
  const declared = KEY_FEATURES.flatMap(({ counts }) => counts);
  const missing = () => declared.filter((name) => name.startsWith("keys:") && !reached.has(name));
  for (const seed of SPARE_SEEDS) if (missing().length > 0) await run(seed);
  assert.deepEqual(missing(), []);
});

for (const [name, { introduce, violation }] of Object.entries(MUTANTS)) {
  test(`the model notices if ${name}`, fromTier("release"), async (context) => {
    introduce(context.mock);
    let first: string | undefined;
    for (const seed of MUTANT_SEEDS)
      first ??= (await runProduct(seed, { isKeysOnly: true, workMs: 15_000 })).violations[0];
    assert.match(first ?? "no violation", violation);
  });
}
