// @tiers ci
// @runtimes node
// @needs promtool

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { type TestContext, test } from "node:test";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";

// Goal: Prometheus takes what the server and deploy/ give it. Method: its own promtool reads /metrics after some
// calls, and runs the alert rules over series in which all is wrong, and over others in which all is well.

function check(args: readonly string[], input = ""): void {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  assert.equal(status, 0, `${stdout}${stderr}`);
  // What it would have otherwise is said as an error, with status 0 for some of them.
  assert.doesNotMatch(`${stdout}${stderr}`, /error|FAILED/i);
}

test("promtool finds nothing to say about /metrics", async (t: TestContext) => {
  const dir = makeDirectory("prometheus");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  const { log } = server.clients();
  await log.produce({ topic: "default", records: [{}] });
  await assert.rejects(log.produce({ topic: "nosuch", records: [{}] }));
  const metrics = await (await fetch(`http://${server.address}/metrics`)).text();
  assert.match(metrics, /^proglog_log_append_records_total 1$/m);
  check(["check", "metrics"], metrics);
});

test("every alert fires when all is wrong, and none when all is well", () => {
  check(["check", "rules", "deploy/prometheus/alerts.yml"]);
  check(["test", "rules", "test/system/clients/prometheus/alerts.yml"]);
  check(["test", "rules", "test/system/clients/prometheus/relay-alerts.yml"]);
});
