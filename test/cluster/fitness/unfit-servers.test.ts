// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { Fitness } from "../../../src/cluster/peers/vitals.ts";
import { restartBlockers } from "../../../src/cluster/status/restart-gate.ts";
import { SlowDisks, STALLED } from "../../support/simulated/slow-disks.ts";

const TOPICS = ["_cluster", "default", "one", "two", "three"];

/** Every server leads a topic, and all partitions are quiesced. */
async function balanced(names = "abc"): Promise<SlowDisks> {
  const cluster = await SlowDisks.of(names);
  for (const topic of TOPICS.slice(2)) await cluster.create(topic);
  await cluster.clock.advance(20_000);
  return cluster;
}

const leadersOf = (cluster: SlowDisks) =>
  TOPICS.map((topic) => cluster.leader(topic)?.name ?? "?").join("");
const electionsOf = (cluster: SlowDisks) =>
  cluster.running().map(({ node }) => node.work.raft.counts.electionsWon);
const unfitOf = (cluster: SlowDisks) =>
  cluster
    .running()
    .flatMap(({ name, node }) => (node.work.fitness.own === Fitness.fit ? [] : name));

async function diskProblem(cluster: SlowDisks, name: string): Promise<string> {
  const { problems } = await cluster.run(cluster.node(name).cluster.survey(), 1_000);
  return problems.find(({ kind }) => kind === "diskSlow")?.message ?? "";
}

test("leaders leave a slow disk, stay away while it is idle, and return well after it has recovered", async () => {
  const cluster = await balanced();
  const before = leadersOf(cluster);
  Object.assign(cluster.syncMs, { a: 500 });
  await cluster.append("default", "x");
  await cluster.until(() => /^[bc]+$/.test(leadersOf(cluster)), 5_000);
  const elections = electionsOf(cluster);
  await cluster.clock.advance(60_000);
  assert.match(await diskProblem(cluster, "b"), /at a:7420 is much slower .* takes 500 ms/);
  assert.equal(cluster.server("a").lines.filter((line) => /^warn The disk/.test(line)).length, 1);
  const blockers = (address: string) =>
    cluster.run(restartBlockers(cluster.node("b").cluster, address));
  assert.deepEqual(await blockers("b:7420"), ["diskSlow"]);
  assert.deepEqual(await blockers("a:7420"), []);

  Object.assign(cluster.syncMs, { a: 10 });
  await cluster.clock.advance(25_000);
  assert.equal(await diskProblem(cluster, "b"), "");
  assert.deepEqual(electionsOf(cluster), elections);
  await cluster.until(() => leadersOf(cluster).slice(1) === before.slice(1));
  // The journal can be read past its probes.
  await cluster.append("default", "y");
  await cluster.clock.advance(100);
  cluster.kill("a");
  assert.equal((await cluster.start("a")).topics.topic("default").status().nextOffset, 2);
});

test("one slow flush at an idle peer does not clear a slow disk", async () => {
  const cluster = await SlowDisks.of();
  Object.assign(cluster.syncMs, { a: 500 });
  await cluster.append("default", "x");
  await cluster.clock.advance(6_000);
  Object.assign(cluster.syncMs, { b: 240 });
  await cluster.clock.advance(1_000);
  Object.assign(cluster.syncMs, { b: 10 });
  await cluster.clock.advance(6_000);
  assert.match(await diskProblem(cluster, "c"), /at a:7420 is much slower/);
});

test("a stalled disk is named by every server, makes its server stale, and keeps no leader awake", async () => {
  const cluster = await balanced();
  Object.assign(cluster.syncMs, { a: STALLED });
  cluster.server("a").fs.space = () => new Promise(() => {});
  await cluster.append("default", "x");
  await cluster.until(() => /^[bc]+$/.test(leadersOf(cluster)), 4_500);
  await cluster.clock.advance(20_000);
  for (const name of "ab") assert.match(await diskProblem(cluster, name), /a:7420 has stalled/);
  assert.equal(cluster.node("a").cluster.freshness.isStale, true);
  const { raft, replicas } = (await cluster.leads("default")).node.work;
  assert.equal(
    raft.isAwake(replicas.checkpointer(cluster.topicId("default"))?.raft ?? assert.fail()),
    false,
  );
  await cluster.append("default", "y");
  await cluster.clock.advance(10_000);
  const elections = electionsOf(cluster);
  Object.assign(cluster.syncMs, { a: 10 });
  await cluster.clock.advance(5_000);
  assert.equal(cluster.node("a").topics.topic("default").status().nextOffset, 2);
  assert.equal(cluster.node("a").cluster.freshness.isStale, false);
  assert.deepEqual(electionsOf(cluster), elections);
});

