// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { Health } from "../../../src/gen/health/v1/health_pb.ts";
import {
  ConsumeRequestSchema,
  ProduceRequestSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { failsWith, startApi, WAYS } from "../../support/in-process/api.ts";
import { connect2, request, request2 } from "../../support/in-process/ports.ts";
import { envelope } from "../../support/raw-calls.ts";

const SERVICE = "/proglog.v1.LogService";
const CONSUME = `${SERVICE}/Consume`;
const JSON_TYPE = { "content-type": "application/json" };
const TOPIC = '{"topic":"default"}';

/** What a person who calls by hand reads. */
function messageOf(body: string): string {
  return (JSON.parse(body) as { message: string }).message;
}

for (const fast of [true, false]) {
  const way = fast ? "fast path" : "library";

  test(`gRPC by HTTP/1.1 is refused before anything is done (${way})`, async (t) => {
    const { port, topics } = await startApi(t, { fast });
    const message = create(ProduceRequestSchema, { topic: "default", records: [{}] });
    const options = {
      method: "POST",
      headers: { "content-type": "application/grpc" },
      body: envelope(toBinary(ProduceRequestSchema, message)),
    };
    const answer = await request(port, `${SERVICE}/Produce`, options);
    assert.equal(answer.status, 200);
    assert.equal(answer.headers["grpc-status"], "12");
    assert.match(`${answer.headers["grpc-message"]}`, /gRPC requires HTTP\/2/);
    assert.equal(answer.headers["content-length"], "0");
    assert.equal(topics.topic("default").status().nextOffset, 0);
  });

  test(`an unknown compression is answered with those that there are (${way})`, async (t) => {
    const { port } = await startApi(t, { fast });
    const session = await connect2(t, port);
    const message = toBinary(
      ConsumeRequestSchema,
      create(ConsumeRequestSchema, { topic: "default" }),
    );
    for (const [type, path, asked, told] of [
      ["application/grpc", "Consume", "grpc-encoding", "grpc-accept-encoding"],
      ["application/grpc-web+proto", "Consume", "grpc-encoding", "grpc-accept-encoding"],
      ["application/proto", "Consume", "content-encoding", "accept-encoding"],
      [
        "application/connect+proto",
        "ConsumeStream",
        "connect-content-encoding",
        "connect-accept-encoding",
      ],
    ] as const) {
      const headers = { "content-type": type, [asked]: "zstd" };
      const body = type === "application/proto" ? message : envelope(message);
      const path2 = { ":method": "POST", ":path": `${SERVICE}/${path}` };
      const two = await request2(session, { ...path2, ...headers }, body);
      assert.equal(two.headers[told], "gzip,br", type);
      if (type === "application/grpc") continue;
      const one = await request(port, `${SERVICE}/${path}`, { method: "POST", headers, body });
      assert.equal(one.headers[told], "gzip,br", type);
    }
  });

  test(`a request may name the whole address, as to a proxy (${way})`, async (t) => {
    const { port } = await startApi(t, { fast });
    const at = `http://log.example.com:80`;
    const call = { method: "POST", headers: JSON_TYPE, body: TOPIC };
    assert.equal((await request(port, `${at}${CONSUME}`, call)).status, 200);
    const binary = {
      method: "POST",
      headers: { "content-type": "application/proto" },
      body: toBinary(ConsumeRequestSchema, create(ConsumeRequestSchema, { topic: "default" })),
    };
    assert.equal((await request(port, `${at}${CONSUME}`, binary)).status, 200);
    const get = `?connect=v1&encoding=json&message=${encodeURIComponent(TOPIC)}`;
    assert.equal((await request(port, `${at}${CONSUME}${get}`)).status, 200);
    assert.equal((await request(port, `${at}/livez`)).body, "ok\n");
    assert.match((await request(port, at)).body, /commit log server/);
  });

  test(`a proxy is told not to keep a stream's messages back (${way})`, async (t) => {
    const { port } = await startApi(t, { fast });
    const session = await connect2(t, port);
    const message = toBinary(ConsumeRequestSchema, create(ConsumeRequestSchema, { topic: "none" }));
    const headers = { "content-type": "application/connect+proto" };
    const options = { method: "POST", headers, body: envelope(message) };
    const path = `${SERVICE}/ConsumeStream`;
    const one = await request(port, path, options);
    const two = await request2(
      session,
      { ":method": "POST", ":path": path, ...headers },
      options.body,
    );
    for (const answer of [one, two]) assert.equal(answer.headers["x-accel-buffering"], "no");
    for (const method of [path, "/proglog.v1.FollowService/Follow"]) {
      for (const type of ["connect+proto", "connect+json", "grpc-web", "grpc-web-text", "grpc"]) {
        const head = { ":method": "POST", ":path": method };
        const answer = await request2(
          session,
          { ...head, "content-type": `application/${type}` },
          options.body,
        );
        assert.equal(answer.headers["cache-control"], "no-transform", `${method} in ${type}`);
      }
    }
    assert.equal(one.headers["cache-control"], "no-transform");
  });
}

test("a call by hand that does not fit is told what does", async (t) => {
  const { port } = await startApi(t);
  const post = async (path: string, headers: Record<string, string>, body = TOPIC) => {
    const answer = await request(port, path, { method: "POST", headers, body });
    assert.match(`${answer.headers["content-type"]}`, /^text\/plain/);
    return { status: answer.status, message: answer.body };
  };
  const form = { "content-type": "application/x-www-form-urlencoded" };
  for (const headers of [form, {}]) {
    const { status, message } = await post(CONSUME, headers);
    assert.equal(status, 415);
    assert.match(message, /"content-type: application\/json"/);
  }
  const stream = await post(`${SERVICE}/ConsumeStream`, JSON_TYPE);
  assert.equal(stream.status, 415);
  assert.match(stream.message, /"application\/connect\+json"/);
  const both = await post(`${SERVICE}/ProduceStream`, {
    "content-type": "application/connect+json",
  });
  assert.equal(both.status, 505);
  assert.match(both.message, /requires HTTP\/2/);
});

test("a method that is not for a call is answered with those that are", async (t) => {
  const { port } = await startApi(t);
  const read = await request(port, CONSUME, { method: "DELETE" });
  assert.deepEqual([read.status, read.headers.allow], [405, "POST, GET"]);
  const query = `?connect=v1&encoding=json&message=${encodeURIComponent("{}")}`;
  const write = await request(port, `${SERVICE}/Produce${query}`);
  assert.deepEqual([write.status, write.headers.allow], [405, "POST"]);
  assert.match(write.body, /expected HTTP method POST, got GET/);
});

for (const way of WAYS) {
  test(`an error repeats only the ends of what is too long (${way.name})`, async (t) => {
    const { port } = await startApi(t);
    const service = `begin${"x".repeat(1_000)}end`;
    const refused = createClient(Health, way.open(port)).check({ service });
    const metadata = await failsWith(refused, "SERVICE_NOT_FOUND");
    assert.match(metadata["service"] ?? "", /^beginx{1,500}\.\.\.x{1,500}end$/);
    await assert.rejects(
      refused,
      (thrown) => `${thrown}`.length < 600 && /the service does not exist/.test(`${thrown}`),
    );
  });
}

test("so does one about a field or a method that is not there", async (t) => {
  const { port } = await startApi(t);
  const call = { method: "POST", headers: JSON_TYPE };
  const body = JSON.stringify({ ["x".repeat(100_000)]: 1 });
  const field = await request(port, `${SERVICE}/Produce`, { ...call, body });
  assert.match(
    messageOf(field.body),
    /does not recognize the field "x+\.\.\.", and ignoring it could/,
  );
  const method = await request(port, `${SERVICE}/${"x".repeat(10_000)}`, { ...call, body: "{}" });
  assert.match(messageOf(method.body), /^This server has no method .*\.\.\.x+"\. GET \/ describes/);
  for (const answer of [field, method]) assert.ok(answer.body.length < 5_000, answer.body);
});

// grpc-go takes a status in the header only when nothing at all follows it.
test("gRPC learns of a method that is not here from a header that ends the stream", async (t) => {
  const { port } = await startApi(t);
  const session = await connect2(t, port);
  const headers = {
    ":method": "POST",
    ":path": `${SERVICE}/Nowhere`,
    "content-type": "application/grpc",
  };
  const answer = await request2(session, headers, "");
  assert.equal(answer.headers["grpc-status"], "12");
  assert.deepEqual([answer.body, answer.trailers], ["", {}]);
});

test("a media type that no header can hold costs nobody else's calls", async (t) => {
  const { port } = await startApi(t);
  const session = await connect2(t, port);
  const post = { ":method": "POST", ":path": `${SERVICE}/Nowhere` };
  const answer = await request2(session, { ...post, "content-type": "application/grpc+\x01" }, "");
  assert.equal(answer.headers["grpc-status"], "12");
  assert.equal((await request2(session, { ":path": "/livez" })).body, "ok\n");
});
