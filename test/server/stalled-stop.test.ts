// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { QuotaFileSystem } from "../../src/platform/quota-file-system.ts";
import { QUOTAS } from "../../src/platform/thread-pool.ts";
import { unlessDiskStalls } from "../../src/server/stalled-stop.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { SlowDisks, STALLED } from "../support/simulated/slow-disks.ts";

for (const [what, syncMs, expected] of [
  ["waits for a slow journal", 15_000, "stopped"],
  ["gives up on a stalled journal", STALLED, "DISK_FAILED"],
] as const) {
  test(`a stop ${what}`, async () => {
    const cluster = await SlowDisks.of();
    Object.assign(cluster.syncMs, { c: syncMs });
    await cluster.append("default", "x");
    const node = cluster.node("c");
    const inFlight = () => [undefined, node.work.journal.meter.pendingFlush];
    const outcome = unlessDiskStalls(node.close(), cluster.clock, inFlight).then(
      () => "stopped",
      (error) => error.reason,
    );
    assert.equal(await cluster.run(outcome, 120_000), expected);
  });
}

test("a stuck sync of another file stays the oldest write while later ones finish", async () => {
  const disk = new SimFileSystem(makeRandom(1));
  const stuck = Promise.withResolvers<void>();
  disk.syncDir = () => stuck.promise;
  const fs = new QuotaFileSystem(disk, QUOTAS, "journal");
  const synced = fs.syncDir("topics");
  const oldest = fs.oldestWrite;
  assert.notEqual(oldest, undefined);
  await fs.makeDir("other");
  assert.equal(fs.oldestWrite, oldest);
  stuck.resolve();
  await synced;
  assert.equal(fs.oldestWrite, undefined);
});
