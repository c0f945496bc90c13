import assert from "node:assert/strict";
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { HttpClient } from "../../../src/http/client.ts";
import type { ResponseEnding } from "../../../src/http/http2/client-connection.ts";
import { ConnectionError } from "../../../src/http/http2/frames.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

// Goal: our client and the server of node:http2 understand each other. Method: random calls in random pieces and
// windows get their own bodies back, unless the server resets them, refuses them, or tells the client to go.

/** `FUZZ_RUNS=1000` is for a night. */
const RUNS = Number(process.env["FUZZ_RUNS"] ?? 15);
const CALLS_MAX = 25;

type Random = () => number;

/** What a server does with a call. */
const PLANS = ["echo", "echo", "echo", "early", "reset", "refuse", "goaway"] as const;
type Plan = (typeof PLANS)[number];

function randomBytes(random: Random): Buffer {
  const length = integerFrom(random, 0, random() < 0.2 ? 300_000 : 300);
  const bytes = Buffer.alloc(length);
  for (let at = 0; at < length; at += 1) bytes[at] = at * 7 + length;
  return bytes;
}

const soon = (random: Random) =>
  random() < 0.5
    ? Promise.resolve()
    : new Promise<void>((resolve) => setTimeout(resolve, integerFrom(random, 0, 3)));

/** Sends `bytes` in pieces, as fast as they are taken. */
async function sendPieces(
  random: Random,
  bytes: Buffer,
  write: (piece: Buffer) => boolean,
  whenDrained: (listener: () => void) => void,
): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    const end = at + integerFrom(random, 1, random() < 0.5 ? 100_000 : 5_000);
    if (!write(bytes.subarray(at, end))) {
      await new Promise<void>((resolve) => whenDrained(resolve));
    }
    at = end;
  }
}

/** The last call that came on each connection. */
const lastIds = new WeakMap<http2.Http2Session, number>();

async function serve(stream: http2.ServerHttp2Stream, plan: Plan, random: Random): Promise<void> {
  const pieces: Buffer[] = [];
  stream.on("data", (bytes: Buffer) => pieces.push(bytes));
  if (plan === "refuse") stream.close(http2.constants.NGHTTP2_REFUSED_STREAM);
  if (plan === "reset") {
    stream.respond({ ":status": 200 });
    stream.write("some");
    await soon(random);
    stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR);
  }
  if (plan === "early") stream.respond({ ":status": 503, "x-plan": plan }, { endStream: true });
  if (plan === "goaway") stream.session?.goaway(0, lastIds.get(stream.session));
  if (plan !== "echo" && plan !== "goaway") return;
  await new Promise((resolve) => stream.once("end", resolve));
  if (stream.destroyed) return;
  stream.respond({ ":status": 200, "x-plan": plan }, { waitForTrailers: true });
  stream.on("wantTrailers", () =>
    stream.sendTrailers({ "grpc-status": "0", "x-id": `${stream.id}` }),
  );
  const write = (piece: Buffer) => stream.write(piece);
  await sendPieces(random, Buffer.concat(pieces), write, (listener) => {
    stream.once("drain", listener);
    stream.once("close", listener);
  });
  stream.end();
}

async function startServer(t: TestContext, random: Random): Promise<string> {
  const server = http2.createServer({
    settings: {
      initialWindowSize: integerFrom(random, 1_000, 200_000),
      maxFrameSize: integerFrom(random, 16_384, 100_000),
      headerTableSize: integerFrom(random, 0, 4_096),
      maxConcurrentStreams: integerFrom(random, 5, 100),
    },
  });
  const sessions: http2.ServerHttp2Session[] = [];
  server.on("session", (session) => {
    sessions.push(session);
    session.on("error", () => {});
  });
  server.on("stream", (stream: http2.ServerHttp2Stream, { "x-plan": plan }) => {
    stream.on("error", () => {});
    if (stream.session !== undefined) lastIds.set(stream.session, stream.id ?? 0);
    void serve(stream, plan as Plan, random);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    for (const session of sessions) session.destroy();
    server.close();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function call(client: HttpClient, address: string, plan: Plan, random: Random) {
  const fields = {
    ":method": "POST",
    ":path": "/x",
    "x-plan": plan,
    [`x-${integerFrom(random, 0, 5)}`]: "y".repeat(integerFrom(random, 0, 500)),
  };
  const stream = await client.open(address, fields, new AbortSource());
  const request = randomBytes(random);
  const response: Uint8Array[] = [];
  const ended = Promise.withResolvers<ResponseEnding>();
  stream.read({
    onData: (bytes) => {
      response.push(bytes);
      if (random() > 0.1) return;
      stream.pause();
      void soon(random).then(() => stream.resume());
    },
    onEnd: ended.resolve,
  });
  await sendPieces(
    random,
    request,
    (piece) => stream.write(piece),
    (listener) => stream.whenDrained(listener),
  );
  stream.end();
  const { cause, header, isRefused, isWhole, trailer } = await ended.promise;
  const status = header?.[":status"];
  if (isRefused) return; // by itself, or by a GOAWAY
  // Node.js counts closed streams toward its limit until it destroys their objects, and then refuses calls in this way.
  const code = cause instanceof ConnectionError ? cause.code : undefined;
  if (header === undefined && code === http2.constants.NGHTTP2_ENHANCE_YOUR_CALM) return;
  if (plan === "refuse") {
    assert.equal(isWhole, false); // Bun does not say why when the request had ended
  } else if (plan === "reset") {
    assert.equal(trailer, undefined); // Bun ends the body before it resets a call
  } else if (plan === "early") {
    assert.deepEqual([isWhole, status], [true, "503"]);
  } else {
    const told = [isWhole, status, header?.["x-plan"], trailer?.["grpc-status"]];
    assert.deepEqual(told, [true, "200", plan, "0"]);
    assert.ok(Buffer.concat(response).equals(request), "another body came back");
  }
}

for (const seed of seedsFromEnv(RUNS)) {
  test(`random calls of node:http2's server, SEED=${seed}`, async (t) => {
    const random = makeRandom(seed);
    const address = await startServer(t, random);
    const client = new HttpClient(new SystemClock(), undefined, { connectionsPerAddressMax: 99 });
    t.after(() => client.close());
    const calls = Array.from({ length: integerFrom(random, 1, CALLS_MAX) }, async () => {
      await soon(random);
      const plan = PLANS[integerFrom(random, 0, PLANS.length - 1)] ?? "echo";
      await call(client, address, plan, random);
    });
    await Promise.all(calls);
  });
}
