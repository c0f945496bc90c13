// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type NodePartition, RaftNode, type RaftNodeOptions } from "../../src/raft/raft-node.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const TICK_MS = 100;

/** A node with partitions that only count what they are told. */
function crowded(count: number, isUp = true) {
  const clock = new SimClock();
  const options = {
    clock,
    flowControl: { tick() {} },
    members: { nodeOf: () => "peer", isUp: () => isUp },
    limits: { crowdCount: 10 },
  };
  const node = new RaftNode(options as unknown as RaftNodeOptions);
  const partitions = Array.from({ length: count }, (_, partitionId) => {
    const counts = { ticks: 0, losses: 0 };
    const partition: NodePartition = {
      partitionId,
      replicaId: partitionId,
      core: undefined,
      receive: () => {},
      beforeTick: () => {
        counts.ticks += 1;
        return false;
      },
      afterTick: () => {},
      unreachable: () => {
        counts.losses += 1;
      },
      wake: () => node.wake(partition),
    };
    node.open(partition);
    return { partition, counts };
  });
  node.start();
  return { clock, node, partitions };
}

test("replicas that are opened on a crowded node are woken gradually, or when they have work", async () => {
  const { clock, node, partitions } = crowded(60);
  assert.equal(node.awakeCount, 10);
  partitions.at(-1)?.partition.wake();
  assert.equal(node.awakeCount, 11);
  await clock.advance(TICK_MS);
  assert.equal(node.awakeCount, 16);
  await clock.advance(10 * TICK_MS);
  assert.equal(node.awakeCount, 60);
});

test("the more partitions are awake, the fewer ticks each gets, but at least every fourth", async () => {
  for (const [count, ticks] of [
    [19, 12],
    [20, 6],
    [30, 4],
    [500, 3],
  ] as const) {
    const { clock, partitions } = crowded(count);
    for (const { partition } of partitions) partition.wake();
    await clock.advance(12 * TICK_MS);
    assert.deepEqual(new Set(partitions.map(({ counts }) => counts.ticks)), new Set([ticks]));
  }
});

test("quiesced partitions are told once that a node is down, and of every lost connection to one that is up", () => {
  for (const isUp of [false, true]) {
    const { node, partitions } = crowded(2, isUp);
    node.quiesce(partitions[0]?.partition ?? assert.fail());
    for (let attempt = 0; attempt < 3; attempt += 1) node.unreachable("peer");
    assert.deepEqual(
      partitions.map(({ counts }) => counts.losses),
      [isUp ? 3 : 1, 3],
    );
  }
});
