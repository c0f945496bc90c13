import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { Administration } from "../../../src/cluster/transactions/administration.ts";
import { reportOldTransactions } from "../../../src/cluster/transactions/descriptions.ts";
import { PartitionCalls } from "../../../src/cluster/transactions/partition-calls.ts";
import { propose } from "../../../src/cluster/transactions/propose.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { textOf } from "../../../src/topics/transactions/table.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendOpen } from "../../support/simulated/held-transactions.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { commitOf } from "../../topics/transactions/machine.ts";
import { commit } from "./native-commit.ts";
import { startProducer } from "./test-producer.ts";

const caller = new AbortSource();
const BUG = new Error("A bug");
const UNAVAILABLE = new ProglogError("TRANSACTION_PENDING", "It is unavailable");

/** One server with the topics `t` and `other`. */
async function begin(t: TestContext) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a");
  for (const name of ["t", "other"]) await cluster.create(name);
  const topic = node.work.replicas.find("t");
  const { transactions } = node.cluster;
  return {
    cluster,
    node,
    topic,
    transactions,
    state: topic.machine.state,
    read: (name: string) => cluster.run(readAll(node, name)),
    /** Appends to `other` in a transaction that `t` coordinates, and returns its key. */
    async open() {
      const key = { coordinatorId: topic.entry.id, number: commitOf("").number };
      const request = { key, writer: undefined, conditions: [], records: texts("open") };
      await cluster.run(transactions.call(cluster.topicId("other"), "append", request));
      return key;
    },
    /** Commits that transaction without telling `other`. */
    async decide() {
      const decided = { term: topic.raft.term, partitionIds: [cluster.topicId("other")] };
      await cluster.run(propose(topic, { ...commitOf("id"), ...decided }, "done"));
    },
  };
}

/** Makes the calls of one kind between partitions fail, until the result is restored. */
function failCalls(t: TestContext, kind: string, error: Error) {
  const { call } = PartitionCalls.prototype;
  return t.mock.method(
    PartitionCalls.prototype,
    "call",
    function (this: PartitionCalls, ...args: Parameters<typeof call>) {
      return args[1] === kind ? Promise.reject(error) : call.apply(this, args);
    },
  ).mock;
}

test("a participant keeps a committed transaction open until the decision reaches it", async (t) => {
  const { cluster, read } = await begin(t);
  const failing = failCalls(t, "end", UNAVAILABLE);
  await assert.rejects(commit(cluster, "a", { topics: ["t", "other"] }), {
    metadata: { outcome: "unknown" },
  });
  await cluster.clock.advance(3_000);
  failing.restore();
  await cluster.clock.advance(2_000);
  assert.deepEqual([await read("t"), await read("other")], [["a"], ["a"]]);
});

test("a participant does not abort a transaction whose coordinator waits for a slow append", async (t) => {
  const { cluster, read, topic } = await begin(t);
  const produce = topic.handle.produce.bind(topic.handle);
  t.mock.method(topic.handle, "produce", async (...args: Parameters<typeof produce>) => {
    await new Promise<void>((resolve) => cluster.clock.schedule(3_000, resolve));
    return await produce(...args);
  });
  await commit(cluster, "a", { topics: ["t", "other"] });
  assert.deepEqual(await read("other"), ["a"]);
});

test("a commit that was applied although its proposal failed is completed and not aborted", async (t) => {
  const { cluster, read, topic } = await begin(t);
  const { raft } = topic;
  const original = raft.propose.bind(raft);
  t.mock.method(raft, "propose", async (...args: Parameters<typeof original>) => {
    const outcome = await original(...args);
    if (args[0].kind === "transaction" && args[0].command.kind === "commit") throw UNAVAILABLE;
    return outcome;
  });
  await commit(cluster, "a", { topics: ["t", "other"] });
  assert.deepEqual(await read("other"), ["a"]);
});

test("a coordinator that cannot replicate confirms an earlier commit, and calls a new one unknown", async (t) => {
  const { cluster, node, topic } = await begin(t);
  const firstAttemptMs = node.work.clock.monotonicMs();
  await commit(cluster, "earlier");
  const { mock } = t.mock.method(topic.raft, "propose", () => Promise.reject(UNAVAILABLE));
  await commit(cluster, "earlier", { firstAttemptMs });
  await assert.rejects(commit(cluster, "new"), { metadata: { outcome: "unknown" } });
  mock.mockImplementationOnce(() => Promise.reject(BUG));
  await assert.rejects(commit(cluster, "earlier", { firstAttemptMs }), BUG);
});

test("a failed transaction has no outcome, and is counted as aborted", async (t) => {
  const { cluster, transactions } = await begin(t);
  failCalls(t, "append", UNAVAILABLE);
  await assert.rejects(commit(cluster, "a"), { metadata: { outcome: "none" } });
  assert.deepEqual(transactions.counts, { committed: 0, aborted: 1 });
});

