// @runtimes bun

import assert from "node:assert/strict";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import { Code } from "@connectrpc/connect";
import { type Api, startApi, text } from "../../support/in-process/api.ts";
import { request } from "../../support/in-process/ports.ts";
import { assertReason, callRaw, envelope, type RawAnswer } from "../../support/raw-calls.ts";

// Goal: what is mistyped in JSON is refused with its place, wherever JSON comes in. Method: the same
// slips by every protocol, as text that no library has looked at.

const LOG = "/proglog.v1.LogService";
const TOPICS = "/proglog.v1.TopicService";

interface JsonEntrance {
  readonly name: string;
  readonly type: string;
  readonly encode: (json: string) => Uint8Array;
  readonly headers?: Record<string, string>;
}

const UNARY: readonly JsonEntrance[] = [
  { name: "Connect", type: "application/json", encode: text },
  {
    name: "Connect with gzip",
    type: "application/json",
    encode: (json) => gzipSync(json),
    headers: { "content-encoding": "gzip" },
  },
  { name: "gRPC", type: "application/grpc+json", encode: (json) => envelope(text(json)) },
  { name: "gRPC-Web", type: "application/grpc-web+json", encode: (json) => envelope(text(json)) },
];
const STREAMS: readonly JsonEntrance[] = UNARY.filter(({ encode }) => encode !== text).map(
  (entrance) =>
    entrance.headers === undefined
      ? entrance
      : {
          name: "Connect stream",
          type: "application/connect+json",
          encode: (json) => envelope(text(json)),
        },
);

function send(
  t: TestContext,
  api: Api,
  path: string,
  json: string,
  { type, encode, headers = {} }: JsonEntrance,
): Promise<RawAnswer> {
  return callRaw(t, api.port, { path, type, body: encode(json), headers });
}

const record = (content: string) => `{"topic":"default","records":[{"value":""},${content}]}`;
const PRODUCE_SLIPS: readonly (readonly [string, string, string])[] = [
  ["FIELD_INVALID", "records[1].value", record('{"value":"hello world"}')],
  ["FIELD_INVALID", "records[1].value", record('{"value":"order 1"}')],
  ["FIELD_INVALID", "records[1].value", record('{"value":"hello"}')],
  ["FIELD_INVALID", "records[1].value", record('{"value":"\\ud800"}')],
  ["FIELD_INVALID", "records[1].key", record('{"key":"status"}')],
  ["FIELD_INVALID", "records[1].key", record('{"key":"YQ="}')],
  ["FIELD_INVALID", "records[1].key", record('{"key":"YQ==YQ=="}')],
  ["FIELD_INVALID", "records[1].value", record('{"value":{"a":1}}')],
  ["FIELD_INVALID", "records[1].headers[0].value", record('{"headers":[{"value":"a b"}]}')],
  ["FIELD_INVALID", "unchanged_keys[0]", '{"records":[{}],"unchangedKeys":[null]}'],
  [
    "FIELD_INVALID",
    "records[1].client_time_unix_us",
    record('{"clientTimeUnixUs":1798042987036214123}'),
  ],
  [
    "FIELD_INVALID",
    "records[1].client_time_unix_us",
    record('{"clientTimeUnixUs":-9007199254740993}'),
  ],
  [
    "FIELD_INVALID",
    "expected_next_offset",
    '{"expectedNextOffset":9007199254740993,"records":[{}]}',
  ],
  ["FIELD_UNKNOWN", "records[1].vaule", record('{"vaule":"YQ=="}')],
  ["FIELD_UNKNOWN", "expectedOffset", '{"topic":"default","records":[{}],"expectedOffset":"1"}'],
];

for (const entrance of UNARY) {
  test(`slips in JSON are refused with their place (${entrance.name})`, async (t) => {
    const api = await startApi(t);
    for (const [reason, field, json] of PRODUCE_SLIPS) {
      const answer = await send(t, api, `${LOG}/Produce`, json, entrance);
      const found = assertReason(answer, reason, Code.InvalidArgument);
      assert.equal(found["field"], field, json);
    }
    const others = [
      [`${LOG}/Consume`, "FIELD_INVALID", "consistency", '{"consistency":"LINEARIZABLE"}'],
      [`${LOG}/Consume`, "FIELD_INVALID", "wait", '{"wait":"5sec"}'],
      [`${LOG}/OpenProducer`, "FIELD_UNKNOWN", "producer", '{"producer":"a"}'],
      [`${TOPICS}/DeleteTopic`, "FIELD_UNKNOWN", "topicID", '{"topic":"t","topicID":"99"}'],
      [`${TOPICS}/TrimTopic`, "FIELD_UNKNOWN", "topicID", '{"topic":"default","topicID":"9"}'],
      [`${TOPICS}/CreateTopic`, "FIELD_UNKNOWN", "settings.x", '{"settings":{"x":1}}'],
      ["/log.v1.Log/Produce", "FIELD_INVALID", "record", '{"record":"hello world"}'],
      ["/log.v1.Log/Produce", "FIELD_UNKNOWN", "value", '{"value":""}'],
    ] as const;
    for (const [path, reason, field, json] of others) {
      const answer = await send(t, api, path, json, entrance);
      assert.equal(assertReason(answer, reason, Code.InvalidArgument)["field"], field, json);
    }
    assert.equal(api.topics.topic("default").nextOffset, 0);
  });

  test(`methods that only read refuse unknown fields too (${entrance.name})`, async (t) => {
    const api = await startApi(t);
    for (const [path, json] of [
      ["/log.v1.Log/Consume", '{"new":null}'],
      [`${LOG}/Consume`, '{"topic":"default","new":{"a":[1]}}'],
      [`${TOPICS}/GetTopic`, '{"topic":"default","new":1}'],
      ["/grpc.health.v1.Health/Check", '{"new":1}'],
    ] as const) {
      const answer = await send(t, api, path, json, entrance);
      assert.equal(assertReason(answer, "FIELD_UNKNOWN", Code.InvalidArgument)["field"], "new");
    }
  });
}

