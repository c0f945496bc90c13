// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { DeliverySize } from "../../src/client-core/delivery-size.ts";

test("fewer records of one key are wasted than processed, at every rate of failures", () => {
  for (let period = 1; period <= 300; period += 1) {
    const size = new DeliverySize();
    let [processed, wasted] = [0, 0];
    while (processed < 2_000) {
      const done = Math.min(size.count, period - 1 - (processed % period));
      const failed = Number(done < size.count);
      const tally = { done, failed, wasted: size.count - done - failed };
      size.adapt(tally, 0);
      processed += done + failed;
      wasted += tally.wasted;
      assert.ok(wasted < processed, `Every ${period} records: ${wasted} of ${processed}`);
    }
  }
});

test("the size follows the speed of the handler, also if all jobs fail", () => {
  const size = new DeliverySize();
  const countAt = (jobMs: number) => {
    for (let round = 0; round < 40; round += 1)
      size.adapt({ done: 0, failed: size.count, wasted: 0 }, size.count * jobMs);
    return size.count;
  };
  assert.deepEqual([10, 0, 300].map(countAt), [12, 100, 1]);
});
