import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import type { Fetch } from "../../src/sdk/transport/fetch-calls.ts";

const REFUSALS_MAX = 8;

test("a worker retries once any of its members has reached the server", async (t) => {
  const stop = new AbortController();
  const reached = Promise.withResolvers<void>();
  let receiveCount = 0;
  const answerOnlyFirst: Fetch = async (url) => {
    if (url.endsWith("/Receive")) {
      receiveCount += 1;
      if (receiveCount === 1)
        return new Response("", { headers: { "content-type": "application/proto" } });
      // With two members, a third request shows that the first response has arrived.
      if (receiveCount === 3) reached.resolve();
      if (receiveCount > REFUSALS_MAX) stop.abort();
      await reached.promise;
    }
    throw new TypeError("ECONNREFUSED");
  };
  const log = connect("http://127.0.0.1:8400", {}, answerOnlyFirst);
  t.after(() => log.close());
  const group = log.topic("orders").group("mailer");
  await group.run(() => {}, { concurrency: 2, signal: stop.signal });
  assert.ok(receiveCount > REFUSALS_MAX);
});

test("a worker retries once it has found its group", async (t) => {
  const stop = new AbortController();
  let refusalCount = 0;
  const answerOnlyLookup: Fetch = async (url) => {
    if (url.endsWith("/GetGroup"))
      return new Response("", { headers: { "content-type": "application/proto" } });
    refusalCount += 1;
    if (refusalCount > REFUSALS_MAX) stop.abort();
    throw new TypeError("ECONNREFUSED");
  };
  const log = connect("http://127.0.0.1:8400", {}, answerOnlyLookup);
  t.after(() => log.close());
  const group = log.topic("orders").group("mailer");
  await group.run(() => {}, { concurrency: 2, from: 0, signal: stop.signal });
  assert.ok(refusalCount > REFUSALS_MAX);
});
