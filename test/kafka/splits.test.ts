// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { allPartitions, partitionOfKey } from "../../src/base/partitions.ts";
import {
  CONSUMER_GROUP_HEARTBEAT,
  CREATE_PARTITIONS,
  METADATA,
  OFFSET_FETCH,
  SHARE_FETCH,
  SHARE_GROUP_HEARTBEAT,
} from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { batchOf, fetchFrom, produce, readBatches } from "./support/batches.ts";
import { commit, heartbeat, joinAlone } from "./support/groups.ts";
import { startKafka } from "./support/server.ts";
import { startProducer } from "./support/transactions.ts";
import { gets } from "./transactions/scene.ts";

const keyOf = (partition: number) =>
  allPartitions(99)
    .map((at) => `key-${at}`)
    .find((key) => partitionOfKey(Buffer.from(key), 4) === partition) ?? assert.fail();

/** Both are in partition 0 of 2. A split into 4 moves the second one to partition 2. */
const [STAYS, MOVES] = [keyOf(0), keyOf(2)];

const both = (value: string) => [STAYS, MOVES].map((key) => ({ key, value }));

test("Kafka's clients of a topic that splits", async (t) => {
  const { call, connect } = await startKafka(t);
  /** The server closes the connections that have used a topic before its split, so each request has its own. */
  const client = {
    call: async (...request) => await (await connect()).call(...request),
  } as Awaited<ReturnType<typeof connect>>;
  const create = (topic: string) =>
    call("TopicService/CreateTopic", { topic, settings: { partitions: 2 } });
  const split = async (name: string) => {
    const { results } = await client.call(CREATE_PARTITIONS, { topics: [{ name, count: 4 }] });
    assert.equal(results[0]?.errorCode, 0, `${results[0]?.errorMessage}`);
    const fetch = async () => (await fetchFrom(client, name, 0, { partition: 2 })).errorCode;
    await eventually("the leader of the child", fetch, { is: 0 });
  };
  const read = async (topic: string, partition: number) => {
    const fetched = await fetchFrom(client, topic, 0, { partition, isolationLevel: 1 });
    assert.equal(fetched.errorCode, 0);
    return fetched.records.map(({ key, value }) => `${key} ${value}`);
  };
  const offsetsOf = async (name: string) => {
    const topics = [{ name, partitionIndexes: [0, 2] }];
    const request = { groupId: name, topics, requireStable: true };
    const [topic] = (await client.call(OFFSET_FETCH, request, 7)).topics;
    return topic?.partitions.map(({ committedOffset }) => committedOffset);
  };

  await t.test("a producer with the old number stores no key in the wrong partition", async () => {
    await create("sent");
    const batch = (sequence: number, records: Parameters<typeof batchOf>[0]) =>
      batchOf(records, { producer: { id: 7, sequence } });
    const [before, unrelated] = [await connect(), await connect()];
    await produce(before, "sent", batch(0, both("old")));
    await split("sent");
    await before.closed;
    await unrelated.call(METADATA, { topics: [] });

    const after = await connect();
    const send = async (records: Uint8Array, partition = 0) => {
      const { baseOffset, errorCode } = await produce(after, "sent", records, partition);
      return [errorCode, baseOffset];
    };
    assert.deepEqual(await send(batch(0, both("old"))), [0, 0]);
    assert.deepEqual(await send(batch(2, both("late"))), [CODES.NOT_LEADER_OR_FOLLOWER, -1]);
    assert.deepEqual(await send(batch(2, both("late"))), [CODES.INVALID_RECORD, -1]);
    assert.deepEqual(await send(batch(2, [{ key: STAYS, value: "new" }])), [0, 2]);
    assert.deepEqual(await send(batch(0, [{ key: MOVES, value: "new" }]), 2), [0, 2]);
    assert.deepEqual(await read("sent", 0), [`${STAYS} old`, `${STAYS} new`]);
    assert.deepEqual(await read("sent", 2), [`${MOVES} old`, `${MOVES} new`]);
  });

  await t.test("groups continue in the children where they were in the parent", async () => {
    const name = "read";
    await create(name);
    const member = { memberId: "m", subscribedTopicNames: [name] };
    const consumer = { ...member, groupId: "c", rebalanceTimeoutMs: 60_000, topicPartitions: [] };
    const sharer = { ...member, groupId: "s" };
    const joined = await client.call(CONSUMER_GROUP_HEARTBEAT, consumer);
    const shared = await client.call(SHARE_GROUP_HEARTBEAT, sharer);
    const classic = await joinAlone(client, "classic", [name]);
    await produce(client, name, batchOf(both("old")));
    const running = { groupId: "c", memberId: "m", generationId: joined.memberEpoch };
    for (const group of [{ groupId: name }, classic, running])
      assert.equal(await commit(client, group, name, 1), 0);
    await split(name);
    assert.equal(await commit(client, { groupId: name }, name, 2), 0);
    assert.deepEqual(await offsetsOf(name), [2, 1]);

    assert.equal(await heartbeat(client, classic), CODES.REBALANCE_IN_PROGRESS);
    const topicId = joined.assignment?.topicPartitions[0]?.topicId ?? assert.fail();
    for (const { assignment } of [
      await client.call(CONSUMER_GROUP_HEARTBEAT, { ...consumer, memberEpoch: joined.memberEpoch }),
      await client.call(SHARE_GROUP_HEARTBEAT, { ...sharer, memberEpoch: shared.memberEpoch }),
    ])
      assert.deepEqual(assignment?.topicPartitions, [{ topicId, partitions: [0, 1, 2, 3] }]);
    for (const [partitionIndex, key] of [[0, STAYS] as const, [2, MOVES] as const]) {
      const topics = [{ topicId, partitions: [{ partitionIndex }] }];
      const request = { ...sharer, topics, maxRecords: 9, maxWaitMs: 60_000 };
      const acquired = (await client.call(SHARE_FETCH, request)).responses[0]?.partitions[0];
      const keys = readBatches(acquired?.records ?? null).records.map((one) => one.key);
      assert.deepEqual(keys, [key]);
    }
  });

  for (const isCommitted of [true, false]) {
    await t.test(`an open transaction ${isCommitted ? "commits" : "aborts"} in all`, async () => {
      const name = `open-${isCommitted}`;
      await create(name);
      const producer = await startProducer(client, name);
      await gets(producer.produce(name, both("open")));
      await gets(producer.commitOffset({ groupId: name }, name, 1));
      await split(name);
      await gets(producer.produce(name, [{ key: MOVES, value: "later" }], 2));
      assert.deepEqual(await read(name, 2), []);
      assert.deepEqual(await offsetsOf(name), [-1_000, -1_000]);
      await gets(producer.end(isCommitted));
      assert.deepEqual(await read(name, 0), isCommitted ? [`${STAYS} open`] : []);
      assert.deepEqual(await read(name, 2), isCommitted ? [`${MOVES} open`, `${MOVES} later`] : []);
      assert.deepEqual(await offsetsOf(name), isCommitted ? [1, 1] : [-1, -1]);
    });
  }

  await t.test("a request must choose the rule of one partition that they append to", async () => {
    const topic = "single";
    await call("TopicService/CreateTopic", { topic });
    const grow = (more = {}) =>
      call("TopicService/AddPartitions", { topic, partitions: 2, ...more });
    assert.equal((await grow({ validateOnly: true })).outcome, "ok");
    await produce(client, topic, batchOf(both("old")));
    assert.equal((await grow()).outcome, "SETTING_INVALID");
    const byClient = { partitioning: "PARTITIONING_CLIENT", validateOnly: true };
    assert.equal((await grow(byClient)).outcome, "ok");
    assert.equal((await grow({ partitioning: "PARTITIONING_KEY" })).outcome, "ok");
  });

  await t.test("a transaction that may have consumed foreign records cannot commit", async () => {
    const name = "input";
    await create(name);
    await produce(client, name, batchOf(both("old")));
    const producer = await startProducer(client, name);
    await split(name);
    const stage = () => producer.commitOffset({ groupId: name }, name, 2);
    await gets(stage(), "ILLEGAL_GENERATION");
    await gets(stage(), "ILLEGAL_GENERATION");
    await gets(producer.end(false));
    await gets(stage());
    await gets(producer.end(true));
    assert.deepEqual(await offsetsOf(name), [2, -1]);
  });
});
