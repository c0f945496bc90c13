// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { ProglogError } from "../../src/base/errors.ts";
import { KIB, MIB } from "../../src/base/units.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { ConsumeStreamRequestSchema, LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { KafkaCall } from "../../src/kafka/call.ts";
import { METADATA } from "../../src/kafka/gen/messages.ts";
import { SystemRandom } from "../../src/platform/runtime.ts";
import { RequestContext } from "../../src/service/context.ts";
import type { RequestLimits } from "../../src/service/limits.ts";
import { Responder } from "../../src/topics/delivery/responder.ts";
import { PartitionHandle } from "../../src/topics/partition-handle.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually } from "../support/eventually.ts";
import { collect, GRPC } from "../support/in-process/api.ts";
import { startClusterApi } from "../support/in-process/fake-cluster-api.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";
import { connect2 } from "../support/in-process/ports.ts";
import { callOn, envelope, produceRequest } from "../support/raw-calls.ts";

// The budgets must not stop clients that behave well.

const topic = "default";

/** The budget for responses of a server with 256 MiB. */
const SMALLEST = { answerBytesMax: 8 * MIB };

async function start(t: TestContext, limits: Partial<RequestLimits>) {
  const calls: RequestContext[] = [];
  const hook = (call: RequestContext) => void calls.push(call);
  const { port } = await startNodeApi(t, { limits, hook }, { recentBytesMax: 64 * KIB });
  const transport = GRPC.open(port);
  const log = createClient(LogService, transport);
  return { calls, port, log, groups: createClient(GroupService, transport) };
}

function recordsOf(count: number, bytes: number) {
  return Array.from({ length: count }, () => ({ value: new Uint8Array(bytes) }));
}

test("a forwarded request does not wait for the items of one that its server forwards", async (t) => {
  const calls: RequestContext[] = [];
  const hook = (call: RequestContext) => void calls.push(call);
  const options = { limits: { itemBytesMax: 64 * KIB, intakeWaitMs: 0 } };
  const leader = await startClusterApi(t, "leader", { ...options, hook });
  const other = await startClusterApi(t, "other", options);
  other.cluster.lead(topic, leader.route());
  const recordOptions = [0, 1, 2, 3, 4].map((index) => ({ index, id: `${index}` }));
  const batch = { topic, records: recordsOf(5, 1), recordOptions };
  await leader.clients().log.produce(batch);
  assert.ok(calls[0]?.budgets.items?.served.tryTake("another", 64 * KIB));
  await assert.rejects(leader.clients().log.produce(batch), /items of requests/);
  await other.clients().log.produce(batch);
  assert.ok(calls.at(-1)?.origin.isForwarded);
});

test("tails that fill the budget for open calls leave room for appends", async (t) => {
  const { calls, port } = await start(t, { callBytesMax: 512 * KIB });
  const session = await connect2(t, port);
  const type = "application/grpc";
  const tail = toBinary(ConsumeStreamRequestSchema, create(ConsumeStreamRequestSchema, { topic }));
  while (calls.at(-1)?.refusal === undefined) {
    const path = "/proglog.v1.LogService/ConsumeStream";
    const stream = session.request({ ":method": "POST", ":path": path, "content-type": type });
    await once(stream.on("error", () => {}).end(envelope(tail)), "response");
  }
  const path = "/proglog.v1.LogService/Produce";
  assert.ifError((await callOn(session, { path, type, body: envelope(produceRequest(9)) })).error);
  const log = createClient(LogService, GRPC.open(port));
  await log.produce({ topic, records: recordsOf(1, 1) });
});

test("waits for jobs that fill the budget for open calls leave room for workers", async (t) => {
  const { calls, groups, log } = await start(t, { callBytesMax: 512 * KIB });
  await groups.createGroup({ topic, group: "g" });
  await log.produce({ topic, records: recordsOf(1, 1) });
  const stop = new AbortController();
  try {
    while (calls.at(-1)?.outcome === undefined) {
      const { length } = calls;
      const request = { topic, group: "g", offset: 0n, wait: { seconds: 60n } };
      groups.getJob(request, { signal: stop.signal }).catch(() => {});
      await eventually("the call to arrive", () => calls.length > length);
    }
    assert.equal((await groups.receive({ topic, group: "g", member: "m" })).records.length, 1);
  } finally {
    stop.abort();
  }
});

test("members that wait for records reserve no memory for responses", async (t) => {
  const { calls, groups, log } = await start(t, SMALLEST);
  await log.produce({ topic, records: recordsOf(1, 100 * KIB) });
  await groups.createGroup({ topic, group: "g", start: { case: "offset", value: 1n } });
  const request = { topic, group: "g", member: "m", wait: { seconds: 60n } };
  const receiving = groups.receive(request);
  await eventually("the call to get a share of the budget", () => calls[2]?.share !== undefined);
  assert.equal(calls[2]?.share?.spareBytes, 4 * MIB);
  await log.produce({ topic, records: recordsOf(1, 1) });
  assert.equal((await receiving).records.length, 1);
});

