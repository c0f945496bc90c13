// @runtimes bun
// @schedule own-process

import assert from "node:assert/strict";
import { closeSync, mkdtempSync, openSync, rmSync, statfsSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { GIB } from "../../src/base/units.ts";
import { tryCachedRead } from "../../src/platform/cached-reads.ts";
import { eventually } from "../support/eventually.ts";

/** The types of ext4, XFS and Btrfs. */
const SUPPORTED = [0xef53, 0x58465342, 0x9123683e];
const isSupported = process.platform === "linux" && SUPPORTED.includes(statfsSync(tmpdir()).type);
const skip = !isSupported && "The file system may lack RWF_NOWAIT";

test("small reads come from the page cache, whole, and only some in one turn", {
  skip,
}, async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-cached-"));
  const fd = openSync(join(dir, "file"), "w+");
  t.after(() => {
    closeSync(fd);
    rmSync(dir, { recursive: true });
  });
  const at = 5 * GIB;
  writeSync(fd, "abcdef", at);
  const memory = Buffer.from("......");
  const target = memory.subarray(1, 5);
  const whenRead = (from: number) =>
    eventually("a read from the cache", async () =>
      Array.from({ length: 2_000 }).some(() => tryCachedRead(fd, target, from)),
    );
  await whenRead(at + 1);
  assert.equal(memory.toString(), ".bcde.");
  assert.equal(tryCachedRead(fd, target, at + 3), false, "beyond the end");

  let count = 0;
  while (count < 1_000 && tryCachedRead(fd, target, at)) count += 1;
  assert.ok(count < 1_000);
  await nextTurn();
  assert.equal(tryCachedRead(fd, target, at), true);

  assert.equal(tryCachedRead(-1, target, at), false, "a refusal");
  assert.equal(tryCachedRead(fd, target, at), false, "the read after a refusal");
  await whenRead(at);
});
