// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { connect } from "node:http2";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { DAY_MS } from "../../src/base/units.ts";
import { ConsumeRequestSchema } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { infoOf } from "../support/in-process/api.ts";
import { connect2 } from "../support/in-process/ports.ts";
import { type HeaderFields, startServer } from "../support/in-process/start-server.ts";
import { callOn, envelope, produceRequest } from "../support/raw-calls.ts";
import { Issuer } from "./matrix/callers.ts";

const HOUR_MS = 3_600_000;

type Started = Awaited<ReturnType<typeof startServer>>;

/** A long poll for the record after the first one. */
const CONSUME = {
  path: "/proglog.v1.LogService/Consume",
  type: "application/grpc",
  body: envelope(
    toBinary(
      ConsumeRequestSchema,
      create(ConsumeRequestSchema, {
        topic: "default",
        start: { case: "offset", value: 1n },
        wait: { seconds: 60n },
      }),
    ),
  ),
};

/** Opens every kind of request that waits. @returns a function that resolves with the outcomes, when all have ended */
async function openCalls(
  t: TestContext,
  { admin, call, port, url }: Started,
  headers: HeaderFields,
) {
  await fetch(`${url}/streams/default/k`, { method: "POST", body: "old", headers: admin });
  await call("GroupService/CreateGroup", { topic: "default", group: "g", lastRecords: 0 });
  const session = await connect2(t, port);
  const wait = { topic: "default", wait: "60s" };
  const unfinished = (path: string, type: string, body: Uint8Array) => {
    const stream = session.request({
      ":method": "POST",
      ":path": path,
      "content-type": type,
      ...headers,
    });
    stream.on("error", () => {}).write(body);
    return once(stream, "response").then(([fields]) => `HTTP ${fields[":status"]}`);
  };
  const streams = `${url}/streams/default/k?offset=now&live=`;
  const outcomes = {
    direct: callOn(session, { ...CONSUME, headers }).then(({ error }) => infoOf(error).reason),
    json: call("LogService/Consume", { ...wait, offset: 1 }, headers).then(
      ({ outcome }) => outcome,
    ),
    receive: call(
      "GroupService/Receive",
      { ...wait, group: "g", member: "m", sequence: 1 },
      headers,
    ).then(({ outcome }) => outcome),
    longPoll: fetch(`${streams}long-poll`, { headers }).then(({ status }) => `HTTP ${status}`),
    events: fetch(`${streams}sse`, { headers }).then(
      async (response) => `${response.status} ${(await response.text()).includes("event: data")}`,
    ),
    // Requests whose body is incomplete.
    produce: unfinished("/proglog.v1.LogService/Produce", "application/proto", produceRequest(1)),
    produceJson: unfinished("/proglog.v1.LogService/Produce", "application/json", Buffer.from("{")),
    post: unfinished("/streams/default/k", "text/plain", Buffer.from("late")),
  };
  return async () =>
    Object.fromEntries(
      await Promise.all(
        Object.entries(outcomes).map(async ([name, outcome]) => [name, await outcome]),
      ),
    );
}

function endedWith(reason: string) {
  const status = "HTTP 401";
  return {
    direct: reason,
    json: reason,
    receive: reason,
    longPoll: status,
    events: "200 false",
    produce: status,
    produceJson: status,
    post: status,
  };
}

/** Resolves when all requests of {@link openCalls} are open. */
async function untilWaiting({ admin, url }: Started): Promise<void> {
  await eventually("eight open requests", async () => {
    const page = await (await fetch(`${url}/metrics`, { headers: admin })).text();
    const counts = [...page.matchAll(/^proglog_rpc_\w+_active\{.*\} (\d+)$/gm)].map(([, count]) =>
      Number(count),
    );
    return counts.reduce((sum, count) => sum + count, 0) >= 8;
  });
}

function advanceWallClock(t: TestContext, byMs: number): void {
  const { now } = Date;
  t.mock.method(Date, "now", () => now() + byMs);
}

