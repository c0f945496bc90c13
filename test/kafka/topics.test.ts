// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { DESCRIBED_TOPICS_MAX } from "../../src/kafka/apis/topics.ts";
import {
  CREATE_ACLS,
  CREATE_TOPICS,
  DELETE_ACLS,
  DELETE_TOPICS,
  DESCRIBE_ACLS,
  FIND_COORDINATOR,
  LIST_PARTITION_REASSIGNMENTS,
  METADATA,
} from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { alter, createTopic, deleteRecords, describe, entriesOf } from "./support/admin.ts";
import { batchOf, fetchFrom, produce } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { WireClient } from "./support/wire-client.ts";

async function metadataOf(client: WireClient, name: string, allowAutoTopicCreation = true) {
  const { topics } = await client.call(METADATA, { topics: [{ name }], allowAutoTopicCreation });
  return topics[0] ?? assert.fail();
}

test("topics are administered on one server", async (t) => {
  const { call, connect, lines } = await startKafka(t, () => ({ "topics-max": "20" }));
  const client = await connect();

  await t.test(
    "a topic is partitioned by client, and its replication factor is a target",
    async () => {
      const created = await createTopic(client, "Orders", {
        numPartitions: 3,
        replicationFactor: 5,
      });
      assert.deepEqual([created.errorCode, created.errorMessage], [0, null]);
      assert.deepEqual([created.numPartitions, created.replicationFactor], [3, 5]);
      const { partitions, topicId } = await metadataOf(client, "Orders");
      assert.deepEqual([topicId, partitions.length], [created.topicId, 3]);
      for (const index of [0, 1, 2])
        assert.equal(
          (await produce(client, "Orders", batchOf([{ key: "k" }]), index)).errorCode,
          0,
        );
      const plain = await createTopic(client, "plain");
      assert.deepEqual([plain.numPartitions, plain.replicationFactor], [1, 3]);
    },
  );

  await t.test(
    "a topic whose settings are omitted has no number of partitions either",
    async () => {
      const topics = Array.from({ length: DESCRIBED_TOPICS_MAX + 1 }, (_, at) => ({
        name: `many-${at}`,
        numPartitions: 1,
        replicationFactor: 1,
      }));
      const response = await client.call(CREATE_TOPICS, { topics, validateOnly: true });
      const omitted = response.topics.filter(({ configs }) => configs === null);
      assert.deepEqual(
        omitted.map(({ errorCode, numPartitions }) => [errorCode, numPartitions]),
        [[0, -1]],
      );
    },
  );

  await t.test("validateOnly gives the same answers, and creates nothing", async () => {
    const cases = [
      ["plain", {}, "TOPIC_ALREADY_EXISTS"],
      ["a b", {}, "INVALID_TOPIC_EXCEPTION"],
      ["new~1", {}, "INVALID_TOPIC_EXCEPTION"],
      ["_cluster", {}, "INVALID_TOPIC_EXCEPTION"],
      ["new", { numPartitions: 0 }, "INVALID_PARTITIONS"],
      ["new", { numPartitions: 2 ** 31 - 1 }, "INVALID_PARTITIONS"],
      ["new", { numPartitions: 16 }, "POLICY_VIOLATION"],
      ["new", { replicationFactor: 0 }, "INVALID_REPLICATION_FACTOR"],
      ["new", { replicationFactor: 8 }, "INVALID_REPLICATION_FACTOR"],
      ["new", { assignments: [{ brokerIds: [1] }] }, "INVALID_REPLICA_ASSIGNMENT"],
      ["new", { configs: entriesOf({ "retention.ms": null }) }, "INVALID_CONFIG"],
    ] as const;
    for (const [name, fields, code] of cases) {
      const [tried, done] = [
        await createTopic(client, name, fields, true),
        await createTopic(client, name, fields),
      ];
      assert.deepEqual(tried, done);
      assert.equal(done.errorCode, CODES[code], `${done.errorMessage}`);
      assert.ok(done.errorMessage);
    }
    assert.equal((await createTopic(client, "new", { numPartitions: 15 }, true)).errorCode, 0);
    // Nor is it created on first use.
    assert.equal((await metadataOf(client, "new")).errorCode, CODES.UNKNOWN_TOPIC_OR_PARTITION);
  });

  await t.test("each item of a request has its own result and audit line", async () => {
    lines.length = 0;
    const names = ["one", "twice", "two", "twice"];
    const topics = names.map((name) => ({ name, numPartitions: 1, replicationFactor: 1 }));
    const created = await client.call(CREATE_TOPICS, { topics }, 2);
    assert.deepEqual(
      created.topics.map(({ errorCode, name }) => [name, errorCode]),
      [
        ["one", 0],
        ["twice", CODES.INVALID_REQUEST],
        ["two", 0],
      ],
    );
    const deleted = await client.call(DELETE_TOPICS, { topicNames: ["one", "twice", "two"] }, 4);
    assert.deepEqual(
      deleted.responses.map(({ errorCode }) => errorCode),
      [0, CODES.UNKNOWN_TOPIC_OR_PARTITION, 0],
    );
    const changes = lines.filter(({ message }) => message === "Made a change");
    assert.deepEqual(changes.map((line) => `${line["method"]} ${line["subject"]}`).sort(), [
      ...["kafka/CreateTopics one", "kafka/CreateTopics two"],
      ...["kafka/DeleteTopics one", "kafka/DeleteTopics two"],
    ]);
  });

  await t.test("deleting the default topic gets an error that is not retriable", async () => {
    const { responses } = await client.call(DELETE_TOPICS, { topicNames: ["default"] }, 4);
    assert.equal(responses[0]?.errorCode, CODES.POLICY_VIOLATION);
  });

  await t.test("an ID never deletes a later topic of the same name", async () => {
    const { topicId } = await createTopic(client, "again", { numPartitions: 2 });
    const remove = async (name: string | null) => {
      const { responses } = await client.call(DELETE_TOPICS, { topics: [{ name, topicId }] });
      return responses.map((one) => [one.name, one.topicId, one.errorCode]);
    };
    assert.deepEqual(await remove("again"), [["again", topicId, CODES.INVALID_REQUEST]]);
    assert.deepEqual(await remove(null), [["again", topicId, 0]]);
    await createTopic(client, "again");
    assert.deepEqual(await remove(null), [[null, topicId, CODES.UNKNOWN_TOPIC_ID]]);
    assert.equal((await metadataOf(client, "again")).errorCode, 0);
  });

  await t.test("DeleteRecords trims one partition", async () => {
    await produce(client, "Orders", batchOf(["b", "c"]), 1);
    assert.deepEqual(await deleteRecords(client, "Orders", 2, 1), [0, 2]);
    assert.deepEqual(await deleteRecords(client, "Orders", 1, 1), [0, 2]);
    for (const offset of [4, -2, 2 ** 62]) {
      const outcome = await deleteRecords(client, "Orders", offset, 1);
      assert.deepEqual(outcome, [CODES.OFFSET_OUT_OF_RANGE, -1]);
    }
    assert.deepEqual(await deleteRecords(client, "Orders", -1, 1), [0, 3]);
    assert.equal((await fetchFrom(client, "Orders", 0)).records.length, 1);
    const missing = await deleteRecords(client, "Orders", 0, 3);
    assert.deepEqual(missing, [CODES.UNKNOWN_TOPIC_OR_PARTITION, -1]);
    await alter(client, "Orders", { "cleanup.policy": "compact" });
    assert.deepEqual(await deleteRecords(client, "Orders", 1), [CODES.POLICY_VIOLATION, -1]);
  });

  await t.test("what is not supported is refused with a code and a message", async () => {
    const created = await client.call(CREATE_ACLS, { creations: [{}] });
    const deleted = await client.call(DELETE_ACLS, { filters: [{}] });
    const found = async (keyType: number) =>
      (await client.call(FIND_COORDINATOR, { keyType, coordinatorKeys: ["k"] })).coordinators[0];
    const cases = [
      [await client.call(DESCRIBE_ACLS, {}), "SECURITY_DISABLED", /no Kafka ACLs/],
      [created.results[0], "SECURITY_DISABLED", /no Kafka ACLs/],
      [deleted.filterResults[0], "SECURITY_DISABLED", /no Kafka ACLs/],
      [await found(2), "INVALID_REQUEST", /Only groups/],
    ] as const;
    for (const [fields, code, message] of cases) {
      assert.equal(fields?.errorCode, CODES[code]);
      assert.match(fields.errorMessage ?? "", message);
    }
    assert.equal((await call("TopicService/GetTopic", { topic: "plain" })).outcome, "ok");
  });
});

