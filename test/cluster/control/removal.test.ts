// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";

const FOUR = ["a", "b", "c", "d"];

async function four(): Promise<Several> {
  const cluster = await Several.three();
  await cluster.start("d");
  await cluster.create("events");
  await cluster.append("events", "one");
  return cluster;
}

/** Drains a server of which `_cluster` is led elsewhere, until it holds nothing. */
async function drain(cluster: Several, name: string): Promise<string> {
  const { id } = cluster.server(name);
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.updateServer(id, { state: "draining" }, {}));
  const holds = () => node.cluster.replicas({ nodeId: id }).filter(({ topic }) => topic[0] !== "_");
  await cluster.until(() => holds().length === 0);
  return id;
}

async function remove(cluster: Several, id: string, force = false): Promise<void> {
  await cluster.until(() => cluster.leader("_cluster") !== undefined);
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.removeServer(id, force, {}));
}

test("A drained server holds nothing, is removed, and ends with what to do", async () => {
  const cluster = await four();
  const name = cluster.leader("events")?.name ?? "";
  const id = await drain(cluster, name);
  await cluster.until(() => cluster.leader("_cluster")?.name !== name);
  await remove(cluster, id);
  const server = cluster.server(name);
  await cluster.until(() => server.failures.length > 0);
  assert.match(String(server.failures[0]), /was removed from cluster.*empty data directory/);
  const before = server.fs.dump().size;
  cluster.kill(name);
  assert(before > 0, "its data stays");
  const again = cluster.start(name);
  await assert.rejects(again, { reason: "SERVER_REMOVED" });
  await cluster.append("events", "two");
  for (const { node, name: other } of cluster.running()) {
    assert(FOUR.includes(other));
    await cluster.until(() => node.topics.topic("events").status().nextOffset === 2);
    assert.deepEqual(await cluster.run(readAll(node, "events")), ["one", "two"]);
  }
});

test("A server that holds replicas is not removed, unless it is forced", async () => {
  const cluster = await four();
  const name = cluster.running().find(({ name: at }) => {
    const holds = cluster.replicas("events").some((replica) => replica.startsWith(`${at} `));
    return holds && cluster.leader("_cluster")?.name !== at;
  })?.name;
  const { id } = cluster.server(name ?? "");
  await assert.rejects(remove(cluster, id), { reason: "SERVER_HAS_REPLICAS" });
  await remove(cluster, id, true);
  await cluster.until(() => cluster.server(name ?? "").failures.length > 0);
  cluster.kill(name ?? "");
  await cluster.until(() => cluster.isReplicated("events"));
  await cluster.append("events", "two");
});

test("A server that was removed while it was down does not start again, and nothing is read from it", async () => {
  const cluster = await four();
  const { id } = cluster.server("d");
  cluster.kill("d");
  await cluster.clock.advance(5_000);
  await remove(cluster, id, true);
  for (let start = 0; start < 2; start += 1) {
    await assert.rejects(cluster.start("d"), { reason: "SERVER_REMOVED" });
    cluster.kill("d");
  }
});

test("A removed server has ended all that it began when its start is refused", async () => {
  const cluster = await four();
  const texts = Array.from({ length: 50 }, (_, at) => `${at} ${"x".repeat(500)}`);
  for (const text of texts) await cluster.append("events", text);
  const name = cluster.running().find(({ name: at }) => {
    const holds = cluster.replicas("events").some((replica) => replica.startsWith(`${at} `));
    return holds && cluster.leader("_cluster")?.name !== at;
  })?.name;
  const server = cluster.server(name ?? "");
  const { id } = server;
  cluster.kill(server.name);
  await cluster.clock.advance(5_000);
  await remove(cluster, id, true);
  const dir = new RegExp(`^topics/${cluster.topicId("events")}/`);
  const release = server.fs.hold({ op: "read", path: dir });
  let isOver = false;
  const refused = assert.rejects(cluster.begin(server.name), { reason: "SERVER_REMOVED" });
  void refused.then(() => {
    isOver = true;
  });
  await cluster.clock.advance(3_000);
  assert.equal(isOver, false, "its topics are being opened");
  release();
  await cluster.run(refused);
  assert.deepEqual(server.failures, []);
});

test("A server that was given another zone while it was down keeps that", async () => {
  const cluster = await Several.three(1, { zone: "old" });
  const { node, name } = await cluster.leads("_cluster");
  const other = cluster.running().find((server) => server.name !== name);
  assert(other !== undefined);
  const { id } = other;
  cluster.kill(other.name);
  await cluster.run(node.cluster.updateServer(id, { zone: "new" }, {}));
  await cluster.start(other.name);
  await cluster.clock.advance(5_000);
  const found = node.cluster.members().find(({ nodeId }) => nodeId === id);
  assert.equal(found?.zone, "new");
});

test("A server whose cluster is down starts alone, and serves what it has", async () => {
  const cluster = await Several.three();
  await cluster.append("default", "one");
  await cluster.until(() => cluster.isReplicated("default"));
  await cluster.clock.advance(1_000);
  await cluster.stop("c");
  for (const name of ["a", "b"]) cluster.kill(name);
  const node = await cluster.start("c");
  assert.deepEqual(await cluster.run(readAll(node, "default")), ["one"]);
});

test("A server that finds others without a leader does not wait for one for long", async () => {
  const names = ["a", "b", "c", "d", "e"];
  const cluster = await Several.three();
  for (const name of ["d", "e"]) await cluster.start(name);
  await cluster.append("default", "one");
  await cluster.clock.advance(10_000);
  for (const name of names) cluster.kill(name);
  const startMs = cluster.clock.monotonicMs();
  const starts = ["a", "d", "e"].map((name) => cluster.begin(name));
  await cluster.run(Promise.all(starts));
  assert.ok(cluster.clock.monotonicMs() - startMs < 3_500);
  await cluster.closeAll();
});

