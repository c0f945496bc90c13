// @tiers ci

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { makeDirectory, removeDirectory } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { installOnce } from "./install-once.ts";

const root = makeDirectory("install-once");
after(() => removeDirectory(root));

test("concurrent callers share one installation, and a new stamp replaces it", async () => {
  const dir = join(root, "shared");
  const installed: string[] = [];
  const install = (stamp: string) =>
    installOnce(dir, stamp, async () => {
      installed.push(stamp);
      writeFileSync(join(dir, stamp), "");
    });
  await Promise.all([install("old"), install("old")]);
  await install("new");
  assert.deepEqual(installed, ["old", "new"]);
  assert.equal(existsSync(join(dir, "old")), false);
});

test("a caller waits for another process, and starts again if that process is killed", async () => {
  const dir = join(root, "interrupted");
  const partial = join(dir, "partial");
  const script = `
    import { readFileSync, writeFileSync } from "node:fs";
    import { installOnce } from ${JSON.stringify(import.meta.resolve("./install-once.ts"))};
    await installOnce(${JSON.stringify(dir)}, "stamp", async () => {
      writeFileSync(${JSON.stringify(partial)}, "");
      readFileSync(0);
    });`;
  const other = spawn(process.execPath, ["-e", script]);
  try {
    await eventually("the other installation", () => existsSync(partial));
    const waiting = installOnce(dir, "stamp", async () => assert.ok(other.killed));
    await installOnce(join(root, "later"), "stamp", async () => {});
    other.kill("SIGKILL");
    await waiting;
    assert.equal(existsSync(partial), false);
  } finally {
    other.kill("SIGKILL");
  }
});
