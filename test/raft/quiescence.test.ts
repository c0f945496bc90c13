// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Member, RaftCluster } from "./raft-cluster.ts";
import { settled } from "./settled.ts";

const LIMITS = { idleTicks: 10 };

async function resting(): Promise<{ cluster: RaftCluster; leader: Member }> {
  const cluster = await RaftCluster.started({ limits: LIMITS });
  await cluster.run(5000);
  const { leader } = cluster;
  assert.ok(leader !== undefined);
  assert.deepEqual(awake(cluster), [], "it does not rest");
  return { cluster, leader };
}

function awake(cluster: RaftCluster): number[] {
  return cluster.members.filter(({ node }) => node?.awakeCount === 1).map(({ id }) => id);
}

function assertWell(cluster: RaftCluster): void {
  for (const { failures } of cluster.members) assert.deepEqual(failures, []);
}

test("a partition at rest sends nothing, calls nothing, and keeps its leader", async () => {
  const { cluster, leader } = await resting();
  const before = cluster.sentCount;
  for (const { core } of cluster.members) {
    assert.ok(core !== undefined);
    core.step = () => assert.fail("the core of a partition at rest was called");
    core.ready = () => assert.fail("the core of a partition at rest was called");
  }
  await cluster.run(60_000);
  assert.equal(cluster.sentCount, before);
  assert.equal(cluster.leader, leader);
  assert.equal(leader.partition?.role, "leader");
  assertWell(cluster);
});

test("a proposal, a read on any replica, and what a follower sends wake those that are needed", async () => {
  const { cluster, leader } = await resting();
  const term = leader.partition?.term;
  const call = leader.propose("a");
  await cluster.run(100);
  assert.equal(await settled(call), "did a");
  assert.deepEqual(awake(cluster), [1, 2, 3]);
  await cluster.run(5000);
  assert.deepEqual(awake(cluster), []);
  const [follower] = cluster.followers;
  const read = follower?.partition?.readIndex() ?? Promise.reject(new Error("It is down"));
  await cluster.run(100);
  assert.equal(await settled(read), "undefined");
  await cluster.run(5000);
  assert.deepEqual(awake(cluster), []);
  assert.equal(leader.partition?.term, term, "an election was held for nothing");
  assertWell(cluster);
});

test("when the leader's node is gone, those who rest elect another one", async () => {
  const { cluster, leader } = await resting();
  leader.crash();
  await cluster.run(5000);
  assert.deepEqual(awake(cluster), [], "they were not told yet");
  for (const { node } of cluster.members) node?.unreachable(leader.nodeId);
  await cluster.run(3000);
  const next = cluster.leader;
  assert.ok(next !== undefined && next !== leader);
  const call = next.propose("a");
  await cluster.run(100);
  assert.equal(await settled(call), "did a");
  await cluster.run(5000);
  assert.equal(awake(cluster).length, 2, "no rest while a missing node is not known to be down");
  leader.start().catch(() => {});
  await cluster.run(10_000);
  assert.deepEqual(leader.machine.applied, ["a"]);
  assert.deepEqual(awake(cluster), []);
  assertWell(cluster);
});

test("a leader that was restarted while all rested is replaced, also when nobody noticed", async () => {
  const { cluster, leader } = await resting();
  leader.crash();
  leader.start().catch(() => {});
  await cluster.run(8000);
  const next = cluster.leader;
  assert.ok(next !== undefined);
  const call = next.propose("a");
  await cluster.run(500);
  assert.equal(await settled(call), "did a");
  await cluster.run(5000);
  for (const { machine } of cluster.members) assert.deepEqual(machine.applied, ["a"]);
  assertWell(cluster);
});

test("a follower that did not hear that the leader rests wakes it, and keeps it", async () => {
  const cluster = await RaftCluster.started({ limits: LIMITS });
  const { leader } = cluster;
  const [deaf] = cluster.followers;
  assert.ok(leader !== undefined && deaf !== undefined);
  let dropped = 0;
  cluster.route = (_from, to, { isQuiesce }) => {
    if (isQuiesce !== true || to !== deaf || dropped > 0) return [1];
    dropped += 1;
    return [];
  };
  const term = leader.partition?.term;
  leader.propose("a");
  await cluster.run(20_000);
  assert.equal(dropped, 1);
  assert.deepEqual(awake(cluster), []);
  assert.equal(cluster.leader, leader);
  assert.equal(leader.partition?.term, term);
  assertWell(cluster);
});

test("a leader does not rest while somebody is behind", async () => {
  const cluster = await RaftCluster.started({ limits: LIMITS });
  const { leader } = cluster;
  const [slow] = cluster.followers;
  assert.ok(leader !== undefined && slow !== undefined);
  slow.journal.isHung = true;
  leader.propose("a");
  await cluster.run(20_000);
  assert.ok(awake(cluster).includes(leader.id));
  slow.journal.isHung = false;
  await cluster.run(10_000);
  assert.deepEqual(awake(cluster), []);
  assert.deepEqual(slow.machine.applied, ["a"]);
  assertWell(cluster);
});

