// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { EXECUTABLE, makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { PREVIOUS_RELEASE as release } from "../released/releases.ts";
import { Checker } from "./checker.ts";
import { releasedExecutable } from "./released-executable.ts";

// Goal: a cluster is upgraded without a stop, and goes back the same way until its feature level is raised. Method:
// servers of the previous release under steady load are replaced one after the other, by today's and back.

const SEED = Number(process.env["SEED"] ?? 1);
const ACKS_BETWEEN = 30;
const ACKS_MS_MAX = 60_000;
const SAID_MS_MAX = 60_000;

test(`a cluster of ${release.version} is upgraded under load, and goes back before its level is raised`, {
  timeout: 600_000,
}, async (t) => {
  const released = releasedExecutable(release.revision);
  const dir = makeDirectory("upgrade");
  t.after(() => removeDirectory(dir));
  const cluster = await ClusterProcesses.start({
    dir: join(dir, "servers"),
    executable: released,
    hasPings: false,
  });
  t.after(() => cluster.close());
  const checker = new Checker({
    nodes: () => cluster.nodes,
    seed: SEED,
    paceMs: 300,
    hasWorkers: true,
    historyFile: join(dir, "history.jsonl"),
  });
  await checker.start();
  t.after(() => checker.stop());
  const replace = async (node: ClusterNode, executable: string) => {
    await replaceProgram(t, cluster, node, executable);
    await checker.whenAcknowledged(ACKS_BETWEEN, ACKS_MS_MAX);
  };
  const [first, second, third] = cluster.nodes;
  assert.ok(first !== undefined && second !== undefined && third !== undefined);

  for (const node of [first, second, third]) await replace(node, EXECUTABLE);
  await replace(first, released);
  const isHigher = release.featureLevel < FEATURE_LEVEL;
  if (isHigher) {
    assert.match(
      (await cluster.command("cluster", "upgrade", "--yes")).text,
      /Cannot raise .* first$/m,
    );
    await replace(first, EXECUTABLE);
    const raised = await cluster.command("cluster", "upgrade", "--yes");
    assert.match(raised.text, new RegExp(`Raised the feature level to ${FEATURE_LEVEL}$`, "m"));
    await checker.whenAcknowledged(ACKS_BETWEEN, ACKS_MS_MAX);
    await second.stop();
    second.executable = released;
    cluster.launch(second);
    assert.equal(await second.exitCode, 1, second.log);
    assert.match(second.log, /by a newer version/);
    second.executable = EXECUTABLE;
    await cluster.restart(second);
    await cluster.whenSettled();
  }

  const { acknowledged, lost, duplicated, reordered } = await checker.finish();
  assert.deepEqual(checker.history.violations, []);
  assert.deepEqual([lost, duplicated, reordered], [0, 0, 0]);
  assert.ok(acknowledged > 0);
  assert.ok(checker.handled > 0);
  for (const node of cluster.nodes) assert.equal(await node.stop(), 0, node.log);
});

/** As an operator does it: one server, and then wait until it has everything again. */
async function replaceProgram(
  t: TestContext,
  cluster: ClusterProcesses,
  node: ClusterNode,
  executable: string,
): Promise<void> {
  const beganMs = performance.now();
  assert.equal(await node.stop(), 0, node.log);
  node.executable = executable;
  await cluster.restart(node);
  await cluster.whenSettled();
  const wanted = executable === EXECUTABLE ? FEATURE_LEVEL : release.featureLevel;
  await eventually(
    "the server to report its feature level",
    async () => {
      const answer = await node.calls.cluster.listServers({}).catch(() => undefined);
      const said = answer?.servers.find(({ id }) => id === node.id);
      return said?.featureLevel === wanted || undefined;
    },
    { deadlineMs: SAID_MS_MAX },
  );
  const seconds = ((performance.now() - beganMs) / 1_000).toFixed(1);
  t.diagnostic(
    `${node.name} runs ${executable === EXECUTABLE ? "today's" : release.version}: ${seconds} s`,
  );
}