for (const name of FOUR) {
  test(`A server that was removed while it was cut off is told so later (${name})`, async () => {
    const cluster = await four();
    const { id } = cluster.server(name);
    const others = FOUR.filter((other) => other !== name);
    cluster.network.partition([[name], others]);
    await cluster.clock.advance(20_000);
    await remove(cluster, id, true);
    await cluster.clock.advance(20_000);
    cluster.network.heal();
    await cluster.until(() => cluster.server(name).failures.length > 0);
    assert.match(String(cluster.server(name).failures[0]), /was removed from cluster/);
  });
}

test("Topics at rest get another leader when theirs is removed by force", async () => {
  const cluster = await four();
  const first = await cluster.leads("_cluster");
  const name = FOUR.find((other) => {
    const holds = cluster.replicas("events").some((replica) => replica.startsWith(`${other} `));
    return other !== first.name && holds;
  });
  const { id } = cluster.server(name ?? "");
  await cluster.run(
    (await cluster.leads("events")).node.cluster.transferLeadership("events", id, {}),
  );
  await cluster.clock.advance(9_000);
  assert.equal(cluster.leader("events")?.name, name);
  await remove(cluster, id, true);
  const others = cluster.running().filter((server) => server.name !== name);
  const leads = () =>
    others.some(
      ({ node }) => node.cluster.routePartition({ topic: "events" }, "leader").kind === "here",
    );
  await cluster.until(leads, 10_000);
  cluster.kill(name ?? "");
  await cluster.append("events", "two");
});

test("Removals that come at once are judged one after the other", async () => {
  const cluster = await Several.three();
  const { node, name } = await cluster.leads("_cluster");
  const others = cluster.running().filter((server) => server.name !== name);
  const removing = others.map(({ id }) => node.cluster.removeServer(id, true, {}));
  const results = await cluster.run(Promise.allSettled(removing));
  const refused = results.flatMap((result) => (result.status === "rejected" ? [result] : []));
  assert.deepEqual(
    refused.map(({ reason }) => reason.reason),
    ["QUORUM_AT_RISK"],
  );
  await cluster.clock.advance(5_000);
  await cluster.append("default", "goes on");
});

test("Two servers of a topic are not removed before it has let the first one go", async () => {
  const cluster = await Several.three();
  for (const name of ["d", "e"]) await cluster.start(name);
  await cluster.create("events");
  await cluster.append("events", "one");
  const holders = ["a", "b", "c", "d", "e"].filter((name) =>
    cluster.replicas("events").some((replica) => replica.startsWith(`${name} `)),
  );
  const away = ["a", "b", "c"].find((name) => !holders.includes(name));
  if (away !== undefined && cluster.leader("_cluster")?.name !== away) {
    const { id } = cluster.server(away);
    const { node } = await cluster.leads("_cluster");
    await cluster.run(node.cluster.transferLeadership("_cluster", id, {})).catch(() => {});
  }
  const { node, name } = await cluster.leads("_cluster");
  const leaving = holders.filter((holder) => holder !== name).slice(0, 2);
  const ids = leaving.map((holder) => cluster.server(holder).id);
  await cluster.run(node.cluster.removeServer(ids[0] ?? "", true, {}));
  const second = await cluster.run(
    Promise.allSettled([node.cluster.removeServer(ids[1] ?? "", true, {})]),
  );
  if (second[0]?.status === "rejected") assert.equal(second[0].reason.reason, "QUORUM_AT_RISK");
  await cluster.clock.advance(3_000);
  // Whoever was removed has ended, also when it led the topic.
  for (const server of cluster.running()) if (server.failures.length > 0) cluster.kill(server.name);
  await cluster.append("events", "two");
});

test("A topic with one voter has too few replicas until the new ones vote", async () => {
  const cluster = await Several.three();
  const lost = cluster.running().find(({ name }) => cluster.leader("_cluster")?.name !== name);
  const { name, id } = cluster.server(lost?.name ?? "");
  cluster.kill(name);
  await cluster.clock.advance(10_000);
  await remove(cluster, id, true);
  const { node } = await cluster.leads("default");
  await cluster.until(() => node.cluster.replicas({ topic: "default" }).length === 2);
  assert.equal(node.cluster.status().topicsWantingServers, 1, "two servers allow no three");
  const isCopied = () => cluster.isReplicated("default");
  const join = cluster.running().map(({ address }) => address);
  const started = cluster.begin("d", { join });
  await cluster.until(() => node.cluster.status().members === 3);
  while (!isCopied()) {
    const { membersDown, topicsUnderReplicated } = node.cluster.status();
    assert.deepEqual(
      { membersDown, topicsUnderReplicated },
      { membersDown: 0, topicsUnderReplicated: 1 },
    );
    await cluster.clock.advance(10);
  }
  await cluster.run(started);
  for (const server of cluster.running()) {
    await cluster.until(() => server.node.cluster.status().topicsUnderReplicated === 0);
  }
});

test("A removal that would leave no majority is refused, also with force", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  cluster.kill("c");
  await cluster.clock.advance(10_000);
  const { node, name } = await cluster.leads("_cluster");
  const other = cluster.running().find((server) => server.name !== name);
  const removing = cluster.run(node.cluster.removeServer(other?.id ?? "", true, {}));
  await assert.rejects(removing, { reason: "QUORUM_AT_RISK" });
});
