// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { pause } from "../../src/base/pause.ts";
import { Several } from "../support/simulated/cluster.ts";
// Goal: every server finds the leaders and the committed offsets of all partitions, or knows that it cannot. Method:
// whole nodes in simulated time.
import { texts } from "../support/simulated/node.ts";
import { commit, committed } from "./support/offsets.ts";

const COUNT = 6;
const PARTITIONS = Array.from({ length: COUNT }, (_, at) => `events~${at}`);
const OFFSETS = PARTITIONS.map((_, at) => 10 + at);
const OK = PARTITIONS.map(() => "ok");

async function startCluster(names: string): Promise<Several> {
  const cluster = new Several();
  for (const name of names) await cluster.start(name);
  await cluster.until(() => cluster.isReplicated("default"));
  await cluster.create("events", { partitions: COUNT });
  await cluster.until(() => PARTITIONS.every((name) => cluster.isReplicated(name)));
  return cluster;
}

/** Asserts that the metadata of every running server names the real leaders. */
async function checkLeaders(cluster: Several): Promise<void> {
  for (const name of PARTITIONS) await cluster.leads(name);
  await cluster.clock.advance(1_000);
  for (const { node, name } of cluster.running()) {
    const partitions = await cluster.run(node.cluster.kafka.partitions("events"));
    assert.deepEqual(
      partitions.map(({ leaderId }) => leaderId),
      PARTITIONS.map((partition) => cluster.leader(partition)?.node.cluster.kafka.self.id),
      `at ${name}`,
    );
  }
}

function outsiderOf(cluster: Several, partition: string) {
  return cluster.running().find(({ name }) => !cluster.serves(name, partition)) ?? assert.fail();
}

test("every server that knows a new topic names its leaders", async (t) => {
  const cluster = await startCluster("abc");
  t.after(() => cluster.closeAll());
  const { node: controller } = await cluster.leads("_cluster");
  for (const replicationFactor of [1, 3]) {
    const topic = `new${replicationFactor}`;
    const created = controller.topics.create(topic, { partitions: COUNT, replicationFactor });
    const described = cluster.running().map(async ({ node }) => {
      while (node.cluster.kafka.topic(topic) === undefined) await pause(cluster.clock, 1);
      return await node.cluster.kafka.partitions(topic);
    });
    const [, ...results] = await cluster.run(Promise.all([created, ...described]));
    assert.equal(results.flat().filter(({ leaderId }) => leaderId !== undefined).length, 3 * COUNT);
  }
});

test("five servers know moved leaders, and offsets survive the loss of one", async (t) => {
  const cluster = await startCluster("abcde");
  t.after(() => cluster.closeAll());
  await checkLeaders(cluster);
  const { node } = outsiderOf(cluster, "events~0");
  const preferred = await cluster.leads("events~0");
  await cluster.run(preferred.node.cluster.transferLeadership("events~0", "", {}));
  await checkLeaders(cluster);
  assert.notEqual(cluster.leader("events~0"), preferred);

  assert.deepEqual(await cluster.run(commit(node, "g", "events", OFFSETS)), OK);
  cluster.kill((await cluster.leads("events~0")).name);
  const [found, read] = await cluster.run(
    Promise.all([node.cluster.kafka.offsets.find("g"), committed(node, "g", "events")]),
  );
  assert.deepEqual(
    found.map(({ offset }) => offset),
    OFFSETS,
  );
  assert.deepEqual(read, OFFSETS);
  await checkLeaders(cluster);
  const stale = await cluster.run(commit(node, "g", "events", [0], { term: 4 }));
  assert.deepEqual(stale, ["FENCED"]);
  const groups = await cluster.run(node.cluster.kafka.offsets.groups());
  assert.deepEqual(
    Array.from(groups, ([name, { topics }]) => [name, topics]),
    [["g", ["events"]]],
  );

  const topicId = cluster.topicId("events");
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("events"));
  await cluster.create("events", { partitions: COUNT });
  await cluster.clock.advance(1_000);
  assert.deepEqual(await cluster.run(node.cluster.kafka.offsets.find("g")), []);
  assert.deepEqual(
    await cluster.run(committed(node, "g", "events")),
    OK.map(() => undefined),
  );
  const old = node.cluster.kafka.offsets.read("g", [{ topic: "events", topicId, partition: 0 }]);
  assert.match(JSON.stringify(await cluster.run(old)), /TOPIC_NOT_FOUND/);
});

test("metadata shares one call to each server, and does not wait long for a silent one", async (t) => {
  const cluster = await startCluster("abcde");
  t.after(() => cluster.closeAll());
  await cluster.clock.advance(10_000);
  const { node } = outsiderOf(cluster, "events~0");
  const silent = await cluster.leads("events~0");
  const { peers } = node.work;
  const { callKafka } = peers;
  const called: string[] = [];
  t.mock.method(peers, "callKafka", (nodeId: string, request: Uint8Array) => {
    called.push(nodeId);
    return nodeId === silent.id ? new Promise(() => {}) : callKafka(nodeId, request);
  });
  const describe = () => node.cluster.kafka.partitions("events");
  const [[first]] = await cluster.run(Promise.all([describe(), describe()]), 600);
  assert.equal(first?.leaderId, silent.node.cluster.kafka.self.id, "its followers know it");
  assert.deepEqual(called, [...new Set(called)]);
  await cluster.run(describe(), 100);
});

