// @tiers ci
// @runtimes bun node deno

import "reflect-metadata";
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { PemConverter, X509Certificate, X509CertificateGenerator } from "@peculiar/x509";
import { DAY_MS } from "../../src/base/units.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../src/cli/commands/cert.ts";
import { Certificate, loadCertificateLibrary } from "../../src/platform/certificate.ts";
import { IS_BUN, IS_DENO } from "../../src/platform/runtime.ts";
import { printSubject } from "../../src/server/expiries.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

/** Self-signed CAs that not every runtime can create. */
const P521_WITH_SHA256 = `-----BEGIN CERTIFICATE-----
MIIB+TCCAVqgAwIBAgIUR+EOdzKrm0ync62XtcJRA0iwM/4wCgYIKoZIzj0EAwIw
DTELMAkGA1UEAwwCY2EwIBcNMjcwMTA0MTcyODM5WhgPMjEyNjEyMTExNzI4Mzla
MA0xCzAJBgNVBAMMAmNhMIGbMBAGByqGSM49AgEGBSuBBAAjA4GGAAQBSkI3duqW
tEK3tA9SuDY1VwMKk/Y8HqL4F1ua9rH2kOazUG3ZMLeJRCpai1oKj979yOsl/Hkp
67bj49CI5UbKIK4BA5Mag7kFvIEz4lQJVIWPqKmSleuQKXJFKrdzaqLoBDtLFGBl
vOhqbfCSpHFnARjKJn2pMLH2yfzl4ugoj2QlIvKjUzBRMB0GA1UdDgQWBBTjP9CU
LL276ViArR79zrKfx4P84TAfBgNVHSMEGDAWgBTjP9CULL276ViArR79zrKfx4P8
4TAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA4GMADCBiAJCAe27GA7XGVUh
Aqqgn0n/3Gomh36g8VR2euko/C+jw4uQoO6QY5K/NvZo6bTiZ44djc2ESI4B4eRU
OpczCUFajearAkIA9ZY6Bob/Lh/ArTRwr7Nhi3YgqzdUgcEhX+gCIhHZwTx8B8hh
Wg2UQ8UzDRW1+11nKZMxtMTZjG6Tf3oszCL49VU=
-----END CERTIFICATE-----
`;
const BRAINPOOL = `-----BEGIN CERTIFICATE-----
MIIBcTCCARigAwIBAgIUaHn/qQTigEv4OQmbMhbGHbdkb3IwCgYIKoZIzj0EAwIw
DTELMAkGA1UEAwwCY2EwIBcNMjcwMTA0MTcyODM5WhgPMjEyNjEyMTExNzI4Mzla
MA0xCzAJBgNVBAMMAmNhMFowFAYHKoZIzj0CAQYJKyQDAwIIAQEHA0IABFOXxBgl
2+wDQEwBTekGdh673hRkpppkFMFccTIteL4gERwZA7r8du3h4A3HQrQ+Ry289ww6
uRoQQGQiS1K1mqKjUzBRMB0GA1UdDgQWBBSEufcvcR+QH5c5A7QM3b1xa//+GTAf
BgNVHSMEGDAWgBSEufcvcR+QH5c5A7QM3b1xa//+GTAPBgNVHRMBAf8EBTADAQH/
MAoGCCqGSM49BAMCA0cAMEQCIBRTxdPoCtXAXpVssvqTeNpjs1LYVSAH8CxqJo2P
VnIpAiB80XhYjhvNb0v80oOeH/kB8ewm4NyWrl0W4Xk/HXPRRQ==
-----END CERTIFICATE-----
`;
/** The common names are of the type BMPString: the CA "Büro", and its client "Müller". */
const BMP_CA = `-----BEGIN CERTIFICATE-----
MIIBWDCB/6ADAgECAhRcyVgmZorha9gshF7iexKSLnBNKzAKBggqhkjOPQQDAjAT
MREwDwYDVQQDHggAQgD8AHIAbzAgFw0yNzAxMDQxODAzMTdaGA8yMTI2MTIxMTE4
MDMxN1owEzERMA8GA1UEAx4IAEIA/AByAG8wWTATBgcqhkjOPQIBBggqhkjOPQMB
BwNCAAS3q8XCCmfwGtCQyeftHzeS5eKsqJR0SPoQGqG3t/cAX6TA96taNcPspgww
FmcWGi1+QFY1xA7YCiK/hAbDpSt2oy8wLTAMBgNVHRMEBTADAQH/MB0GA1UdDgQW
BBSRiz8qQJW+nsaTCu0vqVJCSJ20oDAKBggqhkjOPQQDAgNIADBFAiB8INFrFPdj
MOdG6laXHKLBoPgi/Ek1vtYy6k/YhfSzggIhAKM2WgoN+TRY/WZV2zCetbZokMEK
L2VK5Abakg57b6cf
-----END CERTIFICATE-----
`;
const BMP_CLIENT = `-----BEGIN CERTIFICATE-----
MIIBfDCCASGgAwIBAgIUGyfQZ4iAPsE092ZKx6MnDnw+zawwCgYIKoZIzj0EAwIw
EzERMA8GA1UEAx4IAEIA/AByAG8wIBcNMjcwMTA0MTgwMzE3WhgPMjEyNjA5MDIx
ODAzMTdaMBcxFTATBgNVBAMeDABNAPwAbABsAGUAcjBZMBMGByqGSM49AgEGCCqG
SM49AwEHA0IABGJcqLSj0sjN9wyADIaE9Gnkf/9pVw69VorhxQpq/oFJvd6or5sU
VDF6+Npq7GjFLniHnV0DNHdDJ42f4hHbSKejTTBLMAkGA1UdEwQCMAAwHQYDVR0O
BBYEFNEJVxPf0sRk7F9EgWfSdHSVIIbqMB8GA1UdIwQYMBaAFJGLPypAlb6expMK
7S+pUkJInbSgMAoGCCqGSM49BAMCA0kAMEYCIQCeBqybZOisQzQd8MR6ns1Draep
IFKBBUoVC2loPi5tdgIhANDlRASnhEL6XQTzv8i1IAWwDAr5vwcjT6s8cRaD7ScC
-----END CERTIFICATE-----
`;

