// @tiers fast ci
// @runtimes bun node deno
// @needs root

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { isAlive, processIdentity } from "../../src/platform/process.ts";
import { IS_DENO } from "../../src/platform/runtime.ts";
import { holderOf, lockByName, lockDirectory } from "../../src/storage/directory-lock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { fromTier } from "../support/tier.ts";
import { onDisks } from "./fixture.ts";

const nobodyIsAlive = () => false;

// In two containers both are process 1, and neither sees the other.
onDisks("a directory has one user, also when processes cannot see each other", async (fs) => {
  await fs.makeDir("");
  const self = { bootId: "boot", pid: 1, startTime: "7", host: "a" };
  const lock = await lockDirectory(fs, self, nobodyIsAlive);
  assert.equal(lock.isSure, true);
  const other = { ...self, startTime: "9", host: "b" };
  await assert.rejects(lockDirectory(fs, other, nobodyIsAlive), {
    reason: "DATA_DIR_LOCKED",
    message: "Cannot use the data directory: it is in use by process 1 (on host a)",
    metadata: { pid: "1" },
  });
  await lock.release();
  const next = await lockDirectory(fs, other, nobodyIsAlive);
  await next.release();
  assert.deepEqual(await fs.list(""), ["LOCK.held"]);
});

test("a full disk that has no room even for a name does not keep a server from its directory", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  await fs.makeDir("");
  const self = { bootId: "boot", pid: 11, startTime: "7" };
  const other = { ...self, pid: 12 };
  await lockDirectory(fs, self, nobodyIsAlive);
  const full = fs.reopen();
  full.failNext({ op: "open", path: /LOCK\.boot/, times: 2 }, "ENOSPC");
  await assert.rejects(
    lockDirectory(full, other, () => true),
    { metadata: { pid: "11" } },
  );
  const lock = await lockDirectory(full, other, nobodyIsAlive);
  await assert.rejects(lockDirectory(full, self, nobodyIsAlive), { reason: "DATA_DIR_LOCKED" });
  await lock.release();
});

onDisks("a server that only knows the lock by name is respected, and respects ours", async (fs) => {
  await fs.makeDir("");
  const [old, ours] = [11, 12].map((pid) => ({ bootId: "boot", pid, startTime: "7" }));
  assert.ok(old !== undefined && ours !== undefined);
  const alive = () => true;
  const named = await lockByName(fs, old, alive);
  await assert.rejects(lockDirectory(fs, ours, alive), { metadata: { pid: "11" } });
  await named.release();
  const lock = await lockDirectory(fs, ours, alive);
  await assert.rejects(lockByName(fs, old, alive), { metadata: { pid: "12" } });
  await lock.release();
});

// Windows tells no start time, and soon reuses the ID of a server that was killed.
onDisks(
  "a process that only has the ID of the last holder does not keep the directory",
  async (fs) => {
    await fs.makeDir("");
    const [killed, next] = [11, 12].map((pid) => ({ bootId: "", pid, startTime: "" }));
    assert.ok(killed !== undefined && next !== undefined);
    const alive = () => true;
    await lockByName(fs, killed, alive);
    // Offline commands cannot tell whether the file system has locks, so they must assume that it still runs.
    assert.equal((await holderOf(fs, alive))?.pid, 11);
    const lock = await lockDirectory(fs, next, alive);
    assert.equal((await holderOf(fs, alive))?.pid, 12);
    await assert.rejects(lockDirectory(fs, killed, alive), { metadata: { pid: "12" } });
    await lock.release();
  },
);

/** Takes the directory, says so, and keeps it until it is killed. */
function holder(root: string, command: readonly string[] = []): ChildProcess {
  const module = (path: string) => JSON.stringify(new URL(path, import.meta.url).href);
  const program = `
    const { diskFileSystem } = await import(${module("../../src/platform/disk-file-system.ts")});
    const { lockDirectory } = await import(${module("../../src/storage/directory-lock.ts")});
    const { isAlive, processIdentity } = await import(${module("../../src/platform/process.ts")});
    await lockDirectory(diskFileSystem(${JSON.stringify(root)}), processIdentity(), isAlive);
    console.log("taken");
    setInterval(() => {}, 1000);`;
  const [name = process.execPath, ...args] = [...command, process.execPath];
  return spawn(name, [...args, ...(IS_DENO ? ["eval"] : ["--input-type=module", "-e"]), program], {
    stdio: ["ignore", "pipe", "inherit"],
  });
}

async function inDirectory(work: (root: string) => Promise<void>): Promise<void> {
  const root = await mkdtemp(join(tmpdir(), "proglog-lock-"));
  try {
    await work(root);
  } finally {
    await rm(root, { recursive: true });
  }
}

const take = (root: string) => lockDirectory(diskFileSystem(root), processIdentity(), isAlive);

test("a process that is killed gives the directory free, and another path is the same directory", () =>
  inDirectory(async (root) => {
    await mkdir(join(root, "data"));
    await symlink("data", join(root, "link"), "junction");
    const child = holder(join(root, "data"));
    const ended = once(child, "exit");
    try {
      assert.ok(child.stdout !== null);
      await once(child.stdout, "data");
      for (const path of ["data", "link"]) {
        await assert.rejects(take(join(root, path)), { metadata: { pid: `${child.pid}` } });
      }
    } finally {
      child.kill("SIGKILL");
      await ended;
    }
    await (await take(join(root, "link"))).release();
  }));

const CONTAINER = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"];

test("a process in another container keeps the directory", fromTier("ci"), () =>
  inDirectory(async (root) => {
    const child = holder(root, [...CONTAINER, "--mount-proc"]);
    const ended = once(child, "exit");
    try {
      assert.ok(child.stdout !== null);
      await once(child.stdout, "data");
      await assert.rejects(take(root), { reason: "DATA_DIR_LOCKED", metadata: { pid: "1" } });
    } finally {
      child.kill("SIGKILL");
      await ended;
    }
  }),
);
