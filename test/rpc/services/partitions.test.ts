// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { partitionOfId, partitionOfKey } from "../../../src/base/partitions.ts";
import {
  LogService,
  ProduceStreamRequestSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: a caller that knows nothing of partitions gets the right partition or a refusal, never a part of the topic.
// Method: three servers in processes of their own. Each partition has one replica, so most calls are forwarded.

const COUNT = 6;
const dir = makeDirectory();
const addresses: string[] = [];
const servers: RealServer[] = [];

before(async () => {
  for (let count = 0; count < 3; count += 1) addresses.push(`127.0.0.1:${await freePort()}`);
  const flags = ["--join", addresses.join(","), "--bootstrap-expect", "3"];
  const started = addresses.map((address, at) =>
    RealServer.start(join(dir, `${at}`), ["--listen", address, ...flags]),
  );
  servers.push(...(await Promise.all(started)));
  await eventually("a healthy cluster", async () => {
    const { problems, servers: count } = await call("ClusterService/GetStatus", {});
    return (problems?.length === 0 && count === 3) || undefined;
  });
});
after(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  killLeftovers();
  removeDirectory(dir);
});

// biome-ignore lint/suspicious/noExplicitAny: the responses of many methods, as JSON
type Json = any;

/** @returns the response, or the reason, the metadata and the message of the error */
async function call(method: string, body: object, headers = {}, server = 0): Promise<Json> {
  const response = await fetch(`http://${addresses[server]}/proglog.v1.${method}`, {
    method: "POST",
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers },
  });
  const json: Json = await response.json();
  return response.ok ? json : { ...json.details[0].debug, message: json.message };
}

async function createTopic(topic: string, more = {}): Promise<string> {
  const settings = { partitions: COUNT, replicationFactor: 1, ...more };
  const created = await call("TopicService/CreateTopic", { topic, settings });
  assert.equal(created.topic?.name, topic, created.message);
  return created.topic.id;
}

/** Waits until every server lists `count` topics with the prefix, because followers apply changes after the leader. */
function awaitListed(namePrefix: string, count: number): Promise<Json[]> {
  return eventually(`${count} topics at every server`, async () => {
    const lists = await Promise.all(
      addresses.map((_, server) => call("TopicService/ListTopics", { namePrefix }, {}, server)),
    );
    return lists.every(({ topics }) => topics.length === count) && lists[0].topics;
  });
}

const produce = (topic: string, keys: readonly string[], more = {}, headers = {}) =>
  call(
    "LogService/Produce",
    { topic, records: keys.map((key) => ({ key: btoa(key), value: btoa(key) })), ...more },
    headers,
  );

const partitionOf = (key: string) => partitionOfKey(Buffer.from(key), COUNT) ?? -1;
const keysIn = (partition: number) =>
  Array.from({ length: 100 }, (_, at) => `key-${at}`).filter(
    (key) => partitionOf(key) === partition,
  );
const keyIn = (partition: number) => keysIn(partition)[0] ?? "";

async function sizesOf(topic: string): Promise<number[]> {
  const { partitions } = await call("TopicService/GetTopic", { topic });
  return partitions.map(({ status }: Json) => Number(status.nextOffset));
}

/** Batches without keys skip a partition until its leader is known, whereas a read waits for it. */
async function awaitLeaders(topic: string): Promise<void> {
  for (let partition = 0; partition < COUNT; partition += 1) {
    const { records } = await call("LogService/Consume", { topic: `${topic}~${partition}` });
    assert.deepEqual(records, []);
  }
}

test("everything on one key is routed to its partition by every server", async () => {
  const topic = "_Keys.v1";
  const id = await createTopic(topic);
  for (let partition = 0; partition < COUNT; partition += 1) {
    const [key = "", other = ""] = keysIn(partition);
    const appended = await produce(topic, [key, other, ""], { topicId: id });
    assert.deepEqual([appended.partition, appended.lastOffset], [partition, "2"]);
    const read = await call("LogService/Consume", { topic, key: btoa(key) }, {}, 1);
    assert.deepEqual([read.partition, read.records.length], [partition, 1]);
    const keys = [btoa(key), btoa(other)];
    const latest = await call("LogService/GetLatest", { topic, keys }, {}, 2);
    assert.deepEqual([latest.partition, latest.topicId], [partition, read.topicId]);
    const condition = {
      topicId: latest.topicId,
      unchangedKeys: keys,
      unchangedSince: latest.readOffset,
    };
    assert.equal((await produce(topic, [key], condition)).firstOffset, "3");
    assert.equal((await produce(topic, [key], condition)).reason, "KEY_CHANGED");
    // The position of one partition is not valid in another.
    const elsewhere = { topic, key: btoa(keyIn((partition + 1) % COUNT)), topicId: read.topicId };
    assert.equal((await call("LogService/Consume", elsewhere)).reason, "TOPIC_REPLACED");
  }
});

