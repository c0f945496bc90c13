// @tiers ci

import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { test } from "node:test";
import { zstdCompressSync } from "node:zlib";
import { AbortSource } from "../../src/base/abortable.ts";
import { InvariantError, ProglogError } from "../../src/base/errors.ts";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { MIB } from "../../src/base/units.ts";
import { KafkaCall } from "../../src/kafka/call.ts";
import { FETCH, LIST_OFFSETS, PRODUCE } from "../../src/kafka/gen/messages.ts";
import { Failures } from "../../src/service/failures.ts";
import { PartitionHandle } from "../../src/topics/partition-handle.ts";
import { ClientTimeIndex } from "../../src/topics/reading/client-times.ts";
import { PartitionReader } from "../../src/topics/reading/reader.ts";
import type { RecordRun } from "../../src/topics/records/reads.ts";
import { eventually } from "../support/eventually.ts";
import { batchOf, fetchFrom, produce, withChecksum } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { ConnectionClosed, encodeRequest } from "./support/wire-client.ts";

const zstd = { attributes: 4, compress: (body: Buffer) => zstdCompressSync(body) };

test("a server with little memory", async (t) => {
  const { call, connect, token } = await startKafka(t, () => ({ "memory-limit": "256MiB" }));
  const client = await connect();
  const settings = { partitions: 8, partitioning: "PARTITIONING_CLIENT" };
  await call("TopicService/CreateTopic", { topic: "wide", settings });
  const partitions = Array.from({ length: 8 }, (_, partition) => ({
    partition,
    partitionMaxBytes: MIB,
  }));
  const record = "x".repeat(900_000);
  for (const { partition } of partitions)
    await produce(client, "wide", batchOf([record], zstd), partition);

  const calls: KafkaCall[] = [];
  const { enter } = KafkaCall.prototype;
  KafkaCall.prototype.enter = function () {
    calls.push(this);
    return enter.call(this);
  };
  t.after(() => {
    KafkaCall.prototype.enter = enter;
  });

  /** Fills the budget for requests but for `freeBytes`. @returns a function that empties it again */
  const fillBudget = async (freeBytes: number) => {
    await fetchFrom(await connect(), "default", 0);
    const {
      budgets: { body: budget },
      server,
    } = calls.at(-1) ?? assert.fail();
    const bytes = server.limits.bodyBytesMax - freeBytes;
    budget?.add(bytes);
    return () => budget?.release(bytes);
  };

  await t.test("pipelined requests wait for memory, and keep their connection", async () => {
    const empty = await fillBudget(200_000);
    const batch = batchOf(["x".repeat(50_000)]);
    const sending = Array.from({ length: 10 }, () => produce(client, "default", batch));
    const results = await Promise.all(sending).finally(empty);
    assert.deepEqual(new Set(results.map(({ errorCode }) => errorCode)), new Set([0]));
  });

  await t.test("a batch that grows waits for memory, and is not overtaken", async () => {
    const empty = await fillBudget(MIB);
    const producer = await connect();
    const large = produce(producer, "default", batchOf([record], zstd));
    const small = produce(producer, "default", batchOf(["later"]));
    // Large batches are decompressed in order, so the first one has found no room when this one has been refused.
    const tooLarge = batchOf([record.repeat(10)], zstd);
    await produce(await connect(), "default", tooLarge).finally(empty);
    assert.equal((await large).errorCode, 0);
    assert.equal((await small).baseOffset, (await large).baseOffset + 1);
  });

  await t.test("batches of many connections do not overflow the queue of proposals", async () => {
    const producers = await Promise.all(Array.from({ length: 3 }, () => connect()));
    const batch = batchOf(Array(8).fill(record), zstd);
    const { produce: append } = PartitionHandle.prototype;
    const opened = Promise.withResolvers<void>();
    let count = 0;
    PartitionHandle.prototype.produce = async () => {
      count += 1;
      await opened.promise;
      throw new ProglogError("NOT_LEADER", "Not the leader");
    };
    const sending = producers.map((one) => produce(one, "default", batch));
    // Large batches are decompressed in order, so the others are done when this one has been refused.
    await produce(await connect(), "default", batchOf([record.repeat(10)], zstd));
    const proposedCount = count;
    opened.resolve();
    await Promise.all(sending).finally(() => {
      PartitionHandle.prototype.produce = append;
    });
    assert.equal(proposedCount, 1);
  });

  await t.test("a few compressed bytes cannot hold a million records", async () => {
    const count = 150_001;
    const compress = (one: Buffer) => zstdCompressSync(Buffer.alloc(count * one.length, one));
    const batch = batchOf([""], { attributes: 4, compress });
    batch.writeInt32BE(count - 1, 23);
    batch.writeInt32BE(count, 57);
    const { errorCode } = await produce(await connect(), "default", withChecksum(batch));
    assert.equal(errorCode, CODES.MESSAGE_TOO_LARGE);
  });

  await t.test("a Fetch stops reading when its response is full", async () => {
    const { readTail } = PartitionReader.prototype;
    const read = new Set<PartitionReader>();
    PartitionReader.prototype.readTail = function (...args) {
      read.add(this);
      return readTail.apply(this, args);
    };
    const request = { topics: [{ topic: "wide", partitions }] };
    await (await connect()).call(FETCH, request, 12).finally(() => {
      PartitionReader.prototype.readTail = readTail;
    });
    assert.equal(read.size, 2);
  });

  await t.test("a Fetch that waits for minBytes gives way to other consumers", async () => {
    const topics = [{ topic: "wide", partitions: partitions.slice(0, 1) }];
    const request = { maxWaitMs: 60_000, minBytes: 100 * MIB, topics };
    const consumers = await Promise.all(Array.from({ length: 12 }, () => connect()));
    await Promise.any(consumers.map((one) => one.call(FETCH, request, 12)));
    for (const consumer of consumers) consumer.close();
  });

  await t.test("a response counts until it has been read, beyond the request's time", async () => {
    const stalled = await connect();
    stalled.socket.pause();
    calls.length = 0;
    for (let count = 0; count < 50; count += 1)
      stalled.send(FETCH, { topics: [{ topic: "wide", partitions }] }, 12);
    const isBlocked = (one: KafkaCall) =>
      !one.isOver && (one.session.socket as Socket).writableNeedDrain;
    await eventually("a call to wait for its budget", () => calls.some(isBlocked));
    assert.equal(calls.find(isBlocked)?.index, -1, "the deadline is still watched");
    stalled.close();
  });

  await t.test(
    "a request with thousands of partitions takes several turns of the event loop",
    async () => {
      const wide = await connect();
      const many = Array.from({ length: 6_000 }, (_, partition) => ({ partition, fetchOffset: 1 }));
      calls.length = 0;
      const fetching = wide.call(FETCH, { topics: [{ topic: "wide", partitions: many }] }, 12);
      // The deadline is set in the turn in which the partitions begin to be read.
      while (calls[0]?.deadlineMs === undefined) await new Promise(setImmediate);
      assert.equal(calls[0].isOver, false);
      await fetching;
    },
  );

  await t.test("a request whose body never begins has a timeout", async () => {
    const silent = await connect();
    calls.length = 0;
    silent.socket.write(encodeRequest(PRODUCE, {}, 12).subarray(0, 8));
    await eventually("the Produce request to arrive", () =>
      calls.some(({ method }) => method === "kafka/Produce"),
    );
    assert.ok(Number.isFinite(calls.at(-1)?.dueMs));
  });

  await t.test("a failed assertion concerns its own partition, and not the last", async () => {
    const { confirm } = PartitionHandle.prototype;
    const { toProglogError } = Failures.prototype;
    const blamed: (string | undefined)[] = [];
    PartitionHandle.prototype.confirm = async function (options) {
      await confirm.call(this, options);
      if (this.info.name === "wide~0") throw new InvariantError("planted");
    };
    Failures.prototype.toProglogError = function (thrown, method, reason, partition) {
      if (!(thrown instanceof InvariantError))
        return toProglogError.call(this, thrown, method, reason, partition);
      blamed.push(partition?.topic);
      return new ProglogError("INTERNAL", "Internal error");
    };
    const searches = [0, 1].map((partitionIndex) => ({ partitionIndex, timestamp: -1 }));
    const request = { topics: [{ name: "wide", partitions: searches }] };
    await (await connect()).call(LIST_OFFSETS, request).finally(() => {
      PartitionHandle.prototype.confirm = confirm;
      Failures.prototype.toProglogError = toProglogError;
    });
    assert.deepEqual(blamed, ["wide~0"]);
  });

  await t.test("an anonymous caller cannot ask for thousands of errors", async () => {
    await token("closes-the-server");
    const partitionData = Array(10_000).fill({ records: null });
    const request = { acks: -1, topicData: [{ name: "default", partitionData }] };
    await assert.rejects((await connect()).call(PRODUCE, request, 12), ConnectionClosed);
  });
});

test("a search by time reads only up to its result, and continues after an abort", async () => {
  const read: number[] = [];
  const caller = new AbortSource();
  // Each read returns one record, whose time in milliseconds is its offset.
  const readRun = async (offset: number) => {
    if (read.push(offset) === 5) caller.abort(new ProglogError("CANCELED", "Canceled"));
    const spans = { bytes: new Uint8Array(0), starts: [0], ends: [0], count: 1 };
    const run = { offsets: [offset], appendTimesUs: [offset * 1_000], resumeOffset: offset + 1 };
    return { ...spans, ...run } as unknown as RecordRun;
  };
  const status = () =>
    ({ firstOffset: 0, nextOffset: 100 }) as ReturnType<PartitionHandle["status"]>;
  const index = new ClientTimeIndex({ readRun, status });
  await assert.rejects(index.firstFrom(7, caller), { reason: "CANCELED" });
  assert.deepEqual(await index.firstFrom(7, new AbortSource()), { offset: 7, timeMs: 7 });
  assert.deepEqual(read, [0, 1, 2, 3, 4, 5, 6, 7]);
});
