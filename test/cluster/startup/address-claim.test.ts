// @runtimes node
// @schedule real-timers

// Goal: a call from another cluster stops only the sole server of a new cluster, and only if the caller is accepted as a peer.
// Method: real servers, to which the test sends the greeting of such a caller.

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { NEW_CLUSTER_MS } from "../../../src/cluster/startup/address-claim.ts";
import { PeerService } from "../../../src/gen/proglog/internal/v1/peer_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { runCli } from "../../support/in-process/cli.ts";
import {
  LocalServer,
  makeDirectory,
  makeOldDataDir,
  removeDirectory,
} from "../../support/in-process/server.ts";

const FOREIGN = /the sender belongs to cluster "other"/;
const REFUSAL = /another cluster expects a member at its address/;

function serversOf(t: TestContext) {
  const dir = makeDirectory();
  const running = new Map<string, LocalServer>();
  t.after(async () => {
    await Promise.all([...running.values()].map((server) => server.stop()));
    removeDirectory(dir);
  });
  const start = async (name: string, flags = {}) => {
    await running.get(name)?.stop();
    const server = await LocalServer.start(join(dir, name), { sync: "none", ...flags });
    running.set(name, server);
    return server;
  };
  return { dir, start };
}

const transportOf = ({ address }: LocalServer) =>
  createGrpcTransport({ baseUrl: `http://${address}` });

function claim(server: LocalServer) {
  const hello = { clusterId: "other", sourceServerId: "b", targetServerId: "a", protocol: 1 };
  return createClient(PeerService, transportOf(server)).report({ hello });
}

function produce(server: LocalServer) {
  return createClient(LogService, transportOf(server)).produce({ topic: "default", records: [{}] });
}

const readiness = async ({ address }: LocalServer) =>
  (await fetch(`http://${address}/readyz`)).status;

test("a new single server ends its streams, and refuses requests until its mark is deleted", async (t) => {
  const { dir, start } = serversOf(t);
  const first = await start("a");
  await produce(first);
  const log = createClient(LogService, transportOf(first));
  const tail = log.consumeStream({ topic: "default" })[Symbol.asyncIterator]();
  await tail.next();
  await assert.rejects(claim(first), FOREIGN);
  await assert.rejects(async () => {
    while (!(await tail.next()).done);
  }, REFUSAL);
  await assert.rejects(produce(first), REFUSAL);
  const peer = createClient(PeerService, transportOf(first));
  await assert.rejects(peer.join({ serverId: "c" }), /List the other members in --join/);

  const restarted = await start("a");
  assert.equal(await readiness(restarted), 503);
  await assert.rejects(produce(restarted), REFUSAL);

  rmSync(join(dir, "a", "second-cluster.json"));
  const confirmed = await start("a");
  assert.equal(await readiness(confirmed), 200);
  await produce(confirmed);
});

for (const [when, ageMs] of [
  ["is no longer new", NEW_CLUSTER_MS],
  ["has a clock that was set back", -2 * NEW_CLUSTER_MS],
] as const) {
  test(`a single server that ${when} only warns`, async (t) => {
    const { dir, start } = serversOf(t);
    await makeOldDataDir(join(dir, "a"), ageMs);
    const server = await start("a");
    await assert.rejects(claim(server), FOREIGN);
    assert.equal(await readiness(server), 200);
    await produce(server);
    const { stdout } = await runCli(["cluster", "status", "--server", server.address]);
    assert.match(`${stdout}`, /Another cluster expects one of its servers/);
  });
}

test("the servers of a new cluster with several members keep serving", async (t) => {
  const { start } = serversOf(t);
  const first = await start("a");
  for (const server of [first, await start("b", { join: first.address })]) {
    await assert.rejects(claim(server), FOREIGN);
    assert.equal(await readiness(server), 200);
    await produce(server);
  }
});

test("a caller that is not accepted as a peer cannot stop a new server", async (t) => {
  const { dir, start } = serversOf(t);
  const secret = join(dir, "secret");
  writeFileSync(secret, "s".repeat(32), { mode: 0o600 });
  for (const server of [
    await start("a", { "cluster-secret-file": secret }),
    await start("b", { access: "closed" }),
  ]) {
    await assert.rejects(claim(server), /Cannot communicate with the peer/);
    assert.equal(await readiness(server), 200);
  }
});
