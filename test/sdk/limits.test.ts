// @tiers ci
// @runtimes node
// @schedule own-process

// Goal: a limit reaches the user by its name, and not as a timeout. Method: a real server, and tokens that need hours to pay
// for what they have used.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { connect, type LogError } from "proglog";
import { createAdmin } from "proglog/admin";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { startServer } from "../support/in-process/start-server.ts";
import { withFetch } from "./support.ts";

const ONE_RECORD_A_SECOND = { limits: { recordsPerSecond: 1 } };
const NAMED = /has exceeded its rate limit of 1 records per second; retry in \d+ ms/;
const secretOf = ({ authorization }: { authorization: string }) =>
  authorization.replace("Bearer ", "");

test("a stream of appends is acknowledged at once, and refused if it cannot continue before its deadline", async (t) => {
  const { token, url } = await startServer(t);
  const client = createClient(LogService, createGrpcTransport({ baseUrl: url }));
  const batches = [{ topic: "default", records: Array(10_000).fill({}) }];
  const produce = async (name: string, count: number) => {
    let acknowledged = Promise.withResolvers<void>();
    async function* requests() {
      for (let at = 0; at < count; at += 1) {
        yield { batches };
        await acknowledged.promise;
        acknowledged = Promise.withResolvers();
      }
    }
    const options = { headers: await token(name, ONE_RECORD_A_SECOND), timeoutMs: 30_000 };
    for await (const _ of client.produceStream(requests(), options)) acknowledged.resolve();
  };
  await produce("one", 1);
  await assert.rejects(produce("two", 2), NAMED);
  batches.push(...batches);
  await assert.rejects(produce("both-in-one-message", 1), NAMED);
});

test("a timeout of the last attempt does not hide the limit that refused the earlier ones", async (t) => {
  const { token, url } = await startServer(t);
  const log = connect(url, {
    token: secretOf(await token("slow", ONE_RECORD_A_SECOND)),
    timeoutMs: 60_000,
  });
  await log.topic("default").appendAll(Array(10_000).fill(""));
  const calls = [() => log.topic("default").append("a"), () => createAdmin(log).listTopics()];
  for (const call of calls) {
    let count = 0;
    const timesOutLater = (real: typeof fetch, address: string, init: RequestInit) => {
      if (count++ === 0) return real(address, init);
      // The client's clock passes its deadline during this attempt.
      const now = performance.now.bind(performance);
      t.mock.method(performance, "now", () => now() + 60_000);
      return Promise.resolve(Response.json({ code: "deadline_exceeded" }, { status: 504 }));
    };
    const error = (await withFetch<unknown>(timesOutLater, call).catch(
      (thrown) => thrown,
    )) as LogError;
    t.mock.restoreAll();
    assert.deepEqual([count, error.reason, error.mayBeDone], [2, "RATE_LIMITED", true]);
    assert.match(error.message, NAMED);
  }
});

test("a worker that a limit holds up says so", async (t) => {
  const { token, url } = await startServer(t);
  const log = connect(url, {
    token: secretOf(await token("slow", ONE_RECORD_A_SECOND)),
    waitForServer: true,
  });
  await createAdmin(log).createGroup("default", "g");
  await log.topic("default").appendAll(Array(10_000).fill(""));
  const stop = new AbortController();
  t.mock.method(console, "warn", (text: string) => stop.abort(text));
  await log
    .topic("default")
    .group("g")
    .run(() => {}, { signal: stop.signal });
  assert.match(stop.signal.reason, NAMED);
});

test("the CLI names the limit for which the server has paused its stream, and exits with 5", async (t) => {
  const { admin, server, token, url } = await startServer(t);
  const topic = connect(url, { token: secretOf(admin) }).topic("default");
  await topic.appendAll(Array(20_000).fill(""));
  const env = { PROGLOG_TOKEN: secretOf(await token("slow", ONE_RECORD_A_SECOND)) };
  const { code, stderr } = await server.run(["consume", "default", "--timeout", "3s"], "", env);
  assert.match(stderr, NAMED);
  assert.equal(code, 5);
});
