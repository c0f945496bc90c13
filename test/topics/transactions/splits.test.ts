import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_GROUPS_MAX } from "../../../src/topics/groups/kafka-offsets.ts";
import { FETCHED_US_MAX } from "../../../src/topics/transactions/split-transactions.ts";
import { enlistment, Machine } from "./machine.ts";

function stage(machine: Machine, group: string, number: number): string {
  const pending = { group, term: 1, sequence: 1 + number, offset: 1, metadata: "" };
  return machine.run({ kind: "stage-offset", enlistment: enlistment(number), pending });
}

function splitMachine(reloads: boolean): Machine {
  const machine = new Machine(reloads);
  for (const transaction of [undefined, enlistment(99)]) machine.append(transaction);
  const committed = { offset: 0, metadata: "" };
  machine.apply({ kind: "kafka-offset", group: "paused", term: 1, sequence: 1, committed });
  assert.equal(machine.apply({ kind: "split", partition: 0, count: 2 }), "ok");
  return machine;
}

test("a group that has paused since a split rewinds once, however late it continues", () => {
  const machine = splitMachine(true);
  machine.clockUs += 2 * FETCHED_US_MAX;
  assert.equal(stage(machine, "new", 1), "ok");
  const outcomes = [2, 2, 3].map((number) => stage(machine, "paused", number));
  assert.deepEqual(outcomes, ["PARTITION_REQUIRED", "PARTITION_REQUIRED", "ok"]);
});

test("the groups that have rewound are bounded and counted, and one more can still commit", () => {
  const machine = splitMachine(false);
  const { splitTransactions } = machine.state;
  for (let at = 0; at < KAFKA_GROUPS_MAX; at += 1) stage(machine, `${1_000 + at}`, 1);
  const { memoryBytes, offsetMemoryBytes } = splitTransactions;
  assert.ok(memoryBytes > 0 && offsetMemoryBytes > 100 * KAFKA_GROUPS_MAX);
  assert.deepEqual(
    [stage(machine, "last", 2), stage(machine, "last", 3)],
    ["PARTITION_REQUIRED", "ok"],
  );
  assert.equal(splitTransactions.offsetMemoryBytes, offsetMemoryBytes);
});
