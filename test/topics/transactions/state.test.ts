// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { checkRestoredState } from "../../../src/topics/backup/restore-limits.ts";
import { KAFKA_GROUPS_MAX } from "../../../src/topics/groups/kafka-offsets.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import {
  OPEN_TRANSACTIONS_MAX,
  TRANSACTION_RANGES_MAX,
} from "../../../src/topics/transactions/table.ts";
import fc from "../../support/fast-check.ts";
import { commitOf, enlistment, initOf, Machine } from "./machine.ts";

const STEP = fc.tuple(fc.constantFrom("append", "append", "plain", "commit", "abort"), fc.nat(3));

test("the stable offset and the aborted ranges follow from the outcome of each record", () => {
  const property = fc.property(fc.array(STEP, { minLength: 40, maxLength: 60 }), (steps) => {
    const machine = new Machine();
    const numbers = [1, 2, 3, 4];
    let fates: (number | string)[] = [];
    for (const [step, slot] of steps) {
      const number = numbers[slot] ?? assert.fail();
      if (step === "plain" || step === "append") {
        assert.equal(machine.append(step === "plain" ? undefined : enlistment(number)), "ok");
        fates.push(step === "plain" ? "commit" : number);
      } else {
        machine.end(number, step === "commit");
        machine.end(number, false);
        fates = fates.map((fate) => (fate === number ? step : fate));
        numbers[slot] = number + numbers.length;
      }
      assert.equal(
        machine.state.stableOffset,
        [...fates, 0].findIndex((fate) => typeof fate === "number"),
      );
    }
    const { aborted } = machine.state.transactions;
    for (const offset of fates.keys()) {
      const rest = fates.slice(offset);
      assert.equal(
        aborted.countBetween(offset, fates.length),
        rest.filter((fate) => fate === "abort").length,
      );
      assert.equal(
        aborted.skip(offset),
        offset + [...rest, 0].findIndex((fate) => fate !== "abort"),
      );
    }
  });
  fc.assert(property, { numRuns: 30 });
});

test("a delayed batch never reopens its transaction, however many have ended since", () => {
  const machine = new Machine(false);
  for (let number = 1; number < 300; number += 1) {
    machine.end(number, true);
    assert.equal(machine.append(enlistment(1)), "TRANSACTION_PENDING");
  }
  assert.equal(machine.state.transactions.memoryBytes, 0);
  assert.equal(machine.append(enlistment(300, machine.state.transactions.endedCount)), "ok");
});

test("a partition with the most open transactions refuses only new ones", () => {
  const machine = new Machine(false);
  for (let number = 1; number <= OPEN_TRANSACTIONS_MAX; number += 1)
    machine.append(enlistment(number));
  assert.equal(machine.append(enlistment(0)), "TRANSACTION_LIMIT");
  assert.equal(machine.append(enlistment(1)), "ok");
  assert.equal(machine.append(undefined), "ok");
});

test("pending offsets are limited in number and size, and leave room for transactions with records", () => {
  for (const [metadata, countMax] of [
    ["", OPEN_TRANSACTIONS_MAX],
    ["m".repeat(4_000), 126],
  ] as const) {
    const machine = new Machine(false);
    const pending = { group: "g", term: 1, sequence: 1, offset: 0, metadata };
    const stage = (number: number) =>
      machine.run({ kind: "stage-offset", enlistment: enlistment(number), pending });
    for (let number = 1; number <= countMax; number += 1) assert.equal(stage(number), "ok");
    assert.equal(stage(0), "TRANSACTION_LIMIT");
    assert.equal(machine.append(enlistment(0)), "ok");
  }
});

test("the first record decides the stable offset, also if another transaction is older", () => {
  const machine = new Machine();
  const pending = { group: "g", term: 1, sequence: 1, offset: 0, metadata: "" };
  machine.run({ kind: "stage-offset", enlistment: enlistment(1), pending });
  for (const number of [2, 1]) machine.append(enlistment(number));
  assert.equal(machine.state.stableOffset, 0);
});

test("a partition with the most ranges refuses records outside its reserve until a transaction commits", () => {
  const machine = new Machine(false);
  const open = enlistment(1);
  for (let at = 0; at < TRANSACTION_RANGES_MAX; at += 1)
    machine.state.transactions.appended(open, 2 * at, 2 * at + 1, 1);
  assert.equal(machine.append(enlistment(2)), "TRANSACTION_LIMIT");
  assert.equal(machine.append({ ...enlistment(3), usesReserve: true }), "ok");
  machine.end(1, true);
  assert.equal(machine.append(enlistment(2)), "ok");
});

test("a partition that only learns of an abort can still be rebuilt from its records", () => {
  const machine = new Machine();
  machine.end(1, false);
  assert.equal(machine.state.usesTransactions, false);
  machine.append(enlistment(2));
  assert.equal(machine.state.usesTransactions, true);
});

