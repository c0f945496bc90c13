// @tiers fast ci
// @runtimes bun node deno
// @needs root

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync } from "node:fs";
import { chmod, mkdir, readdir, rm, stat, symlink, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { putHashed, readHashed } from "../../../src/archive/format/hashed-objects.ts";
import { hashOf } from "../../../src/archive/format/heads.ts";
import { DirectoryStore } from "../../../src/archive/stores/directory-store.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { purgeDeletedTopics } from "../../../src/archive/writing/purge.ts";
import { hasReason } from "../../../src/base/errors.ts";
import type { Reason } from "../../../src/base/reasons.ts";
import { NodeFileSystem } from "../../../src/platform/node-file-system.ts";
import {
  archiveStoreSuite,
  keysOf,
  text,
  textOf,
} from "../../support/suites/archive-store-suite.ts";
import { fromTier } from "../../support/tier.ts";

const root = mkdtempSync(join(tmpdir(), "proglog-archive-"));
const newDirectory = (): string => join(root, randomUUID());

const NOBODY = 65_534;

function refusedAs(reason: Reason, message: RegExp): (error: unknown) => boolean {
  return (error) => {
    assert.ok(hasReason(error, reason), `${error}`);
    assert.match(error.message, message);
    return true;
  };
}

archiveStoreSuite("folder", async () => new DirectoryStore(join(newDirectory(), "1+1 & #%41 ü'")));

test("a path and a file:// URL name the same directory", async () => {
  const dir = newDirectory();
  await (await openStore(dir)).putIfAbsent("a", text("x"));
  const store = await openStore(pathToFileURL(dir).href);
  assert.equal(store.name, dir);
  assert.equal(textOf(await store.get("a")), "x");
});

test("reading a directory that is not there makes none", async () => {
  const dir = newDirectory();
  const store = new DirectoryStore(dir);
  assert.deepEqual(await keysOf(store), []);
  assert.equal(await store.get("a"), undefined);
  await store.delete("a");
  await assert.rejects(stat(dir), { code: "ENOENT" });
});

test("a deleted topic leaves no directories, also if an earlier version has emptied them", async () => {
  const store = new DirectoryStore(newDirectory());
  const topics = join(store.name, "c/topics");
  const marker = `1/deleted/expired-${"0".repeat(16)}`;
  for (const key of [marker, `1/states/${"a".repeat(64)}`])
    await store.putIfAbsent(`c/topics/${key}`, text("x"));
  await utimes(join(topics, marker), 0, 0);
  for (const id of [2, 3, 4]) await mkdir(join(topics, `${id}/parts`), { recursive: true });
  await writeFile(join(topics, "3/NOTES.txt"), "");
  // The first upload of topic 4 has just created its directory.
  await purgeDeletedTopics(store, "c", async (ids) => ids.filter((id) => id < 4), Date.now(), 0);
  const left = await readdir(topics, { recursive: true });
  assert.deepEqual(left.sort(), ["3", "3/NOTES.txt", "4", "4/parts"]);
});

test("others' files in the directory are no objects, and only the owner may read ours", async () => {
  const dir = newDirectory();
  await mkdir(join(dir, "lost+found"), { recursive: true });
  await writeFile(join(dir, ".DS_Store"), "");
  const store = new DirectoryStore(dir);
  await store.putIfAbsent("a/b", text("x"));
  assert.deepEqual(await keysOf(store), ["a/b"]);
  assert.equal((await stat(join(dir, "a/b"))).mode & 0o777, 0o600);
  assert.equal((await stat(join(dir, "a"))).mode & 0o777, 0o700);
});

test("what a crash left unfinished is deleted after a day", async () => {
  const dir = newDirectory();
  const unfinished = join(dir, ".unfinished");
  await mkdir(unfinished, { recursive: true });
  for (const name of ["old", "new"]) await writeFile(join(unfinished, name), "half an obj");
  const yesterday = Date.now() / 1000 - 25 * 60 * 60;
  await utimes(join(unfinished, "old"), yesterday, yesterday);
  const store = new DirectoryStore(dir);
  await store.putIfAbsent("a", text("x"));
  assert.deepEqual(await readdir(unfinished), ["new"]);
  assert.deepEqual(await keysOf(store), ["a"]);
});

test("an aborted store does nothing more, and leaves no part of an object", async () => {
  const dir = newDirectory();
  const abort = new AbortController();
  const store = new DirectoryStore(dir, abort.signal);
  async function* pieces(): AsyncGenerator<Uint8Array> {
    yield text("x");
    abort.abort(new Error("stopped"));
    yield text("y");
  }
  await assert.rejects(store.putIfAbsent("a", pieces()), /stopped/);
  await assert.rejects(store.get("a"), /stopped/);
  assert.deepEqual(await readdir(join(dir, ".unfinished")), []);
  assert.deepEqual(await keysOf(new DirectoryStore(dir)), []);
});

test("a file in the place of a directory, and a circle of links, are named", async () => {
  const dir = newDirectory();
  await mkdir(dir);
  await writeFile(join(dir, "file"), "");
  await symlink("circle", join(dir, "circle"));
  await assert.rejects(
    new DirectoryStore(join(dir, "file")).putIfAbsent("a", text("x")),
    refusedAs(
      "ARCHIVE_REFUSED",
      /^Cannot write .*\/file\/a: .*(is not a directory|already exists)$/,
    ),
  );
  await assert.rejects(
    new DirectoryStore(join(dir, "circle")).putIfAbsent("a", text("x")),
    refusedAs(
      "ARCHIVE_REFUSED",
      /^Cannot list .*\/circle: .*(symbolic links|is not a directory|already exists)/,
    ),
  );
});

test("missing rights are named", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-rights-"));
  t.after(() => rm(dir, { recursive: true }));
  await chmod(dir, 0o755);
  await mkdir(join(dir, "a"), 0o555);
  // Root may write everywhere, so a child process gives up that privilege.
  const program = join(dir, "write.mjs");
  await writeFile(
    program,
    `import { DirectoryStore } from "${import.meta.resolve("../../../src/archive/stores/directory-store.ts")}";
    if (process.getuid() === 0) process.setuid(${NOBODY});
    await new DirectoryStore(process.argv[2]).putIfAbsent("a/c", new Uint8Array(1))
      .catch((error) => console.log(error.reason, error.message));`,
  );
  assert.match(
    execFileSync(process.execPath, [program, dir], { encoding: "utf8" }),
    /^ARCHIVE_REFUSED Cannot write .*\/a\/c: permission denied\n$/,
  );
});

