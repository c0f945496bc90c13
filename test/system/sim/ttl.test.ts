// @tiers ci release
// @runtimes node
// @schedule background

// Goal: no key expires early or is seen after its deadline, and a lock never has two holders, while leaders change, servers
// restart and clocks jump. Method: see product/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ClockWatch } from "../../../src/cluster/clock-watch.ts";
import { KeyExpiry } from "../../../src/topics/expiry/key-expiry.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast } from "../../support/tier.ts";
import { runProduct } from "./product/run.ts";

/** Odd seeds have one server, even ones three. */
const SEEDS = Array.from({ length: isAtLeast("release") ? 20 : 2 }, (_, at) => at + 1);
const MUTANT_SEEDS = [1, 3, 5, 7, 9];
const SECONDS = 30;

const run = (seed: number) => runProduct(seed, { isTtlOnly: true, workMs: SECONDS * 1_000 });

async function firstViolation(): Promise<string> {
  let first: string | undefined;
  for (const seed of MUTANT_SEEDS) first ??= (await run(seed)).violations[0];
  return first ?? "no violation";
}

for (const seed of seedsFromEnv(SEEDS)) {
  test(`keys expire at their deadlines while clocks jump (seed ${seed})`, async () => {
    const { violations, counts } = await run(seed);
    const replay = `Repeat it: npm run suite -- sim --ttl --seed ${seed} --seconds ${SECONDS} --trace FILE`;
    assert.equal(violations.length, 0, [...violations, replay].join("\n"));
    assert.ok(counts.has("ttl: key expired"), replay);
  });
}

test("the model notices if a leader trusts a clock that has jumped", async ({ mock }) => {
  mock.method(ClockWatch.prototype, "doubtUs", () => 0);
  assert.match(await firstViolation(), /before the deadline/);
});

test("the model notices if a read does not wait for an overdue key", async ({ mock }) => {
  mock.method(KeyExpiry.prototype, "pass", () => undefined);
  assert.match(await firstViolation(), /after its deadline/);
});
