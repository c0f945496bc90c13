import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import type { Reason } from "../../../src/base/reasons.ts";
import { connect } from "../../../src/cli/client/connection.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import { serverConnection } from "../../../src/cli/server-connection.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../../src/gen/health/v1/health_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { ErrorMap } from "../../../src/rpc/calls/error-map.ts";
import { type RoutedServer, routerPool } from "../support/router-pool.ts";

const ERRORS = new ErrorMap(SILENT_LOGGER, "stub", () => {});

function refusal(reason: Reason, metadata: Record<string, string> = {}): ConnectError {
  return ERRORS.encode(new ProglogError(reason, "Refused", { metadata }));
}

const refused = () => Object.assign(new Error("gone"), { code: "ECONNREFUSED" });
const broken = () => Object.assign(new Error("gone"), { code: "ECONNRESET" });

/** Several servers; each fails its next calls with what it is given, then answers. */
function servers(...scripts: (readonly (() => Error)[])[]) {
  const asked: string[] = [];
  const timeouts: number[] = [];
  const names = scripts.map((_, number) => `server ${number}`);
  const stubs = scripts.map((script, number): RoutedServer => {
    const failures = [...script];
    let failure: Error | undefined;
    const respond = () => {
      if (failure !== undefined) throw failure;
      return {};
    };
    return {
      onCall(path, fields) {
        if (path.includes("Health")) return undefined;
        asked.push(`server ${number}`);
        timeouts.push(Number(fields.get("connect-timeout-ms")));
        failure = failures.shift()?.();
        if (failure === undefined || failure instanceof ConnectError) return undefined;
        if (Reflect.get(failure, "code") === "ECONNREFUSED") throw failure;
        return failure;
      },
      routes(router) {
        router.rpc(Health.method.check, () => ({ status: Status.SERVING }));
        router.rpc(TopicService.method.getTopic, respond);
        router.service(LogService, {
          produce: respond,
          async *consumeStream(request) {
            if (request.topic === "begun") yield {};
            yield respond();
          },
        });
      },
    };
  });
  const pool = routerPool((address) => stubs[Number(address.split(":")[1]) - 1] ?? assert.fail());
  const urls = scripts.map((_, number) => `http://stub:${number + 1}`);
  const limits = { timeoutMs: 0, signal: new AbortController().signal };
  const failover = serverConnection(connect({ urls, openPool: () => pool }), names, limits, "");
  return { failover, asked, timeouts, log: failover.log, topics: failover.topics };
}

test("when no server can be reached each is tried once, and the error is the last one's", async () => {
  const { asked, topics } = servers([refused], [refused], [refused]);
  await assert.rejects(topics.getTopic({}), (thrown) => thrown instanceof ConnectError);
  assert.deepEqual(asked, ["server 0", "server 1", "server 2"]);
});

test("what a server has said is told, not that the others cannot be reached", async () => {
  const { log, topics } = servers([() => refusal("NO_QUORUM"), refused], [refused, refused]);
  const isTold = (thrown: unknown) => failureOf(thrown).reason === "NO_QUORUM";
  await assert.rejects(topics.getTopic({}), isTold);
  const silent = servers(
    [() => new ConnectError("late", Code.DeadlineExceeded)],
    [refused],
    [refused],
  );
  await assert.rejects(
    silent.topics.getTopic({}),
    (thrown) => failureOf(thrown).code === Code.DeadlineExceeded,
  );
  const unsure = servers([() => refusal("STARTING")], [broken]);
  await assert.rejects(unsure.log.produce({}), (thrown) => failureOf(thrown).mayBeDone);
  await assert.rejects(log.produce({}), (thrown) => !isTold(thrown));
});

test("a write that a server may have seen is not made again, and the next call goes elsewhere", async () => {
  for (const failure of [
    broken,
    () => refusal("NO_QUORUM", { outcome: "unknown" }),
    () => refusal("DISK_FAILED", { outcome: "unknown" }),
  ]) {
    const { asked, failover, log } = servers([failure], []);
    await assert.rejects(log.produce({}));
    assert.deepEqual(asked, ["server 0"]);
    assert.equal(failover.name, "server 1");
    await log.produce({});
    assert.deepEqual(asked, ["server 0", "server 1"]);
  }
});

test("a write that no server has seen, or none has done, is made at the next one", async () => {
  for (const failure of [
    refused,
    () => refusal("DRAINING"),
    () => refusal("STARTING"),
    () => refusal("NOT_LEADER", { outcome: "none" }),
  ]) {
    const { asked, log } = servers([failure], [failure], []);
    await log.produce({});
    assert.deepEqual(asked, ["server 0", "server 1", "server 2"]);
    await log.produce({});
    assert.equal(asked.at(-1), "server 2", "who answered is called again");
  }
});

test("a question is asked again also when nobody knows what became of it", async () => {
  const { asked, timeouts, topics } = servers([broken], [broken, broken]);
  await assert.rejects(topics.getTopic({}, { timeoutMs: 1_000 }));
  await topics.getTopic({}, { timeoutMs: 1_000 });
  assert.deepEqual(asked, ["server 0", "server 1", "server 0"]);
  assert.deepEqual(timeouts, [500, 500, 500], "one that is silent leaves time for the other");
});

test("what a server refuses for good is not asked elsewhere", async () => {
  for (const reason of [
    "TOPIC_NOT_FOUND",
    "OFFSET_MISMATCH",
    "DISK_FULL",
    "RATE_LIMITED",
  ] as const) {
    const { asked, topics } = servers([() => refusal(reason)], []);
    await assert.rejects(topics.getTopic({}));
    assert.deepEqual(asked, ["server 0"]);
  }
});

test("a stream goes to the next server by itself only before its first message", async () => {
  const draining = () => refusal("DRAINING");
  const { failover, log } = servers([draining], [draining], []);
  const read = async (topic: string) => {
    for await (const _ of log.consumeStream({ topic }));
  };
  await assert.rejects(read("begun"));
  assert.equal(failover.name, "server 1");
  await read("");
  assert.equal(failover.name, "server 2");
});
