import assert from "node:assert/strict";
import { test } from "node:test";
import { CutWriter } from "../../../src/archive/cuts/cut-writer.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { combineMarks } from "../../../src/cluster/cuts/combine-marks.ts";
import { CutParticipant, HOLD_MS_MAX } from "../../../src/cluster/cuts/cut-participant.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import { commit } from "../transactions/native-commit.ts";
import { begin, TOPICS } from "./scene.ts";

test("a cut has the states of its moment, however late they are read", async (t) => {
  const { backUp, cluster, cuts, restore, store, take } = await begin(t);
  const taken = await take();
  await commit(cluster, "later", { topics: TOPICS });
  await cluster.run(new CutWriter(store, cuts).write(taken));
  await backUp();
  assert.deepEqual(await restore(), [1, "first", "first"]);
});

test("a cut has a committed transaction in a partition that has not received the decision", async (t) => {
  const { backUp, cluster, machineOf, restore, saveCut } = await begin(t);
  const { raft } = cluster.node("b").work.replicas.find("right");
  const propose = raft.propose.bind(raft);
  const refusing = t.mock.method(raft, "propose", (...call: Parameters<typeof propose>) =>
    call[0].kind === "transaction"
      ? Promise.reject(new ProglogError("DISK_FULL", "It is full"))
      : propose(...call),
  );
  await assert.rejects(commit(cluster, "decided", { topics: TOPICS }), {
    reason: "TRANSACTION_PENDING",
  });
  await saveCut();
  assert.equal(machineOf("b", "right").state.transactions.openCount, 1);
  refusing.mock.restore();
  await commit(cluster, "later", { topics: TOPICS });
  await cluster.until(() => machineOf("b", "right").state.transactions.openCount === 0);
  await backUp();
  assert.deepEqual(await restore(), [1, "first decided", "first decided"]);
});

test("a hold delays commits but no appends, and ends by itself", async (t) => {
  const { cluster } = await begin(t);
  const participant = new CutParticipant(cluster.node("a").work);
  const endMs = cluster.clock.monotonicMs() + HOLD_MS_MAX;
  participant.hold({ cutId: 1 });
  await cluster.append("left", "plain");
  assert.ok(cluster.clock.monotonicMs() < endMs);
  await commit(cluster, "held", { topics: TOPICS });
  assert.ok(cluster.clock.monotonicMs() >= endMs);
  assert.equal(participant.mark({ cutId: 1 }), undefined);
});

test("callers cannot take one cut after another, and unread states are freed", async (t) => {
  const { cluster, cuts, machineOf, take } = await begin(t);
  cluster.network.setAll({ ...GOOD_LINK, latencyMsMin: 5, latencyMsMax: 5 });
  const { id: cutId } = await take();
  await assert.rejects(take(), { reason: "TRANSACTION_PENDING" });
  assert.equal(machineOf("a", "left").cutHooks.copiers.size, 1);
  await cluster.clock.advance(61_000);
  assert.equal(machineOf("a", "left").cutHooks.copiers.size, 0);
  assert.equal(
    await cuts.read({ cutId, nodeId: cluster.server("a").id, name: "left", position: 0 }),
    undefined,
  );
});

test("a cut without a lost partition serves the restores of the others", async (t) => {
  const { backUp, cluster, restore, saveCut } = await begin(t);
  await saveCut();
  await commit(cluster, "second", { topics: TOPICS });
  await backUp();
  cluster.kill("b");
  await saveCut();
  assert.deepEqual(await restore(), [1, "first", "first"]);
  assert.deepEqual(await restore(["left"]), [2, "first second"]);
});

test("a partition needs a majority of its leader's term, and the coordinators of its open transactions", () => {
  const nodeIdOf = (
    terms: readonly number[],
    coordinatorIds: readonly number[] = [],
    voterSets = [[0, 1, 2]],
  ) => {
    const led = { voterSets, isQuiet: false, logEndOffset: 1, coordinatorIds, committed: [] };
    const replica = { id: 1, name: "t", lastUseUs: 1, isInput: false };
    const replicas = terms.map((term, at) => ({
      ...replica,
      term,
      replicaId: at,
      nodeId: `n${at}`,
      led: at === 0 ? led : undefined,
    }));
    return combineMarks(replicas).partitions[0]?.nodeId;
  };
  assert.equal(nodeIdOf([5, 4, 6], [1]), "n0");
  assert.equal(nodeIdOf([5]), undefined);
  assert.equal(nodeIdOf([5, 6, 6]), undefined);
  assert.equal(nodeIdOf([5, 5], [2]), undefined);
  assert.equal(
    nodeIdOf(
      [5, 5],
      [],
      [
        [0, 1, 2],
        [0, 2, 3],
      ],
    ),
    undefined,
  );
});

test("the continuous archive has a commit within two intervals, and takes no cuts while transactions pause", async (t) => {
  const intervalMs = 2_000;
  const { cluster, restore, store } = await begin(t, intervalMs);
  await cluster.clock.advance(2.1 * intervalMs);
  assert.deepEqual((await restore()).slice(1), ["first", "first"]);
  await cluster.clock.advance(2 * intervalMs);
  const [number] = await restore();
  assert.ok(number);
  await cluster.append("left", "plain");
  await cluster.clock.advance(2 * intervalMs);
  assert.deepEqual(await restore(), [number, "first plain", "first"]);

  const countStates = () =>
    [...store.objects.keys()].filter((key) => key.includes("cuts/states")).length;
  const before = countStates();
  await commit(cluster, "last", { topics: ["right"] });
  await cluster.clock.advance(3 * intervalMs);
  const [last, ...records] = await restore();
  assert.deepEqual(records, ["first plain", "first last"]);
  assert.equal(
    countStates() - before,
    Number(last) - Number(number),
    "only the changed state is saved",
  );
});

test("servers that do not respond are not taken to have no transactions", async (t) => {
  const { cluster, cuts } = await begin(t);
  const take = () => cluster.run(cuts.take({ isVisible: (name) => name === "default" }));
  assert.equal(await take(), undefined);
  t.mock.method(cluster.node("a").work.peers, "callCuts", () => new Promise(() => {}));
  await assert.rejects(take(), { reason: "TRANSACTION_PENDING", message: /does not respond/ });
});

test("a server whose response is malformed does not take part in a cut", async (t) => {
  const { cluster, cuts } = await begin(t);
  t.mock.method(cluster.node("a").work.peers, "callCuts", async () => new Uint8Array());
  await assert.rejects(cluster.run(cuts.take({ isVisible: (name) => name === "default" })), {
    reason: "TRANSACTION_PENDING",
  });
});
