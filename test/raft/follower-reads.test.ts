// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { CoreMessageType } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import type { RaftEnvelope } from "../../src/raft/state-machine.ts";
import { RaftCluster } from "./raft-cluster.ts";
import { settled } from "./settled.ts";

/** Starts a cluster, and cuts the leader and one reader off from all others. */
async function startPair(options: Parameters<typeof RaftCluster.started>[0] = {}) {
  const cluster = await RaftCluster.started(options);
  const { leader } = cluster;
  const reader = cluster.followers.at(-1);
  assert.ok(leader !== undefined && reader?.partition !== undefined);
  void leader.propose("a");
  await cluster.run(50);
  const sent: RaftEnvelope[] = [];
  const pair = [leader, reader];
  cluster.route = (from, to, envelope) => {
    sent.push(envelope);
    return pair.includes(from) === pair.includes(to) ? [1] : [];
  };
  const reading = reader.partition.readIndex();
  await cluster.run(10);
  const takeTypes = () => sent.splice(0).map(({ message }) => messageType(message));
  return { cluster, leader, reader, reading, sent, takeTypes };
}

test("the leader of three voters confirms a follower's read without heartbeats", async () => {
  const { reader, reading, takeTypes } = await startPair();
  assert.equal(await settled(reading), "undefined");
  assert.deepEqual(reader.machine.applied, ["a"]);
  assert.deepEqual(takeTypes(), [CoreMessageType.readIndex, CoreMessageType.readIndexResponse]);
});

for (const [name, options] of [
  ["two of five voters", { count: 5 }],
  ["a leader and a learner", { count: 4, voters: [1, 2, 3], learners: [4] }],
] as const) {
  test(`${name} confirm no read`, async () => {
    const { reading } = await startPair(options);
    assert.equal(await settled(reading), "waits");
  });
}

test("a request of another term is not answered without a majority's heartbeats", async () => {
  const { cluster, leader, reader, sent, takeTypes } = await startPair();
  const request = sent[0] ?? assert.fail();
  const message = request.message.slice();
  // The term is the last number of the message.
  message[message.length - 8] = (leader.partition?.term ?? 0) + 1;
  takeTypes();
  leader.node?.receive(reader.nodeId, { ...request, message });
  await cluster.run(0);
  assert.deepEqual(takeTypes(), [CoreMessageType.heartbeat, CoreMessageType.heartbeat]);
});
