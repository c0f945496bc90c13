// @runtimes bun node deno

import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import tls from "node:tls";
import { ARRIVALS_MAX, ARRIVED_BYTES_MAX, Arrivals } from "../../../src/http/arrivals.ts";
import { FrameWriter } from "../../../src/http/http2/frame-writer.ts";
import type { PortOptions } from "../../../src/http/port.ts";
import type { HttpStream } from "../../../src/http/stream.ts";
import { SocketInput } from "../../../src/kafka/socket.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { FOR_EVER_MS } from "../../support/for-ever.ts";
import { answer, bodyOf, openPort, RawConnection } from "../../support/in-process/ports.ts";
import { FrameClient, request } from "../http2/raw-frames.ts";

// The clients share the server's event loop, so what they write without waiting arrives in one turn of it.

const get = (path: string) => `GET ${path} HTTP/1.1\r\nhost: x\r\n\r\n`;

/** A port that answers every request at once, and lists the paths. A promise of a request adds "later". */
async function openListing(t: TestContext, options: Partial<PortOptions> = {}) {
  const events: string[] = [];
  const note = (event: string) => {
    events.push(event);
    queueMicrotask(() => events.push("later"));
  };
  const onStream = (stream: HttpStream) => {
    note(stream.target);
    answer(stream, `answer to ${stream.target}`);
  };
  const port = await openPort(t, onStream, options);
  const openHttp1 = async () => {
    const connection = await RawConnection.open(t, port.port);
    connection.socket.write(get("/first"));
    await connection.receives("answer to /first");
    events.length = 0;
    return connection;
  };
  const openHttp2 = async (firstId = 1) => {
    const client = await FrameClient.open(t, port.port);
    client.send(FrameClient.opening, request(firstId));
    await client.settle();
    events.length = 0;
    return client;
  };
  const paths = async (count: number) => {
    const found = () => events.filter((event) => event !== "later");
    await eventually("the requests", () => found().length, { is: count });
    return found();
  };
  return { port, events, openHttp1, openHttp2, paths };
}

test("arrivals are served in order, in the same turn of the event loop", async () => {
  const [arrivals, served] = [new Arrivals(), [] as number[]];
  for (const number of [1, 2, 3]) arrivals.add(() => served.push(number), 100);
  await Promise.resolve();
  assert.equal(served.length, 0);
  await setImmediate();
  assert.deepEqual(served, [1, 2, 3]);
});

test("the number and the bytes of waiting arrivals are limited", () => {
  const arrivals = new Arrivals();
  const servedAfter = (sizes: readonly number[]) => {
    let count = 0;
    for (const bytes of sizes) arrivals.add(() => (count += 1), bytes);
    return count;
  };
  assert.equal(servedAfter(Array(ARRIVALS_MAX).fill(1)), ARRIVALS_MAX);
  assert.equal(servedAfter([ARRIVED_BYTES_MAX - 1, 1]), 2);
  assert.equal(servedAfter([1, Number.POSITIVE_INFINITY, 1]), 2);
});

test("the requests of separate connections are served together, in HTTP/1.1 and HTTP/2", async (t) => {
  const { events, openHttp1, openHttp2, paths } = await openListing(t);
  const [a, b, c, d] = [await openHttp1(), await openHttp2(), await openHttp1(), await openHttp2()];
  a.socket.write(get("/a"));
  b.send(request(3));
  c.socket.write(get("/c"));
  d.send(request(5));
  assert.deepEqual((await paths(4)).sort(), ["/3", "/5", "/a", "/c"]);
  assert.equal(events.indexOf("later"), 4);
});

test("the opening of an HTTP/2 connection is answered with one write", async (t) => {
  // A second write would fail, and lose the request, if the client has sent one and closed the connection meanwhile.
  const { port } = await openListing(t);
  const { socket } = await RawConnection.open(t, port.port);
  const flush = t.mock.method(FrameWriter.prototype, "flush");
  const acknowledge = FrameWriter.prototype.settingsAck;
  const earlierFlushes = Promise.withResolvers<number>();
  t.mock.method(FrameWriter.prototype, "settingsAck", function (this: FrameWriter) {
    earlierFlushes.resolve(flush.mock.calls.filter((call) => call.this === this).length);
    acknowledge.call(this);
  });
  socket.write(FrameClient.opening);
  assert.equal(await earlierFlushes.promise, 0);
});

test("what Kafka's connections deliver is read together", async (t) => {
  const inputs: SocketInput[] = [];
  const { port } = await openListing(t, {
    onKafka: (socket) => inputs.push(new SocketInput(socket)),
  });
  const clients = [await RawConnection.open(t, port.port), await RawConnection.open(t, port.port)];
  const total = () => inputs.reduce((sum, { byteCount }) => sum + byteCount, 0);
  for (const { socket } of clients) socket.write("\0");
  await eventually("the first bytes", total, { is: 2 });
  const totals = Promise.all(inputs.map((input) => input.whenArrived(2).then(total)));
  for (const { socket } of clients) socket.write("\0");
  assert.deepEqual(await totals, [4, 4]);
});

