// @tiers release
// @runtimes node
// @needs go

import assert from "node:assert/strict";
import { test } from "node:test";
import { MUTANTS } from "./mutants.ts";
import type { Scenario } from "./scenario.ts";
import { runSeed } from "./sim.ts";

/** Short, and of what mutants do wrong most. */
const HARSH: Partial<Scenario> = {
  machines: 3,
  spares: 0,
  topics: 1,
  clients: 4,
  chaosMs: 15_000,
  isUnsynced: false,
  pauseMsMax: 2_000,
  faults: ["crash", "isolate", "isolate", "one-way", "all-crash"],
  changes: [],
};

/** The first one finds all mutants today; the others are for the day when runs go another way. */
const SEEDS = Array.from({ length: 12 }, (_, at) => at + 3);

// A check that cannot fail is a defect: servers that break a rule must be found out.
for (const [name, mutate] of Object.entries(MUTANTS)) {
  test(`a server that ${name} is found`, async () => {
    for (const seed of SEEDS) {
      const { violations } = await runSeed(seed, { mutate, scenario: HARSH });
      if (violations.length > 0) return;
    }
    assert.fail(`${SEEDS.length} seeds have found nothing`);
  });
}
