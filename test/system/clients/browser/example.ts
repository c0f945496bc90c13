import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { removeDirectory } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/free-port.ts";
import { commandsOf, flagsOf, runInShell, startInShell } from "../support/example-readme.ts";
import { runBuildStep } from "../support/test-client.ts";

const README_ADDRESS = "127.0.0.1:8000";
const FILES = ["package.json", "index.html", "fetch.html", "main.js", "tail.js"];

/** Installs the packages of examples/browser and generates its client in a copy in `dir`, as its README says. */
export async function generateExampleClient(dir: string): Promise<void> {
  removeDirectory(dir);
  for (const name of FILES) cpSync(`examples/browser/${name}`, join(dir, name));
  const manifestIn = (path: string) => JSON.parse(readFileSync(`${path}/package.json`, "utf8"));
  for (const [name, version] of Object.entries(manifestIn(dir).dependencies))
    assert.equal(version, manifestIn(`node_modules/${name}`).version, name);
  const { install, generate } = commandsOf("browser");
  await runInShell(`${install}\n${generate}`, { cwd: dir });
}

/** Serves that copy as the README says, but on a free port. @returns its origin, and the README's flags for a server */
export async function serveExample(t: TestContext, dir: string) {
  const { serve, start } = commandsOf("browser");
  const address = `127.0.0.1:${await freePort()}`;
  const manifest = join(dir, "package.json");
  writeFileSync(manifest, readFileSync(manifest, "utf8").replace(README_ADDRESS, address));
  const child = startInShell(start, { cwd: dir });
  const exited = once(child, "exit");
  let printed = "";
  child.stdout.resume();
  child.stderr.on("data", (chunk) => {
    printed += chunk;
  });
  t.after(async () => {
    // esbuild ends with its standard input.
    child.stdin.end();
    await exited;
  });
  const origin = `http://${address}`;
  await eventually("the example's bundle", async () => {
    const response = await fetch(`${origin}/bundle.js`).catch(() => undefined);
    await response?.body?.cancel();
    return response?.ok || Error(printed);
  });
  return { origin, flags: flagsOf(serve.replace(README_ADDRESS, address)) };
}

/** Bundles a script of `dir` as the `bundle.js` that the example's page loads. */
export async function bundleExample(dir: string, entry: string): Promise<void> {
  const flags = ["--target=browser", `--outfile=${join(dir, "bundle.js")}`];
  await runBuildStep(["node_modules/.bin/bun", "build", ...flags, join(dir, entry)]);
}

/** Bundles the README's program instead, for the server at `address`. @param prelude runs before it */
export async function bundleReadme(dir: string, address: string, prelude = ""): Promise<void> {
  const [, code = ""] = /^```js browser\n(.*?)^```/ms.exec(readFileSync("README.md", "utf8")) ?? [];
  writeFileSync(join(dir, "readme.js"), prelude + code.replace("127.0.0.1:8400", address));
  await bundleExample(dir, "readme.js");
}
