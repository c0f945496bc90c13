import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { assertShared, InvariantError } from "../../../src/base/errors.ts";
import { restartBlockers } from "../../../src/cluster/status/restart-gate.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { StartOptions } from "../../support/simulated/cluster.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";

const NAMES = ["a", "b", "c"];
const QUARANTINE = { onBrokenInvariant: "quarantine" } as const;
const POISON_TOKEN = 13;

function fail(): never {
  throw new InvariantError("planted");
}

/** Plants a bug: `bug` is called after a batch with the poisoned fencing token has changed a topic's state. @returns the fix */
function plant(t: TestContext, bug: () => void): () => void {
  const { apply } = PartitionState.prototype;
  PartitionState.prototype.apply = function (command, ...rest) {
    const outcome = apply.call(this, command, ...rest);
    if (command.kind === "append" && command.fencingToken === POISON_TOKEN) bug();
    return outcome;
  };
  const fix = () => {
    PartitionState.prototype.apply = apply;
  };
  t.after(fix);
  return fix;
}

async function withOrders(t: TestContext, options: StartOptions = QUARANTINE): Promise<Several> {
  const cluster = await Several.three(1, options);
  t.after(() => cluster.closeAll());
  await cluster.create("orders");
  await cluster.until(() => cluster.isReplicated("orders"));
  await cluster.append("orders", "before");
  return cluster;
}

async function poison(cluster: Several): Promise<unknown> {
  const { node } = await cluster.leads("orders");
  const batch = { records: texts("poison"), fencingToken: POISON_TOKEN };
  return await cluster.run(node.topics.topic("orders").produce(batch));
}

function failuresOf(cluster: Several): unknown[] {
  return NAMES.flatMap((name) => cluster.server(name).failures);
}

async function restartAll(cluster: Several): Promise<void> {
  for (const name of NAMES) await cluster.stop(name);
  await cluster.run(Promise.all(NAMES.map((name) => cluster.begin(name, QUARANTINE))));
}

test("an entry that breaks an invariant stops only its topic, also after a restart, and loses nothing", async (t) => {
  const cluster = await withOrders(t);
  const fix = plant(t, fail);
  await assert.rejects(poison(cluster), { reason: "INTERNAL", metadata: { outcome: "unknown" } });

  for (const round of ["first", "second"]) {
    await cluster.clock.advance(20_000);
    // The last replica cannot commit the entry alone, so it may never apply it.
    const stopped = NAMES.filter((name) => !cluster.serves(name, "orders"));
    assert.ok(stopped.length >= 2, `${stopped} in the ${round} round`);
    for (const name of stopped) {
      const { node, lines } = cluster.server(name);
      const logged = lines.splice(0).filter((line) => line.startsWith("error"));
      assert.equal(logged.length, 1);
      assert.match(logged[0] ?? "", /stopped serving the topic.*"orders".*InvariantError: planted/);
      const { status, problems } = await cluster.run(node.cluster.survey());
      assert.equal(status.topicsLeaderless, 1);
      assert.deepEqual(
        problems.map(({ kind }) => kind),
        stopped.map(() => "replicasQuarantined"),
      );
      for (const { message } of problems) assert.match(message, /"orders" \(no quorum\)/);
      for (const { address } of node.cluster.members()) {
        assert.deepEqual(await cluster.run(restartBlockers(node.cluster, address)), []);
      }
    }
    await cluster.append("default", round);
    assert.deepEqual(failuresOf(cluster), []);
    if (round === "second") fix();
    await restartAll(cluster);
  }

  await cluster.append("orders", "after");
  await cluster.clock.advance(1_000);
  for (const name of NAMES) {
    const read = (topic: string) => cluster.run(readAll(cluster.node(name), topic));
    assert.deepEqual(await read("orders"), ["before", "poison", "after"]);
    assert.deepEqual(await read("default"), ["first", "second"]);
  }
});

test("a single server starts with a topic whose entry breaks an invariant, and can delete it", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  await cluster.start("a", QUARANTINE);
  await cluster.create("orders");
  let applyCount = 0;
  plant(t, () => {
    applyCount += 1;
    fail();
  });
  await assert.rejects(poison(cluster), { reason: "INTERNAL" });
  cluster.kill("a");
  const node = await cluster.start("a", QUARANTINE);
  assert.equal(applyCount, 2, "a partly applied entry must not be applied again in the same run");
  assert.throws(() => node.topics.topic("orders"), { reason: "INTERNAL" });
  await cluster.append("default", "one");
  await cluster.run(node.topics.delete("orders"));
  await cluster.create("orders");
  await cluster.append("orders", "one");
  assert.deepEqual(cluster.server("a").failures, []);
});

