// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { before, test } from "node:test";
import { startGateway } from "../../sdk/gateway.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { ClientProject } from "./client-project.ts";
import { loadAndBundleEntries } from "./packed.ts";
import { checksums, RELEASE } from "./release-directory.ts";

// Goal: the client works with Node.js, TypeScript and Bun's bundler. Method: install it in a project, and use that.

const PRINTED = "a,b,c,live true function function\n";

/** Appends through a gateway until that has seen HTTP/2 or the client warns, and then once more. */
const BUSY_CLIENT = `
import { connect } from "proglog";

const url = process.argv[2];
const warnings = [];
const log = connect(url, { logger: { warn: (text) => warnings.push(text), error: console.log } });
const topic = log.topic("default");
const hasUsedHttp2 = async () => (await (await fetch(url + "/count")).text()) !== "0";
for (let left = 2_000; left > 0 && warnings.length === 0 && !(await hasUsedHttp2()); left -= 1) {
  await topic.append("a");
}
await topic.append("last");
await log.close();
for (const text of warnings) console.log(text);
`;

const node = process.execPath;
const project = new ClientProject("client-project");
before(() => project.install({ withBundlers: false }));

test("the client runs on Node.js, as installed and as bundled by Bun", async (t) => {
  const dir = makeDirectory("npm-client");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  const url = `http://${server.address}`;
  const bun = resolve("node_modules/.bin/bun");
  await project.run(bun, "build", "client.js", "--target=node", "--outfile=bundled.js");
  for (const program of ["client", "bundled"]) {
    const output = await project.run(node, `${program}.js`, url, program);
    assert.equal(output, PRINTED);
  }
});

test("the client-only package", async (t) => {
  const cwd = realpathSync(mkdtempSync(join(tmpdir(), "proglog-client-")));
  const server = await ServerProcess.start(join(cwd, "data"));
  t.after(() => server.kill().then(() => removeDirectory(cwd)));
  const name = [...checksums().keys()].find((file) => /^proglog-client-.*\.tgz$/.test(file)) ?? "";
  writeFileSync(join(cwd, "package.json"), '{ "type": "module" }');
  // With these flags, a warning about engines is an error, and so is a download.
  const flags = ["--engine-strict", "--offline", "--no-audit", `--cache=${join(cwd, "cache")}`];
  const { code, stderr } = await runCommand(["install", ...flags, join(RELEASE, name)], {
    command: "npm",
    cwd,
  });
  assert.equal(code, 0, stderr);
  const url = `http://${server.address}`;

  await t.test("works without other packages", async () => {
    assert.deepEqual(readdirSync(join(cwd, "node_modules")).sort(), [
      ".package-lock.json",
      "proglog",
    ]);
    cpSync(join(project.dir, "client.js"), join(cwd, "client.js"));
    assert.equal(await project.run(node, join(cwd, "client.js"), url, "alone"), PRINTED);
  });

  await t.test("every entry can be loaded and bundled", () => loadAndBundleEntries(cwd));

  writeFileSync(join(cwd, "busy.js"), BUSY_CLIENT);
  await t.test("uses HTTP/2", async (t) => {
    const gateway = await startGateway(t, url);
    assert.equal(await project.run(node, join(cwd, "busy.js"), gateway.url), "");
    assert.ok(gateway.http2Count > 0);
  });

  await t.test("warns if it cannot load its HTTP/2 client, and continues", async (t) => {
    rmSync(join(cwd, "node_modules/proglog/npm/gen/http"), { recursive: true });
    const gateway = await startGateway(t, url);
    assert.match(
      await project.run(node, join(cwd, "busy.js"), gateway.url),
      /^proglog: Cannot load the HTTP\/2 client.*Cannot find module .*gen\/http\/.*\n$/,
    );
  });
});

test("the declarations have every released type, and records fit the types of the DOM", async () => {
  const compilerOptions = {
    strict: true,
    noEmit: true,
    lib: ["ES2022", "DOM"],
    types: [],
    target: "ES2022",
    module: "NodeNext",
  };
  const config = JSON.stringify({ compilerOptions, files: ["types.ts"] });
  writeFileSync(join(project.dir, "tsconfig.types.json"), config);
  assert.equal(
    await project.run(resolve("node_modules/.bin/tsc"), "-p", "tsconfig.types.json"),
    "",
  );
});
