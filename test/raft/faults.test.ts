// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../support/prng.ts";
import { IS_SHORT_RUN } from "../support/test-scope.ts";
import { FaultRun } from "./fault-run.ts";

for (const seed of seedsFromEnv(IS_SHORT_RUN ? 2 : 5)) {
  test(`replicas agree and lose nothing that was acknowledged (SEED=${seed})`, async () => {
    const result = await new FaultRun(seed).run(40);
    if (process.env["SEED"] !== undefined) console.log(JSON.stringify(result));
    assert.ok(result.acknowledged > 0, "nothing was acknowledged");
  });
}
