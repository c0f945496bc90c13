import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { SimClock } from "../../../src/testing/sim-clock.ts";

const STEPS_MAX = 10_000;

/**
 * Advances a simulated clock in steps until `work` settles, and returns its outcome. Real sockets are served between the
 * steps, so a server in this process sees little time pass per round trip, however long the process is stalled.
 */
export async function advanceThrough<T>(
  clock: SimClock,
  work: Promise<T>,
  stepMs = 10,
): Promise<T> {
  let isSettled = false;
  const onSettled = () => {
    isSettled = true;
  };
  work.then(onSettled, onSettled);
  for (let step = 0; !isSettled; step += 1) {
    assert.ok(step < STEPS_MAX, `The work did not end in ${step * stepMs} ms of simulated time`);
    await sleep(1);
    await clock.advance(stepMs);
  }
  return await work;
}
