import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, createRouterTransport, type HandlerContext } from "@connectrpc/connect";
import { pause } from "../../../src/base/pause.ts";
import { failover } from "../../../src/cli/client/failover.ts";
import { healthChecks } from "../../../src/cli/client/health-checks.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../../src/gen/health/v1/health_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";

/** Two servers, of which the first can be frozen. */
function servers() {
  const clock = new SimClock();
  const world = { isFrozen: false, calls: [] as string[] };
  const connect = (url: string) => {
    const respond = async (_: unknown, { method, signal }: HandlerContext) => {
      if (method.parent === LogService) world.calls.push(url);
      if (world.isFrozen && url === "a") await pause(clock, 1e9, signal);
      return {};
    };
    const transport = createRouterTransport((router) => {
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
    });
    return { transport, close() {} };
  };
  const checks = healthChecks(["a", "b"], connect, clock);
  const places = ["a", "b"].map((name) => ({
    name,
    connection: checks.watched(name, connect(name)),
  }));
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
  return { world, afterFreeze, log: createClient(LogService, failover(places)) };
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
