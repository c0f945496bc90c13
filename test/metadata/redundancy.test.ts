import assert from "node:assert/strict";
import { test } from "node:test";
import { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import type { PartitionPlacement } from "../../src/metadata/members.ts";
import {
  MOVING_PARTITIONS_MAX,
  misplacedTopics,
  planRepairs,
} from "../../src/metadata/misplacement.ts";
import { planTopic } from "../../src/metadata/placement.ts";
import { toleratedLosses } from "../../src/metadata/tolerated-losses.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../src/topics/definitions/names.ts";
import fc from "../support/fast-check.ts";
import { placesOf } from "./catalogue-arbitrary.ts";
import { events, PlacementWorld } from "./placement-world.ts";

/** One server of the first version for each character, which is its zone; `-` stands for none. */
function oldWorld(text: string): PlacementWorld {
  const [zone, ...others] = [...text].map((one) => one.replace("-", ""));
  const world = new PlacementWorld();
  world.apply({ kind: "updateServer", nodeId: "n01", zone });
  for (const other of others) world.join(other);
  const topic = { name: TRANSACTIONS_TOPIC_NAME, settings: { replicationFactor: 3 } };
  world.apply({ kind: "create", ...topic, topicCountMax: 9, places: planTopic(world.layout(), 3) });
  world.settle();
  return world;
}

function upgraded(world: PlacementWorld): PlacementWorld {
  for (const { nodeId } of world.state.members()) world.upgrade(nodeId);
  world.settle();
  return world;
}

const worldOf = (zones: string) => upgraded(oldWorld(zones));
const votersOf = ({ replicas }: PartitionPlacement) =>
  replicas.filter(({ role }) => role === "voter").map(({ nodeId }) => nodeId);
const systemVoters = ({ state }: PlacementWorld) =>
  [state.cluster, state.get(TRANSACTIONS_TOPIC_NAME) ?? assert.fail()].map(votersOf);
const counts = (world: PlacementWorld) => systemVoters(world).map(({ length }) => length);

test("the system partitions have the highest odd number of voters up to seven", () => {
  for (const [at, count] of [1, 1, 3, 3, 5, 5, 7, 7, 7].entries())
    assert.deepEqual(counts(worldOf("-".repeat(at + 1))), [count, count]);
});

test("they keep three voters until the last server is upgraded", () => {
  const world = oldWorld("-----");
  for (const { nodeId } of world.state.members()) {
    assert.deepEqual(world.changes(), []);
    world.upgrade(nodeId);
  }
  world.settle();
  assert.deepEqual(counts(world), [5, 5]);
});

test("they have fewer voters if that survives a zone, unless a topic has more", () => {
  assert.deepEqual(counts(worldOf("aabbc")), [5, 5]);
  const world = worldOf("aaabc");
  assert.deepEqual(counts(world), [3, 3]);
  world.create(5);
  world.settle();
  assert.deepEqual(counts(world), [5, 5]);
  world.apply({ kind: "delete", name: "t2", topicId: 0 });
  world.settle();
  for (const voters of systemVoters(world)) assert.deepEqual(voters.slice(1), ["n04", "n05"]);
});

test("after any history, no topic has more voters or zones than they have, and repairs end", () => {
  fc.assert(
    fc.property(events, (all) => {
      const world = worldOf("-");
      for (const event of all) {
        world.happen(event);
        for (const { nodeId } of world.state.members()) world.upgrade(nodeId);
      }
      world.down.clear();
      world.settle();
      if (world.state.members().every(({ state }) => state === "draining")) return;
      for (const _ of world.state.entries())
        world.carryOut(planRepairs(world.layout(), () => true));
      assert.deepEqual([...misplacedTopics(world.layout()), ...world.changes()], []);
      const zoneCount = (voters: string[]) => new Set(voters.map((id) => world.zoneOf(id))).size;
      for (const voters of systemVoters(world)) {
        for (const ofTopic of world.state.entries().map(votersOf)) {
          assert.ok(voters.length >= ofTopic.length);
          assert.ok(zoneCount(voters) >= zoneCount(ofTopic));
        }
      }
    }),
  );
});

test("their votes leave a dead zone and return to it, but stay if no server is free", () => {
  for (const [zones, keepsVote] of [
    ["abcc", false],
    ["abbcc", true],
  ] as const) {
    const world = worldOf(zones);
    const votes = () => systemVoters(world).map((voters) => voters.includes("n01"));
    for (const set of [world.down, world.dead]) set.add("n01");
    world.settle();
    assert.deepEqual(votes(), [keepsVote, keepsVote]);
    for (const set of [world.down, world.dead]) set.clear();
    world.settle();
    assert.deepEqual(votes(), [true, true]);
  }
});

test("only a few repairs run at a time, and none goes to a server without a zone", () => {
  const world = worldOf("aab");
  world.createPartitioned("events", 20);
  const repairs = () => planRepairs(world.layout(), () => true);
  world.join();
  assert.deepEqual(repairs(), []);
  world.join("c");
  assert.equal(repairs().length, MOVING_PARTITIONS_MAX);
  for (const repair of repairs()) world.apply({ kind: "place", ...repair });
  assert.deepEqual(repairs(), []);
});

test("a snapshot keeps pins, and has the newer format only while there is one", () => {
  const world = worldOf("aabc");
  world.create(1);
  const places = placesOf("n01", "n02", "n03");
  const pin = { kind: "pin", partitionId: 2, placementVersion: 1, places } as const;
  assert.equal(world.apply(pin).kind, "refused");
  world.apply({ kind: "raise", featureLevel: world.state.featureLevelKnown });
  const [version] = world.state.encode();
  world.apply(pin);
  assert.equal(CatalogueState.decode(world.state.encode()).byId(2)?.isPinned, true);
  world.apply({ kind: "delete", name: "t2", topicId: 0 });
  assert.equal(world.state.encode()[0], version);
});

test("the tolerated losses assume that the largest domains fail first", () => {
  const ofFive = ["abcde", "abcd", "abc", "ab", "abbcc", "abccc", "abcc"];
  assert.deepEqual(
    ofFive.map((domains) => toleratedLosses([...domains], 5)),
    [2, 1, 0, 0, 1, 0, 0],
  );
});
