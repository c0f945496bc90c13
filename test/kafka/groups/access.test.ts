// @runtimes bun

/** A member's caller must be allowed to consume the topics of all members, for as long as it is a member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import {
  type Joined,
  type JoinRequest,
  REAUTHORIZATION_MS,
} from "../../../src/service/kafka/groups/classic-group.ts";
import type { ConsumerHeartbeat } from "../../../src/service/kafka/groups/incremental-group.ts";
import type { Requester } from "../../../src/service/kafka/groups/requester.ts";
import { subscriptionOf } from "../support/groups.ts";
import { beatRequest, codeOf, FakeCluster, joinRequest, NEVER } from "./fake-cluster.ts";

const DENIED = "ACCESS_DENIED";

function callerOf(owner: string, ...topics: string[]) {
  const grants = new Set(topics);
  const need = (needed: Iterable<string>) => {
    for (const topic of needed) if (!grants.has(topic)) throw new ProglogError(DENIED, "Denied");
  };
  const mayConsume = (topic: string) => grants.has(topic);
  return {
    owner,
    grants,
    mayConsume,
    needTopics: need,
    needGroup: need,
    mayWork: () => false,
    needOwner() {},
  };
}

function setUp() {
  const cluster = new FakeCluster();
  const join = (by: Requester, topics: string[], fields: Partial<JoinRequest> = {}) => {
    const protocols = [{ name: "range", metadata: subscriptionOf(topics) }];
    const times = { sessionTimeoutMs: 1_800_000, rebalanceTimeoutMs: 1_800_000 };
    const request = joinRequest({ protocols, ...times, ...fields });
    return cluster.coordinator.join("g", request, by, NEVER) as Promise<Joined>;
  };
  const nameOf = (joined: Joined) => ({ ...joined, instanceId: undefined });
  const sync = (by: Requester, joined: Joined) =>
    codeOf(() => cluster.coordinator.sync("g", { ...nameOf(joined), assignments: [] }, by, NEVER));
  const heartbeat = (by: Requester, joined: Joined) =>
    codeOf(() => cluster.coordinator.heartbeat("g", nameOf(joined), by));
  const beat = (by: Requester, id: string, fields: Partial<ConsumerHeartbeat>) =>
    cluster.coordinator.consumerHeartbeat("g", beatRequest(id, fields), by);
  const [owner, stranger] = [callerOf("owner", "orders"), callerOf("stranger", "scratch")];
  return { cluster, join, nameOf, sync, heartbeat, beat, owner, stranger };
}

test("a waiting member without the grant is left out of the next generation", async () => {
  const { cluster, join, nameOf, owner, stranger } = setUp();
  const first = await join(stranger, []);
  const second = codeOf(() => join(stranger, []));
  const joining = join(owner, ["orders"]);
  await cluster.coordinator.leave("g", (group) => group?.leave(nameOf(first), stranger));
  const { leaderId, memberId, members } = await joining;
  assert.deepEqual([await second, leaderId, members.length], [DENIED, memberId, 1]);
});

test("any request of a member without the grant removes it, also after a fail-over", async () => {
  for (const request of ["heartbeat", "sync", "join"] as const) {
    const { cluster, heartbeat, join, owner, stranger, sync } = setUp();
    const first = await join(stranger, []);
    await sync(stranger, first);
    cluster.failOver();
    const joining = join(owner, ["orders"]);
    const rejoin = () => codeOf(() => join(stranger, [], { memberId: first.memberId }));
    assert.equal(await { heartbeat, sync, join: rejoin }[request](stranger, first), DENIED);
    assert.equal((await joining).members.length, 1);
  }
});

test("a member without the grant cannot hold up a rebalance by silence, commits or reserved IDs", async () => {
  const { cluster, join, nameOf, owner, stranger, sync } = setUp();
  const first = await join(stranger, []);
  await sync(stranger, first);
  for (let count = 0; count < 998; count += 1) await join(stranger, [], { canRetryWithId: true });
  const joining = [join(owner, ["orders"]), join(owner, ["orders"])];
  await cluster.clock.advance(REAUTHORIZATION_MS - 1_000);
  cluster.coordinator.group("g")?.checkCommit(nameOf(first), first.generation, stranger);
  await cluster.clock.advance(2_000);
  assert.equal(cluster.coordinator.group("g")?.state, "CompletingRebalance");
  assert.equal((await Promise.all(joining))[0]?.members.length, 2);
});

test("a member of another caller that has the grant stays, until the grant is revoked", async () => {
  const { cluster, heartbeat, join, owner, sync } = setUp();
  const colleague = callerOf("colleague", "orders");
  const first = await join(colleague, []);
  const joining = join(owner, ["orders"]);
  assert.equal(await heartbeat(colleague, first), "REBALANCE_IN_PROGRESS");
  await cluster.clock.advance(2 * REAUTHORIZATION_MS);
  const leader = await join(colleague, [], { memberId: first.memberId });
  assert.equal(leader.members.length, 2);
  colleague.grants.clear();
  assert.equal(await sync(colleague, leader), DENIED);
  assert.equal(await sync(owner, await joining), "REBALANCE_IN_PROGRESS");
});

test("with KIP-848, a member without the grant is removed, and cannot lock the owner out", async () => {
  for (const change of [{}, { topicNames: ["scratch"] }, { pattern: "s.*" }]) {
    const { beat, cluster, owner, stranger } = setUp();
    cluster.createTopic("scratch", 1);
    const { epoch } = await beat(stranger, "s", { topicNames: [] });
    await beat(owner, "a", {});
    cluster.failOver();
    assert.equal(await codeOf(() => beat(stranger, "s", { epoch, ...change })), DENIED);
    await beat(owner, "b", {});
    assert.equal(cluster.coordinator.group("g")?.describe().members.length, 2);
  }
});

test("members of one caller stay when they give up a revoked topic, one after the other", async () => {
  const { beat, cluster } = setUp();
  cluster.createTopic("old", 1);
  const caller = callerOf("owner", "orders", "old");
  const byPattern = await beat(caller, "a", { topicNames: [], pattern: "o.*" });
  const [b, c] = [
    await beat(caller, "b", { topicNames: ["old"] }),
    await beat(caller, "c", { topicNames: ["old"] }),
  ];
  assert.equal(
    await codeOf(() => beat(caller, "b", { epoch: b.epoch, topicNames: ["x"] })),
    DENIED,
  );
  caller.grants.delete("old");
  await beat(caller, "a", { epoch: byPattern.epoch });
  await beat(caller, "b", { epoch: b.epoch, topicNames: ["orders"] });
  assert.equal(await codeOf(() => beat(caller, "c", { epoch: c.epoch })), DENIED);
  assert.deepEqual([...(cluster.coordinator.group("g")?.topics() ?? [])], ["orders"]);
});
