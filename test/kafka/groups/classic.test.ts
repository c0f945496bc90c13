// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { MIB } from "../../../src/base/units.ts";
import { KafkaGroups, STORED_GROUP_LIMITS } from "../../../src/metadata/kafka-groups.ts";
import type { Joined, JoinRequest } from "../../../src/service/kafka/groups/classic-group.ts";
import { GROUP_MEMBERS_MAX } from "../../../src/service/kafka/groups/room.ts";
import { topicsOf } from "../../../src/service/kafka/groups/subscription.ts";
import { subscriptionOf } from "../support/groups.ts";
import { ANYONE, codeOf, FakeCluster, joinRequest, NEVER, requesterNamed } from "./fake-cluster.ts";

function setUp() {
  const cluster = new FakeCluster();
  const join = (fields: Partial<JoinRequest> = {}, caller = NEVER) =>
    cluster.coordinator.join("g", joinRequest(fields), ANYONE, caller) as Promise<Joined>;
  const nameOf = ({ generation, memberId }: Joined, instanceId?: string) => ({
    generation,
    memberId,
    instanceId,
  });
  /** The leader assigns each member its position. */
  const sync = async (joined: Joined) => {
    const assignments = joined.members.map((one, at) => ({
      ...one,
      assignment: Uint8Array.of(at),
    }));
    const request = { ...nameOf(joined), protocolType: undefined, protocolName: undefined };
    const synced = await cluster.coordinator.sync("g", { ...request, assignments }, ANYONE, NEVER);
    return [...synced.assignment];
  };
  const beat = (joined: Joined, instanceId?: string) =>
    codeOf(() => cluster.coordinator.heartbeat("g", nameOf(joined, instanceId), ANYONE));
  const commit = (joined: Joined) =>
    codeOf(() =>
      cluster.coordinator.group("g")?.checkCommit(nameOf(joined), joined.generation, ANYONE),
    );
  /** A stable group of a leader and a follower. */
  const pair = async (first: Partial<JoinRequest> = {}, second: Partial<JoinRequest> = {}) => {
    const { memberId } = await join(first);
    const [follower, leader] = await Promise.all([join(second), join({ ...first, memberId })]);
    assert.deepEqual(await Promise.all([sync(follower), sync(leader)]), [[1], [0]]);
    return { leader, follower };
  };
  return { cluster, join, sync, beat, commit, pair };
}

function protocols(...names: string[]) {
  return { protocols: names.map((name) => ({ name, metadata: subscriptionOf(["orders"]) })) };
}

test("a rebalance waits for every member, which may commit until the next generation", async () => {
  const { beat, commit, join, sync } = setUp();
  const first = await join();
  await sync(first);
  const joining = join();
  assert.deepEqual([await beat(first), await commit(first)], ["REBALANCE_IN_PROGRESS", "NONE"]);
  const [leader, follower] = [await join({ memberId: first.memberId }), await joining];
  assert.deepEqual([leader.generation, leader.members.length, follower.members], [2, 2, []]);
  assert.equal(await commit(first), "ILLEGAL_GENERATION");
  assert.equal(await commit(leader), "REBALANCE_IN_PROGRESS");
  await sync(leader);
  assert.deepEqual([await sync(follower), await commit(follower)], [[1], "NONE"]);
  assert.deepEqual(await join({ memberId: follower.memberId }), follower, "a repeated request");
});

test("each new member restarts the initial delay, and later rebalances have none", async () => {
  const { cluster, join } = setUp();
  const delayed = { initialDelayMs: 3_000 };
  const joining = [];
  for (let count = 0; count < 3; count += 1) {
    joining.push(join(delayed));
    await cluster.clock.advance(2_000);
  }
  assert.equal(cluster.coordinator.group("g")?.state, "PreparingRebalance");
  await cluster.clock.advance(1_250);
  const joined = await Promise.all(joining);
  assert.deepEqual([joined[0]?.generation, joined[0]?.members.length], [1, 3]);
  const added = join(delayed);
  await Promise.all(joined.map(({ memberId }) => join({ ...delayed, memberId })));
  assert.equal((await added).generation, 2);
});

