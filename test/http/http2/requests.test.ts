import assert from "node:assert/strict";
import http2 from "node:http2";
import net, { type AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import type { HttpStream } from "../../../src/http/stream.ts";
import { eventually } from "../../support/eventually.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import * as h2 from "../../system/fuzz/support/http2-bytes.ts";
import { answer, Body, OK, openFrames } from "./handlers.ts";
import { FrameClient } from "./raw-frames.ts";

/** `FUZZ_RUNS=10000` is for a night. */
const RUNS = Number(process.env["FUZZ_RUNS"] ?? 20);
const REQUESTS_MAX = 30;
const PADDED = 8;
const PRIORITY = 32;
const END = Buffer.alloc(0);
/** Depends on no other stream, with a weight. */
const PRIORITIES = Buffer.from([0, 0, 0, 0, 1]);

type Random = () => number;
type Fields = Readonly<Record<string, string>>;

interface Request {
  readonly fields: Fields;
  readonly body: Buffer;
}

const text = (random: Random, lengthMax: number): string =>
  Array.from({ length: integerFrom(random, 0, lengthMax) }, () =>
    String.fromCharCode(integerFrom(random, 33, 126)),
  ).join("");

function randomRequest(random: Random): Request {
  const fields: Record<string, string> = {
    ":method": random() < 0.5 ? "POST" : "PUT",
    ":scheme": "http",
    ":path": `/${text(random, 30)}`,
    ":authority": "x",
  };
  for (let count = integerFrom(random, 0, 8); count > 0; count -= 1) {
    fields[`x-${integerFrom(random, 0, 9)}`] = text(random, random() < 0.1 ? 2000 : 20);
  }
  const length = integerFrom(random, 0, random() < 0.2 ? 60_000 : 50);
  const body = Buffer.alloc(length);
  for (let at = 0; at < length; at += 1) body[at] = at * 31 + length;
  if (random() < 0.3) fields["content-length"] = `${length}`;
  return { fields, body };
}

/** Random cuts of `bytes`, some of them empty. */
function cut(random: Random, bytes: Uint8Array, lengthMax: number): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  for (let at = 0; at < bytes.length;) {
    const length = integerFrom(random, random() < 0.1 ? 0 : 1, lengthMax);
    pieces.push(bytes.subarray(at, at + length));
    at += length;
  }
  return pieces;
}

/** A frame of DATA or HEADERS, with padding or without. */
function padded(random: Random, type: number, flags: number, id: number, payload: Uint8Array) {
  if (random() < 0.7) return h2.frame(type, flags, id, Buffer.from(payload));
  const padding = Buffer.alloc(integerFrom(random, 0, 255));
  const bytes = Buffer.concat([Buffer.of(padding.length), payload, padding]);
  return h2.frame(type, flags | PADDED, id, bytes);
}

/** The frames of a request, in their order. Those of a header must not be parted. */
function framesOf(random: Random, id: number, { fields, body }: Request): Buffer[] {
  const block = Buffer.from(h2.fields(fields));
  const [first = END, ...rest] = cut(random, block, random() < 0.5 ? 16_000 : 300);
  const isEmpty = body.length === 0 && random() < 0.5;
  const flags = (rest.length === 0 ? 4 : 0) | (isEmpty ? 1 : 0);
  const hasPriority = random() < 0.2;
  const payload = hasPriority ? Buffer.concat([PRIORITIES, first]) : first;
  const header = Buffer.concat([
    padded(random, h2.FRAME.headers, flags | (hasPriority ? PRIORITY : 0), id, payload),
    ...rest.map((piece, at) => Buffer.from(h2.continuation(id, piece, at === rest.length - 1))),
  ]);
  if (isEmpty) return [header];
  const pieces = cut(random, body, random() < 0.5 ? 16_000 : 500);
  const data = pieces.map((piece) => padded(random, h2.FRAME.data, 0, id, piece));
  const hasTrailer = random() < 0.2;
  const last = hasTrailer
    ? Buffer.from(h2.headers(id, h2.fields({ "x-last": "1" }), { endStream: true }))
    : padded(random, h2.FRAME.data, 1, id, END);
  return [header, ...data, last];
}

/** Frames that mean nothing to a request. */
function noise(random: Random, id: number): Buffer {
  const kinds = [
    h2.ping(),
    h2.frame(h2.FRAME.priority, 0, id, PRIORITIES),
    h2.frame(0x70, 0xff, id, Buffer.alloc(integerFrom(random, 0, 100))),
    h2.settings([4, 65_535 + integerFrom(random, 0, 1000)], [0x99, 5]),
    h2.windowUpdate(0, 1),
  ];
  return Buffer.from(kinds[integerFrom(random, 0, kinds.length - 1)] ?? END);
}

