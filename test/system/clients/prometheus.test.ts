// @runtimes node

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync } from "node:fs";
import { resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { makeFolder, removeFolder, ServerProcess } from "../../support/child-process/server.ts";
import { IS_CI } from "../../support/install-packages.ts";
import { skipWithout } from "./support/test-client.ts";

// Goal: Prometheus takes what the server and deploy/ give it. Method: its own promtool reads /metrics after some
// calls, and runs the alert rules over series in which all is wrong, and over others in which all is well.

const TOOLS = resolve("dist/tools/prometheus");
const DOWNLOAD_MS_MAX = 60_000;

/**
 * The one on the PATH, or that of Debian's package, which is unpacked and not installed: that would start a server.
 * @returns undefined when there is none to be had
 */
function findPromtool(): string | undefined {
  if (skipWithout(["promtool"]) === false) return "promtool";
  const program = `${TOOLS}/usr/bin/promtool`;
  if (globSync(program).length > 0) return program;
  if (skipWithout(["apt-get", "dpkg-deb"]) !== false) return undefined;
  mkdirSync(TOOLS, { recursive: true });
  const options = { cwd: TOOLS, timeout: DOWNLOAD_MS_MAX };
  const download = () => spawnSync("apt-get", ["download", "prometheus"], options).status;
  if (download() !== 0) {
    // Machines of CI may have no lists of packages yet.
    if (!IS_CI) return undefined;
    spawnSync("flock", ["dist/tools", "apt-get", "update"]);
    if (download() !== 0) return undefined;
  }
  const [file = ""] = globSync(`${TOOLS}/prometheus_*.deb`);
  return spawnSync("dpkg-deb", ["-x", file, TOOLS]).status === 0 ? program : undefined;
}

const promtool = findPromtool();
const skip = promtool === undefined && "needs promtool, on the PATH or from Debian's packages";

function check(args: readonly string[], input = ""): void {
  const { status, stdout, stderr } = spawnSync(promtool ?? "", args, { input, encoding: "utf8" });
  assert.equal(status, 0, `${stdout}${stderr}`);
  // What it would have otherwise is said as an error, with status 0 for some of them.
  assert.doesNotMatch(`${stdout}${stderr}`, /error|FAILED/i);
}

test("promtool finds nothing to say about /metrics", { skip }, async (t: TestContext) => {
  const dir = makeFolder("prometheus");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeFolder(dir);
  });
  const { log } = server.clients();
  await log.produce({ topic: "default", records: [{}] });
  await assert.rejects(log.produce({ topic: "nosuch", records: [{}] }));
  const metrics = await (await fetch(`http://${server.address}/metrics`)).text();
  assert.match(metrics, /^proglog_log_append_records_total 1$/m);
  check(["check", "metrics"], metrics);
});

test("every alert fires when all is wrong, and none when all is well", { skip }, () => {
  check(["check", "rules", "deploy/prometheus/alerts.yml"]);
  check(["test", "rules", "test/system/clients/prometheus/alerts.yml"]);
});
