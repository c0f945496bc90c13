// @runtimes bun node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { KIB, MIB, toPosition } from "../../src/base/units.ts";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { startsNoReadahead } from "../../src/platform/page-cache.ts";
import { canReadPageCache, evict } from "../support/page-cache.ts";

const options = { skip: !canReadPageCache(tmpdir()) };
const CONTENT = randomBytes(MIB + 1);

async function cachedFile(t: TestContext) {
  const dir = mkdtempSync(join(tmpdir(), "page-cache-"));
  const file = await diskFileSystem(dir).open("a", { mode: "create" });
  t.after(() => file.close().then(() => rmSync(dir, { recursive: true })));
  // Small writes keep the kernel from caching the file in large units.
  for (let at = 0; at < CONTENT.length; at += 4 * KIB)
    await file.write([CONTENT.subarray(at, at + 4 * KIB)], toPosition(at));
  await file.sync();
  /** A read may be refused because its turn has lasted too long, but the first one of a turn is not. */
  const tryRead = async (at: number, length = 100) => {
    await nextTurn();
    const target = new Uint8Array(length);
    return file.tryRead(target, 0, length, at) ? Buffer.from(target) : undefined;
  };
  return { file, path: join(dir, "a"), tryRead };
}

/** The bytes that the event loop's thread has requested from disks. */
function requestedBytes(): number {
  return Number(/^read_bytes: (\d+)/m.exec(readFileSync("/proc/thread-self/io", "utf8"))?.[1]);
}

test("a cached file is read at once, without a change of its access time", options, async (t) => {
  const { path, tryRead } = await cachedFile(t);
  utimesSync(path, 1_000, 2_000);
  for (const at of [0, 4_090, CONTENT.length - 100])
    assert.deepEqual(await tryRead(at), CONTENT.subarray(at, at + 100));
  assert.equal(await tryRead(CONTENT.length - 99), undefined);
  assert.equal(statSync(path).atimeMs, 1_000_000);
});

test("nothing is written outside the target", options, async (t) => {
  const { file } = await cachedFile(t);
  const memory = new Uint8Array(64);
  const target = memory.subarray(16, 32);
  assert.equal(file.tryRead(target, -1, 4, 0), false);
  assert.equal(file.tryRead(target, 13, 4, 0), false);
  assert.equal(file.tryRead(target, Number.NaN, 4, 0), false);
  assert.equal(file.tryRead(target, 0, 4, -1), false);
  assert.deepEqual(memory, new Uint8Array(64));
});

test("a page that has just been evicted starts no I/O", options, async (t) => {
  const { path, tryRead } = await cachedFile(t);
  assert.notEqual(await tryRead(0), undefined);
  evict(path);
  const before = requestedBytes();
  assert.equal(await tryRead(0), undefined);
  assert.equal(requestedBytes(), before);
});

test("a page that readahead has marked starts no I/O", options, async (t) => {
  const { path, tryRead } = await cachedFile(t);
  evict(path);
  execFileSync("dd", [`if=${path}`, "of=/dev/null", "bs=4096", "count=1", "status=none"]);
  await tryRead(0);
  const before = requestedBytes();
  for (let at = 0; at < 64 * KIB; at += 4 * KIB) await tryRead(at);
  assert.equal(requestedBytes(), before);
});

test("a loop of reads is refused until the event loop has had a turn", options, async (t) => {
  const { file, tryRead } = await cachedFile(t);
  const target = new Uint8Array(1);
  let at = 0;
  while (at < MIB && file.tryRead(target, 0, 1, at)) at += 1;
  assert.ok(at > 0 && at < MIB, `${at} reads`);
  assert.equal(file.tryRead(target, 0, 1, at), false);
  assert.notEqual(await tryRead(at, 1), undefined);
});

test("only kernels whose RWF_NOWAIT forbids all I/O are trusted without cachestat", () => {
  const releases = ["4.19.0", "5.8.1", "5.15.0-91-generic", "6.1.0", "6.4", "6.12.1", "7.0", ""];
  assert.deepEqual(releases.filter(startsNoReadahead), ["5.15.0-91-generic", "6.1.0", "6.4"]);
});