test("the initial delay ends with the rebalance timeout, and no session ends during it", async () => {
  const { cluster, join } = setUp();
  const joining = join({ initialDelayMs: 60_000, rebalanceTimeoutMs: 20_000 });
  await cluster.clock.advance(19_000);
  assert.equal(cluster.coordinator.group("g")?.state, "PreparingRebalance");
  await cluster.clock.advance(1_250);
  assert.equal((await joining).generation, 1);
});

test("a follower whose subscription changes, as in a cooperative rebalance, starts another", async () => {
  const { beat, join, pair } = setUp();
  const { follower, leader } = await pair();
  const metadata = subscriptionOf(["orders", "refunds"]);
  void join({ memberId: follower.memberId, protocols: [{ name: "range", metadata }] });
  assert.equal(await beat(leader), "REBALANCE_IN_PROGRESS");
  assert.deepEqual((await join({ memberId: leader.memberId })).members[1]?.metadata, metadata);
});

test("members vote for a protocol that all support, and invalid requests are refused", async () => {
  const { join, pair } = setUp();
  const { leader } = await pair(protocols("sticky", "range"), protocols("other", "range"));
  assert.equal(leader.protocolName, "range");
  for (const [fields, code] of [
    [protocols("sticky"), "INCONSISTENT_GROUP_PROTOCOL"],
    [protocols(), "INCONSISTENT_GROUP_PROTOCOL"],
    [{ protocolType: "connect" }, "INCONSISTENT_GROUP_PROTOCOL"],
    [{ sessionTimeoutMs: 999 }, "INVALID_SESSION_TIMEOUT"],
    [{ memberId: "invented" }, "UNKNOWN_MEMBER_ID"],
    [{ instanceId: "i".repeat(256) }, "INVALID_REQUEST"],
  ] as const)
    assert.equal(await codeOf(() => join(fields)), code);
});

test("silent members and a leader that never assigns are removed, and an empty group takes no room", async () => {
  const { beat, cluster, join, pair } = setUp();
  const { follower, leader } = await pair();
  await cluster.clock.advance(9_000);
  assert.equal(await beat(follower), "NONE");
  await cluster.clock.advance(2_000);
  assert.equal(await beat(leader), "UNKNOWN_MEMBER_ID");
  const alone = await join({ memberId: follower.memberId, rebalanceTimeoutMs: 5_000 });
  await cluster.clock.advance(4_000);
  assert.equal(await beat(alone), "NONE");
  await cluster.clock.advance(2_000);
  assert.equal(await beat(alone), "UNKNOWN_MEMBER_ID");
  assert.deepEqual([cluster.stored.all.size, cluster.clock.timerCount], [0, 1]);
});

test("a new member that disconnects does not delay the others", async () => {
  const { join, sync } = setUp();
  const first = await join();
  await sync(first);
  const caller = new AbortSource();
  const gone = codeOf(() => join({}, caller));
  caller.abort(new ProglogError("CANCELED", "Gone"));
  assert.equal(await gone, "CANCELED");
  assert.equal((await join({ memberId: first.memberId })).members.length, 1);
});

test("a static member restarts without a rebalance and fences its former self, also after a fail-over", async () => {
  const { beat, cluster, join, pair, sync } = setUp();
  const { follower, leader } = await pair({ instanceId: "a" }, { instanceId: "b" });
  const restarted = await join({ instanceId: "a" });
  assert.deepEqual([restarted.generation, restarted.skipAssignment], [leader.generation, true]);
  cluster.failOver();
  assert.equal(await beat(leader, "a"), "FENCED_INSTANCE_ID");
  assert.deepEqual([await sync(restarted), await beat(follower, "b")], [[0], "NONE"]);
  const old = await join({ instanceId: "a", canSkipAssignment: false });
  assert.notEqual(old.leaderId, old.memberId);
});

test("after a fail-over, sessions count from the election and not from the first request", async () => {
  const { beat, cluster, pair } = setUp();
  const { leader } = await pair();
  cluster.failOver(1_000);
  assert.equal(await beat(leader), "NONE");
  cluster.failOver(60_000);
  assert.equal(await beat(leader), "UNKNOWN_MEMBER_ID");
});

