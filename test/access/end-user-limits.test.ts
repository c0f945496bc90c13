// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2, constants } from "node:http2";
import { connect } from "node:net";
import { type TestContext, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { encodeEnvelope } from "@connectrpc/connect/protocol";
import { AccessState, NO_LIMITS } from "../../src/access/access-state.ts";
import type { Caller } from "../../src/access/caller.ts";
import { type Action, actionsOf } from "../../src/access/grants.ts";
import { type Identity, namedCaller } from "../../src/access/named-callers.ts";
import { Budget } from "../../src/base/budget.ts";
import { MIB } from "../../src/base/units.ts";
import { FollowRequestSchema } from "../../src/gen/proglog/v1/follow_service_pb.ts";
import { CallerMeters } from "../../src/service/access/caller-meter.ts";
import { BodyAccounts } from "../../src/service/admission/body-account.ts";
import { EndUser } from "../../src/service/admission/end-users.ts";
import { ResponseBudget } from "../../src/service/admission/response-budget.ts";
import { REQUEST_LIMITS } from "../../src/service/limits.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { type HeaderFields, startServer } from "../support/in-process/start-server.ts";
import { ownKeys, Provider } from "./issuers.ts";

const provider = new Provider("own");

async function start(t: TestContext) {
  const server = await startServer(t, (dir) => ({
    "jwt-keys": provider.writeKeys(dir),
    "jwt-streams-max": "2",
    "drain-timeout": "0s",
  }));
  await server.call("AccessService/GrantAccess", ownKeys("jwt:*"));
  /** Begins an append on a connection of its own, and never sends its body. @returns the response, if one comes */
  const announce = (user: HeaderFields, bytes: number) => {
    const socket = connect(server.port, "127.0.0.1").on("error", () => {});
    t.after(() => void socket.destroy());
    socket.write(
      `POST /streams/default/ann/1 HTTP/1.1\r\nhost: localhost\r\nauthorization: ${user["authorization"]}\r\ncontent-length: ${bytes}\r\n\r\n`,
    );
    return new Promise<string>((resolve) => {
      let text = "";
      socket.on("data", (data) => {
        text += data;
        if (text.includes("}\n")) resolve(text);
      });
    });
  };
  const append = async (key: string, user: HeaderFields, count = 1, bytes = 1) => {
    const records = Array(count).fill({ key: btoa(key), value: btoa("x".repeat(bytes)) });
    return (await server.call("LogService/Produce", { topic: "default", records }, user)).outcome;
  };
  return { ...server, announce, append };
}

test("callers that a released version could serve are no end users", () => {
  const state = new AccessState();
  const grants = (action: Action) => [{ actions: actionsOf([action]), topic: "*" }];
  const grant = (name: string, action: Action) =>
    state.apply({ kind: "grant", name, grants: grants(action) }, 0);
  const endUsers = { callers: "auto", streamsMax: 7 } as const;
  const streamsOf = (more: Partial<Identity>, policy?: Caller["policy"]) =>
    namedCaller({ kind: "jwt", name: "ann", endUsers, ...more }, state, policy).limits.streams;
  assert.equal(streamsOf({}), 7);
  assert.equal(streamsOf({}, { allows: () => false, mentions: () => false }), 0);
  assert.equal(streamsOf({ grants: grants("read") }), 7);
  assert.equal(streamsOf({ grants: grants("consume") }), 0);
  grant("anonymous", "consume");
  assert.equal(streamsOf({}), 0);
  grant("jwt:*", "consume");
  grant("billing", "produce");
  grant("group:backends", "produce");
  assert.equal(streamsOf({}), 7);
  assert.equal(streamsOf({ name: "billing" }), 0);
  assert.equal(streamsOf({ groups: ["backends"] }), 0);
  assert.equal(streamsOf({ name: "billing", endUsers: { ...endUsers, callers: "all" } }), 7);
  assert.equal(streamsOf({ endUsers: { ...endUsers, callers: "none" } }), 0);
});

test("an end user's streams and open calls are limited over all of its connections and JWTs", async (t) => {
  const { announce, append, url } = await start(t);
  const bob = await provider.user("bob");
  assert.equal(await append("bob/1", bob), "ok");
  const backend = await provider.user("api", { proglog: [{ may: ["consume"], topic: "*" }] });
  const ended = new AbortController();
  t.after(() => ended.abort());
  const responses: Response[] = [];
  for (const headers of [
    bob,
    bob,
    await provider.user("bob", { jti: "new" }),
    backend,
    backend,
    backend,
  ]) {
    const address = `${url}/streams/default/bob/1?offset=-1&live=sse`;
    responses.push(await fetch(address, { headers, signal: ended.signal }));
  }
  assert.deepEqual(
    responses.map(({ status }) => status),
    [200, 200, 429, 200, 200, 200],
  );

  const ann = await provider.user("ann");
  const refusal = await Promise.race(Array.from({ length: 5 }, () => announce(ann, 10)));
  assert.match(refusal, /limit of 4 open calls/);
  assert.equal(await append("ann/1", ann), "RATE_LIMITED");
  assert.equal(await append("bob/1", bob), "ok");
});

test("an end user that does not read cannot fill the server's subscriptions with refused ones", async (t) => {
  const { url } = await start(t);
  // Without a window, the server can send only headers.
  const session = connectHttp2(url, { settings: { initialWindowSize: 0 } }).on("error", () => {});
  t.after(() => session.destroy());
  const refused = { read: { topic: "default" }, token: "invalid" };
  const subscriptions = Array.from({ length: 1_000 }, (_, at) => ({
    ...refused,
    id: BigInt(at + 1),
  }));
  const request = toBinary(FollowRequestSchema, create(FollowRequestSchema, { subscriptions }));
  const follow = async (user: HeaderFields) => {
    const stream = session.request({
      ":method": "POST",
      ":path": "/proglog.v1.FollowService/Follow",
      "content-type": "application/grpc",
      te: "trailers",
      ...user,
    });
    stream.on("error", () => {}).end(encodeEnvelope(0, request));
    const [headers] = await once(stream, "response");
    return { stream, refusal: decodeURIComponent(headers["grpc-message"] ?? "") };
  };
  const ann = await provider.user("ann");
  const first = await follow(ann);
  assert.equal(first.refusal, "");
  assert.match((await follow(ann)).refusal, /this user can have at most 1002 subscriptions/);
  assert.equal((await follow(await provider.user("bob"))).refusal, "");
  first.stream.close(constants.NGHTTP2_CANCEL);
  while ((await follow(ann)).refusal !== "");
});

test("an end user can send the largest request, but cannot reserve room for many", async (t) => {
  const { announce, append } = await start(t);
  const [ann, bob] = [await provider.user("ann"), await provider.user("bob")];
  assert.equal(await append("ann/1", ann, 16, 520_000), "ok");
  const refusal = await Promise.race([announce(ann, 8 * MIB), announce(ann, 8 * MIB)]);
  assert.match(refusal, /this user has announced/);
  assert.equal(await append("bob/1", bob, 1, 500_000), "ok");
});

test("an end user holds only a part of the memory for requests and for unread responses", () => {
  const clock = new SimClock();
  const bodies = new BodyAccounts(new Budget(REQUEST_LIMITS.bodyBytesMax), 0.5);
  const all = new ResponseBudget(
    new Budget(REQUEST_LIMITS.answerBytesMax),
    REQUEST_LIMITS.stuckMs,
    clock,
  );
  const newUser = () => new EndUser(REQUEST_LIMITS, clock, bodies);
  const [ann, bob] = [newUser(), newUser()];
  assert.equal(ann.body.add(12 * MIB), undefined);
  assert.equal(ann.body.add(MIB)?.reason, "RATE_LIMITED");
  assert.equal(bob.body.add(MIB), undefined);

  const shares = Array.from({ length: 100 }, () => ann.shareOf(all, () => {}).another());
  assert.equal(shares.filter((share) => share.tryTake(MIB)).length, 4);
  assert.equal(all.bytes, 4 * MIB);
  assert.ok(bob.shareOf(all, () => {}).tryTake(MIB));
  for (const share of shares) share.close();
  assert.equal(all.bytes, MIB);
});

test("one OpenProducer during each ProduceStream does not count as a call", () => {
  const meters = new CallerMeters(new SimClock());
  const limits = { ...NO_LIMITS, callsPerSecond: 1 };
  const endings: (() => void)[] = [];
  const call = (user: string, method: string) => {
    const entrance = {
      name: `proglog.v1.LogService/${method}`,
      isStreaming: method.endsWith("Stream"),
    };
    const request = {
      entrance,
      meter: undefined,
      whenOver: (end: () => void) => endings.push(end),
    };
    meters.begin(request, { kind: "jwt", name: user, limits } as Caller);
  };
  for (const user of ["open", "ended"]) {
    call(user, "Produce");
    call(user, "ProduceStream");
  }
  call("open", "OpenProducer");
  assert.throws(() => call("open", "OpenProducer"), { reason: "RATE_LIMITED" });
  for (const end of endings) end();
  assert.throws(() => call("ended", "OpenProducer"), { reason: "RATE_LIMITED" });
});

test("meters are kept for users with open streams, not for all that have called", () => {
  const meters = new CallerMeters(new SimClock());
  const limits = { ...NO_LIMITS, streams: 1 };
  const meterOf = (at: number) => meters.of({ kind: "jwt", name: `u${at}`, limits } as Caller);
  for (let at = 0; at < 12_000; at += 1) meterOf(at).openStream();
  for (let at = 12_000; at < 60_000; at += 1) meterOf(at).begin();
  assert.ok(meters.size <= 24_000, `${meters.size} meters`);
  assert.throws(() => meterOf(0).openStream(), { reason: "RATE_LIMITED" });
});
