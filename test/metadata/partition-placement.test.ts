// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { WantedPlace } from "../../src/metadata/members.ts";
import { planRebalance } from "../../src/metadata/rebalance.ts";
import fc from "../support/fast-check.ts";
import { PlacementWorld, spreadOf } from "./placement-world.ts";

function worldOf(serverCount: number): PlacementWorld {
  const world = new PlacementWorld();
  for (let count = 1; count < serverCount; count += 1) world.join();
  world.settle();
  return world;
}

/** A cluster of a server on the host n01, and one on each of these hosts. */
function machinesOf(...hosts: readonly string[]): PlacementWorld {
  const world = new PlacementWorld();
  for (const host of hosts) world.join("", host);
  world.settle();
  return world;
}

function countsOf({ state }: PlacementWorld, nodeIds: readonly (string | undefined)[]): number[] {
  const active = state.members().filter((member) => member.state === "active");
  return active.map(({ nodeId }) => nodeIds.filter((other) => other === nodeId).length);
}

function replicaCounts(world: PlacementWorld, topic: string): number[] {
  const places = world.state.partitionsOf(topic).flatMap(({ replicas }) => replicas);
  return countsOf(
    world,
    places.map(({ nodeId }) => nodeId),
  );
}

function leadersOf({ state, preferred }: PlacementWorld, topic: string) {
  return state.partitionsOf(topic).map(({ id }) => preferred.of(id));
}

function assertEven(world: PlacementWorld, topic: string, spreadMax = 1): void {
  const replicas = replicaCounts(world, topic);
  const leaders = countsOf(world, leadersOf(world, topic));
  assert.ok(spreadOf(replicas) <= spreadMax, `the replicas of ${topic} are ${replicas}`);
  assert.ok(spreadOf(leaders) <= 1, `the leaders of ${topic} are ${leaders}`);
}

function machineCount({ state }: PlacementWorld, places: readonly WantedPlace[]): number {
  const addresses = places.map(({ nodeId }) => state.member(nodeId)?.address ?? "");
  return new Set(addresses.map((address) => new URL(`http://${address}`).hostname)).size;
}

function rebalance(world: PlacementWorld): number {
  const { proposals, moves } = planRebalance(world.layout());
  world.carryOut(proposals);
  assert.deepEqual(planRebalance(world.layout()).proposals, []);
  return moves.length;
}

const serverCounts = fc.integer({ min: 3, max: 12 });
const topics = fc.array(
  fc.record({ count: fc.integer({ min: 2, max: 40 }), factor: fc.constantFrom(1, 3, 3, 5) }),
  { minLength: 1, maxLength: 5 },
);

test("each partitioned topic is spread evenly when it is created, and after a rebalance", () => {
  fc.assert(
    fc.property(serverCounts, topics, fc.nat({ max: 5 }), (serverCount, all, addedCount) => {
      const world = worldOf(serverCount);
      world.create(3);
      for (const [at, { count, factor }] of all.entries()) {
        world.createPartitioned(`p${at}`, count, factor);
        assertEven(world, `p${at}`);
      }
      assert.ok(spreadOf(world.loads()) <= 1, `the totals are ${world.loads()}`);
      for (let count = 0; count < addedCount; count += 1) world.join();
      world.settle();
      rebalance(world);
      for (const at of all.keys()) assertEven(world, `p${at}`);
      assert.ok(spreadOf(world.loads()) <= 1, `the totals are ${world.loads()}`);
    }),
    { numRuns: 50 },
  );
});

test("an empty server gets only its share of a new topic", () => {
  const world = worldOf(5);
  world.createPartitioned("old", 100);
  world.join();
  world.createPartitioned("new", 12);
  assert.deepEqual(replicaCounts(world, "new"), [6, 6, 6, 6, 6, 6]);
});

test("all other servers take over from one that is drained", () => {
  const world = worldOf(6);
  world.create(3);
  for (const topic of ["a", "b"]) world.createPartitioned(topic, 240);
  world.apply({ kind: "updateServer", nodeId: "n02", state: "draining" });
  world.settle();
  for (const topic of ["a", "b"]) assertEven(world, topic, 4);
});

test("a rebalance moves only the share of a new server, and one move changes few leaders", () => {
  const world = worldOf(7);
  world.createPartitioned("events", 800);
  world.join();
  const before = leadersOf(world, "events");
  world.apply({ kind: "updateServer", nodeId: "n01", state: "draining" });
  world.carryOut(world.changes().slice(-1));
  world.apply({ kind: "updateServer", nodeId: "n01", state: "active" });
  const changed = leadersOf(world, "events").filter((leader, at) => leader !== before[at]);
  assert.ok(changed.length <= 20, `${changed.length} leaders have changed`);
  assert.equal(rebalance(world), 299);
  assertEven(world, "events");
});

test("the votes of a topic with two replicas are spread", () => {
  const world = worldOf(2);
  world.createPartitioned("events", 10);
  assertEven(world, "events");
});

test("replicas are on different machines, also after a drain", () => {
  const world = machinesOf("N01", "n01", "[::2]", "[::2]", "[::2]", "c", "c", "c");
  world.createPartitioned("events", 18);
  world.create(3);
  assertEven(world, "events");
  world.apply({ kind: "updateServer", nodeId: "n04", state: "draining" });
  world.settle();
  for (const { name, replicas } of world.layout().partitions()) {
    const voters = replicas.filter(({ role }) => role === "voter");
    assert.equal(machineCount(world, voters), 3, name);
  }
});

test("when machines join, the votes of _cluster move at once, and topics with a rebalance", () => {
  const world = machinesOf("n01", "n01");
  world.createPartitioned("events", 6);
  for (const host of ["b", "b", "c", "c"]) world.join("", host);
  world.settle();
  const voters = world.state.cluster.replicas.filter(({ role }) => role === "voter");
  assert.equal(machineCount(world, voters), 3);
  assert.equal(rebalance(world), 12);
  for (const { replicas } of world.state.entries()) assert.equal(machineCount(world, replicas), 3);
  assert.deepEqual(replicaCounts(world, "events"), [2, 2, 2, 3, 3, 3, 3]);
});

test("zones come before machines", () => {
  const world = new PlacementWorld();
  world.apply({ kind: "updateServer", nodeId: "n01", zone: "x" });
  world.join("y", "n01");
  world.join("z", "n01");
  world.join("x", "other");
  world.createPartitioned("events", 4);
  for (const { replicas } of world.state.entries()) {
    assert.deepEqual(
      replicas.map(({ nodeId }) => nodeId),
      ["n02", "n03", "n04"],
    );
  }
});
