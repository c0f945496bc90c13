// @tiers ci
// @runtimes node
// @needs go python

// Goal: the recipe for limits per tenant keeps its promises in every language.

import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import { test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { prepareRecipe, SLOTS, startService } from "./support/tenant-recipe.ts";

/** With this many jobs, a tenant's random slots are all used. */
const BACKLOG = 60;

for (const language of ["ts", "python", "go"] as const) {
  test(`${language}: a tenant has its own concurrency, and its 429 pauses no other`, async (t) => {
    const dir = makeDirectory("tenants");
    const server = await ServerProcess.start(`${dir}/data`);
    const url = `http://${server.address}`;
    const log = connect(url);
    const start = await prepareRecipe(t, language, dir, url);
    const calls = { throttled: 0, slow: 0, small: 0 };
    let held: ServerResponse[] | undefined = [];
    const serviceUrl = await startService(t, (tenant, response) => {
      calls[tenant as keyof typeof calls] += 1;
      if (tenant === "throttled") response.writeHead(429, { "retry-after": "3600" }).end();
      else if (tenant === "slow" && held !== undefined) held.push(response);
      else response.end();
    });
    const jobsOf = (tenant: string) => Array<string>(BACKLOG).fill(tenant);
    start(serviceUrl, Object.keys(calls).flatMap(jobsOf));
    start(serviceUrl);
    t.after(async () => {
      await log.close();
      await server.kill();
      removeDirectory(dir);
    });

    await eventually("the last tenant", () => calls.small, { is: BACKLOG });
    await eventually("all slots", () => calls.throttled + calls.slow >= 2 * SLOTS);
    assert.deepEqual(calls, { throttled: SLOTS, slow: SLOTS, small: BACKLOG });

    for (const response of held) response.end();
    held = undefined;
    await eventually("the slow tenant", () => calls.slow, { is: BACKLOG });
    assert.equal(calls.throttled, SLOTS);
    assert.deepEqual(await createAdmin(log).listDeadLetters("syncs", "crm"), []);
  });
}
