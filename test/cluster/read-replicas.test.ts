import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Several } from "../support/simulated/cluster.ts";

/** Each server's zone has its name, and `a` leads. */
async function start(t: TestContext) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  for (const name of ["a", "b", "c"]) await cluster.start(name, { zone: name });
  await cluster.until(() => cluster.isReplicated("default") && cluster.isReplicated("_cluster"));
  await cluster.lead("default", "a");
  await cluster.append("default", "first");
  const id = cluster.topicId("default");
  const kafkaOf = (name: string) => cluster.node(name).cluster.kafka;
  const choose = async (zone: string) => {
    await cluster.clock.advance(1_500);
    return await cluster.run(kafkaOf("a").readReplicas.choose(id, zone));
  };
  const serves = (zone: string) => kafkaOf("b").readReplicas.servesHere(id, zone);
  const brokerId = kafkaOf("b").self.id;
  assert.deepEqual([await choose("b"), serves("b")], [brokerId, true]);
  return { cluster, id, choose, serves, brokerId };
}

test("a follower gets only the consumers of its zone, also while it is quiesced", async (t) => {
  const { cluster, choose, serves, brokerId } = await start(t);
  await cluster.clock.advance(30_000);
  assert.deepEqual(
    [await choose("a"), await choose("b"), await choose("x")],
    [undefined, brokerId, undefined],
  );
  assert.equal(serves("c"), false);
});

test("a dead follower is not chosen", async (t) => {
  const { cluster, choose } = await start(t);
  cluster.kill("b");
  assert.equal(await choose("b"), undefined);
});

test("a lagging follower first gets no new consumers, and then gives up the others", async (t) => {
  const { cluster, id, choose, serves } = await start(t);
  const { raft } = cluster.node("b").work.replicas.checkpointer(id) ?? assert.fail();
  t.mock.method(raft.freshness, "applied", () => {});
  t.mock.method(raft.freshness, "confirm", () => {});
  const append = async (count: number) => {
    for (let left = count; left > 0; left -= 1) {
      await cluster.append("default", "more");
      await cluster.clock.advance(200);
    }
  };
  await append(6);
  assert.deepEqual([await choose("b"), serves("b")], [undefined, true]);
  await append(20);
  assert.equal(serves("b"), false);
});

test("a draining follower serves no consumers", async (t) => {
  const { cluster, choose, serves } = await start(t);
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.updateServer(cluster.server("b").id, { state: "draining" }, {}));
  assert.deepEqual([await choose("b"), serves("b")], [undefined, false]);
});
