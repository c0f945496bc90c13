import assert from "node:assert/strict";
import { test } from "node:test";
import { writeNodeFile } from "../../../src/storage/node-file.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";

const SEEDS = ["a:7420", "b:7420", "c:7420"];
const TOGETHER = { join: SEEDS, bootstrapExpect: 3 };

test("Three servers that start together found one cluster", async () => {
  const cluster = new Several();
  const opening = ["a", "b", "c"].map((name) => cluster.begin(name, TOGETHER));
  await cluster.run(Promise.all(opening));
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  const ids = new Set(cluster.running().map(({ node }) => node.cluster.clusterId));
  assert.equal(ids.size, 1);
  await cluster.append("default", "one");
});

test("Two of three wait, and a server that stops while it waits begins again", async () => {
  const cluster = new Several();
  const first = [cluster.begin("a", TOGETHER), cluster.begin("b", TOGETHER)];
  for (const opening of first) opening.catch(() => {});
  await cluster.clock.advance(10_000);
  assert.equal(cluster.running().length, 0);
  cluster.cutPower("b");
  const rest = [cluster.begin("b", TOGETHER), cluster.begin("c", TOGETHER)];
  await cluster.run(Promise.all([first[0], ...rest]));
  await cluster.until(() => cluster.isReplicated("default"));
  assert.equal(new Set(cluster.running().map(({ node }) => node.cluster.clusterId)).size, 1);
});

test("A server that returns with another address is found again", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  const { id } = cluster.server("c");
  await cluster.stop("c");
  await cluster.append("events", "one");
  const node = await cluster.start("c", { address: "elsewhere:9", join: [] });
  await cluster.until(() => node.topics.topic("events").status().nextOffset === 1);
  const member = () =>
    cluster
      .node("a")
      .cluster.members()
      .find(({ nodeId }) => nodeId === id);
  await cluster.until(() => member()?.address === "elsewhere:9");
});

for (let seed = 1; seed <= 6; seed += 1) {
  test(`Two servers that exchange their addresses are found by the third (seed ${seed})`, async () => {
    const cluster = await Several.three(seed);
    const join = ["a:7420", "b:7420", "c:7420"];
    cluster.kill("a");
    cluster.kill("b");
    await cluster.clock.advance(seed * 300);
    cluster.begin("a", { address: "b:7420", join }).catch(() => {});
    await cluster.clock.advance((seed % 3) * 100);
    cluster.begin("b", { address: "a:7420", join }).catch(() => {});
    await cluster.until(() => cluster.running().length === 3);
    await cluster.clock.advance(5_000);
    await cluster.append("default", "one");
    cluster.kill("c");
    await cluster.append("default", "two");
  });
}

test("All servers that return with other addresses find each other by what they are told", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one");
  for (const name of ["a", "b", "c"]) await cluster.stop(name);
  const join = ["a:1", "b:1", "c:1"];
  const opening = ["a", "b", "c"].map((name) =>
    cluster.begin(name, { address: `${name}:1`, join }),
  );
  await cluster.run(Promise.all(opening));
  await cluster.append("default", "two");
});

test("A server with data of another cluster is refused", async () => {
  const cluster = new Several();
  const { cluster: view } = await cluster.start("a");
  const { identity } = await cluster.start("x", { join: [] });
  const port = cluster.server("x").life?.port;
  assert(port !== undefined);
  const request = { ...identity, address: "x:7420", zone: "", version: "", featureLevel: 1 };
  const joining = cluster.run(port.peers.join("a:7420", request));
  await assert.rejects(joining, { reason: "CLUSTER_FOREIGN" });
  assert.equal(view.members().length, 1);
});

test("Another server with the id of a member is refused", async () => {
  const cluster = await Several.three();
  const twin = cluster.server("twin");
  const identity = { ...cluster.node("b").identity, clusterId: "", folderNonce: "00ff" };
  await writeNodeFile(twin.fs, identity);
  const starting = cluster.start("twin");
  await assert.rejects(starting, { reason: "SERVER_ID_TAKEN" });
  assert.equal(cluster.node("a").cluster.members().length, 3);
});

test("A voter whose journal is gone does not start", async () => {
  const cluster = await Several.three();
  await cluster.stop("b");
  const server = cluster.server("b");
  const files = [...server.fs.dump()].filter(([path]) => !path.startsWith("journal/"));
  server.fs = SimFileSystem.fromDump(makeRandom(9), new Map(files));
  await assert.rejects(cluster.start("b"), { reason: "JOURNAL_CORRUPT" });
});

