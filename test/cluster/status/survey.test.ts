// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { ClusterStatus, MemberInfo, ServerReport } from "../../../src/cluster/cluster-view.ts";
import type { NodeView } from "../../../src/cluster/node-view.ts";
import { type Answer, problemsOf } from "../../../src/cluster/status/problems.ts";
import type { CatalogueEntry } from "../../../src/metadata/catalogue-topics.ts";
import { OUTCOME_DEAD_LETTER } from "../../../src/topics/groups/commands.ts";
import { REPORT } from "../../rpc/peer/peer-world.ts";
import { memberAt } from "../../support/fake-cluster.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";

const CALLER = new AbortSource();
const NOT_DRAINING = new AbortController().signal;
const LIMITS = { recordsMax: 1, bytesMax: 1_000, waitMs: 0 };
const CALL = { group: "billing", member: "m", sequence: 0, settlements: [], ...LIMITS };

const NOW_MS = Date.UTC(2026, 0, 1);
const DAY_MS = 86_400_000;

const WELL: ClusterStatus = {
  clusterId: "cluster",
  nodeId: "a",
  leader: { nodeId: "a", address: "a:8400", term: 1 },
  featureLevel: 1,
  members: 3,
  membersDown: 0,
  topics: 2,
  topicsLeaderless: 0,
  partitions: 1,
  partitionsLeaderless: 0,
  partitionsUnderReplicated: 0,
  topicsUnderReplicated: 0,
  topicsWantingServers: 0,
};

/** Kinds of the problems, with `!` when they block a restart, of a cluster of a, b and c. */
function kindsOf(changes: {
  readonly status?: Partial<ClusterStatus>;
  readonly member?: Partial<MemberInfo>;
  readonly report?: Partial<ServerReport>;
  readonly answer?: Answer;
}): string[] {
  const members = [memberAt("a"), memberAt("b"), { ...memberAt("c"), ...changes.member }];
  const answers = new Map<string, Answer>([
    ["a", REPORT],
    ["b", REPORT],
  ]);
  if (changes.member?.isUp !== false) {
    answers.set("c", changes.answer ?? { ...REPORT, ...changes.report });
  }
  const problems = problemsOf({ ...WELL, ...changes.status }, members, answers, NOW_MS);
  return problems.map(({ kind, blocksRestart }) => `${kind}${blocksRestart ? "!" : ""}`);
}

test("each thing that is wrong is a problem, and blocks a restart when a majority may be lost by it", () => {
  const disk = { freeBytes: 1, totalBytes: 2, isFull: true };
  assert.deepEqual(kindsOf({}), []);
  assert.deepEqual(kindsOf({ answer: "silent" }), ["serverNotReady!"]);
  assert.deepEqual(kindsOf({ member: { isUp: false } }), ["serverDown!"]);
  assert.deepEqual(kindsOf({ member: { isUp: undefined } }), ["serverNotReady!"]);
  assert.deepEqual(kindsOf({ report: { isReady: false } }), ["serverNotReady!"]);
  assert.deepEqual(kindsOf({ report: { disk } }), ["diskFull!"]);
  assert.deepEqual(kindsOf({ report: { disk: { ...disk, isFull: false } } }), []);
  assert.deepEqual(kindsOf({ report: { downNodes: ["b"] } }), ["serversSeparated!"]);
  const behind = [{ nodeId: "b", replicas: 1, entries: 7 }];
  assert.deepEqual(kindsOf({ report: { behind } }), ["replicasBehind!"]);
  assert.deepEqual(kindsOf({ status: { topicsUnderReplicated: 1 } }), ["topicsUnderReplicated!"]);
  assert.deepEqual(kindsOf({ status: { topicsWantingServers: 1 } }), ["topicsUnderReplicated"]);
  assert.deepEqual(kindsOf({ status: { topicsLeaderless: 1, leader: undefined } }), [
    "topicsLeaderless!",
    "clusterLeaderless!",
  ]);
  const stoppedGroups = [{ topic: "orders", group: "billing" }];
  assert.deepEqual(kindsOf({ report: { stoppedGroups } }), ["groupStopped"]);
  const ending = (days: number) => ({
    report: { certificateExpireMs: NOW_MS + days * DAY_MS },
  });
  assert.deepEqual(kindsOf(ending(15)), []);
  assert.deepEqual(kindsOf(ending(13)), ["certificateExpires"]);
  assert.deepEqual(kindsOf(ending(-1)), ["certificateExpires!"]);
});

async function kindsAt(cluster: Several, name: string): Promise<string[]> {
  const { problems } = await cluster.run(cluster.node(name).cluster.survey());
  return problems.map(({ kind }) => kind);
}

test("a cluster that is well has no problems, and a server that is down is one until it has caught up", async () => {
  const cluster = await Several.three();
  await cluster.clock.advance(20_000);
  assert.deepEqual(await kindsAt(cluster, "a"), []);
  cluster.kill("c");
  await cluster.clock.advance(10_000);
  assert.deepEqual(await kindsAt(cluster, "a"), ["serverDown", "topicsUnderReplicated"]);
  await cluster.start("c");
  await cluster.clock.advance(20_000);
  assert.deepEqual(await kindsAt(cluster, "a"), []);
});

