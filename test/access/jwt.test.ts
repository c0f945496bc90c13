// @runtimes bun node deno

import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync, type KeyObject } from "node:crypto";
import { test } from "node:test";
import { CompactSign, type JWTPayload, SignJWT } from "jose";
import { type JwtRules, jwtVerifier, localKeys, type VerifyJwt } from "../../src/access/jwt.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const clock = new SimClock();
const nowS = Math.floor(clock.wallUs() / 1_000_000);

const rules: JwtRules = {
  issuer: "https://id.example.com",
  audience: "proglog",
  skewMs: 30_000,
  groupsClaim: "groups",
  grantsClaim: "proglog",
};

const ec = generateKeyPairSync("ec", { namedCurve: "P-256" });
const other = generateKeyPairSync("ec", { namedCurve: "P-256" });
const rsa = generateKeyPairSync("rsa", { modulusLength: 2_048 });

const pem = (key: KeyObject) => key.export({ type: "spki", format: "pem" }).toString();

const CLAIMS: JWTPayload = {
  sub: "tab-7",
  iss: rules.issuer ?? "",
  aud: "proglog",
  exp: nowS + 600,
  proglog: [{ may: ["consume"], topic: "orders-*" }],
};

function sign(
  claims: JWTPayload,
  key = ec.privateKey,
  header: { alg?: string; kid?: string } = {},
) {
  return new SignJWT(claims).setProtectedHeader({ alg: "ES256", ...header }).sign(key);
}

test("a JWT says who its holder is, and what it may do", async () => {
  const verifier = jwtVerifier(localKeys(pem(ec.publicKey)), rules, clock);
  const { claims, signer, ...identity } = await verifier(
    await sign({ ...CLAIMS, groups: ["staff"] }),
  );
  assert.deepEqual([claims["sub"], signer.alg], ["tab-7", "ES256"]);
  assert.deepEqual(identity, {
    name: "tab-7",
    groups: ["staff"],
    grants: [{ actions: 2, topic: "orders-*" }],
    expireTimeUs: (nowS + 630) * 1_000_000,
  });
  // Of a provider that names its keys, where the file has a bare one.
  assert.equal((await verifier(await sign(CLAIMS, undefined, { kid: "k1" }))).name, "tab-7");
});

test("several keys may be in use while one takes the place of another", async () => {
  const inPem = localKeys(pem(other.publicKey) + pem(ec.publicKey) + pem(rsa.publicKey));
  const jwk = { ...ec.publicKey.export({ format: "jwk" }), kid: "new" };
  const old = { ...other.publicKey.export({ format: "jwk" }), kid: "old" };
  const inJson = localKeys(JSON.stringify({ keys: [old, jwk] }));
  for (const keys of [inPem, inJson]) {
    const verifier = jwtVerifier(keys, rules, clock);
    assert.equal((await verifier(await sign(CLAIMS, undefined, { kid: "new" }))).name, "tab-7");
  }
});

test("what is signed by nobody who is trusted, or for others, is refused", async () => {
  const publicPem = pem(rsa.publicKey);
  const verifier = jwtVerifier(localKeys(pem(ec.publicKey) + publicPem), rules, clock);
  const encoded = (value: unknown) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const unsigned = `${encoded({ alg: "none" })}.${encoded(CLAIMS)}.`;
  // The classic: the public key taken for a secret that both sides know.
  const head = `${encoded({ alg: "HS256" })}.${encoded(CLAIMS)}`;
  const confused = `${head}.${createHmac("sha256", publicPem).update(head).digest("base64url")}`;
  const byId = localKeys(
    JSON.stringify({ ...ec.publicKey.export({ format: "jwk" }), kid: "known" }),
  );
  const bad: readonly (readonly [string, VerifyJwt, RegExp])[] = [
    [unsigned, verifier, /"alg"/],
    [confused, verifier, /"alg"/],
    [await sign(CLAIMS, other.privateKey), verifier, /signature/],
    [
      await sign(CLAIMS, undefined, { kid: "foreign" }),
      jwtVerifier(byId, rules, clock),
      /none of the configured keys/,
    ],
    [await sign({ ...CLAIMS, aud: "another" }), verifier, /claim "aud"/],
    [await sign({ ...CLAIMS, iss: "https://evil.example" }), verifier, /claim "iss"/],
    [await sign({ ...CLAIMS, nbf: nowS + 60 }), verifier, /claim "nbf"/],
    [await sign({ ...CLAIMS, sub: "a\nb" }), verifier, /claim "sub"/],
    [
      await sign({ ...CLAIMS, proglog: [{ may: ["consum"], topic: "a" }] }),
      verifier,
      /not a valid grant/,
    ],
    [
      await sign({ ...CLAIMS, proglog: [{ may: ["admin"], topic: "a" }] }),
      verifier,
      /not a valid grant/,
    ],
    [await sign({ ...CLAIMS, groups: 7 }), verifier, /claim "groups"/],
    ["a.b.c", verifier, /was rejected/],
  ];
  for (const [token, by, message] of bad) {
    await assert.rejects(by(token), { reason: "CREDENTIALS_INVALID", message });
  }
  const { exp: _, ...endless } = CLAIMS;
  await assert.rejects(verifier(await sign(endless)), { message: /claim "exp"/ });
});

test("it ends when it says so, give or take what clocks may differ", async () => {
  const verifier = jwtVerifier(localKeys(pem(ec.publicKey)), rules, clock);
  assert.equal((await verifier(await sign({ ...CLAIMS, exp: nowS - 20 }))).name, "tab-7");
  const late = await verifier(await sign({ ...CLAIMS, exp: 1e300 }));
  assert.equal(late.expireTimeUs, Number.MAX_SAFE_INTEGER);
  await assert.rejects(verifier(await sign({ ...CLAIMS, exp: nowS - 40 })), {
    reason: "CREDENTIALS_EXPIRED",
  });
});

