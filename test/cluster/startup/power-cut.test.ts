// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaderPlace } from "../../../src/cluster/cluster-view.ts";
import { type Server, Several } from "../../support/simulated/cluster.ts";
import { readRange } from "../../system/sim/content.ts";

// With `--sync none` a power cut takes what was written last, though it was acknowledged. What several servers
// have acknowledged together is only lost when the power of all of them is cut.

const UNSYNCED = { settings: { sync: "none" as const } };
const BEFORE = 30;

function nextOffset(cluster: Several, name: string, topic = "default"): number {
  return cluster.serves(name, topic)
    ? cluster.node(name).topics.topic(topic).status().nextOffset
    : -1;
}

/** As that server knows it, with the term. */
function leaderOf({ node }: Server): LeaderPlace | undefined {
  const route = node.cluster.routePartition({ topic: "default" }, "leader");
  return route.kind === "there" ? route.leader : undefined;
}

function areEqual(cluster: Several, topic = "default"): boolean {
  const ends = cluster.running().map(({ name }) => nextOffset(cluster, name, topic));
  return ends.every((end) => end >= 0 && end === ends[0]);
}

async function textsOf(cluster: Several, name: string): Promise<string[]> {
  const topic = cluster.node(name).topics.topic("default");
  const { nextOffset: end } = topic.status();
  const records = await cluster.run(readRange(topic, { from: 0, end, recordsMax: 100 }));
  return records.map(({ body }) => new TextDecoder().decode(body));
}

async function write(cluster: Several, from: number, count: number): Promise<void> {
  for (let n = from; n < from + count; n += 1) await cluster.append("default", `record ${n}`);
}

function assertWell(cluster: Several): void {
  for (const { name, failures, lines } of cluster.servers.values()) {
    assert.deepEqual(failures, [], name);
    assert.deepEqual(
      lines.filter((line) => line.includes("Raft failed")),
      [],
      name,
    );
  }
}

for (const seed of [3, 4]) {
  test(`a server that lost its power comes back by itself, and nothing acknowledged is lost (seed ${seed})`, async () => {
    const cluster = await Several.three(seed, UNSYNCED);
    await write(cluster, 0, BEFORE);
    // The one that led is among them.
    for (const [at, name] of ["c", (await cluster.leads("default")).name].entries()) {
      cluster.cutPower(name);
      await cluster.start(name, UNSYNCED);
      // The leader steps down when it hears that its follower has lost something.
      await cluster.clock.advance(5_000);
      await write(cluster, BEFORE + at, 1);
      await cluster.until(() => areEqual(cluster));
    }
    const wanted = Array.from({ length: BEFORE + 2 }, (_, n) => `record ${n}`);
    for (const name of ["a", "b", "c"]) assert.deepEqual(await textsOf(cluster, name), wanted);
    assertWell(cluster);
    await cluster.closeAll();
  });
}

test("what a server has acknowledged and lost is not outvoted while another one has it", async () => {
  const cluster = await Several.three(9, UNSYNCED);
  const leader = await cluster.leads("default");
  const [witness, behind] = cluster.running().filter((server) => server !== leader);
  assert.ok(witness !== undefined && behind !== undefined);
  for (const { name } of [leader, witness]) {
    cluster.network.cut(name, behind.name);
    cluster.network.cut(behind.name, name);
  }
  await write(cluster, 0, BEFORE);
  cluster.cutPower(witness.name);
  cluster.kill(leader.name);
  cluster.network.heal();
  await cluster.start(witness.name, UNSYNCED);
  await cluster.clock.advance(20_000);
  assert.equal(
    cluster.leader("default"),
    undefined,
    "only the server that is down has all records",
  );
  await cluster.start(leader.name, UNSYNCED);
  await write(cluster, BEFORE, 1);
  await cluster.until(() => areEqual(cluster));
  const wanted = Array.from({ length: BEFORE + 1 }, (_, n) => `record ${n}`);
  assert.deepEqual(await textsOf(cluster, behind.name), wanted);
  assertWell(cluster);
  await cluster.closeAll();
});

