import assert from "node:assert/strict";
import { once } from "node:events";
import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { NO_LIMITS } from "../../src/access/access-state.ts";
import { actionsOf } from "../../src/access/grants.ts";
import { ANONYMOUS_BYTES_PART } from "../../src/base/budget-table.ts";
import { KIB, MIB } from "../../src/base/units.ts";
import { ServerReflectionRequestSchema } from "../../src/gen/grpc/reflection/v1/reflection_pb.ts";
import {
  ConsumeRequestSchema,
  ConsumeResponseSchema,
  ProduceStreamRequestSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import type { HttpLimits } from "../../src/http/limits.ts";
import type { HttpStream } from "../../src/http/stream.ts";
import type { RequestContext } from "../../src/service/context.ts";
import type { RequestLimits } from "../../src/service/limits.ts";
import { eventually } from "../support/eventually.ts";
import { FakeCluster } from "../support/fake-cluster.ts";
import { bodies } from "../support/in-process/api.ts";
import { startGuarded } from "../support/in-process/guarded-api.ts";
import { connect2 } from "../support/in-process/ports.ts";
import { assertReason, callOn, envelope, produceRequest } from "../support/raw-calls.ts";

// Each test fills one resource without credentials. The holder of a token must still be served.

const WATCH = "/grpc.health.v1.Health/Watch";
const CHECK = "/grpc.health.v1.Health/Check";
const PRODUCE = "/proglog.v1.LogService/Produce";
const CONSUME = "/proglog.v1.LogService/Consume";
const GRPC = "application/grpc";
const EMPTY = envelope(new Uint8Array(0));

/** A client that reads no response. */
const NO_WINDOW = { settings: { initialWindowSize: 0 } };

/** Anonymous callers may produce to and consume `default`. */
async function start(
  t: TestContext,
  limits: Partial<RequestLimits>,
  port: Partial<HttpLimits> = {},
) {
  const calls: RequestContext[] = [];
  const api = await startGuarded(t, { limits, hook: (call) => void calls.push(call) }, port);
  const grants = [{ actions: actionsOf(["produce", "consume"]), topic: "default" }];
  await api.change({ kind: "grant", name: "anonymous", grants, limits: NO_LIMITS });
  return { ...api, calls, headers: await api.token("holder", "*", "produce", "consume") };
}

/** Begins a call, and leaves its request open. */
function open(session: ClientHttp2Session, path: string, body?: Uint8Array): ClientHttp2Stream {
  const stream = session.request({ ":method": "POST", ":path": path, "content-type": GRPC });
  stream.on("error", () => {});
  if (body !== undefined) stream.write(body);
  return stream;
}

test("anonymous streams and calls leave a quarter of the limits to the others", async (t) => {
  const { calls, headers, port } = await start(t, { streamsMax: 4, callsMax: 8 });
  const session = await connect2(t, port);
  const watch = { path: WATCH, type: GRPC, body: EMPTY, isEndless: true };
  const check = { path: CHECK, type: GRPC, body: EMPTY };
  for (let count = 0; count < 3; count += 1) open(session, WATCH).end(EMPTY);
  const refused = assertReason(
    await callOn(session, watch),
    "RATE_LIMITED",
    Code.ResourceExhausted,
  );
  assert.equal(refused["streamCountMax"], "3");
  const waiting = [1, 2, 3].map(() => open(session, CHECK));
  assertReason(await callOn(session, check), "RATE_LIMITED", Code.ResourceExhausted);
  // Credentials that are not valid are none.
  const forged = { ...check, headers: { authorization: "Bearer nothing" } };
  assertReason(await callOn(session, forged), "RATE_LIMITED", Code.ResourceExhausted);
  assert.ifError((await callOn(session, { ...watch, headers })).error);
  assert.ifError((await callOn(session, { ...check, headers })).error);
  waiting[0]?.close();
  await eventually("the open calls", () => calls.filter(({ isOver }) => !isOver).length, { is: 5 });
  assert.ifError((await callOn(session, check)).error);
});

test("an open server gives all of its limits to anonymous callers", async (t) => {
  const { port } = await startGuarded(t, { limits: { streamsMax: 4 } });
  const session = await connect2(t, port);
  for (let count = 0; count < 3; count += 1) open(session, WATCH).end(EMPTY);
  const watch = { path: WATCH, type: GRPC, body: EMPTY, isEndless: true };
  assert.ifError((await callOn(session, watch)).error);
});

test("unfinished anonymous requests do not use the memory for the requests of others", async (t) => {
  const limits = { requestBytesMax: 256 * KIB, bodyBytesMax: 3 * MIB };
  const { calls, headers, port } = await start(t, limits);
  const body = envelope(produceRequest(250 * KIB));
  for (
    let count = 0;
    !calls.some(({ outcome }) => outcome?.reason === "RATE_LIMITED");
    count += 1
  ) {
    assert.ok(count < 100, "the budget was never exceeded");
    const session = await connect2(t, port);
    const stream = open(session, PRODUCE);
    await new Promise((resolve) => stream.write(body.subarray(0, -1), resolve));
  }
  const answer = await callOn(await connect2(t, port), {
    path: PRODUCE,
    type: GRPC,
    body,
    headers,
  });
  assert.ifError(answer.error);
});

test("requests that wait in a connection for a paused anonymous stream are charged", async (t) => {
  // The connection's part, 768 KiB, exceeds what the call holds before it pauses, however the bytes arrive.
  const limits = { requestBytesMax: KIB, bodyBytesMax: (2.25 * MIB) / ANONYMOUS_BYTES_PART };
  const { calls, port } = await start(t, limits);
  const messageRequest = { case: "listServices", value: "x".repeat(1_000) } as const;
  const one = create(ServerReflectionRequestSchema, { messageRequest });
  const message = envelope(toBinary(ServerReflectionRequestSchema, one));
  const session = await connect2(t, port, NO_WINDOW);
  const path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
  const stream = open(session, path);
  for (let count = 0; count < 1_000; count += 1) stream.write(message);
  await eventually("the call to fail", () => calls[0]?.reason !== undefined);
  assert.equal(calls[0]?.reason?.reason, "RATE_LIMITED");
});

test("responses that anonymous callers do not read are limited, and do not delay the others", async (t) => {
  const { calls, headers, port, topics } = await start(t, { answerBytesMax: 8 * MIB });
  await topics.topic("default").produce({ records: bodies(1, 300 * KIB) });
  const body = envelope(
    toBinary(ConsumeRequestSchema, create(ConsumeRequestSchema, { topic: "default" })),
  );
  const session = await connect2(t, port, NO_WINDOW);
  for (let count = 0; count < 50; count += 1) open(session, CONSUME).end(body);
  await eventually("the calls to arrive", () => calls.length, { is: 50 });
  const answer = await callOn(await connect2(t, port), {
    path: CONSUME,
    type: GRPC,
    body,
    headers,
  });
  assert.ok(answer.error === undefined && answer.body.length > 300 * KIB);
  const heldBytes = calls.reduce(
    (sum, { channel }) => sum + (channel as HttpStream).pendingBytes,
    0,
  );
  assert.ok(heldBytes > 0 && heldBytes <= 3 * MIB, `${heldBytes} bytes are held`);
});

test("pages and refusals that are not read are dropped, the oldest first", async (t) => {
  const { headers, port } = await start(t, { unadmittedMax: 4 });
  const session = await connect2(t, port, NO_WINDOW);
  const closed: string[] = [];
  const paths = [
    "/livez",
    "/missing",
    "/proglog.v1.ClusterService/GetStatus?encoding=json&message={}",
    "/metrics",
    "/readyz",
    "/",
  ];
  for (const path of paths) {
    const stream = session.request({ ":path": path });
    stream
      .on("error", () => {})
      .on("close", () => closed.push(path))
      .resume();
    await once(stream, "response");
  }
  await eventually("the close", () => closed.length, { is: 2 });
  assert.deepEqual(closed, paths.slice(0, 2));
  const call = { path: PRODUCE, type: GRPC, body: envelope(produceRequest(1)), headers };
  assert.ifError((await callOn(await connect2(t, port), call)).error);
});

test("anonymous connections make room for new ones, and authenticated ones stay", async (t) => {
  const { headers, port } = await start(t, {}, { connectionsMax: 6 });
  const call = { path: PRODUCE, type: GRPC, body: envelope(produceRequest(1)), headers };
  const oldest = await connect2(t, port);
  assert.ifError((await callOn(oldest, call)).error);
  for (let count = 0; count < 3; count += 1) await callOn(await connect2(t, port), call);
  const anonymous: ClientHttp2Session[] = [];
  for (let count = 0; count < 12; count += 1) anonymous.push(await connect2(t, port));
  assert.ifError((await callOn(await connect2(t, port), call)).error);
  assert.ifError((await callOn(oldest, call)).error);
  await eventually(
    "an anonymous connection to close",
    () => anonymous.filter(({ destroyed }) => !destroyed).length,
    { is: 1 },
  );
});

test("many anonymous readers that read their responses all get a page", async (t) => {
  const { port, topics } = await start(t, { answerBytesMax: 8 * MIB });
  await topics.topic("default").produce({ records: bodies(40, 100 * KIB) });
  const body = toBinary(ConsumeRequestSchema, create(ConsumeRequestSchema, { topic: "default" }));
  const session = await connect2(t, port);
  const reads = Array.from({ length: 20 }, () =>
    callOn(session, { path: CONSUME, type: "application/proto", body }),
  );
  for (const answer of await Promise.all(reads)) {
    assert.ifError(answer.error);
    assert.equal(fromBinary(ConsumeResponseSchema, answer.body).records.length, 10);
  }
});

test("a compressed request of an anonymous caller may not grow without bound", async (t) => {
  const { headers, port } = await start(t, {});
  const session = await connect2(t, port);
  const send = (bytes: number, more = {}) =>
    callOn(session, {
      path: PRODUCE,
      type: "application/proto",
      body: gzipSync(produceRequest(bytes)),
      headers: { "content-encoding": "gzip", ...more },
    });
  assert.ifError((await send(30 * KIB)).error);
  assertReason(await send(500 * KIB), "REQUEST_TOO_LARGE", Code.ResourceExhausted);
  assert.ifError((await send(500 * KIB, headers)).error);
});

test("a forwarded anonymous call counts as anonymous at the leader", async (t) => {
  const cluster = new FakeCluster("leader");
  const leader = await startGuarded(t, { cluster, limits: { streamsMax: 4 } }, {}, true);
  const other = await start(t, {});
  const place = { nodeId: "leader", address: `127.0.0.1:${leader.port}`, term: 1 };
  other.cluster.lead("default", { kind: "there", leader: place });
  const session = await connect2(t, other.port);
  const path = "/proglog.v1.LogService/ProduceStream";
  const batches = [{ topic: "default", records: [{}] }];
  const body = envelope(
    toBinary(ProduceStreamRequestSchema, create(ProduceStreamRequestSchema, { batches })),
  );
  for (let count = 0; count < 3; count += 1) await once(open(session, path, body), "response");
  assertReason(
    await callOn(session, { path, type: GRPC, body }),
    "RATE_LIMITED",
    Code.ResourceExhausted,
  );
  assert.ifError((await callOn(session, { path, type: GRPC, body, headers: other.headers })).error);
});
