// @tiers ci release
// @runtimes node
// @needs git
// @schedule own-process

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { VERSION } from "../../../scripts/build/compile.ts";
import { fromTier } from "../../support/tier.ts";
import { runFirstApplication } from "./first-application.ts";
import { type Installed, outside, tailFirstRecord } from "./first-record.ts";
import { Job } from "./job.ts";
import { checkProtos, checkVersions, loadAndBundleEntries } from "./packed.ts";
import { RELEASE } from "./release-directory.ts";

// Goal: each installation has the tested packages, and works on each runtime. Method: install outside the checkout,
// compare with the lock file, tail a record with the command, and run an application with an embedded server. Clones
// contain the last commit, not the working tree.

const execute = promisify(execFile);

interface Runtime {
  /** The beginning of the runtime in the server's log. */
  readonly name: string;
  /** Runs a file. */
  readonly run: Installed["command"];
  /** Runs the command of the installed package. */
  readonly command: Installed["command"];
}

const NODE: Runtime = {
  name: `Node.js ${process.versions.node}`,
  run: [process.execPath],
  command: ["node_modules/.bin/proglog"],
};
const BUN_PATH = resolve("node_modules/.bin/bun");
const BUN: Runtime = {
  name: "Bun",
  run: [BUN_PATH],
  command: [BUN_PATH, "--bun", "run", "proglog"],
};
const DENO_RUN = [resolve("node_modules/.bin/deno"), "run", "-A"] as const;
const DENO: Runtime = {
  name: "Deno",
  run: DENO_RUN,
  command: [...DENO_RUN, "node_modules/proglog/npm/proglog.js"],
};

async function check(t: TestContext, cwd: string, { name, run, command }: Runtime): Promise<void> {
  await t.test(name, async () => {
    const env = { PATH: [dirname(run[0]), process.env["PATH"]].join(delimiter) };
    await tailFirstRecord({ command, cwd, env }, name);
    await runFirstApplication(cwd, run);
  });
}

function createProject(t: TestContext, dependencies = {}): string {
  const dir = outside(t);
  writeFileSync(
    join(dir, "package.json"),
    JSON.stringify({ name: "somebody", type: "module", dependencies }),
  );
  return dir;
}

/**
 * Deno's installer takes neither a tarball nor a git URL, so it uses what npm has installed.
 * @returns the directory of that project
 */
async function checkPackage(t: TestContext, source: string): Promise<string> {
  const [byNpm, byBun] = [createProject(t), createProject(t)];
  await Promise.all([
    execute("npm", ["install", "--no-audit", "--no-fund", source], { cwd: byNpm }),
    execute("bun", ["add", source], { cwd: byBun }),
  ]);
  for (const cwd of [byNpm, byBun]) checkVersions(cwd);
  for (const runtime of [NODE, DENO]) await check(t, byNpm, runtime);
  await check(t, byBun, BUN);
  return byNpm;
}

/** Clones without the history, which each installer would copy, and without searching for deltas. */
async function clone(t: TestContext, ...flags: string[]): Promise<string> {
  const dir = join(outside(t), "proglog.git");
  const sender = "--upload-pack=git -c pack.window=0 upload-pack";
  await execute("git", ["clone", ...flags, "--depth=1", sender, pathToFileURL(".").href, dir]);
  return dir;
}

test("the tarball", async (t) => {
  const cwd = await checkPackage(t, join(RELEASE, `proglog-${VERSION}.tgz`));
  await t.test("every entry can be loaded and bundled", () => loadAndBundleEntries(cwd));
});

test("a git URL", fromTier("release"), async (t) => {
  await checkPackage(t, `git+${pathToFileURL(await clone(t, "--bare"))}`);
});

const SOURCES = {
  "the tarball": async () => join(RELEASE, `proglog-${VERSION}.tgz`),
  "a git URL": async (t: TestContext) => `git+${pathToFileURL(await clone(t, "--bare"))}`,
};

for (const [source, flags, command, root] of [
  ["the tarball", "--ignore-scripts", "npx proglog", "."],
  ["the tarball", "--global --prefix global", "global/bin/proglog", "global/lib"],
  ["a git URL", "--no-audit", "npx proglog", "."],
] as const) {
  test(`the command writes the protos and serves after npm install ${flags} of ${source}`, async (t) => {
    const cwd = createProject(t);
    const withoutBun = (process.env["PATH"] ?? "")
      .split(delimiter)
      .filter((directory) => !directory.includes("node_modules"));
    const PATH = [dirname(process.execPath), ...withoutBun].join(delimiter);
    const env = { ...process.env, PATH, SOURCE: await SOURCES[source](t) };
    await new Job(t, `npm install ${flags} "$SOURCE"`, { cwd, env }).output();
    checkVersions(join(cwd, root));
    const run = (words: string) =>
      new Job(t, `${command} ${words}`, { cwd, env: { PATH, HOME: cwd } });
    await run("proto api").output();
    await checkProtos(join(cwd, root, "node_modules/proglog"), join(cwd, "api"));
    const server = run("serve --listen 127.0.0.1:0");
    const address = await server.printed(/^listening on (\S+)\n/m);
    await run(`produce default -m hello --server ${address}`).output();
    assert.equal(await run(`consume default --server ${address}`).output(), "hello\n");
    server.signalGroup("SIGINT");
    await server.status;
    assert.match(server.stderr, /The server has stopped/);
  });
}

test("a clone", fromTier("release"), async (t) => {
  const cwd = await clone(t);
  // The first command installs the packages.
  await execute("bin/proglog", ["version"], { cwd });
  for (const runtime of [NODE, DENO, BUN]) {
    await check(t, cwd, { ...runtime, command: [...runtime.run, "npm/proglog.js"] });
  }
});

test("Deno loads the sources below node_modules, and then still loads JSON and addons", async (t) => {
  const cwd = createProject(t, { proglog: "*" });
  const installed = join(cwd, "node_modules/proglog");
  for (const path of ["package.json", "npm", "src"])
    cpSync(path, join(installed, path), { recursive: true });
  symlinkSync(resolve("node_modules"), join(installed, "node_modules"));
  const program = `
    import { createRequire } from "node:module";
    import { startServer } from "proglog/server";
    await (await startServer({ dataDir: "data" })).close();
    const require = createRequire(import.meta.resolve("proglog/package.json"));
    console.log(require("./package.json").name, require("@node-rs/crc32").crc32c("123456789").toString(16));
  `;
  writeFileSync(join(cwd, "application.js"), program);
  const [deno, ...flags] = DENO_RUN;
  const { stdout } = await execute(deno, [...flags, "application.js"], { cwd });
  assert.equal(stdout, "proglog e3069283\n");
});