test("a list wakes no partition, reads all pages, and fails only if offsets may be missing", async (t) => {
  const cluster = await startCluster("abc");
  t.after(() => cluster.closeAll());
  const node = cluster.node("a");
  const { offsets } = node.cluster.kafka;
  // Each server leads more than one page of them.
  const long = Array.from({ length: 30 }, (_, at) => `${at}`.padEnd(30_000, "x"));
  await cluster.create("wide", { partitions: 9 });
  const zeros = Array.from({ length: 9 }, () => 0);
  await cluster.run(Promise.all(long.map((group) => commit(node, group, "wide", zeros))));
  const awake = () =>
    cluster.running().reduce((sum, one) => sum + one.node.work.raft.awakeCount, 0);
  await cluster.until(() => awake() === 0);
  const lags = await cluster.run(node.cluster.kafka.lags("wide"));
  assert.deepEqual(
    lags?.groups.map(({ partitionCount }) => partitionCount),
    long.map(() => 9),
  );
  assert.equal((await cluster.run(offsets.groups())).size, long.length);
  assert.equal(awake(), 0);
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("wide"));

  await cluster.append("events~0", "x", "y");
  assert.deepEqual(await cluster.run(commit(node, "g", "events", [1])), ["ok"]);
  await cluster.clock.advance(1_000);
  for (const name of "bc") cluster.kill(name);
  await cluster.clock.advance(10_000);
  assert.deepEqual(await cluster.run(offsets.find("other")), []);
  await assert.rejects(cluster.run(offsets.find("g"), 6_000), { reason: "NO_QUORUM" });
  await assert.rejects(cluster.run(offsets.groups(), 6_000), { reason: "NO_QUORUM" });
  assert.deepEqual(await cluster.run(commit(node, "g", "events", [2]), 6_000), ["NO_QUORUM"]);
  assert.deepEqual((await cluster.run(node.cluster.kafka.lags("events")))?.unknownPartitions, [0]);
});

test("a leader that is cut off does not answer with its old offsets", async (t) => {
  const cluster = await startCluster("abc");
  t.after(() => cluster.closeAll());
  const old = await cluster.leads("default");
  await cluster.run(commit(old.node, "g", "default", [1]));
  await cluster.until(() => old.node.work.raft.awakeCount === 0);
  const others = cluster.running().filter((one) => one !== old);
  cluster.network.partition([[old.name], others.map(({ name }) => name)]);
  const { node } = others[0] ?? assert.fail();
  await cluster.clock.advance(10_000);
  assert.deepEqual(await cluster.run(commit(node, "g", "default", [2])), ["ok"]);
  const { offsets } = old.node.cluster.kafka;
  await assert.rejects(cluster.run(offsets.find("g")), { reason: "NO_QUORUM" });
  assert.deepEqual(await cluster.run(committed(old.node, "g", "default")), ["NO_QUORUM"]);
});

test("a replica that catches up from a snapshot has the offsets", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a");
  await cluster.run(commit(node, "g", "default", [7], { metadata: "m" }));
  await cluster.stop("a");
  await cluster.start("a");
  for (const name of "bc") await cluster.start(name);
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  await cluster.stop("a");
  const found = await cluster.run(cluster.node("b").cluster.kafka.offsets.find("g"));
  assert.deepEqual(
    found.map(({ offset, metadata }) => [offset, metadata]),
    [[7, "m"]],
  );
});

test("the history of a group's lag survives a move of a leader, and is unknown without a server's part", async (t) => {
  const cluster = await startCluster("abc");
  t.after(() => cluster.closeAll());
  const first = await cluster.leads("events~0");
  const { node } = cluster.running().find((other) => other !== first) ?? assert.fail();
  const { kafka } = node.cluster;
  const history = async () => {
    await cluster.clock.advance(11_000);
    const { total } = await cluster.run(kafka.progress("events", "g"));
    return await cluster.run(kafka.lagHistory(kafka.topic("events") ?? assert.fail(), total));
  };
  await cluster.run(first.node.topics.topic("events~0").produce({ records: texts("a", "b") }));
  await cluster.run(
    commit(
      node,
      "g",
      "events",
      PARTITIONS.map(() => 0),
    ),
  );
  assert.equal((await history()).at(-1), 2);
  await cluster.run(first.node.cluster.transferLeadership("events~0", "", {}));
  await cluster.run(commit(node, "g", "events", [1]));
  // The sample of an interval in which a leader moves may be unknown.
  assert.match((await history()).join(), /^2,[,2]*1[,1]*$/);
  cluster.kill(first.name);
  assert.match((await history()).join(), /^,+1[,1]*$/);
});

test("with transactions, a dead coordinator of groups stays a broker for a while, and a search waits for its successor", async (t) => {
  const cluster = await startCluster("abc");
  t.after(() => cluster.closeAll());
  const { name, node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.transactions.kafka.find());
  await cluster.clock.advance(20_000);
  const brokerCountsAfter = async (ms: number) => {
    await cluster.clock.advance(ms);
    return cluster.running().map((one) => one.node.cluster.kafka.brokers().length);
  };
  cluster.kill(name);
  for (let second = 0; second < 9; second += 1)
    assert.deepEqual(await brokerCountsAfter(1_000), [3, 3]);
  assert.deepEqual(await brokerCountsAfter(10_000), [2, 2]);

  const [survivor = assert.fail(), other = assert.fail()] = cluster.running();
  const { kafka } = survivor.node.cluster;
  cluster.kill(other.name);
  await cluster.until(() => kafka.controllerId === undefined);
  await cluster.run(kafka.awaitController());
  const found = kafka.awaitController().then(() => kafka.controllerId);
  await cluster.start(other.name);
  assert.notEqual(await cluster.run(found), undefined);
});
