// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { NODE_METRICS, nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { Several } from "../../support/simulated/cluster.ts";

/** What one server says, by name and labels. */
function readings(cluster: Several, name: string): Map<string, number> {
  const read = nodeMetrics(() => cluster.server(name).opened).read();
  return new Map(
    read.map((reading) => {
      assert.ok(Object.hasOwn(NODE_METRICS, reading.name), reading.name);
      const labels = Object.values(reading.labels ?? {});
      return [[reading.name, ...labels].join(" "), Number(reading.value)];
    }),
  );
}

test("a server that is not open says nothing", () => {
  assert.deepEqual(nodeMetrics(() => undefined).read(), []);
});

test("metrics show who is up, who is drained, and what is led where", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  await cluster.until(() => cluster.isReplicated("events"));
  await cluster.clock.advance(20_000);
  const ids = new Map(["a", "b", "c"].map((name) => [name, cluster.server(name).id]));
  let led = 0;
  for (const name of ids.keys()) {
    const found = readings(cluster, name);
    assert.equal(found.get("proglog_cluster_members active"), 3);
    assert.equal(found.get("proglog_cluster_members draining"), 0);
    for (const id of ids.values()) assert.equal(found.get(`proglog_cluster_member_up ${id}`), 1);
    assert.equal(found.get("proglog_cluster_has_leader"), 1);
    assert.equal(found.get("proglog_cluster_topics"), 2);
    assert.equal(found.get("proglog_cluster_topics_leaderless"), 0);
    assert.equal(found.get("proglog_cluster_topics_under_replicated"), 0);
    assert.equal(found.get("proglog_raft_groups_awake"), 0, "all rest");
    assert.equal(found.get("proglog_disk_full"), 0);
    led += found.get("proglog_cluster_topics_led") ?? Number.NaN;
  }
  assert.equal(led, 2);
  cluster.kill("c");
  await cluster.clock.advance(10_000);
  const found = readings(cluster, "a");
  assert.equal(found.get(`proglog_cluster_member_up ${ids.get("c")}`), 0);
  assert.equal(found.get(`proglog_cluster_member_up ${ids.get("b")}`), 1);
  assert.equal(found.get("proglog_cluster_members active"), 3, "nobody is removed for being down");
  assert.equal(found.get("proglog_cluster_topics_under_replicated"), 2);
  const { node } = await cluster.leads("_cluster");
  const drained = ids.get("b") ?? "";
  await cluster.run(node.cluster.updateServer(drained, { state: "draining" }, {}));
  await cluster.until(() => readings(cluster, "a").get("proglog_cluster_members draining") === 1);
});

test("topics count as lacking servers while there are fewer than their replication factor", async () => {
  const cluster = new Several();
  const lacking = () => readings(cluster, "a").get("proglog_cluster_topics_lacking_servers");
  const counts = [];
  for (const name of ["a", "b", "c"]) {
    await cluster.start(name);
    await cluster.clock.advance(10_000);
    counts.push(lacking());
  }
  assert.deepEqual(counts, [0, 1, 0]);
});

test("without a majority nobody leads, and the metrics say so", async () => {
  const cluster = await Several.three();
  cluster.kill("b");
  cluster.kill("c");
  await cluster.append("default", "nobody acknowledges it").catch(() => {});
  await cluster.clock.advance(20_000);
  const found = readings(cluster, "a");
  assert.equal(found.get("proglog_cluster_has_leader"), 0);
  assert.equal(found.get("proglog_cluster_topics_leaderless"), 1);
});

/** What one server counts as without a leader, and with too few replicas. */
function countsOf(cluster: Several, name: string): (number | undefined)[] {
  const found = readings(cluster, name);
  return ["leaderless", "under_replicated"].map((what) =>
    found.get(`proglog_cluster_topics_${what}`),
  );
}

test("a topic whose files are gone takes no writes, and counts as such", async () => {
  const cluster = new Several();
  await cluster.start("a");
  await cluster.append("default", "one");
  assert.deepEqual(countsOf(cluster, "a"), [0, 0]);
  await cluster.server("a").fs.removeDir(`topics/${cluster.topicId("default")}`);
  await cluster.clock.advance(10_000);
  assert.deepEqual(countsOf(cluster, "a"), [1, 1]);
});

test("a topic that is damaged on most of its servers counts as without a leader on each of them", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one");
  await cluster.until(() => cluster.isReplicated("default"));
  const dir = `topics/${cluster.topicId("default")}`;
  for (const name of ["b", "c"]) await cluster.server(name).fs.removeDir(dir);
  await cluster.clock.advance(30_000);
  for (const name of ["a", "b", "c"]) {
    assert.equal(countsOf(cluster, name)[0], 1, name);
  }
});

test("a replica that stays behind on a full disk counts as missing, until it has all", async () => {
  const cluster = await Several.three();
  const leader = await cluster.leads("default");
  const full = cluster.running().find(({ name }) => name !== leader.name);
  assert.ok(full !== undefined);
  full.fs.setCapacity(full.fs.usedBytes);
  for (let count = 0; count < 30; count += 1) await cluster.append("default", "x".repeat(10_000));
  await cluster.clock.advance(12_000);
  assert.deepEqual(countsOf(cluster, leader.name), [0, 1]);
  full.fs.setCapacity(Number.POSITIVE_INFINITY);
  await cluster.until(() => cluster.isReplicated("default"));
  await cluster.clock.advance(12_000);
  assert.deepEqual(countsOf(cluster, leader.name), [0, 0]);
});
