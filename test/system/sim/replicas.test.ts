// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { GENERATORS } from "./replicas/commands.ts";
import { ACTIVITIES } from "./replicas/faults.ts";
import { FOCUSES, type FocusName } from "./replicas/focus.ts";
import { REPLICA_MUTANTS } from "./replicas/mutants.ts";
import { type ReplicasResult, runReplicas } from "./replicas/run.ts";

const SEED_COUNT = isAtLeast("release") ? 200 : 10;

/** Most seeds of its focus find a mutant, and the search ends at the first. Every change of the product changes all runs. */
const MUTANT_SEED_COUNT_MAX = 20;

const results = new Map<number, ReplicasResult>();
const withSplits: ReplicasResult["counts"][] = [];

for (const seed of seedsFromEnv(SEED_COUNT)) {
  test(`replicas agree after every entry, and converge after faults (seed ${seed})`, async () => {
    const result = await runReplicas(seed);
    results.set(seed, result);
    const replay = `Repeat it: npm run suite -- sim --replicas --seed ${seed} --log`;
    assert.deepEqual(result.violations, [], `${result.violations.join("\n")}\n${replay}`);
    assert.ok(result.counts.has("command: append"), replay);
  });
}

// These runs also show that a search below fails only because of its mutant.
for (const focus of Object.keys(FOCUSES) as FocusName[]) {
  for (const seed of seedsFromEnv(SEED_COUNT / 10)) {
    test(`replicas agree in a run with a focus on ${focus} (seed ${seed})`, async () => {
      const { violations, counts } = await runReplicas(seed, { focus });
      if (focus === "splits") withSplits.push(counts);
      const replay = `Repeat it: npm run suite -- sim --replicas --focus ${focus} --seed ${seed} --log`;
      assert.deepEqual(violations, [], `${violations.join("\n")}\n${replay}`);
    });
  }
}

for (const [name, { violation }] of Object.entries(REPLICA_MUTANTS)) {
  test(`the first seeds find a replica that ${name}`, () => {
    // A mutant edits modules as they are loaded, so it needs a new process.
    const flags = [
      "--replicas",
      "--mutant",
      name,
      "--seed",
      "1",
      "--seeds",
      `${MUTANT_SEED_COUNT_MAX}`,
    ];
    const command = ["scripts/suites/sim.ts", ...flags];
    const { stdout, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
    assert.match(stdout, violation, `${stderr}${stdout}`);
  });
}

test("the seeds apply every kind of command, and interrupt all work", fromTier("release"), () => {
  const wanted = [
    ...Object.keys(GENERATORS).map((kind) => `command: ${kind}`),
    ...ACTIVITIES.map((activity) => `interrupted: ${activity}`),
    "comparison with an old server",
    "repeated snapshot",
    "erased record in the conflict window",
    "filtered read",
    "offline quarantine",
    "power cut before an adoption",
    "wrong outcome: reported",
    "wrong outcome: set aside",
  ];
  const all = [...[...results.values()].map(({ counts }) => counts), ...withSplits];
  const missing = wanted.filter((name) => !all.some((counts) => counts.has(name)));
  assert.deepEqual(missing, []);
});

test("a run is a function of its seed", fromTier("release"), async () => {
  for (const [seed, result] of [...results].slice(0, 5))
    assert.deepEqual(await runReplicas(seed), result);
});
