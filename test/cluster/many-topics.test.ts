// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../src/base/units.ts";
import type { ReplicaInfo } from "../../src/cluster/cluster-view.ts";
import { Reconciler } from "../../src/cluster/replicas/reconciler.ts";
import { Journal } from "../../src/journal/journal.ts";
import { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import { PlacementModel } from "../../src/metadata/placement-model.ts";
import { countCalls } from "../support/count-calls.ts";
import { Several } from "../support/simulated/cluster.ts";
import { type Life, startNode, texts } from "../support/simulated/node.ts";

/** Longer than between two rounds of what a node does for its cluster, shorter than until leaders are spread. */
const WRITTEN_MS = 3_000;
const STEP_MS = 10;

/** A round of checkpoints is of all topics: it comes by the bytes of the journal, not by topics. */
const LONG_JOURNAL = { checkpointBytes: 64 * MIB, journalBytesMax: 64 * MIB };

async function createTopics({ node, clock }: Life, from: number, count: number): Promise<void> {
  for (let at = from; at < from + count; at += 1) {
    const created = node.topics.create(`topic-${at}`, {});
    await clock.advance(STEP_MS);
    await created;
  }
}

// Goal: an append costs the same whatever other topics there are. Method: every plan asks for the active servers, and
// whoever looks at all topics asks for their list: neither happens while a topic is written to.
test("a topic that is written to brings no plans, and nobody looks at the other topics", async () => {
  const life = await startNode();
  await createTopics(life, 0, 20);
  await life.clock.advance(1_000);
  await life.node.work.catalogue.replica.checkpoint();
  const plans = countCalls(PlacementModel, ["active"]);
  const looks = countCalls(CatalogueState, ["entries", "list"]);
  const lookups = countCalls(CatalogueState, ["byId"]);
  const topic = life.node.topics.topic("default");
  for (let ms = 0; ms < WRITTEN_MS; ms += STEP_MS) {
    const appended = topic.produce({ records: texts("x") });
    await life.clock.advance(STEP_MS);
    await appended;
  }
  plans.stop();
  looks.stop();
  lookups.stop();
  assert.ok(lookups.count() <= 1, "only the load history looks up the topic that was used");
  assert.equal(topic.status().nextOffset, WRITTEN_MS / STEP_MS);
  assert.deepEqual([plans.count(), looks.count()], [0, 0]);
  await life.node.close();
});

test("the leader of _cluster makes no plans while topics of three servers are written to", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  await cluster.append("events", "first");
  await cluster.clock.advance(1_000);
  const plans = countCalls(PlacementModel, ["active"]);
  for (let at = 0; at < 50; at += 1) await cluster.append("events", `${at}`);
  plans.stop();
  assert.equal(plans.count(), 0);
  await cluster.closeAll();
});

// Goal: no work that grows with the square of the topics. Method: what is looked at for ten more topics, created,
// described, listed and deleted, is the same beside few topics and beside many.
test("a topic is created, listed and deleted at the same cost whatever others there are", async () => {
  const life = await startNode({ settings: LONG_JOURNAL });
  const costs: number[] = [];
  for (const others of [30, 300]) {
    const { topics } = life.node.topics.list({ limit: 1_000 });
    await createTopics(life, topics.length, others - topics.length);
    const looks = [
      countCalls(CatalogueState, ["entries", "list", "byId", "get", "partition", "encode"]),
      countCalls(Reconciler, ["list", "partitionIds", "get"]),
      countCalls(PlacementModel, ["active", "all"]),
    ];
    await createTopics(life, 1_000, 10);
    assert.equal(life.node.topics.list({ after: "topic-1", limit: 5 }).topics.length, 5);
    for (let at = 1_000; at < 1_010; at += 1) {
      const deleted = life.node.topics.delete(`topic-${at}`);
      await life.clock.advance(STEP_MS);
      await deleted;
    }
    costs.push(looks.reduce((sum, { count }) => sum + count(), 0));
    for (const { stop } of looks) stop();
  }
  const [few = 0, many = 0] = costs;
  assert.ok(few > 100, "what topics cost is not counted");
  // Rounds of the background fall differently.
  assert.ok(Math.abs(many - few) <= few / 10, `${few} beside 30 topics, ${many} beside 300`);
  await life.node.close();
});