for (const entrance of STREAMS) {
  test(`slips in streams of JSON are refused with their place (${entrance.name})`, async (t) => {
    const api = await startApi(t);
    const [, , produce] = PRODUCE_SLIPS[0] ?? ["", "", ""];
    const slips = [
      ["ProduceStream", "batches[0].records[1].value", `{"batches":[${produce}]}`],
      ["ConsumeStream", "consistency", '{"topic":"default","consistency":"COMMITTED"}'],
    ] as const;
    for (const [method, field, json] of slips) {
      const answer = await send(t, api, `${LOG}/${method}`, json, entrance);
      const found = assertReason(answer, "FIELD_INVALID", Code.InvalidArgument);
      assert.equal(found["field"], field);
    }
    assert.equal(api.topics.topic("default").nextOffset, 0);
  });
}

test("slips in the query of a GET are refused, and calls that end so are counted", async (t) => {
  const outcomes: (string | undefined)[] = [];
  const { port } = await startApi(t, {
    hook: (call) => call.whenOver(() => outcomes.push(call.outcome?.reason)),
  });
  const message = encodeURIComponent('{"topic":"default","consistency":"LINEARIZABLE"}');
  const path = `${LOG}/Consume?connect=v1&encoding=json&message=${message}`;
  const { status, body } = await request(port, path);
  assert.equal(status, 400);
  assert.match(
    body,
    /Cannot use consistency: expected one of READ_CONSISTENCY_.*, got \\"LINEARIZABLE\\"/,
  );
  assert.deepEqual(outcomes, ["FIELD_INVALID"]);
});

test("a message in the query of a GET that is no base64 is refused, and no defect", async (t) => {
  const outcomes: (string | undefined)[] = [];
  const { port } = await startApi(t, {
    hook: (call) => call.whenOver(() => outcomes.push(call.outcome?.reason)),
  });
  const json = Buffer.from('{"topic":"default"}');
  const get = (message: string, encoding = "json") =>
    request(port, `${LOG}/Consume?connect=v1&encoding=${encoding}&base64=1&message=${message}`);
  for (const [message, hint] of [
    ["e", ""],
    ["%7B%7D", ""],
    [`${json.toString("base64url")}!`, ""],
    ["ab+/", "; encode + as - or %2B"],
  ] as const) {
    for (const encoding of ["json", "proto"]) {
      const { status, body } = await get(message, encoding);
      assert.equal(status, 400);
      const { code, message: said } = JSON.parse(body) as { code: string; message: string };
      assert.equal(code, "invalid_argument");
      assert.equal(
        said,
        `Cannot read the request: the query parameter "message" is not valid base64${hint}`,
      );
    }
  }
  assert.deepEqual(outcomes, Array(8).fill("MESSAGE_INVALID"));
  for (const form of ["base64", "base64url"] as const) {
    assert.equal((await get(encodeURIComponent(json.toString(form)))).status, 200);
  }
});

test("a GET with a whole address is answered, whatever host it names", async (t) => {
  const { port } = await startApi(t);
  const query = `connect=v1&encoding=json&message=${encodeURIComponent('{"topic":"default"}')}`;
  for (const origin of ["", "http://x:8400", "http://x:99999", "HTTP://["]) {
    const socket = net.connect({ host: "127.0.0.1", port });
    let received = "";
    socket.on("data", (bytes: Buffer) => {
      received += bytes.toString("latin1");
    });
    socket.write(`GET ${origin}${LOG}/Consume?${query} HTTP/1.1\r\n`);
    socket.write("Host: x\r\nConnection: close\r\n\r\n");
    await new Promise((resolve) => socket.on("close", resolve));
    assert.match(received, /^HTTP\/1.1 200 OK.*"resumeOffset":"0"/s, `from "${origin}"`);
  }
});

test("both alphabets of base64 are taken, with and without padding", async (t) => {
  const api = await startApi(t);
  const values = ["-_8=", "+/8=", "-_8", "+/8", "YQ==", "YQ", "", "YWJj"];
  const records = values.map((value) => ({ value }));
  const json = JSON.stringify({ topic: "default", records });
  for (const entrance of UNARY) {
    assert.equal((await send(t, api, `${LOG}/Produce`, json, entrance)).error, undefined);
  }
  const answer = await request(api.port, `${LOG}/Consume`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"topic":"default","maxRecords":8}',
  });
  const found = JSON.parse(answer.body) as { records: { record: { value: string } }[] };
  assert.deepEqual(
    found.records.map(({ record: { value } }) => value),
    ["+/8=", "+/8=", "+/8=", "+/8=", "YQ==", "YQ==", "", "YWJj"],
  );
});