test("a fail-over ends waits, and continues a rebalance", async () => {
  const { beat, cluster, join, pair } = setUp();
  const { leader } = await pair();
  const waiting = codeOf(join);
  await cluster.clock.advance(500);
  cluster.failOver();
  assert.deepEqual([await waiting, await beat(leader)], ["NOT_LEADER", "REBALANCE_IN_PROGRESS"]);
});

test("no member learns an assignment that is not stored", async () => {
  const { beat, cluster, join, sync } = setUp();
  const joined = await join();
  cluster.write = () => Promise.reject(new ProglogError("DISK_FULL", "The disk is full"));
  assert.equal(await codeOf(() => sync(joined)), "COORDINATOR_NOT_AVAILABLE");
  assert.equal(await codeOf(() => sync(joined)), "COORDINATOR_NOT_AVAILABLE");
  cluster.write = async (apply) => apply();
  assert.deepEqual(await sync(joined), [0]);
  cluster.failOver();
  assert.equal(await beat(joined), "NONE");
});

test("the members of a group, its bytes and the share of a caller are limited", async () => {
  const { cluster, join } = setUp();
  const reserve = () => codeOf(() => join({ canRetryWithId: true }));
  for (let count = 0; count < GROUP_MEMBERS_MAX; count += 1) assert.equal(await reserve(), "NONE");
  assert.equal(await reserve(), "GROUP_MAX_SIZE_REACHED");

  const fill = (group: string, owner: string, bytes = MIB) => {
    const request = joinRequest({ protocols: [{ name: "p", metadata: new Uint8Array(bytes) }] });
    return codeOf(() => cluster.coordinator.join(group, request, requesterNamed(owner), NEVER));
  };
  assert.equal(await fill("huge", "greedy", 2 * MIB), "GROUP_MAX_SIZE_REACHED");
  let count = 0;
  while ((await fill(`g${count}`, "greedy")) === "NONE") count += 1;
  assert.deepEqual([count, await fill("other", "modest")], [11, "NONE"]);
  await cluster.clock.advance(11_000);
  assert.deepEqual([await fill("again", "greedy"), await reserve()], ["NONE", "NONE"]);
});

test("the catalogue refuses what exceeds its own limits, and changes nothing then", () => {
  const groups = new KafkaGroups();
  const put = (group: string, value: Uint8Array) =>
    groups.change({ group, replaces: false, parts: [{ key: "", value }] });
  const large = new Uint8Array(STORED_GROUP_LIMITS.groupBytes - 10);
  assert.equal(put("a", new Uint8Array(STORED_GROUP_LIMITS.groupBytes)), "groupBytes");
  for (const group of "abcdefgh") assert.equal(put(group, large), undefined);
  assert.deepEqual([put("i", large), groups.all.size], ["bytes", 8]);
  assert.deepEqual([put("a", new Uint8Array(0)), put("i", large)], [undefined, undefined]);
});

test("the group's ID stands for the topics of a subscription that cannot be read", () => {
  const of = (metadata: Uint8Array, type = "consumer") =>
    topicsOf("g", type, [{ name: "p", metadata }]);
  const whole = subscriptionOf(["b", "a"]);
  assert.deepEqual([of(whole), of(whole, "connect")], [["a", "b"], ["g"]]);
  for (let length = 0; length < 12; length += 1)
    assert.deepEqual(of(whole.slice(0, length)), ["g"]);
  assert.deepEqual(of(Uint8Array.of(0, 0, 255, 255, 255, 255)), ["g"]);
});

test("a commit renews the session, since heartbeats wait behind it on their connection", async () => {
  const { beat, cluster, commit, join, sync } = setUp();
  const member = await join();
  await sync(member);
  for (let count = 0; count < 3; count += 1) {
    await cluster.clock.advance(6_000);
    assert.equal(await commit(member), "NONE");
  }
  assert.equal(await beat(member), "NONE");
});
