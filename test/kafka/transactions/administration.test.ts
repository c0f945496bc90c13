// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";
import { nameOfCode, startProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

test("Kafka's tools", async (t) => {
  const { client, createTopic, lines, read } = await startScene(t);
  const list = async (filters: Init<APIS.ListTransactionsRequest> = {}) => {
    const { errorCode, transactionStates } = await client.call(APIS.LIST_TRANSACTIONS, filters);
    if (errorCode !== 0) return nameOfCode(errorCode);
    return transactionStates
      .map((one) => `${one.transactionalId} ${one.transactionState}`)
      .sort()
      .join();
  };
  await gets(list(), "");
  const name = await createTopic("orders", 3);
  const [done, open] = [await startProducer(client, "done"), await startProducer(client, "open")];
  await gets(done.produce(name, ["done"]));
  await gets(done.end(true));
  for (const index of [0, 1, 2]) await gets(open.produce(name, ["a", "b"], index));
  await gets(open.commitOffset({ groupId: "g" }, "default", 1));
  await startProducer(client, "idle");
  const { producerId } = open.identity;

  await t.test("list transactions by state, producer, age and pattern", async () => {
    await gets(list(), "done CompleteCommit,idle Empty,open Ongoing");
    for (const filter of [
      { stateFilters: ["Ongoing"] },
      { producerIdFilters: [producerId] },
      { durationFilter: 0 },
      { transactionalIdPattern: "o.*" },
    ])
      await gets(list(filter), "open Ongoing");
    await gets(list({ durationFilter: 86_400_000 }), "");
    await gets(list({ transactionalIdPattern: "(" }), "INVALID_REGULAR_EXPRESSION");
    const unknown = await client.call(APIS.LIST_TRANSACTIONS, { stateFilters: ["Odd", "Dead"] });
    assert.deepEqual([unknown.unknownStateFilters, unknown.transactionStates], [["Odd"], []]);
  });

  await t.test("describe transactions and producers", async () => {
    const request = { transactionalIds: ["open", "open", "missing"] };
    const [found, missing] = (await client.call(APIS.DESCRIBE_TRANSACTIONS, request))
      .transactionStates;
    assert.deepEqual(
      [found?.producerId, found?.transactionTimeoutMs, found?.topics],
      [producerId, 600_000, [{ topic: name, partitions: [0, 1, 2] }]],
    );
    assert.equal(nameOfCode(missing?.errorCode), "TRANSACTIONAL_ID_NOT_FOUND");
    const transactionalIds = Array.from({ length: 5_000 }, (_, at) => `id-${at}`);
    const many = await client.call(APIS.DESCRIBE_TRANSACTIONS, { transactionalIds });
    assert.deepEqual(
      many.transactionStates.map((one) => one.transactionalId),
      transactionalIds,
    );
    const { topics } = await client.call(APIS.DESCRIBE_PRODUCERS, {
      topics: [{ name, partitionIndexes: [0] }],
    });
    assert.deepEqual(
      topics[0]?.partitions[0]?.activeProducers.map((one) => [
        one.producerId,
        one.lastSequence,
        one.currentTxnStartOffset,
      ]),
      [
        [done.identity.producerId, 0, -1],
        [producerId, 1, 1],
      ],
    );
  });

  await t.test("abort a transaction in all its partitions, and cannot commit it", async () => {
    const mark = async (fields: object, partitionIndexes = [0]) => {
      const marker = { ...open.identity, topics: [{ name, partitionIndexes }], ...fields };
      const { markers } = await client.call(APIS.WRITE_TXN_MARKERS, { markers: [marker] });
      return `${markers[0]?.topics[0]?.partitions.map(({ errorCode }) => nameOfCode(errorCode))}`;
    };
    await gets(mark({ transactionResult: true }), "INVALID_REQUEST");
    await gets(mark({ producerEpoch: 99 }), "INVALID_PRODUCER_EPOCH");
    await gets(mark(done.identity), "INVALID_TXN_STATE");
    await gets(done.produce(name, ["behind"], 2));
    await gets(done.end(true));
    await gets(mark({}, [0, 1]), "NONE,NONE");
    await gets(open.end(true), "PRODUCER_FENCED");
    assert.deepEqual([await read(name), await read(name, 2)], [["done"], ["behind"]]);
    assert.ok(lines.some((line) => line["method"] === "kafka/WriteTxnMarkers"));
  });
});
