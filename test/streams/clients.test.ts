// @runtimes bun

// Goal: the server behaves as the protocol's official clients, and HTTP itself, expect it to when something goes wrong.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import { PartitionHandle } from "../../src/topics/partition-handle.ts";
import { startServer } from "../support/in-process/start-server.ts";

async function start(t: TestContext) {
  const server = await startServer(t);
  const send = async (method: string, path: string, body = "", more = {}) => {
    const headers = { "content-type": "text/plain", ...server.admin, ...more };
    const init = { method, headers, ...(body !== "" && { body }) };
    const response = await fetch(`${server.url}/streams/default/${path}`, init);
    return { status: response.status, text: await response.text() };
  };
  const trim = async (beforeOffset: number) => {
    const args = ["topic", "trim", "default", "--before", `${beforeOffset}`, "--yes"];
    assert.equal((await server.server.run(args)).code, 0);
  };
  return { ...server, send, trim };
}

const by = (seq: number) => ({
  "producer-id": "p",
  "producer-epoch": "0",
  "producer-seq": `${seq}`,
});

test("a producer's append is repeated if its outcome is unknown, and no other append is", async (t) => {
  const { send } = await start(t);
  await send("PUT", "chat");
  const { produce } = PartitionHandle.prototype;
  let faults: ("before" | "after" | "refused")[] = [];
  t.mock.method(
    PartitionHandle.prototype,
    "produce",
    async function (this: PartitionHandle, ...args: Parameters<typeof produce>) {
      const fault = faults.shift();
      if (fault === undefined) return await produce.apply(this, args);
      if (fault === "after") await produce.apply(this, args);
      const outcome = fault === "refused" ? "none" : "unknown";
      throw new ProglogError("NO_QUORUM", "The leader is lost", { metadata: { outcome } });
    },
  );
  const post = (body: string, headers: object, ...next: typeof faults) => {
    faults = next;
    return send("POST", "chat", body, headers);
  };
  assert.equal((await post("a", by(0), "before")).status, 200);
  assert.equal((await post("b", by(1), "before", "after")).status, 204);
  assert.equal((await post("c", {}, "after")).status, 503);
  assert.equal((await post("d", by(2), "before", "before", "before")).status, 503);
  assert.match((await post("d", by(2), "before", "refused")).text, /"outcome":"unknown"/);
  assert.equal((await send("GET", "chat")).text, "abc");
});

test("a rate limit delays a producer, unless the wait would be too long", async (t) => {
  const { send, token } = await start(t);
  await send("PUT", "chat");
  const limited = await token("limited", { limits: { callsPerSecond: 10 } });
  const post = (seq: number) =>
    send("POST", "chat", "x", { ...by(0), "producer-id": `${seq}`, ...limited });
  const responses = await Promise.all(Array.from({ length: 16 }, (_, at) => post(at)));
  assert.deepEqual(new Set(responses.map(({ status }) => status)), new Set([200]));

  const slow = await token("slow", { limits: { bytesPerSecond: 10 } });
  assert.equal((await send("POST", "chat", "x".repeat(9_000), { ...by(0), ...slow })).status, 200);
  assert.equal((await send("POST", "chat", "x", { ...by(1), ...slow })).status, 429);
});

test("a producer gets status 403 only for a stale epoch", async (t) => {
  const { send, token } = await start(t);
  await send("PUT", "chat");
  const reader = await token("reader", { grants: [{ actions: ["ACTION_CONSUME"], topic: "*" }] });
  const denied = await send("POST", "chat", "x", { ...by(0), ...reader });
  assert.deepEqual([denied.status, JSON.parse(denied.text).reason], [401, "ACCESS_DENIED"]);
  assert.equal((await send("POST", "chat", "x", reader)).status, 403);
  await send("POST", "chat", "x", { ...by(0), "producer-epoch": "1" });
  assert.equal((await send("POST", "chat", "x", by(0))).status, 403);
});

test("events from an offset that was removed fail with status 410, like every other read", async (t) => {
  const { send, trim } = await start(t);
  await send("PUT", "chat");
  for (const seq of [0, 1, 2]) await send("POST", "chat", "x", by(seq));
  await trim(5);
  for (const live of ["", "&live=long-poll", "&live=sse"])
    assert.equal((await send("GET", `chat?offset=0000000000000002${live}`)).status, 410, live);
});

test("a stream whose data was all removed can be followed from its start", async (t) => {
  const { send, trim, url } = await start(t);
  await send("PUT", "chat");
  await send("POST", "chat", "old", by(0));
  await trim(2);
  const events = await fetch(`${url}/streams/default/chat?offset=-1&live=sse`);
  const poll = send("GET", "chat?offset=-1&live=long-poll", "", { "sec-fetch-mode": "cors" });
  await send("HEAD", "chat");
  await send("POST", "chat", "new", { "stream-closed": "true" });
  assert.match(await events.text(), /^data:new$/m);
  assert.equal((await poll).text, "new");
});

test("pipelined requests take effect in their order", async (t) => {
  const { port } = await start(t);
  const request = (method: string, body = "", more = "", name = "a") =>
    `${method} /streams/default/${name} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n${more}Content-Length: ${body.length}\r\n\r\n${body}`;
  // These take two batches, and the offsets from 4 to 10,004.
  const many = Array(10_001).fill(0).join();
  const requests = [
    request("PUT"),
    request("POST", "1", "Stream-Seq: 1\r\n"),
    request("POST", "2"),
    request("GET"),
    request("POST", `[${many}]`),
    request("POST", "3", "Origin: https://example.com\r\n"),
    request("POST", "4"),
    request("GET", "", "", "a?offset=0000000000010004"),
  ];
  const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
  const responses = await text(socket.end(requests.join("")));
  const statuses = responses.match(/(?<=HTTP\/1.1 )\d+/g);
  assert.deepEqual(statuses?.join(" "), "201 204 204 200 204 403 204 200");
  assert.deepEqual(responses.match(/\[[\d,]*\]/g), ["[1,2]", "[0,4]"]);
});

test("a request for a subscription does not create a stream", async (t) => {
  const { send } = await start(t);
  for (const method of ["PUT", "POST"])
    assert.equal((await send(method, "__ds/subscriptions/one", "{}")).status, 501);
  assert.equal((await send("GET", "__ds/subscriptions/one")).status, 404);
  assert.equal((await send("PUT", "__dsl")).status, 201);
});
