// @tiers ci
// @runtimes bun node deno

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { Token } from "../../src/access/access-state.ts";
import { DAY_MS } from "../../src/base/units.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../src/cli/commands/cert.ts";
import { Certificate, loadCertificateLibrary } from "../../src/platform/certificate.ts";
import {
  authoritiesInUse,
  describeExpiring,
  expiryMetrics,
  isDue,
} from "../../src/server/expiries.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const days = (count: number) => validFor(Date.now(), count * DAY_MS);
/** The last days of a year. */
const lastDays = (count: number) => validFor(Date.now() - (365 - count) * DAY_MS, 365 * DAY_MS);
const issue = (name: string, by: KeyPair) => makeCertificate(name, ["127.0.0.1"], by, days(90));

async function start(t: TestContext, issuer: KeyPair, clientCa?: string) {
  const dir = makeDirectory();
  const file = (name: string, text: string) => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const { cert, key } = await issue("server", issuer);
  const server = await LocalServer.start(join(dir, "data"), {
    "tls-cert": file("cert", cert),
    "tls-key": file("key", key),
    ...(clientCa && { "tls-client-ca": file("clients", clientCa) }),
  });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (words: string, client?: KeyPair) => {
    const flags = client
      ? ["--client-cert", file("c", client.cert), "--client-key", file("k", client.key)]
      : [];
    const { code, stdout, stderr } = await server.run([
      ...words.split(" "),
      "--tls-ca",
      file("ca", issuer.cert),
      ...flags,
    ]);
    assert.equal(code, 0, `${stdout}${stderr}`);
    return `${stdout}`;
  };
  return {
    run,
    file,
    address: server.address,
    doctor: (client?: KeyPair) => run(`doctor ${server.address}`, client),
  };
}

test("an expiring CA of a bundle is reported only while a client uses it", async (t) => {
  const [old, next] = [
    await makeAuthority("old", lastDays(3)),
    await makeAuthority("next", days(365)),
  ];
  const { run, doctor } = await start(t, next, old.cert + next.cert);
  const ops = await issue("ops", next);
  assert.match(await doctor(ops), /^ok +certificates/m);
  await run("whoami", await issue("billing", old));
  const isReported = async () => (await run("cluster status", ops)).includes('The CA "CN=old"');
  await eventually("the CA is reported", isReported);
  assert.match(await doctor(ops), /^warning +certificates +The CA "CN=old" expires at/m);
  await run("whoami", await issue("billing", next));
  await eventually("the CA is no longer reported", async () => !(await isReported()));
  assert.match(await doctor(ops), /^ok +certificates/m);
});

test("doctor warns of a CA that only clients know, of its own certificate and of tokens", async (t) => {
  const ca = await makeAuthority("old", lastDays(10));
  const { run, file, address } = await start(t, ca);
  const client = await makeCertificate("ops", [], ca, days(6));
  const token = file("token", await run("token create billing --may admin --topic * --expires 6d"));
  const doctor = () => run(`doctor ${address} --token-file ${token}`, client);
  assert.doesNotMatch(await doctor(), /token billing|--client-cert/);
  const { now } = Date;
  t.after(() => {
    Date.now = now;
  });
  Date.now = () => now() + 5 * DAY_MS;
  const printed = await doctor();
  assert.match(printed, /^warning +certificates +The CA "CN=old" expires at/m);
  assert.match(printed, /^warning +certificates +a certificate of --client-cert expires in/m);
  assert.match(printed, /^warning +tokens +token billing expires in/m);
});

test("the metric includes the server's CA and the last CA of each file", async () => {
  await loadCertificateLibrary();
  const [old, next] = [
    await makeAuthority("old", lastDays(3)),
    await makeAuthority("next", days(365)),
  ];
  const daysLeft = async (issuer: KeyPair, ...files: KeyPair[][]) => {
    const authorityFiles = files.map((file) => file.map(({ cert }) => cert));
    const tls = { ...(await issue("server", issuer)), authorityFiles };
    const nowMs = Date.now();
    const [sample] = expiryMetrics(() => ({
      nowMs,
      tls,
      authorities: authoritiesInUse(tls),
      tokens: undefined,
    })).read();
    return Math.round((Number(sample?.value) * 1_000 - nowMs) / DAY_MS);
  };
  assert.equal(await daysLeft(old, [old, next]), 3);
  assert.equal(await daysLeft(next, [old, next]), 90);
  assert.equal(await daysLeft(next, [old], [next]), 3);
});

test("a short-lived CA is reported only when it is due or has expired", async () => {
  const tls = await issue("server", await makeAuthority("ca", days(365)));
  const reports = async (life: number, age: number) => {
    const nowMs = Date.now();
    const { cert } = await makeAuthority("clients", validFor(nowMs - age * DAY_MS, life * DAY_MS));
    const authorities = [new Certificate(cert)];
    const [sample] = expiryMetrics(() => ({ nowMs, tls, authorities, tokens: undefined })).read();
    const daysLeft = Math.round((Number(sample?.value) * 1_000 - nowMs) / DAY_MS);
    return [daysLeft, describeExpiring(authorities, nowMs).length];
  };
  assert.deepEqual(await reports(1, 0.9), [90, 0]);
  assert.deepEqual(await reports(1, 2), [-1, 1]);
  assert.deepEqual(await reports(9, 1), [90, 0]);
  assert.deepEqual(await reports(9, 7), [2, 1]);
  assert.deepEqual(await reports(60, 10), [50, 0]);
});

test("a credential is due near the end of a long life", () => {
  const due = (life: number, age: number) => isDue(0, life * DAY_MS, age * DAY_MS);
  assert.deepEqual([due(365, 352), due(6, 5)], [true, true]);
  assert.deepEqual(
    [due(365, 350), due(6, 3), due(6, 7), due(1, 0.9)],
    [false, false, false, false],
  );
});

test("proglog cert warns of a certificate that outlives its CA", async (t) => {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  assert.doesNotMatch((await runCli(["cert", dir, "--expires", "10d"])).stderr, /outlives/);
  const { code, stderr } = await runCli(["cert", dir, "--client", "ops"]);
  assert.equal(code, 0);
  assert.match(stderr, /ops\.pem outlives its CA/);
});

test("the metric counts a token by its newest secret", () => {
  const token = (...ends: number[]) =>
    ({
      secrets: ends.map((end) => ({ createTimeUs: 0, expireTimeUs: end * DAY_MS * 1_000 })),
    }) as unknown as Token;
  const tokens = [token(30), token(30, 90), token(0)];
  const source = expiryMetrics(() => ({
    nowMs: 29 * DAY_MS,
    tls: undefined,
    authorities: [],
    tokens,
  }));
  assert.deepEqual(source.read(), [{ name: "proglog_tokens_expiring", value: 1 }]);
});
