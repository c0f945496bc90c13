import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { ProglogError } from "../../src/base/errors.ts";
import { pause } from "../../src/base/pause.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const REASON = new ProglogError("CANCELED", "The caller has gone");

test("a pause takes its time, and leaves no listener behind", async () => {
  const clock = new SimClock();
  const { signal } = new AbortController();
  let endedCount = 0;
  for (const one of [signal, undefined]) void pause(clock, 10, one).then(() => (endedCount += 1));
  await clock.advance(9);
  assert.equal(endedCount, 0);
  await clock.advance(1);
  assert.equal(endedCount, 2);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("an abort ends a pause, also one that begins after it", async () => {
  const clock = new SimClock();
  const controller = new AbortController();
  const before = pause(clock, 10, controller.signal);
  controller.abort(REASON);
  await assert.rejects(before, REASON);
  await assert.rejects(pause(clock, 10, controller.signal), REASON);
});