function directory(t: TestContext) {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  return (name: string, text: string) => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
}

async function check(t: TestContext, { cert, key }: KeyPair, ca: string, flags = "") {
  const file = directory(t);
  const { code, stderr } = await runCli([
    ...`serve --check-config ${flags}`.trim().split(" "),
    ...["--tls-cert", file("cert", cert), "--tls-key", file("key", key)],
    ...["--tls-client-ca", file("ca", ca)],
    ...["--cluster-secret-file", file("secret", "secret".repeat(10))],
  ]);
  return `${code} ${stderr}`;
}

/** Turns a self-signed CA into an intermediate one. */
async function under(root: KeyPair, { cert, key }: KeyPair): Promise<KeyPair> {
  const signingAlgorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const der = PemConverter.decodeFirst(root.key);
  const signingKey = await crypto.subtle.importKey("pkcs8", der, signingAlgorithm, false, ["sign"]);
  const { subject, publicKey, extensions, notBefore, notAfter } = new X509Certificate(cert);
  const signed = await X509CertificateGenerator.create({
    ...{ subject, publicKey, extensions, notBefore, notAfter, signingKey, signingAlgorithm },
    issuer: new X509Certificate(root.cert).subject,
  });
  return { cert: `${signed.toString("pem")}\n`, key };
}

const VALID = /^0 proglog: The configuration is valid\n$/;
const CLUSTER =
  "--tls-client-auth request --join 127.0.0.1:8400,127.0.0.1:2,127.0.0.1:3 --bootstrap-expect 3";

