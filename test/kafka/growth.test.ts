// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import {
  CONSUMER_GROUP_HEARTBEAT,
  CREATE_PARTITIONS,
  DELETE_TOPICS,
  FETCH,
  METADATA,
  SHARE_FETCH,
  SHARE_GROUP_HEARTBEAT,
} from "../../src/kafka/gen/messages.ts";
import { createTopic } from "./support/admin.ts";
import { batchOf, produce, readBatches } from "./support/batches.ts";
import { commit, committed } from "./support/groups.ts";
import { startKafka } from "./support/server.ts";

test("CreatePartitions", async (t) => {
  const { call, connect } = await startKafka(t, () => ({ "topics-max": "20" }));
  const client = await connect();
  const grow = async (name: string, count: number, validateOnly = false) => {
    const { results } = await client.call(CREATE_PARTITIONS, {
      topics: [{ name, count }],
      validateOnly,
    });
    return results[0] ?? assert.fail();
  };
  const describe = async (name: string) => {
    const [topic] = (await client.call(METADATA, { topics: [{ name }] })).topics;
    return [topic?.topicId, topic?.partitions.length];
  };

  for (const numPartitions of [1, 2]) {
    await t.test(
      `a topic that grows from ${numPartitions} keeps its UUID, producers and groups`,
      async () => {
        const name = `orders-${numPartitions}`;
        const { topicId } = await createTopic(client, name, { numPartitions });
        const batch = batchOf(["old"], { producer: { id: 7, sequence: 0 } });
        await produce(client, name, batch);
        assert.equal(await commit(client, { groupId: name }, name, 1), 0);
        const member = { memberId: "m", subscribedTopicNames: [name] };
        const consumer = {
          ...member,
          groupId: `consumer-${name}`,
          rebalanceTimeoutMs: 60_000,
          topicPartitions: [],
        };
        const sharer = { ...member, groupId: `share-${name}` };
        const joined = await client.call(CONSUMER_GROUP_HEARTBEAT, consumer);
        const shared = await client.call(SHARE_GROUP_HEARTBEAT, sharer);

        assert.equal((await grow(name, 3, true)).errorCode, 0);
        assert.deepEqual(await describe(name), [topicId, numPartitions]);
        assert.equal((await grow(name, 3)).errorCode, 0);
        assert.deepEqual(await describe(name), [topicId, 3]);

        assert.equal((await produce(client, name, batch)).baseOffset, 0);
        await produce(client, name, batchOf(["new"]), 2);
        const partitions = [0, 1, 2].map((partition) => ({ partition, partitionMaxBytes: 1_000 }));
        const { responses } = await client.call(FETCH, { topics: [{ topicId, partitions }] });
        assert.deepEqual(responses[0]?.partitions.map(valuesOf), [["old"], [], ["new"]]);
        assert.deepEqual(await committed(client, name, name), [0, 1]);
        const start = { topic: name, group: name, lastRecords: 0 };
        const reset = await call("GroupService/ResetKafkaOffsets", start);
        assert.match(JSON.stringify(reset), /"partition":2,"offset":"1"/);
        for (const { assignment } of [
          await client.call(CONSUMER_GROUP_HEARTBEAT, {
            ...consumer,
            memberEpoch: joined.memberEpoch,
          }),
          await client.call(SHARE_GROUP_HEARTBEAT, { ...sharer, memberEpoch: shared.memberEpoch }),
        ])
          assert.deepEqual(assignment?.topicPartitions, [{ topicId, partitions: [0, 1, 2] }]);
        const topics = [{ topicId, partitions: [{ partitionIndex: 2 }] }];
        const acquired = await client.call(SHARE_FETCH, {
          ...sharer,
          topics,
          maxRecords: 9,
          maxWaitMs: 60_000,
        });
        assert.deepEqual(acquired.responses[0]?.partitions.map(valuesOf), [["new"]]);
        const deleted = await client.call(DELETE_TOPICS, { topics: [{ name: null, topicId }] });
        assert.equal(deleted.responses[0]?.errorCode, 0);
      },
    );
  }

  await t.test("only a topic that has enough partitions gets INVALID_PARTITIONS", async () => {
    await call("TopicService/CreateTopic", { topic: "keyed", settings: { partitions: 2 } });
    for (const name of ["plain", "ordered"]) await createTopic(client, name);
    await call("GroupService/CreateGroup", {
      topic: "ordered",
      group: "g",
      settings: { order: "GROUP_ORDER_TOTAL" },
    });
    for (const [name, count, code, message] of [
      ["keyed", 2, "INVALID_PARTITIONS", /already has 2/],
      ["keyed", -1, "INVALID_PARTITIONS", /cannot be removed/],
      ["keyed", 3, "POLICY_VIOLATION", /partitioned by key.*multiple of 2/],
      ["ordered", 2, "POLICY_VIOLATION", /"g" has total order/],
      ["plain", 2 ** 31 - 1, "POLICY_VIOLATION", /limit is 1024/],
      ["plain", 20, "POLICY_VIOLATION", /limit of 20/],
      ["default", 2, "POLICY_VIOLATION", /reserved/],
      ["missing", 2, "UNKNOWN_TOPIC_OR_PARTITION", /does not exist/],
      ["keyed~0", 3, "UNKNOWN_TOPIC_OR_PARTITION", /not valid/],
    ] as const) {
      const { errorCode, errorMessage } = await grow(name, count);
      assert.match(`${errorMessage}`, message);
      assert.equal(errorCode, CODES[code]);
    }
  });
});

function valuesOf({ records }: { readonly records: Uint8Array | null }) {
  return readBatches(records).records.map(({ value }) => value);
}