test("requests that select no partition, or several, are refused and append nothing", async () => {
  const topic = "refusals";
  const topicId = await createTopic(topic);
  const [one, two] = [keyIn(1), keyIn(2)];
  const unselected = [
    call("LogService/Consume", { topic, offset: 1 }),
    call("LogService/OpenProducer", { topic, producerId: "p" }),
    call("TopicService/FindOffset", { topic }),
    call("TopicService/TrimTopic", { topic }),
    call("BackupService/CaptureTopic", { topic }),
    produce(topic, [one], { expectedNextOffset: 0 }),
    produce(topic, [one], { fencingToken: 1 }),
    produce(topic, [one], { producer: { id: "p", epoch: 1 } }),
  ];
  for (const { reason, metadata } of await Promise.all(unselected)) {
    assert.equal(reason, "PARTITION_REQUIRED");
    assert.deepEqual(metadata, { topic, topicId, partitionCount: `${COUNT}`, partitioning: "key" });
  }
  const condition = { topicId, unchangedKeys: [btoa(two)], unchangedSince: 0 };
  const forWrite = /Split the request.*TransactionService\.Commit/;
  const forRead = /Split the keys by partition$/;
  for (const [response, advice] of [
    [produce(topic, [one], condition), forWrite],
    [call("LogService/GetLatest", { topic, keys: [btoa(one), btoa(two)], readOffset: 0 }), forRead],
  ] as const) {
    const { reason, metadata, message } = await response;
    assert.deepEqual([reason, metadata.key, metadata.otherKey], ["KEYS_SPAN_PARTITIONS", one, two]);
    assert.match(message, advice);
  }
  const misplaced = [
    produce(`${topic}~1`, [one, two]),
    produce(`${topic}~1`, [one], condition),
    call("LogService/Consume", { topic: `${topic}~1`, key: btoa(two) }),
    call("LogService/GetLatest", { topic: `${topic}~1`, keys: [btoa(two)] }),
  ];
  for (const { reason, metadata, message } of await Promise.all(misplaced)) {
    assert.deepEqual([reason, metadata.expectedPartition], ["WRONG_PARTITION", "2"]);
    assert.match(message, /partitioner=murmur2_random.*PARTITIONING_CLIENT/);
  }
  assert.equal((await produce(`${topic}~${COUNT}`, [""])).reason, "TOPIC_NOT_FOUND");
  assert.equal((await produce(`${topic}~01`, [""])).reason, "TOPIC_NAME_INVALID");
  assert.deepEqual(await sizesOf(topic), Array(COUNT).fill(0));
});

test("batches without keys take turns, unless they have an ID", async () => {
  const topic = "keyless";
  await createTopic(topic);
  await awaitLeaders(topic);
  for (let batch = 0; batch < COUNT; batch += 1) await produce(topic, ["", ""]);
  assert.deepEqual(await sizesOf(topic), Array(COUNT).fill(2));
  for (const id of ["a", "b", "c", "d"]) {
    const first = await produce(topic, ["", "", ""], {}, { "idempotency-key": id });
    assert.deepEqual([first.partition, first.duplicate], [partitionOfId(id, COUNT), false]);
    const again = await produce(topic, [""], { recordOptions: [{ id }] });
    assert.deepEqual([again.partition, again.duplicate], [first.partition, true]);
  }
});

test("Idempotency-Key selects a partition only if the keys and IDs of the records do not", async () => {
  const topic = "idempotent";
  await createTopic(topic);
  for (const id of ["a", "b", "c", "d"]) {
    const headers = { "idempotency-key": `header-${id}` };
    const own = await produce(topic, [""], { recordOptions: [{ id }] }, headers);
    assert.equal(own.partition, partitionOfId(id, COUNT));
    const mixed = () => produce(topic, [keyIn(3), ""], {}, headers);
    assert.equal((await mixed()).partition, 3);
    assert.equal((await mixed()).duplicate, true);
  }
});

test("plain HTTP appends without a key take turns too, unless they have an ID", async () => {
  const topic = "lines";
  await createTopic(topic);
  await awaitLeaders(topic);
  const post = (server: number, headers = {}) =>
    fetch(`http://${addresses[server]}/streams/${topic}`, {
      method: "POST",
      body: "[1, 2]",
      headers: { "content-type": "application/json", ...headers },
    });
  for (let batch = 0; batch < COUNT; batch += 1) assert.equal((await post(0)).status, 204);
  assert.deepEqual(await sizesOf(topic), Array(COUNT).fill(2));
  for (const server of [0, 1, 2]) {
    const { headers } = await post(server, { "idempotency-key": "hook-1" });
    assert.equal(headers.get("proglog-partition"), `${partitionOfId("hook-1", COUNT)}`);
    assert.equal(headers.get("idempotent-replayed"), `${server > 0}`);
  }
});

