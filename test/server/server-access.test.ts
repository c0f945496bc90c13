import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { chmod, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { SignJWT } from "jose";
import { AccessState } from "../../src/access/access-state.ts";
import { mayDo } from "../../src/access/caller.ts";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";
import type { Node } from "../../src/cluster/node.ts";
import { Certificate } from "../../src/platform/certificate.ts";
import { SystemClock, SystemRandom } from "../../src/platform/runtime.ts";
import { markOfFiles } from "../../src/server/access-files.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { requestLogLevel } from "../../src/server/log-level-request.ts";
import { ServerAccess } from "../../src/server/server-access.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const MODEL = [
  "[request_definition]\nr = sub, obj, act\n[policy_definition]\np = sub, obj, act",
  "[policy_effect]\ne = some(where (p.eft == allow))",
  "[matchers]\nm = r.sub == p.sub && r.obj == p.obj && r.act == p.act\n",
].join("\n");

type Texts = Readonly<Record<string, string>>;

/** The access of a server without tokens and grants. @param files their content, by the names of their settings */
async function open(t: TestContext, files: Texts, more: Texts = {}) {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const write = async (texts: Texts) => {
    for (const [name, text] of Object.entries(texts)) await writeFile(join(dir, name), text);
  };
  await write(files);
  const paths = Object.fromEntries(Object.keys(files).map((name) => [name, join(dir, name)]));
  const { settings } = resolveSettings({ flags: { ...paths, ...more }, env: {} });
  const cluster = { access: { state: new AccessState(), isCurrent: true }, members: () => [] };
  const node = () => ({ cluster }) as unknown as Node;
  const access = new ServerAccess(
    settings,
    new SystemClock(),
    new SystemRandom(),
    SILENT_LOGGER,
    node,
  );
  await access.read();
  const callerOf = async (jwt: string) =>
    await access.control.identify({ headers: { authorization: `Bearer ${jwt}` }, connection: {} });
  return { access, settings, dir, write, callerOf };
}

async function newIssuer() {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const jwt = await new SignJWT({ sub: "ann", aud: "proglog" })
    .setProtectedHeader({ alg: "EdDSA" })
    .setExpirationTime("1h")
    .sign(privateKey);
  return { keys: JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }), jwt };
}

async function newTlsFiles() {
  const validity = validFor(Date.now(), DAY_MS);
  const authority = await makeAuthority("ca", validity);
  const { cert, key } = await makeCertificate("server", ["localhost"], authority, validity);
  return { "tls-cert": cert, "tls-key": key, "tls-client-ca": authority.cert };
}

test("a reload fetches the keys for JWTs again, and keeps the last ones if that fails", async (t) => {
  const [old, next] = [await newIssuer(), await newIssuer()];
  let published: string | undefined = old.keys;
  const provider = createServer((_request, response) => {
    response.writeHead(published === undefined ? 503 : 200, { connection: "close" }).end(published);
  }).listen(0, "127.0.0.1");
  t.after(() => provider.close());
  await once(provider, "listening");
  const address = `http://127.0.0.1:${(provider.address() as AddressInfo).port}/keys`;
  const { access, callerOf } = await open(t, {}, { "jwt-keys": address });
  assert.equal((await callerOf(old.jwt)).name, "ann");

  published = undefined;
  await access.read();
  await access.renewKeys();
  assert.equal((await callerOf(old.jwt)).name, "ann");

  published = next.keys;
  await access.read();
  await access.renewKeys();
  await assert.rejects(callerOf(old.jwt), { reason: "CREDENTIALS_INVALID" });
  assert.equal((await callerOf(next.jwt)).name, "ann");
});

test("an unusable policy does not keep a withdrawn key in force, nor unusable keys a withdrawn rule", async (t) => {
  const [old, next] = [await newIssuer(), await newIssuer()];
  const files = { "jwt-keys": old.keys, "acl-model": MODEL, "acl-policy": "p, ann, *, consume" };
  const { access, write, callerOf } = await open(t, files);
  assert.equal(mayDo(await callerOf(old.jwt), "consume", "orders"), true);

  await write({ "jwt-keys": next.keys, "acl-policy": "p, ann" });
  await assert.rejects(access.read(), /line 1 of the policy is invalid/);
  await assert.rejects(callerOf(old.jwt), { reason: "CREDENTIALS_INVALID" });
  assert.equal(mayDo(await callerOf(next.jwt), "consume", "orders"), true);

  await write({ "jwt-keys": "", "acl-policy": "p, ann, news, consume" });
  await assert.rejects(access.read(), /it contains no public key/);
  assert.equal(mayDo(await callerOf(next.jwt), "consume", "orders"), false);
});

