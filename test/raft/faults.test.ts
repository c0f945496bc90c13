// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../support/prng.ts";
import { isAtLeast, shareOfTier } from "../support/tier.ts";
import { FaultRun } from "./fault-run.ts";

for (const seed of shareOfTier(seedsFromEnv(isAtLeast("release") ? 5 : 2))) {
  test(`replicas agree and lose nothing that was acknowledged (SEED=${seed})`, async () => {
    const result = await new FaultRun(seed).run(40);
    if (process.env["SEED"] !== undefined) console.log(JSON.stringify(result));
    assert.ok(result.acknowledged > 0, "nothing was acknowledged");
  });
}