test("a start looks at each topic as often, however many there are", async () => {
  const looksPerTopic: number[] = [];
  for (const count of [30, 300]) {
    const life = await startNode({ settings: LONG_JOURNAL });
    await createTopics(life, 0, count);
    await life.node.close();
    const looks = [
      countCalls(CatalogueState, ["entries", "list", "byId", "get", "partition", "encode"]),
      countCalls(Reconciler, ["list", "partitionIds", "get"]),
      countCalls(Journal, ["replicas", "replica", "laggingReplicas"]),
    ];
    const next = await startNode({ fs: life.fs.reopen(), seed: 2, settings: LONG_JOURNAL });
    await next.clock.advance(1_000);
    looksPerTopic.push(looks.reduce((sum, look) => sum + look.count(), 0) / count);
    for (const { stop } of looks) stop();
    await next.node.close();
  }
  const [few = 0, many = 0] = looksPerTopic;
  assert.ok(few > 1, "what topics cost is not counted");
  assert.ok(many <= 1.1 * few, `${few} looks a topic with 30, ${many} with 300`);
});

test("pages of replicas are those of all topics in order, and look only at their own", async () => {
  const cluster = await Several.three();
  // Names before and after that of `_cluster`.
  const names = ["0", "2026", "a", "z", ...Array.from({ length: 120 }, (_, at) => `many-${at}`)];
  for (const name of names) await cluster.create(name, { replicationFactor: factorOf(name) });
  const { cluster: view } = (await cluster.leads("_cluster")).node;
  const all = view.replicas({});
  const keys = all.map(({ topic, nodeId }) => `${topic} ${nodeId}`);
  assert.deepEqual(keys, keys.toSorted());
  assert.deepEqual(new Set(all.map(({ topic }) => topic)).size, names.length + 2);
  for (const filter of [{}, { nodeId: cluster.server("b").id }, { topic: "z" }]) {
    const paged: ReplicaInfo[] = [];
    for (let page = view.replicas({ ...filter, limit: 7 }); page.length > 0;) {
      paged.push(...page);
      const after = page.at(-1) ?? assert.fail();
      page = view.replicas({ ...filter, after, limit: 7 });
    }
    assert.deepEqual(paged, view.replicas(filter));
  }
  const looks = countCalls(CatalogueState, ["get", "partition", "entries"]);
  view.replicas({ after: { topic: "a", nodeId: "" }, limit: 5 });
  looks.stop();
  assert.ok(looks.count() < 20, `${looks.count()} topics for a page of 5 replicas`);
  await cluster.closeAll();
});

/** Few of many replicas, so that the test is short. */
function factorOf(name: string): number {
  return name.startsWith("many") ? 1 : 3;
}

test("a start after a kill keeps few files open, however many partitions it truncates", async () => {
  const settings = { ...LONG_JOURNAL, openSegmentsMax: 4 };
  const life = await startNode({ settings });
  const created = life.node.topics.create("events", { partitions: 100 });
  await life.clock.advance(1_000);
  await created;
  for (let at = 0; at < 100; at += 1) {
    await life.node.topics.topic(`events~${at}`).produce({ records: texts("x") });
  }
  await life.clock.advance(1_000);
  const fs = life.fs.reopen();
  let [open, most] = [0, 0];
  fs.onStep((_step, op, path) => {
    if (!path.endsWith(".log") || !path.startsWith("topics/")) return;
    if (op === "open") open += 1;
    if (op === "close") open -= 1;
    most = Math.max(most, open);
  });
  const next = await startNode({ fs, seed: 2, settings });
  await next.clock.advance(1_000);
  assert.equal(next.node.topics.topic("events~99").status().nextOffset, 1);
  assert.ok(most <= 40, `${most} segments were open`);
  await next.node.close();
});

test("a stop writes the buffered records of several partitions at a time", async () => {
  const life = await startNode({ settings: { ...LONG_JOURNAL, writeDelayMs: 60_000 } });
  const { clock, fs, node } = life;
  await createTopics(life, 0, 20);
  for (let at = 0; at < 20; at += 1)
    await node.topics.topic(`topic-${at}`).produce({ records: texts("x") });
  // The first checkpoints use up the time for all of them.
  const releaseCheckpoints = fs.hold({ op: "sync", path: /checkpoint/ });
  const closing = node.close();
  await clock.advance(11_000);
  const releaseWrites = fs.hold({ op: "write", path: /\.log$/ });
  let writeCount = 0;
  fs.onStep((_step, op, path) => {
    if (op === "write" && path.endsWith(".log")) writeCount += 1;
  });
  releaseCheckpoints();
  await clock.advance(1_000);
  assert.ok(writeCount > 1, `${writeCount} writes`);
  releaseWrites();
  await closing;
});
