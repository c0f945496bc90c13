// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { ByteWriter, encodeText } from "../../../src/base/bytes.ts";
import { partitionOfKey } from "../../../src/base/partitions.ts";
import { pause } from "../../../src/base/pause.ts";
import { BatchQueue } from "../../../src/client-core/append/batch-queue.ts";
import { BUFFER_BYTES } from "../../../src/client-core/append/record-router.ts";
import {
  OPEN_PRODUCER_RESPONSE_EPOCH_TAG,
  PRODUCE_RESPONSE_FIRST_OFFSET_TAG,
} from "../../../src/gen/fields.ts";
import {
  OpenProducerRequestSchema,
  ProduceRequestSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { Appender } from "../../../src/sdk/append/appender.ts";
import { BatchSender } from "../../../src/sdk/append/batch-sender.ts";
import "../../../src/sdk/append/layouts.ts";
import { LogError, withMore } from "../../../src/sdk/log-error.ts";
import { FetchCalls } from "../../../src/sdk/transport/fetch-calls.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { seedsFromEnv } from "../../support/prng.ts";
import { assertAscending, LOST, ModelServer, refusal } from "./model-server.ts";

// Goal: a record is appended at most once and in order, and what its writer reports about it is true. Method: a model server
// that loses and delays requests, loses responses, forgets producers and replaces the topic, as a seed determines.

/** @param run returns the number of acknowledged records */
async function forSeeds(count: number, run: (server: ModelServer) => Promise<number> | number) {
  let acknowledgedCount = 0;
  for (const seed of seedsFromEnv(count)) {
    try {
      acknowledgedCount += await run(new ModelServer(seed));
    } catch (cause) {
      throw new Error(`Failed with SEED=${seed}`, { cause });
    }
  }
  assert.ok(acknowledgedCount > 0);
}

for (const [kind, hasProducer] of [
  ["private", true],
  ["shared", true],
  ["streaming", true],
  ["streaming", false],
] as const) {
  test(`a ${kind} queue ${hasProducer ? "with" : "without"} a producer reports the true outcome of each batch`, () =>
    forSeeds(300, (server) => {
      const options = { kind, hasProducer, random: server.random, retryMs: server.below(1_000) };
      const queue = new BatchQueue<{ bytes: Uint8Array; record: number }>(options);
      const absent: number[] = [];
      let [nowMs, next, acknowledgedCount] = [0, 0, 0];
      let topicId = kind === "streaming" ? server.topicId : 0;
      const attempt = (): LogError | undefined => {
        queue.begin(nowMs);
        if (queue.needsOpening) {
          const epoch = server.call(() => server.open("p"));
          if (epoch instanceof LogError) return epoch;
          topicId &&= server.topicId;
          queue.open(hasProducer ? { id: "p", epoch } : undefined, 4);
        }
        // The server also receives the batches behind one that fails.
        const results = queue.batches.map(() => {
          const [[{ record }, stamp], sentTo] = [queue.take(), topicId];
          return server.call(() => server.append(sentTo, stamp, [record]));
        });
        for (const result of results) {
          if (result === LOST) return result;
          if (result instanceof LogError)
            return withMore(result, { metadata: { batchNumber: "0" } });
          assert.equal(server.log[result], queue.acknowledge()?.record);
          acknowledgedCount += 1;
        }
        return undefined;
      };
      while (next < 40) {
        for (let left = 1 + server.below(4); left > 0 && queue.hasRoom; left -= 1)
          queue.push({ bytes: new Uint8Array(1), record: next++ });
        assert.ok(!hasProducer || queue.batches.length <= 4, "the window is exceeded");
        server.disturb();
        const failure = attempt();
        const retry = failure && queue.failed(failure, nowMs);
        nowMs += retry?.delayMs ?? 0;
        if (!failure || retry) continue;
        const batches = [...queue.batches];
        const { unknown } = queue.giveUp(failure);
        for (const batch of batches) if (!unknown.includes(batch)) absent.push(batch.record);
      }
      server.check(absent);
      if (hasProducer) assertAscending(server.log);
      return acknowledgedCount;
    }));
}

const keyOf = (record: number) => (record % 3 === 0 ? "" : `k${record % 4}`);
const isInvalid = (record: number) => record % 29 === 28;

/** Serves the unary calls of the library. It takes at most five records in a batch. */
function serve(server: ModelServer, isOpen: boolean, bytes: Uint8Array): number | LogError {
  const { topicId, partitionCount } = server;
  const request = isOpen
    ? fromBinary(OpenProducerRequestSchema, bytes)
    : fromBinary(ProduceRequestSchema, bytes);
  const [, named] = request.topic.split("~");
  if (named === undefined && partitionCount > 1)
    return refusal("PARTITION_REQUIRED", {
      topicId: `${topicId}`,
      partitionCount: `${partitionCount}`,
    });
  if (named !== undefined && (partitionCount === 1 || Number(named) >= partitionCount))
    return refusal("TOPIC_NOT_FOUND");
  if (request.$typeName === OpenProducerRequestSchema.typeName)
    return server.open(request.producerId);
  const records = request.records.map(({ value }) => Number(Buffer.from(value).toString()));
  if (records.length > 5) return refusal("BATCH_TOO_LARGE");
  if (records.some(isInvalid))
    return refusal("RECORD_INVALID", { recordNumber: `${records.findIndex(isInvalid)}` });
  const { id, epoch, sequence } = request.producer ?? assert.fail("the batch has no producer");
  return server.append(
    Number(request.topicId),
    { id, epoch: Number(epoch), sequence: Number(sequence) },
    records,
  );
}

test("routed records are appended once and in the order of their key, while partitions fail and change", () =>
  forSeeds(60, async (server) => {
    const clock = new SimClock();
    const calls = new FetchCalls(
      ["http://model"],
      undefined,
      () => assert.fail(),
      clock,
      server.random,
    );
    /** By offset. */
    const partitionCounts: number[] = [];
    calls.callOnce = async (method, request) => {
      await pause(clock, server.below(60));
      server.disturb();
      const isOpen = method.endsWith("OpenProducer");
      const result = server.call(() => {
        const served = serve(server, isOpen, request);
        while (partitionCounts.length < server.log.length)
          partitionCounts.push(server.partitionCount);
        return served;
      });
      if (result instanceof LogError) throw result;
      const tag = isOpen ? OPEN_PRODUCER_RESPONSE_EPOCH_TAG : PRODUCE_RESPONSE_FIRST_OFFSET_TAG;
      return new ByteWriter().u8(tag).varint(result).finish();
    };
    server.partitionCount = 1 + server.below(3);
    const appender = new Appender(new BatchSender(calls, { name: "t" }, 500 + server.below(4_000)));
    const appends = [];
    for (let record = 0; record < 80; record += 1) {
      appends.push(
        appender
          .append({ key: keyOf(record), value: record }, {})
          .catch((error: LogError) => error),
      );
      if (server.below(4) === 0) await clock.advance(server.below(200));
    }
    await clock.advance(60_000);
    const absent: number[] = [];
    let acknowledgedCount = 0;
    for (const [record, result] of (await Promise.all(appends)).entries()) {
      if (result instanceof LogError) {
        if (result.mayBeDone) continue;
        absent.push(record);
        assert.notEqual(result.reason, "BATCH_TOO_LARGE");
        assert.ok(result.reason !== "RECORD_INVALID" || isInvalid(record));
        continue;
      }
      const { offset, partition = 0 } = result;
      assert.equal(server.log[offset], record);
      const count = partitionCounts[offset] ?? assert.fail();
      if (keyOf(record)) assert.equal(partitionOfKey(encodeText(keyOf(record)), count), partition);
      acknowledgedCount += 1;
    }
    server.check(absent);
    for (const key of ["k0", "k1", "k2", "k3"])
      assertAscending(server.log.filter((record) => keyOf(record) === key));
    assert.ok(appender.router.hasRoom(2 * BUFFER_BYTES), "the buffer is not empty");
    return acknowledgedCount;
  }));
