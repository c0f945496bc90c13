// Goal: the client leaves the servers that are silent or stale, and only those. Method: scripted servers and a simulated clock.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { onAbort } from "../../src/base/abortable.ts";
import { pause } from "../../src/base/pause.ts";
import {
  CLUSTER_ID_HEADER,
  FORWARDED_TO_HEADER,
  SERVER_ID_HEADER,
} from "../../src/base/routing-headers.ts";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";
import { FollowResponseSchema } from "../../src/gen/proglog/v1/follow_service_pb.ts";
import { connect as connectInPage } from "../../src/sdk/index.ts";
import { connect } from "../../src/sdk/node.ts";
import { envelope } from "../../src/sdk/transport/envelopes.ts";
import type { Fetch } from "../../src/sdk/transport/fetch-calls.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
// The client imports these on first use, which would take real time.
import "../../src/sdk/groups/group.ts";
import "../../src/sdk/read/follow.ts";

const PAUSE_MS_MAX = 5_000;

function refusal(reason: string, leaderId: string): Response {
  const info = toBinary(
    ErrorInfoSchema,
    create(ErrorInfoSchema, { reason, metadata: { leaderId } }),
  );
  const details = [{ type: "google.rpc.ErrorInfo", value: Buffer.from(info).toString("base64") }];
  return Response.json({ code: "unavailable", details }, { status: 503 });
}

/** @param hosts one letter for each listed server */
function cluster(t: TestContext, hosts: string, { open = connect, scheme = "http" } = {}) {
  const clock = new SimClock();
  const world = {
    silent: new Set<string>(),
    /** These report no cluster, and a browser sends them no request that names one. */
    /** The reasons with which the next calls are refused. */
    refusals: [] as string[],
    leader: "",
    /** How long a Produce occupies the connection, which probes share as with HTTP/2. */
    uploadMs: 0,
    calls: [] as string[],
    warnings: [] as string[],
    streams: new Map<string, (message: MessageInitShape<typeof FollowResponseSchema>) => void>(),
  };
  const follow = (host: string, signal: AbortSignal) =>
    new ReadableStream({
      start(stream) {
        world.streams.set(host, (message) =>
          stream.enqueue(
            envelope(toBinary(FollowResponseSchema, create(FollowResponseSchema, message))),
          ),
        );
        world.streams.get(host)?.({ streamId: host });
        onAbort(signal, () => {
          world.streams.delete(host);
          stream.error(signal.reason);
        });
      },
    });
  const fetch: Fetch = async (url, { signal }) => {
    const [{ host }, method] = [new URL(url), url.split("/").at(-1)];
    world.calls.push(`${host} ${method}`);
    if (world.silent.has(host)) await pause(clock, 1e9, signal);
    if (method === "Check") {
      const headers = new Headers({ "content-length": "2", [SERVER_ID_HEADER]: host });
      headers.set(CLUSTER_ID_HEADER, "cluster");
      return new Response(Uint8Array.of(8, 1), { headers });
    }
    const reason = world.refusals.shift();
    if (reason !== undefined) return refusal(reason, world.leader);
    if (method === "Follow")
      return new Response(follow(host, signal), {
        headers: { "content-type": "application/connect+proto" },
      });
    if (method === "Receive") await pause(clock, 1_000, signal);
    if (method === "Produce" && world.uploadMs > 0) {
      world.silent.add(host);
      await pause(clock, world.uploadMs, signal).finally(() => world.silent.delete(host));
    }
    const headers = new Headers({ "content-type": "application/proto" });
    if (world.leader && world.leader !== host)
      headers.set(FORWARDED_TO_HEADER, `${world.leader}@hidden:1`);
    return new Response(method === "OpenProducer" ? Uint8Array.of(8, 1) : "", { headers });
  };
  const warn = (text: string) => void world.warnings.push(text);
  const urls = [...hosts].map((host) => `${scheme}://${host}`);
  const log = open(urls, { logger: { warn, error: warn } }, fetch, clock, new SeededRandom(1));
  t.after(() => void log.close());
  const until = async (isDone: () => boolean, msMax = PAUSE_MS_MAX) => {
    const endMs = clock.monotonicMs() + msMax;
    for (await settle(); !isDone(); await settle()) {
      assert.ok(clock.monotonicMs() < endMs, `${isDone} after ${world.calls}`);
      await clock.advance(25);
    }
  };
  const topic = log.topic("t");
  const hostsOf = (method: string) =>
    world.calls.flatMap((call) => (call.endsWith(method) ? call.charAt(0) : [])).join("");
  /** @returns the servers to which the record was sent */
  const append = async (value = "x", msMax?: number) => {
    world.calls.length = 0;
    let isDone = false;
    void topic.append(value).then(() => {
      isDone = true;
    });
    await until(() => isDone, msMax);
    return hostsOf("Produce");
  };
  const tail = () => void topic.read({ follow: true }).next();
  return { world, topic, until, hostsOf, append, tail };
}

