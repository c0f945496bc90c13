// @runtimes bun node deno

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import tls from "node:tls";
import { AbortSource } from "../../../src/base/abortable.ts";
import { HttpClient } from "../../../src/http/client.ts";
import { HTTP_LIMITS } from "../../../src/http/limits.ts";
import { FieldSection, type StreamHandler } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { skipOnDeno } from "../../support/deno.ts";
import { eventually } from "../../support/eventually.ts";
import { FOR_EVER_MS } from "../../support/for-ever.ts";
import {
  answer,
  bodyOf,
  connect2,
  openPort,
  RawConnection,
  request,
  request2,
  versionOf,
} from "../../support/in-process/ports.ts";
import { startPinglessProxy } from "../../support/pingless-proxy.ts";

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const EMPTY_SETTINGS = "\x00\x00\x00\x04\x00\x00\x00\x00\x00";
const SETTINGS_ACK = "\x00\x00\x00\x04\x01\x00\x00\x00\x00";

/** Reads the whole request, then says what it was. */
const echo: StreamHandler = async (stream) => {
  const { length } = await bodyOf(stream);
  answer(stream, `${versionOf(stream)} ${stream.target} ${length}`);
};

/** Answers at once, whatever is still to come. */
const hasty: StreamHandler = (stream) => answer(stream, "too much", 413);

test("one port answers HTTP/1.1 and HTTP/2", async (t) => {
  const { port } = await openPort(t, echo);
  assert.equal((await request(port, "/a", { method: "POST", body: "abc" })).body, "1.1 /a 3");
  const session = await connect2(t, port);
  assert.equal(
    (await request2(session, { ":path": "/b", ":method": "POST" }, "abcd")).body,
    "2.0 /b 4",
  );
  assert.equal((await request2(session, { ":path": "/c" })).body, "2.0 /c 0");
});

test("the protocol is found when the bytes come one by one", async (t) => {
  const { port } = await openPort(t, echo);
  const one = await RawConnection.open(t, port);
  await one.writeSlowly("POST /slow HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi");
  await one.receives("1.1 /slow 2");
  const two = await RawConnection.open(t, port);
  await two.writeSlowly(PREFACE + EMPTY_SETTINGS);
  await two.receives(SETTINGS_ACK);
});

test("a method that begins like the preface is HTTP/1.1", async (t) => {
  const { port } = await openPort(t, echo);
  const connection = await RawConnection.open(t, port);
  await connection.writeSlowly("PROPFIND /x HTTP/1.1\r\nHost: x\r\n\r\n");
  await connection.receives("1.1 /x 0");
});

test("many requests share one HTTP/1.1 connection", async (t) => {
  const listener = await openPort(t, echo);
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  for (let count = 0; count < 20; count += 1) {
    const answer = await request(listener.port, `/${count}`, { agent, method: "POST", body: "x" });
    assert.equal(answer.body, `1.1 /${count} 1`);
  }
  assert.equal(listener.connectionCount, 1);
});

