// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { MembershipController } from "../../../src/cluster/control/membership.ts";
import { DEAD_AFTER_MS } from "../../../src/cluster/control/placer.ts";
import { Verdicts } from "../../../src/cluster/maintenance/verdicts.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";

// Goal: a change of replicas ends although the servers that it keeps die, and loses no record. Method: the leaders of
// partitions take no step between the catalogue's change and the deaths. `a` leads the catalogue.

async function begin(t: TestContext, names: string, holders: string) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  for (const name of names) await cluster.start(name);
  await cluster.clock.advance(3_000);
  await cluster.create("t", { replicationFactor: holders.length });
  const idOf = (name: string) => cluster.server(name).id;
  const { catalogue } = cluster.node("a").work;
  const entry = () => catalogue.state.get("t") ?? assert.fail();
  const wanted = () =>
    [...names].filter((name) => entry().replicas.some(({ nodeId }) => nodeId === ids.get(name)));
  const ids = new Map([...names].map((name) => [name, idOf(name)]));
  const places = [...holders].map((name) => ({ nodeId: idOf(name), role: "voter" as const }));
  const { id: partitionId, placementVersion } = entry();
  await cluster.run(catalogue.propose({ kind: "place", partitionId, placementVersion, places }));
  const settle = (count: number) =>
    cluster.until(() => entry().leaving.length === 0 && cluster.replicas("t").length === count);
  await settle(holders.length);
  await cluster.append("t", "before");
  const hold = () => t.mock.method(MembershipController.prototype, "reconcile", async () => false);
  /** Returns when the catalogue has planned the change. */
  const lower = async (leader: string, replicationFactor: number) => {
    await cluster.lead("t", leader);
    await cluster.run(cluster.node(leader).topics.update("t", { replicationFactor }, []));
    await cluster.until(() => wanted().length === replicationFactor);
  };
  const records = async () => await cluster.run(readAll((await cluster.leads("t")).node, "t"));
  const survey = () => cluster.run(cluster.node("a").cluster.survey());
  return { cluster, idOf, entry, wanted, settle, hold, lower, records, survey };
}

for (const factor of [1, 2]) {
  test(`a replication factor of ${factor} keeps another voter if the chosen one dies`, async (t) => {
    const { cluster, idOf, wanted, settle, hold, lower, records, survey } = await begin(
      t,
      "abcd",
      "bcd",
    );
    const [view, id] = [cluster.node("a").cluster, idOf("d")];
    const held = hold();
    await lower("d", factor);
    cluster.kill("d");
    held.mock.restore();
    await cluster.clock.advance(DEAD_AFTER_MS / 2);
    await cluster.append("t", "meanwhile");
    assert.ok(wanted().includes("d"), "a restart must not change the plan");
    assert.equal((await survey()).status.topicsLeaderless, 0);
    const route = view.routePartition({ topic: "t" }, "leader");
    assert.ok(route.kind === "there" && route.leader.nodeId !== id);

    await cluster.until(() => !wanted().includes("d") && wanted().length === factor);
    await settle(factor);
    await cluster.run(view.removeServer(id, true, {}));
    assert.deepEqual(await records(), ["before", "meanwhile"]);
  });
}

test("no other replica is chosen while the replicas differ", async (t) => {
  const { cluster, wanted, settle, hold, lower } = await begin(t, "abc", "abc");
  const held = hold();
  await lower("c", 1);
  cluster.kill("c");
  const { node } = await cluster.leads("t");
  t.mock.getter(Verdicts.prototype, "disputed", () => [node.work.replicas.find("t")]);
  held.mock.restore();
  await cluster.clock.advance(DEAD_AFTER_MS + 10_000);
  assert.deepEqual(wanted(), ["c"]);
  t.mock.restoreAll();
  await cluster.start("c");
  await settle(1);
});

test("five replicas do not become three of which two are dead", async (t) => {
  const { cluster, wanted, settle, hold, lower, records } = await begin(t, "abcde", "abcde");
  const held = hold();
  await lower("a", 3);
  const dead = wanted().filter((name) => name !== "a");
  for (const name of dead) cluster.kill(name);
  await cluster.clock.advance(8_000);
  held.mock.restore();
  await cluster.clock.advance(8_000);
  await cluster.append("t", "meanwhile");
  await settle(3);
  assert.ok(!wanted().some((name) => dead.includes(name)));
  assert.deepEqual(await records(), ["before", "meanwhile"]);
});

test("the move of an only replica is canceled if its target dies", async (t) => {
  const { cluster, idOf, wanted, settle, hold, records } = await begin(t, "abc", "b");
  const held = hold();
  const move = { topic: "t", sourceNodeId: idOf("b"), targetNodeId: idOf("c") };
  await cluster.run(cluster.node("a").cluster.moveReplica(move, {}));
  cluster.kill("c");
  held.mock.restore();
  await settle(1);
  assert.deepEqual([wanted(), await records()], [["b"], ["before"]]);
});

test("a change that has taken effect waits for its replica, which alone has the last records", async (t) => {
  const { cluster, entry, wanted, settle, lower, records, survey } = await begin(t, "abcd", "bcd");
  const { raft } = cluster.node("d").work.replicas.find("t");
  // The catalogue does not learn that the others have left.
  t.mock.method(raft, "secureConf", () => Promise.withResolvers<void>().promise);
  await lower("d", 1);
  await cluster.until(() => raft.isOnlyVoter);
  await cluster.append("t", "alone");
  cluster.kill("d");
  await cluster.clock.advance(DEAD_AFTER_MS + 10_000);
  assert.deepEqual([wanted(), entry().leaving.length], [["d"], 2]);
  assert.equal((await survey()).status.topicsLeaderless, 1);
  await cluster.start("d");
  await settle(1);
  assert.deepEqual(await records(), ["before", "alone"]);
});
