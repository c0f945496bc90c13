// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { CHECKS, MINORITY_COUNTS, type MinorityOptions } from "./product/minority/features.ts";
import { runProduct, serverCountOf } from "./product/run.ts";

// Goal: while a minority of the servers stays faulty, every client makes progress within a bounded time.
// Method: see product/README.md.

/** Each of these runs fails with an earlier version. Even seeds have three servers, and odd ones five. */
const REGRESSIONS = [
  ["five servers tolerate the loss of two", 11, "kill", "appends"],
  ["a cut-off server traps no Kafka producer", 2, "cut-off", "kafka-producers"],
  ["a broken link starves no tail", 2, "broken-link", "tails"],
  ["a stalled disk does not delay a revocation", 2, "stalled-disk", "revoked-tokens"],
  ["a slow disk does not set the median append", 2, "slow-disk", "latency"],
  ["a frozen server holds no worker", 2, "freeze", "workers"],
  ["a full disk stops no maintenance on the others", 2, "full-disk", "maintenance"],
  ["a stalled disk stops no maintenance on the others", 2, "stalled-disk", "maintenance"],
] as const;

const reached = new Set<string>();

async function run(seed: number, minority: MinorityOptions = {}) {
  const episodeCount = isAtLeast("release") ? 2 : 1;
  const result = await runProduct(seed, { minority: { ...minority, episodeCount } });
  const flags = [
    ` --episodes ${episodeCount}`,
    ...(minority.faults ?? []).map((name) => ` --fault ${name}`),
    ...(minority.checks ?? []).map((name) => ` --check ${name}`),
  ];
  const replay = `Repeat it: npm run suite -- sim --minority --seed ${seed}${flags.join("")} --trace FILE`;
  assert.equal(result.violations.length, 0, [...result.violations, replay].join("\n"));
  for (const name of result.counts.keys()) reached.add(name);
  return result;
}

for (const [behavior, seed, fault, check] of REGRESSIONS) {
  test(behavior, async () => {
    await run(seed, { faults: [fault], checks: [check] });
  });
}

test("all kinds of clients make progress together", async () => {
  await run(2, { checks: Object.keys(CHECKS) });
});

for (const seed of isAtLeast("release") ? seedsFromEnv(12) : []) {
  test(`clients make progress under mixed faults (seed ${seed}, servers ${serverCountOf(seed, { minority: {} })})`, async () => {
    await run(seed);
  });
}

// None of the seeds above draws this fault.
test("clients make progress while a link works in one direction", fromTier("release"), async () => {
  const { counts } = await run(2, { faults: ["one-way-link"] });
  assert.ok(counts.has("minority: one-way-link"));
});

test("every fault has happened, and every check has been made", {
  skip: !isAtLeast("release") || process.env["SEED"] !== undefined,
}, () => {
  assert.deepEqual(
    MINORITY_COUNTS.filter((name) => !reached.has(name)),
    [],
  );
});

test("a run with a faulty minority is a function of its seed", fromTier("release"), async () => {
  const options = { checks: Object.keys(CHECKS) };
  assert.deepEqual(await run(4, options), await run(4, options));
});
