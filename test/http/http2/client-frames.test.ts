import assert from "node:assert/strict";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { HttpClient } from "../../../src/http/client.ts";
import {
  ClientConnection,
  type ClientStream,
  type ResponseEnding,
} from "../../../src/http/http2/client-connection.ts";
import type { HttpClientLimits } from "../../../src/http/limits.ts";
import { FieldSection } from "../../../src/http/stream.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import * as h2 from "../../system/fuzz/support/http2-bytes.ts";
import { FrameServer } from "./frame-server.ts";

const { data, FRAME, fields, frame, headers, settings, windowUpdate } = h2;
const REQUEST = { ":method": "POST", ":path": "/x" };
const OK = fields({ ":status": "200" });
const END = { endStream: true };
const PADDED = 8;
const PRIORITY = 32;
const MAX_STREAMS = 3;
const INITIAL_WINDOW = 4;
const MAX_FRAME = 5;
const PUSH_PROMISE = 5;
const REFUSED = 7;

/** A call, and what has come of its response. */
class TestCall {
  readonly stream: ClientStream;
  readonly ended: Promise<ResponseEnding>;
  #text = "";

  constructor(stream: ClientStream) {
    const ended = Promise.withResolvers<ResponseEnding>();
    this.stream = stream;
    this.ended = ended.promise;
    stream.read({
      onData: (bytes) => {
        this.#text += Buffer.from(bytes).toString("latin1");
      },
      onEnd: ended.resolve,
    });
  }

  get text(): string {
    return this.#text;
  }

  /** Why the response is not whole. */
  async why(): Promise<string> {
    const { cause, isWhole } = await this.ended;
    assert.equal(isWhole, false);
    return cause instanceof Error ? cause.message : `${cause}`;
  }
}

function clientOf(t: TestContext, limits: Partial<HttpClientLimits> = {}): HttpClient {
  const client = new HttpClient(new SystemClock(), undefined, limits);
  t.after(() => client.close());
  return client;
}

async function open(client: HttpClient, { address }: FrameServer): Promise<TestCall> {
  return new TestCall(await client.open(address, REQUEST, new AbortSource()));
}

/** A call that has come to a server, whose next frames are the test's. */
async function begin(t: TestContext, greeting?: Uint8Array) {
  const server = await FrameServer.start(t, greeting);
  const client = clientOf(t);
  const call = await open(client, server);
  const peer = server.last;
  await peer.until(() => peer.sent(FRAME.headers, 1).length === 1);
  return { server, client, call, peer };
}

const number = (value: number) => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
};
const goaway = (lastId: number, code: number, why = "") =>
  frame(FRAME.goaway, 0, 0, Buffer.concat([number(lastId), number(code), Buffer.from(why)]));
const reset = (id: number, code: number) => frame(FRAME.reset, 0, id, number(code));

// Goal: whatever a server sends that no server may send, its connection ends, and whoever called learns why.
const BROKEN: readonly (readonly [string, RegExp, readonly Uint8Array[]])[] = [
  ["DATA of no stream", /on an idle stream/, [data(3, OK)]],
  ["a header of no stream", /on an idle stream/, [headers(3, OK)]],
  ["a header of a stream of its own", /on an idle stream/, [headers(2, OK)]],
  ["a reset of no stream", /on an idle stream/, [reset(5, 0)]],
  ["a window of no stream", /on an idle stream/, [windowUpdate(5, 1)]],
  [
    "a push",
    /PUSH_PROMISE is not allowed/,
    [frame(PUSH_PROMISE, 4, 1, Buffer.concat([number(2), OK]))],
  ],
  ["a frame over 16 KiB", /too large/, [headers(1, OK), data(1, Buffer.alloc(16 * KIB + 1))]],
  ["more padding than payload", /padding/, [frame(FRAME.data, PADDED, 1, Buffer.from([9, 1]))]],
  ["a padded header of nothing", /padding/, [frame(FRAME.headers, PADDED | 4, 1, Buffer.of(1))]],
  [
    "a frame within a header",
    /expected a CONTINUATION/,
    [headers(1, OK, { endHeaders: false }), h2.ping()],
  ],
  ["a header from nowhere", /unexpected CONTINUATION/, [h2.continuation(1, OK, true)]],
  [
    "a header without end",
    /header block is too large/,
    [
      headers(1, OK, { endHeaders: false }),
      ...new Array(40).fill(h2.continuation(1, Buffer.alloc(0), false)),
    ],
  ],
  ["a header that is none", /invalid header table index/, [headers(1, Buffer.of(0x80))]],
  ["a window that opens by nothing", /increment of 0/, [windowUpdate(0, 0)]],
  ["a window that is too large", /window is too large/, [windowUpdate(0, 0x7fff_ffff)]],
  ["the same by SETTINGS", /window is too large/, [settings([INITIAL_WINDOW, 0x8000_0000])]],
  ["too small frames", /MAX_FRAME_SIZE/, [settings([MAX_FRAME, 100])]],
  ["half of a setting", /invalid length/, [frame(FRAME.settings, 0, 0, Buffer.alloc(7))]],
  ["SETTINGS of a stream", /connection-level frame has a stream ID/, [frame(FRAME.settings, 0, 1)]],
  ["a short PING", /invalid length/, [frame(FRAME.ping, 0, 0, Buffer.alloc(7))]],
  ["a short reset", /invalid length/, [frame(FRAME.reset, 0, 1, Buffer.alloc(3))]],
  ["a short GOAWAY", /invalid length/, [frame(FRAME.goaway, 0, 0, Buffer.alloc(7))]],
  [
    "more than the window",
    /window was exceeded/,
    [headers(1, OK), ...new Array(9).fill(data(1, Buffer.alloc(16 * KIB)))],
  ],
];

