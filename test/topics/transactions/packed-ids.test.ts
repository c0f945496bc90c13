// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { EVICTION_IDLE_MS } from "../../../src/topics/transactions/id-limits.ts";
import { IdStore, type TransactionalId } from "../../../src/topics/transactions/id-store.ts";
import { initOf, Machine } from "./machine.ts";

const LIMITS = { bytesMax: 40_000, keepsFences: true, packsIds: true };
const FIRST = { producerId: 1, epoch: 0 };

function begin() {
  const machine = new Machine(false);
  const idOf = (name: string) => machine.state.transactionalIds.all.get(name);
  const init = (name: string, owner = "token:a", claimed?: typeof FIRST) =>
    machine.run({
      ...initOf(name, owner),
      ...LIMITS,
      claimed,
      revision: idOf(name)?.revision ?? 0,
    });
  const add = (name: string, partitionCount: number, topic = "t") => {
    const producer = idOf(name) ?? assert.fail();
    const partitionIds = Array.from({ length: partitionCount }, (_, at) => at);
    const added = { mayBegin: true, partitionIds, topics: [{ topic, isSource: false }] };
    return machine.run({
      kind: "add-partitions",
      producer,
      owner: producer.owner,
      ...added,
      ...LIMITS,
    });
  };
  const commit = (name: string) => {
    const producer = idOf(name) ?? assert.fail();
    const { number } = producer.open ?? assert.fail();
    const fixed = { isCommitted: true, raisesEpoch: false, spareProducerId: 2 };
    const { revision } = producer;
    assert.equal(machine.run({ kind: "decide", producer, number, revision, ...fixed }), "ok");
    machine.run({ kind: "complete", number });
  };
  return { add, commit, idOf, init, machine };
}

/** @returns how many steps succeed before a limit refuses one */
function fill(step: (at: number) => string): number {
  for (let at = 0; at < 2_000; at += 1) {
    const result = step(at);
    if (result === "TRANSACTION_LIMIT") return at;
    assert.equal(result, "ok");
  }
  return assert.fail("nothing is refused");
}

/** Names that have nothing in common. */
const wordOf = (at: number) => `${at}`.replace(/\d/g, (digit) => "ghijklmnop".charAt(+digit));

test("a flood of IDs leaves room for the caller's other applications, other callers and transactions", () => {
  const { add, commit, init } = begin();
  assert.ok(fill((at) => init(`job-3-${at}`)) > 300);
  assert.equal(init("billing"), "ok");
  fill((at) => init(wordOf(at)));
  assert.equal(init("other", "token:b"), "ok");
  for (const name of ["job-3-0", "billing", "other"]) {
    assert.deepEqual([add(name, 1), add(name, 64, "u")], ["ok", "ok"]);
    commit(name);
  }
});

test("an application takes new IDs indefinitely, and evicts only its own", () => {
  const { add, commit, idOf, init, machine } = begin();
  init("billing");
  init("billing");
  for (let at = 0; at < 2_000; at += 1) {
    machine.clockUs += (EVICTION_IDLE_MS * 1_000) / 250;
    assert.deepEqual([init(`job-${at}`), add(`job-${at}`, 4)], ["ok", "ok"]);
    commit(`job-${at}`);
    if (at % 300 === 0) machine.state = PartitionState.decode(machine.state.encode());
  }
  fill((at) => init(`job-${2_000 + at}`));
  assert.equal(idOf("job-1751")?.last?.isCommitted, true);
  assert.equal(idOf("billing")?.epoch, 1);
  for (const name of ["billing", "job-0"])
    assert.equal(init(name, "token:a", FIRST), "TRANSACTION_FENCED");
});

test("the IDs of former applications make room for a new one", () => {
  for (const nameOf of [wordOf, (at: number) => `old-${at}`]) {
    const { init, machine } = begin();
    fill((at) => init(nameOf(at)));
    machine.clockUs += EVICTION_IDLE_MS * 1_000;
    assert.ok(fill((at) => init(`new-${at}`)) > 180);
  }
});

test("open transactions at their limit can grow, and finish in the order of their age", () => {
  const { add, commit, init } = begin();
  fill((at) => init(`job-${at}`));
  const count = fill((at) => add(`job-${at}`, 1));
  assert.deepEqual([init("other", "token:b"), add("other", 1)], ["ok", "ok"]);
  for (let at = 0; at < count; at += 1) assert.equal(add(`job-${at}`, 8, "u"), "ok");
  assert.equal(add("job-1", 3_000), "TRANSACTION_LIMIT");
  for (let at = 0; at < count; at += 1) {
    assert.deepEqual([add(`job-${at}`, 3_000), add("other", 1)], ["ok", "ok"]);
    commit(`job-${at}`);
  }
});

test("IDs that grow with each transaction stay within the budget", () => {
  const { add, commit, init, machine } = begin();
  const count = fill((at) => init(`job-${at}`));
  fill((at) => {
    const result = add(`job-${at % count}`, 1, `${at}`.padEnd(200, "t"));
    if (result === "ok") commit(`job-${at % count}`);
    return result;
  });
  assert.ok(machine.state.transactionalIds.memoryBytes < 2 * LIMITS.bytesMax);
  assert.equal(init("other", "token:b"), "ok");
});

test("the store agrees with a map while it grows and shrinks, and a listing is not disturbed", () => {
  const { idOf, init } = begin();
  init("model");
  const model = idOf("model") ?? assert.fail();
  const [store, map] = [new IdStore(), new Map<string, TransactionalId>()];
  for (let round = 0; round < 6; round += 1) {
    const [listing, listed] = [store.values(), [...map.values()]];
    for (let step = 0; step < 1_000; step += 1) {
      const name = `é-${(step * step + round) % 1_009}`;
      assert.deepEqual(store.delete(name), map.get(name));
      map.delete(name);
      if (round >= 3 && step % 9 > 0) continue;
      const id = { ...model, name, epoch: step };
      store.add(id);
      map.set(name, id);
    }
    assert.deepEqual([...listing], listed);
    assert.deepEqual([store.size, store.oldestIdle], [map.size, [...map.values()][0]]);
  }
});
