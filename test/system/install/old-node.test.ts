// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

// Goal: every way to start refuses an old Node.js, and says so. Method: a preloaded module replaces the version.

const PRELOAD = `Object.defineProperty(process.versions, "node", { value: "25.9.0" })`;
const REFUSAL =
  "Cannot run on Node.js 25.9.0: proglog requires Node.js 26 or later. Upgrade Node.js";

function run(...args: string[]) {
  const preload = `--import=data:text/javascript,${PRELOAD}`;
  return spawnSync(process.execPath, [preload, ...args], { encoding: "utf8" });
}

for (const file of [
  "bin/proglog",
  "dist/npm/npm/proglog.js",
  "scripts/start.js",
  "scripts/run.js",
]) {
  test(`${file} exits on an old Node.js`, () => {
    const { status, stdout, stderr } = run(file, "--version");
    assert.deepEqual([status, stdout, stderr], [1, "", `proglog: ${REFUSAL}\n`]);
  });
}

for (const directory of ["npm", "dist/npm/npm"]) {
  for (const file of [`${directory}/server.js`, `${directory}/testing.js`]) {
    test(`${file} throws on an old Node.js`, () => {
      const { status, stderr } = run(file);
      assert.equal(status, 1);
      assert.ok(stderr.includes(`Error: ${REFUSAL}`), stderr);
    });
  }
}
