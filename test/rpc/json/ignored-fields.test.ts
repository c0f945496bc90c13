// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { startApi, text } from "../../support/in-process/api.ts";
import { startPair } from "../../support/in-process/fake-cluster-api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { startServer } from "../../support/in-process/start-server.ts";
import { envelope } from "../../support/raw-calls.ts";

// Goal: a read in JSON is served despite unknown fields, and its response names them.

const HEADER = "proglog-ignored-fields";

interface Call {
  readonly method?: string;
  readonly body: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

async function post(port: number, { method = "LogService/Consume", body, headers }: Call) {
  const response = await fetch(`http://127.0.0.1:${port}/proglog.v1.${method}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body,
  });
  const { status, headers: fields } = response;
  return { status, fields, ignored: fields.get(HEADER), text: await response.text() };
}

const read = (fields: object) => JSON.stringify({ topic: "default", ...fields });

test("a response names the ignored fields of its own request, and no others", async (t) => {
  const { port } = await startApi(t);
  const cases = [
    [{ ofset: 2 }, "ofset"],
    [{ offset: 0, max_records: 1, maxBytes: 1 }, null],
    [{ keys: ["YQ=="], start: { offset: 2 } }, "keys, start"],
    [{ ignored: "x", request: {} }, "ignored, request"],
    [{}, null],
  ] as const;
  const responses = await Promise.all(cases.map(([fields]) => post(port, { body: read(fields) })));
  assert.deepEqual(
    responses.map(({ status, ignored }) => [status, ignored]),
    cases.map(([, ignored]) => [200, ignored]),
  );
});

test("ListKeys refuses an unknown field, so that a misspelled prefix does not list every key", async (t) => {
  const { port } = await startNodeApi(t);
  const list = (fields: object) =>
    post(port, { method: "LogService/ListKeys", body: read(fields) });
  for (const fields of [{ prefix: "YQ==" }, { key: "YQ==", keyIsPrefix: true }]) {
    const refused = await list(fields);
    assert.equal(refused.status, 400);
    assert.match(refused.text, /FIELD_UNKNOWN/);
    assert.match(refused.text, /keyPrefix/);
  }
  const served = await list({ key_prefix: "YQ==" });
  assert.equal(served.status, 200, served.text);
});

test("GET, gzip, gRPC-Web, streams and errors have the header", async (t) => {
  const { port } = await startApi(t);
  const json = read({ ofset: 2 });
  const typed = (type: string) => ({ "content-type": `application/${type}+json` });
  for (const call of [
    { body: gzipSync(json), headers: { "content-encoding": "gzip" } },
    { body: envelope(text(json)), headers: typed("grpc-web") },
    {
      method: "LogService/ConsumeStream",
      body: envelope(text(read({ ofset: 2, endOffset: 0 }))),
      headers: typed("connect"),
    },
    { body: read({ topic: "missing", ofset: 2 }) },
  ]) {
    assert.equal((await post(port, call)).ignored, "ofset");
  }
  const query = new URLSearchParams({ encoding: "json", message: json });
  const got = await fetch(`http://127.0.0.1:${port}/proglog.v1.LogService/Consume?${query}`);
  assert.match(await got.text(), /"records"/);
  assert.equal(got.headers.get(HEADER), "ofset");
});

test("a field of a nested message is named with its path", async (t) => {
  const { port } = await startApi(t);
  const subscriptions = [{ id: 1, read: { topic: "default", ofset: 2 } }];
  const stop = new AbortController();
  const { headers } = await fetch(`http://127.0.0.1:${port}/proglog.v1.FollowService/Follow`, {
    method: "POST",
    headers: { "content-type": "application/connect+json" },
    body: envelope(text(JSON.stringify({ subscriptions }))),
    signal: stop.signal,
  });
  stop.abort();
  assert.equal(headers.get(HEADER), "subscriptions[0].read.ofset");
});

test("a name cannot add a header or an item, and the header is bounded", async (t) => {
  const { port } = await startApi(t);
  const ignoredOf = async (...names: string[]) => {
    const fields = Object.fromEntries(names.map((name) => [name, 0]));
    const { status, ignored } = await post(port, { body: read(fields) });
    assert.equal(status, 200);
    return ignored ?? assert.fail();
  };
  assert.equal(
    await ignoredOf("a\r\nb: c", "d, <e>", "größe", "\ud800", ""),
    "a%0D%0Ab%3A%20c, d%2C%20%3Ce%3E, gr%C3%B6%C3%9Fe, %EF%BF%BD, %22%22",
  );
  assert.equal(decodeURIComponent(await ignoredOf("€".repeat(1_000))), `${"€".repeat(40)}...`);
  const many = await ignoredOf(...Array.from({ length: 100 }, (_, at) => `field${at}`));
  assert.match(many, /^field0, field1, .*\d, \.\.\.$/);
  assert.ok(many.length <= 512, many);
});

test("the header is in the response to a forwarded read", async (t) => {
  const { other } = await startPair(t);
  const body = read({ ofset: 2, consistency: "READ_CONSISTENCY_LINEARIZABLE" });
  const { status, fields, ignored } = await post(other.port, { body });
  assert.deepEqual([status, ignored], [200, "ofset"]);
  assert.match(`${fields.get("proglog-forwarded-to")}`, /^leader@/);
});

test("a page of an allowed origin may read the header", async (t) => {
  const origin = "https://app.example";
  const { port } = await startServer(t, () => ({ "cors-origins": origin }));
  const { fields, ignored } = await post(port, { body: read({ ofset: 2 }), headers: { origin } });
  assert.equal(ignored, "ofset");
  const exposed = `${fields.get("access-control-expose-headers")}`.toLowerCase().split(", ");
  assert.ok(exposed.includes(HEADER));
});
