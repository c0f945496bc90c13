import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import type { Fetch } from "../../src/sdk/transport/fetch-calls.ts";

const REFUSALS_MAX = 8;

test("a worker retries once it has reached the server", async (t) => {
  const stop = new AbortController();
  let receiveCount = 0;
  const answerOnlyFirst: Fetch = async (url) => {
    if (url.endsWith("/Receive")) {
      receiveCount += 1;
      if (receiveCount === 1)
        return new Response("", { headers: { "content-type": "application/proto" } });
      if (receiveCount > REFUSALS_MAX) stop.abort();
    }
    throw new TypeError("ECONNREFUSED");
  };
  const log = connect("http://127.0.0.1:8400", {}, answerOnlyFirst);
  t.after(() => log.close());
  const group = log.topic("orders").group("mailer");
  await group.run(() => {}, { concurrency: 2, signal: stop.signal });
  assert.ok(receiveCount > REFUSALS_MAX);
});
