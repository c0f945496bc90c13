// @tiers ci
// @runtimes node

// Goal: a busy client moves to HTTP/2, and no fault of that connection loses, repeats or blocks a call. Method: a gateway in
// front of a real server injects the faults.

import assert from "node:assert/strict";
import { constants, type ServerHttp2Stream } from "node:http2";
import { type TestContext, test } from "node:test";
import { concat } from "../../src/base/bytes.ts";
import { encodeRequestHead } from "../../src/client-core/produce-request.ts";
import { connect, LogError } from "../../src/sdk/node.ts";
import { FetchCalls, toLogError } from "../../src/sdk/transport/fetch-calls.ts";
import { CALLS_MIN, Http2Routes } from "../../src/sdk/transport/http2-routes.ts";
import { encodeParts, partsOf } from "../../src/sdk/values/values.ts";
import { eventually } from "../support/eventually.ts";
import { FOR_EVER_MS } from "../support/for-ever.ts";
import { startGateway } from "./gateway.ts";
import { textsOf, useServer } from "./support.ts";

let serverUrl: string;
useServer((_log, server) => {
  serverUrl = server.address;
});

let topicCount = 0;

async function setUp(
  t: TestContext,
  options?: Parameters<typeof startGateway>[2],
  others: string[] = [],
) {
  const gateway = await startGateway(t, serverUrl, options);
  const log = connect([gateway.url, ...others], { timeoutMs: FOR_EVER_MS });
  t.after(() => log.close());
  const topic = await log.createTopic(`topic-${topicCount++}`);
  const appended: string[] = [];
  const append = async (count: number) => {
    for (let left = count; left > 0; left -= 1) {
      const text = `${appended.length}`;
      assert.equal((await topic.append(text)).offset, appended.push(text) - 1);
    }
  };
  const upgrade = () => {
    const { http2Count } = gateway;
    return eventually("an append over HTTP/2", async () => {
      await append(CALLS_MIN);
      return gateway.http2Count > http2Count;
    });
  };
  return { gateway, log, topic, appended, append, upgrade };
}

type Fault = (stream: ServerHttp2Stream, abort: () => void) => void;

/** Makes calls without retries until one uses HTTP/2, and injects the fault into that one. */
async function callWithFault(t: TestContext, fault: Fault) {
  const gateway = await startGateway(t, serverUrl);
  const routes = new Http2Routes();
  t.after(() => routes.close());
  const calls = new FetchCalls([gateway.url], undefined, routes.send);
  const caller = new AbortController();
  const record = encodeParts(partsOf("a"));
  const request = concat([encodeRequestHead("default", 0, undefined, {}), record]);
  const call = (signal?: AbortSignal) =>
    calls.callOnce("LogService/Produce", request, FOR_EVER_MS, "proto", signal);
  let http1Count = 0;
  gateway.intercept = ({ stream }) => {
    if (gateway.http2Count !== 1) return false;
    http1Count = gateway.http1Count;
    fault(stream, () => caller.abort());
    return true;
  };
  let outcome: unknown;
  await eventually("a call over HTTP/2", async () => {
    for (let left = CALLS_MIN; left > 0 && gateway.http2Count === 0; left -= 1)
      outcome = await call(caller.signal).catch((thrown) => thrown);
    return gateway.http2Count > 0;
  });
  const repeatCount = gateway.http1Count - http1Count;
  await call();
  assert.equal(gateway.http2Count, 1, "the next call avoids the connection");
  return { outcome, repeatCount };
}

const UNPROCESSED: Record<string, Fault> = {
  "a refused stream": (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM),
  "a GOAWAY that excludes it": (stream) => stream.session?.goaway(0, 1),
  "a redirect": (stream) => stream.respond({ ":status": 307, location: "/" }, { endStream: true }),
};
for (const [name, fault] of Object.entries(UNPROCESSED)) {
  test(`fetch repeats a call after ${name}`, async (t) => {
    const { outcome, repeatCount } = await callWithFault(t, fault);
    assert.ok(outcome instanceof Uint8Array, `${outcome}`);
    assert.equal(repeatCount, 1);
  });
}

const UNKNOWN: Record<string, Fault> = {
  "a reset": (stream) => stream.close(constants.NGHTTP2_INTERNAL_ERROR),
  "a reset without an error": (stream) => stream.close(),
  "a lost connection": (stream) => stream.session?.destroy(),
  "a GOAWAY that mentions a refused connection": ({ session, id }) => {
    session?.goaway(constants.NGHTTP2_INTERNAL_ERROR, id, Buffer.from("ECONNREFUSED"));
    setImmediate(() => session?.destroy());
  },
  "a truncated response": (stream) => {
    stream.respond({ "content-type": "application/proto", "content-length": 10 });
    stream.end("a");
  },
  "an abort while the server is silent": (_stream, abort) => abort(),
};
for (const [name, fault] of Object.entries(UNKNOWN)) {
  test(`a call has an unknown outcome, and is not repeated, after ${name}`, async (t) => {
    const { outcome, repeatCount } = await callWithFault(t, fault);
    assert.ok(outcome instanceof LogError);
    const { code, isRetryable, mayBeDone } = outcome;
    assert.deepEqual([code, isRetryable, mayBeDone, repeatCount], ["unavailable", true, true, 0]);
  });
}

