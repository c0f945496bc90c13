// @runtimes bun node deno

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FairLimiter } from "../../src/base/fair-limiter.ts";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import type { FileSystem } from "../../src/platform/file-system.ts";
import { OverlayFileSystem } from "../../src/platform/overlay-file-system.ts";
import { QuotaFileSystem } from "../../src/platform/quota-file-system.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { DISK_ADAPTERS } from "../support/disk-adapters.ts";
import { makeRandom } from "../support/prng.ts";
import { type FileSystemSubject, fileSystemSuite } from "../support/suites/file-system-suite.ts";

for (const { at, ...subject } of DISK_ADAPTERS)
  fileSystemSuite({ ...subject, make: inDirectory(at) });
fileSystemSuite({
  name: "overlay",
  make: inDirectory((root) => new OverlayFileSystem(diskFileSystem(root))),
});
fileSystemSuite({
  name: "with quotas",
  make: inDirectory((root) => {
    const one = new FairLimiter(1);
    const quotas = { reads: one, writes: one, syncs: one, journalReads: one };
    return new QuotaFileSystem(diskFileSystem(root), quotas, "journal");
  }),
});
fileSystemSuite({ name: "simulated", make: simulated(3) });
fileSystemSuite({ name: "simulated, slow", make: simulated(40) });

function inDirectory(open: (root: string) => FileSystem): FileSystemSubject["make"] {
  return async () => {
    const root = await mkdtemp(join(tmpdir(), "proglog-files-"));
    return {
      fs: open(root),
      dispose: () => rm(root, { recursive: true }),
    };
  };
}

function simulated(turnsMax: number): FileSystemSubject["make"] {
  return async () => ({
    fs: new SimFileSystem(makeRandom(1), { turnsMax }),
    dispose: async () => {},
  });
}