// Goal: a request means the same however its client makes frames of it, whatever is between
// them, and wherever the network cuts them. Method: random requests, several at once.
for (const seed of seedsFromEnv(RUNS)) {
  test(`requests arrive as they were sent, in whatever frames (seed ${seed})`, async (t) => {
    const random = makeRandom(seed);
    const requests = Array.from({ length: integerFrom(random, 1, REQUESTS_MAX) }, () =>
      randomRequest(random),
    );
    const arrived = new Map<string, Request>();
    const http2Limits = { continuationsMax: 10_000 };
    const { client } = await openFrames(
      t,
      (stream) => {
        const body = new Body(() => {
          const { method, target, headers } = stream;
          const fields: Record<string, string> = {};
          for (const [name, value] of Object.entries(headers)) fields[name] = `${value}`;
          Object.assign(fields, { ":method": method, ":scheme": "http", ":path": target });
          arrived.set(`${headers["x-id"]}`, { fields, body: Buffer.concat(body.pieces) });
          stream.respondOnly(OK);
        });
        stream.read(body);
      },
      { http2Limits },
    );
    const frames: Buffer[] = [Buffer.from(h2.PREFACE), h2.settings()];
    const queues = requests.map((request, at) =>
      framesOf(random, 2 * at + 1, { ...request, fields: { ...request.fields, "x-id": `${at}` } }),
    );
    // Streams begin in their order; from then on they mix.
    const open: { readonly id: number; readonly rest: Buffer[] }[] = [];
    for (let next = 0; next < queues.length || open.length > 0;) {
      if (next < queues.length && (open.length === 0 || random() < 0.3)) {
        open.push({ id: 2 * next + 1, rest: queues[next] ?? [] });
        next += 1;
        frames.push(open.at(-1)?.rest.shift() ?? END);
      }
      const at = integerFrom(random, 0, open.length - 1);
      const frame = open[at]?.rest.shift();
      if (frame === undefined) open.splice(at, 1);
      else frames.push(frame);
      if (random() < 0.1) frames.push(noise(random, open[at]?.id ?? 1));
    }
    const pieceBytesMax = random() < 0.3 ? 500 : 70_000;
    await client.sendInPieces(Buffer.concat(frames), () => integerFrom(random, 1, pieceBytesMax));
    await client.until(() => client.ended.size === requests.length || client.complaints.length > 0);
    assert.deepEqual(client.complaints, []);
    for (const [at, { fields, body }] of requests.entries()) {
      assert.deepEqual(arrived.get(`${at}`)?.fields, { ...fields, "x-id": `${at}` });
      assert.ok(arrived.get(`${at}`)?.body.equals(body), `the body of request ${at}`);
    }
  });
}

const BASE = [
  [":method", "GET"],
  [":scheme", "http"],
  [":path", "/"],
  [":authority", "x"],
] as const;
type Pairs = readonly (readonly [name: string, value: string])[];
const blockOf = (pairs: Pairs) =>
  Buffer.concat(pairs.map(([name, value]) => h2.fields({ [name]: value })));

