import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { partitionOfKey } from "../../src/base/partitions.ts";
import { FETCH, LIST_OFFSETS, METADATA, PRODUCE } from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { batchOf, fetchFrom, produce, readBatches, withChecksum } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { ConnectionClosed, type WireClient } from "./support/wire-client.ts";

const valuesOf = ({ records }: Pick<ReturnType<typeof readBatches>, "records">) =>
  records.map(({ value }) => value);
const gzipped = { attributes: 1, compress: (body: Buffer) => gzipSync(body) };

async function offsetAt(client: WireClient, name: string, timestamp: number) {
  const topics = [{ name, partitions: [{ partitionIndex: 0, timestamp }] }];
  const found = (await client.call(LIST_OFFSETS, { topics })).topics[0]?.partitions[0];
  assert.equal(found?.errorCode, 0);
  return [found?.offset, found?.timestamp];
}

test("Produce, Fetch, ListOffsets and Metadata", async (t) => {
  const { call, connect, lines } = await startKafka(t, () => ({ "retention-interval": "1s" }));
  const client = await connect();
  const create = async (topic: string, settings: object = {}) =>
    assert.equal((await call("TopicService/CreateTopic", { topic, settings })).outcome, "ok");

  await t.test("every version of Produce and Fetch, by name and by ID", async () => {
    await create("Versions");
    const { topics } = await client.call(METADATA, { topics: [{ name: "Versions" }] });
    const named = { name: "Versions", topic: "Versions", topicId: topics[0]?.topicId };
    const sent: string[] = [];
    for (let version = PRODUCE.first; version <= PRODUCE.last; version += 1) {
      const topicData = [{ ...named, partitionData: [{ records: batchOf([`v${version}`]) }] }];
      const { responses } = await client.call(PRODUCE, { acks: 1, topicData }, version);
      assert.equal(responses[0]?.partitionResponses[0]?.baseOffset, sent.push(`v${version}`) - 1);
    }
    const request = { topics: [{ ...named, partitions: [{ partitionMaxBytes: 9_999 }] }] };
    for (let version = FETCH.first; version <= FETCH.last; version += 1) {
      const { responses } = await client.call(FETCH, request, version);
      assert.deepEqual(valuesOf(readBatches(responses[0]?.partitions[0]?.records ?? null)), sent);
    }
    await call("TopicService/DeleteTopic", { topic: "Versions" });
    await create("Versions");
    const stale = await client.call(FETCH, request);
    assert.equal(stale.responses[0]?.partitions[0]?.errorCode, CODES.UNKNOWN_TOPIC_ID);
  });

  await t.test("pipelined batches keep their order, also while one is decompressed", async () => {
    await create("order");
    const values = Array.from({ length: 12 }, (_, at) => `${at}`.padEnd(at % 3 ? 1 : 300_000));
    const results = await Promise.all(
      values.map((value, at) => produce(client, "order", batchOf([value], at % 3 ? {} : gzipped))),
    );
    assert.deepEqual(
      results.map(({ baseOffset }) => baseOffset),
      values.map((_, at) => at),
    );
  });

  await t.test("a retry is stored once, and a batch does not overtake the first one", async () => {
    await create("once");
    const send = async (id: number, sequence: number) => {
      const batch = batchOf([`${id}/${sequence}`], { producer: { id, sequence } });
      const { baseOffset, errorCode } = await produce(client, "once", batch);
      return errorCode === 0 ? baseOffset : [errorCode, baseOffset];
    };
    const retry = [CODES.NOT_LEADER_OR_FOLLOWER, -1];
    assert.deepEqual([await send(1, 1), await send(1, 0), await send(1, 1)], [retry, 0, 1]);
    assert.deepEqual([await send(1, 0), await send(1, 5)], [0, [45, -1]]);
    // A producer that the topic has forgotten resumes with its oldest batch.
    assert.deepEqual(await Promise.all([send(2, 7), send(2, 8)]), [retry, retry]);
    assert.deepEqual(await Promise.all([send(2, 7), send(2, 8)]), [2, 3]);
  });

  await t.test("acks=0 is stored although the client leaves, and an error closes", async () => {
    await create("zero");
    const request = (name: string) => ({
      acks: 0,
      topicData: [{ name, partitionData: [{ records: batchOf(["x"]) }] }],
    });
    const leaving = await connect();
    for (let count = 0; count < 500; count += 1) leaving.send(PRODUCE, request("zero"), 12);
    leaving.socket.end();
    await eventually("the end offset", async () => (await offsetAt(client, "zero", -1))[0], {
      is: 500,
    });
    await assert.rejects((await connect()).call(PRODUCE, request("none"), 12), ConnectionClosed);
  });

  await t.test("a compacted topic names the records that lack a key", async () => {
    await create("table", { compaction: true, compression: true });
    const refusedOf = async (...batches: Buffer[]) => {
      const topicData = [{ name: "table", partitionData: batches.map((records) => ({ records })) }];
      const { responses } = await client.call(PRODUCE, { acks: -1, topicData }, 12);
      return responses[0]?.partitionResponses.map(({ errorCode, recordErrors }) => {
        assert.equal(errorCode, CODES.INVALID_RECORD);
        return recordErrors.map(({ batchIndex }) => batchIndex);
      });
    };
    const mixed = [{ key: "a", value: "x".repeat(9_000) }, "b", { key: "" }, { value: null }];
    assert.deepEqual(await refusedOf(batchOf(mixed)), [[1, 3]]);
    assert.deepEqual(await refusedOf(batchOf(mixed, gzipped)), [[1, 3]]);
    // The first record is stored as zero bytes.
    assert.deepEqual(await refusedOf(batchOf([{ timeMs: -1 }, { key: "a" }])), [[0]]);
    // A list that does not fit into the response is omitted, and not shortened.
    const many = batchOf(Array(5_001).fill(""));
    const lengths = (await refusedOf(many, many, batchOf(mixed)))?.map(({ length }) => length);
    assert.deepEqual(lengths, [5_001, 0, 2]);
    assert.equal((await offsetAt(client, "table", -1))[0], 0);
  });

  await t.test("an invalid batch gets Kafka's code and the cause, and stores nothing", async () => {
    await create("strict", { compaction: true });
    await create("keyed", { partitions: 4 });
    const keyed = (fields: object = {}, options = {}) =>
      batchOf([{ key: "k", ...fields }], options);
    const changed = (at: number, byte: number) => withChecksum(keyed().fill(byte, at, at + 1));
    const other = ((partitionOfKey(Buffer.from("k"), 4) ?? 0) + 1) % 4;
    const large = Array(9).fill({ key: "k", value: "x".repeat(1_000_000) });
    for (const [batch, code, cause, topic = "strict", index = 0] of [
      [keyed().fill(1, 30, 31), CODES.CORRUPT_MESSAGE, /checksum/],
      [changed(16, 1), CODES.INVALID_RECORD, /message format 1/],
      [changed(61, 100), CODES.INVALID_RECORD, /truncated/],
      [Buffer.concat([keyed(), keyed()]), CODES.INVALID_RECORD, /exactly one batch/],
      [keyed({}, { attributes: 16 }), CODES.INVALID_RECORD, /transactions/],
      [keyed({}, { attributes: 32 }), CODES.INVALID_RECORD, /control/],
      [keyed({}, { attributes: 5 }), CODES.UNSUPPORTED_COMPRESSION_TYPE, /type 5/],
      [keyed({}, { attributes: 3 }), CODES.INVALID_RECORD, /lz4/],
      [keyed({ timeMs: 2 ** 50 }), CODES.INVALID_TIMESTAMP, /timestamp/],
      [keyed({ headers: [["proglog-other", "x"]] }), CODES.INVALID_RECORD, /proglog-/],
      [keyed({ value: "x".repeat(1 << 20) }), CODES.MESSAGE_TOO_LARGE, /limit is 1048576/],
      [batchOf(large, gzipped), CODES.MESSAGE_TOO_LARGE, /decompressed/],
      [batchOf(["no key"]), CODES.INVALID_RECORD, /must have a key/],
      [keyed(), CODES.INVALID_RECORD, /murmur2/, "keyed", other],
      [keyed(), CODES.UNKNOWN_TOPIC_OR_PARTITION, /partition/, "strict", 1],
      [keyed(), CODES.UNKNOWN_TOPIC_OR_PARTITION, /partition/, "keyed", -1],
      [keyed(), CODES.UNKNOWN_TOPIC_OR_PARTITION, /name/, "keyed~1"],
      [keyed(), CODES.UNKNOWN_TOPIC_OR_PARTITION, /name/, "_cluster"],
    ] as const) {
      const { baseOffset, errorCode, errorMessage } = await produce(client, topic, batch, index);
      assert.match(errorMessage ?? "", cause);
      assert.deepEqual([errorCode, baseOffset], [code, -1], errorMessage ?? "");
    }
    assert.deepEqual(await offsetAt(client, "strict", -1), [0, -1]);
    const warnings = lines.filter(({ message }) => message === "Refused a Kafka batch");
    const misplaced = warnings.find((line) => line["reason"] === "WRONG_PARTITION");
    assert.equal(misplaced?.["topic"], "keyed");
    assert.match(`${misplaced?.["why"]}`, /partitioner=murmur2_random/);
    assert.ok(!warnings.some((line) => line["reason"] === "TOPIC_NOT_FOUND"));
  });

  await t.test("a Fetch waits for minBytes, and ends when its topic is deleted", async () => {
    await create("wait");
    const waiting = fetchFrom(await connect(), "wait", 0, { maxWaitMs: 60_000, minBytes: 500 });
    for (const value of ["a", "b".repeat(500)]) await produce(client, "wait", batchOf([value]));
    assert.deepEqual(valuesOf(await waiting), ["a", "b".repeat(500)]);
    assert.deepEqual(
      valuesOf(await fetchFrom(client, "wait", 1, { partitionMaxBytes: 1 })).length,
      1,
    );
    const orphan = fetchFrom(await connect(), "wait", 2, { maxWaitMs: 60_000 });
    await call("TopicService/TrimTopic", { topic: "wait", beforeOffset: 1 });
    for (const offset of [-1, 0, 3, 2 ** 62]) {
      const { errorCode, highWatermark } = await fetchFrom(client, "wait", offset);
      assert.deepEqual([errorCode, highWatermark], [CODES.OFFSET_OUT_OF_RANGE, -1]);
    }
    await call("TopicService/DeleteTopic", { topic: "wait" });
    assert.equal((await orphan).errorCode, CODES.UNKNOWN_TOPIC_OR_PARTITION);
  });

  await t.test("partitions take turns in a response that is too small for all", async () => {
    await create("turns", { partitions: 4, partitioning: "PARTITIONING_CLIENT" });
    const partitions = [0, 1, 2, 3].map((partition) => ({ partition, partitionMaxBytes: 9_999 }));
    for (const { partition } of partitions)
      await produce(client, "turns", batchOf(["x"]), partition);
    // librdkafka and franz-go rotate the partitions of their requests.
    for (const rotation of [0, 1, 3]) {
      const served: number[] = [];
      for (let count = 0; count < partitions.length; count += 1) {
        const request = { maxBytes: 100, topics: [{ topic: "turns", partitions }] };
        const found = (await client.call(FETCH, request, 12)).responses[0]?.partitions ?? [];
        served.push(...found.filter((one) => one.records?.length).map((one) => one.partitionIndex));
        partitions.push(...partitions.splice(0, rotation));
      }
      assert.deepEqual(served.sort(), [0, 1, 2, 3]);
    }
  });

  await t.test("a consumer reaches the end of a topic that ends with hidden copies", async () => {
    await create("delayed");
    const delayed = { records: [{ value: "eA==" }], recordOptions: [{ delay: "0.01s" }] };
    await call("LogService/Produce", { topic: "delayed", ...delayed });
    await eventually("the end offset", async () => (await offsetAt(client, "delayed", -1))[0], {
      is: 2,
    });
    for (const offset of [0, 1]) {
      const { highWatermark, position, records } = await fetchFrom(client, "delayed", offset);
      assert.deepEqual([records.length, position, highWatermark], [1 - offset, 1 + offset, 2]);
    }
    // kafka-go sends version 10, and would deliver a marker at or above its offset.
    const partitions = [{ fetchOffset: 1, partitionMaxBytes: 9_999 }];
    const { responses } = await client.call(
      FETCH,
      { topics: [{ topic: "delayed", partitions }] },
      10,
    );
    const old = readBatches(responses[0]?.partitions[0]?.records ?? null, { showsMarkers: true });
    assert.deepEqual([old.records.map(({ offset }) => offset), old.position], [[0], 2]);
  });

  await t.test("offsets are found by the producers' times, which need not rise", async () => {
    await create("times");
    assert.deepEqual(await offsetAt(client, "times", -3), [-1, -1]);
    const timeAt = (at: number) => ({ 5: 9_000, 9000: 5_000, 17000: 7_000 })[at] ?? 1_000;
    // One batch may have more records than --batch-records-max.
    const records = Array.from({ length: 20_000 }, (_, at) => ({ timeMs: timeAt(at) }));
    assert.equal((await produce(client, "times", batchOf(records))).errorCode, 0);
    const find = (...times: number[]) =>
      Promise.all(times.map((time) => offsetAt(client, "times", time)));
    assert.deepEqual(await find(0, 1_001, 9_001, -3), [
      [0, 1_000],
      [5, 9_000],
      [-1, -1],
      [5, 9_000],
    ]);
    await call("TopicService/TrimTopic", { topic: "times", beforeOffset: 6 });
    assert.deepEqual(await find(-3, 1_001, 5_001), [
      [17_000, 7_000],
      [9_000, 5_000],
      [17_000, 7_000],
    ]);
    await produce(client, "times", batchOf([{ timeMs: 8_000 }]));
    assert.deepEqual(await find(7_001, -2), [
      [20_000, 8_000],
      [6, -1],
    ]);
  });
});
