import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskWatch } from "../../../src/cluster/fitness/disk-watch.ts";
import { FlushMeter } from "../../../src/journal/flush-meter.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

function isSlowAfter(watch: DiskWatch, checks: number, endedMs: number, lateMs = 0): boolean {
  for (let left = checks; left > 0; left -= 1)
    watch.check({ endedMs, pendingMs: undefined }, [2, 3], lateMs);
  return watch.isSlow;
}

test("a short delay does not make a disk slow", () => {
  assert.equal(isSlowAfter(new DiskWatch(), 8, 2_000), false);
});

test("a busy event loop does not make a disk slow", () => {
  assert.equal(isSlowAfter(new DiskWatch(), 100, 300, 150), false);
});

test("a latency near the limit does not change the verdict in either direction", () => {
  const watch = new DiskWatch();
  const verdicts = [90, 110, 90, 40].map((ms) => isSlowAfter(watch, 100, ms));
  assert.deepEqual(verdicts, [false, true, true, false]);
});

test("the bytes of a large flush do not count as latency", () => {
  const meter = new FlushMeter(new SimClock());
  meter.begin(0, 8_000_000);
  meter.end(170);
  assert.equal(meter.takeSample().endedMs, 10);
});
