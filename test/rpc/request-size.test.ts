import assert from "node:assert/strict";
import { test } from "node:test";
import { brotliCompressSync, constants, gzipSync } from "node:zlib";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import { concat } from "../../src/base/bytes.ts";
import { KIB, MIB } from "../../src/base/units.ts";
import { SettleRequestSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { readRequest } from "../../src/rpc/check-request.ts";
import { sizeOf } from "../../src/rpc/request-size.ts";
import { jsonValueCountOf } from "../../src/rpc/value-count.ts";
import { isPublic } from "../../src/service/access/rules.ts";
import { REQUEST_LIMITS } from "../../src/service/limits.ts";
import { SERVICES } from "../support/all-services.ts";
import { eventually } from "../support/eventually.ts";
import { startApi } from "../support/in-process/api.ts";
import { connect2, request } from "../support/in-process/ports.ts";
import { assertReason, callOn, callRaw, envelope, produceRequest } from "../support/raw-calls.ts";

const CHECK = "/grpc.health.v1.Health/Check";
const PRODUCE = "/proglog.v1.LogService/Produce";

/** Fields with the number 15, which no request has, of two bytes each. */
const unknownFields = (count: number) => Buffer.alloc(2 * count, "\x78\x00", "latin1");

const brotli = (bytes: Uint8Array) =>
  brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });

/** The ways to send a binary message: plain on both paths, and compressed. */
function formsOf(message: Uint8Array) {
  const gzipped = gzipSync(message);
  return [
    { type: "application/grpc", body: envelope(message) },
    { type: "application/proto", body: message },
    { type: "application/grpc", body: envelope(message), headers: { "grpc-encoding": "gzip" } },
    { type: "Application/Proto", body: message },
    { type: "application/grpc", body: envelope(gzipped, 1), headers: { "grpc-encoding": "gzip" } },
    { type: "application/proto", body: gzipped, headers: { "content-encoding": "gzip" } },
    { type: "application/proto", body: brotli(message), headers: { "content-encoding": "br" } },
  ];
}

test("every method that anybody may call has a small size limit, in both encodings", () => {
  const methods = SERVICES.flatMap((service) => service.methods);
  const open = methods.filter(({ name, parent }) => isPublic(`${parent.typeName}/${name}`));
  assert.ok(open.length >= 6);
  for (const { input, name } of open) {
    const { binary, json, valuesMax } = sizeOf(input, REQUEST_LIMITS, true);
    assert.ok(binary.bytesMax <= 32 * KIB && json.bytesMax <= 128 * KIB && valuesMax < 300, name);
  }
});

test("the size limit of a method applies to the decompressed message, in every form", async (t) => {
  const { port } = await startApi(t);
  for (const form of formsOf(unknownFields(8_000))) {
    const answer = await callRaw(t, port, { path: CHECK, ...form });
    const { requestBytesMax } = assertReason(answer, "REQUEST_TOO_LARGE", Code.ResourceExhausted);
    assert.equal(requestBytesMax, `${8 * KIB}`);
  }
  const message = gzipSync(unknownFields(MIB)).toString("base64url");
  const query = `encoding=proto&base64=1&compression=gzip&message=${message}`;
  const { body } = await request(port, `/proglog.v1.TopicService/GetTopic?${query}`);
  assert.match(body, /REQUEST_TOO_LARGE/);
});

test("a message with very many fields is refused before it is decoded, and one with a few is served", async (t) => {
  const { port } = await startApi(t);
  for (const form of formsOf(unknownFields(1_000))) {
    const answer = await callRaw(t, port, { path: CHECK, ...form });
    assert.ok(assertReason(answer, "MESSAGE_INVALID", Code.InvalidArgument)["valueCountMax"]);
  }
  for (const form of formsOf(unknownFields(100))) {
    assert.ifError((await callRaw(t, port, { path: CHECK, ...form })).error);
  }
  const body = Buffer.from(`{"unknown":[${"[],".repeat(1_000)}0]}`);
  const answer = await callRaw(t, port, { path: CHECK, type: "application/json", body });
  assertReason(answer, "MESSAGE_INVALID", Code.InvalidArgument);
});

