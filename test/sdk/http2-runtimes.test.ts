// @tiers ci
// @runtimes node

// Goal: every runtime uses HTTP/2, unless the program or its environment has customized `fetch`. Method: a program appends
// through a gateway that counts the requests of each version.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";
import { makeCertificates } from "../support/certificates.ts";
import { startGateway } from "./gateway.ts";
import { useServer } from "./support.ts";

let serverUrl: string;
useServer((_log, server) => {
  serverUrl = server.address;
});

const certificates = makeCertificates();
const dir = mkdtempSync(join(tmpdir(), "proglog-http2-"));
const caFile = join(dir, "ca.pem");
writeFileSync(caFile, certificates.ca);
after(() => rmSync(dir, { recursive: true, force: true }));

const deno = (...flags: string[]) => [resolve("node_modules/.bin/deno"), "run", "-R", ...flags];
const RUNTIMES = {
  "Node.js": () => [process.execPath],
  Bun: () => [resolve("node_modules/.bin/bun")],
  Deno: () => deno("--allow-net", "--allow-env"),
};

async function run([command = "", ...flags]: string[], url: string, mode: string, variables = {}) {
  const trust = command.endsWith("deno") ? "DENO_CERT" : "NODE_EXTRA_CA_CERTS";
  const env = { PATH: process.env["PATH"], DENO_DIR: dir, [trust]: caFile, ...variables };
  const args = [...flags, "test/sdk/http2-app.js", url, mode];
  const { stdout } = await promisify(execFile)(command, args, { env, timeout: 60_000 });
  assert.equal(stdout, "appended");
}

for (const [name, command] of Object.entries(RUNTIMES)) {
  for (const certificate of [undefined, certificates.server]) {
    const title = `${name} ${certificate ? "with" : "without"} TLS`;
    test(`${title} uses HTTP/2 while fetch is not customized, and exits after its last call`, async (t) => {
      const gateway = await startGateway(t, serverUrl, { certificate });
      await run(command(), gateway.url, "http2");
    });

    test(`${title} appends through an HTTP/1.1 gateway`, async (t) => {
      const gateway = await startGateway(t, serverUrl, { certificate, hasHttp2: false });
      await run(command(), gateway.url, "plain");
    });
  }

  test(`${name} keeps a fetch that was replaced before the import`, async (t) => {
    const gateway = await startGateway(t, serverUrl);
    await run(command(), gateway.url, "wrapped");
    assert.equal(gateway.http2Sockets.length, 0);
  });
}

for (const name of ["Node.js", "Bun", "Deno"] as const) {
  test(`${name} does not bypass the proxy of its environment`, async (t) => {
    const [gateway, proxy] = [await startGateway(t, serverUrl), await startGateway(t, serverUrl)];
    const variables = { HTTP_PROXY: new URL(proxy.url).origin, NODE_USE_ENV_PROXY: "1" };
    await run(RUNTIMES[name](), gateway.url, "plain", variables);
    assert.deepEqual([gateway.http1Count, gateway.http2Sockets.length], [0, 0]);
  });
}

test("a connection leaves no interval for fake timers to find, and opens after they have dropped a tick", async (t) => {
  const gateway = await startGateway(t, serverUrl);
  await run(RUNTIMES["Node.js"](), gateway.url, "fake timers");
});

test("no call uses a connection with a certificate for another name, even if the runtime accepts it", async (t) => {
  const validity = validFor(Date.now(), 86_400_000);
  const authority = await makeAuthority("ca", validity);
  const certificate = await makeCertificate("other", ["other.test"], authority, validity);
  const gateway = await startGateway(t, serverUrl, { certificate });
  await run(RUNTIMES["Node.js"](), gateway.url, "plain", { NODE_TLS_REJECT_UNAUTHORIZED: "0" });
  assert.equal(gateway.http2Count, 0);
});

test("Deno needs no permission besides that for the server", async (t) => {
  const gateway = await startGateway(t, serverUrl);
  await run(deno(`--allow-net=${new URL(gateway.url).host}`), gateway.url, "plain");
  assert.equal(gateway.http2Sockets.length, 0);
});
