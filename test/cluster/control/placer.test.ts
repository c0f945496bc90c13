// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { DEAD_AFTER_MS } from "../../../src/cluster/control/placer.ts";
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
