import { createPublicKey } from "node:crypto";
import {
  type CryptoKey,
  calculateJwkThumbprint,
  createLocalJWKSet,
  decodeJwt,
  errors,
  type JSONWebKeySet,
  type JWK,
  type JWTPayload,
  type JWTVerifyGetKey,
  jwtVerify,
} from "jose";
import type { Clock, Logger } from "../base/environment.ts";
import { messageOf, ProglogError } from "../base/errors.ts";
import { MIB, printDuration } from "../base/units.ts";
import { whenNamesResolve } from "../platform/lookup.ts";
import { QUOTAS } from "../platform/thread-pool.ts";
import type { Grant } from "./grants.ts";
import { type JsonObject, readGrants, readGroups, readName } from "./jwt-claims.ts";
import type { EndUserRules } from "./named-callers.ts";

/** Shortest time between two requests, however many JWTs name unknown keys. */
const PAUSE_MS = 10_000;
/** The same while there are no keys yet. */
const FIRST_PAUSE_MS = 1_000;
const TIMEOUT_MS = 5_000;
const RESPONSE_BYTES_MAX = MIB;

/** Finds the key that a JWT names. */
export interface JwtKeys extends JWTVerifyGetKey {
  /** Only for keys that are fetched: fetches them again, if they are in use. If that fails, they stay in force. Never rejects. */
  readonly renew?: () => Promise<void>;
}

/**
 * The JSON Web Key Set that an identity provider publishes. While it cannot be fetched, the last one stays in force.
 * Only a JWT with an unknown key waits for the provider.
 * @returns finds the key that a JWT names. @throws ACCESS_UNKNOWN when there are none yet; as `createLocalJWKSet`
 */
export function remoteKeys(url: URL, clock: Clock, logger: Logger): JwtKeys {
  let keys: JWTVerifyGetKey | undefined;
  let triedMs = Number.NEGATIVE_INFINITY;
  let attempt: Promise<void> | undefined;
  let problem = "";

  const fetchKeys = async () => {
    try {
      keys = keyFinderOf(await fetchKeySet(url));
      problem = "";
    } catch (error) {
      problem = describe(error);
      logger.warn("Cannot fetch the JWT signing keys: any keys fetched earlier remain in use", {
        address: url.origin + url.pathname,
        problem,
      });
    }
    triedMs = clock.monotonicMs();
    attempt = undefined;
  };
  /** Fetches the keys; concurrent callers share the request. Never rejects. */
  const refresh = async () => {
    const pauseMs = keys === undefined ? FIRST_PAUSE_MS : PAUSE_MS;
    if (clock.monotonicMs() - triedMs >= pauseMs) attempt ??= fetchKeys();
    await attempt;
  };
  const find: JWTVerifyGetKey = (header, token) => {
    if (keys !== undefined) return keys(header, token);
    throw new ProglogError(
      "ACCESS_UNKNOWN",
      `Cannot verify the JWT: the issuer's signing keys cannot be fetched: ${problem}`,
    );
  };
  const findFresh: JWTVerifyGetKey = async (header, token) => {
    if (keys === undefined) await refresh();
    else if (problem !== "") void refresh();
    try {
      return await find(header, token);
    } catch (error) {
      // The key may be newer than the set.
      if (!(error instanceof errors.JWKSNoMatchingKey)) throw error;
      await refresh();
      return await find(header, token);
    }
  };
  const renew = async () => {
    // A request that is in flight may return the set from before a change.
    await attempt;
    triedMs = Number.NEGATIVE_INFINITY;
    if (keys !== undefined) await refresh();
  };
  return Object.assign(findFresh, { renew });
}

/** A public key may also list the operations of its private key (RFC 7517, section 4.3), which WebCrypto refuses. */
function keyFinderOf(set: JSONWebKeySet): JWTVerifyGetKey {
  const keys = createLocalJWKSet(set).jwks().keys;
  const forVerifying = (key: JWK) =>
    Array.isArray(key.key_ops) && key.key_ops.includes("verify")
      ? { ...key, key_ops: ["verify"] }
      : key;
  return createLocalJWKSet({ keys: keys.map(forVerifying) });
}

