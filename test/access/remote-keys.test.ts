import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { SignJWT } from "jose";
import { jwtVerifier, localKeys, remoteKeys } from "../../src/access/jwt.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { eventually } from "../support/eventually.ts";

const RULES = {
  issuer: undefined,
  audience: "proglog",
  skewMs: 0,
  groupsClaim: "groups",
  grantsClaim: "proglog",
};

const MINUTE_MS = 60_000;

/** An identity provider, whose answer a test may change. */
async function startProvider(t: TestContext) {
  const clock = new SimClock();
  const problems: unknown[] = [];
  const provider = {
    answer: ((_request, response) => response.end("{}")) as RequestListener,
    fetchCount: 0,
    clock,
    problems,
    /** Publishes these keys. */
    publish(...keys: readonly ReturnType<typeof makeKey>[]) {
      const text = JSON.stringify({ keys: keys.map(({ jwk }) => jwk) });
      provider.answer = (_request, response) => response.end(text);
    },
  };
  const server = createServer((request, response) => {
    provider.fetchCount += 1;
    provider.answer(request, response);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const url = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/keys`);
  const warn = (_message: string, fields = {}) =>
    problems.push((fields as { problem?: string }).problem);
  const logger = { debug() {}, info() {}, warn, error() {} };
  const keys = remoteKeys(url, clock, logger);
  const verifier = jwtVerifier(keys, RULES, clock);
  const accept = async (key: ReturnType<typeof makeKey>) =>
    (await verifier(await key.sign(clock))).name;
  return { provider, accept, renew: keys.renew ?? assert.fail() };
}

function makeKey(kid: string) {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return {
    jwk: { ...publicKey.export({ format: "jwk" }), kid },
    sign: (clock: SimClock) =>
      new SignJWT({ sub: "tab", aud: "proglog", exp: clock.wallUs() / 1e6 + 3_600 })
        .setProtectedHeader({ alg: "ES256", kid })
        .sign(privateKey),
  };
}

test("a new key counts when the first JWT names it, and a withdrawn one ends", async (t) => {
  const { provider, accept, renew } = await startProvider(t);
  const [old, next] = [makeKey("old"), makeKey("next")];
  provider.publish(old);
  assert.equal(await accept(old), "tab");
  await assert.rejects(accept(next), {
    reason: "CREDENTIALS_INVALID",
    message: /none of the configured keys/,
  });
  assert.equal(provider.fetchCount, 1, "callers can have the provider asked as often as they like");

  provider.publish(old, next);
  await provider.clock.advance(10_000);
  assert.deepEqual(
    await Promise.all([accept(next), accept(next), accept(old)]),
    Array(3).fill("tab"),
  );
  assert.equal(provider.fetchCount, 2);

  provider.publish(next);
  await renew();
  await assert.rejects(accept(old), { reason: "CREDENTIALS_INVALID" });
  assert.equal(await accept(next), "tab");
});

test("a provider that does not answer as it should is named, and its last keys stay", async (t) => {
  const { provider, accept, renew } = await startProvider(t);
  const key = makeKey("k");
  const answers: readonly (readonly [RequestListener, RegExp])[] = [
    [(_request, response) => response.writeHead(503).end("{}"), /status 200, got 503/],
    [
      (_request, response) => response.writeHead(302, { location: "/other" }).end(),
      /status 200, got 302/,
    ],
    [(_request, response) => response.end("<html>"), /not valid JSON$/],
    [(_request, response) => response.end('{"keys":7}'), /not a JSON Web Key Set/],
    [(_request, response) => response.end(" ".repeat(2 ** 20 + 1)), /larger than 1048576 bytes/],
    [(request) => request.socket.destroy(), /./],
  ];
  for (const [answer, message] of answers) {
    provider.answer = answer;
    await assert.rejects(accept(key), { reason: "ACCESS_UNKNOWN", message });
    await provider.clock.advance(1_000);
  }
  provider.publish(key);
  assert.equal(await accept(key), "tab");
  for (const [answer, message] of answers) {
    provider.answer = answer;
    await renew();
    assert.equal(await accept(key), "tab");
    assert.match(String(provider.problems.at(-1)), message);
  }
});

test("a JWT with a known key does not wait for a silent provider, which is asked again", async (t) => {
  const { provider, accept, renew } = await startProvider(t);
  const [key, next] = [makeKey("k"), makeKey("next")];
  provider.publish(key);
  await accept(key);
  const held = Promise.withResolvers<ServerResponse>();
  provider.answer = (_request, response) => held.resolve(response);
  await provider.clock.advance(5 * MINUTE_MS);
  const renewed = renew();
  const response = await held.promise;
  assert.equal(await accept(key), "tab");
  assert.deepEqual(provider.problems, [], "the request has not timed out");

  response.writeHead(503).end();
  await renewed;
  provider.publish(next);
  await provider.clock.advance(10_000);
  const isRefused = () => accept(key).then(() => false, Boolean);
  await eventually("the withdrawn key to be refused", isRefused);
});

test("a public key may list the operation sign, but must list verify", async (t) => {
  const { provider, accept } = await startProvider(t);
  const listing = (...operations: string[]) => {
    const key = makeKey(operations.join());
    return { ...key, jwk: { ...key.jwk, key_ops: operations } };
  };
  const [both, other] = [listing("sign", "verify"), listing("encrypt")];
  provider.publish(both, other);
  assert.equal(await accept(both), "tab");
  await assert.rejects(accept(other), { reason: "CREDENTIALS_INVALID" });
  const ofFile = jwtVerifier(localKeys(JSON.stringify(both.jwk)), RULES, provider.clock);
  assert.equal((await ofFile(await both.sign(provider.clock))).name, "tab");
});

test("a provider that begins an answer and never ends it holds nobody up for long", async (t) => {
  const { provider, accept } = await startProvider(t);
  provider.answer = (_request, response) => response.write("{");
  await assert.rejects(accept(makeKey("k")), {
    reason: "ACCESS_UNKNOWN",
    message: /timed out after 5000 ms/,
  });
});
