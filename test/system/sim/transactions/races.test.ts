// @tiers ci
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { test } from "node:test";
import { WRITE_CYCLE } from "../product/transactions/checker.ts";
import { MUTANTS } from "../product/transactions/mutants.ts";
import { RACES } from "../product/transactions/races.ts";
import { runScript } from "../product/transactions/stage.ts";

for (const [name, script] of Object.entries(RACES)) {
  test(`transactions keep their promises when ${name}`, async () => {
    const { violations, counts } = await runScript(script);
    assert.deepEqual(violations, []);
    // Kafka's protocol does not isolate writes, so the model counts this anomaly and does not report it.
    assert.equal(
      counts.has(WRITE_CYCLE),
      script === RACES["two producers write to two partitions in opposite orders"],
    );
  });
}

for (const [name, { introduce, race, violation }] of Object.entries(MUTANTS)) {
  test(`the model notices if ${name}`, async (context) => {
    introduce(context.mock);
    const [first = "no violation"] = (await runScript(RACES[race])).violations;
    assert.match(first, violation);
  });
}
