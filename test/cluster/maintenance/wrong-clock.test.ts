// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_LIMITS } from "../../../src/access/access-state.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { encodeCatalogueCommand } from "../../../src/metadata/catalogue-commands.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { stop } from "../refusals.ts";

const JUMP_US = 25 * HOUR_MS * 1_000;
const settings = { retentionIntervalMs: 1_000 };

/** @returns true if the topic took the record for a repeat */
async function repeats(node: Node, id: string): Promise<boolean> {
  const batch = { records: texts(id), options: [{ index: 0, id }] };
  return (await node.topics.topic("t").produce(batch)).duplicate;
}

async function lead(cluster: Several, name: string): Promise<Node> {
  const { raft } = (await cluster.leads("t")).node.work.replicas.find("t");
  await cluster.until(() => cluster.serves(name, "t"));
  const { replicaId } = cluster.node(name).work.replicas.find("t").entry;
  await cluster.run(raft.transferLeadership(replicaId));
  await cluster.until(() => cluster.leader("t")?.name === name);
  return cluster.node(name);
}

test("no command under a clock that has jumped ahead expires an ID", async () => {
  const life = await startNode({ settings });
  const { clock, node } = life;
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await repeats(node, "before");
  clock.jumpWall(JUMP_US);
  await topic.produce({ records: texts("other") });
  await topic.openProducer("p");
  await topic.trim(1);
  await topic.groups.create("g", 1, {});
  assert.deepEqual([await repeats(node, "before"), await repeats(node, "during")], [true, false]);
  clock.jumpWall(-JUMP_US);
  await clock.advance(2_000);
  assert.deepEqual([await repeats(node, "before"), await repeats(node, "during")], [true, true]);
  // A crash makes the next start apply the same entries again.
  const next = await startNode({ fs: life.fs.reopen(), seed: 2 });
  assert.equal(await repeats(next.node, "before"), true);
  await stop(next);
});

test("a clock that steps back and is corrected expires no ID", async () => {
  const life = await startNode({ settings });
  const { clock, node } = life;
  clock.jumpWall(2 * JUMP_US);
  await node.topics.create("t", {});
  await repeats(node, "a");
  clock.jumpWall(-JUMP_US);
  await clock.advance(2_000);
  clock.jumpWall(JUMP_US);
  assert.equal(await repeats(node, "a"), true);
  await stop(life);
});

test("IDs from before and after a jump that is not corrected expire after their window", async () => {
  const life = await startNode({ settings });
  const { clock, node } = life;
  await node.topics.create("t", { deduplicationWindowMs: 10_000 });
  await repeats(node, "before");
  clock.jumpWall(JUMP_US);
  await repeats(node, "after");
  await clock.advance(9_000);
  assert.deepEqual([await repeats(node, "before"), await repeats(node, "after")], [true, true]);
  await clock.advance(2_000);
  assert.deepEqual([await repeats(node, "before"), await repeats(node, "after")], [false, false]);
  assert.deepEqual([await repeats(node, "before"), await repeats(node, "after")], [true, true]);
  await stop(life);
});

test("after a long stop, IDs expire an hour after the start", async () => {
  const life = await startNode();
  await life.node.topics.create("t", {});
  await repeats(life.node, "a");
  await stop(life);
  const next = await startNode({ fs: life.fs.reopen(), seed: 2 });
  next.clock.jumpWall(JUMP_US);
  assert.equal(await repeats(next.node, "a"), true);
  await next.clock.advance(HOUR_MS);
  assert.equal(await repeats(next.node, "a"), false);
  await stop(next);
});

test("one server of three whose clock was wrong from its start expires no ID when it leads", async () => {
  for (const offsetUs of [JUMP_US, -JUMP_US]) {
    const cluster = await Several.three(1, { settings });
    await cluster.stop("c");
    const starting = cluster.begin("c", { settings });
    Object.assign(cluster.server("c").life?.wall ?? {}, { offsetUs });
    await cluster.run(starting);
    await cluster.create("t");
    // Servers measure the clocks of the peers that they are connected to.
    await lead(cluster, "c");
    await cluster.clock.advance(3_000);
    const [first, second] = offsetUs > 0 ? ["a", "c"] : ["c", "a"];
    assert.equal(await cluster.run(repeats(await lead(cluster, first), "x")), false);
    assert.equal(await cluster.run(repeats(await lead(cluster, second), "x")), true);
    assert.equal(await cluster.run(repeats(await lead(cluster, "b"), "x")), true);
    await cluster.closeAll();
  }
});

test("IDs that got their time from a wrong majority are reset, and expire", async () => {
  const cluster = await Several.three(1, { settings });
  await cluster.create("t", { deduplicationWindowMs: 5_000 });
  await lead(cluster, "a");
  const setOthers = async (offsetUs: number) => {
    for (const { life } of cluster.running().filter((server) => server.name !== "a"))
      Object.assign(life?.wall ?? {}, { offsetUs });
    await cluster.clock.advance(3_000);
  };
  await setOthers(JUMP_US);
  const node = await lead(cluster, "a");
  await cluster.run(repeats(node, "x"));
  const { state } = node.work.replicas.find("t").machine;
  assert.ok(state.newestIdTimeUs > cluster.clock.wallUs() + JUMP_US / 2);
  await setOthers(0);
  await cluster.clock.advance(7_000);
  assert.equal(await cluster.run(repeats(await lead(cluster, "a"), "x")), false);
  await cluster.closeAll();
});

test("a change of access under a clock that has jumped ahead removes no token", async () => {
  const life = await startNode({ settings });
  const { clock, node } = life;
  const { catalogue } = node.work;
  const create = (name: string, expireTimeUs: number) => {
    const token = { name, grants: [], limits: NO_LIMITS, hash: new Uint8Array(32), expireTimeUs };
    return catalogue.propose({ kind: "access", change: { kind: "createToken", ...token } });
  };
  await create("week", clock.wallUs() + 7 * DAY_MS * 1_000);
  clock.jumpWall(30 * DAY_MS * 1_000);
  await create("other", 0);
  assert.equal(catalogue.state.access.tokens().length, 2);
  await stop(life);
});

test("a peer cannot change access by the command of a leader whose clock is in doubt", async () => {
  const cluster = await Several.three();
  const leader = await cluster.leads("_cluster");
  const peer = cluster.running().find((server) => server !== leader) ?? assert.fail();
  const change = { kind: "revokeToken", name: "any" } as const;
  const bytes = encodeCatalogueCommand({
    kind: "accessInDoubt",
    change,
    earliestUs: 0,
    clockUs: 0,
  });
  const proposing = cluster.run(peer.node.work.peers.propose(leader.id, bytes));
  await assert.rejects(proposing, { reason: "FIELD_INVALID" });
  await cluster.closeAll();
});
