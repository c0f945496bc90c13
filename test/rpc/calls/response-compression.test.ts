// @runtimes bun node

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { brotliDecompressSync, gunzipSync } from "node:zlib";
import { create, toBinary } from "@bufbuild/protobuf";
import { ConsumeRequestSchema } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { type ApiOptions, clientsOf, startApi, text, WAYS } from "../../support/in-process/api.ts";

const CONSUME = "/proglog.v1.LogService/Consume";
const READ = { topic: "default", maxBytes: 4_000_000 };
const JSON_READ = JSON.stringify(READ);
const BINARY_READ = toBinary(ConsumeRequestSchema, create(ConsumeRequestSchema, READ));
const query = (encoding: string, message: Uint8Array) =>
  `?encoding=${encoding}&base64=1&message=${Buffer.from(message).toString("base64url")}`;

interface Form {
  readonly query?: string;
  readonly type?: string;
  readonly body?: string | Uint8Array;
}

const JSON_POST: Form = { type: "application/json", body: JSON_READ };
const BINARY_POST: Form = { type: "application/proto", body: BINARY_READ };
const FORMS: readonly Form[] = [
  JSON_POST,
  BINARY_POST,
  { query: query("json", text(JSON_READ)) },
  { query: query("proto", BINARY_READ) },
];

const orders = (count: number, repeats = 1) =>
  Array.from({ length: count }, (_, at) =>
    text(`{"order":${at},"status":"paid","note":"leave it at the front door"}`.repeat(repeats)),
  );

async function serve(t: TestContext, values: readonly Uint8Array[], options?: ApiOptions) {
  const { port, topics } = await startApi(t, options);
  topics.topic("default").append(...values.map((value) => recordOfValue(value)));
  async function read({ query = "", type, body }: Form, accepted?: string) {
    const headers = {
      ...(type !== undefined && { "content-type": type }),
      ...(accepted !== undefined && { "accept-encoding": accepted }),
    };
    const method = body === undefined ? "GET" : "POST";
    const url = `http://127.0.0.1:${port}${CONSUME}${query}`;
    const sent = http.request(url, { method, headers, agent: false }).end(body);
    const [response] = (await once(sent, "response")) as [http.IncomingMessage];
    const bytes = await buffer(response);
    assert.equal(response.statusCode, 200);
    assert.equal(response.headers["content-length"], `${bytes.length}`);
    return { bytes, encoding: response.headers["content-encoding"], vary: response.headers.vary };
  }
  return { port, read };
}

test("a large response is compressed for a client that accepts it, and says that it varies", async (t) => {
  const { read } = await serve(t, orders(1_000), { corsOrigins: ["https://app.example.com"] });
  for (const form of FORMS) {
    const plain = await read(form);
    assert.deepEqual([plain.encoding, plain.vary], [undefined, "Origin, Accept-Encoding"]);
    const zipped = await read(form, "gzip, deflate, br, zstd");
    assert.deepEqual([zipped.encoding, zipped.vary], ["gzip", plain.vary]);
    assert.deepEqual(gunzipSync(zipped.bytes), plain.bytes);
    assert.ok(zipped.bytes.length < plain.bytes.length / 5);
    assert.deepEqual(brotliDecompressSync((await read(form, "br")).bytes), plain.bytes);
  }
});

test("the weights of Accept-Encoding select the compression", async (t) => {
  const { read } = await serve(t, orders(300));
  for (const [accepted, expected] of [
    ["*", "gzip"],
    ["GZIP ; Q=0.5", "gzip"],
    ["gzip;q=0.5, br", "br"],
    ["gzip;q=0, *", "br"],
    ["gzip;q=0", undefined],
    ["gzip;q=many", undefined],
    ["gzip;q=0.5, identity", undefined],
    ["zstd, notgzip", undefined],
    [",;,", undefined],
  ]) {
    assert.equal((await read(JSON_POST, accepted)).encoding, expected, accepted);
  }
});

test("small responses and random data are sent as they are", async (t) => {
  for (const values of [orders(20), [randomBytes(100_000)]]) {
    const { read } = await serve(t, values);
    for (const form of FORMS) assert.equal((await read(form, "gzip")).encoding, undefined);
  }
});

test("binary responses are compressed only up to a rate, and JSON also above it", async (t) => {
  const clock = new SimClock();
  const { read } = await serve(t, orders(1_000, 50), { clock });
  const encodingOf = async (form: Form) => (await read(form, "gzip")).encoding;
  const found = [];
  for (let count = 0; count < 3; count += 1) found.push(await encodingOf(BINARY_POST));
  assert.deepEqual(found, ["gzip", "gzip", undefined]);
  assert.equal(await encodingOf(JSON_POST), "gzip");
  // A reader that stays above the rate does not get a part of its responses compressed.
  for (let count = 0; count < 4; count += 1) {
    await clock.advance(400);
    assert.equal(await encodingOf(BINARY_POST), undefined);
  }
  await clock.advance(1_000);
  assert.equal(await encodingOf(BINARY_POST), "gzip");
});

test("Connect's clients read large responses in every protocol", async (t) => {
  const values = orders(1_000);
  const { port } = await serve(t, values);
  for (const way of WAYS) {
    const { records } = await clientsOf(port, way).log.consume(READ);
    const found = records.map(({ record }) => Uint8Array.from(record?.value ?? []));
    assert.deepEqual(found, values, way.name);
  }
});
