// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { TRANSACTIONAL_SUFFIX } from "../../../src/storage/batches/kafka-format.ts";
import { KafkaProducerTable } from "../../../src/topics/kafka-producers.ts";
import { PRODUCERS_MAX } from "../../../src/topics/producer-slots.ts";
import { TransactionTable } from "../../../src/topics/transactions/table.ts";

test("a producer is neither evicted nor forgotten while its transaction is open", () => {
  const [producers, transactions] = [new KafkaProducerTable(), new TransactionTable()];
  const idOf = (number: number) => number.toString(16).padStart(16, "0") + TRANSACTIONAL_SUFFIX;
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
