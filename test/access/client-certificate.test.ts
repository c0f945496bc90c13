// @runtimes bun node

import "reflect-metadata";
import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";
import { connect, createServer, type Server, type TLSSocket } from "node:tls";
import {
  type JsonGeneralName,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { AccessControl } from "../../src/access/access-control.ts";
import { AccessState } from "../../src/access/access-state.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../src/cli/commands/cert.ts";
import { SystemClock } from "../../src/platform/runtime.ts";

const DAY_MS = 86_400_000;
const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

let authority: KeyPair;
let server: Server;
before(async () => {
  const validity = validFor(Date.now(), DAY_MS);
  authority = await makeAuthority("ca", validity);
  const own = await makeCertificate("server", ["localhost"], authority, validity);
  server = createServer({
    ...own,
    ca: authority.cert,
    requestCert: true,
    rejectUnauthorized: false,
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
});
after(() => {
  server.close();
});

/** A client's certificate with these names, by whomever. */
async function certify(
  common: string,
  names: JsonGeneralName[],
  { by = authority, startMs = -DAY_MS, endMs = DAY_MS } = {},
): Promise<KeyPair> {
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const signer = Buffer.from(by.key.replaceAll(/-----[^-]+-----|\s/g, ""), "base64");
  const certificate = await X509CertificateGenerator.create({
    // As a value with its type: as a text it would be read, and quotes in it taken for others.
    subject: [{ CN: [{ utf8String: common } as unknown as string] }],
    issuer: new X509Certificate(by.cert).subject,
    notBefore: new Date(Date.now() + startMs),
    notAfter: new Date(Date.now() + endMs),
    publicKey: keys.publicKey,
    signingKey: await crypto.subtle.importKey("pkcs8", signer, ALGORITHM, false, ["sign"]),
    signingAlgorithm: ALGORITHM,
    extensions: names.length === 0 ? [] : [new SubjectAlternativeNameExtension(names)],
  });
  const key = Buffer.from(await crypto.subtle.exportKey("pkcs8", keys.privateKey));
  const lines = key
    .toString("base64")
    .match(/.{1,64}/g)
    ?.join("\n");
  return {
    cert: certificate.toString("pem"),
    key: `-----BEGIN PRIVATE KEY-----\n${lines}\n-----END PRIVATE KEY-----\n`,
  };
}

/** Whom the server takes the holder for. */
async function callerOf(pair: Partial<KeyPair>): Promise<string> {
  const { port } = server.address() as AddressInfo;
  const accepted = once(server, "secureConnection");
  const client = connect({
    port,
    host: "127.0.0.1",
    servername: "localhost",
    ca: authority.cert,
    ...pair,
  });
  client.on("error", () => {});
  const [connection] = (await accepted) as [TLSSocket];
  const control = new AccessControl({
    clock: new SystemClock(),
    cluster: () => ({ state: new AccessState(), featureLevel: 9, isCurrent: true }),
    administrator: () => undefined,
    isClosed: () => true,
  });
  try {
    const caller = await control.identify({ headers: {}, connection });
    return `${caller.kind} ${caller.name}`;
  } catch (error) {
    return String(error);
  } finally {
    client.destroy();
    connection.destroy();
  }
}

test("a client is called as its certificate says, whatever is in the name", async () => {
  const uri = (value: string): JsonGeneralName => ({ type: "url", value });
  const dns: JsonGeneralName = { type: "dns", value: "a.example" };
  const known: readonly (readonly [string, JsonGeneralName[], string])[] = [
    ["billing", [], "billing"],
    ["billing", [dns], "billing"],
    ["billing", [dns, uri("spiffe://x/orders"), uri("spiffe://x/other")], "spiffe://x/orders"],
    ['Doe, John "JD"', [], 'Doe, John "JD"'],
    ["a", [{ type: "dns", value: "x, URI:root" }], "a"],
    ["a", [uri("spiffe://x/y, URI:root")], "spiffe://x/y, URI:root"],
    ["jürgen@example.com", [], "jürgen@example.com"],
  ];
  for (const [common, names, name] of known) {
    assert.equal(await callerOf(await certify(common, names)), `certificate ${name}`);
  }
  assert.equal(await callerOf({}), "anonymous anonymous");
});

test("names that would break out of a line, or fill one, are nobody's", async () => {
  for (const name of ["root\nadmin", "x".repeat(10_000), "\u001b[2J"]) {
    assert.match(
      await callerOf(await certify(name, [])),
      /has no usable name: expected a URI or a common name/,
    );
  }
});

test("a certificate that is not right is said to be so, not taken for none", async () => {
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
