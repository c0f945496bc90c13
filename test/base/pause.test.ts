import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { AbortSource } from "../../src/base/abortable.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { pause, pauseUnlessAborted } from "../../src/base/pause.ts";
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
  const [controller, source] = [new AbortController(), new AbortSource()];
  const begin = () =>
    Promise.allSettled([
      pause(clock, 10, controller.signal),
      pauseUnlessAborted(clock, 10, controller.signal),
      pauseUnlessAborted(clock, 10, source),
    ]);
  const before = begin();
  controller.abort(REASON);
  source.abort(REASON);
  const resolved = { status: "fulfilled", value: undefined };
  const wanted = [{ status: "rejected", reason: REASON }, resolved, resolved];
  assert.deepEqual([await before, await begin()], [wanted, wanted]);
});
