// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Action } from "../../../src/gen/proglog/v1/access_service_pb.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { startProducer } from "../../cluster/transactions/test-producer.ts";
import { COUNT, keyIn, type PartitionedClients, simulated } from "./partitioned-clients.ts";

// Goal: five servers with access control tolerate any two failures (ADR 82).
// Method: every pair is killed at the same moment, and stays down for longer than the lease on tokens lasts.

const GRANTS = [{ topic: "events", actions: [Action.PRODUCE, Action.CONSUME] }];

async function survive(world: PartitionedClients, victims: readonly number[]): Promise<void> {
  const { cluster, rpc } = world;
  const leaderOf = (topic: string) =>
    cluster.nodeOf(cluster.leaderOf(topic) ?? assert.fail(`${topic} has no leader`)) ??
    assert.fail();
  const tolerance = async () => (await rpc.cluster.getStatus({})).failureTolerance?.servers;
  const { secret } = await rpc.access.createToken({ name: "shop", grants: GRANTS });
  await rpc.topics.updateTopic({ topic: "default", settings: { replicationFactor: 5 } });
  await leaderOf("_cluster").cluster.transactions.kafka.find();
  await world.until(async () => (await tolerance()) === 2);

  for (const at of victims) cluster.machines[at]?.kill();
  await world.sleep(12_000);

  const { log } = cluster.addHost("shop").services(secret);
  for (let partition = 0; partition < COUNT; partition += 1) {
    const topic = `events~${partition}`;
    await log.produce({ topic, records: [{ key: Buffer.from(keyIn(partition)) }] });
    const { records } = await log.consume({
      topic,
      start: { case: "offset", value: 0n },
      wait: { seconds: 1n },
    });
    assert.equal(records.length, 1);
  }
  await rpc.access.createToken({ name: "later", grants: GRANTS });
  await startProducer(leaderOf(TRANSACTIONS_TOPIC_NAME), "billing");
  assert.equal(await tolerance(), 0);
}

for (let first = 0; first < 5; first += 1) {
  for (let second = first + 1; second < 5; second += 1) {
    test(`tokens, appends, reads and coordinators work without servers ${first} and ${second} of five`, () =>
      simulated(1, 5, (world) => survive(world, [first, second]), 5));
  }
}