test("a certificate that never expires works in every call that reports on it", async (t) => {
  const validity = {
    notBefore: new Date(0),
    notAfter: new Date("9999-12-31T23:59:59Z"),
  };
  const ca = await makeAuthority("ca", validity);
  const own = await makeCertificate("ann", ["127.0.0.1"], ca, validity);
  const dir = makeDirectory();
  const file = directory(t);
  const [cert, key, authority] = [
    file("cert", own.cert),
    file("key", own.key),
    file("ca", ca.cert),
  ];
  const server = await LocalServer.start(dir, {
    "tls-cert": cert,
    "tls-key": key,
    "tls-client-ca": authority,
  });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (words: string) => {
    const tls = ["--tls-ca", authority, "--client-cert", cert, "--client-key", key];
    const { code, stdout, stderr } = await server.run([...words.split(" "), ...tls]);
    assert.equal(code, 0, `${stdout}${stderr}`);
    return `${stdout}`;
  };
  const self = await run("whoami --output json");
  assert.match(self, /"ann"/);
  assert.doesNotMatch(self, /expire/i);
  await run("cluster status --output json");
  await run("cluster servers --output json");
  assert.match(await run(`doctor ${server.address}`), /^ok +certificates/m);
  assert.match(await check(t, own, ca.cert), VALID);
});

test("--check-config refuses CAs without their root only if nothing could connect", async (t) => {
  const validity = validFor(Date.now(), 100 * DAY_MS);
  const [root, other] = [
    await makeAuthority("root", validity),
    await makeAuthority("other", validity),
  ];
  const issuer = await under(root, await makeAuthority("issuer", validity));
  const leaf = await makeCertificate("server", ["127.0.0.1"], issuer, validity);
  const own = { cert: leaf.cert + issuer.cert + root.cert, key: leaf.key };
  const lacking = (code: number) =>
    IS_DENO ? VALID : new RegExp(`^${code} .*--tls-client-ca lacks the root CA of "CN=issuer"`);
  assert.match(await check(t, own, issuer.cert), lacking(2));
  assert.match(await check(t, own, issuer.cert, CLUSTER), lacking(2));
  assert.match(await check(t, own, issuer.cert, "--tls-client-auth request"), lacking(0));
  assert.match(await check(t, own, issuer.cert + other.cert), VALID);
  assert.match(await check(t, own, root.cert), VALID);
  assert.match(await check(t, own, issuer.cert + root.cert, CLUSTER), VALID);
  if (IS_DENO) return;
  const unrelated = await check(t, own, issuer.cert + other.cert, CLUSTER);
  assert.match(unrelated, /^0 .*Warning: --tls-client-ca lacks the root CA of "CN=issuer"/s);
});

test("a CA with an unsupported key is reported, and harms no other in its file", async (t) => {
  const validity = validFor(Date.now(), 100 * DAY_MS);
  const ca = await makeAuthority("ca", validity);
  const own = await makeCertificate("server", ["127.0.0.1"], ca, validity);
  const isSupported = !IS_BUN && !IS_DENO;
  assert.match(await check(t, own, BRAINPOOL), isSupported ? VALID : /^2 .*"CN=ca".* type of key/);
  assert.match(await check(t, own, BRAINPOOL + ca.cert), VALID);
  const rare = new Certificate(BRAINPOOL);
  assert.deepEqual([rare.isIssuedBy(rare), rare.hasHolderOf(rare)], [isSupported, isSupported]);
});

test("a signature with P-521 and SHA-256 is verified", async () => {
  await loadCertificateLibrary();
  const root = new Certificate(P521_WITH_SHA256);
  const der = new Uint8Array(root.x509.raw);
  const altered = new Certificate(der.with(-1, ~(der.at(-1) ?? 0)));
  assert.deepEqual([root.isIssuedBy(root), altered.isIssuedBy(root)], [true, false]);
});

test("names of the type BMPString are read", async (t) => {
  const validity = validFor(Date.now(), 100 * DAY_MS);
  const ca = await makeAuthority("ca", validity);
  const own = await makeCertificate("server", ["127.0.0.1"], ca, validity);
  assert.match(await check(t, own, ca.cert + BMP_CA), VALID);
  const [root, client] = [new Certificate(BMP_CA), new Certificate(BMP_CLIENT)];
  assert.deepEqual([root.isRoot, client.isRoot, client.isIssuedBy(root)], [true, false, true]);
  assert.deepEqual([root.hasHolderOf(root), root.hasHolderOf(client)], [true, false]);
  assert.deepEqual([printSubject(root), client.name], ['"CN=Büro"', "Müller"]);
});
