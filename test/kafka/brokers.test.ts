// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { SlowDisks, STALLED } from "../support/simulated/slow-disks.ts";

test("a server with a stalled disk is neither a broker nor in sync, until it recovers", async () => {
  const cluster = await SlowDisks.of();
  const { kafka } = cluster.node("a").cluster;
  const { id } = cluster.node("c").cluster.kafka.self;
  const describe = async () => {
    const [partition] = await cluster.run(kafka.partitions("default"));
    return [partition?.replicas.length, partition?.inSync.includes(id), partition?.offline];
  };
  cluster.syncMs["c"] = STALLED;
  await cluster.append("default", "x");
  await cluster.until(() => kafka.brokers().length === 2, 10_000);
  assert.deepEqual(await describe(), [3, false, [id]]);
  cluster.syncMs["c"] = 10;
  await cluster.until(() => kafka.brokers().length === 3, 10_000);
  assert.deepEqual(await describe(), [3, true, []]);
});

test("nor is a server that is stale for another reason", async (t) => {
  const cluster = await SlowDisks.of();
  t.mock.getter(cluster.node("c").work.catalogue.replica.raft.freshness, "isStale", () => true);
  await cluster.until(() => cluster.node("a").cluster.kafka.brokers().length === 2, 2_000);
});