test("a follower that has something to do does not rest, and disturbs nobody", async () => {
  const cluster = await RaftCluster.started({ limits: LIMITS });
  const { leader } = cluster;
  const [busy] = cluster.followers;
  assert.ok(leader !== undefined && busy !== undefined);
  busy.machine.hasRoom = false;
  leader.propose("a");
  const term = leader.partition?.term;
  await cluster.run(15_000);
  assert.ok(awake(cluster).includes(busy.id), "its machine has not applied everything");
  busy.machine.hasRoom = true;
  await cluster.run(15_000);
  assert.deepEqual(busy.machine.applied, ["a"]);
  assert.deepEqual(awake(cluster), []);
  assert.equal(cluster.leader, leader);
  assert.equal(leader.partition?.term, term);
  assertWell(cluster);
});

test("an old leader that slept through an election finds out before it answers a read", async () => {
  const { cluster, leader } = await resting();
  cluster.route = (from, to) => ((from === leader) === (to === leader) ? [1] : []);
  for (const { node } of cluster.followers) node?.unreachable(leader.nodeId);
  await cluster.run(4000);
  const next = cluster.leader;
  assert.ok(next !== undefined && next !== leader);
  next.propose("a");
  await cluster.run(100);
  assert.equal(leader.partition?.role, "leader", "it has heard of nothing");
  cluster.route = () => [1];
  const read = leader.partition?.readIndex() ?? Promise.reject(new Error("It is down"));
  await cluster.run(1000);
  assert.equal(await settled(read), "undefined");
  assert.deepEqual(leader.machine.applied, ["a"]);
  assert.notEqual(leader.partition?.role, "leader");
  assertWell(cluster);
});

/** Cuts the links between these pairs, and tells both ends. No pairs: all links work again. */
function cut(cluster: RaftCluster, ...pairs: readonly (readonly [Member, Member])[]): void {
  const isCut = (one: string, other: string) =>
    pairs.some((pair) => [one, other].every((id) => pair.some(({ nodeId }) => nodeId === id)));
  cluster.route = (from, to) => (isCut(from.nodeId, to.nodeId) ? [] : [1]);
  cluster.isUp = (member, nodeId) => member.nodeId === nodeId || !isCut(member.nodeId, nodeId);
  for (const [one, other] of pairs) {
    one.node?.unreachable(other.nodeId);
    other.node?.unreachable(one.nodeId);
  }
}

test("a leader quiesces without a node that is down, and updates it when it is back", async () => {
  const { cluster, leader } = await resting();
  const [lost, other] = cluster.followers;
  assert.ok(lost !== undefined && other !== undefined);
  // The lost follower notices nothing, so only the leader can end its quiescence.
  cluster.route = (from, to) => (from === lost || to === lost ? [] : [1]);
  cluster.isUp = (_member, nodeId) => nodeId !== lost.nodeId;
  const redial = () => {
    for (const { node } of [leader, other]) node?.unreachable(lost.nodeId);
  };
  redial();
  assert.deepEqual(awake(cluster), []);
  leader.propose("a");
  await cluster.run(5000);
  redial();
  assert.deepEqual(awake(cluster), []);
  assert.deepEqual([other.machine.applied, lost.machine.applied], [["a"], []]);
  cut(cluster);
  await cluster.run(5000);
  assert.deepEqual(lost.machine.applied, ["a"]);
  assert.deepEqual(awake(cluster), []);
  assertWell(cluster);
});

test("a quiesced leader that loses its followers one after the other steps down", async () => {
  const { cluster, leader } = await resting();
  const [first, second] = cluster.followers;
  assert.ok(first !== undefined && second !== undefined);
  first.crash();
  cut(cluster, [leader, first]);
  await cluster.run(3000);
  assert.equal(cluster.leader, leader);
  second.crash();
  cut(cluster, [leader, first], [leader, second]);
  await cluster.run(3000);
  assert.equal(cluster.leader, undefined);
  assertWell(cluster);
});

test("a follower that cannot reach a quiesced leader does not depose it", async () => {
  const { cluster, leader } = await resting();
  const term = leader.partition?.term;
  cut(cluster, [leader, cluster.followers[0] ?? assert.fail()]);
  await cluster.run(60_000);
  assert.deepEqual([cluster.leader?.id, cluster.leader?.partition?.term], [leader.id, term]);
  assertWell(cluster);
});

test("partitions quiesce sooner while too many are awake", async () => {
  for (const [awakeCountMax, expected] of [
    [1, 3],
    [0, 0],
  ] as const) {
    const cluster = await RaftCluster.started({ limits: { awakeCountMax } });
    cluster.leader?.propose("a");
    await cluster.run(2000);
    assert.equal(awake(cluster).length, expected);
  }
});