test("a topic that is partitioned by client takes any key in a named partition, and otherwise hashes it", async () => {
  const topic = "by-client";
  await createTopic(topic, { partitioning: "PARTITIONING_CLIENT" });
  assert.equal((await produce(`${topic}~0`, [keyIn(1), keyIn(2)])).partition, 0);
  const key = btoa(keyIn(1));
  assert.equal((await call("LogService/Consume", { topic: `${topic}~0`, key })).records.length, 1);
  assert.equal((await produce(topic, [keyIn(3)])).partition, 3);
  const refused = await produce(topic, ["k"], { producer: { id: "p", epoch: 1 } });
  assert.deepEqual(
    [refused.reason, refused.metadata.partitioning],
    ["PARTITION_REQUIRED", "client"],
  );
});

test("a DELETE on a topic that is partitioned by client ends the stream in all partitions", async () => {
  const topic = "streams-by-client";
  await createTopic(topic, { partitioning: "PARTITIONING_CLIENT" });
  const send = async (method: string, name: string, body?: string) => {
    const request = { method, headers: { "content-type": "text/plain" }, ...(body && { body }) };
    return (await fetch(`http://${addresses[0]}/streams/${name}/chat`, request)).status;
  };
  // The stream of partition 1 has only a state.
  assert.deepEqual(
    [await send("PUT", `${topic}~1`), await send("POST", `${topic}~4`, "a")],
    [201, 204],
  );
  assert.equal(await send("DELETE", topic), 204);
  assert.equal(await send("HEAD", `${topic}~1`), 404);
  const { results } = await call("LogService/GetLatest", {
    topic: `${topic}~4`,
    keys: [btoa("chat")],
  });
  assert.equal(results[0].record.record.deletion, true);
  assert.equal(await send("DELETE", topic), 404);
  assert.equal((await sizesOf(topic)).filter((size) => size > 0).length, 2);
});

test("a stream of appends stays in the partition of its first batch", async () => {
  const topic = "streamed";
  await createTopic(topic);
  for (const [partition, address] of addresses.entries()) {
    const baseUrl = `http://${address}`;
    const sessionManager = new Http2SessionManager(baseUrl);
    const client = createClient(LogService, createGrpcTransport({ baseUrl, sessionManager }));
    const keys = [keyIn(5), "", keyIn(5), keyIn(partition)];
    const batches = keys.map((key) => ({ topic, records: [{ key: Buffer.from(key) }] }));
    const seen: (number | undefined)[] = [];
    const requests = async function* () {
      yield create(ProduceStreamRequestSchema, { batches });
    };
    await assert.rejects(
      async () => {
        for await (const { acknowledgements } of client.produceStream(requests()))
          seen.push(...acknowledgements.map((one) => one.partition));
      },
      (error) => error instanceof ConnectError && /belongs to partition/.test(error.message),
    );
    sessionManager.abort();
    assert.deepEqual(seen, [5, 5, 5]);
  }
  assert.deepEqual(await sizesOf(topic), [0, 0, 0, 0, 0, 9]);
});

test("an HTTP stream keeps its state and its evicted producers in the partition of its key", async () => {
  const topic = "http";
  await createTopic(topic);
  const key = keyIn(4);
  const send = (method: string, server: number, body: string | null, headers = {}) =>
    fetch(`http://${addresses[server % 3]}/streams/${topic}/${key}`, {
      method,
      body,
      headers: { "content-type": "text/plain", ...headers },
    });
  const producer = (id: number) => ({
    "producer-id": `p${id}`,
    "producer-epoch": "0",
    "producer-seq": "0",
  });
  assert.equal((await send("PUT", 0, null)).status, 201);
  const producers = 70;
  for (let id = 0; id < producers; id += 1)
    assert.equal((await send("POST", id, "x", producer(id))).status, 200);
  for (const server of [0, 1, 2]) {
    assert.equal((await send("POST", server, "x", producer(0))).status, 204);
    assert.equal(await (await send("GET", server, null)).text(), "x".repeat(producers));
  }
  const used = (await sizesOf(topic)).flatMap((size, partition) => (size > 0 ? [partition] : []));
  assert.deepEqual(used, [4]);
});

