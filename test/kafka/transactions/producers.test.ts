// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { ProglogError } from "../../../src/base/errors.ts";
import { REASONS, type Reason } from "../../../src/base/reasons.ts";
import { errorFields, TRANSACTION_CODES } from "../../../src/kafka/errors.ts";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import { startKafka } from "../support/server.ts";
import { nameOfCode, startProducer, TRANSACTIONAL, WireProducer } from "../support/transactions.ts";
import { ConnectionClosed } from "../support/wire-client.ts";
import { gets, startScene } from "./scene.ts";

test("a transactional producer", async (t) => {
  const { client, connect, createTopic, lines, read } = await startScene(t);

  for (const protocol of [1, 2] as const) {
    await t.test(`cannot continue in a recreated topic in version ${protocol}`, async () => {
      const topic = await createTopic(`recreated-${protocol}`);
      const producer = await startProducer(client, topic, protocol);
      if (protocol === 1) await gets(producer.addPartitions(topic));
      await gets(producer.produce(topic, ["first"]));
      await client.call(APIS.DELETE_TOPICS, { topicNames: [topic] }, 5);
      await createTopic(topic);
      const refusal = protocol === 1 ? "INVALID_TXN_STATE" : "OUT_OF_ORDER_SEQUENCE_NUMBER";
      for (const attempt of [producer.copy(), producer])
        await gets(attempt.produce(topic, ["second"]), refusal);
      await gets(producer.end(false));
    });

    await t.test(`commits and aborts pipelined batches in version ${protocol}`, async () => {
      const topic = await createTopic(`version-${protocol}`, 2);
      const producer = await startProducer(client, topic, protocol);
      for (const [value, isCommitted] of [
        ["a", true],
        ["b", false],
        ["c", true],
      ] as const) {
        if (protocol === 1) await gets(producer.addPartitions(topic, [0, 1]), "NONE,NONE");
        const retry = producer.copy();
        await Promise.all(
          [0, 0, 1].map((index, at) => gets(producer.produce(topic, [value + at], index))),
        );
        await gets(retry.produce(topic, [`${value}0`]));
        assert.ok(!(await read(topic)).includes(`${value}0`));
        const late = producer.copy();
        await gets(producer.end(isCommitted));
        await gets(
          late.produce(topic, ["late"]),
          protocol === 1 ? "INVALID_TXN_STATE" : "INVALID_PRODUCER_EPOCH",
        );
        await gets(late.end(!isCommitted), "INVALID_TXN_STATE");
        await gets(late.end(isCommitted));
        assert.deepEqual(late.identity, producer.identity);
      }
      assert.equal(producer.identity.producerEpoch, protocol === 1 ? 0 : 3);
      assert.deepEqual(
        [await read(topic), await read(topic, 1)],
        [
          ["a0", "a1", "c0", "c1"],
          ["a2", "c2"],
        ],
      );
    });
  }

  await t.test("is fenced by its successor, with the code that its version knows", async () => {
    const topic = await createTopic("fenced");
    const zombie = await startProducer(client, topic);
    await gets(zombie.produce(topic, ["zombie"]));
    const successor = await startProducer(client, topic);
    await gets(successor.produce(topic, ["successor"]));
    await gets(zombie.produce(topic, ["zombie"]), "INVALID_PRODUCER_EPOCH");
    for (const request of [
      zombie.end(true),
      zombie.init(),
      zombie.addPartitions(topic),
      zombie.addOffsets("g"),
    ])
      await gets(request, "PRODUCER_FENCED");
    const { errorCode } = await client.call(APIS.END_TXN, zombie.identity, 1);
    assert.equal(nameOfCode(errorCode), "INVALID_PRODUCER_EPOCH");
    zombie.protocol = 1;
    await gets(zombie.produce("default", ["zombie"]), "INVALID_PRODUCER_EPOCH");
    await gets(successor.end(true));
    assert.deepEqual(await read(topic), ["successor"]);
  });

  await t.test("is resumed in version 1 before or after its commit, as by Flink", async () => {
    const topic = await createTopic("resumed");
    const producer = await startProducer(client, topic);
    for (const value of ["after", "before"]) {
      await gets(producer.produce(topic, [value]));
      const resumed = producer.copy(await connect());
      resumed.protocol = 1;
      if (value === "after") await gets(producer.end(true));
      await gets(resumed.end(true));
    }
    assert.deepEqual(await read(topic), ["after", "before"]);
  });

  await t.test("does not have its next transaction ended by a delayed EndTxn", async () => {
    const topic = await createTopic("delayed");
    const abandoned = await startProducer(await connect(), topic, 1);
    await gets(abandoned.addPartitions(topic));
    const producer = abandoned.copy(await connect());
    await gets(producer.end(true));
    await gets(producer.addPartitions(topic));
    await gets(producer.produce(topic, ["aborted"]));
    await assert.rejects(abandoned.end(true), ConnectionClosed);
    await gets(producer.end(false));
    assert.deepEqual(await read(topic), []);
  });

  await t.test("has its compressed batches stored as they are", async () => {
    const topic = await createTopic("compressed");
    const producer = await startProducer(client, topic);
    const values = ["x".repeat(50_000)];
    await gets(
      producer.produce(topic, values, 0, {
        attributes: TRANSACTIONAL | 1,
        compress: (body) => gzipSync(body),
      }),
    );
    await gets(producer.end(true));
    assert.deepEqual(await read(topic), values);
    await client.call(APIS.API_VERSIONS, { clientSoftwareName: "kgo" }, 3);
    const topics = [{ topic, partitions: [{ partitionMaxBytes: 1 << 20 }] }];
    const { responses } = await client.call(APIS.FETCH, { isolationLevel: 1, topics }, 12);
    assert.equal(Buffer.from(responses[0]?.partitions[0]?.records ?? []).readInt16BE(21), 1);
  });

  await t.test("is refused what does not fit its transaction", async () => {
    const producer = await startProducer(client, "invalid", 1);
    await gets(
      producer.addPartitions("default", [0, 1]),
      "OPERATION_NOT_ATTEMPTED,UNKNOWN_TOPIC_OR_PARTITION",
    );
    await gets(producer.addPartitions("_proglog_transactions"), "UNKNOWN_TOPIC_OR_PARTITION");
    await gets(producer.end(true), "INVALID_TXN_STATE");
    await gets(producer.addPartitions("default"));
    await gets(producer.produce("default", ["open"]));
    await gets(
      producer.copy().produce("default", ["plain"], 0, { attributes: 0 }),
      "INVALID_TXN_STATE",
    );
    await gets(
      producer.produce("default", ["marker"], 0, { attributes: TRANSACTIONAL | 32 }),
      "INVALID_RECORD",
    );
    for (const timeoutMs of [0, 3_600_001])
      await gets(producer.init(timeoutMs), "INVALID_TRANSACTION_TIMEOUT");
    assert.ok(lines.some((line) => `${line["why"]}`.includes("transaction.timeout.ms must be")));
    for (const name of ["", "x".repeat(513)])
      await gets(new WireProducer(client, name).init(), "INVALID_REQUEST");
    for (const wrong of [{ producerId: -2 }, { producerId: 2 ** 62 }, { producerEpoch: -2 }]) {
      const other = producer.copy();
      other.identity = { ...producer.identity, ...wrong };
      await gets(other.init(), "INVALID_REQUEST");
      for (const request of [
        other.end(true),
        other.addOffsets("g"),
        other.commitOffset({ groupId: "g" }, "default", 1),
      ])
        await gets(request, "INVALID_PRODUCER_ID_MAPPING");
    }
  });
});

test("the coordinator reports every unknown outcome with a code after which all clients repeat the request", () => {
  for (const reason of Object.keys(REASONS) as Reason[]) {
    const error = new ProglogError(reason, "", { metadata: { outcome: "unknown" } });
    assert.equal(
      nameOfCode(errorFields(error, TRANSACTION_CODES).errorCode),
      "COORDINATOR_LOAD_IN_PROGRESS",
    );
  }
});

test("a server announces version 2 of the transaction protocol", async (t) => {
  const client = await (await startKafka(t)).connect();
  assert.deepEqual((await client.call(APIS.API_VERSIONS, {}, 3)).finalizedFeatures, [
    { name: "transaction.version", maxVersionLevel: 2, minVersionLevel: 2 },
  ]);
});
