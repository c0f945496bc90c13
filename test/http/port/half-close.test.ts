// @runtimes bun node deno

// Goal: a client that closes its side of the connection gets the responses to its complete requests.
// Method: handlers that respond only after the port has told them of the client's end.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { type TestContext, test } from "node:test";
import tls from "node:tls";
import type { PortOptions } from "../../../src/http/port.ts";
import type { HttpStream, StreamHandler } from "../../../src/http/stream.ts";
import { IS_DENO } from "../../../src/platform/runtime.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { answer, bodyOf, openPort } from "../../support/in-process/ports.ts";
import { FrameClient, request } from "../http2/raw-frames.ts";

const { ca, server } = makeCertificates();

const whenEnded = (stream: HttpStream) =>
  new Promise<void>((onClientEnded) => stream.whenClientEnds?.({ onClientEnded }));

const answerAfterEnd: StreamHandler = async (stream) => {
  const [body] = await Promise.all([bodyOf(stream), whenEnded(stream)]);
  setTimeout(() => answer(stream, `<${stream.target} ${body.length}>`), 5);
};

const post = (path: string, body: string, length = body.length) =>
  `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${length}\r\n\r\n${body}`;

for (const isTls of [false, true]) {
  const over = isTls ? "with TLS" : "without TLS";
  const open = (t: TestContext, handler: StreamHandler, options: Partial<PortOptions> = {}) =>
    openPort(t, handler, { ...options, ...(isTls && { tls: server }) });

  async function connect(t: TestContext, port: number, protocol: string): Promise<net.Socket> {
    const target = { host: "127.0.0.1", port, allowHalfOpen: true };
    const socket = isTls
      ? tls.connect({ ...target, ca, ALPNProtocols: [protocol] })
      : net.connect(target);
    t.after(() => socket.destroy());
    await once(socket, isTls ? "secureConnect" : "connect");
    return socket.on("error", () => {});
  }

  /** Sends `bytes`, closes the client's side, and returns everything that the server sends. */
  async function exchange(t: TestContext, port: number, bytes: string | Buffer) {
    const socket = await connect(t, port, typeof bytes === "string" ? "http/1.1" : "h2");
    let received = "";
    socket.on("data", (chunk: Buffer) => {
      received += chunk.toString("latin1");
    });
    socket.end(bytes);
    await eventually("the end of the connection", () => socket.readableEnded || socket.destroyed);
    return received;
  }

  test(`complete HTTP/1.1 requests are answered after the client's end, ${over}`, async (t) => {
    const port = await open(t, answerAfterEnd);
    const bodies = async (text: string) => (await exchange(t, port.port, text)).match(/<.*?>/g);
    assert.deepEqual(await bodies("GET /a HTTP/1.1\r\nHost: x\r\n\r\n"), ["</a 0>"]);
    assert.deepEqual(await bodies("GET /a HTTP/1.0\r\n\r\n"), ["</a 0>"]);
    // On Deno, a large body that the end of TLS follows at once is never reported as ended.
    const large = "x".repeat(IS_DENO && isTls ? 3_000 : 300_000);
    assert.deepEqual(await bodies(post("/a", large)), [`</a ${large.length}>`]);
    assert.deepEqual(await bodies(post("/a", "1") + post("/b", "22")), ["</a 1>", "</b 2>"]);
    assert.deepEqual(await bodies(post("/a", "1") + post("/cut", "22", 9)), ["</a 1>"]);
    assert.deepEqual(await bodies(post("/cut", "22", 9)), null);
    await eventually("the connections to close", () => port.connectionCount === 0);
  });

  test(`complete HTTP/2 requests are answered after the client's end, ${over}`, async (t) => {
    const port = await open(t, answerAfterEnd);
    const incomplete = request(5);
    incomplete.writeUInt8(incomplete.readUInt8(4) & ~1, 4); // clears END_STREAM
    const bytes = Buffer.concat([FrameClient.opening, request(1), request(3), incomplete]);
    const received = await exchange(t, port.port, bytes);
    assert.deepEqual(received.match(/<\/\d \d>/g), ["</1 0>", "</3 0>"]);
    await eventually("the connection to close", () => port.connectionCount === 0);
  });

  for (const protocol of ["http/1.1", "h2"]) {
    test(`an unanswered request of ${protocol} ends after its client has left, ${over}`, async (t) => {
      const streams: HttpStream[] = [];
      const limits = { bodyTimeoutMs: 50, scanIntervalMs: 20 };
      const port = await open(t, (stream) => void streams.push(stream), { limits });
      const socket = await connect(t, port.port, protocol);
      const isHttp2 = protocol === "h2";
      socket.resume();
      socket.write(isHttp2 ? Buffer.concat([FrameClient.opening, request(1)]) : post("/a", ""));
      await eventually("the request", () => streams.length === 1);
      socket.destroy();
      await eventually("its end", () => streams[0]?.isOpen === false && port.connectionCount === 0);
    });
  }
}