async function fetchKeySet(url: URL): Promise<JSONWebKeySet> {
  await whenNamesResolve(url);
  const response = await fetch(url, {
    headers: { accept: "application/jwk-set+json, application/json" },
    // The operator trusts this address, not one that it redirects to.
    redirect: "manual",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.status !== 200) {
    await response.body?.cancel();
    throw new RangeError(`expected HTTP status 200, got ${response.status}`);
  }
  const chunks: Uint8Array[] = [];
  let byteCount = 0;
  for await (const chunk of response.body ?? []) {
    byteCount += chunk.length;
    if (byteCount > RESPONSE_BYTES_MAX) {
      throw new RangeError(`the response is larger than ${RESPONSE_BYTES_MAX} bytes`);
    }
    chunks.push(chunk);
  }
  try {
    return JSON.parse(Buffer.concat(chunks).toString()) as JSONWebKeySet;
  } catch (cause) {
    throw new RangeError("the response is not valid JSON", { cause });
  }
}

function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error.name === "TimeoutError") return `the request timed out after ${TIMEOUT_MS} ms`;
  if (error instanceof errors.JWKSInvalid) return "the response is not a JSON Web Key Set";
  const { cause } = error;
  return cause instanceof Error && !(error instanceof RangeError) ? cause.message : error.message;
}