test("after a removal the status says that a server is missing, and the others may be restarted", async () => {
  const cluster = await Several.three();
  const removed = cluster.server("c").id;
  cluster.kill("c");
  await cluster.clock.advance(10_000);
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.removeServer(removed, true, {}));
  await cluster.clock.advance(30_000);
  const { status, problems } = await cluster.run(node.cluster.survey());
  assert.equal(status.members, 2);
  assert.deepEqual([status.topicsUnderReplicated, status.topicsWantingServers], [0, 1]);
  assert.deepEqual(
    problems.map(({ message, blocksRestart }) => [message, blocksRestart]),
    [
      [
        "1 topic has fewer replicas than the replication factor because the cluster has too few servers: add a server",
        false,
      ],
    ],
  );
});

test("a cluster that began with two servers wants a third, and waits for none", async () => {
  const cluster = new Several();
  for (const name of ["a", "b"]) await cluster.start(name);
  await cluster.clock.advance(20_000);
  for (const name of ["a", "b"]) {
    const { status, problems } = await cluster.run(cluster.node(name).cluster.survey());
    assert.deepEqual([status.topicsUnderReplicated, status.topicsWantingServers], [0, 1]);
    assert.deepEqual(
      problems.map(({ kind, blocksRestart }) => [kind, blocksRestart]),
      [["topicsUnderReplicated", false]],
    );
  }
});

test("each server says which group has stopped, until somebody skips what it has set aside", async () => {
  const cluster = await Several.three();
  await cluster.create("orders");
  // Until leaderships do not move any more.
  await cluster.clock.advance(20_000);
  const { node } = await cluster.leads("orders");
  const topic = node.topics.topic("orders");
  const { groups } = topic;
  await cluster.run(groups.create("billing", 0, { deadLettersMax: 1 }));
  await cluster.run(topic.produce({ records: texts("bad") }));
  const { received } = await cluster.run(groups.receive(CALL, CALLER, NOT_DRAINING));
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  const outcome = { outcome: OUTCOME_DEAD_LETTER, delayMs: undefined, reason: "no such customer" };
  const settlements = [{ deliveryId, offsets, ...outcome }];
  await cluster.run(groups.settle({ ...CALL, settlements }));
  await cluster.clock.advance(1_000);
  for (const name of ["a", "b", "c"]) {
    const { problems } = await cluster.run(cluster.node(name).cluster.survey());
    const why = "because it has too many dead letters: retry or skip some of them";
    assert.deepEqual(
      problems.map(({ message, blocksRestart }) => [message, blocksRestart]),
      [[`Consumer group billing of topic orders has stopped delivering records ${why}`, false]],
    );
  }
  await cluster.run(groups.skipDeadLetters("billing", offsets));
  await cluster.clock.advance(1_000);
  assert.deepEqual(await kindsAt(cluster, "a"), []);
});

test("what somebody has just changed is in the next status", async () => {
  const cluster = new Several();
  const node = await cluster.start("a");
  const count = async () => (await cluster.run(node.cluster.survey())).status.topics;
  const before = await count();
  await cluster.create("events");
  assert.equal(await count(), before + 1);
});

test("a server that is alone has nothing to complain about, until its disk is full", async () => {
  const cluster = new Several();
  await cluster.start("a");
  assert.deepEqual(await kindsAt(cluster, "a"), []);
  cluster.server("a").fs.setCapacity(cluster.server("a").fs.usedBytes + 10);
  await cluster.clock.advance(1_000);
  assert.deepEqual(await kindsAt(cluster, "a"), ["diskFull"]);
});

test("a lost majority is one warning with the number of topics, and one line when it is back", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  await cluster.until(() => cluster.isReplicated("events"));
  const said = () => cluster.server("a").lines.filter((line) => line.includes("leader"));
  const before = said().length;
  cluster.kill("b");
  cluster.kill("c");
  await cluster.clock.advance(60_000);
  assert.equal(said().length, before + 1, said().join("\n"));
  assert.match(
    said().at(-1) ?? "",
    /^warn Some topics have no leader and reject writes.*"topics":2/,
  );
  assert.equal(cluster.node("a").cluster.leaderlessCount(), 2);
  await cluster.start("b");
  await cluster.clock.advance(20_000);
  assert.match(said().at(-1) ?? "", /have a leader again/);
});

test("topics that elect their leaders one after another cause no warning", async () => {
  const cluster = await Several.three();
  const view = cluster.node("a").cluster as NodeView;
  const names = ["first", "second", "third"];
  // Each check sees a different topic in its election.
  view.leaderless = () => {
    const name = names[Math.floor(cluster.clock.monotonicMs() / 5_000) % names.length];
    return [{ name } as CatalogueEntry];
  };
  await cluster.create("events");
  await cluster.clock.advance(30_000);
  const warnings = cluster.server("a").lines.filter((line) => line.includes("have no leader"));
  assert.deepEqual(warnings, []);
});
