// @tiers fast ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { ReplicaHealth } from "../../../src/cluster/maintenance/replica-health.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import type { AppendCommand } from "../../../src/topics/batches.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { fromTier } from "../../support/tier.ts";

// Goal: the cluster notices a replica that has applied an entry differently, and the majority wins. Method: one replica
// gets a changed command once.

const NAMES = ["a", "b", "c"];
const ROUND_MS = 11_000;
const SLOW = fromTier("ci");

async function start(t: TestContext) {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("t");
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.append("t", "r0", "r1");
  await cluster.clock.advance(500);
  await pinLeader(cluster, "a");
  return { cluster, leader: "a", follower: "b", third: "c" };
}

/** The balancer leaves this leadership alone. */
async function pinLeader(cluster: Several, name: string): Promise<void> {
  const { node } = await cluster.leads("t");
  await cluster.run(node.cluster.transferLeadership("t", cluster.server(name).id, {}));
  await cluster.clock.advance(1_000);
}

/** The replica on that server applies the next append with these changes. */
function plant(cluster: Several, name: string, changes: Partial<AppendCommand>): void {
  const { state } = cluster.node(name).work.replicas.find("t").machine;
  const apply = state.apply.bind(state);
  state.apply = (command, ...rest) => {
    if (command.kind !== "append") return apply(command, ...rest);
    Reflect.deleteProperty(state, "apply");
    return apply({ ...command, ...changes }, ...rest);
  };
}

async function appendAt(cluster: Several, expectedNextOffset: number, text: string): Promise<void> {
  const topic = (await cluster.leads("t")).node.topics.topic("t");
  await cluster.run(topic.produce({ records: texts(text), expectedNextOffset })).catch((error) => {
    assert.equal(error.reason, "OFFSET_MISMATCH");
  });
  await cluster.clock.advance(300);
}

/** Only the replica on that server accepts the record "wrong". */
async function acceptWrongly(cluster: Several, name: string): Promise<void> {
  plant(cluster, name, { expectedNextOffset: undefined });
  await appendAt(cluster, 0, "wrong");
}

/** A replica that is behind needs a snapshot from that server afterwards. */
async function dropEntries(cluster: Several, name: string): Promise<void> {
  const { journal, replicas } = cluster.node(name).work;
  const { checkpointer, raft } = replicas.find("t");
  await cluster.run(checkpointer.checkpoint());
  journal.setCheckpoint(raft.replicaId, raft.appliedIndex, raft.appliedTerm);
}

async function problemsOf(cluster: Several, kind: string) {
  await cluster.clock.advance(600);
  const [{ node } = assert.fail()] = cluster.running();
  const { problems } = await cluster.run(node.cluster.survey());
  return problems.filter((problem) => problem.kind === kind);
}

function setAside(cluster: Several): string[] {
  const isKeeping = ({ node }: ReturnType<Several["server"]>) =>
    node.work.replicas.diverged.all.length > 0;
  return cluster.running().flatMap((server) => (isKeeping(server) ? [server.name] : []));
}

async function expectOutvoted(cluster: Several, name: string, report: RegExp, records: string[]) {
  await cluster.until(() => setAside(cluster).length > 0);
  await cluster.until(() => cluster.serves(name, "t") && cluster.isReplicated("t"));
  await cluster.append("t", "after");
  await cluster.clock.advance(ROUND_MS);
  assert.deepEqual(setAside(cluster), [name]);
  const [problem, ...others] = await problemsOf(cluster, "recordsLost");
  assert.deepEqual([problem?.nodeId, others], [cluster.server(name).id, []]);
  assert.match(problem?.message ?? "", report);
  assert.deepEqual(await problemsOf(cluster, "replicasDiffer"), []);
  for (const { node, failures } of cluster.running()) {
    assert.deepEqual(await cluster.run(readAll(node, "t")), [...records, "after"]);
    assert.deepEqual(failures, []);
  }
}

/** The servers call each other as older versions do, until the test's mocks are restored. */
function withoutFingerprints(t: TestContext, cluster: Several): void {
  const unknown = () => Promise.reject(new ProglogError("UNIMPLEMENTED", "The method is unknown"));
  for (const { node } of cluster.running()) t.mock.method(node.work.peers, "callReplicas", unknown);
}

for (const role of ["leader", "follower"] as const) {
  test(
    `a ${role} that accepts a refused append is replaced`,
    role === "leader" ? {} : SLOW,
    async (t) => {
      const { cluster, [role]: name } = await start(t);
      await acceptWrongly(cluster, name);
      await cluster.append("t", "r2", "r3");
      await cluster.until(() => setAside(cluster).length > 0);
      assert.notEqual(cluster.leader("t"), undefined, "the topic has to wait for an election");
      const report = /acknowledged or served offsets 2 to 4 wrongly/;
      await expectOutvoted(cluster, name, report, ["r0", "r1", "r2", "r3"]);
    },
  );
}

