// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import {
  cpSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join, resolve } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { outside, tailFirstRecord } from "./first-record.ts";

// Goal: on Node.js, the command loads only the sources that it needs, and strips each once. Method: run a copy of the
// sources with its own home directory, in whose cache each loaded source leaves an entry.

const execute = promisify(execFile);
const skip = process.platform === "win32" && "Windows has no cache";

function install(t: TestContext, place: string) {
  const node = process.execPath;
  const home = outside(t);
  const root = join(home, "project", place);
  for (const path of ["npm", "src", "package.json"]) {
    cpSync(path, join(root, path), { recursive: true });
  }
  symlinkSync(resolve("node_modules"), join(home, "node_modules"));
  const command = join(root, "npm/proglog.js");
  const env: NodeJS.ProcessEnv = { HOME: home };
  const options = { env };
  const cache = join(home, ".cache/proglog");
  return {
    root,
    env,
    run: async (...args: string[]) => (await execute(node, [command, ...args], options)).stdout,
    runWithFileLimit: () =>
      execute("/bin/sh", ["-c", 'ulimit -f 1; exec "$@"', "", node, command, "--version"], options),
    entries: () => readdirSync(cache).map((name) => [name, statSync(join(cache, name)).mtimeMs]),
  };
}

const INSTALLATIONS = [
  ["a clone", "proglog"],
  ["an installation from Git", "node_modules/proglog"],
] as const;

for (const [name, place] of INSTALLATIONS) {
  describe(name, { skip }, () => {
    test("reuses the cache after an incomplete write and concurrent runs", async (t) => {
      const { run, runWithFileLimit, entries } = install(t, place);
      const { stdout, stderr } = await runWithFileLimit();
      assert.match(stdout, /^runtime +Node\.js /m);
      assert.equal(stderr, "");
      assert.deepEqual(await Promise.all([run("--version"), run("--version")]), [stdout, stdout]);
      const written = entries();
      assert.equal(await run("--version"), stdout);
      assert.deepEqual(entries(), written);
    });

    test("notices an edit that keeps the size and the time", async (t) => {
      const { run, root } = install(t, place);
      const path = join(root, "src/cli/commands/version.ts");
      utimesSync(path, 1, 1);
      await run("--version");
      writeFileSync(path, readFileSync(path, "utf8").replace('"platform"', '"PLATFORM"'));
      utimesSync(path, 1, 1);
      assert.match(await run("--version"), /^PLATFORM /m);
    });
  });
}

test("everyday commands load a small part of the sources", { skip }, async (t) => {
  const { run, entries } = install(t, "proglog");
  for (const word of ["topic", "produce", "consume"]) await run(word, "--help");
  const count = entries().length;
  await run("help", "all");
  assert.ok(count < entries().length / 3, `${count} of ${entries().length}`);
});

test("a clone works with a preloaded loader", { skip }, async (t) => {
  const { run, root, env } = install(t, "proglog");
  writeFileSync(join(root, "hooks.js"), "export const load = (url, how, next) => next(url, how);");
  writeFileSync(
    join(root, "preload.js"),
    'import { register } from "node:module"; register("./hooks.js", import.meta.url);',
  );
  env["NODE_OPTIONS"] = `--import=${join(root, "preload.js")}`;
  // This command imports CommonJS packages.
  await run("cert", join(root, "certificates"));
  assert.notDeepEqual(readdirSync(join(root, "certificates")), []);
});

test("Node.js serves from the sources", async (t) => {
  const command = [process.execPath, resolve("src/main.ts")] as const;
  await tailFirstRecord({ command, cwd: outside(t) }, "Node.js");
});

test("the command runs although Node.js is told to strip no types", async () => {
  const args = ["--no-strip-types", "npm/proglog.js", "version"];
  assert.match((await execute(process.execPath, args)).stdout, /^runtime +Node\.js /m);
});
