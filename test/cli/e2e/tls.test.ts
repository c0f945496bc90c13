// @runtimes bun node deno

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { type Certificates, makeCertificates } from "../../support/certificates.ts";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { eventually } from "../../support/eventually.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: TLS from flags and files to the command line. Method: certificates of a CA made for the test.
let dir = "";
let made: Certificates;
before(() => {
  dir = makeDirectory();
  made = makeCertificates();
  put("ca.pem", made.ca);
  put("server.pem", made.server.cert);
  put("server.key", made.server.key);
  put("client.pem", made.client.cert);
  put("client.key", made.client.key);
  put("stranger.pem", made.stranger.cert);
  put("stranger.key", made.stranger.key);
});
after(() => {
  killLeftovers();
  removeDirectory(dir);
});

function path(name: string): string {
  return join(dir, name);
}

function put(name: string, pem: string): void {
  writeFileSync(path(name), pem);
}

const SETTINGS = () => ({ "tls-cert": path("server.pem"), "tls-key": path("server.key") });

/** Settings as flags. */
function flagsOf(settings: Readonly<Record<string, string>>): string[] {
  return Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
}

test("over TLS the server is known by its CA only, and refuses plaintext", async () => {
  const server = await LocalServer.start(path("tls"), SETTINGS());
  const trusting = ["--tls-ca", path("ca.pem")];
  const fine = await server.run(["produce", "default", ...trusting], "a\n");
  assert.equal(fine.code, 0, fine.stderr);
  const read = await server.run(["consume", "default", ...trusting]);
  assert.equal(read.stdout.toString(), "a\n");
  const unknown = await server.run(["consume", "default", "--server", `https://${server.address}`]);
  assert.equal(unknown.code, 6, unknown.stderr);
  assert.match(unknown.stderr, /certificate is not trusted; pass its CA certificate with --tls-ca/);
  const plain = await server.run(["consume", "default"]);
  assert.equal(plain.code, 5, plain.stderr);
  assert.match(plain.stderr, /connection lost; .*uses TLS.*https:\/\//);
  await server.stop();
});

test("with a client CA only its clients get in, and they may listen everywhere", async () => {
  const settings = { ...SETTINGS(), "tls-client-ca": path("ca.pem") };
  const server = await LocalServer.start(path("mutual"), settings);
  const trusting = ["--tls-ca", path("ca.pem")];
  const as = (name: string) => [
    "--client-cert",
    path(`${name}.pem`),
    "--client-key",
    path(`${name}.key`),
  ];
  const client = await server.run(["produce", "default", ...trusting, ...as("client")], "a\n");
  assert.equal(client.code, 0, client.stderr);
  for (const args of [
    ["consume", "default"],
    ["topic", "list"],
    ["produce", "default"],
  ]) {
    const nobody = await server.run([...args, ...trusting], "a\n");
    assert.equal(nobody.code, 6, nobody.stderr);
    assert.match(
      nobody.stderr,
      /the server requires a client certificate; pass one with --client-cert/,
    );
    assert.doesNotMatch(nobody.stderr, /SSL/);
  }
  const stranger = await server.run(["consume", "default", ...trusting, ...as("stranger")]);
  assert.notEqual(stranger.code, 0);
  assert.match(stranger.stderr, /--client-cert/);
  await server.stop();
  const everywhere = ["serve", "--check-config", "--listen", "0.0.0.0:0", ...flagsOf(settings)];
  assert.equal((await runCli(everywhere)).code, 0);
});

test("SIGHUP reads certificates and log level again, and keeps the old ones when they are bad", async () => {
  const config = path("reload.toml");
  writeFileSync(config, 'log-level = "info"\nlog-format = "json"\n');
  const server = await RealServer.start(path("reload"), [
    ...flagsOf(SETTINGS()),
    "--config",
    config,
  ]);
  const call = () => server.run(["topic", "get", "default", "--tls-ca", path("ca.pem")]);
  assert.equal((await call()).code, 0);
  const said = () => server.process.stderr;
  const refusals = () =>
    said().split("anything that could not be loaded keeps its previous value").length - 1;
  for (const [at, content] of ["no certificate", ""].entries()) {
    put("server.pem", content);
    process.kill(Number(server.process.child.pid), "SIGHUP");
    await server.process.until(() => refusals() === at + 1);
    assert.equal((await call()).code, 0);
  }
  assert.match(said(), /server\.pem for --tls-cert: it is empty/);
  // From another CA: whoever trusts the old one no longer trusts the server.
  put("server.pem", made.stranger.cert);
  put("server.key", made.stranger.key);
  process.kill(Number(server.process.child.pid), "SIGHUP");
  await server.process.until(() =>
    said().includes("Reloaded the TLS and access control files and the log level"),
  );
  assert.notEqual((await call()).code, 0);
  put("server.pem", made.server.cert);
  put("server.key", made.server.key);
  writeFileSync(config, 'log-level = "error"\nlog-format = "json"\n');
  process.kill(Number(server.process.child.pid), "SIGHUP");
  await eventually("the command to succeed", async () => (await call()).code, { is: 0 });
  // After Deno's `ChildProcess.kill`, further signals and the exit code are lost.
  process.kill(Number(server.process.child.pid), "SIGTERM");
  const { code, stderr } = await server.process.ended;
  assert.equal(code, 0);
  assert.doesNotMatch(stderr, /is stopping/, "the level was raised");
});
