// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Node } from "../../../src/cluster/node.ts";
import { Several } from "../../support/simulated/cluster.ts";

// Goal: a server of a new cluster opens, and so serves clients, only when the cluster tolerates a failure.

const NAMES = ["a", "b", "c"];

function flagsOf(names: readonly string[]) {
  return { join: names.map((name) => `${name}:7420`), bootstrapExpect: names.length };
}

function begin(cluster: Several, names: readonly string[], all = names): Promise<Node>[] {
  return names.map((name) => cluster.begin(name, flagsOf(all)));
}

function assertHasVoters({ work }: Node, count: number): void {
  const { voters, votersOutgoing } = work.catalogue.replica.raft.conf;
  assert.deepEqual([voters.length, votersOutgoing.length], [count, 0]);
  const places = work.catalogue.state.get("default")?.replicas;
  assert.equal(places?.filter(({ role }) => role === "voter").length, 3);
}

for (const names of [NAMES, [...NAMES, "d", "e"]]) {
  test(`Each of ${names.length} new servers opens when the cluster has its voters`, async () => {
    const cluster = new Several();
    const checks = begin(cluster, names).map(async (opening) =>
      assertHasVoters(await opening, names.length),
    );
    await cluster.run(Promise.all(checks));
  });
}

test("A new cluster survives the loss of the first server that opens", async () => {
  const cluster = new Several();
  const opening = begin(cluster, NAMES).map((one, at) => one.then(() => NAMES[at] ?? ""));
  const lost = Promise.race(opening).then((name) => cluster.kill(name));
  await cluster.run(lost);
  await cluster.until(() => cluster.running().length === 2);
  await cluster.append("default", "one");
});

test("The creator of a cluster keeps waiting for the others after a restart", async () => {
  const cluster = new Several();
  for (const opening of begin(cluster, NAMES)) opening.catch(() => {});
  const isCreator = (name: string) => !!cluster.server(name).life?.port.node?.host.self().clusterId;
  await cluster.until(() => NAMES.some(isCreator));
  const creator = NAMES.filter(isCreator);
  assert.equal(creator.length, 1);
  for (const name of NAMES) cluster.kill(name);

  const restarted = begin(cluster, creator, NAMES);
  await cluster.clock.advance(40_000);
  assert.deepEqual(cluster.running(), []);
  const others = NAMES.filter((name) => !creator.includes(name));
  const missing = others.map((name) => cluster.server(name).address).join(", ");
  const warning = `warn Waiting for the voters of a new cluster {"missing":"${missing}"}`;
  assert.ok(cluster.server(creator[0] ?? "").lines.includes(warning));

  const nodes = await cluster.run(Promise.all([...restarted, ...begin(cluster, others, NAMES)]));
  for (const node of nodes) assertHasVoters(node, 3);
});

test("A server of an established cluster does not wait for the servers that its flags count", async () => {
  const cluster = new Several();
  await cluster.start("a");
  await cluster.stop("a");
  await cluster.start("a", flagsOf(NAMES));
  await cluster.append("default", "one");
});