test("nothing is appended or listed for a caller that has given up", async (t) => {
  const { cluster, state, transactions } = await begin(t);
  const gone = new AbortSource();
  gone.abort(UNAVAILABLE);
  await assert.rejects(commit(cluster, "a", { caller: gone }), /It is unavailable/);
  assert.equal(state.nextOffset, 0);
  await assert.rejects(cluster.run(transactions.administration.list("t", 9, gone)), UNAVAILABLE);
});

test("a bug is not mistaken for an unavailable partition", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  const remove = () => cluster.run(node.topics.delete("t"));
  for (const [kind, work] of [
    ["list", () => cluster.run(transactions.administration.list("t", 9, caller))],
    ["append", () => commit(cluster, "a")],
    ["decisions", remove],
    ["end", () => commit(cluster, "b", { topics: ["t", "other"] })],
    ["end", remove],
  ] as const) {
    const failing = failCalls(t, kind, BUG);
    await assert.rejects(work(), BUG);
    failing.restore();
  }
  failCalls(t, "end", BUG);
  await cluster.clock.advance(2_000);
  assert.match(cluster.server("a").lines.join("\n"), /^error Background work failed.*A bug/m);
});

test("a full disk of a participant does not prevent the deletion of its coordinator", async (t) => {
  const { cluster, decide, node, transactions } = await begin(t);
  failCalls(t, "end", new ProglogError("DISK_FULL", "The disk is full"));
  await decide();
  await cluster.run(node.topics.delete("t"));
  assert.equal(transactions.partitionIdOf("t"), undefined);
});

test("a decision that arrives soon after the deletion of its coordinator still counts", async (t) => {
  const { cluster, node, open, read, transactions } = await begin(t);
  const key = await open();
  await cluster.run(node.topics.delete("t"));
  await cluster.clock.advance(5_000);
  await cluster.run(transactions.call(cluster.topicId("other"), "end", { key, isCommitted: true }));
  assert.deepEqual(await read("other"), ["open"]);
  await assert.rejects(cluster.run(transactions.call(key.coordinatorId, "isLive", key)), {
    reason: "TOPIC_NOT_FOUND",
  });
});

test("an operator cannot abort a transaction that the server ends by itself", async (t) => {
  const { cluster, node, open, transactions } = await begin(t);
  const key = await open();
  const abort = () => cluster.run(transactions.administration.abort("other", textOf(key), caller));
  await assert.rejects(abort(), /it is a native transaction/);
  await cluster.run(node.topics.delete("t"));
  await assert.rejects(abort(), /its coordinator was deleted/);
});

test("requests for Kafka's coordinator are refused before it exists", async (t) => {
  const { cluster, topic, transactions } = await begin(t);
  const missing = { reason: "TRANSACTION_NOT_FOUND" };
  const claim = {
    producer: { name: "app", producerId: 1, epoch: 0 },
    owner: "",
    mode: "begin",
  } as const;
  await assert.rejects(
    cluster.run(transactions.enlist(topic.entry.id, claim, async () => {})),
    missing,
  );
  await assert.rejects(cluster.run(transactions.administration.deleteId("app", caller)), missing);
  await assert.rejects(cluster.run(transactions.kafka.deleteLost(caller)), /it does not exist/);
});

test("a failure to create Kafka's coordinator is reported, unless another server was first", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  const { catalogue } = node.work;
  const submit = catalogue.submit.bind(catalogue);
  const { mock } = t.mock.method(catalogue, "submit");
  mock.mockImplementationOnce(() => Promise.reject(UNAVAILABLE));
  await assert.rejects(cluster.run(transactions.kafka.find()), UNAVAILABLE);
  mock.mockImplementationOnce((...args) => submit(...args).then(() => submit(...args)));
  assert.notEqual(await cluster.run(transactions.kafka.find()), undefined);
});

test("a partition asks the coordinator once for all batches of a transaction", async (t) => {
  const { cluster, node } = await begin(t);
  const producer = await cluster.run(startProducer(node, "app"));
  const { mock } = t.mock.method(PartitionCalls.prototype, "call");
  await cluster.run(Promise.all([producer.append("t"), producer.append("t")]));
  await cluster.run(producer.append("t"));
  assert.deepEqual(
    mock.calls.map((call) => call.arguments[1]),
    ["join"],
  );
});

test("a condition has expired if the records since then are too large or damaged", async (t) => {
  const { cluster, topic, transactions } = await begin(t);
  const { machine } = topic;
  await cluster.append("t", "a");
  const conditions = [{ since: 0, keys: [Uint8Array.of(1)] }];
  const validate = () => cluster.run(transactions.call(topic.entry.id, "validate", { conditions }));
  t.mock.method(machine, "isFarBack", () => true, { times: 1 });
  await assert.rejects(validate(), { reason: "CONDITION_EXPIRED" });
  t.mock.method(machine.conflicts, "read", () =>
    Promise.reject(new ProglogError("STORE_CORRUPT", "It is damaged")),
  );
  await assert.rejects(validate(), { reason: "CONDITION_EXPIRED" });
});

