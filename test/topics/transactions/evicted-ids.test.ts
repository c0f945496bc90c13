// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { EVICTION_IDLE_MS } from "../../../src/topics/transactions/id-limits.ts";
import { commitOf, initOf, Machine } from "./machine.ts";

const bytesMax = 40_000;
const ZOMBIE = { producerId: 1, epoch: 0 };

/** The ID `billing` has a fenced instance and a successor. */
function begin(keepsFences: boolean) {
  const machine = new Machine();
  const init = (name: string, claimed?: typeof ZOMBIE, owner = "token:a") => {
    const revision = machine.state.transactionalIds.all.get(name)?.revision ?? 0;
    return machine.run({ ...initOf(name, owner, bytesMax), claimed, keepsFences, revision });
  };
  const flood = (prefix: string, count = 60) =>
    Array.from({ length: count }, (_, at) => init(`${prefix}-${at}`)).at(-1);
  init("billing");
  init("billing");
  return { flood, init, machine };
}

test("a flood of IDs is refused, and leaves room for transactions and for other callers", () => {
  const { flood, init, machine } = begin(true);
  assert.equal(flood("a"), "TRANSACTION_LIMIT");
  assert.equal(init("billing", ZOMBIE), "TRANSACTION_FENCED");
  const producer = { name: "billing", producerId: 1, epoch: 1 };
  const partitionIds = Array.from({ length: 64 }, (_, at) => at);
  const added = { owner: "token:a", mayBegin: true, partitionIds, topics: [], bytesMax };
  assert.equal(
    machine.run({ kind: "add-partitions", producer, keepsFences: true, ...added }),
    "ok",
  );
  assert.equal(init("other", undefined, "token:b"), "ok");
});

test("a fenced producer stays fenced after an eviction, until its ID would have expired", () => {
  const { flood, init, machine } = begin(true);
  flood("a");
  machine.clockUs += EVICTION_IDLE_MS * 1_000;
  assert.equal(flood("b", 30), "ok");
  assert.equal(machine.state.transactionalIds.all.get("billing"), undefined);
  assert.equal(init("billing", ZOMBIE), "TRANSACTION_FENCED");
  assert.equal(init("a-0"), "ok");
  machine.run({ kind: "expire-ids", beforeUs: EVICTION_IDLE_MS * 1_000 });
  assert.equal(init("billing", ZOMBIE), "ok");
});

test("the commands of feature level 15 keep their outcomes", () => {
  const { flood, init } = begin(false);
  assert.equal(flood("a"), "ok");
  assert.equal(init("billing", ZOMBIE), "ok");
});

test("the IDs of retried commits survive restarts, and further ones are refused when memory is short", () => {
  const machine = new Machine();
  const keep = (id: string) =>
    machine.run({ kind: "keep-id", id, number: undefined, replacesOldestId: true });
  for (let at = 0; at < 64; at += 1) assert.equal(keep(`${at}`), "ok");
  assert.deepEqual([keep("0"), keep("64")], ["ok", "TRANSACTION_LIMIT"]);
  for (let at = 0; at < 200; at += 1) assert.equal(machine.run(commitOf(`${at}`, true)), "ok");
  machine.run({ kind: "expire-ids", beforeUs: machine.clockUs });
  assert.equal(machine.run(commitOf("0")), "TRANSACTION_PENDING");
});
