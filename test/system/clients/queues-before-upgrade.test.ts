// @tiers ci
// @runtimes node
// @needs go python
// @schedule real-timers

// Goal: each library creates a queue although the cluster cannot store the settings of feature level 18 yet. Method: the
// drivers of the scenarios call a server on a data directory of release 0.13.0.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { extract } from "tar";
import { findAdministratorToken } from "../../../src/server/access-files.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { withServer } from "../released/with-server.ts";
import { startDriver } from "./scenarios/drivers.ts";
import { assertMatch } from "./scenarios/patterns.ts";
import { type Fields, PATIENCE_MS } from "./scenarios/scenario.ts";

test("below feature level 18, createQueue warns only of the settings that were asked for", async (t) => {
  const cwd = makeDirectory("queues");
  t.after(() => removeDirectory(cwd));
  await extract({ file: "test/system/released/6e8faf32/crash.tar.gz", cwd });
  const data = join(cwd, "data");
  await withServer(data, async ({ address }) => {
    const token = await findAdministratorToken(data, () => true);
    for (const language of ["typescript", "python", "go"] as const) {
      const driver = await startDriver(language);
      t.after(() => driver.kill());
      const call = async (op: string, fields: Fields = {}) => {
        const { ok, error } = await driver.send({ op, client: "main", topic: language, ...fields })
          .result;
        assert.equal(error, undefined);
        return ok;
      };
      await call("connect", { urls: [`http://${address}`], token, timeoutMs: PATIENCE_MS });
      await call("createQueue", { group: "new", retentionMs: 9_000, decodeGraceMs: 5_000 });
      await call("createQueue", { group: "plain", afterDeadLetter: "continue", leaseMs: 7_000 });
      assertMatch(await call("getGroup", { group: "plain" }), { leaseMs: 7_000 });
      const matches = "feature level 18.* new --decode-grace 5s --dead-letter-hold 9s";
      assertMatch(await call("logs"), { entries: [{ text: { matches } }] });
      // A queue without its limit would exceed a quota.
      const limited = {
        op: "createQueue",
        client: "main",
        topic: language,
        group: "slow",
        maxRate: 1,
      };
      assertMatch(await driver.send(limited).result, { error: { reason: "FEATURE_LEVEL_LOW" } });
      await call("close");
    }
  });
});