test("a silent leader is left in any position of the list, and the usual server is not blamed", async (t) => {
  for (const hosts of ["abc", "bac", "bca"]) {
    const { world, append } = cluster(t, hosts);
    world.leader = "a";
    for (let count = 0; count < 5; count += 1) await append();
    world.silent.add("a");
    assert.equal(await append(), "ab", hosts);
  }
});

test("a call that was forwarded to a silent leader is not repeated at that leader", async (t) => {
  const { world, append } = cluster(t, "ba");
  world.leader = "a";
  await append();
  world.silent.add("a");
  world.refusals.push("NO_QUORUM");
  assert.equal(await append("x", 1_000), "bb");
});

test("a page does not return to a silent address until it responds", async (t) => {
  const { world, append } = cluster(t, "ab", { open: connectInPage });
  await append();
  world.silent.add("a");
  assert.equal(await append(), "ab");
  world.refusals.push("NO_QUORUM");
  assert.equal(await append(), "bb");
  world.silent.clear();
  world.refusals.push("ACCESS_UNKNOWN");
  assert.equal(await append(), "ba");
});

test("a slow upload that delays the probes is repeated at most once, and with one address never", async (t) => {
  for (const hosts of ["a", "ab"]) {
    const { world, append } = cluster(t, hosts, { scheme: "https" });
    world.uploadMs = 10_000;
    assert.equal(await append("x".repeat(500_000), 15_000), hosts);
  }
});

test("a tail leaves a silent server", async (t) => {
  const { world, until, tail } = cluster(t, "ab");
  tail();
  await until(() => world.streams.has("a"));
  world.silent.add("a");
  await until(() => world.streams.has("b"));
});

test("a subscription leaves a stale replica, and the others keep their stream", async (t) => {
  const { world, until, tail } = cluster(t, "ab");
  tail();
  await until(() => world.streams.has("a"));
  tail();
  await until(() => world.calls.includes("a ChangeSubscriptions"));
  world.streams.get("a")?.({ subscriptionId: 1n, end: { reason: "NO_QUORUM" } });
  await until(() => world.streams.has("b"));
  assert.ok(world.streams.has("a"));
});

test("a tail that its reader ends does not make the client leave the server", async (t) => {
  const { world, topic, until, append } = cluster(t, "ab");
  const stop = new AbortController();
  topic
    .read({ follow: true, signal: stop.signal })
    .next()
    .catch(() => {});
  await until(() => world.streams.has("a"));
  stop.abort();
  await until(() => world.streams.size === 0);
  assert.equal(await append(), "a");
});

test("a tail that finds no fresh server warns once and keeps retrying", async (t) => {
  const { world, until, tail } = cluster(t, "ab");
  world.refusals.push(...Array(10).fill("NO_QUORUM"));
  tail();
  await until(() => world.streams.size > 0);
  assert.equal(world.warnings.length, 1);
  assert.match(`${world.warnings}`, /topic "t" finds no server that is up to date \(NO_QUORUM\)/);
});

test("a worker retries a first request that times out, but not for ever", async (t) => {
  const { world, topic, until, hostsOf } = cluster(t, "a");
  world.silent.add("a");
  const errors: unknown[] = [];
  topic
    .group("g")
    .run(() => {})
    .catch((error) => errors.push(error));
  await until(() => errors.length > 0, 90_000);
  assert.match(`${errors}`, /timed out/);
  assert.match(hostsOf("Receive"), /^a{5,}$/);
});
