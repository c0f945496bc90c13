// @tiers fast ci
// @runtimes bun node deno

import "reflect-metadata";
import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, type TestContext, test } from "node:test";
import type { TLSSocket } from "node:tls";
import { AsnConvert } from "@peculiar/asn1-schema";
import { Certificate as AsnCertificate, SubjectPublicKeyInfo, Version } from "@peculiar/asn1-x509";
import {
  BasicConstraintsExtension,
  ExtendedKeyUsageExtension,
  Extension,
  type JsonGeneralName,
  KeyUsageFlags,
  KeyUsagesExtension,
  Name,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { AccessControl } from "../../src/access/access-control.ts";
import { AccessState, NO_LIMITS } from "../../src/access/access-state.ts";
import { type Caller, denied } from "../../src/access/caller.ts";
import { readCasbinPolicy } from "../../src/access/casbin-policy.ts";
import { EVERYTHING } from "../../src/access/grants.ts";
import { namedCaller } from "../../src/access/named-callers.ts";
import { AbortSource } from "../../src/base/abortable.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../src/cli/commands/cert.ts";
import { dial, HttpClient } from "../../src/http/client.ts";
import type { HttpStream } from "../../src/http/stream.ts";
import {
  Certificate,
  CLIENT_AUTH,
  loadCertificateLibrary,
  SERVER_AUTH,
} from "../../src/platform/certificate.ts";
import { isServerOf } from "../../src/platform/certificate-trust.ts";
import { IS_BUN, IS_DENO, SystemClock } from "../../src/platform/runtime.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { eventually } from "../support/eventually.ts";
import { answer, openPort } from "../support/in-process/ports.ts";
import { fromTier } from "../support/tier.ts";

const DAY_MS = 86_400_000;
const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

let authority: KeyPair;
let own: KeyPair;
let child: ChildProcessWithoutNullStreams;
let answers: AsyncIterator<string>;
before(async () => {
  const validity = validFor(Date.now(), DAY_MS);
  authority = await makeAuthority("ca", validity);
  own = await makeCertificate("server", ["localhost"], authority, validity);
  await loadCertificateLibrary();
  child = spawn("node", [join(import.meta.dirname, "resuming-client.ts")]);
  answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
});
after(() => void child.kill());

/** A client's certificate with these names, by whomever. */
async function certify(
  common: string | Name,
  names: JsonGeneralName[],
  {
    by = authority,
    startMs = -DAY_MS,
    endMs = DAY_MS,
    extensions = [] as Extension[],
    isRoot = false,
  } = {},
): Promise<KeyPair> {
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const signer = Buffer.from(by.key.replaceAll(/-----[^-]+-----|\s/g, ""), "base64");
  // As a value with its type: as a text it would be read, and quotes in it taken for others.
  const subject =
    typeof common === "string" ? [{ CN: [{ utf8String: common } as unknown as string] }] : common;
  const certificate = await X509CertificateGenerator.create({
    subject,
    issuer: isRoot ? subject : new X509Certificate(by.cert).subjectName,
    notBefore: new Date(Date.now() + startMs),
    notAfter: new Date(Date.now() + endMs),
    publicKey: keys.publicKey,
    signingKey: isRoot
      ? keys.privateKey
      : await crypto.subtle.importKey("pkcs8", signer, ALGORITHM, false, ["sign"]),
    signingAlgorithm: ALGORITHM,
    extensions:
      names.length === 0 ? extensions : [new SubjectAlternativeNameExtension(names), ...extensions],
  });
  const key = Buffer.from(await crypto.subtle.exportKey("pkcs8", keys.privateKey));
  const lines = key
    .toString("base64")
    .match(/.{1,64}/g)
    ?.join("\n");
  return {
    cert: `${certificate.toString("pem")}\n${by === authority ? "" : by.cert}`,
    key: `-----BEGIN PRIVATE KEY-----\n${lines}\n-----END PRIVATE KEY-----\n`,
  };
}

const CA = new BasicConstraintsExtension(true, undefined, true);
const newRoot = (name: string, endMs = DAY_MS) =>
  certify(name, [], { isRoot: true, extensions: [CA], endMs });
const REJECTED = /The client certificate was rejected: \w+|^closed$/;

/** A port that answers with the caller of each request. */
async function serve(t: TestContext, clientCa = authority.cert, isClientOptional = true) {
  const control = new AccessControl({
    clock: new SystemClock(),
    cluster: () => ({ state: new AccessState(), featureLevel: 9, isCurrent: true }),
    administrator: () => undefined,
    isClosed: () => true,
  });
  let resumedCount = 0;
  const identify = async ({ connection }: HttpStream) => {
    if ((connection as TLSSocket).isSessionReused()) resumedCount += 1;
    const { kind, name } = await control.identify({ headers: {}, connection });
    return `${kind} ${name}`;
  };
  const tls = { ...own, clientCa, isClientOptional };
  const port = await openPort(
    t,
    (stream) =>
      void identify(stream)
        .catch(String)
        .then((text) => answer(stream, `<${text}>`)),
    { tls },
  );
  return {
    port,
    resumedCount: () => resumedCount,
    trust: (ca: string) => port.reloadTls({ ...tls, clientCa: ca }),
    /** Connects, and resumes the last session of this certificate. */
    async callerOf(pair: Partial<KeyPair>): Promise<string> {
      child.stdin.write(`${JSON.stringify({ port: port.port, ca: authority.cert, ...pair })}\n`);
      return (await answers.next()).value as string;
    },
  };
}

test("a client is called as its certificate says, whatever is in the name", async (t) => {
  const { callerOf } = await serve(t);
  const uri = (value: string): JsonGeneralName => ({ type: "url", value });
  const dns: JsonGeneralName = { type: "dns", value: "a.example" };
  const known: readonly (readonly [string, JsonGeneralName[], string])[] = [
    ["billing", [], "billing"],
    ["billing", [dns], "billing"],
    ["billing", [dns, uri("spiffe://x/orders"), uri("spiffe://x/other")], "spiffe://x/orders"],
    ['Doe, John "JD"', [], 'Doe, John "JD"'],
    ["a", [{ type: "dns", value: "x, URI:root" }], "a"],
    ["a", [uri("spiffe://x/y, URI:root")], "spiffe://x/y, URI:root"],
    [
      "billing",
      [
        { type: "upn", value: "a@example.com" },
        { type: "dn", value: "CN=root" },
      ],
      "billing",
    ],
    ["jürgen@example.com", [], "jürgen@example.com"],
  ];
  for (const [common, names, name] of known) {
    assert.equal(await callerOf(await certify(common, names)), `certificate ${name}`);
  }
  assert.notEqual(await callerOf(await certify("\ufeffroot", [])), "certificate root");
  assert.equal(await callerOf({}), "anonymous anonymous");
});

const der = (tag: number, ...parts: Uint8Array[]) => {
  const content = Buffer.concat(parts);
  const length =
    content.length < 128 ? [content.length] : [0x82, content.length >> 8, content.length];
  return Buffer.concat([Uint8Array.of(tag, ...length), content]);
};
const attribute =
  (id: number) =>
  (value: string | Buffer, tag = 0x0c) =>
    der(0x30, der(6, Uint8Array.of(0x55, 4, id)), der(tag, Buffer.from(value)));
const [cn, org, title] = [attribute(3), attribute(10), attribute(12)];
/** An array stands for a relative name with several values. */
const subjectOf = (...parts: (Buffer | Buffer[])[]) =>
  new Name(der(0x30, ...parts.map((part) => der(0x31, ...[part].flat()))));
const ALICE = "subject:CN=alice,CN=Users,O=x";

test("a certificate with several common names is named by its whole subject", async (t) => {
  const { callerOf } = await serve(t);
  const users = cn("Users");
  const known: readonly (readonly [Name, string])[] = [
    [subjectOf(org("x"), users, cn("alice")), ALICE],
    [subjectOf(org("x"), cn("Users", 0x13), cn("\0a\0l\0i\0c\0e", 0x1e)), ALICE],
    [subjectOf(org("y"), users, cn("alice")), "subject:CN=alice,CN=Users,O=y"],
    [subjectOf(cn("alice"), users, org("x")), "subject:O=x,CN=Users,CN=alice"],
    [subjectOf(org("x"), [users, cn("alice")]), "subject:CN=Users+CN=alice,O=x"],
    [subjectOf(cn("Users,O=x"), cn("alice")), "subject:CN=alice,CN=Users%2CO%3Dx"],
    [subjectOf(users, cn('Jö "%2C"\n ')), "subject:CN=Jö %22%252C%22%0A%20,CN=Users"],
    [subjectOf(users, cn(""), title("Dr")), "subject:2.5.4.12=Dr,CN=,CN=Users"],
    [subjectOf(org("x"), [org("y"), cn("alice")]), "alice"],
    [subjectOf(cn("subject:alice")), "subject:alice"],
  ];
  for (const [subject, name] of known)
    assert.equal(await callerOf(await certify(subject, [])), `certificate ${name}`);
  const withUri = await certify(subjectOf(users, cn("alice")), [{ type: "url", value: "u:a" }]);
  assert.equal(await callerOf(withUri), "certificate u:a");

  const long = (name: string) => certify(subjectOf(cn(name), ...Array(30).fill(users)), []);
  const hashed = await callerOf(await long("alice"));
  assert.match(hashed, /^certificate subject:sha256:[\da-f]{64}$/);
  assert.notEqual(await callerOf(await long("bob")), hashed);
  for (const name of [ALICE, hashed.slice("certificate ".length)]) {
    assert.match(await callerOf(await certify(name, [])), /has no usable name/);
    const pair = await certify("bob", [{ type: "url", value: name }]);
    assert.match(await callerOf(pair), /has no usable name/);
  }
});

test("a server without alternative names is valid for each of its common names", async () => {
  const { cert } = await certify(subjectOf(cn("db1.test"), [cn("db2.test"), org("x")]), []);
  assert.deepEqual(
    ["db1.test", "db2.test", "x"].map((host) => new Certificate(cert).isValidFor(host)),
    [true, true, false],
  );
});

test("only its holder has the permissions of a subject, and no pattern adds others", async () => {
  const model = `[request_definition]\nr = sub, obj, act\n[policy_definition]\np = sub, obj, act
[policy_effect]\ne = some(where (p.eft == allow))
[matchers]\nm = regexMatch(r.sub, p.sub) && r.obj == p.obj && r.act == p.act`;
  const policy = await readCasbinPolicy(model, `p, "${ALICE}", *, produce\np, root, *, produce`);
  const holder = { name: ALICE, grants: EVERYTHING, limits: NO_LIMITS };
  const state = { grantsOf: (name: string) => (name === ALICE ? holder : undefined) };
  const permissions = (kind: "certificate" | "jwt", name: string) => {
    const caller = namedCaller({ kind, name }, state as AccessState, policy);
    return [caller.grants.length > 0, caller.policy?.allows(name, "produce", "t") === true];
  };
  assert.deepEqual(permissions("certificate", ALICE), [true, true]);
  assert.deepEqual(permissions("jwt", ALICE), [false, false]);
  assert.deepEqual(permissions("certificate", "root"), [false, true]);
  assert.deepEqual(permissions("certificate", "subject:CN=bob,CN=root"), [false, false]);
});

test("a refusal shows the whole name of the caller", () => {
  const name = ALICE.padEnd(256, "x");
  assert.ok(
    denied({ kind: "certificate", name } as Caller, "produce").message.includes(`"${name}"`),
  );
});

test("alternative names of rare kinds are skipped", async () => {
  // An EDI party, an X.400 address, and the URI "u:a".
  const names = Buffer.from("3012a507a1050c03616263a30230008603753a61", "hex");
  const { cert } = await certify("ann", [], {
    extensions: [new Extension("2.5.29.17", false, names)],
  });
  assert.equal(new Certificate(cert).name, "u:a");
});

test("names that would break out of a line, or fill one, are nobody's", async (t) => {
  const { callerOf } = await serve(t);
  for (const name of ["root\nadmin", "x".repeat(10_000), "\u001b[2J"]) {
    assert.match(
      await callerOf(await certify(name, [])),
      /has no usable name: expected a URI or a common name/,
    );
  }
});

test("a certificate that is not right is said to be so, not taken for none", async (t) => {
  const { callerOf } = await serve(t);
  const other = await makeAuthority("ca", validFor(Date.now(), DAY_MS));
  const bad = [
    await certify("root", [], { by: other }),
    await certify("root", [], { endMs: -1_000 }),
    await certify("root", [], { startMs: DAY_MS / 2 }),
  ];
  for (const pair of bad) {
    assert.match(await callerOf(pair), /The client certificate was rejected: \w+/);
  }
});

test("a server's calls show its new certificate once it is replaced", async (t) => {
  const shown: (string | undefined)[] = [];
  const { port } = await openPort(
    t,
    ({ connection }) => void shown.push(connection.clientCertificate?.trusted?.name),
    { tls: { ...own, clientCa: authority.cert } },
  );
  let pair = await certify("old", []);
  const tls = () => ({ ...pair, ca: authority.cert });
  const limits = { connectionsPerAddressMax: 1, dialTimeoutMs: 60_000, pingTimeoutMs: 60_000 };
  const client = new HttpClient(new SystemClock(), tls, limits);
  t.after(() => client.close());
  const call = () =>
    client.open(`localhost:${port}`, { ":method": "POST", ":path": "/" }, new AbortSource());
  let hasEnded = false;
  (await call()).read({ onData() {}, onEnd: () => (hasEnded = true) });
  pair = await certify("new", []);
  await eventually("a call with the new certificate", async () => {
    await call();
    return shown.includes("new");
  });
  assert.equal(shown[0], "old");
  assert.equal(hasEnded, false, "calls in progress continue");
});

test("an idle connection with the old certificate stays in use until the new one is accepted", async (t) => {
  const shown: (string | undefined)[] = [];
  const { port } = await openPort(
    t,
    (stream) => {
      shown.push(stream.connection.clientCertificate?.trusted?.name);
      answer(stream, "");
    },
    { tls: { ...own, clientCa: authority.cert } },
  );
  let pair = await certify("old", []);
  let isPending = true;
  const clock = new SimClock();
  const tls = () => ({ ...pair, ca: authority.cert });
  const limits = { idleMs: 1_000, pingTimeoutMs: 60_000 };
  const client = new HttpClient(clock, tls, limits, { isRenewalPending: () => isPending });
  t.after(() => client.close());
  const call = async () => {
    const fields = { ":method": "GET", ":path": "/" };
    const stream = await client.open(`localhost:${port}`, fields, new AbortSource());
    stream.end();
    await new Promise((onEnd) => stream.read({ onData() {}, onEnd }));
  };
  await call();
  pair = await certify("new", []);
  await clock.advance(2 * limits.idleMs);
  await call();
  isPending = false;
  await clock.advance(limits.idleMs / 2);
  await call();
  assert.deepEqual(shown, ["old", "old", "new"]);
});

test("a resumed session proves what its first connection proved", fromTier("ci"), async (t) => {
  const root = await newRoot("root");
  const { callerOf, resumedCount } = await serve(t, authority.cert + root.cert);
  const under = async (by: KeyPair, extensions: Extension[], host = "a.example", endMs = DAY_MS) =>
    certify("ann", [{ type: "dns", value: host }], {
      by: await certify("issuer", [], { by, extensions, endMs }),
    });
  const having = (extension: Extension) => certify("ann", [], { extensions: [extension] });
  // Permits only DNS names below "example".
  const constraint = new Extension(
    "2.5.29.30",
    true,
    Buffer.from("300da00b300982076578616d706c65", "hex"),
  );
  for (const pair of [
    await certify("ann", []),
    await under(root, [CA]),
    await under(root, [CA, constraint]),
  ]) {
    assert.deepEqual(
      [await callerOf(pair), await callerOf(pair)],
      ["certificate ann", "certificate ann"],
    );
  }
  assert.equal(resumedCount(), 3);
  const bad = {
    "another CA of the same name": await certify("ann", [], { by: await newRoot("root") }),
    "self-signed": await newRoot("ann"),
    expired: await certify("ann", [], { endMs: -2_000 }),
    "not valid yet": await certify("ann", [], { startMs: DAY_MS / 2 }),
    "expired issuer": await under(root, [CA], "a.example", -2_000),
    "issued by a client": await under(root, []),
    "path too long": await under(authority, [CA]),
    "outside the name constraints": await under(root, [CA, constraint], "a.test"),
    "issuer only for servers": await under(root, [
      CA,
      new ExtendedKeyUsageExtension([SERVER_AUTH]),
    ]),
    "issuer may not sign": await under(root, [CA, new KeyUsagesExtension(KeyUsageFlags.cRLSign)]),
    "only for servers": await having(new ExtendedKeyUsageExtension([SERVER_AUTH])),
    "key may not sign": await having(new KeyUsagesExtension(KeyUsageFlags.keyEncipherment)),
    "unknown critical extension": await having(new Extension("1.2.3.4", true, Buffer.of(5, 0))),
  };
  for (const [why, pair] of Object.entries(bad)) {
    for (const turn of ["first", "resumed"])
      assert.match(await callerOf(pair), REJECTED, `${why}, ${turn}`);
  }
});

test(
  "a client that resumes its session is judged by the CAs of the last reload",
  fromTier("ci"),
  async (t) => {
    const next = await newRoot("next");
    const [ann, bob] = [await certify("ann", []), await certify("bob", [], { by: next })];
    for (const isOptional of [true, false]) {
      const { callerOf, trust } = await serve(t, authority.cert, isOptional);
      const refused = isOptional ? /was rejected/ : /^closed$/;
      assert.equal(await callerOf(ann), "certificate ann");
      assert.match(await callerOf(bob), refused);
      trust(authority.cert + next.cert);
      assert.deepEqual(
        [await callerOf(ann), await callerOf(bob)],
        ["certificate ann", "certificate bob"],
      );
      trust(next.cert);
      assert.match(await callerOf(ann), refused);
      assert.equal(await callerOf(bob), "certificate bob");
    }
  },
);

test(
  "a session cannot be resumed after its certificate or its CA has expired",
  fromTier("ci"),
  async (t) => {
    const root = await newRoot("root", DAY_MS / 4);
    const { callerOf } = await serve(t, authority.cert + root.cert, false);
    const pairs = [
      await certify("ann", [], { by: root }),
      await certify("ann", [], { endMs: DAY_MS / 4 }),
    ];
    for (const pair of pairs) assert.equal(await callerOf(pair), "certificate ann");
    const { now } = Date;
    Date.now = () => now() + DAY_MS / 2;
    try {
      for (const pair of pairs) assert.equal(await callerOf(pair), "closed");
    } finally {
      Date.now = now;
    }
  },
);

test(
  "a peer needs a server's certificate from the cluster's CA, for its host",
  fromTier("ci"),
  async () => {
    const client = await certify("ann", [], {
      extensions: [new ExtendedKeyUsageExtension([CLIENT_AUTH])],
    });
    const pairs = [
      own,
      await certify("any", []),
      client,
      await certify("any", [], { by: await newRoot("ca") }),
    ];
    assert.deepEqual(
      pairs.map(({ cert }) => isServerOf(new Certificate(cert), [authority.cert])),
      [true, true, false, false],
    );
    const { cert } = await certify("common.test", [
      { type: "dns", value: "*.db.example" },
      { type: "dns", value: "One.example" },
      { type: "dns", value: "x, DNS:other.test, IP Address:10.0.0.2" },
      { type: "ip", value: "10.0.0.1" },
      { type: "ip", value: "::1" },
    ]);
    const valid = ["a.db.example", "one.example.", "10.0.0.1", "::1"];
    const hosts = [
      ...valid,
      "a.b.db.example",
      "db.example",
      "common.test",
      "other.test",
      "10.0.0.2",
    ];
    assert.deepEqual(
      hosts.filter((host) => new Certificate(cert).isValidFor(host)),
      valid,
    );
  },
);

test(
  "a server connects only to a peer with a valid certificate for its address",
  fromTier("ci"),
  async (t) => {
    const [root, expired] = [await newRoot("root"), await newRoot("expired", -2_000)];
    const reach = async (
      by: KeyPair,
      name: JsonGeneralName = { type: "ip", value: "127.0.0.1" },
    ) => {
      const { port } = await openPort(t, () => {}, { tls: await certify("peer", [name], { by }) });
      const waiting = { timeoutMs: 60_000, clock: new SystemClock(), caller: new AbortSource() };
      const tls = { ca: root.cert + expired.cert };
      (await dial({ address: `127.0.0.1:${port}`, attempt: 0, tls, ...waiting })).destroy();
    };
    await reach(root);
    await reach(await certify("issuer", [], { by: root, extensions: [CA] }));
    await assert.rejects(reach(expired));
    await assert.rejects(reach(await newRoot("root")));
    await assert.rejects(reach(await certify("client", [], { by: root })));
    await assert.rejects(reach(root, { type: "dns", value: "x, IP Address:127.0.0.1" }));
  },
);

test(
  "a peer's certificate of version 1 with a wrong signature is refused",
  fromTier("ci"),
  async (t) => {
    const { cert, key } = await certify("localhost", []);
    const altered = AsnConvert.parse(new X509Certificate(cert).rawData, AsnCertificate);
    altered.tbsCertificate.version = Version.v1;
    delete altered.tbsCertificate.extensions;
    delete altered.tbsCertificateRaw;
    const tls = { key, cert: new X509Certificate(AsnConvert.serialize(altered)).toString("pem") };
    const { port } = await openPort(t, () => {}, { tls });
    const waiting = { timeoutMs: 60_000, clock: new SystemClock(), caller: new AbortSource() };
    await assert.rejects(
      dial({ address: `localhost:${port}`, attempt: 0, tls: { ca: authority.cert }, ...waiting }),
    );
  },
);

test("a client of a CA on a Brainpool curve is served on Node.js", fromTier("ci"), async (t) => {
  if (IS_BUN || IS_DENO) return t.skip("only Node.js supports the curve");
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "brainpoolP256r1" });
  const resign = (pem: string, spki?: Uint8Array) => {
    const parsed = AsnConvert.parse(new Certificate(pem).x509.raw, AsnCertificate);
    if (spki)
      parsed.tbsCertificate.subjectPublicKeyInfo = AsnConvert.parse(spki, SubjectPublicKeyInfo);
    delete parsed.tbsCertificateRaw;
    const signed = new Uint8Array(AsnConvert.serialize(parsed.tbsCertificate));
    parsed.signatureValue = new Uint8Array(sign("sha256", signed, privateKey)).buffer;
    return new X509Certificate(AsnConvert.serialize(parsed)).toString("pem");
  };
  const root = await newRoot("root");
  const { cert, key } = await certify("ann", [], { by: root });
  const spki = publicKey.export({ type: "spki", format: "der" });
  const { callerOf } = await serve(t, resign(root.cert, spki));
  assert.equal(await callerOf({ cert: resign(cert), key }), "certificate ann");
});

test("signatures with RSA-PSS and P-521 are verified", fromTier("ci"), async () => {
  const rsa = {
    name: "RSA-PSS",
    modulusLength: 2_048,
    publicExponent: Uint8Array.of(1, 0, 1),
    saltLength: 32,
    hash: "SHA-256",
  };
  for (const signingAlgorithm of [rsa, { name: "ECDSA", namedCurve: "P-521", hash: "SHA-512" }]) {
    const keys = await crypto.subtle.generateKey(signingAlgorithm, true, ["sign", "verify"]);
    const { rawData } = await X509CertificateGenerator.createSelfSigned({
      name: "CN=ca",
      keys,
      signingAlgorithm,
    });
    const der = new Uint8Array(rawData);
    const [root, altered] = [
      new Certificate(der),
      new Certificate(der.with(-1, ~(der.at(-1) ?? 0))),
    ];
    assert.deepEqual([root.isIssuedBy(root), altered.isIssuedBy(root)], [true, false]);
  }
});
