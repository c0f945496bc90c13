import assert from "node:assert/strict";
import { test } from "node:test";
import { type ConnectRouter, createClient, type HandlerContext } from "@connectrpc/connect";
import { pause } from "../../../src/base/pause.ts";
import { connect } from "../../../src/cli/client/connection.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../../src/gen/health/v1/health_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import { routerPool } from "../support/router-pool.ts";

/** Two servers, of which the first can be frozen. */
function servers() {
  const clock = new SimClock();
  const world = { isFrozen: false, calls: [] as string[] };
  const pool = routerPool((address) => {
    const [url = ""] = address.split(":");
    const respond = async (_: unknown, { method, signal }: HandlerContext) => {
      if (method.parent === LogService) world.calls.push(url);
      if (world.isFrozen && url === "a") await pause(clock, 1e9, signal);
      return {};
    };
    const routes = (router: ConnectRouter) => {
      router.rpc(Health.method.check, (...call) =>
        respond(...call).then(() => ({ status: Status.SERVING })),
      );
      router.service(LogService, {
        produce: respond,
        openProducer: respond,
        async *consumeStream(...call) {
          yield {};
          yield await respond(...call);
        },
      });
    };
    return { routes };
  });
  const { transport } = connect({ urls: ["http://a", "http://b"], clock, openPool: () => pool });
  /** @returns what has become of a call within five seconds after the freeze */
  const afterFreeze = async (call: () => Promise<unknown>) => {
    world.isFrozen = true;
    const result = call().then(() => "done", String);
    for (let count = 0; count < 100; count += 1) {
      await settle();
      await clock.advance(50);
    }
    return await Promise.race([result, "waiting"]);
  };
  return { world, afterFreeze, log: createClient(LogService, transport) };
}

test("a call that can be repeated moves from a silent server to the next", async () => {
  const { world, afterFreeze, log } = servers();
  assert.deepEqual(
    [await afterFreeze(() => log.openProducer({})), world.calls],
    ["done", ["a", "b"]],
  );
});

test("a call that cannot be repeated is not sent to a silent server", async () => {
  const { world, afterFreeze, log } = servers();
  assert.deepEqual([await afterFreeze(() => log.produce({})), world.calls], ["done", ["b"]]);
});

test("a call that cannot be repeated is not given up once it was sent", async () => {
  const { afterFreeze, log } = servers();
  await log.produce({});
  assert.equal(await afterFreeze(() => log.produce({})), "waiting");
});

test("a tail ends when its server falls silent, and begins again at the next", async () => {
  const { afterFreeze, log } = servers();
  const read = async () => {
    for await (const _ of log.consumeStream({}));
  };
  assert.match(await afterFreeze(read), /stopped responding/);
  assert.equal(await afterFreeze(read), "done");
});
