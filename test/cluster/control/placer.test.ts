// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { DEAD_AFTER_MS, Placer } from "../../../src/cluster/control/placer.ts";
import { restartBlockers } from "../../../src/cluster/status/restart-gate.ts";
import { Several } from "../../support/simulated/cluster.ts";

/** Starts the servers a, b, c and so on, one for each zone. `a` leads the catalogue. */
async function begin(t: TestContext, zones: readonly string[]) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  for (const [at, zone] of zones.entries()) await cluster.start("abcdefg".charAt(at), { zone });
  await cluster.clock.advance(3_000);
  /** The names of a partition's voters. One that is down has its ID instead. */
  const voters = (topic: string) =>
    cluster
      .replicas(topic)
      .filter((one) => !one.endsWith("learner"))
      .map((one) => one.split(" ")[0])
      .join("");
  return { cluster, voters, view: cluster.node("a").cluster };
}

test("five servers all vote in the catalogue, and three do after one is drained and removed", async (t) => {
  const { cluster, view, voters } = await begin(t, ["", "", "", "", ""]);
  assert.equal(voters("_cluster"), "abcde");
  const { id } = cluster.server("b");
  await cluster.run(view.updateServer(id, { state: "draining" }, {}));
  await cluster.until(() => view.replicas({ nodeId: id }).length === 1);
  await cluster.run(view.removeServer(id, false, {}));
  await cluster.clock.advance(3_000);
  assert.match(voters("_cluster"), /^a[cde]{2}$/);
  assert.deepEqual(await cluster.run(restartBlockers(view)), []);
});

test("two dead servers of five can be removed, and the votes stay with the survivors", async (t) => {
  const { cluster, view, voters } = await begin(t, ["", "", "", "", ""]);
  await cluster.create("orders", { replicationFactor: 5 });
  const ids = ["d", "e"].map((name) => cluster.server(name).id);
  for (const name of ["d", "e"]) cluster.kill(name);
  await cluster.clock.advance(8_000);
  for (const id of ids) {
    await cluster.run(view.removeServer(id, true, {}));
    await cluster.until(() => voters("_cluster") === "abc" && voters("orders") === "abc");
  }
});

test("a dead server loses its vote in the catalogue, but not during a restart", async (t) => {
  const { cluster, voters } = await begin(t, ["", "", "", ""]);
  assert.equal(voters("_cluster"), "abc");
  const { id } = cluster.server("b");
  cluster.kill("b");
  await cluster.clock.advance(DEAD_AFTER_MS - 1_000);
  assert.ok(voters("_cluster").includes(id));
  await cluster.until(() => voters("_cluster") === "acd");
  await cluster.clock.advance(1_000);
  cluster.kill("a");
  await cluster.leads("_cluster");
});

test("a rollout waits for the voters of the catalogue", async (t) => {
  const { cluster, view } = await begin(t, ["", "", "", ""]);
  const { catalogue } = cluster.node("a").work;
  const { propose } = catalogue;
  const held = t.mock.method(catalogue, "propose", (...args: Parameters<typeof propose>) =>
    args[0].kind === "place" ? Promise.reject(new Error("held")) : propose.apply(catalogue, args),
  );
  await cluster.start("e");
  await cluster.clock.advance(3_000);
  assert.deepEqual(await cluster.run(restartBlockers(view)), ["topicsUnderReplicated"]);
  held.mock.restore();
  await cluster.clock.advance(3_000);
  assert.deepEqual(await cluster.run(restartBlockers(view)), []);
});

test("a replication factor takes effect although its update did not reach the catalogue", async (t) => {
  const { cluster } = await begin(t, ["", "", ""]);
  await cluster.create("orders", { replicationFactor: 1 });
  const { node } = await cluster.leads("orders");
  await cluster.run(node.work.replicas.find("orders").handle.update({ replicationFactor: 3 }, []));
  await cluster.until(() => cluster.isReplicated("orders"));
});

test("a lower replication factor keeps the leader's replica, although the catalogue's leader has none", async (t) => {
  const { cluster, voters } = await begin(t, ["", "", "", "", ""]);
  const names = Array.from({ length: 10 }, (_, index) => `orders-${index}`);
  for (const name of names) await cluster.create(name);
  const elsewhere = names.filter((name) => !voters(name).includes("a"));
  assert.ok(elsewhere.length >= 3);
  for (const [index, name] of elsewhere.entries()) {
    const chosen = voters(name).charAt(index % 3);
    const { node } = await cluster.leads(name);
    await cluster.run(node.cluster.transferLeadership(name, cluster.server(chosen).id, {}));
    await cluster.run(
      (await cluster.leads(name)).node.topics.update(name, { replicationFactor: 1 }, []),
    );
    await cluster.until(() => cluster.isReplicated(name, 1));
    assert.equal(voters(name), chosen);
  }
});