test("certificates, CAs and secrets are replaced independently of each other", async (t) => {
  const [old, next] = [await newTlsFiles(), await newTlsFiles()];
  const files = {
    ...old,
    "cluster-ca": old["tls-client-ca"],
    "cluster-secret-file": "s".repeat(32),
  };
  const { access, write } = await open(t, files);
  const has = (pem: unknown, part: string) => String(pem).includes(part.trim());

  const ca = next["tls-client-ca"];
  await write({ "tls-key": "", "cluster-secret-file": "", "tls-client-ca": ca, "cluster-ca": ca });
  await assert.rejects(access.read(), /--tls-key: it is empty; .* it contains no secret/);
  assert.ok(has(access.tls?.cert, old["tls-cert"]));
  for (const trusted of [access.tls?.clientCa, access.clientTls?.ca]) {
    assert.deepEqual([has(trusted, old["tls-client-ca"]), has(trusted, ca)], [false, true]);
  }

  await write({ ...next, "tls-client-ca": "" });
  await assert.rejects(access.read(), /--tls-client-ca: it is empty/);
  assert.ok(has(access.tls?.cert, next["tls-cert"]));
  assert.equal(access.tls?.isClientOptional, false);
});

test("files that disappear open nothing, and a change of their permissions is noticed", async (t) => {
  const issuer = await newIssuer();
  const files = {
    ...(await newTlsFiles()),
    "jwt-keys": issuer.keys,
    "cluster-secret-file": "s".repeat(32),
  };
  const { access, settings, dir, callerOf } = await open(t, files);
  const mark = await markOfFiles(settings);
  // The clock of the file system is coarse.
  for (let tries = 0; tries < 10_000 && (await markOfFiles(settings)) === mark; tries += 1) {
    await chmod(join(dir, "jwt-keys"), 0o600);
  }
  assert.notEqual(await markOfFiles(settings), mark);

  const { tls } = access;
  for (const name of Object.keys(files)) await rm(join(dir, name));
  await assert.rejects(access.read(), { name: "SettingError" });
  assert.deepEqual(
    [access.tls, access.trust.isConfigured, access.control.isGuarded],
    [tls, true, true],
  );
  assert.equal((await callerOf(issuer.jwt)).name, "ann");
});

test("with --tls-client-auth request, callers need a grant from the start", async (t) => {
  const files = await newTlsFiles();
  const certified = { clientCertificate: { trusted: new Certificate(files["tls-cert"]) } };
  const { access } = await open(t, files, { "tls-client-auth": "request" });
  for (const connection of [{}, certified]) {
    const caller = await access.control.identify({ headers: {}, connection });
    assert.equal(caller.grants.isEmpty, true, caller.name);
  }
  // Where the handshake requires a certificate, its holder has full access until the first grant.
  const { control } = (await open(t, files)).access;
  assert.equal(
    mayDo(await control.identify({ headers: {}, connection: certified }), "admin"),
    true,
  );
});

test("--tls-client-auth request permits a public address, and in a cluster needs a secret or a CA", () => {
  const tls = {
    "tls-cert": "c",
    "tls-key": "k",
    "tls-client-ca": "a",
    "tls-client-auth": "request",
  };
  const resolve = (more: Texts) =>
    resolveSettings({ flags: { ...tls, ...more }, env: {} }).settings;
  assert.equal(resolve({ listen: "0.0.0.0:8400" }).listen.host, "0.0.0.0");
  assert.throws(
    () => resolve({ join: "127.0.0.1:8401" }),
    /--tls-client-auth request in a cluster without/,
  );
  assert.equal(resolve({ join: "127.0.0.1:8401", "cluster-ca": "a" }).join.length, 1);
});

test("SIGHUP applies a new log level although a file cannot be used", {
  skip: process.platform === "win32",
}, async (t) => {
  const dir = makeDirectory();
  const [data, keys] = [join(dir, "data"), join(dir, "keys")];
  await writeFile(keys, (await newIssuer()).keys);
  const server = await RealServer.start(data, ["--jwt-keys", keys, "--log-level", "error"]);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  await writeFile(keys, "");
  await requestLogLevel(data, "info");
  process.kill(Number(server.process.child.pid), "SIGHUP");
  await server.process.until(() => server.process.stderr.includes("The reload was incomplete"));
  assert.match((await server.stop()).stderr, /The server is stopping/);
});
