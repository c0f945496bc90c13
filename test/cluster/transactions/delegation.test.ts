// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DecisionTable, delegationIdOf } from "../../../src/topics/transactions/decisions.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { commit } from "./native-commit.ts";

const topics = ["debug", "orders"] as const;

/** `debug` has one replica, on `home`. `orders` has three, and `other` leads it. */
async function begin(t: TestContext) {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("debug", { replicationFactor: 1 });
  await cluster.create("orders");
  const home = await cluster.leads("debug");
  const other = cluster.running().find((server) => server !== home) ?? assert.fail();
  await cluster.clock.advance(3_000);
  await cluster.lead("orders", other.name);
  const read = async (topic: string) =>
    await cluster.run(readAll((await cluster.leads(topic)).node, topic));
  const setFactor = async (topic: string, replicationFactor: number) => {
    const { node } = await cluster.leads(topic);
    await cluster.run(node.topics.update(topic, { replicationFactor }, []));
    await cluster.until(() => cluster.isReplicated(topic, replicationFactor));
  };
  /** An attempt one of whose topics no longer exists. */
  const commitUnplanned = (id: string) => {
    const plan = () => Promise.reject(new ProglogError("TOPIC_NOT_FOUND", "It is gone"));
    const transaction = {
      id,
      firstAttemptMs: undefined,
      writer: undefined,
      settlement: undefined,
      plan,
    };
    return cluster.run(
      home.node.cluster.transactions.commit(
        cluster.topicId("debug"),
        transaction,
        new AbortSource(),
      ),
    );
  };
  return { cluster, commitUnplanned, home, other, read, setFactor };
}

test("the loss of a less replicated first topic does not hold up the readers of another", async (t) => {
  const { cluster, home, other, read } = await begin(t);
  const { transactions } = other.node.work.replicas.find("orders").machine.state;
  t.mock.method(
    home.node.work.replicas.find("debug").handle,
    "produce",
    () => new Promise(() => {}),
  );
  const plan = async () =>
    topics.map((topic) => ({
      partitionId: cluster.topicId(topic),
      records: texts("lost"),
      conditions: [],
      readOnly: [],
    }));
  const transaction = {
    id: "a",
    firstAttemptMs: undefined,
    writer: undefined,
    settlement: undefined,
    plan,
  };
  home.node.cluster.transactions
    .commit(cluster.topicId("debug"), transaction, new AbortSource())
    .catch(() => {});
  await cluster.until(() => transactions.openCount > 0);
  cluster.kill(home.name);
  await cluster.append("orders", "later");
  await cluster.clock.advance(10_000);
  assert.deepEqual(await read("orders"), ["later"]);
});

test("a retry commits nothing after replication factors have changed in either direction", async (t) => {
  const { cluster, read, setFactor } = await begin(t);
  const firstAttemptMs = cluster.clock.monotonicMs();
  assert.equal((await commit(cluster, "delegated", { topics }))?.size, 2);
  await setFactor("debug", 3);
  assert.equal(await commit(cluster, "delegated", { topics, firstAttemptMs }), undefined);
  await commit(cluster, "at home", { topics });
  await setFactor("debug", 1);
  assert.equal(await commit(cluster, "at home", { topics }), undefined);
  for (const topic of topics) assert.deepEqual(await read(topic), ["delegated", "at home"]);
});

test("one server can be both the home and the delegate", async (t) => {
  const { cluster, home, read } = await begin(t);
  await cluster.lead("orders", home.name);
  await commit(cluster, "a", { topics });
  assert.deepEqual(await read("orders"), ["a"]);
});

test("a retry that cannot run learns the outcome from the delegate, or that it is unknown", async (t) => {
  const { cluster, commitUnplanned, other } = await begin(t);
  await commit(cluster, "done", { topics });
  assert.equal(await commitUnplanned("done"), undefined);
  t.mock.method(other.node.work.replicas.find("orders").handle, "produce", () =>
    Promise.reject(new ProglogError("KEY_CHANGED", "It has changed")),
  );
  const metadata = { outcome: "none" };
  await assert.rejects(commit(cluster, "refused", { topics }), { reason: "KEY_CHANGED", metadata });
  await assert.rejects(commitUnplanned("refused"), { reason: "TOPIC_NOT_FOUND", metadata });
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("orders"));
  await cluster.clock.advance(1_000);
  await assert.rejects(commitUnplanned("done"), { reason: "COMMIT_UNKNOWN" });
});

test("the outcome of a retry is unknown while its delegate is unavailable", async (t) => {
  const { cluster, home } = await begin(t);
  await commit(cluster, "a", { topics });
  for (const { name } of cluster.running()) if (name !== home.name) cluster.kill(name);
  await cluster.clock.advance(8_000);
  await assert.rejects(commit(cluster, "a", { topics }), {
    metadata: { topic: "orders", outcome: "unknown" },
  });
});

test("a commit, a delegation and another delegation of one transaction exclude each other", () => {
  const table = new DecisionTable();
  for (const id of ["committed", delegationIdOf("delegated")])
    table.remember({ id, number: 7, timeUs: 1 }, false);
  assert.equal(table.mayCommit(delegationIdOf("committed"), 7), false);
  assert.equal(table.mayCommit("delegated", 7), false);
  assert.equal(table.mayCommit(delegationIdOf("delegated"), 8), false);
  assert.equal(table.mayCommit(delegationIdOf("delegated"), 7), true);
});

test("the steps of a transaction do not wait for a delegated one that is sent at the same moment", async (t) => {
  const { cluster, home, other } = await begin(t);
  await cluster.lead("default", home.name);
  const { handle } = home.node.work.replicas.find("debug");
  t.mock.method(handle, "produce", () => new Promise(() => {}));
  // On a busy server, a turn of the event loop collects the requests of many transactions.
  const { clock } = home.node.work;
  const schedule = clock.schedule.bind(clock);
  t.mock.method(clock, "schedule", (ms: number, run: () => void) => schedule(ms || 50, run));
  const start = (id: string, ...names: [string, string]) => {
    const part = { records: texts(id), conditions: [], readOnly: [] };
    const plan = async () => names.map((name) => ({ ...part, partitionId: cluster.topicId(name) }));
    return home.node.cluster.transactions.commit(
      cluster.topicId(names[0]),
      { id, plan, firstAttemptMs: undefined, writer: undefined, settlement: undefined },
      new AbortSource(),
    );
  };
  start("delegated", ...topics).catch(() => {});
  assert.equal((await cluster.run(start("direct", "default", "orders"), 1_000))?.size, 2);
  assert.equal(cluster.leader("orders"), other);
});