test("one caller can open transactions with half of the memory for IDs, and those IDs do not expire", () => {
  const machine = new Machine();
  const begin = (name: string, owner = "token:a", bytesMax = 4_000) => {
    machine.run(initOf(name, owner, bytesMax));
    const added = { owner, mayBegin: true, partitionIds: [3], topics: [], bytesMax };
    return machine.run({
      kind: "add-partitions",
      producer: { name, producerId: 1, epoch: 0 },
      ...added,
    });
  };
  assert.deepEqual(
    [begin("1"), begin("2"), begin("3"), begin("4", "token:b")],
    ["ok", "ok", "TRANSACTION_LIMIT", "ok"],
  );
  machine.run({ kind: "expire-ids", beforeUs: 2 ** 52 });
  assert.deepEqual(machine.idNames, ["1", "2", "4"]);
});

test("a pending offset survives a new coordinator, and yields to a later commit", () => {
  const machine = new Machine();
  const stage = (number: number, term: number, sequence: number, offset: number) => {
    const pending = { group: "g", term, sequence, offset, metadata: "" };
    machine.run({ kind: "stage-offset", enlistment: enlistment(number), pending });
  };
  const commit = (group: string, sequence: number, offset: number) =>
    machine.apply({
      kind: "kafka-offset",
      group,
      term: 2,
      sequence,
      committed: { offset, metadata: "" },
    });
  const offsetAfter = (number: number) => {
    machine.end(number, true);
    return machine.state.kafkaOffsets.get("g")?.offset;
  };
  stage(1, 1, 9, 10);
  stage(1, 1, 8, 5);
  commit("other", 1, 0);
  assert.equal(offsetAfter(1), 10);
  stage(2, 2, 2, 20);
  commit("g", 3, 30);
  assert.equal(offsetAfter(2), 30);
  stage(3, 2, 4, 40);
  stage(4, 2, 5, 50);
  assert.deepEqual([offsetAfter(4), offsetAfter(3)], [50, 50]);
});

test("a native commit counts once, and only in the term in which it began", () => {
  const machine = new Machine();
  const outcomes = [2, 1, 1].map((term) => machine.run(commitOf("a"), term));
  assert.deepEqual(outcomes, ["TRANSACTION_PENDING", "ok", "TRANSACTION_PENDING"]);
  assert.equal(machine.state.decisions.forgottenUs, 0);
  for (let at = 0; at < 100; at += 1) machine.run(commitOf(`${at}`, true));
  assert.equal(machine.state.decisions.numberOf("a"), undefined);
  assert.ok(machine.state.decisions.forgottenUs > 0);
});

test("a caller with too many transactional IDs loses only its own idle ones", () => {
  const machine = new Machine();
  const bytesMax = 20_000;
  machine.run(initOf("quiet", "token:b", bytesMax));
  machine.run(initOf("open", "token:a", bytesMax));
  const producer = { name: "open", producerId: 1, epoch: 0 };
  const added = { owner: "token:a", mayBegin: true, partitionIds: [3], topics: [], bytesMax };
  assert.equal(machine.run({ kind: "add-partitions", producer, ...added }), "ok");
  for (let at = 0; at < 100; at += 1)
    assert.equal(machine.run(initOf(`${at}`, "token:a", bytesMax)), "ok");
  const { all, memoryBytes } = machine.state.transactionalIds;
  assert.deepEqual(
    ["quiet", "open", "0", "99"].map((name) => all.get(name) !== undefined),
    [true, true, false, true],
  );
  assert.ok(memoryBytes <= bytesMax);
});

test("a producer gets a new ID after its last epoch, also in a repeated response", () => {
  const machine = new Machine();
  machine.run(initOf("app"));
  const idNow = () => machine.state.transactionalIds.all.get("app") ?? assert.fail();
  machine.state.transactionalIds.set({ ...idNow(), epoch: 32_766 });
  const abort = {
    producer: idNow(),
    isCommitted: false,
    raisesEpoch: true,
    number: 0,
    revision: 1,
  };
  for (const spareProducerId of [2, 3]) {
    assert.equal(machine.run({ kind: "decide", ...abort, spareProducerId }), "ok");
    assert.deepEqual([idNow().producerId, idNow().epoch], [2, 0]);
  }
});

test("a pending offset is committed beyond the limit of groups, and that state can be restored", () => {
  const machine = new Machine(false);
  const [stamp, committed] = [
    { term: 1, sequence: 1 },
    { offset: 0, metadata: "" },
  ];
  const pending = { group: "late", ...stamp, ...committed };
  machine.run({ kind: "stage-offset", enlistment: enlistment(1), pending });
  for (let at = 0; at < KAFKA_GROUPS_MAX; at += 1)
    machine.state.kafkaOffsets.apply({ group: `${at}`, ...stamp, committed }, 1);
  machine.end(1, true);
  const saved = PartitionState.decode(machine.state.encode("backup"));
  checkRestoredState(saved);
  assert.equal(saved.kafkaOffsets.restored(0, 1).count, KAFKA_GROUPS_MAX + 1);
});
