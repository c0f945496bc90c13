import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import {
  readStoppedServer,
  type StoppedServer,
} from "../../../src/cluster/backup/stopped-server.ts";
import { contentOf, restoreAll } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { testCore } from "../../support/raft-core.ts";
import { readOnly } from "../../support/read-only.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendCommitted } from "../../support/simulated/held-transactions.ts";
import { nodeOptions, readAll, startNode, texts } from "../../support/simulated/node.ts";

/** Archives a stopped server, whose disk refuses every write. */
async function rescue(cluster: Several, name: string) {
  const { fs } = cluster.server(name);
  const options = { ...nodeOptions(fs, 7), fs: readOnly(fs), clock: cluster.clock };
  const store = new MemoryStore();
  const reading = readStoppedServer({ ...options, core: testCore() }, async (server) => {
    for (const topic of server.topics) {
      if ("source" in topic) await backUpTopic(store, topic.source, 0);
    }
    return server;
  });
  return { store, server: await cluster.run(reading) };
}

function reportOf({ topics }: StoppedServer, name: string): string {
  const topic = topics.find((one) => one.name === name) ?? assert.fail(`No topic ${name}`);
  return "missing" in topic ? `missing: ${topic.missing}` : topic.doubts.join("; ");
}

async function restored(store: MemoryStore) {
  const { node } = await startNode();
  await restoreAll(store, node);
  return node;
}

function othersThan(leader: string): string[] {
  return ["a", "b", "c"].filter((name) => name !== leader);
}

test("an acknowledged record beyond the survivor's commit index is in the backup", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one", "two");
  const leader = await cluster.leads("default");
  const [survivor = "", other = ""] = othersThan(leader.name);
  cluster.kill(other);
  const appending = leader.node.topics.topic("default").produce({ records: texts("last") });
  await cluster.run(appending.then(() => cluster.cutPower(survivor, 0)));
  const expected = await contentOf(leader.node, "default");
  await cluster.closeAll();

  const { store, server } = await rescue(cluster, survivor);
  assert.match(reportOf(server, "default"), /^offsets \d to 3 are included, although/);
  assert.equal(expected.length, 3);
  assert.deepEqual(await contentOf(await restored(store), "default"), expected);
});

test("a deposed leader with more records has a lower last term than its successor", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one");
  const leader = await cluster.leads("default");
  const others = othersThan(leader.name);
  for (const name of others) cluster.kill(name);
  const records = texts("never", "committed");
  leader.node.topics
    .topic("default")
    .produce({ records })
    .catch(() => {});
  await cluster.clock.advance(100);
  cluster.kill(leader.name);
  await Promise.all(others.map((name) => cluster.start(name)));
  await cluster.append("default", "acknowledged");
  const successor = await cluster.leads("default");
  await cluster.closeAll();

  const copyOf = async (name: string) => {
    const { store, server } = await rescue(cluster, name);
    const [topic] = server.topics;
    assert.ok(topic !== undefined && "lastEntry" in topic && topic.lastEntry !== undefined);
    return { ...topic.lastEntry, values: await readAll(await restored(store), "default") };
  };
  const [deposed, current] = [await copyOf(leader.name), await copyOf(successor.name)];
  assert.deepEqual(deposed.values, ["one", "never", "committed"]);
  assert.deepEqual(current.values, ["one", "acknowledged"]);
  assert.ok(current.term > deposed.term);
});

test("a topic is saved whose deletion only the survivor has", async () => {
  const cluster = await Several.three();
  await cluster.create("orders");
  await cluster.append("orders", "kept");
  await cluster.create("later");
  await cluster.clock.advance(1_000);
  const leader = await cluster.leads("_cluster");
  for (const name of othersThan(leader.name)) cluster.kill(name);
  leader.node.topics.delete("orders").catch(() => {});
  await cluster.clock.advance(100);
  await cluster.closeAll();

  const { store, server } = await rescue(cluster, leader.name);
  assert.match(reportOf(server, "orders"), /whether its deletion was committed/);
  const deleted = server.topics.filter(({ isDeleted }) => isDeleted).map(({ name }) => name);
  assert.deepEqual(deleted, ["orders"]);
  assert.deepEqual(await readAll(await restored(store), "orders"), ["kept"]);
});

test("topics without a replica and damaged topics are reported, and the others are saved", async () => {
  const cluster = await Several.three();
  await cluster.create("single", { replicationFactor: 1 });
  await cluster.create("broken");
  for (const topic of ["single", "broken", "default"]) await cluster.append(topic, topic);
  await cluster.clock.advance(1_000);
  const [survivor = ""] = othersThan((await cluster.leads("single")).name);
  const store = cluster.files(survivor, "broken").find((path) => path.endsWith(".log"));
  await cluster.stop(survivor);
  await cluster.closeAll();
  await cluster.server(survivor).fs.remove(store ?? assert.fail("No store"));

  const rescued = await rescue(cluster, survivor);
  assert.equal(reportOf(rescued.server, "single"), "missing: this server has no replica of it");
  assert.match(reportOf(rescued.server, "broken"), /^missing: Cannot use topic "broken"/);
  assert.equal(reportOf(rescued.server, "default"), "");
  assert.deepEqual(await readAll(await restored(rescued.store), "default"), ["default"]);
});

test("a learner says that it is no voter, and a power cut without syncs is reported", async () => {
  const cluster = new Several();
  for (const name of ["a", "b"]) await cluster.start(name, { settings: { sync: "none" } });
  await cluster.append("default", "one");
  await cluster.until(() => cluster.replicas("default").includes("b learner"));
  await cluster.clock.advance(2_000);
  await cluster.closeAll();

  const { server } = await rescue(cluster, "b");
  assert.match(reportOf(server, "default"), /^this replica was not a voter/);
  assert.match(server.doubts.join("\n"), /--sync none/);
});

test("the cut has no replicated partition, and none that waits for a replicated coordinator", async () => {
  const cluster = await Several.three();
  const names = ["t0", "t1", "t2", "t3"];
  for (const name of names) await cluster.create(name, { replicationFactor: 1 });
  for (const name of ["default", ...names])
    await cluster.run(appendCommitted((await cluster.leads(name)).node, name, texts("x")));
  const byServer = Map.groupBy(names, (name) => cluster.leader(name));
  const [waiting = "", ...exact] = [...byServer.values()].find(({ length }) => length > 1) ?? [];
  const holder = await cluster.leads(waiting);
  const transaction = {
    key: { coordinatorId: cluster.topicId("default"), number: 1 },
    opening: { owner: "", producer: undefined, seenEndedCount: 0 },
  };
  await cluster.run(
    holder.node.topics.topic(waiting).produce({ records: texts("open"), transaction }),
  );
  cluster.kill(holder.name);
  await cluster.closeAll();

  const { taken } = (await rescue(cluster, holder.name)).server.cut ?? assert.fail();
  const captured = taken.partitions.filter(({ nodeId }) => nodeId !== undefined);
  assert.deepEqual([captured.map(({ name }) => name), taken.hasHidden], [exact, true]);
});
