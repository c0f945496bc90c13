import assert from "node:assert/strict";
import { CREATE_TOPICS, FETCH } from "../../../src/kafka/gen/messages.ts";
import { readBatches } from "../support/batches.ts";
import { startKafka } from "../support/server.ts";

/** A server, and a connection of its administrator. */
export async function startScene(...options: Parameters<typeof startKafka>) {
  const started = await startKafka(...options);
  const client = await started.connect(started.admin);
  const createTopic = async (name: string, numPartitions = 1) => {
    const topics = [{ name, numPartitions, replicationFactor: 1 }];
    assert.equal((await client.call(CREATE_TOPICS, { topics })).topics[0]?.errorCode, 0);
    return name;
  };
  /** The committed values. */
  const read = async (topic: string, partition = 0) => {
    const values: unknown[] = [];
    for (let fetchOffset = 0; fetchOffset >= 0;) {
      const topics = [
        { topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: 1 << 20 }] },
      ];
      const { responses } = await client.call(FETCH, { isolationLevel: 1, topics }, 12);
      const found = responses[0]?.partitions[0];
      assert.equal(found?.errorCode, 0);
      const fetched = readBatches(found.records);
      values.push(...fetched.records.map(({ value }) => value));
      fetchOffset = fetched.position ?? -1;
    }
    return values;
  };
  return { ...started, client, createTopic, read };
}

/** Asserts the name of a request's code. */
export async function gets(request: Promise<string>, expected = "NONE"): Promise<void> {
  assert.equal(await request, expected);
}
