// @tiers ci
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { extract } from "tar";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { WireProducer } from "../../kafka/support/transactions.ts";
import { WireClient } from "../../kafka/support/wire-client.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { makeDirectory, removeDirectory, runCommand } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { RELEASES, type Release } from "../released/releases.ts";

/** The levels from which a stored cluster has a consumer group, and an open transaction. */
const [GROUPS_LEVEL, TRANSACTIONS_LEVEL] = [4, 15];

/*
 * Goal: a cluster of an old release opens whole when all its servers are replaced. Each `cluster.tar.gz` has the data
 * directories of three servers that were killed. They listened on ports below those of `freePort`, and get new ones here.
 *
 * 1. `orders` got 600 records, of which 300 are in checkpoints. From 0.2.0 on, the group `billing` handled 200.
 * 2. n3 was killed, so it lacks what follows.
 * 3. `orders` got 400 more, and `billing` handled 300 more. `late` was created with 50 records, and `dropped` was deleted.
 * 4. From 0.11.0 on, the transactional ID `open` committed one record to `ledger`, and left the next one open. A plain record
 *    follows.
 * 5. The cluster of 0.20.0 got a token, so it enforces access control.
 */

const VERSIONS = ["0.1.0", "0.11.0", "0.13.0", "0.20.0"];
const GUARDED = "0.20.0";

async function storedCluster(t: TestContext, version: string) {
  const release = RELEASES.find((one) => one.version === version) ?? assert.fail(version);
  const dir = makeDirectory("released");
  const file = join(import.meta.dirname, "../released", release.revision, "cluster.tar.gz");
  await extract({ file, cwd: dir });
  const isClosed = version === GUARDED;
  const secret = join(dir, "cluster.secret");
  writeFileSync(secret, "s".repeat(43), { mode: 0o600 });
  const flags = isClosed ? ["--cluster-secret-file", secret] : [];
  const cluster = await ClusterProcesses.ofStored({ dir, flags, hasPings: false, isClosed });
  t.after(async () => {
    await cluster.close();
    removeDirectory(dir);
  });
  const [first, second, lagging] = cluster.nodes;
  assert.ok(first !== undefined && second !== undefined && lagging !== undefined);
  return { cluster, release, first, second, lagging };
}

function command(node: ClusterNode, ...words: string[]) {
  const env = { PROGLOG_SERVER: node.address, PROGLOG_TOKEN: node.adminToken };
  return runCommand(words, { env });
}

async function lines(node: ClusterNode, ...words: string[]): Promise<string[]> {
  const { code, stdout, stderr } = await command(node, ...words);
  assert.equal(code, 0, stderr);
  return stdout.toString().split("\n").slice(0, -1);
}

function values(topic: string, from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => `${topic} ${from + at}`);
}

function whenWaitingOnlyFor(node: ClusterNode, missing: ClusterNode): Promise<unknown> {
  const readiness = () =>
    fetch(`${node.url}/readyz`).then(
      async (response) => `${response.status} ${await response.text()}`.replace(/:\d+/g, ""),
      String,
    );
  return eventually(`${node.name} to wait for ${missing.name}`, readiness, {
    is: `503 waiting for: all servers to run this version (missing: ${missing.id} at 127.0.0.1 is down)\n`,
  });
}

/** Begins the next epoch of the transactional ID, which aborts its open transaction. */
async function fenceOpenTransaction(t: TestContext, nodes: readonly ClusterNode[]): Promise<void> {
  const clients = await Promise.all(nodes.map(({ address }) => WireClient.connect(address)));
  t.after(() => {
    for (const client of clients) client.close();
  });
  for (const [at, { place, adminToken }] of nodes.entries())
    if (place.isClosed) await clients[at]?.authenticate(adminToken);
  await eventually("the coordinator", async () => {
    for (const client of clients)
      if ((await new WireProducer(client, "open").init()) === "NONE") return true;
    return false;
  });
}

