// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { text } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { envelope } from "../../support/raw-calls.ts";

// Goal: a read never ignores a part of its request, so a misspelled filter cannot return the records of all keys.

interface Call {
  readonly method?: string;
  readonly body: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

function post(port: number, { method = "LogService/Consume", body, headers }: Call) {
  return fetch(`http://127.0.0.1:${port}/proglog.v1.${method}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body,
  });
}

function get(port: number, parameters: Record<string, string>) {
  const query = new URLSearchParams({ encoding: "json", ...parameters });
  return fetch(`http://127.0.0.1:${port}/proglog.v1.LogService/Consume?${query}`);
}

const read = (fields: object) => JSON.stringify({ topic: "default", ...fields });
const typed = (type: string) => ({ "content-type": `application/${type}+json` });

/** Returns the field that a response refuses, in any protocol. */
async function refusedField(answer: Promise<Response>): Promise<string> {
  const response = await answer;
  const all = `${response.headers.get("grpc-message")} ${await response.text()}`;
  const plain = all.replaceAll("%20", " ").replace(/%22|\\"/g, '"');
  const field = /does not recognize the field "([^"]*)"/.exec(plain)?.[1];
  return decodeURIComponent(field ?? assert.fail(all));
}

test("a read refuses the filter of another method, and lists its own fields", async (t) => {
  const { port } = await startNodeApi(t);
  for (const [name, field, value, right] of [
    ["Consume", "keys", ["YQ=="], "keyIsPrefix"],
    ["Consume", "keyPrefix", "YQ==", "keyIsPrefix"],
    ["GetLatest", "key", "YQ==", "keys"],
    ["ListKeys", "prefix", "YQ==", "keyPrefix"],
  ] as const) {
    const method = `LogService/${name}`;
    const response = await post(port, { method, body: read({ [field]: value }) });
    assert.equal(response.status, 400);
    assert.match(await response.text(), new RegExp(`${field}.*expected one of .*${right}`));
  }
  const served = await post(port, { body: read({ key: "YQ==", max_records: 1 }) });
  assert.equal(served.status, 200, await served.text());
});

test("GET, gzip, gRPC-Web and streams refuse an unknown field", async (t) => {
  const { port } = await startNodeApi(t);
  const json = read({ ofset: 2, endOffset: 0 });
  const framed = envelope(text(json));
  for (const call of [
    { body: gzipSync(json), headers: { "content-encoding": "gzip" } },
    { body: framed, headers: typed("grpc-web") },
    { method: "LogService/ConsumeStream", body: framed, headers: typed("connect") },
  ]) {
    assert.equal(await refusedField(post(port, call)), "ofset");
  }
  assert.equal(await refusedField(get(port, { message: json })), "ofset");
});

test("the error names a nested field with its path, and shortens a long name", async (t) => {
  const { port } = await startNodeApi(t);
  const subscriptions = [{ id: 1, read: { topic: "default", ofset: 2 } }];
  const body = envelope(text(JSON.stringify({ subscriptions })));
  const follow = post(port, { method: "FollowService/Follow", body, headers: typed("connect") });
  assert.equal(await refusedField(follow), "subscriptions[0].read.ofset");
  const long = post(port, { body: read({ ["a".repeat(1_000)]: 0 }) });
  assert.equal(await refusedField(long), `${"a".repeat(40)}...`);
});

test("a field in the query is refused, and a parameter for a cache is not", async (t) => {
  const { port } = await startNodeApi(t);
  const both = (query: Record<string, string>) =>
    Promise.all([
      get(port, { message: read({}), ...query }),
      post(port, { method: `LogService/Consume?${new URLSearchParams(query)}`, body: read({}) }),
    ]);
  for (const name of ["key", "key_prefix", "offset", "maxRecords"]) {
    for (const response of await both({ [name]: "1" })) {
      assert.equal(response.status, 400, name);
      assert.match(await response.text(), new RegExp(`${name}.{2} belongs in the message`));
    }
  }
  for (const response of await both({ v: "1" }))
    assert.equal(response.status, 200, await response.text());
});
