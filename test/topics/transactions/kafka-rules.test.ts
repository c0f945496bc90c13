import assert from "node:assert/strict";
import { test } from "node:test";
import type { TransactionCommand } from "../../../src/topics/transactions/commands.ts";
import { initOf, Machine } from "./machine.ts";

type Changes<Kind extends TransactionCommand["kind"]> = Partial<TransactionCommand<Kind>>;

const FIRST_EPOCH = { name: "app", producerId: 1, epoch: 0 };

/** The ID `app` has an open transaction. Without changes, a command fits the present state. */
function begin() {
  const machine = new Machine();
  const id = () => machine.state.transactionalIds.all.get("app") ?? assert.fail();
  const present = () => ({
    producer: id(),
    revision: id().revision,
    number: id().open?.number ?? 0,
    spareProducerId: 2,
  });
  const add = (changes: Changes<"add-partitions"> = {}) => {
    const added = {
      owner: "token:a",
      mayBegin: true,
      partitionIds: [3],
      topics: [],
      bytesMax: 2 ** 30,
    };
    return machine.run({ kind: "add-partitions", ...present(), ...added, ...changes });
  };
  machine.run(initOf("app"));
  add();
  const { number } = present();
  return {
    machine,
    id,
    add,
    number,
    init: (changes: Changes<"init-producer"> = {}) =>
      machine.run({ ...initOf("app"), ...present(), ...changes }),
    decide: (changes: Changes<"decide"> = {}) =>
      machine.run({
        kind: "decide",
        ...present(),
        isCommitted: true,
        raisesEpoch: false,
        ...changes,
      }),
    forceAbort: (changes: Changes<"force-abort"> = {}) =>
      machine.run({ kind: "force-abort", name: "app", ...present(), ...changes }),
    complete: () => machine.run({ kind: "complete", number }),
    deleteId: (name = "app") => machine.run({ kind: "delete-id", name }),
  };
}

test("a request that was authorized before the ID got another topic has no effect", () => {
  const { add, decide, id, init } = begin();
  const { revision } = id();
  add({ topics: [{ topic: "payments", isSource: false }] });
  const before = id();
  assert.equal(init({ revision }), "TRANSACTION_PENDING");
  assert.equal(decide({ revision }), "TRANSACTION_PENDING");
  assert.deepEqual(id(), before);
});

test("a repeated initialization does not raise the epoch again", () => {
  const { id, init } = begin();
  for (let attempt = 0; attempt < 2; attempt += 1) {
    assert.equal(init({ claimed: FIRST_EPOCH }), "ok");
    assert.equal(id().epoch, 1);
  }
  init();
  assert.equal(init({ claimed: FIRST_EPOCH }), "TRANSACTION_FENCED");
});

test("a decision or a timeout of an earlier transaction does not end the open one", () => {
  const { add, complete, decide, forceAbort, id, number } = begin();
  decide({ isCommitted: false });
  complete();
  assert.equal(add(), "ok");
  const before = id();
  assert.equal(decide({ number }), "TRANSACTION_PENDING");
  assert.equal(forceAbort({ number }), "ok");
  assert.equal(forceAbort({ number: number - 1 }), "TRANSACTION_STATE_INVALID");
  assert.deepEqual(id(), before);
});

test("after a timeout, only an abort of version 2 succeeds", () => {
  const { decide, forceAbort } = begin();
  forceAbort();
  const producer = FIRST_EPOCH;
  assert.equal(decide({ producer, raisesEpoch: true }), "TRANSACTION_FENCED");
  assert.equal(decide({ producer, isCommitted: false }), "TRANSACTION_FENCED");
  assert.equal(decide({ producer, isCommitted: false, raisesEpoch: true }), "ok");
});

test("an ID is neither deleted nor used again until all participants have its decision", () => {
  const { add, complete, decide, deleteId, machine } = begin();
  assert.equal(deleteId(), "TRANSACTION_STATE_INVALID");
  decide();
  assert.deepEqual([deleteId(), add()], ["TRANSACTION_PENDING", "TRANSACTION_PENDING"]);
  complete();
  assert.equal(deleteId(), "ok");
  assert.equal(machine.state.transactionalIds.memoryBytes, 0);
});

test("every command refuses an unknown ID", () => {
  const { add, decide, deleteId, forceAbort } = begin();
  const name = "unknown";
  const producer = { ...FIRST_EPOCH, name };
  assert.deepEqual(
    [add({ producer }), decide({ producer }), forceAbort({ name }), deleteId(name)],
    Array(4).fill("TRANSACTION_NOT_FOUND"),
  );
});

test("an ID with many topics forgets them only when its next transaction begins", () => {
  const { add, complete, decide, id } = begin();
  add({ topics: Array.from({ length: 257 }, (_, at) => ({ topic: `${at}`, isSource: false })) });
  add();
  assert.equal(id().topics.length, 257);
  decide();
  complete();
  add();
  assert.deepEqual(id().topics, []);
});

test("an ID can expire, and can no longer time out, when its transaction has ended", () => {
  const { decide, machine } = begin();
  const { transactionalIds } = machine.state;
  assert.equal(transactionalIds.oldestIdUs, Infinity);
  decide();
  assert.equal(transactionalIds.oldestIdUs, machine.clockUs);
  assert.equal(transactionalIds.open.size, 0);
});

test("a new caller gets room from the caller that has the most IDs", () => {
  const machine = new Machine();
  for (const name of ["a1", "b1", "b2", "c1"]) machine.run(initOf(name, name[0], 2_500));
  assert.deepEqual(machine.idNames, ["a1", "b2", "c1"]);
});
