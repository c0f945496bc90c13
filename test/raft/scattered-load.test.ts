// @tiers ci
// @runtimes bun node

// What single records cost when they are spread over many partitions. All times are those of the simulated clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CoreMessageType, confOf } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import { Replica } from "../../src/raft/replica.ts";
import { WasmInstance } from "../../src/raft/wasm-module.ts";
import { RaftCluster, TOPIC } from "./raft-cluster.ts";
import { Recorder } from "./recorder.ts";

/** Adds a partition with a replica on each member. @returns its replicas, the leader first */
async function addPartition(cluster: RaftCluster, partitionId: number) {
  const ids = cluster.members.map(({ id }) => partitionId * cluster.members.length + id);
  const replicas = cluster.members.map(({ node, disk }, at) => {
    const replicaId = ids[at] ?? assert.fail();
    disk.add(replicaId, { index: 1, term: 1 });
    const machine = new Recorder([], 1);
    const start = { partitionId, replicaId, conf: confOf(ids), appliedIndex: 1, appliedTerm: 1 };
    return new Replica(node ?? assert.fail(), machine, machine, start);
  });
  await Promise.all(replicas.map((replica) => replica.recover()));
  replicas.push(...replicas.splice(0, partitionId % replicas.length));
  replicas[0]?.campaign();
  return replicas;
}

/** Appends 1,000 records a second to random partitions. @returns the counts per record, for all nodes together */
async function measure(partitionCount: number) {
  const cluster = await RaftCluster.started();
  const partitions: Replica<string, string>[][] = [];
  for (let at = 1; at <= partitionCount; at += 1)
    partitions.push(await addPartition(cluster, TOPIC + at));
  await cluster.run(1500);
  let seed = 1;
  const random = () => {
    seed = (seed * 48_271) % (2 ** 31 - 1);
    return seed / 2 ** 31;
  };
  const results: Promise<string>[] = [];
  const append = (count: number) => {
    for (let at = 0; at < count; at += 1) {
      const leader = partitions[Math.floor(random() * partitionCount)]?.[0] ?? assert.fail();
      const propose = () => results.push(leader.propose("a", { bytes: 1 }));
      cluster.clock.schedule(random() * count, propose);
    }
    return cluster.run(count);
  };
  await append(1000);
  // The messages of one instant on one stream share a write.
  const writes = new Set<string>();
  cluster.route = (from, to, { message }) => {
    const isPayload = messageType(message) === CoreMessageType.append;
    writes.add(`${from.id} ${to.id} ${isPayload} ${cluster.clock.monotonicMs()}`);
    return [0.25];
  };
  cluster.sentCount = 0;
  let callCount = 0;
  const { call } = WasmInstance.prototype;
  WasmInstance.prototype.call = function (...parameters) {
    callCount += 1;
    return call.apply(this, parameters);
  };
  const count = 1000;
  await append(count);
  WasmInstance.prototype.call = call;
  const costs = {
    messages: cluster.sentCount / count,
    calls: callCount / count,
    writes: writes.size / count,
  };
  await cluster.run(20);
  await Promise.all(results);
  for (const replicas of partitions)
    assert.equal(new Set(replicas.map(({ appliedIndex }) => appliedIndex)).size, 1);
  for (const { failures } of cluster.members) assert.deepEqual(failures, []);
  return costs;
}

for (const [partitionCount, limits] of [
  [200, { messages: 7.7, calls: 25, writes: 4.5 }],
  [2000, { messages: 8.5, calls: 27, writes: 4.5 }],
] as const) {
  test(`a record costs few messages, core calls and peer writes with ${partitionCount} partitions`, async () => {
    const costs = await measure(partitionCount);
    for (const name of ["messages", "calls", "writes"] as const)
      assert.ok(costs[name] > 0 && costs[name] <= limits[name], JSON.stringify(costs));
  });
}
