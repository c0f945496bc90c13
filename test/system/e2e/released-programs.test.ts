// @tiers release
// @runtimes node
// @needs git go python postgres
// @schedule real-timers

// Goal: a program that works with the previous release observes the same after an upgrade of the servers, and after an upgrade of
// its library or of the command-line program. Method: the same steps run in all three combinations, through each of three servers
// and with each kind of access control. What the release's programs observe on its own servers is the reference.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { LATE_COMPILATION } from "../../../scripts/test/environment.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { EXECUTABLE, makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { Postgres } from "../../support/postgres.ts";
import { PREVIOUS_RELEASE } from "../released/releases.ts";
import { ACCESS_KINDS } from "./released-programs/access.ts";
import { currentPrograms, type Programs, previousPrograms } from "./released-programs/programs.ts";
import { commandOf, runPrograms } from "./released-programs/run.ts";

const RELEASE = PREVIOUS_RELEASE;
const { version } = RELEASE;
const ONLY = new RegExp(process.env["ONLY"] ?? "");
const KINDS = Object.entries(ACCESS_KINDS).filter(([kind]) => ONLY.test(kind));
assert.ok(KINDS.length > 0, `No kind of access control matches ${ONLY}`);
// None of the many servers lives long enough to repay its compilation.
Object.assign(process.env, LATE_COMPILATION);

test(`programs for ${version} observe the same with this version`, {
  timeout: 3_600_000,
}, async (t) => {
  const use = (programs: Programs) => {
    for (const driver of Object.values(programs.drivers)) t.after(() => driver.kill());
    return programs;
  };
  const previous = use(await previousPrograms(RELEASE));
  const current = use(await currentPrograms(RELEASE));
  const released = commandOf(previous.executable);
  const postgres = await Postgres.start("fsync=off");
  t.after(() => postgres.close());
  const outbox = { url: postgres.url(), client: await postgres.connect() };
  await outbox.client.query(await released("relay", "--print-sql"));
  const directory = makeDirectory("old-log");
  t.after(() => removeDirectory(directory));
  const oldLog = await writeLog(directory, previous.executable);

  for (const [kind, prepare] of KINDS) {
    await t.test(`with ${kind}`, async (t) => {
      const dir = makeDirectory("programs");
      const access = await prepare(dir, released);
      const run = (name: string, programs: Programs, servers: string, upgradeTo?: string) =>
        runPrograms({ dir: join(dir, name), programs, servers, upgradeTo, access, outbox, oldLog });
      const reference = await run("reference", previous, previous.executable);
      assert.deepEqual(reference.surprises, [], `The steps do not work with ${version} itself`);
      t.diagnostic(`${reference.stepCount} steps in each combination`);
      // The upgrade notes ask for the new CLI and TypeScript library before the upgrade is finalized.
      const afterServers = await run("servers-upgraded", previous, previous.executable, EXECUTABLE);
      const afterAll = await run("all-upgraded", current, EXECUTABLE);
      const lines = [
        ...afterServers.differencesFrom(reference).map((line) => `Programs of ${version}: ${line}`),
        ...afterAll.differencesFrom(reference).map((line) => `Current programs: ${line}`),
      ];
      // Differences omit the wording, which names the cause of a failure.
      const causes = [...afterServers.surprises, ...afterAll.surprises];
      const report = [...lines, ...causes, `The servers' logs are in ${dir}`];
      assert.ok(lines.length === 0, report.join("\n"));
      removeDirectory(dir);
    });
  }
});

/** @returns the directory of a topic with two records, on a server that has stopped */
async function writeLog(dir: string, executable: string): Promise<string> {
  const cluster = await ClusterProcesses.start({ dir, executable, size: 1, hasPings: false });
  const node = cluster.nodes[0] as ClusterNode;
  try {
    const run = commandOf(executable, { PROGLOG_SERVER: node.url });
    await run("produce", "default", "--key=old", "--message=first", "--message=second");
    const { topic } = await node.calls.topics.getTopic({ topic: "default" });
    return join(node.place.dataDir, "topics", `${topic?.id}`);
  } finally {
    await node.stop();
  }
}