test("files that hold no public keys are refused with the reason", () => {
  const secret = ec.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  const bad: readonly (readonly [string, RegExp])[] = [
    ["", /no public key/],
    [secret, /private or symmetric key/],
    [JSON.stringify(ec.privateKey.export({ format: "jwk" })), /private or symmetric key/],
    [JSON.stringify({ kty: "oct", k: "c2VjcmV0" }), /private or symmetric key/],
    ["{", /neither PEM nor JSON/],
    ["{}", /neither a JSON Web Key/],
    [pem(ec.publicKey).replace("MFk", "AAA"), /corrupt/],
  ];
  for (const [text, message] of bad) {
    assert.throws(() => localKeys(text), { name: "RangeError", message });
  }
});

/** Verifies a JWT whose claims may have any type. */
async function identityOf(claims: object, more: Partial<JwtRules> = {}) {
  const verifier = jwtVerifier(localKeys(pem(ec.publicKey)), { ...rules, ...more }, clock);
  const payload = Buffer.from(JSON.stringify({ ...CLAIMS, ...claims }));
  const signer = new CompactSign(payload).setProtectedHeader({ alg: "ES256" });
  return await verifier(await signer.sign(ec.privateKey));
}

test("a grant with an unknown field or without a valid topic invalidates the JWT", async () => {
  const may = ["consume"];
  const refused: readonly (readonly [unknown, RegExp])[] = [
    [
      { may, topic: "orders", key: "user-17" },
      /only read, append and delete can be limited to keys/,
    ],
    [{ may, topic: "orders", key: null }, /"key" must be a string/],
    [JSON.parse('{"may":"consume","topic":"*","__proto__":1}'), /the field "__proto__" is unknown/],
    [{ may, topics: ["orders"] }, /the field "topics" is unknown/],
    [{ may, topic: "*", Topic: "orders" }, /the field "Topic" is unknown/],
    [{ may }, /"topic" must be the name/],
    [{ may, topic: null }, /"topic" must be the name/],
    [{ may, topic: "" }, /"topic" must be the name/],
    [{ may, topic: ["orders"] }, /"topic" must be the name/],
    [{ may, topic: "*-eu" }, /"topic" must be the name/],
    [{ may: "monitor", topic: "orders" }, /expected "\*" for the action monitor/],
    [{ topic: "orders" }, /"may" must list/],
    [{ may: null, topic: "orders" }, /"may" must list/],
    [{ may: ["constructor"], topic: "orders" }, /"may" must list/],
    [null, /it is not an object/],
    ["consume", /it is not an object/],
  ];
  for (const [grant, message] of refused) {
    const proglog = [{ may, topic: "news" }, grant];
    await assert.rejects(identityOf({ proglog }), { reason: "CREDENTIALS_INVALID", message });
  }
});

test("null or absent groups and grants mean none", async () => {
  for (const none of [null, undefined, []]) {
    const { groups, grants } = await identityOf({ groups: none, proglog: none });
    assert.deepEqual({ groups, grants }, { groups: [], grants: [] });
  }
  // Every JavaScript object has a property of this name.
  assert.deepEqual((await identityOf({}, { groupsClaim: "constructor" })).groups, []);
});

test("a claim of the wrong type is invalid credentials, and the error names it", async () => {
  for (const claim of ["sub", "iss", "aud", "exp", "nbf", "iat", "groups", "proglog"]) {
    for (const value of [true, {}, { length: 1 }, [7], [null], [["u"]]]) {
      const expected = { reason: "CREDENTIALS_INVALID", message: new RegExp(`claim "${claim}"`) };
      await assert.rejects(identityOf({ [claim]: value }), expected);
    }
  }
  for (const sub of [null, 17, ["u"], ""]) {
    await assert.rejects(identityOf({ sub }), { reason: "CREDENTIALS_INVALID", message: /"sub"/ });
  }
});

test("an expiry with a fraction becomes whole microseconds", async () => {
  const { expireTimeUs } = await identityOf({ exp: nowS + 600 + 2 ** -21 });
  assert.equal(expireTimeUs, (nowS + 630) * 1_000_000 + 1);
});

test("claims are found in nested objects, and by names that contain dots", async () => {
  const url = "https://app.example.com/claims";
  const found: readonly (readonly [string, object, readonly string[]])[] = [
    ["realm_access.roles", { realm_access: { roles: ["staff"] } }, ["staff"]],
    [url, { [url]: ["staff"] }, ["staff"]],
    [`${url}.roles`, { [url]: { roles: "staff" } }, ["staff"]],
    ["clients.my.app.roles", { clients: { "my.app": { roles: ["staff"] } } }, ["staff"]],
    ["a.b", { "a.b": ["whole"], a: { b: ["nested"] } }, ["whole"]],
    ["a.b", { "a.b": null, a: { b: ["nested"] } }, []],
    ["realm_access.roles", { realm_access: null }, []],
    ["realm_access.roles", { realm_access: {}, roles: ["staff"] }, []],
    ["sub.length", {}, []],
  ];
  for (const [groupsClaim, claims, groups] of found) {
    assert.deepEqual((await identityOf(claims, { groupsClaim })).groups, groups, groupsClaim);
  }
  const nested = { app: { grants: { may: "produce", topic: "news" } } };
  const { grants } = await identityOf(nested, { grantsClaim: "app.grants" });
  assert.deepEqual(grants, [{ actions: 1, topic: "news" }]);
});