test("a topic keeps its replicas while it has no leader, and does not hold up others", async (t) => {
  const { cluster, voters } = await begin(t, ["", "", "", "", ""]);
  const names = Array.from({ length: 10 }, (_, index) => `orders-${index}`);
  for (const name of names) await cluster.create(name);
  const lost = names.find((name) => !voters(name).includes("a")) ?? assert.fail();
  const stopped = [...voters(lost)].slice(1);
  const { catalogue } = cluster.node("a").work;
  const topicId = cluster.topicId(lost);
  for (const name of stopped) await cluster.stop(name);
  await cluster.clock.advance(10_000);
  await cluster.run(catalogue.submit({ kind: "target", topicId, replicationFactor: 1 }));
  await cluster.create("other");
  await cluster.run(
    (await cluster.leads("other")).node.topics.update("other", { replicationFactor: 1 }, []),
  );
  await cluster.until(() => cluster.isReplicated("other", 1));
  assert.equal(catalogue.state.byId(topicId)?.replicas.length, 3);
});

test("a lower replication factor does not keep the replica of a leader that has just died", async (t) => {
  const { cluster, view, voters } = await begin(t, ["", "", "", "", ""]);
  const names = Array.from({ length: 10 }, (_, index) => `orders-${index}`);
  for (const name of names) await cluster.create(name);
  const led = names.filter((name) => voters(name).includes("e"));
  assert.ok(led.length >= 3);
  for (const name of led) await cluster.lead(name, "e");
  const { id } = cluster.server("e");
  const { topics } = cluster.node("e");
  const waiting = t.mock.method(Placer.prototype, "place", async () => {});
  for (const name of led) await cluster.run(topics.update(name, { replicationFactor: 1 }, []));
  await cluster.clock.advance(1_000);
  cluster.kill("e");
  // A real connection is reset at once, before the followers notice that their leader is gone.
  t.mock.method(view, "isDown", (nodeId: string) => nodeId === id);
  waiting.mock.restore();
  await cluster.until(() => led.every((name) => cluster.isReplicated(name, 1)));
});

const ZONES = ["east", "east", "west", "north"];

test("a topic that is created while a zone is down is reported, and repaired when the zone returns", async (t) => {
  const { cluster, view, voters } = await begin(t, ZONES);
  await cluster.until(() => /^[ab]cd$/.test(voters("default")));
  await cluster.stop("d");
  await cluster.clock.advance(6_000);
  await cluster.create("orders");
  await cluster.append("orders", "kept");
  await cluster.start("d");
  await cluster.clock.advance(4_000);
  const before = await cluster.run(view.survey());
  assert.deepEqual(before.tolerance, { servers: 1, zones: 0, limitedBy: "orders" });
  assert.deepEqual(
    before.problems.map(({ kind, blocksRestart }) => [kind, blocksRestart]),
    [["replicasMisplaced", false]],
  );
  await cluster.clock.advance(20_000);
  const after = await cluster.run(view.survey());
  assert.deepEqual(after.tolerance, { servers: 1, zones: 1, limitedBy: "" });
  assert.deepEqual(after.problems, []);
});

test("an operator's move into one zone outlasts the catalogue's leader, until a rebalance", async (t) => {
  const { cluster, view, voters } = await begin(t, ZONES);
  await cluster.create("orders");
  await cluster.leads("orders");
  const targetNodeId = cluster.server(voters("orders").includes("a") ? "b" : "a").id;
  await cluster.run(
    view.moveReplica({ topic: "orders", sourceNodeId: cluster.server("d").id, targetNodeId }, {}),
  );
  await cluster.stop("c");
  await cluster.start("c");
  await cluster.clock.advance(3_000);
  await cluster.lead("_cluster", "c");
  await cluster.clock.advance(30_000);
  assert.equal(voters("orders"), "abc");
  const { problems } = await cluster.run(view.survey());
  assert.match(problems[0]?.message ?? "", /orders share a zone .* an operator has moved them/);
  await cluster.run(cluster.node("c").cluster.rebalance(false, {}));
  await cluster.until(() => /^[ab]cd$/.test(voters("orders")));
  assert.equal(cluster.node("c").work.catalogue.state.get("orders")?.isPinned, undefined);
});

test("a repair waits for disk space on its target", async (t) => {
  const { cluster, voters } = await begin(t, ["east", "east", "west"]);
  await cluster.until(() => voters("default") === "abc");
  await cluster.start("d", { zone: "north" });
  const space = t.mock.method(cluster.node("d").work.fs, "space", async () => ({
    freeBytes: 1e9,
    totalBytes: 1e11,
  }));
  await cluster.clock.advance(20_000);
  assert.equal(voters("default"), "abc");
  space.mock.restore();
  await cluster.until(() => /^[ab]cd$/.test(voters("default")));
});
