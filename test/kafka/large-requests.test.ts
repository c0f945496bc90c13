// @tiers ci

import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { Budget } from "../../src/base/budget.ts";
import { KAFKA_CODES as CODES } from "../../src/base/kafka-errors.ts";
import { MIB } from "../../src/base/units.ts";
import { KafkaCall } from "../../src/kafka/call.ts";
import {
  API_VERSIONS,
  DESCRIBE_CONFIGS,
  FETCH,
  INCREMENTAL_ALTER_CONFIGS,
  METADATA,
  PRODUCE,
} from "../../src/kafka/gen/messages.ts";
import { Pacer } from "../../src/service/admission/pacer.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { eventually } from "../support/eventually.ts";
import { TOPIC_RESOURCE } from "./support/admin.ts";
import { batchOf, fetchFrom, produce, readBatches } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";
import { encodeRequest, type WireClient } from "./support/wire-client.ts";

const PARTITIONS = Array.from({ length: 24 }, (_, index) => index);

async function start(t: TestContext) {
  const started = await startKafka(t, () => ({ "memory-limit": "256MiB", sync: "none" }));
  const settings = { partitions: PARTITIONS.length, partitioning: "PARTITIONING_CLIENT" };
  await started.call("TopicService/CreateTopic", { topic: "wide", settings });
  return started;
}

function requestOf(batches: readonly Uint8Array[], timeoutMs = 600_000) {
  const partitionData = batches.map((records, index) => ({ index, records }));
  return { acks: -1, timeoutMs, topicData: [{ name: "wide", partitionData }] };
}

async function send(client: WireClient, batches: readonly Uint8Array[]) {
  const { responses } = await client.call(PRODUCE, requestOf(batches), 12);
  return responses[0]?.partitionResponses ?? [];
}

/** The calls that the server has begun from now on. */
function watchCalls(t: TestContext): KafkaCall[] {
  const calls: KafkaCall[] = [];
  const { enter } = KafkaCall.prototype;
  t.mock.method(KafkaCall.prototype, "enter", function (this: KafkaCall) {
    calls.push(this);
    return enter.call(this);
  });
  return calls;
}

test("a Produce is read batch by batch", async (t) => {
  const { connect, lines } = await start(t);
  const large = batchOf(["x".repeat(1_000_000)]);

  await t.test(
    "one above 16 MiB can be the first request, and never is in memory whole",
    async (t) => {
      let peakBytes = 0;
      const { hold } = KafkaCall.prototype;
      t.mock.method(KafkaCall.prototype, "hold", function (this: KafkaCall, bytes: number) {
        peakBytes = Math.max(peakBytes, this.heldBytes + bytes);
        return hold.call(this, bytes);
      });
      const client = await connect();
      const results = await send(client, Array(PARTITIONS.length).fill(large));
      assert.deepEqual(
        results.map(({ baseOffset, errorCode, index }) => [index, errorCode, baseOffset]),
        PARTITIONS.map((index) => [index, 0, 0]),
      );
      assert.ok(peakBytes < 9 * MIB, `${peakBytes} bytes`);
      const { records } = await fetchFrom(client, "wide", 0, { partition: 23 });
      assert.equal(records[0]?.value, "x".repeat(1_000_000));
    },
  );

  await t.test(
    "a batch above the limit fails alone, with an error that clients report",
    async () => {
      const client = await connect();
      const results = await send(client, [batchOf(["a"]), Buffer.alloc(10 * MIB), batchOf(["b"])]);
      assert.deepEqual(
        results.map(({ errorCode }) => errorCode),
        [0, CODES.MESSAGE_TOO_LARGE, 0],
      );
      assert.match(results[1]?.errorMessage ?? "", /--request-bytes-max allows 8388608/);
      assert.ok(lines.some(({ message }) => message === "Refused a Kafka batch"));
      assert.equal((await produce(client, "wide", batchOf(["c"]))).errorCode, 0);
    },
  );

  await t.test(
    "the time that a client takes to send does not count toward its timeout",
    async (t) => {
      const calls = watchCalls(t);
      const client = await connect();
      client.socket.write(encodeRequest(PRODUCE, requestOf([large, large]), 12).subarray(0, -100));
      const isWaiting = (call: KafkaCall) =>
        call.hasEffects && call.giveUpMs === Number.POSITIVE_INFINITY;
      await eventually("a call to wait for its budget", () => calls.some(isWaiting));
      assert.ok(Number.isFinite(calls.find(isWaiting)?.dueMs), "a silent client must time out");
      client.close();
    },
  );
});