async function checkWhole(t: TestContext, cluster: ClusterProcesses, release: Release) {
  const { nodes } = cluster;
  await Promise.all(nodes.map((node) => node.whenReady()));
  await cluster.whenSettled();
  const last = nodes.at(-1) ?? assert.fail();
  for (const node of nodes) {
    assert.equal((await node.calls.cluster.getStatus({})).featureLevel, LEVEL_FLOOR);
    const { topics } = await node.calls.topics.listTopics({});
    assert.deepEqual(
      topics.map(({ name }) => name),
      ["default", "late", "ledger", "orders"],
    );
  }
  assert.deepEqual(await lines(last, "consume", "orders"), values("orders", 0, 1_000));
  assert.deepEqual(await lines(last, "consume", "late"), values("late", 0, 50));
  if (release.featureLevel >= GROUPS_LEVEL) {
    const rest = await lines(last, "consume", "orders", "--group", "billing");
    assert.deepEqual(rest, values("orders", 500, 1_000));
  }

  const hasTransactions = release.featureLevel >= TRANSACTIONS_LEVEL;
  if (hasTransactions) await fenceOpenTransaction(t, nodes);
  await lines(last, "produce", "ledger", "-m", "next");
  await eventually("the ledger", async () => `${await lines(last, "consume", "ledger")}`, {
    is: `${hasTransactions ? "committed," : ""}plain,next`,
  });

  for (const node of nodes) assert.equal(await node.stop(), 0, node.log);
  for (const node of nodes) await lines(node, "log", "verify", node.place.dataDir);
}

for (const version of VERSIONS) {
  test(`the servers of ${version} wait for each other, and then have everything`, async (t) => {
    const { cluster, release, first, second, lagging } = await storedCluster(t, version);
    for (const node of [first, lagging]) cluster.launch(node);
    for (const node of [first, lagging]) await whenWaitingOnlyFor(node, second);
    assert.match(first.log, new RegExp(`${second.id} at .*Waiting for all servers`));
    assert.equal(await lagging.stop(), 0, lagging.log);

    // A server that has announced the version is missing again while it is down.
    cluster.launch(second);
    await whenWaitingOnlyFor(second, lagging);
    cluster.launch(lagging);
    await checkWhole(t, cluster, release);
  });
}

for (const version of ["0.1.0", GUARDED]) {
  test(`the servers of ${version} start when a lost one is removed`, async (t) => {
    const { cluster, release, first, second, lagging } = await storedCluster(t, version);
    for (const node of [second, lagging]) cluster.launch(node);
    for (const node of [second, lagging]) await whenWaitingOnlyFor(node, first);
    const remove = ["cluster", "remove", first.id, "--force", "--yes"];
    if (version === GUARDED) {
      const anonymous = await runCommand([...remove, "--server", lagging.address]);
      assert.equal(anonymous.code, 6, anonymous.stderr);
    }
    // Only the other server has all entries, so it leads, and this one forwards the call.
    await lines(lagging, ...remove);
    await cluster.forget(first);
    await checkWhole(t, cluster, release);
  });
}

test("a new server is admitted only after the level is raised", async (t) => {
  const { cluster, first, second, lagging } = await storedCluster(t, "0.13.0");
  for (const node of [first, second]) cluster.launch(node);
  await whenWaitingOnlyFor(first, lagging);
  const adding = cluster.add();
  await eventually("the refusal", () =>
    /waits for all its servers to run the new version/.test(cluster.nodes[3]?.log ?? ""),
  );
  assert.equal((await first.calls.cluster.listServers({})).servers.length, 3);
  cluster.launch(lagging);
  assert.deepEqual(await lines(await adding, "consume", "late"), values("late", 0, 50));
});

test("an old data directory is backed up without its cluster", async (t) => {
  const { cluster, first } = await storedCluster(t, "0.1.0");
  const archive = join(cluster.dir, "archive");
  const saved = await runCommand(["backup", archive, "--from-dir", first.place.dataDir]);
  assert.equal(saved.code, 0, saved.stderr);
  const fresh = await ClusterProcesses.start({ dir: join(cluster.dir, "fresh"), size: 1 });
  t.after(() => fresh.close());
  const node = fresh.nodes[0] ?? assert.fail();
  await lines(node, "restore", archive);
  assert.deepEqual(await lines(node, "consume", "orders"), values("orders", 0, 1_000));
});
