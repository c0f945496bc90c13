// @tiers ci release
// @runtimes node
// @needs git
// @schedule own-process

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { extract, list } from "tar";
import { fromTier, isAtLeast } from "../../support/tier.ts";
import { OLDEST_NODE, oldestNode } from "../runtime/oldest-node.ts";
import { runFirstApplication } from "./first-application.ts";
import { type Installed, outside, tailFirstRecord } from "./first-record.ts";
import { checksums, RELEASE } from "./release-folder.ts";

// Goal: the npm package works as people install it, from its tarball and from a git URL, on the
// oldest and the current Node.js and on Bun. Method: install it outside the checkout, and tail a record.

const execute = promisify(execFile);

const PACKED_BYTES_MAX = 5_000_000;

/** Somebody's project. */
const PROJECT = '{ "name": "somebody", "type": "module" }\n';

/** The command of the package that is installed in a folder, on a program of Node.js. */
function commandOn(node: string, dir: string): Installed {
  const env = { PATH: [dirname(node), process.env["PATH"]].join(delimiter) };
  return { command: ["node_modules/.bin/proglog"], cwd: dir, env };
}

async function tryBun(dir: string, source: string): Promise<void> {
  // That of "bun init" would install TypeScript, too.
  writeFileSync(join(dir, "package.json"), PROJECT);
  await execute("bun", ["add", source], { cwd: dir });
  const installed: Installed = { command: ["bun", "--bun", "run", "proglog"], cwd: dir };
  await tailFirstRecord(installed, "Bun ");
  await runFirstApplication(dir, ["bun"]);
}

// Installing mostly waits for the disk, so it is done at the same time.
describe("the npm package", { concurrency: true }, () => {
  const name = [...checksums().keys()].find((file) => /^proglog-\d.*\.tgz$/.test(file)) ?? "";
  const tarball = join(RELEASE, name);

  test("is small, and has only what runs, with the licences of what is in it", async () => {
    assert.ok(statSync(tarball).size < PACKED_BYTES_MAX);
    const paths: string[] = [];
    let notice = "";
    await list({
      file: tarball,
      onReadEntry: (entry) => {
        paths.push(entry.path.replace(/^package\//, ""));
        if (!entry.path.endsWith("/NOTICE")) return;
        entry.on("data", (chunk) => {
          notice += chunk.toString();
        });
      },
    });
    const documents = ["LICENSE", "NOTICE", "README.md", "CHANGELOG.md", "package.json"];
    const others = paths.filter((path) => !documents.includes(path));
    assert.equal(others.length, paths.length - documents.length);
    for (const path of others)
      assert.match(path, /^(lib\/.*\.(js|wasm)|npm\/[\w/-]+\.(js|d\.ts))$/);
    assert.match(
      notice,
      /^The runtime and standard library of Go, in raft\.wasm:\n\nCopyright 2009/m,
    );
  });
  test("runs on Node.js and Deno from its tarball", async (t) => {
    const dir = outside(t);
    writeFileSync(join(dir, "package.json"), PROJECT);
    await execute("npm", ["install", "--no-audit", "--no-fund", tarball], { cwd: dir });
    // The unit tests also run the package on the current version.
    for (const node of [oldestNode(), ...(isAtLeast("release") ? [process.execPath] : [])]) {
      const version = (await execute(node, ["--version"])).stdout.trim().slice(1);
      await tailFirstRecord(commandOn(node, dir), `Node.js ${version}`);
      await runFirstApplication(dir, [node]);
    }
    const deno = resolve("node_modules/.bin/deno");
    await runFirstApplication(dir, [deno, "run", "-A", "--node-modules-dir=manual"]);
  });
  test("runs on Bun from its tarball", (t) => tryBun(outside(t), tarball));
  test("runs on Bun and Node.js from a git URL", fromTier("release"), async (t) => {
    const dir = outside(t);
    // Each installer copies the whole history otherwise.
    const clone = join(outside(t), "proglog.git");
    const origin = pathToFileURL(resolve(".")).href;
    // It looks for no smaller form of what it sends.
    const sender = "--upload-pack=git -c pack.window=0 upload-pack";
    await execute("git", ["clone", "--bare", "--depth=1", sender, origin, clone]);
    const repository = `git+${pathToFileURL(clone)}`;
    await tryBun(dir, repository);
    // What npm makes of the repository, among the libraries that Bun has installed: npm takes four times as long.
    const [packed = ""] = (
      await execute("npm", ["pack", "--silent", repository], { cwd: dir })
    ).stdout.split("\n");
    const installed = join(dir, "node_modules/proglog");
    rmSync(installed, { recursive: true });
    mkdirSync(installed);
    await extract({ file: join(dir, packed), cwd: installed, strip: 1 });
    // Node.js takes seconds to load the sources, so it does that twice, not for every command.
    const { command, ...options } = commandOn(oldestNode(), dir);
    const { stdout } = await execute(command[0], ["version"], options);
    assert.match(stdout, new RegExp(`^runtime +Node.js ${OLDEST_NODE}$`, "m"));
    await runFirstApplication(dir, [oldestNode()]);
  });
});
