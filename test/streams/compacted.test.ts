// @runtimes bun

// Goal: no write to a stream is acknowledged in a topic whose compaction would remove it. Method: real HTTP requests to a
// node with a simulated disk and clock.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { startApi } from "../support/in-process/api.ts";
import { startNode } from "../support/simulated/node.ts";

const REFUSED = "409 TOPIC_COMPACTED";

async function start(t: TestContext, settings: TopicSettings) {
  const { node, clock, failures } = await startNode();
  t.after(async () => {
    await node.close();
    assert.deepEqual(failures, []);
  });
  await node.topics.create("t", settings);
  const { port } = await startApi(t, { topics: node.topics, cluster: node.cluster, clock });
  /** @returns the status, followed by the reason of an error or by the body */
  const send = async (method: string, path: string, body = "", more = {}) => {
    const response = await fetch(`http://127.0.0.1:${port}/streams/t${path}`, {
      method,
      headers: { "content-type": "text/plain", ...more },
      ...(body && { body }),
    });
    const text = await response.text();
    return `${response.status} ${response.ok ? text : JSON.parse(text).reason}`.trim();
  };
  return { clock, node, send };
}

for (const partitions of [1, 3]) {
  test(`a compacted topic with ${partitions} partitions refuses a stream, but accepts plain records`, async (t) => {
    const { send } = await start(t, { compaction: 1, partitions });
    assert.equal(await send("PUT", "/k", "first"), REFUSED);
    assert.equal(await send("GET", "/k"), "404 STREAM_NOT_FOUND");
    assert.equal(await send("POST", "/k", "value"), "204");
    assert.equal(await send("PUT", "/k"), REFUSED);
    assert.equal(await send("GET", "/k"), "200 value");
  });
}

test("after compaction is turned on, a stream can only be read and deleted", async (t) => {
  const { clock, node, send } = await start(t, {});
  assert.equal(await send("PUT", "/k", "a"), "201");
  assert.equal(await send("PUT", "/timed", "a", { "stream-ttl": "4" }), "201");
  assert.equal(await send("POST", "/k", "b"), "204");
  await node.topics.update("t", { compaction: 1 }, []);
  await clock.advance(3_000);

  assert.equal(await send("PUT", "/new"), REFUSED);
  const producer = { "producer-id": "p", "producer-epoch": "0", "producer-seq": "0" };
  assert.equal(await send("POST", "/k", "c"), REFUSED);
  assert.equal(await send("POST", "/k", "c", producer), REFUSED);
  assert.equal(await send("POST", "/k", "", { "stream-closed": "true" }), REFUSED);
  assert.equal(await send("GET", "/k"), "200 ab");
  // This read writes the state of its stream.
  assert.equal(await send("GET", "/timed"), "200 a");
  assert.equal(await send("DELETE", "/timed"), "204");

  await node.topics.update("t", { compaction: 0 }, []);
  assert.equal(await send("POST", "/k", "c"), "204");
  assert.equal(await send("GET", "/k"), "200 abc");
});

test("a stream of a deleted topic does not keep its key from a compacted successor", async (t) => {
  const { clock, node, send } = await start(t, {});
  assert.equal(await send("PUT", "/k", "a"), "201");
  await node.topics.delete("t");
  await node.topics.create("t", { compaction: 1 });
  await clock.advance(3_000);
  assert.equal(await send("POST", "/k", "value"), "204");
});