test("a topic is created on first use if the server, the client and the grants allow it", async (t) => {
  const flags = () => ({ "kafka-auto-create-partitions": "2" });
  const { admin, connect, token } = await startKafka(t, flags);
  const grants = [{ actions: ["ACTION_PRODUCE"], topic: "*" }];
  const [manager, producer] = [await connect(admin), await connect(await token("p", { grants }))];
  assert.equal((await metadataOf(producer, "a")).errorCode, CODES.TOPIC_AUTHORIZATION_FAILED);
  assert.equal((await metadataOf(manager, "a", false)).errorCode, CODES.UNKNOWN_TOPIC_OR_PARTITION);
  const both = await Promise.all([metadataOf(manager, "a"), metadataOf(await connect(admin), "a")]);
  assert.ok(both.some(({ partitions }) => partitions.length === 2));
  assert.ok(both.every(({ errorCode }) => [0, CODES.LEADER_NOT_AVAILABLE].includes(errorCode)));
  assert.equal((await metadataOf(producer, "a")).partitions.length, 2);
  assert.equal((await createTopic(manager, "b")).numPartitions, 2);
});

test("every server of three administers topics", async (t) => {
  const dir = makeDirectory();
  const servers: LocalServer[] = [];
  const clients: WireClient[] = [];
  t.after(async () => {
    for (const client of clients) client.close();
    await Promise.all(servers.map((server) => server.stop()));
    removeDirectory(dir);
  });
  for (const name of ["a", "b", "c"]) {
    const flags = { sync: "none", ...(servers[0] && { join: servers[0].address }) };
    const server = await LocalServer.start(`${dir}/${name}`, flags);
    servers.push(server);
    clients.push(await WireClient.connect(server.address));
  }
  const [first = assert.fail(), second = assert.fail(), third = assert.fail()] = clients;

  // Each server holds one partition, so it has to forward to the others.
  const configs = entriesOf({ "retention.ms": "60000", "segment.bytes": "2000000" });
  const layout = { numPartitions: 3, replicationFactor: 1 };
  const { topicId } = await createTopic(second, "wide", { ...layout, configs });
  await eventually(
    "the topic's ID in the metadata",
    async () => (await metadataOf(third, "wide")).topicId === topicId,
  );
  assert.equal((await createTopic(third, "wide")).errorCode, CODES.TOPIC_ALREADY_EXISTS);
  const changes = { "retention.ms": null, "retention.bytes": "5000000" };
  assert.equal((await alter(third, "wide", changes)).errorCode, 0);
  for (const client of clients) {
    const { own } = await describe(client, "wide");
    assert.deepEqual(own, { "retention.bytes": "5000000", "segment.bytes": "2000000" });
  }
  for (const partition of [0, 1, 2]) {
    const shown = await fetch(`http://${servers[0]?.address}/proglog.v1.TopicService/GetTopic`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ topic: `wide~${partition}` }),
    });
    assert.match(await shown.text(), /"retentionBytes":"5000000"/);
  }
  const codes = await Promise.all(
    clients.map(async (one) => (await deleteRecords(one, "wide", -1))[0]),
  );
  assert.deepEqual(codes.sort(), [0, CODES.NOT_LEADER_OR_FOLLOWER, CODES.NOT_LEADER_OR_FOLLOWER]);

  const inSync = async (value: string) =>
    await createTopic(second, "safe", { configs: entriesOf({ "min.insync.replicas": value }) });
  assert.match(`${(await inSync("3")).errorMessage}`, /majority.*2 of 3/);
  assert.equal((await inSync("2")).errorCode, 0);
  assert.equal((await describe(second, "safe")).all["min.insync.replicas"], "2");
  assert.equal(
    (await third.call(DELETE_TOPICS, { topics: [{ name: null, topicId }] })).responses[0]
      ?.errorCode,
    0,
  );
  assert.equal((await alter(first, "wide", changes)).errorCode, CODES.UNKNOWN_TOPIC_OR_PARTITION);

  // A move to a server that has stopped does not complete.
  const moving = async () =>
    (await first.call(LIST_PARTITION_REASSIGNMENTS, { topics: null })).topics;
  await createTopic(first, "moved", { replicationFactor: 1 });
  await eventually("the moves to end", async () => (await moving()).length, { is: 0 });
  const { brokers, topics } = await first.call(METADATA, { topics: [{ name: "moved" }] });
  const ids = servers.map(
    ({ address }) => brokers.find(({ port }) => address.endsWith(`:${port}`))?.nodeId,
  );
  const from = ids.indexOf(topics[0]?.partitions[0]?.replicaNodes[0]);
  const to = from === 2 ? 1 : 2;
  const [source = "", target = ""] = [servers[from]?.address, servers[to]?.address];
  await servers.splice(to, 1)[0]?.stop();
  const moved = await servers[0]?.run(["cluster", "move", "moved", source, target]);
  assert.equal(moved?.code, 0, moved?.stderr);
  await eventually("a move to begin", async () => (await moving()).length > 0);
  const { removingReplicas, replicas } = (await moving())[0]?.partitions[0] ?? assert.fail();
  assert.deepEqual([replicas, removingReplicas], [[ids[to], ids[from]], [ids[from]]]);
});
