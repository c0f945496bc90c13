// @tiers fast release
// @runtimes bun node

// What concurrent-callers.ts does, on a disk that is full now and then.
// Replay one run: SEED=17 node --test test/storage/log-concurrent.test.ts
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkFrame } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { isAtLeast, shareOfTier } from "../support/tier.ts";
import { openRandom, Twin } from "./concurrent-callers.ts";
import { DIR } from "./fixture.ts";

for (const seed of shareOfTier(seedsFromEnv(isAtLeast("release") ? 40 : 14), 3)) {
  test(`concurrent callers see one array (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const fs = new SimFileSystem(random);
    const clock = new SimClock();
    const log = await openRandom(fs, random, clock);
    let isDone = false;
    const running = new Twin(log, random).run().finally(() => {
      isDone = true;
    });
    // The disk fills up and is emptied, again and again.
    while (!isDone) {
      fs.setCapacity(fs.usedBytes + integerFrom(random, 0, 2000));
      await clock.advance(100);
      if (random() < 0.3) fs.setCapacity(Number.POSITIVE_INFINITY);
      await clock.advance(1000);
    }
    await running;
    fs.setCapacity(Number.POSITIVE_INFINITY);
    await log.close();
    const again = await Log.openReadOnly({ fs, dir: DIR, check: checkFrame });
    assert.equal(again.nextOffset, log.nextOffset);
    assert.deepEqual([again.recovery.cutBytes, again.recovery.rebuiltIndexes], [0, 0]);
    await again.close();
  });
}