/** The fields that a server of `node:http2` sees. */
async function seenByNode(t: TestContext, pairs: Pairs): Promise<http2.IncomingHttpHeaders> {
  const server = http2.createServer();
  t.after(() => server.close());
  const headers = new Promise<http2.IncomingHttpHeaders>((resolve) =>
    server.on("stream", (stream: http2.ServerHttp2Stream, found) => {
      stream.respond({ ":status": 200 }, { endStream: true });
      resolve(found);
    }),
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", () => resolve()));
  const client = await FrameClient.open(t, (server.address() as AddressInfo).port);
  client.send(FrameClient.opening, Buffer.from(h2.headers(1, blockOf(pairs), { endStream: true })));
  return await headers;
}

test("fields that come twice are joined as node:http2 joins them", async (t) => {
  const names =
    "accept authorization cookie set-cookie content-type user-agent x-a via referer age date from range tk etag constructor";
  const twice = names.split(" ").flatMap(
    (name): Pairs => [
      [name, "1"],
      [name, "2"],
      [name, "3"],
    ],
  );
  const pairs = [...BASE, ["host", "y"], ["te", "trailers"], ...twice] as const;
  const { ":method": _, ":scheme": __, ":path": ___, ...expected } = await seenByNode(t, pairs);
  let stream: HttpStream | undefined;
  const { client } = await openFrames(t, (found) => {
    stream = found;
    found.respondOnly(OK);
  });
  client.send(FrameClient.opening, Buffer.from(h2.headers(1, blockOf(pairs), { endStream: true })));
  await client.until(() => client.ended.has(1));
  assert.deepEqual(Object.entries(stream?.headers ?? {}), Object.entries(expected));
  assert.equal(stream?.headers["cookie"], "1; 2; 3");
});

const without = (name: string): Pairs => BASE.filter(([other]) => other !== name);
const MALFORMED: Readonly<Record<string, Pairs>> = {
  "a capital in a name": [...BASE, ["X-a", "b"]],
  "a space in a name": [...BASE, ["x a", "b"]],
  "no name": [...BASE, ["", "b"]],
  "another line in a value": [...BASE, ["x-a", "b\r\nx-c: d"]],
  "a value with a space at its end": [...BASE, ["x-a", "b "]],
  "a field of a connection": [...BASE, ["connection", "close"]],
  "a transfer encoding": [...BASE, ["transfer-encoding", "chunked"]],
  "another TE than trailers": [...BASE, ["te", "gzip"]],
  "a pseudo-header field behind others": [["x-a", "b"], ...BASE],
  "an unknown pseudo-header field": [...BASE, [":x", "b"]],
  "the status of a response": [...BASE, [":status", "200"]],
  "two methods": [...BASE, [":method", "GET"]],
  "two authorities": [...BASE, [":authority", "x"]],
  "two hosts": [...BASE, ["host", "x"], ["host", "x"]],
  "two lengths": [...BASE, ["content-length", "0"], ["content-length", "0"]],
  "a length that is none": [...BASE, ["content-length", "-1"]],
  "a length and no body": [...BASE, ["content-length", "5"]],
  "no method": without(":method"),
  "no scheme": without(":scheme"),
  "no path": without(":path"),
  "an empty path": [...without(":path"), [":path", ""]],
  "a path without a slash": [...without(":path"), [":path", "x"]],
  "CONNECT with a path": [...without(":method"), [":method", "CONNECT"]],
};

test("a malformed request is refused and harms no other", async (t) => {
  const { client } = await openFrames(t, answer("hello"));
  client.send(FrameClient.opening);
  let id = 1;
  for (const [what, pairs] of Object.entries(MALFORMED)) {
    const before = client.complaints.length;
    client.send(Buffer.from(h2.headers(id, blockOf(pairs), { endStream: true })));
    await client.until(() => client.complaints.length > before || client.ended.has(id));
    assert.equal(client.complaints.at(-1), `RST_STREAM of ${id}`, what);
    id += 2;
  }
  client.send(Buffer.from(h2.headers(id, blockOf(BASE), { endStream: true })));
  await client.until(() => client.ended.has(id));
  assert.equal(client.dataBytes(id), 5);
});

test("CONNECT and OPTIONS have targets that are no paths", async (t) => {
  const targets: string[] = [];
  const { client } = await openFrames(t, (stream) => {
    targets.push(stream.target);
    stream.respondOnly(OK);
  });
  const connect = [
    [":method", "CONNECT"],
    [":authority", "x:80"],
  ] as const;
  const options = [
    [":method", "OPTIONS"],
    [":scheme", "http"],
    [":path", "*"],
  ] as const;
  client.send(FrameClient.opening);
  client.send(Buffer.from(h2.headers(1, blockOf(connect), { endStream: true })));
  client.send(Buffer.from(h2.headers(3, blockOf(options), { endStream: true })));
  await client.until(() => client.ended.has(3) || client.complaints.length > 0);
  assert.deepEqual(targets, ["x:80", "*"]);
});

test("a client that half-closes its connection harms nobody", async (t) => {
  const { port, client: earlier } = await openFrames(t, answer("hello"));
  earlier.send(FrameClient.opening);
  await earlier.settle();
  const socket = net.connect({ port: port.port, host: "127.0.0.1", allowHalfOpen: true });
  t.after(() => socket.destroy());
  socket.on("error", () => {});
  socket.resume().end(Buffer.concat([h2.PREFACE, h2.settings()]));
  await eventually("the server to end the half-closed connection", () => socket.readableEnded);

  const later = await FrameClient.open(t, port.port);
  later.send(FrameClient.opening);
  const get = [
    [":method", "GET"],
    [":scheme", "http"],
    [":path", "/"],
  ] as const;
  for (const client of [earlier, later]) {
    client.send(Buffer.from(h2.headers(1, blockOf(get), { endStream: true })));
    await client.until(() => client.ended.has(1));
    assert.equal(client.dataBytes(1), "hello".length);
  }
  await eventually("only the other connections to remain", () => port.connectionCount, { is: 2 });
});
