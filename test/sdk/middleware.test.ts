// @runtimes bun node

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SpanKind, SpanStatusCode } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { addMiddleware, connect, type Log, PermanentError } from "proglog";
import { createAdmin } from "proglog/admin";
import { tracing } from "proglog/opentelemetry";
import { textsOf, useServer } from "./support.ts";

let log: Log;
let address: string;
useServer(
  (client, server) => {
    log = client;
    address = server.address;
  },
  { sync: "none" },
);

test("nothing that a handler puts in its context reaches the next one", async () => {
  const topic = await log.createTopic("contexts");
  await topic.appendAll(["1", "2", "3", "4"]);
  const storage = new AsyncLocalStorage<string>();
  for (const own of [undefined, "worker"]) {
    const stop = new AbortController();
    const seen: unknown[] = [];
    const handle = () => {
      if (seen.push(storage.getStore()) === 4) stop.abort();
      storage.enterWith("handler");
    };
    await createAdmin(log).createGroup(topic.name, `${own}`);
    const run = () => topic.group(`${own}`).run(handle, { signal: stop.signal });
    await (own ? storage.run(own, run) : run());
    assert.deepEqual(seen, [own, own, own, own]);
  }
});

test("middleware runs in the caller's context, keeps only the IDs that were set, and can refuse a record", async () => {
  const user = new AsyncLocalStorage<string>();
  const client = addMiddleware(connect(address), {
    append(_, next) {
      const value = user.getStore() ?? assert.fail("Nobody is signed in");
      return next((record) => ({ ...record, value }));
    },
  });
  const topic = await client.createTopic("changed");
  await user.run("ann", () => topic.append({ value: "", id: "1" }));
  const again = await user.run("again", () => topic.append({ value: "", id: "1" }));
  assert.equal(again.isDuplicate, true);
  await user.run("copy", () => topic.appendAll(topic.read()));
  await assert.rejects(topic.append(""), /Nobody/);
  await assert.rejects(topic.appendAll([""]), /Nobody/);
  for (const name of ["ben", "cy"]) void user.run(name, () => topic.append(""));
  await client.close();
  assert.deepEqual(await textsOf(log.topic("changed").read()), ["ann", "copy", "ben", "cy"]);
});

test("close waits for an append that is still in its middleware", async () => {
  const client = addMiddleware(connect(address), {
    append: (_, next) => setImmediate().then(() => next()),
  });
  const topic = await client.createTopic("closing");
  void topic.append("last");
  await client.close();
  assert.deepEqual(await textsOf(log.topic("closing").read()), ["last"]);
  await assert.rejects(topic.append("late"), /closed/);
});

test("middleware that does not await next hides no failure, and a logger may reject", async () => {
  const forgetful = async (_: unknown, next: () => unknown) => void next() as never;
  const reject = () => Promise.reject(new Error("The log service is down"));
  const client = connect(address, { logger: { warn: reject, error: reject } });
  addMiddleware(client, { append: forgetful, handle: forgetful });
  await assert.rejects(client.topic("missing").append(""), { reason: "TOPIC_NOT_FOUND" });
  const topic = await client.createQueue("forgotten", "workers");
  await topic.append("");
  await topic.group("workers").run(() => {
    void client.close();
    throw new PermanentError("refused");
  });
  assert.equal((await createAdmin(log).getGroup("forgotten", "workers")).deadLetters, 1);
  const dropping = addMiddleware(connect(address), { append: async () => undefined as never });
  await assert.rejects(dropping.topic("forgotten").append(""), /without calling next/);
});

test("the span of a batch is linked to the appends of its records, and has its error", async () => {
  const exporter = new InMemorySpanExporter();
  const tracerProvider = new TracerProvider({
    spanProcessors: [new SimpleSpanProcessor({ exporter })],
  });
  const client = connect(address, { logger: { warn() {}, error() {} } });
  const topic = await client.createQueue("traced", "workers");
  const foreign = {
    value: "",
    headers: { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01` },
  };
  await topic.appendAll([{ value: "", headers: { traceparent: "malformed" } }, ""]);
  addMiddleware(client, tracing({ tracerProvider }));
  await topic.appendAll([foreign, "own"]);
  await topic.group("workers").runBatches(() => {
    void client.close();
    throw new PermanentError("refused");
  });
  await tracerProvider.forceFlush();
  const [send, process] = exporter.getFinishedSpans();
  assert.deepEqual(
    [send?.name, send?.kind, process?.name, process?.kind, process?.status.code],
    ["send traced", SpanKind.PRODUCER, "process traced", SpanKind.CONSUMER, SpanStatusCode.ERROR],
  );
  assert.deepEqual(process?.attributes["proglog.jobs"], ["0-0", "0-1", "0-2", "0-3"]);
  assert.deepEqual(
    process?.links.map(({ context }) => context.spanId),
    ["b".repeat(16), send?.spanContext().spanId],
  );
});

test("invalid options of queues, workers and middleware are refused by name", async () => {
  const group = log.topic("none").group("workers");
  const refused = (options: object) => new RegExp(`TypeError: .*${Object.keys(options)}`);
  for (const options of [{ retryFor: "100d" }, { partitions: -1 }, { attempts: 3 }]) {
    await assert.rejects(log.createQueue("none", "workers", options as never), refused(options));
  }
  for (const options of [
    { batchSize: 0 },
    { handlerTimeout: 0 },
    { shutdownTimeout: "soon" },
    { rateLimit: { records: 1 } },
    { size: 3 },
  ]) {
    await assert.rejects(
      group.runBatches(() => {}, options as never),
      refused(options),
    );
  }
  assert.throws(() => addMiddleware(log, tracing as never), /as middleware/);
});
