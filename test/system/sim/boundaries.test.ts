// @tiers ci release
// @runtimes node
// @schedule background

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fromTier } from "../../support/tier.ts";
import { countersAt } from "./product/boundaries/counters.ts";
import { TRUNCATIONS } from "./product/boundaries/truncations.ts";

/** Every change of the product changes all runs. The later ones run only while something has not happened. */
const RUNS = [20, 30, 40, 60, 60].map(
  (seconds, at) => `--transactions --seconds ${seconds} --seed ${2 * at + 2}`,
);

/** Each run needs a new process, because the counters are moved when their modules are loaded. */
function simulate(flags: string) {
  const command = ["scripts/suites/sim.ts", ...flags.split(" ")];
  const { status, stderr, stdout } = spawnSync(process.execPath, command, { encoding: "utf8" });
  const report = `${stderr.slice(-2_000)}${stdout}Repeat it: npm run suite -- sim ${flags}`;
  assert.match(stdout, /^\d passed, \d failed$/m, report);
  return { hasPassed: status === 0, report, stdout };
}

// A counter that is cut to 31 bits is wrong at 2^32 too, so CI needs only that boundary.
for (const [bits, tier] of [
  [32, "ci"],
  [31, "release"],
] as const) {
  test(`the model finds no violation while all counters cross 2^${bits}`, fromTier(tier), () => {
    const missing = new Set(Object.keys(countersAt(2 ** bits)));
    for (const run of RUNS) {
      const { hasPassed, report, stdout } = simulate(`${run} --boundary ${bits}`);
      assert.ok(hasPassed, report);
      for (const [, name = ""] of stdout.matchAll(/^[1-9]\d* crossings: (.+)$/gm))
        missing.delete(name);
      if (missing.size === 0) return;
    }
    assert.fail(`These have not crossed their boundary: ${[...missing].join(", ")}`);
  });
}

test("all features of a single server keep their promises at 2^32", fromTier("release"), () => {
  const { hasPassed, report, stdout } = simulate("--product --seconds 30 --seed 1 --boundary 32");
  assert.ok(hasPassed, report);
  assert.match(stdout, /^[1-9]\d* crossings: offset$/m);
});

for (const name of Object.keys(TRUNCATIONS)) {
  test(`the model notices the truncation "${name}"`, fromTier("release"), () => {
    assert.ok(RUNS.some((run) => !simulate(`${run} --boundary 32 --truncate ${name}`).hasPassed));
  });
}