test("a batch of very many empty records is too large in every form", async (t) => {
  const { port } = await startApi(t);
  const binary = concat([produceRequest(1), Buffer.alloc(2 * 100_000, "\x12\x00", "latin1")]);
  const json = gzipSync(`{"topic":"default","records":[${"{},".repeat(400_000)}{}]}`);
  const asJson = { type: "application/json", body: json, headers: { "content-encoding": "gzip" } };
  for (const form of [...formsOf(binary), asJson]) {
    const answer = await callRaw(t, port, { path: PRODUCE, ...form });
    assertReason(answer, "BATCH_TOO_LARGE", Code.InvalidArgument);
  }
});

test("nested and packed values count, and the largest valid request fits", () => {
  const settle = (settlements: readonly { readonly offsets: bigint[] }[]) => {
    const fields = { topic: "t", group: "g", member: "m", settlements: [...settlements] };
    return toBinary(SettleRequestSchema, create(SettleRequestSchema, fields));
  };
  const offsets = (count: number) => Array.from({ length: count }, () => 2n ** 50n);
  const largest = Array.from({ length: 1_000 }, () => {
    return {
      deliveryId: 1n,
      offsets: offsets(10),
      outcome: 3,
      delay: { seconds: 1n, nanos: 1 },
      reason: "r",
    };
  });
  assert.equal(readRequest(SettleRequestSchema, settle(largest)).settlements.length, 1_000);
  const tooMany = /more than 32768 fields/;
  assert.throws(
    () => readRequest(SettleRequestSchema, settle([{ offsets: offsets(40_000) }])),
    tooMany,
  );
  // The decoder would read the field `settlements` as a message, whatever its wire type says.
  const disguised = concat([Uint8Array.of(5 << 3, 0x80, 0x80, 0x04), unknownFields(32_768)]);
  assert.throws(
    () => readRequest(SettleRequestSchema, disguised),
    /settlements has the wire type 0/,
  );
});

test("commas and brackets within JSON strings are not values", () => {
  const text = JSON.stringify({ a: `\\"${",[{".repeat(100)}\\`, b: [1, 2] });
  assert.equal(jsonValueCountOf(Buffer.from(text), 4), 4);
  assert.equal(jsonValueCountOf(Buffer.from(text), 2), 3);
});

test("a decompressed message is charged to the budget for requests as long as its call is open", async (t) => {
  const { port, topics } = await startApi(t, { limits: { bodyBytesMax: 3 * MIB } });
  const topic = topics.topic("default");
  const gate = Promise.withResolvers<void>();
  const produce = topic.produce.bind(topic);
  let heldCount = 0;
  topic.produce = async (...args) => {
    heldCount += 1;
    await gate.promise;
    return await produce(...args);
  };
  const session = await connect2(t, port);
  const headers = { "content-encoding": "gzip" };
  const body = gzipSync(produceRequest(600 * KIB));
  const send = () => callOn(session, { path: PRODUCE, type: "application/proto", body, headers });
  const held = send();
  await eventually("the calls to be held", () => heldCount, { is: 1 });
  assertReason(await send(), "RATE_LIMITED", Code.ResourceExhausted);
  gate.resolve();
  assert.ifError((await held).error);
  assert.ifError((await send()).error);
});

test("a number of very many digits is refused before it is converted", async (t) => {
  const { port } = await startApi(t);
  const body = Buffer.from(JSON.stringify({ topic: "default", offset: "9".repeat(100_000) }));
  const answer = await callRaw(t, port, {
    path: "/proglog.v1.LogService/Consume",
    type: "application/json",
    body,
  });
  assert.equal(assertReason(answer, "FIELD_INVALID", Code.InvalidArgument)["field"], "offset");
});