test("A server whose directory was wiped returns as a new one and loses nothing", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one");
  const { id } = cluster.server("b");
  await cluster.stop("b");
  cluster.server("b").fs = new SimFileSystem(makeRandom(9));
  const node = await cluster.start("b");
  assert.notEqual(node.identity.nodeId, id);
  await cluster.append("default", "two");
  await cluster.clock.advance(4_000);
  const leader = await cluster.leads("_cluster");
  await cluster.run(leader.node.cluster.removeServer(id, true, {}));
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  await cluster.until(() => node.topics.topic("default").status().nextOffset === 2);
  assert.deepEqual(await cluster.run(readAll(node, "default")), ["one", "two"]);
});

const NAMES = ["a", "b", "c"];

async function bootstrapped(): Promise<Several> {
  const cluster = new Several();
  await cluster.run(Promise.all(NAMES.map((name) => cluster.begin(name, TOGETHER))));
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  return cluster;
}

function loseDisk(cluster: Several, name: string): void {
  cluster.kill(name);
  cluster.server(name).fs = new SimFileSystem(makeRandom(9));
}

for (const lost of NAMES) {
  test(`Emptied server ${lost} waits while the others are down, and then joins them`, async () => {
    const cluster = await bootstrapped();
    const { clusterId } = cluster.node(lost).cluster;
    const others = NAMES.filter((name) => name !== lost);
    for (const name of others) cluster.kill(name);
    loseDisk(cluster, lost);
    const opening = cluster.begin(lost, TOGETHER);
    for (const name of others) {
      await cluster.clock.advance(20_000);
      assert.equal(cluster.server(lost).opened, undefined);
      await cluster.start(name, TOGETHER);
    }
    assert.equal((await cluster.run(opening)).cluster.clusterId, clusterId);
  });
}

test("Two emptied servers create no cluster, whether the third is down or up", async () => {
  const cluster = await bootstrapped();
  cluster.kill("c");
  for (const name of ["a", "b"]) loseDisk(cluster, name);
  for (const name of ["a", "b"]) cluster.begin(name, TOGETHER).catch(() => {});
  await cluster.clock.advance(20_000);
  await cluster.start("c", TOGETHER);
  await cluster.clock.advance(20_000);
  assert.equal(cluster.running().length, 1);
});

test("A new server waits while its seeds belong to different clusters", async () => {
  const cluster = await bootstrapped();
  loseDisk(cluster, "a");
  await cluster.start("a", { join: [] });
  const opening = cluster.begin("d", TOGETHER);
  await cluster.clock.advance(10_000);
  cluster.kill("a");
  assert.equal((await cluster.run(opening)).cluster.clusterId, cluster.node("b").cluster.clusterId);
});

for (const [taken, moved] of [
  ["a", "b"],
  ["b", "c"],
  ["c", "a"],
] as const) {
  test(`A member announces its new address although another cluster has that of ${taken}`, async () => {
    const cluster = await bootstrapped();
    loseDisk(cluster, taken);
    await cluster.start(taken, { join: [] });
    cluster.kill(moved);
    const { cluster: view } = await cluster.start(moved, { ...TOGETHER, address: "elsewhere:9" });
    await cluster.until(() => view.members().some(({ address }) => address === "elsewhere:9"));
    assert.deepEqual(
      NAMES.flatMap((name) => cluster.server(name).failures),
      [],
    );
  });
}

test("A stranger that claims the address of a running server is refused, and stops nothing", async () => {
  const cluster = await bootstrapped();
  const { identity } = await cluster.start("x", { join: [] });
  const { peers } = cluster.server("x").life?.port ?? assert.fail();
  const claim = { ...identity, address: "a:7420", zone: "", version: "", featureLevel: 1 };
  for (const seed of SEEDS) {
    const asNew = cluster.run(peers.join(seed, { ...claim, clusterId: "" }));
    await assert.rejects(asNew, /is running at that address/);
    await assert.rejects(cluster.run(peers.join(seed, claim)), { reason: "CLUSTER_FOREIGN" });
  }
  await cluster.clock.advance(20_000);
  assert.deepEqual(cluster.server("a").failures, []);
  assert.deepEqual((await cluster.run(cluster.node("a").cluster.survey())).problems, []);
});
