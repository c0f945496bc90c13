// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Appender } from "../../src/sdk/append/appender.ts";
import { BatchCalls } from "../../src/sdk/append/batch-calls.ts";
import { BatchSender } from "../../src/sdk/append/batch-sender.ts";
import { type Fetch, FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { connect } from "../../src/sdk/workerd.ts";

// Goal: an append leaves nothing behind that affects later ones. Method: `fetch` accepts every unary call.

const ADDRESS = "http://127.0.0.1:1";

function accepting() {
  const requests: string[] = [];
  const fetch: Fetch = async (_url, { body }) => {
    requests.push(Buffer.from(body).toString());
    await new Promise((resolve) => setImmediate(resolve));
    return new Response("", { headers: { "content-type": "application/proto" } });
  };
  const calls = new FetchCalls([ADDRESS], undefined, fetch);
  return { requests, fetch, sender: new BatchSender(calls, { name: "t" }, 60_000) };
}

test("the batches behind an unreadable response are not sent in place of a later append", async () => {
  const { requests, sender } = accepting();
  const batches = ["first", "second"].map((text) => ({ bytes: Buffer.from(text), recordCount: 1 }));
  const appending = new BatchCalls(sender).append(batches, () => {
    throw new Error("unreadable");
  });
  await assert.rejects(appending, /unreadable/);
  await sender.send(Buffer.from("later"));
  assert.match(`${requests.at(-1)}`, /later$/);
});

test("appends to a topic with one partition continue if the code for partitions cannot be loaded", async () => {
  const appender = new Appender(accepting().sender);
  appender.layouts = () => Promise.reject(new TypeError("cannot load"));
  await assert.rejects(appender.append("named", { partition: 0 }), /cannot load/);
  assert.equal((await appender.append("plain", {})).offset, 0);
});

test("consecutive appends in workerd share one wait for the idle producer", async () => {
  const { whenIdle } = Appender.prototype;
  let [waitCount, waitCountMax] = [0, 0];
  Appender.prototype.whenIdle = async function () {
    waitCount += 1;
    waitCountMax = Math.max(waitCountMax, waitCount);
    await whenIdle.call(this);
    waitCount -= 1;
  };
  class WebSocketPair {
    readonly 0 = { readyState: 1 };
  }
  Object.assign(globalThis, { WebSocketPair });
  try {
    const log = connect(ADDRESS, {}, accepting().fetch);
    for (let count = 0; count < 20; count += 1) await log.topic("t").append("x");
    assert.equal(waitCountMax, 1);
    await log.close();
  } finally {
    Appender.prototype.whenIdle = whenIdle;
    Reflect.deleteProperty(globalThis, "WebSocketPair");
  }
});
