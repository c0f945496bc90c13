import assert from "node:assert/strict";
import { test } from "node:test";
import { Histogram } from "../../src/base/environment.ts";
import { CallStats } from "../../src/service/stats.ts";
import { recordOfValue } from "../../src/topics/records/record.ts";
import { eventually } from "../support/eventually.ts";
import { clientsOf, failsWith, startApi, text, WAYS } from "../support/in-process/api.ts";

/** What is counted now, by name and labels; of histograms how many values they have. */
function countsOf(stats: CallStats): ReadonlyMap<string, number> {
  return new Map(
    stats.read().map(({ name, value, labels = {} }) => {
      const count = value instanceof Histogram ? value.count : value;
      return [[name, ...Object.values(labels)].join(" "), count];
    }),
  );
}

test("calls of every protocol are counted by method and code, and errors by reason", async (t) => {
  const stats = new CallStats();
  const { port } = await startApi(t, { stats });
  for (const way of WAYS) {
    const { log } = clientsOf(port, way);
    await log.produce({ topic: "default", records: [{ value: text("x") }] });
    await failsWith(
      log.produce({ topic: "nowhere", records: [{ value: text("x") }] }),
      "TOPIC_NOT_FOUND",
    );
  }
  const method = "proglog.v1.LogService/Produce";
  const ended = () => countsOf(stats).get(`proglog_rpc_calls_active ${method}`) === 0;
  await eventually("the calls to end", ended);
  const counts = countsOf(stats);
  const name = "rpc_server_call_duration_seconds";
  assert.equal(counts.get(`${name} connectrpc ${method} OK`), 4);
  assert.equal(counts.get(`${name} grpc ${method} OK`), 4);
  assert.equal(counts.get(`${name} connectrpc ${method} NOT_FOUND`), 4);
  assert.equal(counts.get(`${name} grpc ${method} NOT_FOUND`), 4);
  assert.equal(counts.get("proglog_rpc_errors_total TOPIC_NOT_FOUND"), 8);
});

test("a tail is active until its client leaves, and records count for each reader", async (t) => {
  const stats = new CallStats();
  const { port, topics } = await startApi(t, { stats });
  const topic = topics.topic("default");
  topic.append(recordOfValue(text("one")), recordOfValue(text("two")));
  const { log } = clientsOf(port);
  const { records } = await log.consume({ topic: "default" });
  assert.equal(records.length, 2);
  const abort = new AbortController();
  const stream = log.consumeStream({ topic: "default" }, { signal: abort.signal });
  const messages = stream[Symbol.asyncIterator]();
  await messages.next();
  const active = "proglog_rpc_calls_active proglog.v1.LogService/ConsumeStream";
  assert.equal(countsOf(stats).get(active), 1);
  assert.deepEqual(
    [...topic.usage.tails].map(({ offset }) => offset),
    [2],
  );
  assert.equal(topic.usage.readRecords, 4);
  abort.abort();
  await assert.rejects(messages.next());
  await eventually("no call to be active", () => countsOf(stats).get(active), { is: 0 });
  assert.equal(topic.usage.tails.size, 0);
  assert.equal(countsOf(stats).get("proglog_rpc_errors_total CANCELED"), 1);
});
