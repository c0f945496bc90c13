import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { propose } from "../../../src/cluster/transactions/propose.ts";
import { withTransactionsEnded } from "../../../src/topics/backup/cut-state.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import type { RecordOptions } from "../../../src/topics/records/appends.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import type { TransactionCommand } from "../../../src/topics/transactions/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { appendOpen, holdOpen } from "../../support/simulated/held-transactions.ts";
import { startNode } from "../../support/simulated/node.ts";
import { append, drain, receive, settle, withTime } from "../delays/jobs.ts";
import { commitOf } from "../transactions/machine.ts";

/** A server with the topic "t" and its consumer group "g". */
async function start(t: TestContext) {
  const { node, clock } = await startNode();
  t.after(() => node.close());
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  await topic.groups.create("g", 0, { leaseMs: 1_000 });
  const replica = node.work.replicas.find("t");
  const { state } = replica.machine;
  return {
    node,
    clock,
    topic,
    state,
    term: replica.raft.term,
    run: (command: TransactionCommand) => propose(replica, command, "done"),
    reload: () => state.become(PartitionState.decode(state.encode())),
    drained: () => withTime(clock, drain(topic, "g")),
    open: (value: string, options: Omit<RecordOptions, "index">) =>
      appendOpen(node, "t", [keyed("k", value)], [{ index: 0, ...options }]),
    /** Delivers `a1`, `a2` and `b1`. The settlement is that of the first. */
    async deliver() {
      for (const value of ["a1", "a2", "b1"]) await append(topic, value.charAt(0), value);
      const result = await withTime(clock, receive(topic, "g"));
      const { deliveryId = 0, offsets } = result.received.delivered ?? {};
      assert.deepEqual(offsets, [0, 1, 2]);
      const deliveries = [{ deliveryId, offsets: [0], earlierOffsets: [] }];
      return { result, settlement: { group: "g", deliveries } };
    },
  };
}

test("a delayed record is counted, listed and released only after its commit, and keeps its order", async (t) => {
  const { clock, drained, open, reload, topic } = await start(t);
  const figures = async () => {
    const { lagRecords, delayedRecords } = (await topic.groups.get("g")).status;
    return [lagRecords, delayedRecords, topic.delays.list(0, 9).map(({ offset }) => offset)];
  };
  const first = await open("first", { delayMs: 100 });
  const aborted = await open("aborted", { delayMs: 100 });
  await append(topic, "k", "plain", 100);
  await append(topic, "k", "now");
  reload();
  await clock.advance(2_000);
  assert.deepEqual(await figures(), [1, 1, [2]]);
  assert.equal(await topic.delays.cancel([0, 1]), 0);
  await first("commit");
  await aborted("abort");
  assert.deepEqual(await figures(), [1, 2, [0, 2]]);
  await clock.advance(2_000);
  assert.deepEqual(await drained(), ["now", "first", "plain"]);
  assert.deepEqual(await figures(), [0, 0, []]);
});

test("an ID is in doubt while its transaction is open, and is remembered only after a commit", async (t) => {
  const { open, reload, topic } = await start(t);
  const produce = (id: string) =>
    topic.produce({ records: [keyed("k", "plain")], options: [{ index: 0, id }] });
  const [kept, aborted] = [await open("", { id: "kept" }), await open("", { id: "aborted" })];
  reload();
  await assert.rejects(produce("kept"), { reason: "TRANSACTION_PENDING" });
  await assert.rejects(open("", { id: "kept" }), { reason: "TRANSACTION_PENDING" });
  await produce("other");
  await kept("commit");
  await aborted("abort");
  const results = await Promise.all(["kept", "other", "aborted"].map(produce));
  assert.deepEqual(
    results.map(({ firstOffset }) => firstOffset),
    [0, 2, 3],
  );
});

