// @tiers fast
// @runtimes node

import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { create, type DescMethod } from "@bufbuild/protobuf";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { GRPC } from "../../access/matrix/encodings.ts";
import type { HttpRequest } from "../../access/matrix/sender.ts";
import { connect2 } from "../../support/in-process/ports.ts";
import { startServer } from "../../support/in-process/start-server.ts";

// After one request, these limits allow no other one within the deadline, so it is refused without a wait.
const DEADLINE = { "grpc-timeout": "60S", "connect-timeout-ms": "60000" };
const BYTES = { bytesPerSecond: 10 };
const VALUE = new Uint8Array(10_000);
const BATCH = { topic: "default", records: [{ value: VALUE }] };

function grpc(method: DescMethod, fields: Record<string, unknown>): HttpRequest {
  return GRPC.encode(method, create(method.input, fields)) ?? assert.fail();
}

test("calls that begin together cannot outrun their caller's rate limit", async (t) => {
  const { call, port, token } = await startServer(t);
  const recordCount = async () => {
    const { body } = await call("TopicService/GetTopic", { topic: "default" });
    return Number((body["status"] as { nextOffset?: string }).nextOffset ?? 0);
  };
  let tokenCount = 0;

  /** Begins all calls, and then sends one body after the other. @returns the records appended, and the sizes of the responses */
  const send = async (t: TestContext, limits: object, request: HttpRequest, count: number) => {
    const authorization = await token(`caller-${tokenCount++}`, { limits });
    const before = await recordCount();
    const session = await connect2(t, port);
    const target = { ":method": request.verb, ":path": request.path };
    const headers = { ...target, ...request.headers, ...DEADLINE, ...authorization };
    const streams = Array.from({ length: count }, () => session.request(headers));
    // The first ping may overtake the headers.
    for (const _ of [1, 2]) await new Promise((resolve) => session.ping(resolve));
    const sizes: number[] = [];
    for (const stream of streams) {
      let bytes = 0;
      stream.on("data", (chunk: Buffer) => (bytes += chunk.length)).end(request.body);
      await once(stream, "close");
      sizes.push(bytes);
    }
    session.destroy();
    return { appended: (await recordCount()) - before, sizes };
  };

  const { consume, produce, produceStream } = LogService.method;
  const appends = {
    Produce: grpc(produce, BATCH),
    ProduceStream: grpc(produceStream, { batches: [BATCH] }),
    "POST /streams": {
      verb: "POST",
      path: "/streams/default",
      headers: {},
      body: VALUE,
      isHttp1: false,
    },
  };
  for (const [name, request] of Object.entries(appends)) {
    await t.test(name, async (t) => assert.equal((await send(t, BYTES, request, 3)).appended, 1));
  }

  await t.test("Consume", async (t) => {
    const { sizes } = await send(t, BYTES, grpc(consume, { topic: "default" }), 3);
    assert.equal(sizes.filter((bytes) => bytes > VALUE.length).length, 1);
  });

  await t.test("the batches of one message", async (t) => {
    const batch = { topic: "default", records: Array(100).fill({}) };
    const request = grpc(produceStream, { batches: [batch, batch, batch] });
    assert.equal((await send(t, { recordsPerSecond: 1 }, request, 1)).appended, 100);
  });
});
