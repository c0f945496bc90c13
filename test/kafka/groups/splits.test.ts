import assert from "node:assert/strict";
import { test } from "node:test";
import { subscriptionOf } from "../support/groups.ts";
import { ANYONE, codeOf, FakeCluster, joinRequest, NEVER } from "./fake-cluster.ts";

/** Version 0 of the consumer protocol's assignment, with the first partitions of `orders`. */
function assignmentOf(count: number): Uint8Array {
  const partitions = Array.from({ length: count }, (_, at) => [0, 0, 0, at]).flat();
  return Uint8Array.of(
    0,
    0,
    0,
    0,
    0,
    1,
    0,
    6,
    ...Buffer.from("orders"),
    0,
    0,
    0,
    count,
    ...partitions,
  );
}

test("a classic group rebalances until it has the children of a split, also under a new coordinator", async () => {
  const cluster = new FakeCluster();
  const member = { memberId: "", instanceId: undefined, generation: 0 };
  const rejoin = async (count: number) => {
    const protocols = [{ name: "range", metadata: subscriptionOf(["orders"]) }];
    const request = joinRequest({ memberId: member.memberId, protocols, canRetryWithId: false });
    const joined = await cluster.coordinator.join("g", request, ANYONE, NEVER);
    assert.ok("generation" in joined);
    Object.assign(member, { memberId: joined.memberId, generation: joined.generation });
    const assignments = [{ memberId: member.memberId, assignment: assignmentOf(count) }];
    const sync = { ...member, protocolType: undefined, protocolName: undefined, assignments };
    await cluster.coordinator.sync("g", sync, ANYONE, NEVER);
  };
  const beat = () => codeOf(() => cluster.coordinator.heartbeat("g", member, ANYONE));
  const split = (...counts: number[]) => {
    const generations = counts.map((partitionCount, at) => {
      return { id: 1 + 100 * at, partitionCount, createTimeUs: 0, isSplit: true } as const;
    });
    cluster.topics.set("orders", {
      name: "orders",
      id: 1,
      partitionCount: Math.max(...counts),
      generations,
    });
  };
  await rejoin(4);
  split(4, 8);
  cluster.failOver();
  // At first the leader has outdated metadata.
  for (const count of [4, 8]) {
    assert.equal(await beat(), "REBALANCE_IN_PROGRESS");
    await rejoin(count);
  }
  cluster.failOver();
  assert.equal(await beat(), "NONE");

  split(4, 8, 16);
  let rebalanceCount = 0;
  for (; rebalanceCount < 9 && (await beat()) !== "NONE"; rebalanceCount += 1) await rejoin(8);
  assert.equal(rebalanceCount, 3, "An assignor may leave the children out");
});