test("another server's messages do not wait for the requests of clients", async (t) => {
  const { openHttp2, paths } = await openListing(t, {
    isFromServer: ({ target }) => target === "/101",
  });
  const [before, peer, after] = [await openHttp2(), await openHttp2(101), await openHttp2()];
  before.send(request(3));
  peer.send(request(103));
  after.send(request(5));
  assert.equal((await paths(3))[0], "/103");
});

test("a request that has got 100 Continue does not wait for the others", async (t) => {
  const { openHttp1, openHttp2, paths } = await openListing(t, {
    isFromServer: ({ target }) => target === "/101",
  });
  const [before, peer, after] = [await openHttp1(), await openHttp2(101), await openHttp1()];
  const post = "POST /a HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n";
  before.socket.write(post);
  peer.send(request(103)); // it overtakes whatever waits
  after.socket.write(post);
  assert.equal((await paths(3))[0], "/a");
});

test("a client that ends its side after the request gets the response", async (t) => {
  const { openHttp1, openHttp2 } = await openListing(t);
  const [http1, http2] = [await openHttp1(), await openHttp2()];
  http1.socket.end(get("/last"));
  http2.socket.end(request(3));
  await http1.receives("answer to /last");
  await http2.until(() => http2.ended.has(3));
  assert.ok(http2.ended.has(3));
});

test("a request that arrives with the end of its TLS connection is served", async (t) => {
  const { ca, server } = makeCertificates();
  const { port, paths } = await openListing(t, { tls: server });
  for (const [protocol, bytes] of [
    ["http/1.1", Buffer.from(get("/a"))],
    ["h2", Buffer.concat([FrameClient.opening, request(1)])],
  ] as const) {
    const socket = tls.connect({
      host: "127.0.0.1",
      port: port.port,
      ca,
      ALPNProtocols: [protocol],
    });
    t.after(() => socket.destroy());
    await once(socket.resume(), "secureConnect");
    socket.on("error", () => {}).end(bytes);
  }
  assert.deepEqual((await paths(2)).sort(), ["/1", "/a"]);
});

test("every request that is served with the reset of its connection is closed", async (t) => {
  const open = new Set<HttpStream>();
  const onStream = (stream: HttpStream) => {
    open.add(stream);
    stream.whenClosed({ onClosed: () => open.delete(stream) });
  };
  const port = await openPort(t, onStream);
  const [http1, http2] = [
    await RawConnection.open(t, port.port),
    await FrameClient.open(t, port.port),
  ];
  http1.socket.write(get("/a"));
  http2.send(FrameClient.opening, request(1));
  await eventually("the first requests", () => open.size, { is: 2 });
  http1.socket.write(get("/b"));
  http2.send(request(3));
  for (const { socket } of [http1, http2]) socket.resetAndDestroy();
  await eventually("the connections to close", () => port.connectionCount, { is: 0 });
  await eventually("the requests to close", () => open.size, { is: 0 });
});

test("a whole request that arrives with a reset is read before its stream closes", async (t) => {
  const bodies: string[] = [];
  const port = await openPort(t, async (stream) => {
    const body = await bodyOf(stream);
    if (stream.isOpen) bodies.push(String(body));
    answer(stream, "stored");
  });
  const connection = await RawConnection.open(t, port.port);
  const post = (body: string) => `POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 1\r\n\r\n${body}`;
  connection.socket.write(post("a"));
  await connection.receives("stored");
  connection.socket.write(post("b"));
  connection.socket.resetAndDestroy();
  await eventually("the connection to close", () => port.connectionCount, { is: 0 });
  assert.deepEqual(bodies, ["a", "b"]);
});

test("invalid bytes in a body do not prevent the response to the request before it", async (t) => {
  const { openHttp1 } = await openListing(t);
  const connection = await openHttp1();
  connection.socket.write(
    `${get("/a")}POST /b HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\nz\r\n`,
  );
  await connection.receives("answer to /a");
});

test("a drain answers the requests that have arrived", async (t) => {
  let closed: Promise<void> | undefined;
  const { port, openHttp1, openHttp2 } = await openListing(t, {
    isFromServer: ({ target }) => {
      if (target === "/101") closed = port.close(FOR_EVER_MS);
      return false;
    },
  });
  const [first, http1, http2] = [
    await FrameClient.open(t, port.port),
    await openHttp1(),
    await openHttp2(),
  ];
  first.send(FrameClient.opening);
  await first.settle();
  first.send(request(101));
  http1.socket.write(get("/a"));
  http2.send(request(3));
  await http1.receives("answer to /a");
  await http2.until(() => http2.ended.has(3));
  assert.ok(closed !== undefined && http2.ended.has(3));
  for (const { socket } of [first, http1, http2]) socket.destroy();
  await closed;
});