test("a server that stops answers a Produce of which it has stored a part", async (t) => {
  const { connect, server } = await start(t);
  const [client, reader] = [await connect(), await connect()];
  const batch = batchOf(["x".repeat(1_000)]);
  const frame = encodeRequest(PRODUCE, requestOf([batch, batch]), 12);
  client.socket.write(frame.subarray(0, -100));
  await fetchFrom(reader, "wide", 0, { maxWaitMs: 60_000 });
  const stopping = server.stop();
  await reader.closed;
  client.socket.write(frame.subarray(-100));
  assert.ok((await client.nextFrame()).length > 0);
  await stopping;
});

test("a Fetch of many partitions", async (t) => {
  const { connect, lines } = await start(t);
  const client = await connect();
  const fetchOf = (indexes: readonly number[], maxWaitMs: number) => {
    const partitions = indexes.map((partition) => ({ partition, partitionMaxBytes: MIB }));
    return { maxWaitMs, minBytes: 1, topics: [{ topic: "wide", partitions }] };
  };

  await t.test("answers a repeated partition once", async () => {
    const { responses } = await client.call(FETCH, fetchOf([1, 0, 1, 1, 0], 0), 12);
    assert.deepEqual(
      responses[0]?.partitions.map(({ partitionIndex }) => partitionIndex),
      [1, 0],
    );
  });

  await t.test("becomes a slow poll while there is no memory for its wait", async (t) => {
    const calls = watchCalls(t);
    const { tryTake } = Budget.prototype;
    t.mock.method(
      Budget.prototype,
      "tryTake",
      function (this: Budget, ...args: Parameters<typeof tryTake>) {
        return this !== calls[0]?.budgets.items?.waiting && tryTake.apply(this, args);
      },
    );
    const { responses } = await client.call(FETCH, fetchOf(PARTITIONS, 60_000), 12);
    assert.deepEqual(
      new Set(responses[0]?.partitions.map(({ errorCode }) => errorCode)),
      new Set([0]),
    );
    assert.equal(calls[0]?.responseDelayMs, 500);
    const delay = lines.find(({ message }) => message === "Delayed a Kafka request");
    assert.match(`${delay?.["why"]}`, /budget of 33554432 bytes for waiting reads/);
  });

  await t.test("does not hold the memory of other requests while it waits", async (t) => {
    const calls = watchCalls(t);
    const waiting = client.call(FETCH, fetchOf(PARTITIONS, 60_000), 12);
    await eventually(
      "a call to wait for its budget",
      () => (calls[0]?.budgets.items?.waiting.bytes ?? 0) > 0,
    );
    const { served, waiting: budget } = calls[0]?.budgets.items ?? assert.fail();
    assert.equal(served.bytes, 0);
    await produce(await connect(), "wide", batchOf(["x"]), 23);
    const { records } = (await waiting).responses[0]?.partitions[23] ?? assert.fail();
    assert.equal(readBatches(records).records.length, 1);
    assert.equal(budget.bytes, 0);
  });
});

test("requests about several partitioned topics do not wait for their own memory", async (t) => {
  const { call, connect } = await start(t);
  const calls = watchCalls(t);
  await call("TopicService/CreateTopic", { topic: "other", settings: { partitions: 4 } });
  // With these names, each request needs all the memory that one caller gets.
  const names = ["wide", "other", ...Array.from({ length: 1_100 }, (_, at) => `~${at}`)];
  const resources = names.map((resourceName) => ({ resourceType: TOPIC_RESOURCE, resourceName }));
  const [one, two] = [await connect(), await connect()];
  const [altered, described] = await Promise.all([
    one.call(INCREMENTAL_ALTER_CONFIGS, { resources }),
    two.call(DESCRIBE_CONFIGS, { resources }),
  ]);
  for (const results of [altered.responses, described.results])
    assert.deepEqual([results[0]?.errorCode, results[1]?.errorCode], [0, 0]);
  assert.equal(calls[0]?.budgets.items?.served.bytes, 0);
});

