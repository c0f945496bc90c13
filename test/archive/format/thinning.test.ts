// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Heads } from "../../../src/archive/format/heads.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";

// Goal: which heads a cleanup keeps does not depend on object times that a copy has reset.

const START_MS = 1_000 * DAY_MS;
const STEP_MS = HOUR_MS / 4;
const HEAD_COUNT = 3 * 96;
const END_MS = START_MS + HEAD_COUNT * STEP_MS;

/**
 * Thins the heads of three days with a retention of two.
 * @param modifiedMsOf the time of a head's object. The newest head was written after the copy.
 */
async function thinned(modifiedMsOf: (timeMs: number) => number, aheadMs = 0) {
  const store = new MemoryStore();
  const heads = new Heads<{ timeUs: number }>(store, "heads/");
  for (let timeMs = START_MS; timeMs <= END_MS; timeMs += STEP_MS) {
    store.nowMs = timeMs === END_MS ? END_MS : modifiedMsOf(timeMs);
    await heads.commit({ timeUs: 1_000 * (timeMs + aheadMs) });
  }
  let readCount = 0;
  await heads.thin(END_MS, 2 * DAY_MS, ({ timeUs }) => {
    readCount += 1;
    return timeUs;
  });
  return { kept: await heads.sequences(), readCount };
}

test("a copy keeps every head that the original keeps", async () => {
  const original = await thinned((timeMs) => timeMs);
  // The last head of each of 41 hours, and the newest 32.
  assert.equal(original.kept.length, 41 + 32);
  assert.ok(original.readCount < HEAD_COUNT / 2, `${original.readCount} heads were read`);

  assert.deepEqual((await thinned(() => 0)).kept, original.kept);
  const { kept } = await thinned(() => END_MS);
  assert.deepEqual(kept.slice(-original.kept.length), original.kept);
  assert.equal(kept.length, original.kept.length + 23);
});

test("heads from a clock that was years ahead expire", async () => {
  const original = await thinned((timeMs) => timeMs);
  assert.deepEqual((await thinned((timeMs) => timeMs, 900 * DAY_MS)).kept, original.kept);
});