test("two wrong outcomes that leave the same offsets are found", SLOW, async (t) => {
  const { cluster, follower } = await start(t);
  await acceptWrongly(cluster, follower);
  await appendAt(cluster, 2, "r2");
  await cluster.append("t", "r3");
  await expectOutvoted(cluster, follower, /served offsets 2 to 3 wrongly/, [
    "r0",
    "r1",
    "r2",
    "r3",
  ]);
});

test(
  "a replica that refuses an accepted append is kept, although none of its records is wrong",
  SLOW,
  async (t) => {
    const { cluster, follower } = await start(t);
    plant(cluster, follower, { expectedNextOffset: 0 });
    await cluster.append("t", "r2");
    await expectOutvoted(cluster, follower, /None of its records is wrong/, ["r0", "r1", "r2"]);
  },
);

test(
  "a leader that diverged before the servers compared outcomes loses against its followers",
  SLOW,
  async (t) => {
    const { cluster, follower } = await start(t);
    withoutFingerprints(t, cluster);
    await acceptWrongly(cluster, follower);
    await cluster.append("t", "r2", "r3");
    await cluster.clock.advance(ROUND_MS);
    assert.deepEqual(setAside(cluster), []);
    await pinLeader(cluster, follower);
    await cluster.clock.advance(2_000);
    const [problem, ...others] = await problemsOf(cluster, "replicasDiffer");
    assert.deepEqual([problem?.nodeId, others], [cluster.server(follower).id, []]);
    assert.deepEqual(setAside(cluster), []);
    t.mock.restoreAll();
    await expectOutvoted(cluster, follower, /offsets 2 to 4 wrongly/, ["r0", "r1", "r2", "r3"]);
  },
);

test("a difference is found after all servers have restarted", SLOW, async (t) => {
  const { cluster, follower } = await start(t);
  withoutFingerprints(t, cluster);
  await acceptWrongly(cluster, follower);
  await cluster.append("t", "r2");
  await cluster.clock.advance(500);
  for (const { node } of cluster.running())
    await cluster.run(node.work.replicas.find("t").checkpointer.checkpoint());
  await cluster.closeAll();
  await cluster.run(Promise.all(NAMES.map((name) => cluster.begin(name))));
  await expectOutvoted(cluster, follower, /offsets 2 to 3 wrongly/, ["r0", "r1", "r2"]);
});

test("a leader that only has another record is asked to compare it", SLOW, async (t) => {
  const { cluster, follower } = await start(t);
  for (const { node } of cluster.running())
    node.work.replicas.find("t").machine.fingerprints.share = () => [];
  await acceptWrongly(cluster, follower);
  await appendAt(cluster, 2, "r2");
  await pinLeader(cluster, follower);
  await expectOutvoted(cluster, follower, /offsets 2 to 2 wrongly/, ["r0", "r1", "r2"]);
});

test("a follower that gets a snapshot from a wrong leader asks the majority", SLOW, async (t) => {
  const { cluster, leader, follower } = await start(t);
  for (const { node } of cluster.running())
    node.work.replicas.find("t").machine.fingerprints.share = () => [];
  await acceptWrongly(cluster, leader);
  await cluster.append("t", "r2");
  await cluster.clock.advance(500);
  cluster.network.partition([NAMES.filter((name) => name !== follower), [follower]]);
  await cluster.append("t", "r3");
  await dropEntries(cluster, leader);
  cluster.network.heal();
  await expectOutvoted(cluster, leader, /offsets 2 to 4 wrongly/, ["r0", "r1", "r2", "r3"]);
  assert.match(cluster.server(follower).lines.join("\n"), /before a majority decides/);
});

test("without a majority, the difference is reported and nothing is set aside", SLOW, async (t) => {
  const { cluster, follower, third } = await start(t);
  cluster.kill(third);
  await acceptWrongly(cluster, follower);
  await cluster.append("t", "r2");
  await cluster.clock.advance(2 * ROUND_MS);
  const [problem, ...others] = await problemsOf(cluster, "replicasDiffer");
  assert.match(problem?.message ?? "", /differ, and no majority decides between them/);
  assert.deepEqual([others, setAside(cluster)], [[], []]);
  const metrics = nodeMetrics(() => cluster.node(follower)).read();
  assert.equal(metrics.find(({ name }) => name === "proglog_disagreeing_replicas")?.value, 1);
  await cluster.start(third);
  await expectOutvoted(cluster, follower, /offsets 2 to 3 wrongly/, ["r0", "r1", "r2"]);
});

test(
  "a copy does not decide between two replicas, but applying their entries does",
  SLOW,
  async (t) => {
    const { cluster, leader, follower, third } = await start(t);
    cluster.kill(third);
    await acceptWrongly(cluster, leader);
    await dropEntries(cluster, leader);
    await cluster.start(third);
    await cluster.clock.advance(2 * ROUND_MS);
    assert.match(cluster.server(third).lines.join("\n"), /no majority agrees with the one on this/);
    assert.deepEqual(setAside(cluster), []);
    await pinLeader(cluster, follower);
    await cluster.until(() => setAside(cluster).length > 0);
    assert.deepEqual(setAside(cluster), [leader]);
  },
);

