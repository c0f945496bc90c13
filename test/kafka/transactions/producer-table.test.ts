// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { TRANSACTIONAL_SUFFIX } from "../../../src/storage/batches/kafka-format.ts";
import { KafkaProducerTable, RETRY_MS } from "../../../src/topics/producers/kafka-producers.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producers/producer-slots.ts";
import { TransactionTable } from "../../../src/topics/transactions/table.ts";
import { enlistment } from "../../topics/transactions/machine.ts";

const idOf = (number: number) => number.toString(16).padStart(16, "0") + TRANSACTIONAL_SUFFIX;

test("a producer is neither evicted nor forgotten while its transaction is open", () => {
  const [producers, transactions] = [new KafkaProducerTable(), new TransactionTable()];
  const key = { coordinatorId: 1, number: 1 };
  const opening = {
    owner: "",
    producer: { name: "t", producerId: 26, epoch: 0 },
    seenEndedCount: 0,
  };
  transactions.appended({ key, opening }, 0, 1, 1);
  for (let at = 0; at <= PRODUCERS_MAX; at += 1) {
    const batch = { id: idOf(26 + at), epoch: 0, sequence: 0, mayResume: false };
    producers.appended(batch, { firstOffset: at, recordCount: 1, appendTimeUs: 1 }, transactions);
  }
  assert.deepEqual([producers.has(idOf(26)), producers.has(idOf(27))], [true, false]);
  producers.forgetIdle(2, transactions);
  assert.deepEqual([producers.count, producers.hasIdle(2, transactions)], [1, false]);
  transactions.end(key, true, 1);
  producers.forgetIdle(2, transactions);
  assert.equal(producers.count, 0);
});

test("a packed producer keeps its epoch and its sequence number, also after a restart", () => {
  const [before, transactions] = [new KafkaProducerTable(), new TransactionTable()];
  const batchOf = (number: number, sequence: number, epoch = 3) => ({
    id: idOf(number),
    epoch,
    sequence,
    mayResume: false,
  });
  for (const number of [1, 2, 3])
    before.appended(batchOf(number, 0), { firstOffset: 0, recordCount: 2, appendTimeUs: number });
  transactions.appended(enlistment(3), 0, 1, 1);
  const described = before.describe(transactions);
  before.pack(2, transactions);
  const writer = new ByteWriter();
  before.encode(writer);
  const table = KafkaProducerTable.decode(new ByteReader(writer.bytes));
  assert.deepEqual([table.packedCount, table.describe(transactions)], [2, described]);
  const reasonOf = (batch: ReturnType<typeof batchOf>, clockUs = 9) =>
    table.judge(batch, 2, clockUs).refusal?.reason;
  assert.deepEqual(
    [batchOf(1, 0), batchOf(1, 2), batchOf(1, 2, 2), batchOf(1, 0, 4), batchOf(4, 0)].map((one) =>
      reasonOf(one),
    ),
    ["SEQUENCE_GAP", undefined, "PRODUCER_FENCED", undefined, undefined],
  );
  assert.equal(table.judge(batchOf(3, 0), 2).answer?.appendTimeUs, 3);

  table.appended(batchOf(2, 2), { firstOffset: 6, recordCount: 2, appendTimeUs: 4 });
  assert.equal(table.count, 3);
  table.pack(1, transactions);
  assert.equal(reasonOf(batchOf(2, 2)), "SEQUENCE_GAP");
  assert.equal(reasonOf(batchOf(1, 0)), "PRODUCER_UNKNOWN");
  assert.equal(reasonOf(batchOf(4, 0), 1 + RETRY_MS * 1_000), undefined);
  table.forgetIdle(5, transactions);
  assert.equal(table.count, 1);
});
