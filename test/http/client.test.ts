// @runtimes bun node deno

import assert from "node:assert/strict";
import http2 from "node:http2";
import net, { type AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../src/base/abortable.ts";
import type { Clock } from "../../src/base/environment.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { KIB, MIB } from "../../src/base/units.ts";
import { HttpClient } from "../../src/http/client.ts";
import type { ClientStream, ResponseEnding } from "../../src/http/http2/client-connection.ts";
import type { HttpClientLimits } from "../../src/http/limits.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { skipOnDeno } from "../support/deno.ts";
import { eventually } from "../support/eventually.ts";
import { startRelay } from "../support/held-relay.ts";
import { ignoreStalls } from "../support/stalls.ts";

const FIELDS = { ":method": "POST", ":path": "/x" };
const STATUS = { "grpc-status": "0" };

type OnStream = (stream: http2.ServerHttp2Stream, headers: http2.IncomingHttpHeaders) => void;

/** A server that answers with a header and then waits, unless a test says otherwise, and knows its connections. */
async function startPeer(
  t: TestContext,
  onStream: OnStream = (stream) => stream.respond({ ":status": 200 }),
) {
  const server = http2.createServer();
  const sessions: http2.ServerHttp2Session[] = [];
  server.on("session", (session) => {
    sessions.push(session);
    session.on("error", () => {});
  });
  server.on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    stream.on("error", () => {});
    onStream(stream, headers);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    for (const session of sessions) session.destroy();
    server.close();
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sessions };
}

function openClient(
  t: TestContext,
  limits: Partial<HttpClientLimits> = {},
  clock: Clock = new SystemClock(),
): HttpClient {
  const client = new HttpClient(clock, undefined, limits);
  t.after(() => client.close());
  return client;
}

/** A call, what came of its response, and how it ended. */
class TestCall {
  readonly call: ClientStream;
  readonly ended: Promise<ResponseEnding>;
  ending: ResponseEnding | undefined;
  byteCount = 0;

  constructor(call: ClientStream) {
    const ended = Promise.withResolvers<ResponseEnding>();
    this.call = call;
    this.ended = ended.promise;
    call.read({
      onData: ({ length }) => {
        this.byteCount += length;
      },
      onEnd: (ending) => {
        assert.equal(this.ending, undefined, "told twice");
        this.ending = ending;
        ended.resolve(ending);
      },
    });
  }
}

async function open(client: HttpClient, address: string, caller = new AbortSource()) {
  return new TestCall(await client.open(address, FIELDS, caller));
}

async function openDedicated(client: HttpClient, address: string, caller = new AbortSource()) {
  return new TestCall(await client.openDedicated(address, FIELDS, caller));
}