/** Only asymmetric ones: with a shared secret, everybody who verifies JWTs could also sign them. */
const ALGORITHMS = [
  ...["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
  ...["ES256", "ES384", "ES512", "EdDSA", "Ed25519"],
];

export interface JwtRules {
  /** The required value of `iss`. */
  readonly issuer: string | undefined;
  readonly audience: string;
  readonly skewMs: number;
  /** The longest time from `iat` to `exp`; 0 or absent: any. */
  readonly lifetimeMsMax?: number;
  /** The name of a claim, or the path to a nested one: `realm_access.roles`. */
  readonly groupsClaim: string;
  /** Claim with grants: `[{"may": ["consume"], "topic": "orders-*"}]`. Undefined: JWTs carry no grants. */
  readonly grantsClaim: string | undefined;
}

/** The public key that has verified a JWT. */
export interface JwtSigner {
  readonly alg: string;
  readonly kid?: string | undefined;
  /** As RFC 7638 defines it. */
  readonly thumbprint: string;
}

export interface JwtIdentity {
  /** The name of its issuer; undefined for the default one. */
  readonly issuer?: string | undefined;
  readonly signer: JwtSigner;
  readonly name: string;
  readonly groups: readonly string[];
  readonly grants: readonly Grant[];
  /** All claims, for the placeholders of stored grants. */
  readonly claims: JsonObject;
  readonly expireTimeUs: number;
}

/** @throws CREDENTIALS_INVALID, CREDENTIALS_EXPIRED; as the function that finds keys */
export type VerifyJwt = (token: string) => Promise<JwtIdentity>;

export function jwtVerifier(keys: JWTVerifyGetKey, rules: JwtRules, clock: Clock): VerifyJwt {
  const { issuer, audience, skewMs, groupsClaim, grantsClaim, lifetimeMsMax = 0 } = rules;
  return async (token) => {
    const options = {
      algorithms: ALGORITHMS,
      audience,
      clockTolerance: skewMs / 1_000,
      currentDate: new Date(clock.wallUs() / 1_000),
      requiredClaims: ["exp", "sub"],
      ...(issuer === undefined ? {} : { issuer }),
    };
    const { claims, signer } = await verify(token, keys, options).catch((cause: unknown) => {
      throw toCredentialsError(cause);
    });
    const expireTimeUs = Math.ceil(((claims.exp ?? 0) * 1_000 + skewMs) * 1_000);
    try {
      if (lifetimeMsMax > 0) checkLifetime(claims, lifetimeMsMax, clock.wallUs() / 1_000 + skewMs);
      return {
        signer,
        name: readName(claims),
        groups: readGroups(claims, groupsClaim),
        grants: grantsClaim === undefined ? [] : readGrants(claims, grantsClaim),
        claims,
        expireTimeUs: Math.min(expireTimeUs, Number.MAX_SAFE_INTEGER),
      };
    } catch (cause) {
      throw cause instanceof RangeError ? invalid(cause.message, cause) : cause;
    }
  };
}

/**
 * Without `iat`, a JWT for a year would be accepted on its last day.
 * @param latestMs the latest time that the issuer's clock may show now
 */
function checkLifetime(
  { exp = 0, iat }: JWTPayload,
  lifetimeMsMax: number,
  latestMs: number,
): void {
  const max = printDuration(lifetimeMsMax);
  if (iat === undefined) {
    throw new RangeError(`it has no claim "iat", which the maximum lifetime of ${max} requires`);
  }
  if (iat * 1_000 > latestMs) throw new RangeError('its claim "iat" is in the future');
  if ((exp - iat) * 1_000 <= lifetimeMsMax) return;
  throw new RangeError(`its lifetime of ${exp - iat} seconds is above the maximum of ${max}`);
}

async function verify(
  token: string,
  keys: JWTVerifyGetKey,
  options: Parameters<typeof jwtVerify>[2],
): Promise<{ readonly claims: JWTPayload; readonly signer: JwtSigner }> {
  const verifyWith = async (find: JWTVerifyGetKey) => {
    // WebCrypto uses the thread pool. The turn is taken after the key is found, because that may need the network.
    let endTurn = () => {};
    const findInTurn: JWTVerifyGetKey = async (header, parts) => {
      const found = await find(header, parts);
      endTurn = await QUOTAS.computation.take("signatures");
      return found;
    };
    const { key, payload, protectedHeader } = await jwtVerify(token, findInTurn, options).finally(
      () => endTurn(),
    );
    const { alg, kid } = protectedHeader;
    const thumbprint = await thumbprintOf(key as CryptoKey);
    const signer = { alg, kid: typeof kid === "string" ? kid : undefined, thumbprint };
    return { claims: payload, signer };
  };
  try {
    return await verifyWith(keys);
  } catch (thrown) {
    if (!(thrown instanceof errors.JWKSMultipleMatchingKeys)) throw thrown;
    // Keys without an id: the one that fits is found by trying.
    for await (const key of thrown) {
      try {
        return await verifyWith(() => key);
      } catch (wrong) {
        if (!(wrong instanceof errors.JWSSignatureVerificationFailed)) throw wrong;
      }
    }
    throw new errors.JWSSignatureVerificationFailed();
  }
}

const THUMBPRINTS = new WeakMap<CryptoKey, string>();

async function thumbprintOf(key: CryptoKey): Promise<string> {
  const thumbprint = THUMBPRINTS.get(key) ?? (await calculateJwkThumbprint(key));
  THUMBPRINTS.set(key, thumbprint);
  return thumbprint;
}

/** Whether a JWT of this signer would still be verified. @throws ACCESS_UNKNOWN */
async function hasSigner(keys: JWTVerifyGetKey, { alg, kid, thumbprint }: JwtSigner) {
  const isSigner = async (key: unknown) => (await thumbprintOf(key as CryptoKey)) === thumbprint;
  const header = { alg, ...(kid !== undefined && { kid }) };
  try {
    return await isSigner(await keys(header, { payload: "", signature: "" }));
  } catch (thrown) {
    if (thrown instanceof ProglogError) throw thrown;
    if (!(thrown instanceof errors.JWKSMultipleMatchingKeys)) return false;
    for await (const key of thrown) if (await isSigner(key)) return true;
    return false;
  }
}

export interface JwtIssuer extends JwtRules {
  /** Undefined for the default issuer. */
  readonly name: string | undefined;
  readonly keys: JwtKeys;
  readonly endUsers: EndUserRules;
}

/** The issuers that a server trusts. */
export interface JwtIssuers {
  readonly verify: VerifyJwt;
  /** Whether the issuer is still trusted, and still has this key. @throws ACCESS_UNKNOWN */
  trusts(issuer: string | undefined, signer: JwtSigner): Promise<boolean>;
  endUsersOf(issuer: string | undefined): EndUserRules | undefined;
  /** Fetches the issuers' keys again, and calls `onRenewed` after each issuer. Never rejects. */
  renewKeys?(onRenewed: () => void): Promise<unknown>;
}

/**
 * The claim `iss` selects one named issuer, or else the default one. Only that issuer's keys are used, so no JWT waits
 * for the keys of another.
 */
export function jwtIssuers(issuers: readonly JwtIssuer[], clock: Clock): JwtIssuers {
  const all = issuers.map((one) => ({ ...one, verify: jwtVerifier(one.keys, one, clock) }));
  const byName = new Map(all.map((one) => [one.name, one]));
  const named = all.filter(({ name }) => name !== undefined);
  return {
    async verify(token) {
      const claimed = named.length === 0 ? undefined : claimedIssuer(token);
      const found = named.find(({ issuer }) => issuer === claimed) ?? byName.get(undefined);
      if (found === undefined) throw invalid('its claim "iss" names no issuer of --jwt-issuers');
      return { ...(await found.verify(token)), issuer: found.name };
    },
    async trusts(issuer, signer) {
      const found = byName.get(issuer);
      return found !== undefined && (await hasSigner(found.keys, signer));
    },
    endUsersOf: (issuer) => byName.get(issuer)?.endUsers,
    renewKeys: (onRenewed) => Promise.all(all.map(({ keys }) => keys.renew?.().then(onRenewed))),
  };
}

/** The claim `iss` of a JWT that has not been verified. */
function claimedIssuer(token: string): unknown {
  try {
    return decodeJwt(token).iss;
  } catch (cause) {
    throw toCredentialsError(cause);
  }
}

/**
 * Public keys in the text of a file: PEM, one or several, or JSON Web Keys.
 * @throws {RangeError} with what is wrong, to continue `Cannot use FILE: `
 */
export function localKeys(text: string): JWTVerifyGetKey {
  const keys = text.trimStart().startsWith("{") ? keysInJson(text) : keysInPem(text);
  const secret = keys.find((key) => key.kty === "oct" || "d" in key);
  if (secret !== undefined) {
    throw new RangeError(
      "it contains a private or symmetric key; provide only the public key (openssl pkey -in FILE -pubout)",
    );
  }
  const named = keyFinderOf({ keys: keys.filter(({ kid }) => kid !== undefined) });
  const unnamed = keyFinderOf({ keys: keys.filter(({ kid }) => kid === undefined) });
  return async (header, token) => {
    try {
      return await named(header, token);
    } catch (thrown) {
      if (!(thrown instanceof errors.JWKSNoMatchingKey)) throw thrown;
      const { kid: _, ...rest } = header;
      return await unnamed(rest, token);
    }
  };
}

function keysInJson(text: string): readonly JWK[] {
  let found: Partial<JSONWebKeySet> & JWK;
  try {
    found = JSON.parse(text);
  } catch (cause) {
    throw new RangeError("it is neither PEM nor JSON", { cause });
  }
  const keys = Array.isArray(found.keys) ? found.keys : [found];
  if (keys.length > 0 && keys.every((key) => typeof key?.kty === "string")) return keys;
  throw new RangeError("its JSON is neither a JSON Web Key nor a JSON Web Key Set");
}

function keysInPem(text: string): readonly JWK[] {
  const blocks = text.match(/-----BEGIN ([^-]+)-----[\s\S]*?-----END \1-----/g) ?? [];
  if (blocks.length === 0)
    throw new RangeError("it contains no public key in PEM or JSON Web Key format");
  return blocks.map((block, at) => {
    if (/-----BEGIN [^-]*PRIVATE KEY-----/.test(block)) return { kty: "oct" };
    try {
      return createPublicKey(block).export({ format: "jwk" }) as JWK;
    } catch (cause) {
      throw new RangeError(`key ${at + 1} in it is corrupt or of an unsupported type`, { cause });
    }
  });
}

function toCredentialsError(cause: unknown): ProglogError {
  if (cause instanceof ProglogError) return cause;
  if (cause instanceof errors.JWTExpired) {
    return new ProglogError("CREDENTIALS_EXPIRED", "The JWT has expired", { cause });
  }
  if (cause instanceof errors.JWKSNoMatchingKey) {
    return invalid("none of the configured keys matches its header", cause);
  }
  if (!(cause instanceof errors.JOSEError)) {
    // Such as an RSA key that is too short.
    return invalid(`its signature cannot be verified: ${messageOf(cause)}`, cause);
  }
  if (cause instanceof errors.JWTClaimValidationFailed) {
    return invalid(`its claim "${cause.claim}" is missing or has an unexpected value`, cause);
  }
  return invalid(cause.message, cause);
}

function invalid(why: string, cause?: unknown): ProglogError {
  return new ProglogError("CREDENTIALS_INVALID", `The JWT was rejected: ${why}`, { cause });
}