test("a topic is listed, changed and deleted as one, and can return with other partitions", async () => {
  const topic = "whole";
  const topicId = await createTopic(topic);
  await createTopic("whole.1", { partitions: 1 });
  const topics = await awaitListed(topic, 2);
  const listed = topics.map(({ name, settings }: Json) => [name, settings.partitions]);
  assert.deepEqual(listed, [
    [topic, COUNT],
    ["whole.1", undefined],
  ]);
  assert.equal((await call("TopicService/CreateTopic", { topic })).reason, "TOPIC_EXISTS");

  const update = (name: string, settings: object) =>
    call("TopicService/UpdateTopic", { topic: name, settings });
  assert.equal(
    (await update(topic, { maxRecordBytes: 2_048, partitions: COUNT })).topic.id,
    topicId,
  );
  for (let partition = 0; partition < COUNT; partition += 1) {
    const got = await call("TopicService/GetTopic", { topic: `${topic}~${partition}` });
    assert.equal(got.topic.settings.maxRecordBytes, 2_048);
  }
  assert.equal((await update(topic, { partitions: 7 })).reason, "SETTING_INVALID");
  const grown = await update("whole.1", { partitions: 7 });
  assert.equal(grown.reason, "SETTING_INVALID");
  assert.match(grown.message, /TopicService\.AddPartitions/);
  assert.equal((await update(`${topic}~0`, { maxRecordBytes: 4_096 })).reason, "FIELD_INVALID");
  assert.equal(
    (await call("TopicService/DeleteTopic", { topic: `${topic}~0` })).reason,
    "FIELD_INVALID",
  );

  assert.deepEqual(await call("TopicService/DeleteTopic", { topic, topicId }), {
    unarchivedPartitions: [],
  });
  await awaitListed(topic, 1);
  assert.equal((await produce(`${topic}~1`, [""])).reason, "TOPIC_NOT_FOUND");
  await createTopic(topic, { partitions: 1 });
  assert.equal((await produce(topic, ["a"], { topicId })).reason, "TOPIC_REPLACED");
  assert.equal((await produce(topic, [keyIn(1), keyIn(2)])).lastOffset, "1");

  // A reader of that topic learns that its position is void, and not that it needs another client.
  const position = { topic, topicId: (await call("LogService/Consume", { topic })).topicId };
  await call("TopicService/DeleteTopic", { topic });
  await awaitListed(topic, 1);
  await createTopic(topic);
  assert.equal((await call("LogService/Consume", position)).reason, "TOPIC_REPLACED");
});

test("while a partition has no leader the others work, and errors name it", async () => {
  const topic = "degraded";
  await createTopic(topic);
  // It will have more partitions without a leader than a server asks at the same time.
  await createTopic("many", { partitions: 240 });
  const countKnown = async (headers = {}) => {
    const { partitions = [] } = await call("TopicService/GetTopic", { topic: "many" }, headers);
    return partitions.filter(({ status }: Json) => status !== undefined).length;
  };
  await eventually("all partitions to have leaders", async () => (await countKnown()) === 240);
  const get = (headers = {}) => call("TopicService/GetTopic", { topic }, headers);
  const lost = (await get()).partitions.flatMap(({ partition, status }: Json) =>
    status.leader.address === addresses[2] ? [partition] : [],
  );
  assert.equal(lost.length, COUNT / 3);
  await servers[2]?.kill();
  const soon = { "connect-timeout-ms": "2000" };
  const [described, updated, ...appended] = await Promise.all([
    get(soon),
    call("TopicService/UpdateTopic", { topic, settings: { maxRecordBytes: 2_048 } }, soon),
    ...Array.from({ length: COUNT }, (_, at) =>
      produce(topic, [keyIn(at)], {}, lost.includes(at) ? soon : {}),
    ),
  ]);
  for (const { partition, status, error } of described.partitions) {
    assert.equal(status === undefined, lost.includes(partition));
    assert.equal(error !== "", lost.includes(partition));
    const { message, firstOffset } = appended[partition];
    if (lost.includes(partition)) assert.match(message, new RegExp(`${topic}~${partition}`));
    else assert.equal(firstOffset, "0");
  }
  assert.match(updated.message, new RegExp(`except partitions ${lost.join(", ")}; repeat it`));
  assert.equal(updated.metadata.outcome, "unknown");
  await eventually("the server to be seen as down", async () => {
    return (await call("ClusterService/GetStatus", {})).serversDown === 1 || undefined;
  });
  const known = await countKnown({ "connect-timeout-ms": "6000" });
  assert.ok(known > 150 && known < 170, `${known} partitions are known`);
  for (let batch = 0; batch < COUNT; batch += 1)
    assert.equal(typeof (await produce(topic, [""])).partition, "number");
});
