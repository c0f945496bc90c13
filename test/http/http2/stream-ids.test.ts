// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { editSources } from "../../support/edited-sources.ts";
import { LAST_STREAM_IDS } from "./last-stream-ids.ts";

// The simulator has no HTTP/2, so its boundary runs do not cover this counter.
editSources([LAST_STREAM_IDS]);

const { AbortSource } = await import("../../../src/base/abortable.ts");
const { HttpClient } = await import("../../../src/http/client.ts");
const { SystemClock } = await import("../../../src/platform/runtime.ts");
const { startServer } = await import("../../support/in-process/start-server.ts");
const { FrameServer } = await import("./frame-server.ts");

function clientOf(t: TestContext) {
  const client = new HttpClient(new SystemClock(), undefined, { pingIntervalMs: 600_000 });
  t.after(() => client.close());
  const request = { ":method": "GET", ":path": "/healthz" };
  return async (address: string) => await client.open(address, request, new AbortSource());
}

test("the client replaces and releases a connection without stream IDs, although its server does not ask for it", async (t) => {
  const { address } = await FrameServer.start(t);
  const open = clientOf(t);
  // These need more connections than the pool can hold.
  for (let at = 0; at < 100; at += 1) {
    const call = await open(address);
    assert.equal(call.id, 2 ** 31 - 7 + 2 * (at % 4));
    call.cancel();
  }
});

test("servers replicate and forward while their connections run out of stream IDs", async (t) => {
  const first = await startServer(t, () => ({ sync: "none" }));
  const second = await startServer(t, () => ({ sync: "none", join: first.server.address }));
  const topic = "replicated";
  await second.call("TopicService/CreateTopic", { topic, settings: { replicationFactor: 2 } });
  for (let offset = 0; offset < 40; offset += 1) {
    const { call } = offset % 2 === 0 ? first : second;
    const { body, outcome } = await call("LogService/Produce", { topic, records: [{}] });
    assert.deepEqual([outcome, Number(body["firstOffset"] ?? 0)], ["ok", offset]);
  }
});
