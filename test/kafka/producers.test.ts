// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../src/base/bytes.ts";
import { FirstBatches } from "../../src/kafka/first-batches.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { KafkaProducerTable } from "../../src/topics/producers/kafka-producers.ts";
import { PRODUCERS_MAX } from "../../src/topics/producers/producer-slots.ts";
import { decodeEntry, encodeEntry } from "../../src/topics/state/commands.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { applyCommand } from "../topics/state/apply-command.ts";

/** Applies a batch through the format of entries. @returns its first offset, or why it is refused */
function append(
  state: PartitionState,
  fields: { sequence: number; [name: string]: unknown },
  count = 2,
) {
  const kafkaProducer = { id: "p", epoch: 0, mayResume: false, ...fields };
  const records = spansOf(Array(count).fill(Uint8Array.of(0x12, 0)));
  const conditions = {
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
  };
  const entry = encodeEntry([{ kind: "append", ...conditions, kafkaProducer, records }], 1);
  const outcome = applyCommand(state, decodeEntry(entry).commands[0] ?? assert.fail(), 1);
  if (outcome.kind === "refused") return outcome.reason;
  return outcome.kind === "appended" ? outcome.firstOffset : assert.fail(outcome.kind);
}

test("the last five batches are recognized, also after a snapshot, and no other is appended twice", () => {
  const first = PartitionState.empty({});
  for (let sequence = 0; sequence < 12; sequence += 2)
    assert.equal(append(first, { sequence }), sequence);
  const state = PartitionState.decode(first.encode());
  for (const sequence of [2, 10, 6]) assert.equal(append(state, { sequence }), sequence);
  for (const sequence of [0, 3, 14])
    assert.equal(append(state, { sequence, mayResume: true }), "SEQUENCE_GAP");
  assert.equal(append(state, { sequence: 10 }, 3), "SEQUENCE_GAP");
  assert.equal(state.nextOffset, 12);
});

test("a higher epoch begins at 0 and fences the lower one", () => {
  const state = PartitionState.empty({});
  append(state, { sequence: 0 });
  assert.equal(append(state, { sequence: 2, epoch: 1 }), "SEQUENCE_GAP");
  assert.equal(append(state, { sequence: 0, epoch: 1 }), 2);
  assert.equal(append(state, { sequence: 0 }), "PRODUCER_FENCED");
});

test("an unknown producer continues only if it may resume, and its sequence wraps around", () => {
  const state = PartitionState.empty({});
  const sequence = 2 ** 31 - 1;
  assert.equal(append(state, { sequence }), "PRODUCER_UNKNOWN");
  assert.equal(append(state, { sequence, mayResume: true }), 0);
  assert.equal(append(state, { sequence: 1 }), 2);
});

test("Kafka's producers evict each other, but none of ours", () => {
  const state = PartitionState.empty({});
  applyCommand(state, { kind: "open", producerId: "ours", clockUs: 1 }, 1);
  for (let id = 0; id <= PRODUCERS_MAX; id += 1) append(state, { sequence: 0, id: `${id}` });
  assert.equal(append(state, { sequence: 2, id: "0" }), "PRODUCER_UNKNOWN");
  assert.equal(typeof append(state, { sequence: 2, id: "1" }), "number");
  assert.equal(state.producerCount, 1);
});

test("after a restore a producer may skip the batches that were lost, and none is acknowledged falsely", () => {
  const archived = new KafkaProducerTable();
  const batch = (sequence: number, mayResume = false) => ({
    id: "p",
    epoch: 0,
    sequence,
    mayResume,
  });
  const answer = (firstOffset: number) => ({ firstOffset, recordCount: 2, appendTimeUs: 1 });
  for (const sequence of [0, 2, 4]) archived.appended(batch(sequence), answer(sequence));
  const table = archived.restored(4);
  assert.deepEqual(table.judge(batch(2), 2), { answer: answer(2) });
  assert.deepEqual(table.judge(batch(4), 2), {});
  assert.equal(table.judge(batch(10), 2).refusal?.reason, "PRODUCER_UNKNOWN");
  assert.deepEqual(table.judge(batch(10, true), 2), {});
  table.appended(batch(10), answer(4));
  assert.equal(table.judge(batch(20, true), 2).refusal?.reason, "SEQUENCE_GAP");
});

test("only the lowest batch that has failed may resume", () => {
  const batches = new FirstBatches(new SimClock());
  const begin = (sequence: number, topicId = 1) =>
    batches.begin({ topic: "t", topicId }, { id: "p", epoch: 0, sequence });
  const mayResume = (sequence: number, topicId?: number) =>
    begin(sequence, topicId).producer.mayResume;
  assert.equal(mayResume(10), false);
  for (const sequence of [10, 20]) begin(sequence).failed();
  assert.deepEqual([mayResume(10), mayResume(20), mayResume(10, 2)], [true, false, false]);
  begin(0).failed();
  assert.equal(mayResume(10), false);
});

test("batches resume in their order where the sequence wraps around", () => {
  const batches = new FirstBatches(new SimClock());
  const begin = (sequence: number) =>
    batches.begin({ topic: "t", topicId: 1 }, { id: "p", epoch: 0, sequence });
  const sequences = [2 ** 31 - 2, 1, 4];
  for (const sequence of sequences) begin(sequence).failed();
  for (const oldest of sequences) {
    assert.deepEqual(
      sequences.filter((one) => begin(one).producer.mayResume),
      [oldest],
    );
    begin(oldest).succeeded();
  }
});

test("the success of an earlier batch lets no later one resume before its predecessor", () => {
  const batches = new FirstBatches(new SimClock());
  const begin = (sequence: number) =>
    batches.begin({ topic: "t", topicId: 1 }, { id: "p", epoch: 0, sequence });
  for (const sequence of [1, 2]) begin(sequence).failed();
  begin(1).succeeded();
  begin(3).failed();
  assert.deepEqual([begin(2).producer.mayResume, begin(3).producer.mayResume], [true, false]);
});
