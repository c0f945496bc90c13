// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { TimerQueue } from "../../src/testing/timer-queue.ts";
import { makeRandom } from "../support/prng.ts";

test("timers come in the order of a stable sort by time, whichever are removed", () => {
  const random = makeRandom(1);
  const queue = new TimerQueue();
  const added: ReturnType<TimerQueue["add"]>[] = [];
  let left: typeof added = [];
  for (let step = 0; step < 2_000; step += 1) {
    const draw = random();
    if (draw < 0.6) {
      const timer = queue.add(Math.floor(random() * 50), () => {});
      added.push(timer);
      left = [...left, timer].sort((one, other) => one.atMs - other.atMs);
    } else {
      const timer = draw < 0.8 ? left[0] : added[Math.floor(random() * added.length)];
      if (timer !== undefined) queue.remove(timer);
      left = left.filter((other) => other !== timer);
    }
    assert.equal(queue.first, left[0]);
    assert.equal(queue.size, left.length);
  }
});