/** The two ways to a connection. */
const WAYS = [
  ["shared", open],
  ["dedicated", openDedicated],
] as const;

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Takes connections and says nothing. */
async function startMute(t: TestContext): Promise<string> {
  const sockets: net.Socket[] = [];
  const server = net.createServer((socket) => {
    socket.on("error", () => {});
    sockets.push(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

for (const [name, openOne] of WAYS) {
  test(`${name}: a request and its response come whole, header and trailer too`, async (t) => {
    let received = 0;
    const { address } = await startPeer(t, (stream, headers) => {
      stream.on("data", ({ length }: Buffer) => {
        received += length;
      });
      stream.on("end", () => {
        stream.respond({ ":status": 200, "x-path": headers[":path"] }, { waitForTrailers: true });
        stream.on("wantTrailers", () => stream.sendTrailers(STATUS));
        stream.end(Buffer.alloc(3 * MIB));
      });
    });
    const one = await openOne(openClient(t), address);
    assert.equal(one.call.write(new Uint8Array(MIB + 1)), false);
    await new Promise<void>((resolve) => one.call.whenDrained(resolve));
    one.call.write(new Uint8Array(1));
    one.call.end();
    const { cause, header, isRefused, trailer } = await one.ended;
    assert.deepEqual([received, one.byteCount], [MIB + 2, 3 * MIB]);
    assert.deepEqual([cause, isRefused], [undefined, false]);
    assert.deepEqual([header?.["x-path"], trailer?.["grpc-status"]], ["/x", "0"]);
  });

  test(`${name}: a response that ends before its request ends the call`, async (t) => {
    const { address } = await startPeer(t, (stream) => {
      stream.respond({ ":status": 200, ...STATUS }, { endStream: true });
    });
    const one = await openOne(openClient(t), address);
    assert.equal((await one.ended).header?.["grpc-status"], "0");
    assert.equal(one.call.write(new Uint8Array(1)), true, "nobody has to wait");
  });

  test(`${name}: a paused response waits at the server`, async (t) => {
    let sent = 0;
    const { address } = await startPeer(t, async (stream) => {
      const closed = new Promise((resolve) => stream.once("close", resolve));
      stream.respond({ ":status": 200 });
      for (; !stream.destroyed; sent += 16 * KIB) {
        if (!stream.write(Buffer.alloc(16 * KIB))) {
          await Promise.race([closed, new Promise((resolve) => stream.once("drain", resolve))]);
        }
      }
    });
    const one = await openOne(openClient(t), address);
    await eventually("more bytes to arrive", () => one.byteCount > 0);
    one.call.pause();
    let before = -1;
    while (sent !== before) {
      before = sent;
      await pause(100);
    }
    const received = one.byteCount;
    // The window, what the stream here holds, and what waits at the server.
    assert.ok(sent - received < 2 * one.call.windowBytes + MIB, `${sent - received}`);
    one.call.resume();
    await eventually("more bytes to arrive", () => one.byteCount > received + 4 * MIB);
    one.call.cancel();
    assert.equal(one.ending, undefined, "who breaks off is told nothing");
  });

  test(`${name}: what the server refuses is told from what broke`, async (t) => {
    const { address, sessions } = await startPeer(t, (stream, headers) => {
      if (headers["x-break"] === undefined) stream.close(http2.constants.NGHTTP2_REFUSED_STREAM);
      else stream.session?.destroy();
    });
    const client = openClient(t);
    const refused = await openOne(client, address);
    assert.equal((await refused.ended).isRefused, true);
    const fields = { ...FIELDS, "x-break": "1" };
    const caller = new AbortSource();
    const broken = new TestCall(
      name === "shared"
        ? await client.open(address, fields, caller)
        : await client.openDedicated(address, fields, caller),
    );
    assert.equal((await broken.ended).isRefused, false);
    assert.ok(sessions.length > 0);
  });

  test(`${name}: one who takes connections and says nothing is given up`, async (t) => {
    const address = await startMute(t);
    await assert.rejects(openOne(openClient(t, { dialTimeoutMs: 50 }), address), {
      code: "ETIMEDOUT",
    });
  });

  test(`${name}: who waits for a connection may give up`, async (t) => {
    const caller = new AbortSource();
    const opening = openOne(openClient(t), await startMute(t), caller);
    caller.abort(new ProglogError("CANCELED", "enough"));
    await assert.rejects(opening, { message: "enough" });
  });
}

test("nobody at the address is an error, and the next call tries again", async (t) => {
  const client = openClient(t);
  const probe = net.createServer();
  await new Promise<void>((resolve) => probe.listen(0, "127.0.0.1", resolve));
  const { port } = probe.address() as AddressInfo;
  await new Promise((resolve) => probe.close(resolve));
  const address = `127.0.0.1:${port}`;
  await assert.rejects(Promise.all([open(client, address), open(client, address)]), {
    code: "ECONNREFUSED",
  });
  const server = http2.createServer();
  server.on("stream", (stream: http2.ServerHttp2Stream) =>
    stream.respond({ ":status": 200, ...STATUS }),
  );
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  t.after(() => server.close());
  (await open(client, address)).call.cancel();
});

test("calls share a connection until it is full, and are refused when all are", async (t) => {
  const { address, sessions } = await startPeer(t);
  const client = openClient(t, { callsPerConnectionMax: 2, connectionsPerAddressMax: 2 });
  const calls = await Promise.all([1, 2, 3, 4].map(() => open(client, address)));
  assert.equal(sessions.length, 2);
  await assert.rejects(open(client, address), /have reached their stream limit/);
  calls[0]?.call.cancel();
  const retried = async (): Promise<TestCall> =>
    open(client, address).catch(async () => {
      await pause(5);
      return retried();
    });
  await retried();
  assert.equal(sessions.length, 2);
});

test("a header that cannot be sent is the call's fault, not its connection's", async (t) => {
  const { address, sessions } = await startPeer(t);
  const client = openClient(t);
  const fields = { ...FIELDS, "a b": "c" };
  const caller = new AbortSource();
  await open(client, address);
  await assert.rejects(async () => client.open(address, fields, caller));
  await open(client, address);
  assert.equal(sessions.length, 1);
});

// Bun's server keeps what others send back while one stream has no window (docs/adr/0023-http2-engine.md).
test("a request that nobody reads holds up no other on its connection", async (t) => {
  const { address, sessions } = await startPeer(t, (stream, headers) => {
    if (headers["x-stuck"] !== undefined) return;
    stream
      .resume()
      .on("end", () => stream.respond({ ":status": 200, ...STATUS }, { endStream: true }));
  });
  const client = openClient(t, { pingIntervalMs: 3_600_000 });
  const caller = new AbortSource();
  const stuck = new TestCall(await client.open(address, { ...FIELDS, "x-stuck": "1" }, caller));
  assert.equal(stuck.call.write(new Uint8Array(MIB + 1)), false);
  for (let count = 0; count < 20; count += 1) {
    const one = await open(client, address);
    one.call.write(new Uint8Array(100));
    one.call.end();
    assert.equal((await one.ended).header?.["grpc-status"], "0");
  }
  assert.equal(sessions.length, 1);
  stuck.call.cancel();
});

test(
  "a connection that goes away is replaced, and a call on it ends",
  skipOnDeno("The peer, Deno's HTTP/2 server, ignores the last stream ID of a GOAWAY"),
  async (t) => {
    const { address, sessions } = await startPeer(t);
    const client = openClient(t);
    const first = await open(client, address);
    sessions[0]?.goaway(0, 1);
    // Whoever answers a ping has read what came before it.
    await new Promise((resolve) => sessions[0]?.ping(resolve));
    const second = await open(client, address);
    assert.equal(sessions.length, 2);
    sessions[1]?.destroy();
    await second.ended;
    await open(client, address);
    assert.equal(sessions.length, 3);
    assert.equal(first.ending, undefined);
  },
);

test("a connection on which calls wait for nobody is found out", async (t) => {
  ignoreStalls(t);
  const { address, sessions } = await startPeer(t);
  const relay = await startRelay(t, address);
  const client = openClient(t, { pingIntervalMs: 40, pingTimeoutMs: 80 });
  const one = await open(client, relay.address);
  await pause(300);
  assert.equal(one.ending, undefined, "it answers");
  assert.equal(one.call.isSilent, false);
  relay.hold();
  await eventually("the call to count as silent", () => one.call.isSilent);
  assert.equal(one.ending, undefined, "it may come back yet");
  await one.ended;
  assert.equal(sessions.length, 1);
});

test("a connection is not given up because this process stood still", async (t) => {
  ignoreStalls(t);
  const { address } = await startPeer(t);
  const relay = await startRelay(t, address);
  const system = new SystemClock();
  let skewMs = 0;
  const clock = {
    wallUs: () => system.wallUs(),
    monotonicMs: () => system.monotonicMs() + skewMs,
    schedule: system.schedule.bind(system),
  };
  const client = openClient(t, { pingIntervalMs: 40, pingTimeoutMs: 400 }, clock);
  const one = await open(client, relay.address);
  relay.hold();
  await eventually("the calls to be held", () => relay.heldCount() > 0);
  skewMs = 1_000; // what was asked before is answered, and read, after that
  await pause(100);
  relay.letGo();
  await pause(600);
  assert.equal(one.ending, undefined);
});

test("a connection that nobody needs is closed", async (t) => {
  const { address, sessions } = await startPeer(t);
  const client = openClient(t, { pingIntervalMs: 20, idleMs: 60 });
  const one = await open(client, address);
  await pause(200);
  assert.equal(sessions[0]?.destroyed, false, "a call is on it");
  one.call.cancel();
  await eventually("a connection to close", () => sessions[0]?.destroyed === true);
});

test("a dedicated connection ends with its call", async (t) => {
  const { address, sessions } = await startPeer(t);
  const client = openClient(t);
  const one = await openDedicated(client, address);
  const two = await openDedicated(client, address);
  assert.equal(sessions.length, 2);
  one.call.cancel();
  await eventually(
    "a connection to close",
    () => sessions.filter(({ destroyed }) => destroyed).length,
    { is: 1 },
  );
  assert.equal(two.ending, undefined);
});

test("the end of the client is the end of its shared connections", async (t) => {
  const { address } = await startPeer(t);
  const client = openClient(t);
  const one = await open(client, address);
  client.close();
  await one.ended;
  await assert.rejects(open(client, address), { reason: "DRAINING" });
});

test("a connection on which many calls were broken off gets no new ones", async (t) => {
  const { address, sessions } = await startPeer(t);
  const client = openClient(t, { cancelsPerConnectionMax: 10 });
  const last = await open(client, address);
  for (let n = 0; n < 10; n += 1) (await open(client, address)).call.cancel();
  assert.equal(sessions.length, 1);
  await open(client, address);
  assert.equal(sessions.length, 2);
  assert.equal(last.ending, undefined, "calls under way go on");
});