for (const [name, why, frames] of BROKEN) {
  test(`ends a connection that brings ${name}`, async (t) => {
    const { server, client, call, peer } = await begin(t);
    if (/window/.test(name)) call.stream.pause();
    peer.send(...frames);
    assert.match(await call.why(), why);
    await peer.until(() => false); // until it is closed
    const next = await open(client, server);
    server.last.send(headers(1, OK, END));
    assert.equal((await next.ended).isWhole, true, "the next call has a new connection");
  });
}

test("a server of something else is told from one that is not there", async (t) => {
  for (const words of [
    "HTTP/1.1 400 Bad Request\r\n\r\n",
    "\0\0\0\x06\0\0\0\0\0",
    "\x15\x03\x01",
  ]) {
    const server = await FrameServer.start(t, Buffer.from(`${words}${" ".repeat(20)}`, "latin1"));
    await assert.rejects(open(clientOf(t), server), /does not support HTTP\/2/);
  }
});

// A fault in one response costs that call only.
const MALFORMED: readonly (readonly [string, RegExp, readonly Uint8Array[]])[] = [
  ["no status", /no status/, [headers(1, fields({ "x-a": "b" }))]],
  ["a wrong status", /malformed/, [headers(1, fields({ ":status": "2x0" }))]],
  ["a field of requests", /malformed/, [headers(1, fields({ ":status": "200", ":path": "/" }))]],
  ["a field in capitals", /malformed/, [headers(1, fields({ ":status": "200", "X-A": "b" }))]],
  ["a field of two lines", /malformed/, [headers(1, fields({ ":status": "200", a: "b\r\nc" }))]],
  ["a body before the header", /before the response headers/, [data(1, OK)]],
  ["two headers", /second set of headers/, [headers(1, OK), headers(1, OK, END)]],
  [
    "a trailer before the end",
    /do not close the stream/,
    [headers(1, OK), headers(1, fields({ a: "b" }))],
  ],
  [
    "only an announcement",
    /without a final response/,
    [headers(1, fields({ ":status": "103" }), END)],
  ],
  [
    "more than announced",
    /longer/,
    [headers(1, fields({ ":status": "200", "content-length": "1" })), data(1, OK)],
  ],
  [
    "less than announced",
    /shorter/,
    [headers(1, fields({ ":status": "200", "content-length": "99" })), data(1, OK, true)],
  ],
];

for (const [name, why, frames] of MALFORMED) {
  test(`a response with ${name} ends its call and no other`, async (t) => {
    const { server, client, call, peer } = await begin(t);
    const other = await open(client, server);
    peer.send(...frames);
    assert.match(await call.why(), why);
    await peer.until(() => peer.sent(FRAME.reset, 1).length === 1);
    peer.send(headers(3, OK), data(1, OK), data(3, Buffer.from("well"), true));
    assert.deepEqual([(await other.ended).isWhole, other.text], [true, "well"]);
  });
}

test("a response is read wherever it is cut, with all that may be around it", async (t) => {
  const { call, peer } = await begin(t);
  const block = Buffer.from(fields({ ":status": "200", "x-a": "b" }));
  const padded = Buffer.concat([
    Buffer.of(3, 0, 0, 0, 0, 1),
    block.subarray(0, 4),
    Buffer.alloc(3),
  ]);
  const all = Buffer.concat([
    headers(1, fields({ ":status": "103", link: "x" })),
    frame(FRAME.headers, PADDED | PRIORITY, 1, padded),
    h2.continuation(1, block.subarray(4, 9), false),
    h2.continuation(1, block.subarray(9), true),
    frame(0xee, 255, 1, Buffer.from("nobody knows this type")),
    frame(FRAME.data, PADDED, 1, Buffer.from("\x02one\0\0", "latin1")),
    data(1, Buffer.alloc(0)),
    data(1, Buffer.from("two")),
    headers(1, fields({ "grpc-status": "0", "grpc-message": "ends with space " }), END),
  ]);
  for (const byte of all) {
    peer.socket.write(Buffer.of(byte));
    await new Promise((resolve) => setImmediate(resolve));
  }
  const { header, isWhole, trailer } = await call.ended;
  assert.deepEqual([isWhole, call.text], [true, "onetwo"]);
  assert.deepEqual({ ...header }, { ":status": "200", "x-a": "b" });
  assert.deepEqual({ ...trailer }, { "grpc-status": "0", "grpc-message": "ends with space " });
  await peer.until(() => peer.sent(FRAME.data, 1).at(-1)?.flags === 1); // the request ends with it
});

