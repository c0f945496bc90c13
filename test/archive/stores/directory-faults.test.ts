import assert from "node:assert/strict";
import { mkdtemp, rename, rm, symlink, truncate } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { DirectoryStore } from "../../../src/archive/stores/directory-store.ts";
import { OBJECT_BYTES_MAX } from "../../../src/archive/stores/store.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { NodeFileSystem } from "../../../src/platform/node-file-system.ts";
import { collect } from "../../support/collect.ts";

async function start(t: TestContext) {
  const dir = await mkdtemp(join(tmpdir(), "proglog-archive-"));
  t.after(() => rm(dir, { recursive: true }));
  const store = new DirectoryStore(dir);
  await store.putIfAbsent("a/b", Uint8Array.of(1));
  return store;
}

test("an object beyond the limit can be read only in ranges", async (t) => {
  const store = await start(t);
  await truncate(join(store.name, "a/b"), OBJECT_BYTES_MAX + 1);
  await assert.rejects(store.get("a/b"), /exceeds the maximum size/);
  assert.deepEqual(await store.get("a/b", { start: 0, end: 1 }), Uint8Array.of(1));
});

test("a full disk refuses only new objects", async (t) => {
  const store = await start(t);
  const full = Object.assign(new Error("no space"), { code: "ENOSPC", syscall: "open" });
  t.mock.method(NodeFileSystem.prototype, "open", () => Promise.reject(full));
  await assert.rejects(store.putIfAbsent("a/c", EMPTY_BYTES), { reason: "DISK_FULL" });
  assert.equal(await store.putIfAbsent("a/b", EMPTY_BYTES), false);
});

test("a failed link is not replaced by a rename, which could overwrite an object", async (t) => {
  const store = await start(t);
  const renames = t.mock.method(NodeFileSystem.prototype, "rename");
  async function* body() {
    await rm(join(store.name, ".unfinished"), { recursive: true });
    yield EMPTY_BYTES;
  }
  await assert.rejects(store.putIfAbsent("a/c", body()), { reason: "ARCHIVE_UNAVAILABLE" });
  assert.equal(renames.mock.callCount(), 0);
});

test("a shallow listing has a directory once", async (t) => {
  const store = await start(t);
  await store.putIfAbsent("a/c", EMPTY_BYTES);
  assert.deepEqual(
    (await collect(store.list("", { isShallow: true }))).map(({ key }) => key),
    ["a/"],
  );
});

test("only the first write looks for the leftovers of a crash", async (t) => {
  const store = await start(t);
  const listings = t.mock.method(NodeFileSystem.prototype, "list");
  await store.putIfAbsent("a/c", EMPTY_BYTES);
  assert.equal(listings.mock.callCount(), 0);
});

test("a directory behind a symbolic link is listed, and a missing one is an error", async (t) => {
  const store = await start(t);
  const id = "0123456789abcdef0123456789abcdef";
  const keysOf = async (prefix: string, isShallow = false) =>
    (await collect(store.list(prefix, { isShallow }))).map(({ key }) => key);
  await store.putIfAbsent("moved/x", EMPTY_BYTES);
  await rename(join(store.name, "moved"), join(store.name, ".disk"));
  await symlink("../.disk", join(store.name, "a/parts"));
  await symlink(".disk", join(store.name, id));
  await symlink("nowhere", join(store.name, "latest"));
  assert.deepEqual(await keysOf(""), [`${id}/x`, "a/b", "a/parts/x"]);
  assert.deepEqual(await keysOf("a/", true), ["a/b", "a/parts/"]);
  await store.removeEmpty("a/");
  await rm(join(store.name, ".disk"), { recursive: true });
  await assert.rejects(keysOf("a/"), {
    reason: "ARCHIVE_UNAVAILABLE",
    message: /a\/parts: .* missing/,
  });
  assert.deepEqual(await keysOf("a/b"), ["a/b"]);
});

test("an operator's symbolic links are not followed", async (t) => {
  const store = await start(t);
  await symlink("nowhere", join(store.name, "a/latest"));
  await symlink("..", join(store.name, "a/up"));
  await symlink("a", join(store.name, "2026-01-01-00-00-00"));
  const keys = (await collect(store.list(""))).map(({ key }) => key);
  assert.deepEqual(keys, ["2026-01-01-00-00-00", "a/b", "a/up"]);
});
