// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { CoreMessageType } from "../../src/raft/core.ts";
import { messageType } from "../../src/raft/core-messages.ts";
import { RaftCluster } from "./raft-cluster.ts";
import { settled } from "./settled.ts";

/** A quiesced partition on nodes whose load counts as scattered, because it was woken a moment ago. */
async function start() {
  const cluster = await RaftCluster.started({ limits: { awakeCountMax: 0 } });
  const { leader } = cluster;
  const [follower] = cluster.followers;
  assert.ok(leader?.partition !== undefined && follower !== undefined);
  leader.propose("a");
  await cluster.run(2010);
  cluster.sentCount = 0;
  const { term } = leader.partition;
  const assertQuiesced = () => {
    for (const { node, machine, partition, failures } of cluster.members) {
      const state = [node?.awakeCount, machine.applied, partition?.term, failures];
      assert.deepEqual(state, [0, ["a", "b"], term, []]);
    }
  };
  return { cluster, leader, follower, assertQuiesced };
}

/** From now on, collects the types of the messages that are sent. Drops those of one type. */
function watchTypes(cluster: RaftCluster, droppedType?: number): Set<number> {
  const types = new Set<number>();
  cluster.route = (_from, _to, { message }) => {
    types.add(messageType(message));
    return messageType(message) === droppedType ? [] : [1];
  };
  return types;
}

test("under scattered load, a single entry costs three messages per follower", async () => {
  const { cluster, leader, assertQuiesced } = await start();
  leader.propose("b");
  await cluster.run(20);
  assertQuiesced();
  await cluster.run(5000);
  assert.equal(cluster.sentCount, 6);
});

test("a follower that cannot apply the entry wakes its leader, and does not campaign", async () => {
  const { cluster, leader, follower, assertQuiesced } = await start();
  const types = watchTypes(cluster);
  follower.machine.hasRoom = false;
  leader.propose("b");
  await cluster.run(100);
  follower.machine.hasRoom = true;
  await cluster.run(5000);
  assertQuiesced();
  assert.ok(!types.has(CoreMessageType.preVote));
});

test("a follower that misses the commit notice still applies the entry, under the same leader", async () => {
  const { cluster, leader, follower, assertQuiesced } = await start();
  cluster.route = (_from, to, { isQuiesce }) => (to === follower && isQuiesce ? [] : [1]);
  leader.propose("b");
  await cluster.run(20);
  assert.deepEqual(follower.machine.applied, ["a"]);
  cluster.route = () => [1];
  await cluster.run(5000);
  assertQuiesced();
});

test("a lost acknowledgement is repeated, although the commit notice got no response", async () => {
  const { cluster, leader, follower, assertQuiesced } = await start();
  cluster.route = (from) => (from === follower ? [] : [1]);
  leader.propose("b");
  await cluster.run(20);
  assert.equal(leader.node?.awakeCount, 1);
  cluster.route = () => [1];
  await cluster.run(3000);
  assertQuiesced();
});

test("frequent entries replace heartbeats, and the followers still notice a silent leader", async () => {
  const { cluster, leader } = await start();
  const types = watchTypes(cluster);
  for (let count = 0; count < 40; count += 1) {
    leader.propose("b");
    await cluster.run(150);
  }
  assert.deepEqual([...types], [CoreMessageType.append, CoreMessageType.appendResponse]);
  for (const { partition } of cluster.members) assert.equal(partition?.freshness.isStale, false);
  leader.crash();
  await cluster.run(2000);
  assert.ok(types.has(CoreMessageType.preVote));
});

test("proposals that are refused during a leadership transfer do not delay its time-out", async () => {
  const { cluster, leader, follower } = await start();
  leader.propose("b");
  await cluster.run(20);
  leader.propose("c");
  await cluster.run(20);
  const types = watchTypes(cluster, CoreMessageType.timeoutNow);
  leader.partition?.transferLeadership(follower.id).catch(() => {});
  let outcome = "";
  for (let count = 0; count < 15; count += 1) {
    const call = leader.propose("d");
    await cluster.run(100);
    outcome = await settled(call);
  }
  assert.ok(types.has(CoreMessageType.timeoutNow));
  assert.equal(outcome, "did d");
});