test("a request stays within what the server allows, also when that changes", async (t) => {
  const { call, peer } = await begin(t, settings([INITIAL_WINDOW, 100]));
  const bodyBytes = () => peer.sent(FRAME.data, 1).reduce((sum, { body }) => sum + body.length, 0);
  const comes = async (bytes: number) => {
    await peer.until(() => bodyBytes() >= bytes);
    peer.send(h2.ping()); // whatever else was to come comes before the answer
    const count = peer.sent(FRAME.ping, 0).length;
    await peer.until(() => peer.sent(FRAME.ping, 0).length > count);
    assert.equal(bodyBytes(), bytes);
  };
  assert.equal(call.stream.write(new Uint8Array(100 * KIB)), false);
  await comes(100);
  peer.send(settings([INITIAL_WINDOW, 40]), windowUpdate(1, 50)); // 60 less, which were sent already
  await comes(100);
  peer.send(windowUpdate(1, 20));
  await comes(110);
  peer.send(settings([INITIAL_WINDOW, 0x7fff_ffff - 100]));
  await comes(65_535); // of the connection
  assert.ok(peer.sent(FRAME.data, 1).every(({ body }) => body.length <= 16 * KIB));
  const drained = new Promise<void>((resolve) => call.stream.whenDrained(resolve));
  peer.send(windowUpdate(0, MIB));
  await drained;
  await comes(100 * KIB);
});

test("a server whose name has other letters is called by their ASCII form", async (t) => {
  const server = await FrameServer.start(t);
  const socket = net.connect({ host: "127.0.0.1", port: Number(server.address.split(":")[1]) });
  const address = "bücher.例え.example:8400";
  const connection = new ClientConnection(socket, address, "http", MIB, new SystemClock());
  t.after(() => connection.destroy());
  await new Promise((resolve) => connection.whenSettled(resolve));
  connection.open(new FieldSection(undefined, REQUEST));
  await server.last.until(() => server.last.sent(FRAME.headers, 1).length === 1);
  const header = server.last.sent(FRAME.headers, 1)[0]?.body.toString("latin1");
  assert.match(header ?? "", /xn--bcher-kva\.xn--r8jz45g\.example:8400/);
});

test("a connection has no more calls than the server allows", async (t) => {
  const server = await FrameServer.start(t, settings([MAX_STREAMS, 2]));
  const client = clientOf(t);
  const calls = [
    await open(client, server),
    await open(client, server),
    await open(client, server),
  ];
  assert.equal(server.peers.length, 2);
  calls[0]?.stream.cancel();
  await open(client, server);
  assert.equal(server.peers.length, 2);
});

test("calls behind the last one that a GOAWAY names were not seen, the others go on", async (t) => {
  const { server, client, call, peer } = await begin(t);
  const second = await open(client, server);
  const third = await open(client, server);
  peer.send(goaway(0x7fff_ffff, 0));
  await peer.until(() => peer.sent(FRAME.headers, 5).length === 1);
  peer.send(goaway(3, 0, "enough"));
  const { isRefused, isWhole } = await third.ended;
  assert.deepEqual([isRefused, isWhole], [true, false]);
  assert.match(await third.why(), /closed the connection \(HTTP\/2 error 0: enough\)/);
  const fourth = await open(client, server);
  assert.equal(server.peers.length, 2);
  peer.send(headers(1, OK, END), headers(3, OK, END));
  assert.deepEqual([(await call.ended).isWhole, (await second.ended).isWhole], [true, true]);
  await peer.until(() => false); // closed by its client after the last call
  fourth.stream.cancel();
});

test("a server that lets nobody in is not asked again and again, and may let somebody in later", async (t) => {
  const greeting = Buffer.concat([settings(), goaway(0, 0)]);
  const server = await FrameServer.start(t, greeting);
  const client = clientOf(t);
  for (let count = 1; count <= 20; count += 1) {
    await assert.rejects(open(client, server), /closed the connection immediately/);
    assert.equal(server.peers.length, count);
  }
  const caller = new AbortSource();
  const dedicated = client.openDedicated(server.address, REQUEST, caller);
  await assert.rejects(dedicated, /closed the connection immediately/);
  greeting.set(h2.ping(), settings().length); // in place of GOAWAY
  const call = await open(client, server);
  server.last.send(headers(1, OK, END));
  assert.equal((await call.ended).isWhole, true);
});