test("a new replica is not copied from a leader that has just erred", SLOW, async (t) => {
  const { cluster, leader, third } = await start(t);
  await cluster.start("d");
  await acceptWrongly(cluster, leader);
  const [sourceNodeId, targetNodeId] = [cluster.server(third).id, cluster.server("d").id];
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.moveReplica({ topic: "t", sourceNodeId, targetNodeId }, {}));
  await cluster.clock.advance(3 * ROUND_MS);
  assert.deepEqual(setAside(cluster), [leader]);
  assert.deepEqual(await cluster.run(readAll(cluster.node("d"), "t")), ["r0", "r1"]);
});

test("a copy that an older version has served does not outvote a replica", SLOW, async (t) => {
  const { cluster, leader, follower, third } = await start(t);
  withoutFingerprints(t, cluster);
  t.mock.method(ReplicaHealth.prototype, "checkSource", async () => {});
  await acceptWrongly(cluster, follower);
  await cluster.append("t", "r2");
  await pinLeader(cluster, follower);
  cluster.node(third).work.replicas.giveUp(cluster.topicId("t"), "it differs from its leader");
  await cluster.clock.advance(3 * ROUND_MS);
  assert.deepEqual(await cluster.run(readAll(cluster.node(third), "t")), [
    "r0",
    "r1",
    "wrong",
    "r2",
  ]);
  t.mock.restoreAll();
  await cluster.clock.advance(2 * ROUND_MS);
  assert.deepEqual(setAside(cluster), []);
  assert.deepEqual(await cluster.run(readAll(cluster.node(leader), "t")), ["r0", "r1", "r2"]);
  assert.notDeepEqual(await problemsOf(cluster, "replicasDiffer"), []);
});

test(
  "a server that errs twice gets no third replica until a directory is removed",
  SLOW,
  async (t) => {
    const { cluster, follower } = await start(t);
    const { diverged } = cluster.node(follower).work.replicas;
    for (const count of [1, 2]) {
      await cluster.until(() => cluster.serves(follower, "t") && cluster.isReplicated("t"));
      await cluster.clock.advance(1_000);
      await acceptWrongly(cluster, follower);
      await cluster.until(() => diverged.all.length === count);
    }
    await cluster.clock.advance(2 * ROUND_MS);
    assert.equal(cluster.serves(follower, "t"), false);
    await cluster.run(cluster.server(follower).fs.removeDir(diverged.all[0]?.dir ?? ""));
    await cluster.until(() => cluster.serves(follower, "t") && cluster.isReplicated("t"));
  },
);

test("a replica that has installed a snapshot raises no alarm", SLOW, async (t) => {
  const { cluster, leader, follower } = await start(t);
  await cluster.clock.advance(ROUND_MS);
  cluster.network.partition([NAMES.filter((name) => name !== follower), [follower]]);
  await cluster.append("t", "r2");
  await dropEntries(cluster, leader);
  cluster.network.heal();
  await cluster.clock.advance(2 * ROUND_MS);
  assert.match(cluster.server(follower).lines.join("\n"), /installing a snapshot {"topic":"t"/);
  assert.deepEqual([setAside(cluster), await problemsOf(cluster, "replicasDiffer")], [[], []]);
});

test("three replicas that all differ are all kept in service", SLOW, async (t) => {
  const { cluster, follower, third } = await start(t);
  await acceptWrongly(cluster, follower);
  plant(cluster, third, { expectedNextOffset: 0 });
  await cluster.append("t", "r2");
  await cluster.clock.advance(2 * ROUND_MS);
  assert.equal((await problemsOf(cluster, "replicasDiffer")).length, 1);
  assert.deepEqual(setAside(cluster), []);
});

test("an idle partition is compared once, and stays quiesced", SLOW, async (t) => {
  const { cluster } = await start(t);
  const replicas = cluster.running().map(({ node: { work } }) => {
    const { raft, machine } = work.replicas.find("t");
    return {
      isAwake: () => work.raft.isAwake(raft),
      shares: t.mock.method(machine.fingerprints, "share").mock,
    };
  });
  const isQuiesced = () => replicas.every(({ isAwake }) => !isAwake());
  const shareCount = () => replicas.reduce((sum, { shares }) => sum + shares.callCount(), 0);
  await cluster.until(isQuiesced);
  assert.equal(shareCount(), 0);
  for (let step = 0; step < 300; step += 1) {
    await cluster.clock.advance(100);
    assert.ok(isQuiesced());
  }
  // Each of the three uses its own fingerprints, and those of two peers.
  assert.equal(shareCount(), 9);
});