test("only large requests wait for their turn", async (t) => {
  const { connect } = await startKafka(t);
  const take = t.mock.method(Pacer.prototype, "take");
  const client = await connect();
  await client.call(METADATA, { topics: [{ name: "default" }] }, 12);
  assert.equal(take.mock.callCount(), 0);
  await client.call(METADATA, { topics: Array(1_000).fill({ name: "default" }) }, 12);
  // One turn is for decoding it, and one for serving its items.
  assert.equal(take.mock.callCount(), 2);
});

test("a request whose client has left does not wait for its turn to be decoded", async (t) => {
  const { connect } = await startKafka(t);
  const stoppedPacer = new Pacer(new SimClock(), 1);
  const { take } = Pacer.prototype;
  take.call(stoppedPacer, 1);
  const paced = t.mock.method(Pacer.prototype, "take", take.bind(stoppedPacer));
  const client = await connect();
  client.send(METADATA, { topics: Array(1_000).fill({ name: "default" }) }, 12);
  await eventually("the request to wait", () => paced.mock.callCount(), { is: 1 });
  let outcome = "";
  paced.mock.calls[0]?.result?.catch(({ reason }) => {
    outcome = reason;
  });
  client.close();
  await eventually("the wait to end", () => outcome, { is: "CANCELED" });
});

test("a request whose client has left counts in the budgets until its work has ended", async (t) => {
  const { connect } = await startKafka(t);
  const calls = watchCalls(t);
  const turn = Promise.withResolvers<void>();
  const paced = t.mock.method(KafkaCall.prototype, "pace", () => turn.promise);
  const client = await connect();
  const partitions = PARTITIONS.map((partition) => ({ partition }));
  client.send(FETCH, { topics: [{ topic: "default", partitions }] }, 12);
  await eventually("the work to begin", () => paced.mock.callCount() > 0);
  // After an orderly close, the client might still read its response.
  (client.socket as Socket).resetAndDestroy();
  await eventually("the abort", () => calls[0]?.reason?.reason, { is: "CANCELED" });
  const budget = calls[0]?.budgets.items?.served ?? assert.fail();
  const countedBytes = budget.bytes;
  turn.resolve();
  assert.ok(countedBytes > 0);
  await eventually("the end of the request", () => calls[0]?.isOver === true);
  assert.equal(budget.bytes, 0);
});

test("requests that wait behind another one count in a budget until their connection ends", async (t) => {
  const { connect, url } = await startKafka(t);
  const queuedBytes = async () => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    return Number(/used_bytes\{budget="queued_requests"\} (\d+)/.exec(metrics)?.[1]);
  };
  const client = await connect();
  const topics = [{ topic: "default", partitions: [{ partitionMaxBytes: MIB }] }];
  client.send(FETCH, { maxWaitMs: 60_000, minBytes: 1, topics }, 12);
  // The server reads a socket only up to 16 KiB ahead, and would not notice its end beyond that.
  client.send(METADATA, { topics: [{ name: "x".repeat(10_000) }] }, 12);
  await eventually("the queue to fill", async () => (await queuedBytes()) > 10_000);
  client.close();
  await eventually("the queue to empty", () => queuedBytes(), { is: 0 });
});

test("a client can authenticate while anonymous callers use all of their calls", async (t) => {
  const { connect, token } = await startKafka(t, () => ({ access: "closed" }));
  const header = (await token("app")) as { authorization: string };
  const calls = watchCalls(t);
  const client = await connect();
  await client.call(API_VERSIONS, {}, 3);
  await client.authenticate(header.authorization.replace("Bearer ", ""));
  // A call that is counted has a function with which it leaves.
  assert.deepEqual(
    calls.filter(({ leave }) => leave !== undefined).map(({ method }) => method),
    ["kafka/Authenticate"],
  );
});