test("a server that ends a connection for a fault is quoted, in plain letters", async (t) => {
  const { call, peer } = await begin(t);
  peer.send(goaway(1, 11, `too\r\n\x1b[1mmuch${"!".repeat(1000)}`));
  peer.socket.end();
  const why = await call.why();
  assert.match(why, /closed the connection \(HTTP\/2 error 11: too \[1mmuch!+\)$/);
  assert.ok(why.length < 300);
  assert.equal((await call.ended).isRefused, false);
});

test("a reset says whether the request was seen", async (t) => {
  const { server, client, call, peer } = await begin(t);
  const second = await open(client, server);
  peer.send(reset(1, REFUSED), headers(3, fields({ ":status": "200", "grpc-status": "0" })));
  peer.send(reset(3, 2));
  assert.equal((await call.ended).isRefused, true);
  assert.equal((await second.ended).isRefused, false);
  assert.match(await second.why(), /reset the stream \(HTTP\/2 error 2\)/);
});

test("a response that ends before its request ends that too", async (t) => {
  const { server, client, call, peer } = await begin(t, settings([INITIAL_WINDOW, 10]));
  const second = await open(client, server);
  second.stream.write(new Uint8Array(20));
  peer.send(headers(1, OK, END), headers(3, OK, END));
  assert.deepEqual([(await call.ended).isWhole, (await second.ended).isWhole], [true, true]);
  await peer.until(() => peer.sent(FRAME.reset, 3).length === 1);
  assert.deepEqual(
    peer.sent(FRAME.data, 1).map(({ flags, body }) => [flags, body.length]),
    [[1, 0]],
  );
});

test("PING is answered, and one who asks without end and reads nothing is left", async (t) => {
  const { call, peer } = await begin(t);
  peer.send(frame(FRAME.ping, 0, 0, Buffer.from("12345678")));
  await peer.until(() => peer.sent(FRAME.ping, 0).length === 1);
  assert.deepEqual(peer.sent(FRAME.ping, 0)[0]?.body.toString(), "12345678");
  peer.socket.pause();
  const many: Uint8Array = Buffer.concat(new Array<Uint8Array>(10_000).fill(h2.ping()));
  let isOver = false;
  void call.ended.then(() => {
    isOver = true;
  });
  while (!isOver) await new Promise((resolve) => peer.socket.write(many, resolve));
  assert.match(await call.why(), /is not reading replies|was lost/);
});

test("what comes of calls that were given up costs nobody his window", async (t) => {
  const { server, client, call, peer } = await begin(t);
  call.stream.cancel();
  await peer.until(() => peer.sent(FRAME.reset, 1).length === 1);
  const second = await open(client, server);
  for (let count = 0; count < 1200; count += 1) peer.send(data(1, new Uint8Array(16 * KIB)));
  peer.send(headers(3, OK), data(3, Buffer.from("here"), true));
  await second.ended;
  assert.equal(second.text, "here");
});

test("a response's window grows when that is what holds it back, up to eight times", async (t) => {
  const system = new SystemClock();
  let nowMs = 1_000;
  const clock = {
    wallUs: () => system.wallUs(),
    monotonicMs: () => nowMs,
    schedule: system.schedule.bind(system),
  };
  const server = await FrameServer.start(t);
  const client = new HttpClient(clock, undefined, { pingIntervalMs: 3_600_000 });
  t.after(() => client.close());
  const call = await open(client, server);
  const peer = server.last;
  nowMs += 40; // a round trip
  peer.send(h2.settingsAck(), headers(1, OK), h2.ping());
  await peer.until(() => peer.sent(FRAME.ping, 0).length === 1);
  const opened: number[] = [];
  /** Half a window comes `ms` after the last one. */
  const bring = async (ms: number) => {
    const { windowBytes } = call.stream;
    nowMs += ms;
    for (let left = windowBytes / 2 + 1; left > 0; left -= 16 * KIB) {
      peer.send(data(1, new Uint8Array(Math.min(left, 16 * KIB))));
    }
    await peer.until(() => peer.sent(FRAME.update, 1).length > opened.length);
    opened.push(
      (peer.sent(FRAME.update, 1).at(-1)?.body.readUInt32BE() ?? 0) - windowBytes / 2 - 1,
    );
  };
  for (const ms of [10, 81, 79, 40, 200, 40, 40]) await bring(ms);
  assert.deepEqual(
    opened.map((bytes) => bytes / KIB),
    [0, 0, 128, 256, 0, 512, 0],
  );
  assert.equal(call.stream.windowBytes, MIB);
});