test("an HTTP/1.1 request has the caller's address, and the connection that the port judges", async (t) => {
  const authenticated = new Set<unknown>();
  const identify: StreamHandler = (stream) => {
    authenticated.add(stream.connection);
    answer(stream, `from ${stream.connection.remotePort}.`);
  };
  const { port } = await openPort(t, identify, {
    limits: { connectionsMax: 1 },
    isAnonymous: (connection) => !authenticated.has(connection),
  });
  const caller = await RawConnection.open(t, port);
  caller.socket.write("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
  await caller.receives(`from ${caller.socket.localPort}.`);
  await (await RawConnection.open(t, port)).closed;
  assert.equal(caller.socket.readyState, "open");
});

test("bytes of no protocol are refused and harm nobody", async (t) => {
  const { port } = await openPort(t, echo);
  for (const bytes of [
    "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
    "\x00\xff\r\n\r\n",
    `${PREFACE}garbage!!garbage!!`,
  ]) {
    const connection = await RawConnection.open(t, port);
    connection.socket.write(bytes, "latin1");
    await connection.closed;
  }
  assert.equal((await request(port, "/still")).body, "1.1 /still 0");
});

test("a connection that says nothing is dropped", async (t) => {
  const limits = { headerTimeoutMs: 50, scanIntervalMs: 20 };
  const { port } = await openPort(t, echo, { limits });
  await (await RawConnection.open(t, port)).closed;
});

test("a header that does not end is dropped, the first and a later one", async (t) => {
  const limits = { headerTimeoutMs: 50, scanIntervalMs: 20 };
  const { port } = await openPort(t, echo, { limits });
  const first = await RawConnection.open(t, port);
  first.socket.write("POST / HTTP/1.1\r\nHost: x\r\nX-A");
  await first.closed;
  const later = await RawConnection.open(t, port);
  later.socket.write("GET /one HTTP/1.1\r\nHost: x\r\n\r\n");
  await later.receives("1.1 /one 0");
  later.socket.write("GET /two HTTP/1.1\r\nHo");
  await later.closed;
});

test("an HTTP/1.1 connection is dropped when it is idle for too long", async (t) => {
  const limits = { keepAliveTimeoutMs: 50, headerTimeoutMs: FOR_EVER_MS, scanIntervalMs: 20 };
  const { port } = await openPort(t, echo, { limits });
  const connection = await RawConnection.open(t, port);
  connection.socket.write("GET /one HTTP/1.1\r\nHost: x\r\n\r\n");
  await connection.receives("1.1 /one 0");
  await connection.closed;
});

test("a body that arrives after its response does not start the header timeout", async (t) => {
  const limits = { keepAliveTimeoutMs: FOR_EVER_MS, headerTimeoutMs: 500, scanIntervalMs: 10 };
  const { port } = await openPort(t, (stream) => answer(stream, stream.target), { limits });
  const connection = await RawConnection.open(t, port);
  connection.socket.write("POST /one HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n");
  await connection.receives("/one");
  connection.socket.write("{}");
  await pause(2 * limits.headerTimeoutMs);
  assert.equal(connection.socket.readyState, "open");
  connection.socket.write("GET /two HTTP/1.1\r\nHost: x\r\n\r\n");
  await connection.receives("/two");
});

test("a request body that stalls is dropped, a call that takes long is not", async (t) => {
  const limits = { bodyTimeoutMs: 50, headerTimeoutMs: 50, scanIntervalMs: 10 };
  const slow: StreamHandler = async (stream) => {
    await bodyOf(stream);
    setTimeout(() => answer(stream, "slow but sure"), 200);
  };
  const { port } = await openPort(t, slow, { limits });
  const stalled = await RawConnection.open(t, port);
  stalled.socket.write("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nabc");
  await stalled.closed;
  assert.equal((await request(port, "/")).body, "slow but sure");
});

test("an HTTP/2 connection without SETTINGS is dropped", async (t) => {
  const limits = { headerTimeoutMs: 50, scanIntervalMs: 20 };
  const { port } = await openPort(t, echo, { limits });
  const connection = await RawConnection.open(t, port);
  connection.socket.write(PREFACE);
  await connection.closed;
});

test("an idle HTTP/1.1 connection outlasts the timeout that the manual advises for proxies", () => {
  const manual = readFileSync("docs/operations/proxies.md", "utf8");
  const [, seconds] = /idle timeouts to (\d+) seconds/.exec(manual) ?? [];
  assert.ok(HTTP_LIMITS.keepAliveTimeoutMs > Number(seconds) * 1_000);
});

test("an HTTP/2 connection that does not answer PING is dropped, one that does stays", async (t) => {
  const limits = { pingIntervalMs: 30, pingTimeoutMs: 100, scanIntervalMs: 10 };
  const { port } = await openPort(t, echo, { limits });
  const session = await connect2(t, port);
  const dead = await RawConnection.open(t, port);
  dead.socket.write(PREFACE + EMPTY_SETTINGS + SETTINGS_ACK, "latin1");
  await dead.closed;
  assert.equal((await request2(session, { ":path": "/alive" })).body, "2.0 /alive 0");
});

test("a quiet HTTP/2 connection outlives a proxy that ignores PING, but not a dead link", async (t) => {
  const clock = new SimClock();
  const { port } = await openPort(t, echo, { clock });
  const proxy = await startPinglessProxy(t, port);
  const client = new HttpClient(new SystemClock(), undefined, { dialTimeoutMs: FOR_EVER_MS });
  t.after(() => client.close());
  const fields = { ":method": "POST", ":path": "/" };
  const call = await client.openDedicated(`127.0.0.1:${proxy.port}`, fields, new AbortSource());
  call.read({ onData() {}, onEnd() {} });
  // Each side has sent SETTINGS and acknowledged those of the other.
  await eventually("the handshake", () => proxy.controlFrameCount, { is: 4 });
  // The server reads what the proxy has passed on before it serves a later connection.
  await request(port, "/", { headers: { connection: "close" } });
  const { pingIntervalMs, pingTimeoutMs } = HTTP_LIMITS;
  await clock.advance(pingIntervalMs + pingTimeoutMs * 0.75);
  await eventually("a PING, SETTINGS and their reply", () => proxy.controlFrameCount, { is: 7 });
  await request(port, "/", { headers: { connection: "close" } });
  await clock.advance(pingTimeoutMs);
  await request(port, "/", { headers: { connection: "close" } });
  assert.ok(call.isOpen);

  proxy.isFrozen = true;
  await clock.advance(pingIntervalMs + pingTimeoutMs);
  await eventually("the call to end", () => !call.isOpen);
});

test("an answer before the body is read reaches an HTTP/1.1 client", async (t) => {
  const { port } = await openPort(t, hasty);
  const whole = await request(port, "/", { method: "POST", body: new Uint8Array(1_000_000) });
  assert.deepEqual([whole.status, whole.body], [413, "too much"]);
  const stalled = await RawConnection.open(t, port);
  stalled.socket.write("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nabc");
  await stalled.receives("too much");
  await stalled.closed;
});

test(
  "an answer before the body is read does not block other calls of the connection",
  skipOnDeno("Deno's HTTP/2 client never ends an upload that is answered early"),
  async (t) => {
    const { port } = await openPort(t, (stream) =>
      (stream.target === "/hasty" ? hasty : echo)(stream),
    );
    const session = await connect2(t, port);
    const body = new Uint8Array(8_000_000);
    const post = { ":method": "POST" };
    for (let count = 0; count < 4; count += 1) {
      assert.equal((await request2(session, { ...post, ":path": "/hasty" }, body)).status, 413);
    }
    const after = await request2(session, { ...post, ":path": "/after" }, body);
    assert.equal(after.body, "2.0 /after 8000000");
  },
);

test("a header over the limit is refused", async (t) => {
  const { port } = await openPort(t, echo, { limits: { headerBytesMax: 4096 } });
  const large = "a".repeat(20_000);
  const one = await RawConnection.open(t, port);
  one.socket.write(`GET / HTTP/1.1\r\nHost: x\r\nX-Large: ${large}\r\n\r\n`);
  await one.closed;
  assert.match(one.received, /^HTTP\/1.1 431 /);
  const session = await connect2(t, port);
  const two = await request2(session, { ":path": "/", "x-large": large });
  assert.equal(two.status, 0);
  assert.notEqual(two.rstCode, http2.constants.NGHTTP2_NO_ERROR);
});

test("connections over the limit are closed, and let in when there is room", async (t) => {
  const listener = await openPort(t, echo, { limits: { connectionsMax: 2 } });
  const first = await RawConnection.open(t, listener.port);
  await RawConnection.open(t, listener.port);
  await (await RawConnection.open(t, listener.port)).closed;
  first.socket.destroy();
  await eventually("the other connections to close", () => listener.connectionCount <= 1);
  assert.equal((await request(listener.port, "/in")).body, "1.1 /in 0");
});

test("at the limit, an HTTP/1.1 connection that was idle for long makes room for a new one", async (t) => {
  const limits = { connectionsMax: 1, evictableAfterMs: 20, scanIntervalMs: 10 };
  const { port } = await openPort(t, echo, { limits });
  const idle = await RawConnection.open(t, port);
  idle.socket.write("GET /one HTTP/1.1\r\nHost: x\r\n\r\n");
  await idle.receives("1.1 /one 0");
  await eventually("a connection to be accepted", () =>
    request(port, "/in").catch(() => undefined),
  );
  await idle.closed;
});

test("clients that hold all connections do not keep other servers out", async (t) => {
  const listener = await openPort(t, echo, {
    limits: { connectionsMax: 2, serverConnectionsMax: 2 },
    isFromServer: ({ target }) => target.startsWith("/server/"),
  });
  const { port } = listener;
  for (let count = 0; count < 2; count += 1) await RawConnection.open(t, port);
  // What shows nothing may stay until its place is needed; what shows that it is a client goes.
  const silent = [await RawConnection.open(t, port), await RawConnection.open(t, port)];
  const server = await connect2(t, port);
  assert.equal((await request2(server, { ":path": "/server/one" })).status, 200);
  await silent[0]?.closed;
  const client = await connect2(t, port);
  await silent[1]?.closed;
  const refused = await request2(client, { ":path": "/client" });
  assert.equal(refused.status, 0);
  const plain = await RawConnection.open(t, port);
  plain.socket.write("GET /server/one HTTP/1.1\r\nHost: x\r\n\r\n");
  await plain.closed;
  assert.equal(plain.received, "");
  const next = await connect2(t, port);
  assert.equal((await request2(next, { ":path": "/server/two" })).status, 200);
  assert.equal((await request2(server, { ":path": "/any" })).status, 200);
  assert.equal(listener.connectionCount, 4);
});

test("streams over the limit of a connection never reach the handler", async (t) => {
  let calls = 0;
  const count: StreamHandler = () => {
    calls += 1;
  };
  const { port } = await openPort(t, count, { limits: { streamsPerConnectionMax: 2 } });
  const session = await connect2(t, port);
  assert.equal(session.remoteSettings.maxConcurrentStreams, 2);
  // A client that does not care: three GET requests as HEADERS frames.
  const pushy = await RawConnection.open(t, port);
  pushy.socket.write(PREFACE + EMPTY_SETTINGS + SETTINGS_ACK, "latin1");
  for (const id of ["\x01", "\x03", "\x05"]) {
    const header = "\x82\x86\x84\x41\x01x"; // GET, http, "/", authority "x"
    pushy.socket.write(`\x00\x00\x06\x01\x05\x00\x00\x00${id}${header}`, "latin1");
  }
  await pushy.receives("\x05\x00\x00\x00\x07"); // RST_STREAM of stream 5, REFUSED_STREAM
  assert.equal(calls, 2);
});

test("pipelined requests over the limit of a connection close it", async (t) => {
  let calls = 0;
  const count: StreamHandler = () => {
    calls += 1;
  };
  const { port } = await openPort(t, count, { limits: { streamsPerConnectionMax: 2 } });
  const pushy = await RawConnection.open(t, port);
  pushy.socket.write("GET / HTTP/1.1\r\nHost: x\r\n\r\n".repeat(3));
  await pushy.closed;
  assert.equal(calls, 2);
});

test("what follows a request of HTTP/1.1 does not take its response away", async (t) => {
  const { port } = await openPort(t, (stream) => {
    setTimeout(() => answer(stream, "done"), 50);
  });
  const connection = await RawConnection.open(t, port);
  connection.socket.write(
    "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi\0garbage\r\n\r\n",
  );
  await connection.closed;
  assert.match(connection.received, /^HTTP\/1.1 200 .*done/s);
});

test("a client of TLS that sent more than its request and left takes its stream with it", async (t) => {
  const limits = { bodyTimeoutMs: 50, scanIntervalMs: 10 };
  const begun = Promise.withResolvers<void>();
  const respond: StreamHandler = (stream) => {
    stream.respond(new FieldSection(200, {}));
    begun.resolve();
  };
  const listener = await openPort(t, respond, { limits, tls: makeCertificates().server });
  const client = tls.connect({ port: listener.port, rejectUnauthorized: false });
  client.write("GET /tail HTTP/1.1\r\nHost: x\r\n\r\nmore\r\n\r\n");
  await begun.promise;
  assert.equal(listener.connectionCount, 1);
  client.end();
  await pause(50);
  client.destroy();
  await eventually("all connections to close", () => listener.connectionCount, { is: 0 });
});

test("both listeners share the connection limit, and are drained together", async (t) => {
  const held: (() => void)[] = [];
  const hold: StreamHandler = (stream) =>
    void held.push(() => answer(stream, `${stream.connection.isExternal}`));
  const port = await openPort(t, hold, { limits: { connectionsMax: 2 } });
  const numbers = [port.port, await port.openExternal({ host: "127.0.0.1", port: 0 })];
  const responses = Promise.all(numbers.map(async (number) => (await request(number, "/")).body));
  await eventually("both requests", () => held.length, { is: 2 });
  for (const number of numbers) await (await RawConnection.open(t, number)).closed;
  assert.equal(port.refusalCount, 2);
  const closed = port.close(FOR_EVER_MS);
  for (const respond of held) respond();
  assert.deepEqual(await responses, ["undefined", "true"]);
  await closed;
  for (const number of numbers)
    await assert.rejects(request(number, "/"), { code: "ECONNREFUSED" });
});
