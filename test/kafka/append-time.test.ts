// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { API_VERSIONS, LIST_OFFSETS, SHARE_FETCH } from "../../src/kafka/gen/messages.ts";
import { eventually } from "../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { alter, createTopic, entriesOf } from "./support/admin.ts";
import { batchOf, fetchFrom, produce, readBatches, TEST_TIME_MS } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { ShareMember } from "./support/shares.ts";
import type { WireClient } from "./support/wire-client.ts";

const TOPIC = "stamped";
const TYPE = "message.timestamp.type";
const CONFIGS = { configs: entriesOf({ [TYPE]: "LogAppendTime" }) };

/** The timestamps of all records. */
async function timesAt(client: WireClient, partitionMaxBytes = 1 << 20): Promise<number[]> {
  const times: number[] = [];
  for (;;) {
    const { records } = await fetchFrom(client, TOPIC, times.length, { partitionMaxBytes });
    if (records.length === 0) return times;
    for (const { offset, timeMs } of records) times[offset] = timeMs;
  }
}

test("LogAppendTime", async (t) => {
  const { call, connect, server } = await startKafka(t, () => ({ "retention-interval": "1s" }));
  const [client, withCodecs] = [await connect(), await connect()];
  await withCodecs.call(API_VERSIONS, { clientSoftwareName: "kgo", clientSoftwareVersion: "1" }, 3);
  const { topicId } = await createTopic(client, TOPIC, CONFIGS);
  await call("TopicService/UpdateTopic", { topic: TOPIC, settings: { maxSegmentRecords: 20 } });
  await new ShareMember(client, "workers", "first").join(TOPIC);

  /** By offset, as Produce has reported them. Each batch has its own. */
  const times: number[] = [];
  const append = async (
    value: string,
    options: Parameters<typeof batchOf>[1] = {},
    timeMs = TEST_TIME_MS,
  ) => {
    await eventually("the next millisecond", () => Date.now() > (times.at(-1) ?? 0) + 1);
    const batch = batchOf(Array(2).fill({ value, timeMs }), options);
    const { baseOffset, errorCode, logAppendTimeMs } = await produce(client, TOPIC, batch);
    assert.deepEqual([errorCode, logAppendTimeMs > TEST_TIME_MS], [0, true]);
    times.splice(baseOffset, 2, logAppendTimeMs, logAppendTimeMs);
    return logAppendTimeMs;
  };

  await t.test("Fetch shows the times that Produce has reported", async () => {
    for (let left = 10; left > 0; left -= 1) await append("x".repeat(1_000));
    assert.deepEqual(await timesAt(client), times);
    assert.deepEqual(await timesAt(client, 1), times);
  });

  await t.test("a retry gets the first time, and a timestamp need not be valid", async () => {
    const options = { producer: { id: 1, sequence: 0 } };
    assert.equal(await append("", options, -5), await append("", options, -5));
  });

  await t.test(
    "stored batches show them, whether the producer or the server has built them",
    async () => {
      await append("x".repeat(3_000), { attributes: 1, compress: (bytes) => gzipSync(bytes) });
      await eventually("the compression", async () => {
        const { body } = await call("TopicService/GetTopic", { topic: TOPIC });
        return Number((body["status"] as { diskBytes: string }).diskBytes) < 4_000;
      });
      for (const one of [client, withCodecs]) assert.deepEqual(await timesAt(one), times);
      assert.deepEqual(await timesAt(client, 3_000), times);
      // Only the compressed form of the last batch fits.
      const last = await fetchFrom(withCodecs, TOPIC, times.length - 2, { partitionMaxBytes: 500 });
      assert.equal(last.records.length, 2);
    },
  );

  await t.test("ShareFetch shows them", async () => {
    const topics = [{ topicId, partitions: [{}] }];
    const request = {
      groupId: "workers",
      memberId: "first",
      maxRecords: 99,
      maxWaitMs: 60_000,
      topics,
    };
    const { responses } = await client.call(SHARE_FETCH, request);
    const { records } = readBatches(responses[0]?.partitions[0]?.records ?? null);
    assert.ok(records.length > 2);
    for (const { offset, timeMs } of records) assert.equal(timeMs, times[offset]);
  });

  await t.test("ListOffsets searches them", async () => {
    const [middleMs = 0, lastMs = 0] = [times[6], times.at(-1)];
    const partitions = [0, middleMs, middleMs + 1, -3, lastMs + 1, 2 ** 62].map((timestamp) => ({
      timestamp,
    }));
    const { topics } = await client.call(LIST_OFFSETS, { topics: [{ name: TOPIC, partitions }] });
    const firstFrom = (timeMs: number) => times.findIndex((one) => one >= timeMs);
    const offsets = [...[0, middleMs, middleMs + 1, lastMs].map(firstFrom), -1, -1];
    assert.deepEqual(
      topics[0]?.partitions.map(({ errorCode, offset, timestamp }) => [
        errorCode,
        offset,
        timestamp,
      ]),
      offsets.map((offset) => [0, offset, times[offset] ?? -1]),
    );
  });

  await t.test("a restore keeps the times", async (t) => {
    const archive = makeDirectory();
    t.after(() => removeDirectory(archive));
    assert.equal((await server.run(["backup", archive, TOPIC])).code, 0);
    const target = await startKafka(t);
    assert.equal((await target.server.run(["restore", archive, TOPIC])).code, 0);
    assert.deepEqual(await timesAt(await target.connect()), times);
  });

  await t.test("without it, the producers' timestamps count again", async () => {
    await alter(client, TOPIC, { [TYPE]: null });
    assert.equal((await timesAt(client))[0], TEST_TIME_MS);
    assert.equal((await produce(client, TOPIC, batchOf([""]))).logAppendTimeMs, -1);
    const invalid = await produce(client, TOPIC, batchOf([{ timeMs: -5 }]));
    assert.equal(invalid.errorCode, CODES.INVALID_TIMESTAMP);
  });
});