for (const syncMs of [500, 8_000]) {
  test(`no leader changes when all disks take ${syncMs} ms, although only one has work`, async () => {
    const cluster = await balanced();
    await cluster.create("single", { replicationFactor: 1 });
    await cluster.clock.advance(12_000);
    const elections = electionsOf(cluster);
    Object.assign(cluster.syncMs, { a: syncMs, b: syncMs, c: syncMs });
    for (let ms = 0; ms < 10_000; ms += syncMs) await cluster.append("single", "x");
    await cluster.append("default", "x").catch(() => {});
    await cluster.clock.advance(10_000);
    assert.deepEqual(unfitOf(cluster), []);
    assert.deepEqual(electionsOf(cluster), elections);
  });
}

for (const cuts of [["ab", "ba"], ["ab"], ["ba"]]) {
  test(`leaders move to the server that reaches both ends of a broken link (${cuts})`, async () => {
    const cluster = await balanced();
    for (const [from = "", to = ""] of cuts) cluster.network.cut(from, to);
    await cluster.until(() => /^c+$/.test(leadersOf(cluster)), 7_000);
    const elections = electionsOf(cluster);
    await cluster.clock.advance(45_000);
    assert.deepEqual(electionsOf(cluster), elections);
    assert.deepEqual(unfitOf(cluster), ["a", "b"]);
  });
}

for (const [what, names, cuts] of [
  ["is cut off", "abc", ["ab", "ba", "ac", "ca"]],
  ["receives nothing", "abc", ["ba", "ca"]],
  ["reaches only one of four", "abcde", ["ab", "ba", "ac", "ca", "ad", "da"]],
] as const) {
  test(`a server that ${what} makes no other unfit, also when it returns`, async () => {
    const cluster = await balanced(names);
    for (const [from = "", to = ""] of cuts) cluster.network.cut(from, to);
    await cluster.clock.advance(10_000);
    for (const [from = "", to = ""] of cuts) {
      cluster.network.join(from, to);
      await cluster.clock.advance(1_500);
    }
    assert.deepEqual(
      unfitOf(cluster).filter((name) => name !== "a"),
      [],
    );
  });
}

test("the balancer keeps an operator's transfer until a rebalance", async () => {
  const cluster = await balanced();
  const { cluster: view } = cluster.node("a");
  await cluster.run(view.transferLeadership("default", cluster.server("b").id, {}));
  await cluster.clock.advance(25_000);
  assert.equal(cluster.leader("default")?.name, "b");
  await cluster.run(view.rebalance(false, {}));
  await cluster.until(() => cluster.leader("default")?.name === "a", 12_000);
});

test("quiesced partitions elect a leader within a second of learning that theirs is down", async () => {
  const cluster = await balanced();
  const others = [cluster.node("b"), cluster.node("c")];
  cluster.network.partition([["a"], ["b", "c"]]);
  const { id } = cluster.server("a");
  for (const { work } of others) {
    work.directory.isUp = (nodeId) => nodeId !== id;
    work.raft.unreachable(id);
  }
  const ledCount = () =>
    others
      .flatMap(({ work }) => work.replicas.checkpointers())
      .filter(({ raft }) => raft.isLeaderReady).length;
  await cluster.until(() => ledCount() === TOPICS.length, 1_100);
});

test("a stalled server gets no vote in the catalogue, and loses the one it has", async () => {
  const cluster = await SlowDisks.of("abcd");
  const isLearner = (name: string) => cluster.replicas("_cluster").includes(`${name} learner`);
  Object.assign(cluster.syncMs, { d: STALLED });
  await cluster.create("one");
  cluster.kill("c");
  await cluster.clock.advance(40_000);
  assert.ok(isLearner("d"));
  await cluster.start("c");
  await cluster.clock.advance(3_000);
  Object.assign(cluster.syncMs, { c: STALLED, d: 10 });
  await cluster.create("two");
  await cluster.until(() => isLearner("c"));
});
