// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { FinishedProducers } from "../../../src/topics/producers/finished-producers.ts";
import { KafkaProducerTable } from "../../../src/topics/producers/kafka-producers.ts";
import { eventually } from "../../support/eventually.ts";
import { startProducer } from "../support/transactions.ts";
import { gets, startScene } from "./scene.ts";

test("a delayed batch of an evicted producer stays out of its next transaction", async (t) => {
  const { client, createTopic, read } = await startScene(t);
  const topic = await createTopic("results");
  const producer = await startProducer(client, "old", 1);
  const delayed = producer.copy();
  await gets(producer.addPartitions(topic));
  await gets(producer.produce(topic, ["a"]));
  await gets(producer.end(true));

  let isEvicted = false;
  const { evictBeyond } = FinishedProducers.prototype;
  t.mock.method(KafkaProducerTable.prototype, "needsPacking", () => !isEvicted);
  t.mock.method(FinishedProducers.prototype, "evictBeyond", function (this: FinishedProducers) {
    isEvicted ||= this.count > 0;
    evictBeyond.call(this, 0);
  });
  await eventually("the eviction", () => isEvicted);
  await gets(producer.addPartitions(topic));
  await gets(delayed.produce(topic, ["a"]), "NOT_LEADER_OR_FOLLOWER");
  await gets(producer.end(true));

  // A new producer must repeat its first batch only in version 1 of the protocol.
  for (const protocol of [1, 2] as const) {
    const other = await startProducer(client, `new-${protocol}`, protocol);
    if (protocol === 1) {
      await gets(other.addPartitions(topic));
      await gets(other.copy().produce(topic, ["1"]), "NOT_LEADER_OR_FOLLOWER");
    }
    await gets(other.produce(topic, [`${protocol}`]));
    await gets(other.end(true));
  }
  assert.deepEqual(await read(topic), ["a", "1", "2"]);
});
