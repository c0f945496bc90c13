// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";

test("A second and a third server join: all topics come to have three voters", async () => {
  const cluster = new Several();
  await cluster.start("a");
  await cluster.append("default", "one");
  await cluster.start("b");
  await cluster.start("c");
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  await cluster.append("default", "two");
  for (const name of ["a", "b", "c"]) {
    const node = cluster.node(name);
    await cluster.until(() => node.topics.topic("default").status().nextOffset === 2);
    assert.deepEqual(await cluster.run(readAll(node, "default")), ["one", "two"]);
  }
});

test("A second server joins while the disks of both are slow", async () => {
  const cluster = new Several();
  let slowMs = 0;
  for (const name of ["a", "b"]) {
    const latency = () => new Promise<void>((done) => cluster.clock.schedule(slowMs, done));
    cluster.server(name).fs = new SimFileSystem(makeRandom(1), { latency });
  }
  await cluster.start("a");
  await cluster.append("default", "one");
  slowMs = 150;
  const node = await cluster.start("b");
  await cluster.until(() => cluster.serves("b", "default"));
  await cluster.until(() => node.topics.topic("default").status().nextOffset === 1);
});

test("A new topic has a leader at once, not after an election time-out", async () => {
  const cluster = await Several.three();
  for (const topic of ["red", "green", "blue", "black"]) {
    const beganMs = cluster.clock.monotonicMs();
    await cluster.create(topic);
    await cluster.append(topic, "one");
    assert(cluster.clock.monotonicMs() - beganMs < 300);
  }
  const leaders = ["red", "green", "blue"].map((topic) => cluster.leader(topic)?.name);
  assert.equal(new Set(leaders).size, 3, `one each, and not ${leaders}`);
});

test("A server that waits can be added by the address that it has", async () => {
  const cluster = new Several();
  const { cluster: view } = await cluster.start("a");
  const waiting = [
    cluster.begin("b", { join: ["nowhere:1"] }),
    cluster.begin("c", { join: ["c:7420", "nowhere:1", "nowhere:2"], bootstrapExpect: 3 }),
  ];
  await cluster.clock.advance(5_000);
  assert.equal(view.members().length, 1);
  for (const address of ["b:7420", "c:7420"]) {
    const added = await cluster.run(view.addServer(address, {}));
    assert.equal(added.address, address);
  }
  await cluster.run(Promise.all(waiting));
  await cluster.until(() => cluster.isReplicated("default"));
  const again = cluster.run(view.addServer("b:7420", {}));
  await assert.rejects(again, { reason: "SERVER_EXISTS" });
  const nobody = cluster.run(view.addServer("nobody:1", {}));
  await assert.rejects(nobody, { reason: "SERVER_UNREACHABLE" });
});

test("A server that names only itself says so while it waits, and can still be added", async () => {
  const cluster = new Several();
  const { cluster: view } = await cluster.start("a");
  const waiting = cluster.begin("b", { join: ["b:7420"] });
  await cluster.clock.advance(1_000);
  const why = "b:7420 is this server's own address; name another server in --join";
  const line = `info Waiting to join the cluster ${JSON.stringify({ why })}`;
  assert.ok(cluster.server("b").lines.includes(line), cluster.server("b").lines.join("\n"));
  await cluster.run(view.addServer("b:7420", {}));
  await cluster.run(waiting);
});

test("A server of another cluster is not added, and does not come", async () => {
  const cluster = new Several();
  const { cluster: view } = await cluster.start("a");
  await cluster.start("x", { join: [] });
  await assert.rejects(cluster.run(view.addServer("x:7420", {})), { reason: "CLUSTER_FOREIGN" });
  cluster.kill("x");
  const joining = await cluster.start("x", { join: ["a:7420"] });
  await cluster.clock.advance(5_000);
  assert.equal(view.members().length, 1);
  assert.notEqual(joining.cluster.clusterId, view.clusterId);
});

test("A server that is not reached where it says it is does not become a member", async () => {
  const cluster = await Several.three();
  const leader = await cluster.leads("_cluster");
  const [asker, other] = cluster.running().filter(({ name }) => name !== leader.name);
  const port = cluster.network.port(asker?.name ?? "");
  assert.ok(port !== undefined && other !== undefined);
  const request = {
    nodeId: "0123456789abcdef",
    zone: "",
    version: "",
    featureLevel: 2,
    clusterId: "",
    folderNonce: "00",
  };
  const join = (address: string) =>
    cluster.run(port.peers.join(leader.address, { ...request, address }, { timeoutMs: 20_000 }));
  await assert.rejects(join("nowhere:1"), { reason: "SERVER_UNREACHABLE" });
  await assert.rejects(join(other.address), { reason: "FIELD_INVALID" });
  assert.equal(leader.node.cluster.members().length, 3);
});

test("a server of an older version is refused by a cluster of a higher feature level", async () => {
  const cluster = await Several.three();
  const leader = await cluster.leads("_cluster");
  assert.equal(leader.node.cluster.status().featureLevel, FEATURE_LEVEL);
  const [asker] = cluster.running().filter(({ name }) => name !== leader.name);
  const port = cluster.network.port(asker?.name ?? "");
  assert.ok(port !== undefined && asker !== undefined);
  const { nodeId, folderNonce, clusterId } = asker.node.identity;
  const same = { nodeId, folderNonce, clusterId, address: asker.address, zone: "", version: "" };
  const join = (featureLevel: number) =>
    cluster.run(port.peers.join(leader.address, { ...same, featureLevel }, { timeoutMs: 20_000 }));
  await assert.rejects(join(FEATURE_LEVEL - 1), {
    reason: "SERVER_TOO_OLD",
    message: new RegExp(
      `supports feature level ${FEATURE_LEVEL - 1}, but level ${FEATURE_LEVEL} is required; upgrade proglog`,
    ),
  });
  assert.equal((await join(FEATURE_LEVEL)).clusterId, clusterId);
});
