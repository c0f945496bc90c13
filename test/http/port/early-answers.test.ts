// @runtimes bun node

import assert from "node:assert/strict";
import type http2 from "node:http2";
import { test } from "node:test";
import { FieldSection } from "../../../src/http/stream.ts";
import { connect2, openPort } from "../../support/in-process/ports.ts";

test("an answer before the end of its request arrives with its trailers", async (t) => {
  const { port } = await openPort(t, (stream) => {
    stream.read({
      onData() {
        stream.read(undefined);
        stream.respond(new FieldSection(200, {}));
        stream.end(Buffer.from("early"), new FieldSection(undefined, { "x-last": "1" }));
      },
      onEnd() {},
    });
  });
  const session = await connect2(t, port);
  const calls = Array.from({ length: 10 }, async () => {
    const stream = session.request({ ":path": "/", ":method": "POST" });
    let trailers: http2.IncomingHttpHeaders = {};
    let body = "";
    stream.on("trailers", (found) => {
      trailers = found;
    });
    stream.on("error", () => {});
    stream.setEncoding("utf8").on("data", (chunk: string) => {
      body += chunk;
    });
    const closed = new Promise((resolve) => stream.once("close", resolve));
    for (let n = 0; n < 20; n += 1) stream.write(Buffer.alloc(100_000));
    await closed;
    assert.deepEqual([body, trailers["x-last"]], ["early", "1"]);
  });
  await Promise.all(calls);
});
