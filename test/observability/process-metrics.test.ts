import assert from "node:assert/strict";
import { test } from "node:test";
import { ProcessMetrics } from "../../src/observability/process-metrics.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

test("a stalled disk is asked once, and its free space is omitted until it responds", async (t) => {
  const clock = new SimClock();
  const stalled = Promise.withResolvers<void>();
  let callCount = 0;
  const metrics = new ProcessMetrics(clock, {
    async space() {
      callCount += 1;
      if (callCount > 1) await stalled.promise;
      return { freeBytes: callCount, totalBytes: 10 };
    },
  });
  const freeAfter = async (ms: number) => {
    await clock.advance(ms);
    return metrics.read().find(({ name }) => name === "proglog_disk_free_bytes")?.value;
  };
  metrics.start();
  t.after(() => metrics.stop());
  assert.equal(await freeAfter(1_000), 1);
  assert.equal(await freeAfter(60_000), undefined);
  stalled.resolve();
  assert.equal(await freeAfter(1_000), 2);
});
