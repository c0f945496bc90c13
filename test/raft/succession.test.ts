import assert from "node:assert/strict";
import { test } from "node:test";
import { CoreMessageType } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import { RaftCluster } from "./raft-cluster.ts";

async function started(options?: Parameters<typeof RaftCluster.started>[0]) {
  const cluster = await RaftCluster.started(options);
  const leader = cluster.leader ?? assert.fail("No replica leads");
  const replica = leader.partition ?? assert.fail("The leader is down");
  const [first, second] = cluster.followers;
  assert.ok(first !== undefined && second !== undefined);
  return { cluster, leader, replica, first, second };
}

const ALWAYS_AWAKE = { limits: { idleTicks: Number.POSITIVE_INFINITY } };

test("a leader has a successor at every moment, also just after it has checked its quorum", async () => {
  const { cluster, replica } = await started(ALWAYS_AWAKE);
  cluster.route = () => [20];
  for (let ms = 0; ms < 2500; ms += 10) {
    await cluster.run(10);
    assert.notEqual(replica.successor, undefined, `after ${ms} ms`);
  }
});

test("a follower that misses heartbeats gives way to one that answers them", async () => {
  const { cluster, replica, first, second } = await started(ALWAYS_AWAKE);
  first.crash();
  await cluster.run(300);
  for (let ms = 0; ms < 2500; ms += 10) {
    await cluster.run(10);
    assert.equal(replica.successor, second.id, `after ${ms} ms`);
  }
});

test("a follower that does not hear the leader is no successor, although it campaigns", async () => {
  const { cluster, leader, replica, first, second } = await started(ALWAYS_AWAKE);
  leader.fitness.of = (nodeId?: string) => Number(nodeId === second.nodeId);
  assert.equal(replica.successor, first.id);
  let preVotes = 0;
  cluster.route = (_from, to, { message }) => {
    if (to === leader && messageType(message) === CoreMessageType.preVote) preVotes += 1;
    return to === first ? [] : [1];
  };
  await cluster.run(1100);
  for (let ms = 0; ms < 2500; ms += 10) {
    await cluster.run(10);
    assert.equal(replica.successor, second.id, `after ${ms} ms`);
  }
  assert.ok(preVotes > 0);
});

test("a quiesced leader does not choose a follower whose node has gone down since", async () => {
  const { cluster, leader, replica, first, second } = await started();
  await cluster.run(20_000);
  assert.equal(leader.node?.isAwake(replica), false);
  cluster.isUp = (_member, nodeId) => nodeId !== first.nodeId;
  first.crash();
  leader.node?.unreachable(first.nodeId);
  assert.equal(replica.successor, second.id);
  cluster.isUp = () => false;
  assert.equal(replica.successor, undefined);
});
