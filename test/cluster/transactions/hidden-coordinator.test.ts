// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { TRANSACTIONS_TOPIC_NAME as NAME } from "../../../src/topics/definitions/names.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";

const caller = new AbortSource();

test("the coordinator is in no list, count or limit, and cannot be used as a topic", async (t) => {
  const several = new Several();
  t.after(() => several.closeAll());
  const { cluster, topics } = await several.start("a", { settings: { topicCountMax: 2 } });
  const before = cluster.status();
  await several.run(cluster.transactions.kafka.find());
  const id = cluster.transactions.partitionIdOf(NAME) ?? assert.fail();
  assert.deepEqual(cluster.status(), before);
  assert.deepEqual((await several.run(cluster.survey())).problems, []);
  assert.deepEqual(
    topics.list({ limit: 9 }).topics.map(({ name }) => name),
    ["default"],
  );
  assert.deepEqual(
    cluster.kafka.topicNames(() => true),
    ["default"],
  );
  for (const key of [NAME, id]) assert.equal(cluster.kafka.topic(key), undefined);
  assert.equal(await several.run(cluster.kafka.lags(NAME)), undefined);
  assert.deepEqual(
    cluster.replicas({}).map(({ topic }) => topic),
    ["_cluster", NAME, "default"],
  );
  await several.create("second");

  const uses: (() => Promise<unknown>)[] = [
    async () => topics.topic(NAME, id),
    () => topics.update(NAME, { replicationFactor: 1 }, []),
    () => topics.grow(NAME, { partitionCount: 2, isByClient: true, validateOnly: false }, {}),
    () => topics.backups.capture(NAME, id, {}),
    () => cluster.histories.load(NAME),
  ];
  for (const use of uses) await assert.rejects(several.run(use()), { reason: "TOPIC_NOT_FOUND" });
  await assert.rejects(several.run(topics.delete(NAME, id)), { reason: "TOPIC_RESERVED" });
  await assert.rejects(
    several.run(cluster.transactions.kafka.deleteLost(caller)),
    /it has a leader/,
  );
});

test("the coordinator gets three replicas, can be moved, and can be deleted when it is lost", async (t) => {
  const several = new Several();
  t.after(() => several.closeAll());
  const { cluster, topics } = await several.start("a");
  const { transactions } = cluster;
  await several.create("orders", { replicationFactor: 1 });
  await several.run(transactions.kafka.find());
  const coordinatorId = transactions.partitionIdOf(NAME) ?? assert.fail();
  for (const name of ["b", "c"]) await several.start(name);
  await several.until(() => several.isReplicated(NAME));
  await several.start("d");
  const idOf = (name: string) => several.server(name).id;
  const move = { topic: NAME, sourceNodeId: idOf("a"), targetNodeId: idOf("d") };
  await several.run((await several.leads("_cluster")).node.cluster.moveReplica(move, {}));
  await several.until(
    () => several.isReplicated(NAME) && several.replicas(NAME).some((one) => one.startsWith("d")),
  );
  await several.run(
    (await several.leads(NAME)).node.cluster.transferLeadership(NAME, idOf("d"), {}),
  );

  for (const name of ["c", "d"]) several.kill(name);
  const opening = {
    owner: "",
    producer: { name: "etl", producerId: 1, epoch: 0 },
    seenEndedCount: 0,
  };
  const transaction = { key: { coordinatorId, number: 1 }, opening };
  await several.run(topics.topic("orders").produce({ records: texts("x"), transaction }));
  await several.until(
    () =>
      several.node("b").cluster.status().topicsLeaderless > 0 && cluster.status().membersDown === 2,
  );
  const { problems } = await several.run(cluster.survey());
  assert.match(problems[0]?.message ?? "", /^Partition _proglog_transactions has no leader/);

  await several.run(
    (await several.leads("_cluster")).node.cluster.transactions.kafka.deleteLost(caller),
  );
  const orders = several.node("a").work.replicas.find("orders").machine;
  await several.until(() => orders.state.transactions.aborted.rangeCount === 1);
  assert.notEqual(await several.run(transactions.kafka.find()), undefined);
  assert.notEqual(transactions.partitionIdOf(NAME), coordinatorId);
});