test("an unreachable host leaves the outcome unknown if the connection was established", () => {
  const mayBeDone = (syscall: string) => {
    const cause = Object.assign(new Error(`${syscall} EHOSTUNREACH`), { code: "EHOSTUNREACH" });
    return toLogError(new TypeError("fetch failed", { cause })).mayBeDone;
  };
  assert.deepEqual(["connect", "read", "write"].map(mayBeDone), [false, true, true]);
});

test("appends return to HTTP/2 after a GOAWAY and a reset, and each is stored once", async (t) => {
  const { gateway, topic, appended, upgrade } = await setUp(t);
  gateway.intercept = ({ stream, url }) => {
    if (!url.endsWith("/Produce")) return false;
    if (gateway.http2Count === 1) stream.session?.close();
    if (gateway.http2Count === 2) gateway.http2Sockets.at(-1)?.resetAndDestroy();
    return false;
  };
  while (gateway.http2Count < 3) await upgrade();
  assert.deepEqual(await textsOf(topic.read()), appended);
});

test("appends leave a server that freezes during a call", async (t) => {
  const { gateway, topic, appended, append, upgrade } = await setUp(t, {}, [serverUrl]);
  await upgrade();
  gateway.isFrozen = true;
  await append(3);
  assert.deepEqual(await textsOf(topic.read()), appended);
  await eventually("its end", () => gateway.http2Sockets.every((one) => one.closed));
});

for (const token of ["secret", ""]) {
  test(`the token "${token}" and the deadline are sent over HTTP/2`, async (t) => {
    const gateway = await startGateway(t, serverUrl);
    const log = connect(gateway.url, { token });
    t.after(() => log.close());
    const seen: unknown[] = [];
    gateway.intercept = ({ url, headers }) => {
      if (url.endsWith("/Produce"))
        seen.push([headers.authorization, "connect-timeout-ms" in headers]);
      return false;
    };
    await eventually("an append over HTTP/2", async () => {
      await log.topic("default").append("a");
      return seen.length > 0;
    });
    assert.deepEqual(seen, [[`Bearer ${token}`.trim(), true]]);
  });
}

test("an error of the server is the same on both transports", async (t) => {
  const { log, topic, upgrade } = await setUp(t);
  await upgrade();
  const fresh = connect(serverUrl);
  const [actual, expected] = await Promise.all(
    [log, fresh].map((one) =>
      one
        .topic(topic.name)
        .append("a", { ifNextOffset: 0 })
        .catch((thrown) => thrown),
    ),
  );
  assert.ok(actual.reason);
  assert.deepEqual(actual, expected);
});

test("appends pass a call that occupies the only stream, and an unread tail", async (t) => {
  const { gateway, log, append, upgrade } = await setUp(t, { streamsMax: 1 });
  const other = await log.createTopic("unread");
  const tail = other.read({ follow: true });
  await Promise.all([tail.next(), other.append("first")]);
  await other.appendAll(Array.from({ length: 20 }, () => new Uint8Array(500_000)));
  await upgrade();
  const held = Promise.withResolvers<ServerHttp2Stream>();
  gateway.intercept = ({ stream }) => {
    held.resolve(stream);
    return true;
  };
  const waiting = other.append("held").then(() => undefined);
  const stream = await Promise.race([held.promise, waiting]);
  gateway.intercept = () => false;
  await append(3);
  stream?.close(constants.NGHTTP2_REFUSED_STREAM);
  await Promise.all([waiting, tail.return?.(undefined)]);
});

test("a connection that was silent gets no call, and is closed", async (t) => {
  const { gateway, append, upgrade } = await setUp(t);
  await upgrade();
  const [{ http2Count }, { now }] = [gateway, Date];
  t.mock.method(Date, "now", () => now() + 5_000);
  await append(1);
  assert.equal(gateway.http2Count, http2Count);
  await eventually("its end", () => gateway.http2Sockets.every((one) => one.closed));
});

for (const hasHttp2 of [false, true]) {
  const kind = hasHttp2 ? "that routes HTTP/2 elsewhere" : "without HTTP/2";
  test(`a gateway ${kind} sees one attempt, and no call is affected`, async (t) => {
    const { gateway, append, appended } = await setUp(t, { hasHttp2 });
    gateway.intercept = ({ stream }) => {
      stream.respond({ ":status": 415 }, { endStream: true });
      return true;
    };
    await eventually("a failed attempt", async () => {
      await append(CALLS_MIN);
      return gateway.http2Sockets[0]?.closed;
    });
    await append(2 * CALLS_MIN);
    assert.deepEqual([gateway.http2Sockets.length, gateway.http1Count], [1, appended.length]);
  });
}