test("after a request breaks an invariant on the leader, the others serve the topic, and the replica is kept", async (t) => {
  const cluster = await withOrders(t);
  // The partition quiesces, so that no missing heartbeat causes the election.
  await cluster.clock.advance(20_000);
  const { name, node } = await cluster.leads("orders");
  const files = cluster.files(name, "orders");
  assert.equal(node.cluster.contain(new InvariantError("planted"), { topic: "orders" }), true);
  assert.equal(cluster.serves(name, "orders"), false);
  assert.equal(node.cluster.routePartition({ topic: "orders" }, "replica").kind, "there");
  await cluster.append("orders", "after");
  await cluster.clock.advance(20_000);
  assert.equal(cluster.serves(name, "orders"), false);
  assert.deepEqual(cluster.files(name, "orders"), files);
  assert.equal(node.cluster.status().topicsUnderReplicated, 1);

  await cluster.stop(name);
  const restarted = await cluster.start(name, QUARANTINE);
  await cluster.until(() => restarted.topics.topic("orders").status().nextOffset === 2);
  assert.deepEqual(failuresOf(cluster), []);
});

test("a quarantine is the only problem, and blocks only the restarts that would cost the quorum", async (t) => {
  const cluster = await withOrders(t);
  const { node } = await cluster.leads("orders");
  node.cluster.contain(new InvariantError("planted"), { topic: "orders" });
  await cluster.append("orders", "after");
  await cluster.clock.advance(30_000);
  for (const name of NAMES) {
    const view = cluster.node(name).cluster;
    const { problems } = await cluster.run(view.survey());
    assert.deepEqual(
      problems.map(({ kind, nodeId }) => [kind, nodeId]),
      [["replicasQuarantined", node.cluster.nodeId]],
    );
    assert.match(problems[0]?.message ?? "", /topic "orders" because an internal check failed/);
    assert.deepEqual(await cluster.run(restartBlockers(view)), []);
    for (const { nodeId, address } of view.members()) {
      const expected = nodeId === node.cluster.nodeId ? [] : ["replicasQuarantined"];
      assert.deepEqual(await cluster.run(restartBlockers(view, address)), expected);
    }
  }
});

test("callers of a quarantined leader may try again elsewhere, unless their command is in an entry", async (t) => {
  const cluster = await withOrders(t);
  const { node } = await cluster.leads("orders");
  const topic = node.topics.topic("orders");
  const confirming = topic.confirm({});
  const producing = topic.produce({ records: texts("waiting") });
  node.cluster.contain(new InvariantError("planted"), { topic: "orders" });
  const retryable = { reason: "NOT_LEADER", metadata: { topic: "orders", outcome: "none" } };
  await Promise.all([confirming, producing].map((call) => assert.rejects(call, retryable)));
  await assert.rejects(async () => topic.produce({ records: texts("late") }), retryable);

  plant(t, fail);
  await cluster.append("orders", "after");
  await assert.rejects(poison(cluster), { reason: "INTERNAL", metadata: { outcome: "unknown" } });
});

test("a broken invariant of shared state stops the server, even while a topic's entry is applied", async (t) => {
  const cluster = await withOrders(t);
  plant(t, () => assertShared(false, "planted"));
  await assert.rejects(poison(cluster));
  assert.match(`${failuresOf(cluster)}`, /planted/);
});

test("a broken invariant of the catalogue stops the server", async (t) => {
  const cluster = await withOrders(t);
  const { node } = await cluster.leads("_cluster");
  assert.equal(node.cluster.contain(new InvariantError("planted"), { topic: "_cluster" }), false);
  t.mock.method(CatalogueState.prototype, "apply", fail);
  await assert.rejects(cluster.create("payments"));
  assert.match(`${failuresOf(cluster)}`, /planted/);
});

test("nodes of tests and simulations fail at every broken invariant", async (t) => {
  const cluster = await withOrders(t, {});
  plant(t, fail);
  await assert.rejects(poison(cluster));
  assert.match(`${failuresOf(cluster)}`, /planted/);
});