test("revoking a token ends every request that is open with it", async (t) => {
  const server = await startServer(t);
  const outcomes = await openCalls(t, server, await server.token("gone"));
  await untilWaiting(server);
  await server.call("AccessService/RevokeToken", { name: "gone" });
  assert.deepEqual(await outcomes(), endedWith("CREDENTIALS_INVALID"));
  assert.equal(await server.server.nextOffset("default"), 1);
});

test("so does its expiry", async (t) => {
  const server = await startServer(t);
  const outcomes = await openCalls(t, server, await server.token("brief", { ttl: "3600s" }));
  await untilWaiting(server);
  advanceWallClock(t, 2 * HOUR_MS);
  assert.deepEqual(await outcomes(), endedWith("CREDENTIALS_EXPIRED"));
});

test("so does the first token, for the anonymous callers of a server that was open", async (t) => {
  const server = await startServer(t);
  const outcomes = await openCalls(t, server, {});
  await untilWaiting(server);
  await server.token("first");
  assert.deepEqual(await outcomes(), endedWith("CREDENTIALS_MISSING"));
});

test("an anonymous restore of access completes, although its first token closes the server", async (t) => {
  const source = await startServer(t);
  const tokenCount = 300;
  await Promise.all(Array.from({ length: tokenCount }, (_, at) => source.token(`token-${at}`)));
  const { body: state } = await source.call("AccessService/CaptureAccess", {});
  const target = await startServer(t);
  const { body } = await target.call("AccessService/RestoreAccess", state, {});
  assert.equal(body["tokens"], tokenCount);
});

test("a connection is closed when its client certificate expires, so that the client presents a new one", async (t) => {
  const issuer = await Issuer.create();
  const ca = issuer.authority.cert;
  const { cert, key } = await issuer.certificate("server", DAY_MS, ["127.0.0.1"]);
  const { port, lines } = await startServer(t, async (dir) => {
    const files = Object.entries({ "tls-cert": cert, "tls-key": key, "tls-client-ca": ca });
    for (const [name, text] of files) await writeFile(join(dir, name), text);
    return Object.fromEntries(files.map(([name]) => [name, join(dir, name)]));
  });
  const connectFor = async (lifeMs: number) => {
    const session = connect(`https://127.0.0.1:${port}`, {
      ca,
      ...(await issuer.certificate("billing", lifeMs)),
    });
    t.after(() => session.destroy());
    return session.on("error", () => {});
  };
  const [brief, renewed] = [await connectFor(HOUR_MS), await connectFor(DAY_MS)];
  const produce = {
    path: "/proglog.v1.LogService/Produce",
    type: "application/grpc",
    body: envelope(produceRequest(1)),
  };
  assert.ifError((await callOn(brief, produce)).error);
  const staying = callOn(renewed, CONSUME);
  const closed = new Promise((resolve) => brief.once("close", resolve));
  const cutOff = callOn(brief, CONSUME);
  // The response to a later call on the connection shows that the long poll is open.
  const check = {
    ...produce,
    path: "/grpc.health.v1.Health/Check",
    body: envelope(new Uint8Array(0)),
  };
  assert.ifError((await callOn(brief, check)).error);
  advanceWallClock(t, 2 * HOUR_MS);
  assert.equal((await cutOff).httpStatus, 0);
  await closed;
  assert.ok(lines.some(({ reason }) => reason === "CREDENTIALS_EXPIRED"));
  assert.ifError((await callOn(renewed, produce)).error);
  assert.ifError((await staying).error);
});

test("a stream of a public method ends with the token that gave it an authenticated caller's budget", async (t) => {
  const { call, port, token } = await startServer(t);
  const headers = {
    ":method": "POST",
    ":path": "/grpc.health.v1.Health/Watch",
    "content-type": "application/grpc",
  };
  const stream = (await connect2(t, port)).request({ ...headers, ...(await token("gone")) });
  stream.end(envelope(new Uint8Array(0)));
  await once(stream, "data");
  const ended = once(stream, "trailers");
  await call("AccessService/RevokeToken", { name: "gone" });
  assert.equal((await ended)[0]["grpc-status"], `${Code.Unauthenticated}`);
});
