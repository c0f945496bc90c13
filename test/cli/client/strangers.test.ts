import assert from "node:assert/strict";
import { createServer as createHttp } from "node:http";
import { createServer as createHttp2 } from "node:http2";
import { type AddressInfo, createServer, type Server } from "node:net";
import { test } from "node:test";
import { Code, createClient } from "@connectrpc/connect";
import { connect } from "../../../src/cli/client/connection.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import type { Failure } from "../../../src/client-core/failure.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";

// Goal: whoever names a wrong port or scheme is told so, not what the library met.

async function callTo(server: Server, scheme: "http" | "https"): Promise<Failure> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const connection = connect({ urls: [`${scheme}://127.0.0.1:${port}`] });
  try {
    await createClient(TopicService, connection.transport).getTopic({ topic: "x" });
  } catch (thrown) {
    return failureOf(thrown);
  } finally {
    connection.close();
    server.close();
  }
  assert.fail("it was answered");
}

test("a port without TLS is told from one with it", async () => {
  const { message, code, mayBeDone } = await callTo(createHttp2(), "https");
  assert.match(
    message,
    /^the server does not use TLS on this port; to connect in plain text, .* http:\/\//,
  );
  assert.equal(code, Code.Unavailable);
  assert.equal(mayBeDone, false);
});

test("a program that does not speak HTTP/2 is no proglog server", async () => {
  const web = createHttp((_, response) => response.end());
  const mail = createServer((socket) => {
    socket.on("error", () => {});
    socket.end("220 mail.example.com ESMTP\r\n");
  });
  for (const server of [web, mail]) {
    const { message, code } = await callTo(server, "http");
    assert.match(message, /does not support HTTP\/2, so it is not a proglog server$/);
    assert.equal(code, Code.Unavailable);
  }
});

test("another program that speaks HTTP/2 is told from a topic that is not there", async () => {
  const other = createHttp2((_, response) => {
    response.writeHead(404);
    response.end();
  });
  const { message, code } = await callTo(other, "http");
  assert.match(message, /^the program at this address is not a proglog server, or is a proxy/);
  assert.equal(code, Code.Unavailable);
});
