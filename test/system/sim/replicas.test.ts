// @tiers fast ci release
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { GENERATORS } from "./replicas/commands.ts";
import { ACTIVITIES } from "./replicas/faults.ts";
import { type ReplicasResult, runReplicas } from "./replicas/run.ts";

const CI_SEED_COUNT = 14;
const SEED_COUNT = isAtLeast("release") ? 200 : isAtLeast("ci") ? CI_SEED_COUNT : 2;

const results = new Map<number, ReplicasResult>();

for (const seed of seedsFromEnv(SEED_COUNT)) {
  test(`replicas agree after every entry, and converge after faults (seed ${seed})`, async () => {
    const result = await runReplicas(seed);
    results.set(seed, result);
    const replay = `Repeat it: npm run sim -- --replicas --seed ${seed} --log`;
    assert.deepEqual(result.violations, [], `${result.violations.join("\n")}\n${replay}`);
    assert.ok(result.counts.has("command: append"), replay);
  });
}

test("the seeds apply every kind of command, and interrupt all work", fromTier("release"), () => {
  const wanted = [
    ...Object.keys(GENERATORS).map((kind) => `command: ${kind}`),
    ...ACTIVITIES.map((activity) => `interrupted: ${activity}`),
  ];
  const all = [...results.values()];
  const missing = wanted.filter((name) => !all.some(({ counts }) => counts.has(name)));
  assert.deepEqual(missing, []);
});

test("a run is a function of its seed", fromTier("release"), async () => {
  for (const [seed, result] of [...results].slice(0, 5))
    assert.deepEqual(await runReplicas(seed), result);
});
