// @runtimes bun node

// What concurrent-callers.ts does, at the speed of this disk.
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { IS_BUN, SystemClock } from "../../src/platform/runtime.ts";
import { makeRandom } from "../support/prng.ts";
import { openRandom, Twin } from "./concurrent-callers.ts";
import { onDisks } from "./fixture.ts";

onDisks("concurrent callers see one array, at the speed of this disk", async (fs) => {
  const random = makeRandom(1);
  const log = await openRandom(fs, random, new SystemClock());
  await new Twin(log, random).run();
  await log.close();
});

test("concurrent callers see one array, through memory maps", {
  skip: !IS_BUN,
}, async () => {
  const root = await mkdtemp(join(tmpdir(), "proglog-storage-"));
  try {
    const random = makeRandom(2);
    const log = await openRandom(diskFileSystem(root, { mmap: true }), random, new SystemClock());
    await new Twin(log, random).run();
    await log.close();
  } finally {
    await rm(root, { recursive: true });
  }
});
