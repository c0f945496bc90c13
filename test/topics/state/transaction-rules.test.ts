import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader } from "../../../src/base/bytes.ts";
import { nextAbortedErasedEnd } from "../../../src/topics/erasure/aborted-eraser.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { ExactRanges } from "../../../src/topics/transactions/ranges.ts";
import { commitOf, enlistment, Machine } from "../transactions/machine.ts";

function stageOf(
  number: number,
  changes: { group?: string; term?: number; sequence?: number; offset?: number } = {},
) {
  const pending = { group: "g", term: 1, sequence: 1, offset: 0, metadata: "", ...changes };
  return { kind: "stage-offset", enlistment: enlistment(number), pending } as const;
}

/** Offset 0 is aborted, offset 1 is committed, and offset 2 is open. */
function withAbortedRecord(): Machine {
  const machine = new Machine();
  for (const transaction of [enlistment(1), undefined, enlistment(2)]) machine.append(transaction);
  machine.end(1, false);
  return machine;
}

test("a topic that is being restored accepts no offset and no commit", () => {
  const machine = new Machine();
  machine.state = PartitionState.awaitingRestore({});
  assert.equal(machine.run(stageOf(1)), "TOPIC_RESTORING");
  assert.equal(machine.run(commitOf("a")), "TOPIC_RESTORING");
});

test("a delayed offset does not reopen its transaction", () => {
  const machine = new Machine();
  machine.end(1, false);
  assert.equal(machine.run(stageOf(1)), "TRANSACTION_PENDING");
  assert.equal(machine.state.transactions.openCount, 0);
});

test("the offsets of a new group coordinator replace those of its predecessor, which adds no more", () => {
  const machine = new Machine();
  machine.run(stageOf(1, { sequence: 9, offset: 10 }));
  machine.run(stageOf(1, { term: 2, offset: 20 }));
  machine.run(stageOf(1, { group: "late", sequence: 10 }));
  machine.end(1, true);
  assert.equal(machine.state.kafkaOffsets.get("g")?.offset, 20);
  assert.equal(machine.state.kafkaOffsets.get("late"), undefined);
});

test("a commit whose settlement is refused decides nothing", () => {
  const machine = new Machine();
  const settlement = { group: "deleted", deliveries: [] };
  assert.equal(machine.run({ ...commitOf("a"), partitionIds: [3], settlement }), "GROUP_NOT_FOUND");
  assert.equal(machine.state.decisions.isUnused, true);
});

test("an erasure is due only with too many ranges, and never passes an open transaction", () => {
  const machine = withAbortedRecord();
  assert.deepEqual(
    [1, 0].map((rangesMax) => nextAbortedErasedEnd(machine.state, rangesMax)),
    [undefined, 1],
  );
  assert.equal(machine.run({ kind: "erase-aborted", endOffset: 3 }), "OFFSET_OUT_OF_RANGE");
  assert.equal(machine.run({ kind: "erase-aborted", endOffset: 2 }), "ok");
  assert.equal(machine.state.conflictWindowStart, 2);
  assert.equal(nextAbortedErasedEnd(machine.state, 0), undefined);
});

test("aborted records stay hidden until they have been erased", () => {
  const machine = withAbortedRecord();
  const forget = () => [
    machine.run({ kind: "forget-aborted", endOffset: 1 }),
    machine.state.transactions.aborted.has(0),
  ];
  assert.deepEqual(forget(), ["OFFSET_OUT_OF_RANGE", true]);
  machine.run({ kind: "erase-aborted", endOffset: 1 });
  assert.deepEqual(forget(), ["ok", false]);
});

test("an open record may already be committed elsewhere only if its transaction is native", () => {
  const machine = new Machine();
  machine.append({
    ...enlistment(1),
    opening: { owner: "", producer: undefined, seenEndedCount: 0 },
  });
  machine.append(enlistment(2));
  const { transactions } = machine.state;
  assert.deepEqual(
    [0, 1].map((offset) => transactions.mayHaveCommitted(offset, offset + 1)),
    [true, false],
  );
  assert.equal(transactions.firstKafkaOffset, 1);
});

test("the state does not grow with the number of transactions that have ended", () => {
  const machine = new Machine(false);
  const [earlier, later] = [1_000, 2_000].map((first) => {
    for (let number = first; number < first + 300; number += 1) machine.end(number, true);
    return machine.state.encode().length;
  });
  assert.equal(later, earlier);
});

test("when memory is short, the ID of a retry takes the place of the oldest commit", () => {
  const machine = new Machine(false);
  for (let at = 0; at < 100; at += 1) machine.run(commitOf(`${at}`));
  const { decisions } = machine.state;
  const { memoryBytes } = decisions;
  machine.run({ kind: "keep-id", id: "retry", number: undefined, replacesOldestId: true });
  assert.deepEqual([decisions.memoryBytes, decisions.numberOf("0")], [memoryBytes, undefined]);
});

test("a saved range without offsets is malformed input, and not a broken invariant", () => {
  assert.throws(() => ExactRanges.decode(new ByteReader(Uint8Array.of(1, 5, 0))), /is empty/);
});