test("a large read leaves room for the next one of its caller", async (t) => {
  const { log } = await start(t, SMALLEST);
  await log.produce({ topic, records: recordsOf(50, 100 * KIB) });
  const { records } = await log.consume({ topic });
  assert.equal(records.length, 25);
});

test("a Receive keeps its reservation until its records have been read, also if it is aborted", async (t) => {
  const { calls, groups, log } = await start(t, SMALLEST);
  await groups.createGroup({ topic, group: "g" });
  await log.produce({ topic, records: recordsOf(1, 100 * KIB) });
  const request = { topic, group: "g", member: "m", sequence: 1n, wait: { seconds: 60n } };
  await groups.receive(request);
  const { readAgain } = Responder.prototype;
  let spareBytes = 4 * MIB;
  Responder.prototype.readAgain = async function (...args) {
    // The reservation of a call that waits for records ends earlier than this.
    await sleep(200);
    calls.at(-1)?.abort(new ProglogError("CANCELED", "Canceled"));
    spareBytes = calls.at(-1)?.share?.spareBytes ?? spareBytes;
    return await readAgain.apply(this, args);
  };
  await Promise.allSettled([groups.receive(request)]);
  Responder.prototype.readAgain = readAgain;
  assert.ok(spareBytes < 4 * MIB);
});

test("a tail that is aborted keeps its reservation until its read has ended", async (t) => {
  const { calls, log } = await start(t, SMALLEST);
  await log.produce({ topic, records: recordsOf(5, 100 * KIB) });
  const { readRun } = PartitionHandle.prototype;
  let spareBytes = SMALLEST.answerBytesMax;
  PartitionHandle.prototype.readRun = async function (...args) {
    const run = await readRun.apply(this, args);
    calls.at(-1)?.abort(new ProglogError("CANCELED", "Canceled"));
    spareBytes = Math.min(spareBytes, calls.at(-1)?.share?.spareBytes ?? spareBytes);
    return run;
  };
  await Promise.allSettled([collect(log.consumeStream({ topic }))]);
  PartitionHandle.prototype.readRun = readRun;
  assert.ok(spareBytes < SMALLEST.answerBytesMax);
  await eventually(
    "the budget for responses to be free",
    () => calls.at(-1)?.share?.spareBytes === SMALLEST.answerBytesMax,
  );
});

test("a Receive of unusually large records stays within the budget, but gets at least one", async (t) => {
  const { groups, log } = await start(t, { answerBytesMax: 512 * KIB });
  const records = [...recordsOf(1, 270 * KIB), ...recordsOf(5, 100 * KIB), ...recordsOf(5_000, 1)];
  await log.produce({ topic, records });
  await groups.createGroup({ topic, group: "g" });
  for (const expected of [[1], [1, 1]]) {
    const response = await groups.receive({ topic, group: "g", member: "m", maxRecords: 6 });
    assert.deepEqual(
      response.records.map(({ attempt }) => attempt),
      expected,
    );
  }
});

/** Counts the calls that end their work in each turn of the event loop. @returns a function that returns the highest count */
function countPerTurn(t: TestContext, target: object, name: string): () => number {
  const original = Reflect.get(target, name);
  let [count, countMax] = [0, 0];
  Reflect.set(target, name, function (this: unknown, ...args: unknown[]) {
    if (count === 0) setImmediate(() => (count = 0));
    count += 1;
    countMax = Math.max(countMax, count);
    return original.apply(this, args);
  });
  t.after(() => Reflect.set(target, name, original));
  return () => countMax;
}

test("many requests for all partitions of a topic are spread over turns of the event loop", async (t) => {
  const { port, topics } = await startNodeApi(t);
  await topics.create("wide", { partitions: 32 });
  const client = createClient(TopicService, GRPC.open(port));
  const request = { topic: "wide" };
  await client.getTopic(request);
  const highestCount = countPerTurn(t, RequestContext.prototype, "holdResponse");
  await Promise.all(Array.from({ length: 40 }, () => client.getTopic(request)));
  // Four begin in each turn, and the turns that the test counts can overlap two of them.
  assert.ok(highestCount() <= 8, `${highestCount()} requests were served in one turn`);
});

test("many Kafka requests with long lists are spread over turns of the event loop", async (t) => {
  const { port } = await startNodeApi(t, { kafka: { random: new SystemRandom() } });
  const connecting = Array.from({ length: 12 }, () => WireClient.connect(`127.0.0.1:${port}`));
  const clients = await Promise.all(connecting);
  await Promise.all(clients.map((client) => client.call(METADATA, { topics: [] }, 9)));
  const highestCount = countPerTurn(t, KafkaCall.prototype, "endTimeLimit");
  const request = { topics: Array.from({ length: 1_000 }, () => ({ name: "t" })) };
  await Promise.all(clients.map((client) => client.call(METADATA, request, 9)));
  for (const client of clients) client.close();
  assert.ok(highestCount() <= 4, `${highestCount()} requests were served in one turn`);
});
