// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join, resolve } from "node:path";
import { before, test } from "node:test";
import { fetchRuntime } from "../../../scripts/build/compile.ts";
import {
  makeFolder,
  removeFolder,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { ClientProject } from "./client-project.ts";
import { checksums, RELEASE } from "./release-folder.ts";

// Goal: the client works with Node.js 20, TypeScript and Bun's bundler. Method: install it in a project, and use that.

const OLDEST_NODE = "20.3.0";
const PRINTED = "a,b,c,live true function function\n";

const oldestNode = () =>
  fetchRuntime(`node-${process.platform}-${process.arch}`, OLDEST_NODE, "bin/node");

const project = new ClientProject("client-project");
before(() => project.install({ withBundlers: false }));

test("the client runs on Node.js 20, as installed and as bundled by Bun", async (t) => {
  const dir = makeFolder("npm-client");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeFolder(dir);
  });
  const url = `http://${server.address}`;
  const node = oldestNode();
  const bun = resolve("node_modules/.bin/bun");
  await project.run(bun, "build", "client.js", "--target=node", "--outfile=bundled.js");
  for (const program of ["client", "bundled"]) {
    const output = await project.run(node, `${program}.js`, url, program);
    assert.equal(output, PRINTED);
  }
  for (const name of ["server", "testing"]) {
    const loading = project.run(node, "--input-type=module", "-e", `import "proglog/${name}"`);
    await assert.rejects(loading, /requires Node\.js 22\.18 or later/);
  }
});

test("the client-only package installs on Node.js 20 without warnings or other packages", async (t) => {
  const cwd = realpathSync(mkdtempSync(join(tmpdir(), "proglog-client-")));
  const server = await ServerProcess.start(join(cwd, "data"));
  t.after(() => server.kill().then(() => removeFolder(cwd)));
  const name = [...checksums().keys()].find((file) => /^proglog-client-.*\.tgz$/.test(file)) ?? "";
  writeFileSync(join(cwd, "package.json"), '{ "type": "module" }');
  const node = oldestNode();
  // With these flags, a warning about engines is an error, and so is a download.
  const flags = ["--engine-strict", "--offline", "--no-audit", `--cache=${join(cwd, "cache")}`];
  const env = { PATH: `${dirname(node)}${delimiter}${process.env["PATH"]}` };
  const { code, stderr } = await runCommand(["install", ...flags, join(RELEASE, name)], {
    command: "npm",
    cwd,
    env,
  });
  assert.equal(code, 0, stderr);
  assert.deepEqual(readdirSync(join(cwd, "node_modules")).sort(), [
    ".package-lock.json",
    "proglog",
  ]);
  cpSync(join(project.dir, "client.js"), join(cwd, "client.js"));
  assert.equal(
    await project.run(node, join(cwd, "client.js"), `http://${server.address}`, "alone"),
    PRINTED,
  );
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
