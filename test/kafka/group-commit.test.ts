// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { JournalFile } from "../../src/journal/journal-file.ts";
import { CREATE_TOPICS, METADATA, PRODUCE } from "../../src/kafka/gen/messages.ts";
import { batchOf } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";

test("the partitions of a small Produce share one flush of the journal", async (t) => {
  const client = await (await startKafka(t)).connect();
  const [name, numPartitions, requestCount] = ["orders", 8, 20];
  await client.call(CREATE_TOPICS, { topics: [{ name, numPartitions, replicationFactor: 1 }] });
  const { topics } = await client.call(METADATA, { topics: [{ name }] });
  const records = batchOf(["a marked value"]);
  const partitionData = Array.from({ length: numPartitions }, (_, index) => ({ index, records }));
  const topicData = [{ topicId: topics[0]?.topicId, partitionData }];
  const { writeFlush } = JournalFile.prototype;
  let flushCount = 0;
  function counting(this: JournalFile, ...args: Parameters<typeof writeFlush>) {
    if (Buffer.concat(args[0]).includes("a marked value")) flushCount += 1;
    return writeFlush.apply(this, args);
  }
  t.mock.method(JournalFile.prototype, "writeFlush", counting);
  for (let request = 0; request < requestCount; request += 1)
    await client.call(PRODUCE, { acks: -1, topicData });
  assert.equal(flushCount, requestCount);
});
