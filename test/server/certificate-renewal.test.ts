// @tiers ci
// @runtimes bun node deno
// @schedule real-timers

import "reflect-metadata";
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import * as x509 from "@peculiar/x509";
import { AbortSource } from "../../src/base/abortable.ts";
import { DAY_MS } from "../../src/base/units.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../src/cli/commands/cert.ts";
import { HttpClient } from "../../src/http/client.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { eventually } from "../support/eventually.ts";
import { FOR_EVER_MS } from "../support/for-ever.ts";
import { MemoryLogger } from "../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const HOST = "127.0.0.1";
const VALIDITY = validFor(Date.now(), 90 * DAY_MS);
const WARNING = "Cannot connect to a peer with the new certificate";

type Proof = "cluster-secret-file" | "cluster-ca";

/** The certificate and key of a server, and the CA that it trusts. */
interface Files extends KeyPair {
  readonly ca: string;
}

async function issue(authority: KeyPair, host = HOST): Promise<Files> {
  return { ...(await makeCertificate("server", [host], authority, VALIDITY)), ca: authority.cert };
}

async function issueWithoutClientAuth(authority: KeyPair): Promise<Files> {
  const files = await issue(authority);
  const { subject, issuer, publicKey, extensions } = new x509.X509Certificate(files.cert);
  const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const signer = x509.PemConverter.decodeFirst(authority.key);
  const usage = new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]);
  const certificate = await x509.X509CertificateGenerator.create({
    ...VALIDITY,
    subject,
    issuer,
    publicKey,
    signingKey: await crypto.subtle.importKey("pkcs8", signer, algorithm, false, ["sign"]),
    signingAlgorithm: algorithm,
    extensions: [...extensions.filter(({ type }) => type !== usage.type), usage],
  });
  return { ...files, cert: `${certificate.toString("pem")}\n` };
}

/** Starts a server, and a client that keeps one connection to it. */
async function start(t: TestContext, proof: Proof, authority: KeyPair, more = {}) {
  const dir = makeDirectory();
  const file = (name: string) => join(dir, "tls", name);
  const write = (files: Files) => {
    for (const [name, text] of Object.entries(files)) writeFileSync(file(name), text);
  };
  mkdirSync(file(""));
  write(await issue(authority));
  writeFileSync(file("secret"), "s".repeat(32));
  const settings = {
    "tls-cert": file("cert"),
    "tls-key": file("key"),
    "tls-client-ca": file("ca"),
    [proof]: file(proof === "cluster-ca" ? "ca" : "secret"),
    sync: "none",
    ...more,
  };
  const logger = new MemoryLogger();
  const server = await LocalServer.start(join(dir, "data"), settings, logger);
  const tls = { ...(await makeCertificate("ops", [], authority, VALIDITY)), ca: authority.cert };
  const limits = { dialTimeoutMs: FOR_EVER_MS, pingTimeoutMs: FOR_EVER_MS, idleMs: FOR_EVER_MS };
  const client = new HttpClient(new SystemClock(), () => tls, limits);
  t.after(async () => {
    client.close();
    await server.stop();
    removeDirectory(dir);
  });
  return {
    address: server.address,
    countLines: (start: string) =>
      logger.lines.filter(({ message }) => message.startsWith(start)).length,
    replace(files: Files) {
      write(files);
      return server.reloadFiles();
    },
    /** @returns the response in JSON, which may be an error */
    async call(method: string, request: object = {}): Promise<string> {
      const path = `/proglog.v1.${method}`;
      const fields = { ":method": "POST", ":path": path, "content-type": "application/json" };
      const stream = await client.open(server.address, fields, new AbortSource());
      stream.sendWhole(Buffer.from(JSON.stringify(request)));
      const parts: Buffer[] = [];
      await new Promise((onEnd) =>
        stream.read({ onData: (part) => parts.push(Buffer.from(part)), onEnd }),
      );
      return Buffer.concat(parts).toString();
    },
  };
}

const CASES: Readonly<Record<string, readonly [Proof, (ca: KeyPair) => Promise<Files>]>> = {
  "of another CA, with a secret": ["cluster-secret-file", withOtherAuthority],
  "of another CA, with --cluster-ca": ["cluster-ca", withOtherAuthority],
  "without clientAuth, with a secret": ["cluster-secret-file", issueWithoutClientAuth],
  "without clientAuth, with --cluster-ca": ["cluster-ca", issueWithoutClientAuth],
  "for another host": ["cluster-ca", (authority) => issue(authority, "other.example")],
};

async function withOtherAuthority(): Promise<Files> {
  return await issue(await makeAuthority("other", VALIDITY));
}

for (const [name, [proof, renew]] of Object.entries(CASES)) {
  test(`a server keeps its connections and reports the wait after it gets a certificate ${name}`, async (t) => {
    const authority = await makeAuthority("first", VALIDITY);
    const leader = await start(t, proof, authority);
    const topic = { topic: "orders", settings: { replicationFactor: 1 } };
    assert.match(await leader.call("TopicService/CreateTopic", topic), /"orders"/);
    const renewed = await start(t, proof, authority, { join: leader.address });
    const append = () => renewed.call("LogService/Produce", { topic: "orders", records: [{}] });
    const isWaitShown = async (server: typeof leader) =>
      (await server.call("ClusterService/GetStatus")).includes(
        `the new one does not work with ${leader.address}`,
      );
    await eventually("a forwarded append", async () => /appendTime/.test(await append()));
    // Each server opens its connection for reports now.
    for (const server of [leader, renewed]) {
      await eventually("all servers to report", async () => {
        const status = await server.call("ClusterService/GetStatus");
        return status.includes(`"servers":2`) && !/NOT_READY|SERVER_DOWN/.test(status);
      });
    }

    const files = await renew(authority);
    await renewed.replace(files);
    // A CA that was removed from --cluster-ca proves nothing, so the leader can no longer ask for a report.
    const isOtherAuthority = files.ca !== authority.cert;
    const isLeaderRefused = isOtherAuthority && proof === "cluster-ca";
    for (const server of isLeaderRefused ? [renewed] : [renewed, leader]) {
      await eventually("the wait to be reported", () => isWaitShown(server));
    }
    // Connections are scanned several times during this poll.
    const poll = { topic: "orders", lastRecords: 0, wait: "0.5s" };
    assert.match(await renewed.call("LogService/Consume", poll), /resumeOffset/);
    assert.match(await append(), /appendTime/);
    assert.equal(renewed.countLines(WARNING), 1);
    assert.equal(renewed.countLines("A peer is not connected"), 0);

    if (isOtherAuthority) await leader.replace(files);
    else await renewed.replace(await issue(authority));
    await eventually("the wait to end", async () => !(await isWaitShown(renewed)));
    await eventually("a forwarded append", async () => /appendTime/.test(await append()));
    if (isOtherAuthority) assert.equal(renewed.countLines("A peer has accepted the new"), 1);
  });
}
