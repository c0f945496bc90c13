// @tiers ci

import assert from "node:assert/strict";
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { type TestContext, test } from "node:test";
import { Code } from "@connectrpc/connect";
import { Budget } from "../../../src/base/budget.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { Reservation } from "../../../src/service/admission/intake.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import type { RequestLimits } from "../../../src/service/limits.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { clientsOf, collect, GRPC, startApi, WAYS } from "../../support/in-process/api.ts";
import { connect2, request } from "../../support/in-process/ports.ts";
import { assertReason, callOn, envelope, produceRequest } from "../../support/raw-calls.ts";
import { advanceThrough } from "../../support/simulated/clock.ts";

const VALUE = new Uint8Array(600 * KIB);
const RECORDS = [{ value: VALUE }];
const PRODUCE = { path: "/proglog.v1.LogService/Produce", type: "application/grpc" };

/** A server with room for a few large messages. Its appends wait for `open`, and its clock for the test. */
async function start(t: TestContext, more: Partial<RequestLimits> = {}) {
  const calls: RequestContext[] = [];
  const clock = new SimClock();
  const limits = { intakeBytesMax: 2 * MIB, bodyBytesMax: 20 * MIB, ...more };
  const http = { streamWindowBytes: 64 * KIB };
  const api = await startApi(
    t,
    { clock, limits, hook: (call) => void calls.push(call) },
    { limits: http },
  );
  const topic = api.topics.topic("default");
  const gate = Promise.withResolvers<void>();
  const produce = topic.produce.bind(topic);
  const held = { count: 0, countMax: 0 };
  topic.produce = async (...args) => {
    held.count += 1;
    held.countMax = Math.max(held.countMax, held.count);
    await gate.promise;
    held.count -= 1;
    return await produce(...args);
  };
  return { ...api, calls, clock, held, open: gate.resolve, topic };
}

function intakeOf(bytesMax: number, clock: SimClock) {
  const budget = new Budget(bytesMax);
  const reserve = (bytes: number, sender: { bytesRead: number }, onGranted: () => void) => {
    const reservation = new Reservation(bytes, sender, clock);
    reservation.claim(budget, onGranted);
    return reservation;
  };
  return { reserve };
}

type Started = Awaited<ReturnType<typeof start>>;

/** Together they stay below the 10 MB that the HTTP/2 client of Node.js buffers by default. */
const MESSAGES = 12;

/** Sends large messages at once. All must be stored, and only those that fit may be in memory at a time. */
async function checkBackPressure(
  { calls, held, open, topic }: Started,
  send: () => Promise<unknown>,
) {
  const sent = Promise.all(Array.from({ length: MESSAGES }, send));
  await eventually(
    "all calls to arrive and two appends to be held",
    () => calls.length === MESSAGES && held.count >= 2,
  );
  open();
  await sent;
  assert.equal(topic.status().nextOffset, MESSAGES);
  assert.ok(held.countMax <= 3, `${held.countMax} messages were in memory`);
}

for (const way of WAYS) {
  test(`large messages wait for room instead of being refused: ${way.name}`, async (t) => {
    const api = await start(t);
    const { log } = clientsOf(api.port, way);
    await checkBackPressure(api, () => log.produce({ topic: "default", records: RECORDS }));
  });
}

test("so do those of streams of batches", async (t) => {
  const api = await start(t);
  const { log } = clientsOf(api.port, GRPC);
  async function* requests() {
    yield { batches: [{ topic: "default", records: RECORDS }] };
  }
  // The first ones may arrive before anybody waits, and then give their room back early.
  const sent = Promise.all(
    Array.from({ length: MESSAGES }, () => collect(log.produceStream(requests()))),
  );
  await eventually(
    "all calls to arrive and two appends to be held",
    () => api.calls.length === MESSAGES && api.held.count >= 2,
  );
  api.open();
  await sent;
  assert.equal(api.topic.status().nextOffset, MESSAGES);
});

test("so do JSON and the bodies of /streams", async (t) => {
  const json = JSON.stringify({
    topic: "default",
    records: [{ value: Buffer.from(VALUE).toString("base64") }],
  });
  const forms = [
    [PRODUCE.path, json, "application/json"],
    ["/streams/default", VALUE, "application/octet-stream"],
  ] as const;
  for (const [path, body, type] of forms) {
    const api = await start(t);
    const headers = { "content-type": type, "content-length": body.length };
    await checkBackPressure(api, () => request(api.port, path, { method: "POST", body, headers }));
  }
});

