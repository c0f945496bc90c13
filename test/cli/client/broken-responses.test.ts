// @runtimes bun node

import assert from "node:assert/strict";
import { once } from "node:events";
import {
  constants,
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Code, createClient } from "@connectrpc/connect";
import { connect } from "../../../src/cli/client/connection.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import {
  BackupService,
  ReadBlockResponseSchema,
  RestoreBlockRequestSchema,
} from "../../../src/gen/proglog/v1/backup_service_pb.ts";

// Goal: the CLI's calls carry every byte, and never take a broken response for a whole one.

const HEADER = { ":status": 200, "content-type": "application/proto" };
const BLOCK = Uint8Array.from({ length: 300_000 }, (_, at) => at % 251);
const RESPONSE = toBinary(
  ReadBlockResponseSchema,
  create(ReadBlockResponseSchema, { block: BLOCK, endOffset: 7n }),
);

type Serve = (stream: ServerHttp2Stream, body: Buffer, header: IncomingHttpHeaders) => void;

async function clientOf(t: TestContext, serve: Serve) {
  const server = createServer().on("stream", (stream: ServerHttp2Stream, header) => {
    const chunks: Buffer[] = [];
    stream.on("error", () => {});
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("end", () => serve(stream, Buffer.concat(chunks), header));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const connection = connect({ urls: [url], tokenFor: async () => "secret" });
  t.after(() => {
    connection.close();
    server.close();
  });
  return createClient(BackupService, connection.transport);
}

function respond(stream: ServerHttp2Stream, body: Uint8Array | string, header = {}): void {
  stream.respond({ ...HEADER, ...header });
  stream.end(body);
}

test("a block arrives with the other fields, the token and the deadline", async (t) => {
  const seen: Parameters<Serve>[] = [];
  const client = await clientOf(t, (...call) => {
    seen.push(call);
    respond(call[0], new Uint8Array());
  });
  for (const block of [BLOCK, new Uint8Array()]) {
    const request = create(RestoreBlockRequestSchema, {
      topic: "t",
      topicId: 3n,
      source: "s",
      block,
    });
    await client.restoreBlock(request, { timeoutMs: 600_000 });
    const [, body, header] = seen.pop() ?? assert.fail();
    assert.deepEqual(fromBinary(RestoreBlockRequestSchema, new Uint8Array(body)), request);
    assert.deepEqual(
      [header.authorization, header["connect-timeout-ms"]],
      ["Bearer secret", "600000"],
    );
  }
});

test("a block is read from many frames", async (t) => {
  const client = await clientOf(t, (stream) => respond(stream, RESPONSE));
  const { block, endOffset } = await client.readBlock({});
  assert.deepEqual([new Uint8Array(block), endOffset], [BLOCK, 7n]);
});

const FAULTS: Readonly<Record<string, readonly [Serve, Code]>> = {
  "an error": [
    (stream) =>
      respond(stream, '{"code":"permission_denied"}', {
        ":status": 403,
        "content-type": "application/json",
      }),
    Code.PermissionDenied,
  ],
  "the error of a proxy": [
    (stream) => stream.respond({ ":status": 503 }, { endStream: true }),
    Code.Unavailable,
  ],
  "a web page": [
    (stream) => respond(stream, "", { "content-type": "text/html" }),
    Code.Unavailable,
  ],
  "a reset": [(stream) => stream.close(constants.NGHTTP2_CANCEL), Code.Unavailable],
  "a connection that ends before the response": [
    (stream) => stream.session?.destroy(),
    Code.Unavailable,
  ],
  "a connection that ends within the response": [
    (stream) => {
      stream.respond(HEADER);
      stream.write(RESPONSE.subarray(0, 999), () => stream.session?.destroy());
    },
    Code.Unavailable,
  ],
};

for (const [name, [serve, code]] of Object.entries(FAULTS)) {
  test(`${name} fails a call for a block`, async (t) => {
    const client = await clientOf(t, serve);
    for (const call of [() => client.readBlock({}), () => client.restoreBlock({ block: BLOCK })])
      assert.equal((await call().then(() => assert.fail("It succeeded"), failureOf)).code, code);
  });
}

test("a call ends with its deadline, and its signal also ends the stream", async (t) => {
  const stop = new AbortController();
  const closed = Promise.withResolvers<void>();
  const client = await clientOf(t, (stream, _body, header) => {
    if (header["connect-timeout-ms"] !== undefined) return;
    stream.on("close", closed.resolve);
    stop.abort();
  });
  await assert.rejects(client.readBlock({}, { timeoutMs: 20 }), { code: Code.DeadlineExceeded });
  await assert.rejects(client.readBlock({}, { signal: stop.signal }), { code: Code.Canceled });
  await closed.promise;
});
