// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { concat, encodeText } from "../../../src/base/bytes.ts";
import { MemoryLogger, text } from "../../support/in-process/api.ts";
import { connect2 } from "../../support/in-process/ports.ts";
import { envelope } from "../../support/raw-calls.ts";
import {
  BIDI,
  bidiRequest,
  SERVER_STREAM,
  serveBothWays,
  serverStreamRequest,
  UNARY,
  unaryRequest,
} from "./fast-service.ts";
import { call1, call2, FORMS, type Form, type WireAnswer, type WireCall } from "./fast-wire.ts";

// Goal: nobody can tell by an answer which way a call took. Method: the same bytes to
// both, and what comes back is compared byte for byte.

const LIMITS = { requestBytesMax: 1000 };
const SLACK = 256 * 1024;
const whole = unaryRequest("", text("hello"), text("world"));
const long = new Uint8Array(5);
new DataView(long.buffer).setUint32(1, LIMITS.requestBytesMax + SLACK + 1);

/** An envelope without a message; some protocols end a stream with it. */
const end = (flags: number): Uint8Array => envelope(new Uint8Array(0), flags);

/** Bodies with one message, by what is special about them. */
function unaryBodies(isUnary: boolean): Record<string, Uint8Array[]> {
  const request = (topic: string) =>
    isUnary ? unaryRequest(topic, text("abc")) : serverStreamRequest(topic, 3);
  return {
    fine: [request("")],
    fields: [request("fields")],
    "an error": [request("refuse")],
    "an error with fields": [request("fields refuse")],
    "the handler's own error": [request("own")],
    "the handler's own error with fields": [request("fields own")],
    "the handler's own error with details": [request("detailed")],
    "an error after messages": [request("late refuse")],
    "an own error after messages": [request("late own")],
    "a defect": [request("defect")],
    "no message at all": [text("\xff\xff")],
    "an empty message": [new Uint8Array(0)],
    "half a message": [request("").subarray(0, -2)],
  };
}

function unaryEnvelopes(isUnary: boolean): Record<string, Uint8Array[]> {
  const request = isUnary ? whole : serverStreamRequest("", 1);
  const found: Record<string, Uint8Array[]> = {
    nothing: [],
    "half a header": [Uint8Array.of(0, 0, 0)],
    "half an envelope": [envelope(request).subarray(0, -1)],
    "two messages": [envelope(request), envelope(request)],
    "two messages in one piece": [concat([envelope(request), envelope(request)])],
    "a compressed message": [envelope(request, 1)],
    "a message with odd flags": [envelope(request, 0x80)],
    "a message that ends": [envelope(request, 2)],
    "an end of Connect behind the message": [envelope(request), end(2)],
    "an end of gRPC-Web behind the message": [concat([envelope(request), end(0x80)])],
    "an end before the message": [end(0x80), envelope(request)],
    "a message behind the end": [envelope(request), end(2), envelope(request)],
    "half an end behind the message": [envelope(request), end(2).subarray(0, 3)],
    "a stray byte behind the message": [concat([envelope(request), Uint8Array.of(0)])],
    "stray bytes behind the message": [envelope(request), Uint8Array.of(0, 0), Uint8Array.of(0)],
    "half an envelope behind the message": [envelope(request), envelope(request).subarray(0, -1)],
    "a message too long": [envelope(new Uint8Array(LIMITS.requestBytesMax + SLACK + 1))],
  };
  for (const [name, pieces] of Object.entries(unaryBodies(isUnary))) {
    found[name] = pieces.map((piece) => envelope(piece));
  }
  return found;
}

