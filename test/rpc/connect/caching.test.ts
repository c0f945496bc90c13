// @tiers fast ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { startNodeApi } from "../../support/in-process/node-api.ts";

test("no cache may store the response to a call with GET, nor its error", async (t) => {
  const { port } = await startNodeApi(t);
  for (const [method, request, status] of [
    ["LogService/Consume", { topic: "default" }, 200],
    ["LogService/GetLatest", { topic: "default", keys: [btoa("ann")] }, 200],
    ["LogService/ListKeys", { topic: "default" }, 200],
    ["TopicService/ListTopics", {}, 200],
    ["TopicService/GetTopic", { topic: "missing" }, 404],
  ] as const) {
    const query = new URLSearchParams({ encoding: "json", message: JSON.stringify(request) });
    const response = await fetch(`http://127.0.0.1:${port}/proglog.v1.${method}?${query}`);
    await response.arrayBuffer();
    assert.deepEqual(
      [response.status, response.headers.get("cache-control")],
      [status, "no-store"],
      method,
    );
  }
});
