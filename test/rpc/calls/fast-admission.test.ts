// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import https from "node:https";
import { type TestContext, test } from "node:test";
import type { TLSSocket } from "node:tls";
import { ProglogError } from "../../../src/base/errors.ts";
import { FairTurns } from "../../../src/service/access/fair-turns.ts";
import type { Guard, RequestContext } from "../../../src/service/context.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { FOR_EVER_MS } from "../../support/for-ever.ts";
import { text } from "../../support/in-process/api.ts";
import { connect2 } from "../../support/in-process/ports.ts";
import { envelope } from "../../support/raw-calls.ts";
import { advanceThrough } from "../../support/simulated/clock.ts";
import {
  BIDI,
  bidiRequest,
  SERVER_STREAM,
  type Served,
  type ServeOptions,
  serveBothWays,
  serverStreamRequest,
  UNARY,
  unaryRequest,
} from "./fast-service.ts";
import { call1, call2, FORMS, type WireAnswer, type WireCall } from "./fast-wire.ts";

// Goal: no call gets by the admission, whatever way it takes. Method: every kind of call, in
// every form, by both ways, against a admission that refuses or counts.

interface Knock {
  readonly name: string;
  readonly answer: WireAnswer;
}

/** Makes every kind of call in every form, one after the other. */
async function knock(t: TestContext, { port }: Served): Promise<readonly Knock[]> {
  const session = await connect2(t, port);
  const knocks: Knock[] = [];
  for (const form of FORMS) {
    const bare = (body: Uint8Array) => (form.hasEnvelopes ? envelope(body) : body);
    const calls: WireCall[] = [
      { path: UNARY, type: form.unary, pieces: [bare(unaryRequest("", text("abc")))] },
      { path: SERVER_STREAM, type: form.streaming, pieces: [envelope(serverStreamRequest("", 2))] },
    ];
    if (form.isHttp2) {
      calls.push({ path: BIDI, type: form.streaming, pieces: [envelope(bidiRequest(""))] });
    }
    for (const call of calls) {
      const answer = await (form.isHttp2 ? call2(session, call) : call1(port, call));
      knocks.push({ name: `${call.path} by ${form.name}`, answer });
    }
  }
  return knocks;
}

const CALLS_OF_A_KNOCK = 13;
const said = ({ answer }: Knock) => JSON.stringify(answer.fields) + answer.body;

const WAYS = [
  { name: "fast", fast: true },
  { name: "library", fast: false },
] as const;

const refuse = () => {
  throw new ProglogError("RATE_LIMITED", "Not you");
};

const guardOf = (enter: Guard["enter"]): Guard => {
  const turns = new FairTurns(new SimClock());
  const allowances = { allow() {}, allowPart() {}, allowDeletion() {}, mayBeServer: () => true };
  return { ...allowances, enter, refused() {}, deletes() {}, turns };
};

