import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConnectRouter } from "@connectrpc/connect";
import { FORWARDED_TO_HEADER, SERVER_ID_HEADER } from "../../src/base/routing-headers.ts";
import { connect } from "../../src/cli/client/connection.ts";
import { PipelinedWriter } from "../../src/cli/client/pipelined-writer.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../src/gen/health/v1/health_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { routerPool } from "./support/router-pool.ts";

const SEED = "http://seed:1";
const BATCH = { bytes: new Uint8Array(), recordCount: 1 };

test("an open stream probes its leader only while a batch waits for its acknowledgement", async () => {
  const clock = new SimClock();
  let probeCount = 0;
  let directCount = 0;
  let stall = Promise.resolve();
  const serverOf = (isLeader: boolean) => (router: ConnectRouter) => {
    router.rpc(Health.method.check, (_, { responseHeader }) => {
      probeCount += 1;
      responseHeader.set(SERVER_ID_HEADER, "b");
      return { status: Status.SERVING };
    });
    router.rpc(LogService.method.produceStream, async function* (requests, { responseHeader }) {
      if (!isLeader) responseHeader.set(FORWARDED_TO_HEADER, "b@leader:1");
      for await (const _ of requests) {
        if (isLeader) directCount += 1;
        await stall;
        yield { acknowledgements: [{}] };
      }
    });
  };
  const pool = routerPool((address) => ({ routes: serverOf(address === "leader:1") }));
  const direct = { seeksLeaders: () => true, trustsLeaders: true };
  const routing = connect({ urls: [SEED], ...direct, clock, openPool: () => pool });
  const writer = new PipelinedWriter({
    ...routing.calls.toWrite("t"),
    producer: { id: "p", epoch: 1, inFlightMax: 5 },
    topic: "t",
    topicId: 1,
    clock,
    random: new SeededRandom(1),
    answerMs: 0,
    retryMs: 0,
    signal: new AbortController().signal,
  });
  const pass = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 1) {
      await settle();
      await clock.advance(1_000);
    }
    await settle();
  };
  while (directCount === 0) {
    await writer.send(BATCH);
    await settle();
  }

  probeCount = 0;
  await pass(10);
  assert.equal(probeCount, 0, "the stream is idle");

  const { promise, resolve } = Promise.withResolvers<void>();
  stall = promise;
  await writer.send(BATCH);
  await pass(3);
  assert.ok(probeCount > 0, "a batch waits");
  resolve();
  await writer.finish();
  routing.close();
});
