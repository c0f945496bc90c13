import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskWatch } from "../../../src/cluster/fitness/disk-watch.ts";
import { FlushMeter } from "../../../src/journal/flush-meter.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

const peersWriting = (bytesPerSecond: number) =>
  [2, 3].map((syncMs) => ({ fitness: 0, syncMs, bytesPerSecond }));

function isSlowAfter(watch: DiskWatch, checks: number, endedMs: number, lateMs = 0): boolean {
  for (let left = checks; left > 0; left -= 1)
    watch.check({ endedMs, pendingMs: undefined, bytes: 100 }, peersWriting(0), lateMs);
  return watch.isSlow;
}

test("a short delay does not make a disk slow", () => {
  assert.equal(isSlowAfter(new DiskWatch(), 8, 2_000), false);
});

test("a busy event loop does not make a disk slow", () => {
  assert.equal(isSlowAfter(new DiskWatch(), 100, 300, 150), false);
});

test("a busy disk is compared only with busy disks, until it stops writing", () => {
  const [besideIdle, besideBusy] = [new DiskWatch(), new DiskWatch()];
  const busy = { endedMs: 250, pendingMs: 0, bytes: 2_000_000 };
  for (let count = 0; count < 100; count += 1) {
    besideIdle.check(busy, peersWriting(0), 0);
    besideBusy.check(busy, peersWriting(8_000_000), 0);
  }
  assert.deepEqual([besideIdle.isSlow, besideBusy.isSlow], [false, true]);
  for (let pendingMs = 250; pendingMs <= 5_000; pendingMs += 250)
    besideIdle.check({ endedMs: undefined, pendingMs, bytes: 0 }, peersWriting(0), 0);
  assert.deepEqual([besideIdle.isSlow, besideIdle.isStalled], [true, true]);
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