for (const { name, fast } of WAYS) {
  const serve = (t: TestContext, options: ServeOptions) => serveBothWays(t, { fast, ...options });

  test(`a guard that refuses refuses every call (${name})`, async (t) => {
    const guards: Record<string, Guard["enter"]> = {
      "at once": refuse,
      later: async () => {
        await new Promise((resolve) => setTimeout(resolve, 1));
        return refuse();
      },
    };
    for (const [when, enter] of Object.entries(guards)) {
      const served = await serve(t, { guard: guardOf(enter) });
      const knocks = await knock(t, served);
      assert.equal(knocks.length, CALLS_OF_A_KNOCK);
      for (const one of knocks) assert.match(said(one), /Not you/, `${one.name}, ${when}`);
      assert.deepEqual(served.counts, { fast: 0, library: 0 });
    }
  });

  test(`a hook is told of every call and of its end (${name})`, async (t) => {
    for (const isLate of [false, true]) {
      const begun: RequestContext[] = [];
      const ended: RequestContext[] = [];
      const served = await serve(t, {
        guard: guardOf(() => (isLate ? Promise.resolve() : undefined)),
        hook: (call) => {
          begun.push(call);
          assert.equal(call.origin.connection.remoteAddress, "127.0.0.1");
          call.whenOver(() => ended.push(call));
        },
      });
      const knocks = await knock(t, served);
      for (const one of knocks) assert.doesNotMatch(said(one), /"code"|grpc-status(?:: |":")[1-9]/);
      await eventually("the calls to end", () => ended.length, { is: CALLS_OF_A_KNOCK });
      assert.equal(begun.length, CALLS_OF_A_KNOCK);
      assert.deepEqual(served.counts, {
        fast: fast ? CALLS_OF_A_KNOCK : 0,
        library: fast ? 0 : CALLS_OF_A_KNOCK,
      });
      assert.ok(ended.every(({ outcome }) => outcome === undefined));
      assert.deepEqual(new Set(begun.map(({ method }) => `/${method}`)), new Set(PATHS));
    }
  });

  test(`a call whose guard does not decide ends at its deadline (${name})`, async (t) => {
    const served = await serve(t, { guard: guardOf(() => new Promise(() => {})) });
    const session = await connect2(t, served.port);
    const pieces = [envelope(unaryRequest(""))];
    const headers = { "grpc-timeout": "30m" };
    const { fields } = await call2(session, {
      path: UNARY,
      type: "application/grpc",
      pieces,
      headers,
    });
    assert.equal(fields["grpc-status"], "4");
    assert.deepEqual(served.counts, { fast: 0, library: 0 });
  });

  test(`a drain refuses every call (${name})`, async (t) => {
    const served = await serve(t, {});
    served.state.drain();
    for (const one of await knock(t, served)) assert.match(said(one), /is stopping/, one.name);
    assert.deepEqual(served.counts, { fast: 0, library: 0 });
  });

  test(`calls and streams are limited in number, and an ended one makes room (${name})`, async (t) => {
    const clock = new SimClock();
    const served = await serve(t, { clock, limits: { callsMax: 2, streamsMax: 1 } });
    const session = await connect2(t, served.port);
    const type = "application/grpc";
    const stream = { path: BIDI, type, pieces: [envelope(bidiRequest("deaf"))] };
    const first = session.request({ ":method": "POST", ":path": BIDI, "content-type": type });
    first.on("error", () => {});
    first.write(envelope(bidiRequest("")));
    await new Promise((resolve) => first.once("data", resolve));
    assert.match(
      String((await call2(session, stream)).fields["grpc-message"]),
      /limit of 1 open streams/,
    );
    const deaf = { path: UNARY, type, pieces: [envelope(unaryRequest("deaf"))] };
    const headers = { "grpc-timeout": "200m" };
    const second = call2(session, { ...deaf, headers });
    await eventually("the calls to arrive", () => served.counts.fast + served.counts.library, {
      is: 2,
    });
    const fine = { path: UNARY, type, pieces: [envelope(unaryRequest(""))] };
    assert.match(
      String((await call2(session, fine)).fields["grpc-message"]),
      /limit of 2 open calls/,
    );
    first.destroy();
    if (fast) await advanceThrough(clock, second);
    await eventually("the close", () => first.closed);
    await new Promise((resolve) => setTimeout(resolve, 20));
    assert.equal((await call2(session, fine)).fields["grpc-status"], "0");
  });

  test(`a hook sees the certificate of the client, over both versions of HTTP (${name})`, async (t) => {
    const { ca, server, client } = makeCertificates();
    const names: string[] = [];
    const hook = ({ origin: { connection } }: RequestContext) => {
      const { subject } = (connection as TLSSocket).getPeerCertificate();
      names.push(String(subject.CN));
    };
    const served = await serve(t, { hook, listen: { tls: { ...server, clientCa: ca } } });
    const session = await connect2(t, served.port, { ca, ...client }, "https");
    const pieces = [envelope(unaryRequest("", text("abc")))];
    const { fields } = await call2(session, { path: UNARY, type: "application/grpc", pieces });
    assert.equal(fields["grpc-status"], "0");
    const body = await new Promise<string>((resolve, reject) => {
      const sent = https.request(
        {
          host: "127.0.0.1",
          port: served.port,
          path: UNARY,
          method: "POST",
          ca,
          ...client,
          agent: false,
          headers: { "content-type": "application/proto" },
        },
        (answer) => {
          const chunks: Buffer[] = [];
          answer.on("data", (chunk: Buffer) => chunks.push(chunk));
          answer.on("end", () => resolve(Buffer.concat(chunks).toString("hex")));
        },
      );
      sent.on("error", reject);
      sent.end(unaryRequest("", text("abc")));
    });
    assert.equal(body, "0803");
    assert.deepEqual(names, ["client", "client"]);
    assert.deepEqual(served.counts, { fast: fast ? 2 : 0, library: fast ? 0 : 2 });
  });

  test(`closing the port waits for calls under way (${name})`, async (t) => {
    const served = await serve(t, {});
    const session = await connect2(t, served.port);
    const stream = session.request({
      ":method": "POST",
      ":path": BIDI,
      "content-type": "application/grpc",
    });
    let status: unknown;
    stream.on("trailers", (trailers) => {
      status = trailers["grpc-status"];
    });
    stream.write(envelope(bidiRequest("")));
    await new Promise((resolve) => stream.once("data", resolve));
    let isClosed = false;
    let isTold = false;
    session.on("goaway", () => {
      isTold = true;
    });
    const closed = served.listener.close(FOR_EVER_MS).then(() => {
      isClosed = true;
    });
    await eventually("the notification", () => isTold);
    assert.equal(isClosed, false);
    stream.end(envelope(bidiRequest("", text("more"))));
    await closed;
    assert.equal(status, "0");
  });
}

const PATHS = [UNARY, SERVER_STREAM, BIDI];
