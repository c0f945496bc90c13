import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import {
  ConsumeStreamRequestSchema,
  ProduceStreamRequestSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import type { Call } from "../../src/rpc/calls/call.ts";
import type { ForwardingClient } from "../../src/rpc/forward/forwarding-client.ts";
import { logService } from "../../src/rpc/log/log-service.ts";
import { MethodServer } from "../../src/rpc/method-server.ts";
import { REQUEST_LIMITS } from "../../src/service/limits.ts";
import { NodeSource } from "../../src/service/node-source.ts";
import type { Origin } from "../../src/service/origin.ts";
import { AttemptError } from "../../src/service/routing/errors.ts";
import { Service } from "../../src/service/service.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { FakeCall } from "../support/fake-call.ts";
import { FakeCluster } from "../support/fake-cluster.ts";
import { FakeTopics } from "../support/fake-topics.ts";
import { encode } from "./log/handler-fixture.ts";

test("the first batches of a forwarded stream count even if no response arrives", async () => {
  const clock = new SimClock();
  const cluster = new FakeCluster("one");
  cluster.lead("default", {
    kind: "there",
    leader: { nodeId: "two", address: "two:8400", term: 1 },
  });
  const service = new Service(new NodeSource({ topics: new FakeTopics(), cluster }, clock, 0));
  const forwarding = {
    bidiStream: () => Promise.reject(new AttemptError("The call was canceled", true)),
  } as unknown as ForwardingClient;
  const { produceStream } = new MethodServer(service, forwarding).all(logService(REQUEST_LIMITS));
  assert.ok(produceStream?.kind === "bidi_streaming");
  const used = { records: 0, bytes: 0 };
  const meter = {
    use(measure: "records" | "bytes", count: number) {
      used[measure] += count;
    },
  };
  const call = Object.assign(new FakeCall(clock), { meter }) as unknown as Call;
  const records = Array.from({ length: 50 }, () => ({ value: Uint8Array.of(1) }));
  const message = encode(ProduceStreamRequestSchema, { batches: [{ topic: "default", records }] });
  async function* input() {
    yield [message];
  }
  await assert.rejects(produceStream.serve(input(), call), { reason: "NO_QUORUM" });
  assert.deepEqual(used, { records: 50, bytes: message.length });
});

test("a tail does not keep the message that named its key", () => {
  const body = new Uint8Array(100_000).fill(7);
  const read = create(ConsumeStreamRequestSchema, { topic: "default", key: body.subarray(0, 3) });
  const { key } = logService(REQUEST_LIMITS).consumeStream.toRequest(read, {
    isCopied: false,
    isHttp2: true,
    isJson: false,
    isOfLibrary: false,
    origin: { isForwarded: false } as Origin,
  });
  assert.deepEqual([...key], [7, 7, 7]);
  assert.notEqual(key.buffer, body.buffer);
});