function bidiBodies(): Record<string, Uint8Array[]> {
  const one = envelope(bidiRequest("", text("abc")));
  return {
    nothing: [],
    fine: [one],
    many: [one, concat([one, one]), one],
    "split oddly": [one.subarray(0, 3), one.subarray(3, 9), concat([one.subarray(9), one])],
    "an end of the client": [one, envelope(text("{}"), 2)],
    "half a header at the end": [one, Uint8Array.of(0, 0)],
    "half an envelope at the end": [one, one.subarray(0, -1)],
    "a compressed message": [one, envelope(bidiRequest(""), 1)],
    "a message too long": [long],
    "no message": [one, envelope(text("\xff"))],
    fields: [envelope(bidiRequest("fields")), one],
    "an error": [one, envelope(bidiRequest("refuse"))],
    "an error at once": [envelope(bidiRequest("refuse"))],
    "an error with fields": [envelope(bidiRequest("fields refuse"))],
    "the handler's own error": [one, envelope(bidiRequest("own"))],
    "the handler's own error with details": [envelope(bidiRequest("detailed"))],
  };
}

/** Ids of internal errors count up, and in the details they are encoded. */
function withoutIds(answer: WireAnswer): WireAnswer {
  const { status, fields, body } = answer;
  const plain = JSON.stringify({ fields, body });
  if (!/internal|"grpc-status":"13"|grpc-status: 13/.test(plain)) return answer;
  const code = String(fields["grpc-status"] ?? /grpc-status: (\d+)/.exec(body)?.[1] ?? "");
  const message = /(?:grpc-message(?:: |":"))([^"\r]*)/.exec(plain)?.[1] ?? "";
  return { status, fields: { code }, body: message };
}

async function compare(
  t: Parameters<typeof connect2>[0],
  form: Form,
  calls: readonly (readonly [string, WireCall])[],
): Promise<void> {
  const logger = new MemoryLogger();
  const fast = await serveBothWays(t, { limits: LIMITS, logger });
  const library = await serveBothWays(t, { limits: LIMITS, logger, fast: false });
  const sessions = form.isHttp2
    ? [await connect2(t, fast.port), await connect2(t, library.port)]
    : [];
  const ask = (server: 0 | 1, call: WireCall) => {
    const session = sessions[server];
    if (session !== undefined) return call2(session, call);
    return call1(server === 0 ? fast.port : library.port, call);
  };
  for (const [name, call] of calls) {
    const [one, other] = await Promise.all([ask(0, call), ask(1, call)]);
    assert.deepEqual(withoutIds(one), withoutIds(other), `${call.path} with ${name}`);
    assert.ok(one.status > 0, name);
  }
  assert.equal(fast.counts.library, 0);
  assert.equal(library.counts.fast, 0);
  assert.ok(fast.counts.fast > 0);
  assert.ok(logger.lines.every(({ level, cause }) => level === "debug" || cause !== undefined));
}

for (const form of FORMS) {
  test(`unary calls are answered alike (${form.name})`, async (t) => {
    const bodies = form.hasEnvelopes ? unaryEnvelopes(true) : unaryBodies(true);
    const headers = { "x-sent": "from afar" };
    const calls = Object.entries(bodies).map(
      ([name, pieces]) => [name, { path: UNARY, type: form.unary, pieces, headers }] as const,
    );
    await compare(t, form, calls);
  });

  test(`streams of answers are answered alike (${form.name})`, async (t) => {
    const headers = { "x-sent": "from afar" };
    const calls = Object.entries(unaryEnvelopes(false)).map(
      ([name, pieces]) =>
        [name, { path: SERVER_STREAM, type: form.streaming, pieces, headers }] as const,
    );
    await compare(t, form, calls);
  });

  test(`bad time-outs are answered alike (${form.name})`, async (t) => {
    const [name = ""] = Object.keys(form.timeout(1));
    const pieces = form.hasEnvelopes ? [envelope(whole)] : [whole];
    const calls = ["", "x", "-1", "1.5", "123456789012", "12345S", "0"].map((value) => {
      const call = { path: UNARY, type: form.unary, pieces, headers: { [name]: value } };
      return [`a time-out of "${value}"`, call] as const;
    });
    const fine = { path: UNARY, type: form.unary, pieces };
    await compare(t, form, [...calls, ["none", fine]]);
  });

  if (form.isHttp2) {
    test(`streams both ways are answered alike (${form.name})`, async (t) => {
      const calls = Object.entries(bidiBodies()).map(
        ([name, pieces]) => [name, { path: BIDI, type: form.streaming, pieces }] as const,
      );
      await compare(t, form, calls);
    });
  }
}

/** Messages in JSON, by what is special about them. Both requests have a topic, and only Produce has records. */
function jsonBodies(isUnary: boolean): Record<string, Uint8Array> {
  const rest = isUnary ? '"records":[{"value":"YWJj"}]' : '"topicId":"3"';
  const topics = ["", "fields", "refuse", "fields refuse", "own", "detailed", "late own", "defect"];
  const texts = {
    ...Object.fromEntries(topics.map((topic) => [`"${topic}"`, `{"topic":"${topic}",${rest}}`])),
    "no fields": "{}",
    "no text": "",
    "half an object": '{"topic":',
    "a list": "[]",
    "a byte-order mark": `\ufeff{${rest}}`,
    "a colon in a string": `{"topic":"a:b",${rest}}`,
    "a repeated key": `{"topic":"a","topic":"b",${rest}}`,
    "a repeated key with an escape": `{"topic":"a","t\\u006fpic":"b",${rest}}`,
    "a repeated key in a list": '{"records":[{"key":"","key":"YQ=="}]}',
    "both names of a field": '{"topicId":"1","topic_id":"1"}',
    "two fields of a oneof": '{"offset":"1","lastRecords":"1"}',
    "unknown fields": `{"topik":"a","\u00e4":{"b":[{"c":1}]},${rest}}`,
    "an unknown field and an error": '{"topik":"a","topic":"refuse"}',
    "a repeated unknown field": '{"topik":"a","topik":"b"}',
    "half a surrogate pair as a name": '{"\\ud800":1}',
    "half a surrogate pair as a value": '{"topic":"\\ud800"}',
    "a wrong type": '{"topic":1}',
    "a negative ID": '{"topicId":"-1"}',
    "invalid base64": isUnary ? '{"records":[{"value":"a b"}]}' : '{"key":"a b"}',
    "a large message": `{${rest}${" ".repeat(100_000)}}`,
    "too many values": `{"records":[${"{},".repeat(150_000)}{}]}`,
  };
  return {
    ...Object.fromEntries(Object.entries(texts).map(([name, json]) => [name, encodeText(json)])),
    "invalid UTF-8": Uint8Array.of(0x22, 0xff, 0x22),
  };
}

for (const form of FORMS.filter(({ hasEnvelopes }) => !hasEnvelopes)) {
  test(`unary calls in JSON are answered alike (${form.name})`, async (t) => {
    const calls = ["application/json", "application/json; charset=utf-8"].flatMap((type) =>
      Object.entries(jsonBodies(true)).map(
        ([name, body]) => [name, { path: UNARY, type, pieces: [body] }] as const,
      ),
    );
    await compare(t, form, calls);
  });

  test(`streams in JSON are answered alike (${form.name})`, async (t) => {
    const request = envelope(text('{"topicId":"1"}'));
    const bodies = {
      ...Object.fromEntries(
        Object.entries(jsonBodies(false)).map(([name, body]) => [name, [envelope(body)]]),
      ),
      nothing: [],
      "no envelope": [text('{"topic":"default"}')],
      "half an envelope": [request.subarray(0, -1)],
      "a split envelope": [request.subarray(0, 7), request.subarray(7)],
      "two messages": [request, request],
      "an end behind the message": [request, end(2)],
      "a compressed message": [envelope(text("{}"), 1)],
    };
    const type = "application/connect+json";
    const calls = Object.entries(bodies).map(
      ([name, pieces]) => [name, { path: SERVER_STREAM, type, pieces }] as const,
    );
    await compare(t, form, calls);
  });
}