test("the body of a waiting HTTP/1.1 request stays in the socket", async (t) => {
  const body = produceRequest(1000 * KIB);
  const headers = { "content-type": "application/proto", "content-length": body.length };
  /** Sends the bodies to a new server, and waits until it holds `heldCount` appends. */
  async function send(limits: Partial<RequestLimits>, heldCount: number) {
    const { calls, held, open, port } = await start(t, limits);
    const requests = Array.from({ length: MESSAGES }, () =>
      httpRequest({
        port,
        host: "127.0.0.1",
        path: PRODUCE.path,
        method: "POST",
        headers,
        agent: false,
      }),
    );
    // Many clients send the header in a packet of its own.
    for (const one of requests) one.flushHeaders();
    await eventually("the calls to arrive", () => calls.length, { is: MESSAGES });
    const sent = requests.map((one) => once(one.end(body), "response"));
    await eventually("the appends to be held", () => held.count, { is: heldCount });
    return {
      countRead: () =>
        calls.filter(({ origin }) => origin.connection.bytesRead > body.length).length,
      async finish() {
        open();
        for (const [response] of await Promise.all(sent))
          assert.equal(response.resume().statusCode, 200);
      },
    };
  }
  const full = await send({}, 2);
  // While a server with room reads later bodies, the first one has had the time to do so too, however slow this process is.
  const control = await send({ intakeBytesMax: 16 * MIB, bodyBytesMax: 64 * MIB }, MESSAGES);
  const counts = [full.countRead(), control.countRead()];
  await full.finish();
  await control.finish();
  assert.deepEqual(counts, [2, MESSAGES]);
});

test("a small request does not wait behind large ones", async (t) => {
  const { calls, held, open, port } = await start(t);
  const { log, topics } = clientsOf(port);
  const sent = Promise.all(
    Array.from({ length: 5 }, () => log.produce({ topic: "default", records: RECORDS })),
  );
  await eventually(
    "all calls to arrive and two appends to be held",
    () => calls.length === 5 && held.count >= 2,
  );
  assert.equal((await topics.getTopic({ topic: "default" })).status?.nextOffset, 0n);
  open();
  await sent;
});

test("a message that finds no room in time is refused, and the room is not lost", async (t) => {
  const { clock, held, open, port } = await start(t, {
    intakeBytesMax: 700 * KIB,
    intakeWaitMs: 50,
  });
  const session = await connect2(t, port);
  const call = { ...PRODUCE, body: envelope(produceRequest(VALUE.length)) };
  const first = callOn(session, call);
  await eventually("the calls to be held", () => held.count, { is: 1 });
  assertReason(
    await advanceThrough(clock, callOn(session, call)),
    "RATE_LIMITED",
    Code.ResourceExhausted,
  );
  open();
  assert.ifError((await first).error);
  assert.ifError((await callOn(session, call)).error);
});

test("a message that finds no room before its deadline is refused by the name of the budget", async (t) => {
  const { clock, held, open, port } = await start(t, { intakeBytesMax: 700 * KIB });
  const session = await connect2(t, port);
  const call = { ...PRODUCE, body: envelope(produceRequest(VALUE.length)) };
  const first = callOn(session, call);
  await eventually("the calls to be held", () => held.count, { is: 1 });
  const late = await advanceThrough(
    clock,
    callOn(session, { ...call, headers: { "grpc-timeout": "1500m" } }),
  );
  assertReason(late, "RATE_LIMITED", Code.ResourceExhausted);
  open();
  assert.ifError((await first).error);
});

/** A connection that receives `bytesPerMs`. */
function senderAt(clock: SimClock, bytesPerMs: number) {
  return {
    get bytesRead() {
      return clock.monotonicMs() * bytesPerMs;
    },
  };
}

test("a sender that makes almost no progress loses its reservation early", async () => {
  const clock = new SimClock();
  const intake = intakeOf(10, clock);
  intake.reserve(10, senderAt(clock, 10), () => {});
  const [steady, last] = [1, 2].map(() => intake.reserve(10, senderAt(clock, KIB), () => {}));
  await clock.advance(250);
  assert.equal(steady?.isGranted, true);
  await clock.advance(1_999);
  assert.equal(last?.isGranted, false);
});

test("reservations are granted in order, and a slow sender loses its own", async () => {
  const clock = new SimClock();
  const intake = intakeOf(10, clock);
  const granted: string[] = [];
  const reserve = (name: string, bytes: number) =>
    intake.reserve(bytes, senderAt(clock, KIB), () => granted.push(name));
  const [complete, slow] = [reserve("complete", 4), reserve("slow", 4)];
  const [gone, large] = [reserve("gone", 6), reserve("large", 6)];
  reserve("small", 1);
  assert.deepEqual([complete.isGranted, slow.isGranted, large.isGranted], [true, true, false]);
  complete.arrived();
  gone.release();
  assert.equal(granted.length, 0);
  await clock.advance(2_000);
  assert.deepEqual(granted, ["large"]);
  large.arrived();
  slow.release();
  assert.deepEqual(granted, ["large"]);
  complete.release();
  assert.deepEqual(granted, ["large", "small"]);
});

test("a call that stalls after its message has arrived loses its reservation", async () => {
  const clock = new SimClock();
  const intake = intakeOf(10, clock);
  const reserve = () => intake.reserve(10, senderAt(clock, KIB), () => {});
  const [stalled, second, third] = [reserve(), reserve(), reserve()];
  await clock.advance(1_000);
  stalled.arrived();
  await clock.advance(4_999);
  assert.equal(second.isGranted, false);
  await clock.advance(1);
  assert.equal(second.isGranted, true);
  stalled.release();
  assert.equal(third.isGranted, false);
});
