// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Replica } from "../../src/raft/replica.ts";
import { type Member, RaftCluster } from "./raft-cluster.ts";

// What the documentation of etcd's Raft library asks of the program around it.

function partitionOf({ partition, id }: Member): Replica<string, string> {
  assert.ok(partition !== undefined, `node ${id} is down`);
  return partition;
}

/** The leader and the others of a cluster of three. */
function partsOf(cluster: RaftCluster): readonly [Member, Member, Member] {
  const { leader, followers } = cluster;
  const [first, second] = followers;
  assert.ok(leader !== undefined && first !== undefined && second !== undefined);
  return [leader, first, second];
}

// storage.go, Compact: never above what the library knows to be applied.
test("entries are kept that the core has not heard to be applied, so a slow replica can lead", async (t) => {
  const cluster = await RaftCluster.started();
  const [leader, slow] = partsOf(cluster);
  const makeRoom = () => {
    slow.machine.hasRoom = true;
  };
  t.after(makeRoom);
  // It gets many entries together, and applies some of them.
  cluster.route = (_from, to) => (to === slow ? [] : [1]);
  for (let n = 0; n < 20; n += 1) {
    leader.propose(`e${n}`);
    await cluster.run(5);
  }
  cluster.route = () => [1];
  const { onApply } = slow.machine;
  slow.machine.onApply = (index, term, text) => {
    onApply(index, term, text);
    if (text === "e7") slow.machine.hasRoom = false;
  };
  await cluster.run(600);
  const { appliedIndex, compactableIndex } = partitionOf(slow);
  assert.equal(slow.machine.applied.at(-1), "e7");
  assert.ok(compactableIndex < appliedIndex, "the core hears of them together");
  slow.save();
  partitionOf(leader)
    .transferLeadership(slow.id)
    .catch(() => {});
  await cluster.run(3000);
  assert.equal(slow.replicaFailures, 0);
  assert.equal(partitionOf(slow).role, "leader");
  makeRoom();
  await cluster.run(100);
  assert.equal(slow.machine.applied.length, 20);
  assert.equal(partitionOf(slow).compactableIndex, partitionOf(slow).appliedIndex);
});

// raft.go, appliedTo: a joint membership is not left while the leadership is being transferred.
test("a change of members is completed though a transfer failed meanwhile, and nobody appends", async () => {
  const cluster = await RaftCluster.started({ count: 4, voters: [1, 2, 3], learners: [4] });
  const { leader } = cluster;
  assert.ok(leader !== undefined);
  const [target, leaving] = cluster.followers.filter(({ id }) => id !== 4);
  assert.ok(target !== undefined && leaving !== undefined);
  cluster.route = (from, to) => (to === target || from === target ? [] : [1]);
  const change = partitionOf(leader).changeConf([
    { type: "add-voter", replicaId: 4 },
    { type: "remove", replicaId: leaving.id },
  ]);
  // It is proposed then, and not applied.
  for (let turn = 0; turn < 20; turn += 1) await undefined;
  const transfer = partitionOf(leader).transferLeadership(target.id);
  transfer.catch(() => {});
  await cluster.run(500);
  await change;
  assert.deepEqual(partitionOf(leader).conf.votersOutgoing, [1, 2, 3], "the transfer is under way");
  await cluster.run(2000);
  await assert.rejects(transfer, { reason: "NO_QUORUM" });
  cluster.route = () => [1];
  await cluster.run(1000);
  const { voters, votersOutgoing } = partitionOf(leader).conf;
  const wanted = [leader.id, target.id, 4].sort();
  assert.deepEqual(
    { voters: [...voters].sort(), votersOutgoing },
    { voters: wanted, votersOutgoing: [] },
  );
  const { appliedIndex } = partitionOf(leader);
  await cluster.run(10_000);
  assert.equal(partitionOf(leader).appliedIndex, appliedIndex, "nothing more is proposed");
});

// raft.go, MsgReadIndex: an only voter answers at once with what it knows to be committed.
test("an only voter that was restarted confirms no read before it knows what it has acknowledged", async () => {
  const cluster = await RaftCluster.started({ count: 3, voters: [1], learners: [2] });
  const [voter, learner] = [cluster.member(1), cluster.member(2)];
  const change = partitionOf(voter).changeConf([{ type: "add-learner", replicaId: 3 }]);
  await cluster.run(200);
  await change;
  for (const text of ["a", "b"]) {
    voter.propose(text);
    await cluster.run(50);
  }
  cluster.flushMs = () => 20;
  const last = voter.propose("last");
  let isAcknowledged = false;
  void last.then(() => {
    isAcknowledged = true;
  });
  while (!isAcknowledged) await cluster.clock.advance(1);
  voter.crash();
  cluster.flushMs = () => 600;
  voter.start().catch(() => {});
  const seen: boolean[] = [];
  for (let ms = 0; ms < 3000; ms += 5) {
    const read = partitionOf(learner).readIndex();
    read.then(
      () => seen.push(learner.machine.applied.includes("last")),
      () => {},
    );
    await cluster.run(5);
  }
  assert.ok(seen.length > 0, "reads are confirmed in the end");
  assert.ok(!seen.includes(false), "a read missed what was acknowledged before it");
});
