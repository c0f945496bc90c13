// @tiers fast

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { AbortSource } from "../../../src/base/abortable.ts";
import { HttpClient } from "../../../src/http/client.ts";
import type { ResponseEnding } from "../../../src/http/http2/client-connection.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { FrameServer } from "../../http/http2/frame-server.ts";
import * as h2 from "./support/http2-bytes.ts";
import { changes, cuts, mutate, split } from "./support/mutations.ts";
import { runs } from "./support/runs.ts";

// Goal: nothing that another server sends ends this process, or leaves a call without its end. Method: right responses
// are damaged, cut anywhere, and sent; then the connection closes.

const OK = h2.fields({ ":status": "200", "content-type": "application/grpc+proto" });
const RESPONSES: Uint8Array = Buffer.concat([
  h2.settingsAck(),
  h2.headers(1, OK.subarray(0, 9), { endHeaders: false }),
  h2.continuation(1, OK.subarray(9), true),
  h2.ping(),
  h2.data(1, Buffer.from("\0\0\0\0\x05hello")),
  h2.headers(3, OK),
  h2.windowUpdate(0, 70_000),
  h2.settings([4, 100_000], [5, 20_000]),
  h2.data(3, Buffer.alloc(300)),
  h2.headers(1, h2.fields({ "grpc-status": "0" }), { endStream: true }),
  h2.windowUpdate(3, 10),
  h2.rstStream(3),
  h2.goaway(),
]);

test("damaged responses end calls, and nothing else", async (t) => {
  const server = await FrameServer.start(t);
  const client = new HttpClient(new SystemClock());
  t.after(() => client.close());
  const property = fc.asyncProperty(changes(6), cuts, async (damages, places) => {
    const endings: Promise<ResponseEnding>[] = [];
    for (let count = 0; count < 3; count += 1) {
      const fields = { ":method": "POST", ":path": "/x" };
      const stream = await client.open(server.address, fields, new AbortSource());
      stream.write(new Uint8Array(100));
      endings.push(new Promise((onEnd) => stream.read({ onData() {}, onEnd })));
    }
    const { socket } = server.last;
    for (const piece of split(mutate(RESPONSES, damages), places)) {
      if (!socket.destroyed) socket.write(piece);
      await new Promise((resolve) => setImmediate(resolve));
    }
    socket.end();
    const ended = await Promise.all(endings);
    assert.equal(ended.length, 3);
    if (!socket.closed) await new Promise((resolve) => socket.once("close", resolve));
  });
  await fc.assert(property, runs(200));
});