after(() => rm(root, { recursive: true, force: true }));

test("a full disk and a read-only one are named, and lose nothing", fromTier("ci"), async (t) => {
  const dir = newDirectory();
  mkdirSync(dir);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m,mode=0700", "tmpfs", dir]);
  t.after(() => execFileSync("umount", [dir]));
  const store = new DirectoryStore(dir);
  await store.putIfAbsent("a", text("kept"));
  const isFull = refusedAs("DISK_FULL", /^Cannot write .*\/b: the disk is full$/);
  await assert.rejects(store.putIfAbsent("b", new Uint8Array(2_000_000)), isFull);
  assert.equal(textOf(await store.get("a")), "kept");
  assert.deepEqual(await readdir(join(dir, ".unfinished")), []);
  execFileSync("mount", ["-o", "remount,ro", dir]);
  const isReadOnly = /^Cannot write .*\/b: the file system is read-only$/;
  await assert.rejects(store.putIfAbsent("b", text("x")), refusedAs("ARCHIVE_REFUSED", isReadOnly));
});

test("a file whose contents or inode cannot be read is damage, and is repaired with a copy", async (t) => {
  const dir = newDirectory();
  const { open } = NodeFileSystem.prototype;
  t.after(() => {
    NodeFileSystem.prototype.open = open;
  });
  const store = new DirectoryStore(dir);
  const body = text("x");
  const keyIn = (directory: string) => `c/${directory}/${hashOf([body])}`;
  for (const directory of ["intact", "sector", "inode"])
    await putHashed(store, keyIn(directory), [body]);
  NodeFileSystem.prototype.open = function (path, options) {
    if (path !== keyIn("sector")) return open.call(this, path, options);
    return Promise.reject(Object.assign(new Error("i/o error"), { code: "EIO", syscall: "read" }));
  };
  // A link to itself is in its directory, but every call on it fails.
  await store.delete(keyIn("inode"));
  await symlink(hashOf([body]), join(dir, keyIn("inode")));
  for (const key of [keyIn("sector"), keyIn("inode")]) {
    await assert.rejects(readHashed(store, key, 1), refusedAs("ARCHIVE_DAMAGED", /cannot be read/));
    await putHashed(store, key, [body]);
    assert.equal(textOf(await readHashed(store, key, 1)), "x");
  }
});
