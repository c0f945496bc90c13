// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { CallKind } from "../../../src/cluster/transactions/messages.ts";
import { PartitionCalls } from "../../../src/cluster/transactions/partition-calls.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { append, drain, jobsOf, receive } from "../../topics/delays/jobs.ts";
import { CALLER } from "../../topics/jobs/queue.ts";
import { commit } from "./native-commit.ts";
import { startProducer } from "./test-producer.ts";

/** `jobs` has one replica, on `home`, and one delivered record. `orders` has three, and `other` leads it. */
async function begin(t: TestContext, leaseMs = 2_000) {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("jobs", { replicationFactor: 1 });
  await cluster.create("orders");
  const home = await cluster.leads("jobs");
  const other = cluster.running().find((server) => server !== home) ?? assert.fail();
  await cluster.clock.advance(3_000);
  await cluster.lead("orders", other.name);
  const jobs = home.node.topics.topic("jobs");
  await cluster.run(jobs.groups.create("g", 0, { leaseMs }));
  await cluster.run(append(jobs, "k", "job"));
  const { deliveryId = 0 } = (await cluster.run(receive(jobs, "g"))).received.delivered ?? {};
  const settlement = { group: "g", deliveries: [{ deliveryId, offsets: [0], earlierOffsets: [] }] };
  const part = { partitionId: cluster.topicId("orders"), conditions: [], readOnly: [] };
  return {
    cluster,
    home,
    other,
    jobs,
    /** Settles the job, and appends `id` to `orders`. */
    step(id: string, { node } = home) {
      const plan = async () => [{ ...part, records: texts(id) }];
      const transaction = { id, plan, settlement, firstAttemptMs: undefined, writer: undefined };
      return node.cluster.transactions.commit(jobs.info.id, transaction, new AbortSource());
    },
    /** Kills `home` before the next response of this kind is handled. */
    killAfter(kind: CallKind) {
      const { call } = PartitionCalls.prototype;
      async function intercept(this: PartitionCalls, ...values: Parameters<typeof call>) {
        const response = await call.apply(this, values);
        if (values[1] === kind && cluster.running().includes(home)) cluster.kill(home.name);
        return response;
      }
      t.mock.method(PartitionCalls.prototype, "call", intercept);
    },
    async readAfterLoss() {
      await cluster.until(() => !cluster.running().includes(home));
      await cluster.append("orders", "later");
      await cluster.clock.advance(15_000);
      return await cluster.run(readAll(other.node, "orders"));
    },
  };
}

for (const [kind, outputs, unfinished] of [
  ["append", [], ["job"]],
  ["hold", ["a"], []],
] as const) {
  test(`an input that is lost after the ${kind} does not hold up a more replicated output`, async (t) => {
    const { cluster, home, killAfter, readAfterLoss, step } = await begin(t);
    killAfter(kind);
    step("a").catch(() => {});
    assert.deepEqual(await readAfterLoss(), [...outputs, "later"]);
    t.mock.restoreAll();
    await cluster.start(home.name);
    await cluster.clock.advance(15_000);
    const { node } = await cluster.leads("jobs");
    assert.deepEqual(await cluster.run(drain(node.topics.topic("jobs"), "g")), unfinished);
  });
}

test("one of several delegated transactions settles a job, and its key continues at once", async (t) => {
  const { cluster, jobs, other, step } = await begin(t, 3_600_000);
  await cluster.run(append(jobs, "k", "next"));
  const waiting = receive(jobs, "g", "other", 60_000);
  const results = await cluster.run(Promise.allSettled(["a", "b"].map((id) => step(id))));
  assert.deepEqual(
    results.map((one) => (one.status === "rejected" ? one.reason.reason : "ok")),
    ["ok", "LEASE_LOST"],
  );
  assert.equal(jobsOf(await cluster.run(waiting, 1_000))[0]?.value, "next");
  assert.equal(await cluster.run(step("a")), undefined);
  assert.deepEqual(await cluster.run(readAll(other.node, "orders")), ["a"]);
});

test("a delegated transaction settles a job after its lease, if it was not delivered again", async (t) => {
  const { cluster, jobs, other, step } = await begin(t, 1_000);
  await cluster.clock.advance(5_000);
  await cluster.run(step("a"));
  await cluster.clock.advance(5_000);
  assert.deepEqual(await cluster.run(drain(jobs, "g")), []);
  assert.deepEqual(await cluster.run(readAll(other.node, "orders")), ["a"]);
});

for (const [moment, state, outputs] of [
  ["append", "canceled", []],
  ["hold", "done", ["a"]],
] as const) {
  test(`a job whose cancellation is requested after the ${moment} of its transaction is ${state}`, async (t) => {
    const { cluster, jobs, other, step } = await begin(t, 3_600_000);
    const cancel = () => jobs.jobs.cancel({ group: "g", offset: 0, includesRunning: true }, CALLER);
    const { call } = PartitionCalls.prototype;
    let isRequested = false;
    async function intercept(this: PartitionCalls, ...values: Parameters<typeof call>) {
      const response = await call.apply(this, values);
      if (values[1] !== moment || isRequested) return response;
      isRequested = (await cancel()).isCancelRequested === true;
      const settlements = jobs.groups
        .heldBy("g", "m")
        .map((held) => ({ ...held, outcome: OUTCOME_RELEASED, delayMs: undefined, reason: "" }));
      await jobs.groups.settle({ group: "g", member: "m", sequence: 0, settlements });
      return response;
    }
    t.mock.method(PartitionCalls.prototype, "call", intercept);
    const reason = await cluster.run(
      step("a").then(
        () => undefined,
        (error) => error.reason,
      ),
    );
    assert.deepEqual([isRequested, reason], [true, state === "done" ? undefined : "LEASE_LOST"]);
    await cluster.clock.advance(5_000);
    assert.equal((await cluster.run(cancel())).state, state);
    assert.deepEqual(await cluster.run(readAll(other.node, "orders")), outputs);
  });
}

test("a lost participant does not hold up the others, and retries append nothing to them", async (t) => {
  const { cluster, killAfter, other, readAfterLoss } = await begin(t);
  const attempt = (id: string) =>
    assert.rejects(commit(cluster, id, { topics: ["orders", "jobs"] }), {
      reason: "TRANSACTION_PENDING",
    });
  killAfter("append");
  await attempt("a");
  assert.equal((await readAfterLoss()).at(-1), "later");
  await attempt("b");
  assert.equal(other.node.topics.topic("orders").status().logEndOffset, 2);
});

for (const isCommitted of [true, false]) {
  test(`the ${isCommitted ? "commit" : "timeout"} of a Kafka transaction does not wait for a lost participant`, async (t) => {
    const { cluster, home, other, readAfterLoss } = await begin(t);
    await cluster.run(other.node.cluster.transactions.kafka.find());
    await cluster.clock.advance(3_000);
    await cluster.lead(TRANSACTIONS_TOPIC_NAME, other.name);
    const producer = await cluster.run(startProducer(other.node, "etl", "token:etl", 5_000));
    await cluster.run(producer.append("orders"));
    await cluster.run(producer.append("jobs", home.node));
    cluster.kill(home.name);
    if (isCommitted) producer.commit().catch(() => {});
    assert.deepEqual(await readAfterLoss(), isCommitted ? ["x", "later"] : ["later"]);
  });
}