for (const [outcome, rest] of [
  ["commit", ["a2"]],
  ["abort", ["a1", "a2"]],
] as const) {
  test(`only the key of a held record outlasts its lease, until the ${outcome}`, async (t) => {
    const { clock, deliver, drained, node, reload } = await start(t);
    const end = await holdOpen(node, "t", (await deliver()).settlement);
    reload();
    await clock.advance(10_000);
    assert.deepEqual(await drained(), ["b1"]);
    await end(outcome);
    await clock.advance(10_000);
    assert.deepEqual(await drained(), rest);
  });

  test(`a record whose lease has expired is held until the ${outcome}`, async (t) => {
    const { clock, deliver, drained, node, reload } = await start(t);
    const { settlement } = await deliver();
    await clock.advance(10_000);
    const end = await holdOpen(node, "t", settlement);
    assert.deepEqual(await drained(), ["b1"]);
    reload();
    await clock.advance(10_000);
    assert.deepEqual(await drained(), []);
    await end(outcome);
    await clock.advance(60_000);
    assert.deepEqual(await drained(), rest);
  });

  test(`a held record outlasts a trim, and a seek waits for its ${outcome}`, async (t) => {
    const { clock, deliver, drained, node, topic } = await start(t);
    const end = await holdOpen(node, "t", (await deliver()).settlement);
    await topic.groups.move("g", 0);
    await withTime(clock, topic.trim(1));
    await clock.advance(10_000);
    assert.deepEqual(await drained(), []);
    await end(outcome);
    await clock.advance(10_000);
    assert.deepEqual(await drained(), ["a2", "b1"]);
  });
}

test("a held record can neither fail nor be settled by another transaction", async (t) => {
  const { deliver, node, run, term, topic } = await start(t);
  const { result, settlement } = await deliver();
  await holdOpen(node, "t", settlement);
  const pending = { reason: "TRANSACTION_PENDING", message: /settles the same record/ };
  await assert.rejects(holdOpen(node, "t", settlement), pending);
  await assert.rejects(run({ ...commitOf("a"), term, settlement }), pending);
  for (const outcome of [OUTCOME_FAILED, OUTCOME_DEAD_LETTER])
    assert.equal((await settle(topic, "g", result, { outcome })).lost[0], 0);
});

test("a cut has all staged effects of its committed transactions, and none of the others", async (t) => {
  const { deliver, node, open, state } = await start(t);
  await holdOpen(node, "t", (await deliver()).settlement);
  await open("reminder", { id: "1", delayMs: 100 });
  for (const isCommitted of [true, false]) {
    const cut = PartitionState.decode(
      withTransactionsEnded(state.encode(), () => isCommitted, 1).state,
    );
    const isSettled = cut.groups.get("g")?.state.recordAt(0) === undefined;
    assert.deepEqual(
      [isSettled, cut.delays.waiting.has(3), cut.hasIdAt(3)],
      Array(3).fill(isCommitted),
    );
  }
});

test("a record that was delivered again is not held", async (t) => {
  const { clock, deliver, node, topic } = await start(t);
  const { settlement } = await deliver();
  await clock.advance(10_000);
  await withTime(clock, receive(topic, "g"));
  await assert.rejects(holdOpen(node, "t", settlement), { reason: "LEASE_LOST" });
});

test("a dead letter is not held", async (t) => {
  const { deliver, node, topic } = await start(t);
  const { result, settlement } = await deliver();
  await settle(topic, "g", result, { outcome: OUTCOME_DEAD_LETTER });
  await assert.rejects(holdOpen(node, "t", settlement), { reason: "LEASE_LOST" });
});

test("a record that has come back joins the rest of its delivery when it is held", async (t) => {
  const { clock, deliver, drained, node, reload, state } = await start(t);
  const { settlement } = await deliver();
  const first = await holdOpen(node, "t", settlement);
  await clock.advance(10_000);
  const deliveries = settlement.deliveries.map((one) => ({ ...one, offsets: [2] }));
  const second = await holdOpen(node, "t", { group: "g", deliveries });
  const counts = () => {
    const { inFlight, members } = state.groups.get("g")?.state ?? assert.fail();
    return [inFlight, ...Array.from(members, ([, member]) => member.inFlight)];
  };
  assert.deepEqual(counts(), [3, 3]);
  reload();
  assert.deepEqual(counts(), [3, 3]);
  await first("commit");
  await second("commit");
  await clock.advance(10_000);
  assert.deepEqual(await drained(), ["a2"]);
});

test("a commit settles nothing in a consumer group that has replaced that of its records", async (t) => {
  const { clock, deliver, node, topic } = await start(t);
  const end = await holdOpen(node, "t", (await deliver()).settlement);
  await topic.groups.delete("g");
  await topic.groups.create("g", 0, {});
  const result = await withTime(clock, receive(topic, "g"));
  await end("commit");
  assert.deepEqual((await settle(topic, "g", result)).lost, []);
});