test("the IDs of commits do not expire because the wall clock has jumped", async (t) => {
  const { cluster, state, topic } = await begin(t);
  await commit(cluster, "a");
  const { mock } = t.mock.method(topic.raft, "propose");
  (cluster.server("a").life ?? assert.fail()).wall.offsetUs = 86_400e6;
  await cluster.clock.advance(3_000);
  assert.notEqual(state.decisions.numberOf("a"), undefined);
  assert.equal(mock.callCount(), 0);
});

test("an eviction of transactional IDs is logged once", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  await cluster.run(transactions.kafka.find());
  const { state } =
    node.work.replicas.get(transactions.partitionIdOf(TRANSACTIONS_TOPIC_NAME) ?? 0)?.machine ??
    assert.fail();
  t.mock.getter(state.transactionalIds, "evictedUs", () => 1);
  await cluster.clock.advance(3_000);
  assert.equal(cluster.server("a").lines.filter((line) => line.includes("Evicted idle")).length, 1);
});

test("only the five oldest transactions are named as problems", async (t) => {
  const { cluster, node } = await begin(t);
  for (const name of "abcdef") {
    await cluster.create(name);
    await cluster.run(appendOpen(node, name, texts("x")));
  }
  (cluster.server("a").life ?? assert.fail()).wall.offsetUs = 360e6;
  assert.deepEqual(
    reportOldTransactions(node.work).map((line) => /topic \w|\d partitions/.exec(line)?.[0]),
    ["topic a", "topic b", "topic c", "topic d", "topic e", "6 partitions"],
  );
});

test("no list is based on replicas that are down", async (t) => {
  const { cluster, node, topic, transactions } = await begin(t);
  await cluster.run(transactions.kafka.find());
  t.mock.method(node.work.directory, "isUp", () => false);
  await assert.rejects(cluster.run(transactions.kafka.readForList(caller)), {
    reason: "NO_QUORUM",
  });
  const { administration } = transactions;
  assert.ok(administration instanceof Administration);
  await assert.rejects(administration.describe(topic, { limit: 1 }), { reason: "NO_QUORUM" });
});

test("a coordinator that gets a leader within the time of an election is not deleted as lost", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  await cluster.run(transactions.kafka.find());
  const upMs = cluster.clock.monotonicMs() + 3_000;
  t.mock.method(node.work.directory, "isUp", () => cluster.clock.monotonicMs() >= upMs);
  await assert.rejects(cluster.run(transactions.kafka.deleteLost(caller)), /it has a leader/);
});

test("a coordinator is not deleted for a caller that has given up", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  await cluster.run(transactions.kafka.find());
  t.mock.method(node.work.directory, "isUp", () => false);
  const gone = new AbortSource();
  gone.abort(UNAVAILABLE);
  await assert.rejects(cluster.run(transactions.kafka.deleteLost(gone)), /It is unavailable/);
  await cluster.clock.advance(100);
  assert.notEqual(transactions.partitionIdOf(TRANSACTIONS_TOPIC_NAME), undefined);
});

test("a server whose catalogue lags waits for it instead of reporting that something is missing", async (t) => {
  const { cluster, node, transactions } = await begin(t);
  const producer = await cluster.run(startProducer(node, "app"));
  const { replica, state } = node.work.catalogue;
  const [get, partitionsOf] = [state.get.bind(state), state.partitionsOf.bind(state)];
  const readIndex = replica.raft.readIndex.bind(replica.raft);
  let unknown = "";
  t.mock.method(state, "get", (name: string) => (name === unknown ? undefined : get(name)));
  t.mock.method(state, "partitionsOf", (name: string) =>
    name === unknown ? [] : partitionsOf(name),
  );
  t.mock.method(replica.raft, "readIndex", () => {
    unknown = "";
    return readIndex();
  });
  unknown = TRANSACTIONS_TOPIC_NAME;
  await cluster.run(producer.append("t"));
  unknown = TRANSACTIONS_TOPIC_NAME;
  assert.equal(
    (await cluster.run(transactions.kafka.readForList(caller)))?.transactionalIds.open.size,
    1,
  );
  unknown = "t";
  assert.equal(
    (await cluster.run(transactions.administration.list("t", 9, caller))).transactions.length,
    1,
  );
});

test("a partition without a leader is woken only if it has a transaction to finish", async (t) => {
  const { cluster, node, open } = await begin(t);
  await open();
  const wakes = ["t", "other"].map((name) => {
    const { raft } = node.work.replicas.find(name);
    t.mock.getter(raft, "isLeaderReady", () => false);
    raft.leaderReplicaId = undefined;
    return t.mock.method(raft, "wake", () => {}).mock;
  });
  await cluster.clock.advance(1_000);
  assert.deepEqual(
    wakes.map((wake) => wake.callCount()),
    [0, 1],
  );
});