test("when all lose their power the furthest one leads, and all become the same", async () => {
  const cluster = await Several.three(5, UNSYNCED);
  await write(cluster, 0, BEFORE);
  for (const name of ["a", "b", "c"]) cluster.cutPower(name);
  const opening = ["a", "b", "c"].map((name) => cluster.begin(name, UNSYNCED));
  for (const node of opening) await cluster.run(node);
  const furthest = Math.max(...["a", "b", "c"].map((name) => nextOffset(cluster, name)));
  await cluster.append("default", "after");
  await cluster.until(() => areEqual(cluster));
  const [first, ...others] = [
    await textsOf(cluster, "a"),
    await textsOf(cluster, "b"),
    await textsOf(cluster, "c"),
  ];
  assert.ok(first.length > furthest);
  assert.equal(first.at(-1), "after");
  assert.deepEqual(
    first.slice(0, -1),
    Array.from({ length: first.length - 1 }, (_, n) => `record ${n}`),
  );
  for (const texts of others) assert.deepEqual(texts, first);
  assertWell(cluster);
  await cluster.closeAll();
});

test("a server that never comes back is waited for, until it is removed", async () => {
  const cluster = await Several.three(6, UNSYNCED);
  await write(cluster, 0, BEFORE);
  const lost = cluster.server("c").id;
  for (const name of ["a", "b", "c"]) cluster.cutPower(name);
  const opening = ["a", "b"].map((name) => cluster.begin(name, UNSYNCED));
  for (const node of opening) await cluster.run(node);
  await cluster.clock.advance(30_000);
  assert.equal(cluster.leader("default"), undefined, "it alone may have what was acknowledged");
  const said = cluster.running().flatMap(({ lines }) => lines);
  assert.ok(
    said.some((line) => line.includes("Start them, or remove them") && line.includes(lost)),
  );
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.removeServer(lost, true, {}));
  await cluster.append("default", "after");
  await cluster.until(() => areEqual(cluster));
  assertWell(cluster);
  await cluster.closeAll();
});

test("of two servers the one that votes decides: the other one is replaced when it has more", async () => {
  const cluster = new Several(7);
  for (const name of ["a", "b"]) await cluster.start(name, UNSYNCED);
  await cluster.until(() => cluster.replicas("default").length === 2);
  await cluster.clock.advance(5_000);
  const voter = await cluster.leads("default");
  // A checkpoint syncs the journal now and then: not every cut takes something.
  let written = 0;
  do {
    await write(cluster, written, 5);
    written += 5;
    await cluster.until(() => areEqual(cluster));
    cluster.cutPower(voter.name, 0);
    await cluster.start(voter.name, UNSYNCED);
  } while (nextOffset(cluster, voter.name) === written && written < 50);
  assert.ok(nextOffset(cluster, voter.name) < written);
  await cluster.append("default", "after");
  await cluster.until(() => areEqual(cluster));
  assert.deepEqual(await textsOf(cluster, "a"), await textsOf(cluster, "b"));
  assert.equal((await textsOf(cluster, "a")).at(-1), "after");
  assertWell(cluster);
  await cluster.closeAll();
});

test("a directory that does not say that it was not synced is found out by its leader", async () => {
  const cluster = await Several.three(3, UNSYNCED);
  await write(cluster, 0, BEFORE);
  cluster.cutPower("c");
  await cluster.server("c").fs.remove("unsynced.json");
  await cluster.start("c", UNSYNCED);
  await cluster.append("default", "after");
  await cluster.until(() => areEqual(cluster));
  assertWell(cluster);
  await cluster.closeAll();
});

test("a server that was only killed has lost nothing, and disturbs nobody", async () => {
  const cluster = await Several.three(8, UNSYNCED);
  await write(cluster, 0, BEFORE);
  const follower = cluster.running().find(({ name }) => name !== cluster.leader("default")?.name);
  assert.ok(follower !== undefined);
  const before = leaderOf(follower);
  cluster.kill(follower.name);
  await cluster.start(follower.name, UNSYNCED);
  await cluster.until(() => areEqual(cluster) && leaderOf(follower) !== undefined);
  assert.ok(before !== undefined);
  assert.deepEqual(leaderOf(follower), before);
  await cluster.closeAll();
});
