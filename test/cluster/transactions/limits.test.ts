// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { TransactionalIdTable } from "../../../src/topics/transactions/transactional-ids.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { commit } from "./native-commit.ts";
import { startProducer } from "./test-producer.ts";

const LIMIT = { reason: "TRANSACTION_LIMIT" };

/** One server, on which a topic has memory for ten open transactions. */
async function begin(t: TestContext) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a", { settings: { clientStateBytesMax: 64 * KIB } });
  for (const topic of ["t", "other"]) await cluster.create(topic);
  const start = (name: string, timeoutMs?: number) =>
    cluster.run(startProducer(node, name, name, timeoutMs));
  return { cluster, node, start };
}

test("when a topic has used its memory, open transactions can finish, and others follow at once", async (t) => {
  const { cluster, start } = await begin(t);
  const late = await start("late");
  const holders = [];
  for (const name of "abcdefghij") holders.push(await start(name));
  for (let round = 0; round < 10; round += 1)
    for (const holder of holders) await cluster.run(holder.append("t"));
  await assert.rejects(cluster.run(late.append("t")), LIMIT);
  await cluster.run(late.append("other"));
  for (const holder of holders) await cluster.run(holder.commit());
  await cluster.clock.advance(10);
  await cluster.run(late.append("t"));
});

test("new transactional IDs do not displace one that was used recently", async (t) => {
  const { cluster, node } = await begin(t);
  const first = await cluster.run(startProducer(node, "first"));
  const flood = Array.from({ length: 400 }, (_, at) => startProducer(node, `${at}`));
  await assert.rejects(cluster.run(Promise.all(flood)), LIMIT);
  await cluster.run(first.append("t"));
  await cluster.run(first.commit());
});

test("pending offsets have a limit, and do not use the memory of producers", async (t) => {
  const { cluster, start } = await begin(t);
  const consumers = [];
  for (let at = 0; at < 30; at += 1) consumers.push(await start(`consumer-${at}`));
  await assert.rejects(
    cluster.run(Promise.all(consumers.map((one) => one.stageOffset("t")))),
    LIMIT,
  );
  for (const name of "ab") await cluster.run((await start(name)).append("t"));
});

test("the IDs of commits expire sooner while several topics need their memory", async (t) => {
  const { cluster, node } = await begin(t);
  const { decisions } = node.work.replicas.find("t").machine.state;
  for (const topic of ["t", "other"]) {
    assert.equal(decisions.forgottenUs, 0);
    for (let at = 0; at < 25; at += 1) {
      await commit(cluster, `${at}`, { topics: [topic] });
      await cluster.clock.advance(10);
    }
    await cluster.clock.advance(70_000);
  }
  assert.equal(decisions.memoryBytes, 0);
});

for (const committer of ["the retry", "the first attempt"]) {
  test(`a delayed attempt has no effect although memory is short, if ${committer} has committed`, async (t) => {
    const { cluster, node } = await begin(t);
    const { state } = node.work.replicas.find("t").machine;
    if (committer === "the first attempt") await commit(cluster, "once");
    await commit(cluster, "once", { firstAttemptMs: node.work.clock.monotonicMs() });
    for (let at = 0; at < 200; at += 1) await commit(cluster, `${at}`);
    assert.notEqual(state.decisions.forgottenUs, 0);
    await cluster.clock.advance(120_000);
    await commit(cluster, "once");
    assert.equal(state.nextOffset, 201);
    await cluster.clock.advance(600_000);
    assert.equal(state.decisions.memoryBytes, 0);
  });
}

test("partitions that join a transaction together change its state once", async (t) => {
  const { cluster, start } = await begin(t);
  const producer = await start("app");
  const { mock } = t.mock.method(TransactionalIdTable.prototype, "admit");
  await cluster.run(Promise.all(["t", "other", "default"].map((topic) => producer.append(topic))));
  assert.deepEqual(
    mock.calls.map((call) => call.arguments[0].open?.partitionIds.length),
    [3],
  );
});

test("a transaction is aborted after its timeout, but not at once after an outage", async (t) => {
  const { cluster, node, start } = await begin(t);
  const [slow, interrupted] = [await start("slow", 5_000), await start("interrupted", 30_000)];
  for (const producer of [slow, interrupted]) await cluster.run(producer.append("t"));
  await cluster.clock.advance(4_000);
  assert.equal(node.topics.topic("t").status().nextOffset, 0);
  await cluster.clock.advance(4_000);
  assert.equal(node.topics.topic("t").status().nextOffset, 1);
  await assert.rejects(cluster.run(slow.commit()), /has timed out/);

  await cluster.stop("a");
  await cluster.clock.advance(60_000);
  const restarted = await cluster.start("a");
  await cluster.leads(TRANSACTIONS_TOPIC_NAME);
  for (const stableOffset of [1, 2]) {
    await cluster.clock.advance(7_000);
    assert.equal(restarted.topics.topic("t").status().nextOffset, stableOffset);
  }
});

test("a native transaction appends nothing while one of its partitions is down", async (t) => {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  for (const topic of ["up", "down"]) await cluster.create(topic, { replicationFactor: 1 });
  const { node } = await cluster.leads("up");
  cluster.kill((await cluster.leads("down")).name);
  await cluster.clock.advance(5_000);
  await assert.rejects(commit(cluster, "id", { topics: ["up", "down"] }), {
    reason: "TRANSACTION_PENDING",
  });
  assert.equal(node.topics.topic("up").status().logEndOffset, 0);
});

test("transactions cannot commit the offsets of more groups than the topic has memory for", async (t) => {
  const { cluster, node, start } = await begin(t);
  const { claim, commit } = await start("app");
  const verdicts: string[] = [];
  // Each offset takes an eighth of the memory, of which one topic may use half.
  for (const [sequence, group] of [..."abcda"].entries()) {
    const pending = { group, term: 1, sequence, offset: 0, metadata: "m".repeat(4 * KIB) };
    const staged = node.cluster.transactions.call(cluster.topicId("t"), "stageOffset", {
      claim,
      pending,
    });
    verdicts.push(await cluster.run(staged));
    await cluster.run(commit());
    await cluster.clock.advance(1_000);
  }
  assert.deepEqual(verdicts, ["done", "done", "done", "full", "done"]);
});
