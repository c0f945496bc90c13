// @runtimes bun node

// Goal: no command or restored state above the cluster's feature level is replicated, even if its proposer has no check.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { spansOf } from "../../../src/base/bytes.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import type { ProposedCommand } from "../../../src/topics/state/commands.ts";
import { needLevelOfState } from "../../../src/topics/state/levels.ts";
import { startNode, texts } from "../../support/simulated/node.ts";

async function start(t: TestContext, level: number) {
  const cluster = { level };
  t.mock.getter(CatalogueState.prototype, "featureLevel", () => cluster.level);
  const { node } = await startNode({ seed: 1 });
  t.after(() => node.close());
  await node.topics.create("t", {});
  const { raft, machine } = node.work.replicas.find("t");
  const propose = (command: ProposedCommand) => raft.propose(command, { bytes: 1 });
  return { cluster, node, machine, propose, groups: node.topics.topic("t").groups };
}

function tooLow(level: number, needed = level + 1) {
  return {
    reason: "FEATURE_LEVEL_LOW",
    metadata: { featureLevel: `${level}`, featureLevelMin: `${needed}` },
  };
}

const APPEND = {
  kind: "append",
  records: spansOf(texts("a")),
  expectedNextOffset: undefined,
  producer: undefined,
  fencingToken: 1,
} as const;

/** By rising level. These levels are released, so they are written as numbers. */
const COMMANDS: readonly (readonly [number, ProposedCommand])[] = [
  [2, { kind: "clock" }],
  [4, { ...APPEND, fencingScope: "s" }],
  [7, { kind: "group", command: { kind: "leave-behind", group: "g" } }],
  [8, { kind: "open-above", producerId: "p", idBase: 5 }],
  [11, { kind: "forget-kafka-producers", beforeUs: 1 }],
  [13, { kind: "settings", changes: {}, cleared: ["compression"] }],
  [14, { kind: "group", command: { kind: "tick", storesFailures: true } }],
  [15, { kind: "transaction", command: { kind: "barrier" } }],
  [16, { kind: "transaction", command: { kind: "barrier", keepsFences: true } }],
  [18, { kind: "delete-schedule", name: "s" }],
  [19, { kind: "transaction", command: { kind: "pack-producers", countMax: 1 } }],
  [22, { kind: "index-keys" }],
  [23, { kind: "trim-counted", beforeOffset: 1, losses: [{ group: "g", total: 1 }] }],
];

test("a partition replicates a command only from its level on", async (t) => {
  const { cluster, machine, propose } = await start(t, 1);
  for (const [level, command] of COMMANDS) {
    const { changedIndex } = machine;
    cluster.level = level - 1;
    await assert.rejects(propose(command), tooLow(level - 1));
    assert.equal(machine.changedIndex, changedIndex);
    cluster.level = level;
    await propose(command);
    assert.ok(machine.changedIndex > changedIndex);
  }
});

test("a refused command does not fail the appends that would share its entry", async (t) => {
  const { machine, propose } = await start(t, 3);
  const refused = () => assert.rejects(propose({ ...APPEND, fencingScope: "s" }), tooLow(3));
  await Promise.all([propose(APPEND), refused(), propose(APPEND)]);
  assert.equal(machine.state.nextOffset, 2);
});

test("the catalogue replicates a command only from its level on", async (t) => {
  const { cluster, node } = await start(t, 1);
  const { catalogue } = node.work;
  const { nodeId } = catalogue.state.members()[0] ?? assert.fail();
  for (const [level, command] of [
    [5, { kind: "skip", topicsBefore: 9 }],
    [10, { kind: "kafkaAddress", nodeId, address: "a:1" }],
    [19, { kind: "externalAddress", nodeId, address: "a:1" }],
  ] as const) {
    cluster.level = level - 1;
    await assert.rejects(catalogue.propose(command), tooLow(level - 1));
    cluster.level = level;
    await catalogue.propose(command);
  }
});

test("a leader whose catalogue lags continues with the features that the partition uses", async (t) => {
  const { cluster, groups, propose } = await start(t, 4);
  await groups.create("g", 0, {});
  cluster.level = 1;
  await groups.update("g", { attemptsMax: 3 }, []);
  await assert.rejects(propose({ kind: "reset-id-times" }), tooLow(1, 12));
});

test("a restored state needs the levels of its sections and of their content", async (t) => {
  const { cluster, groups, machine, propose } = await start(t, 14);
  const assertNeeds = (needed: number) => {
    needLevelOfState((level) => level <= needed, machine.state);
    assert.throws(
      () => needLevelOfState((level) => level < needed, machine.state),
      tooLow(needed - 1),
    );
  };
  await groups.create("g", 0, {});
  assertNeeds(4);
  await propose({ kind: "archived", generation: 1, endOffset: 0 });
  assertNeeds(12);
  await groups.update("g", { attemptsMax: 101 }, []);
  assertNeeds(14);
  cluster.level = 22;
  await propose({ kind: "index-keys" });
  assertNeeds(22);
});
