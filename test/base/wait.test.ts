import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { type Abortable, AbortSource } from "../../src/base/abortable.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { waitFor, withDeadline } from "../../src/base/wait.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const CANCELED = new ProglogError("CANCELED", "The caller has gone");
const LATE = new ProglogError("DEADLINE_EXCEEDED", "It took too long");
const DEADLINE = { timeoutMs: 10, late: () => LATE };

for (const cause of ["timeout", "signal", "caller", "event", "result", "error"] as const) {
  test(`a wait that its ${cause} ends leaves no timer or listener`, async () => {
    const [clock, controller, caller] = [new SimClock(), new AbortController(), new AbortSource()];
    const work = Promise.withResolvers<string>();
    const listeners = new Set<() => void>();
    const waiting = waitFor(
      clock,
      10,
      work.promise,
      controller.signal,
      caller,
      undefined,
      (wake) => {
        listeners.add(wake);
        return () => listeners.delete(wake);
      },
    ).catch((error) => error);
    await clock.advance(9);
    assert.equal(listeners.size, 1);
    const causes = {
      timeout: () => clock.advance(1),
      signal: () => controller.abort(),
      caller: () => caller.abort(CANCELED),
      event: () => [...listeners][0]?.(),
      result: () => work.resolve("result"),
      error: () => work.reject("error"),
    };
    await causes[cause]();
    assert.equal(await waiting, cause === "result" || cause === "error" ? cause : undefined);
    assert.deepEqual([clock.timerCount, listeners.size], [0, 0]);
    assert.deepEqual(getEventListeners(controller.signal, "abort"), []);
    // A later failure must not be an unhandled rejection.
    work.reject(LATE);
    await clock.advance(1);
  });
}

test("a wait ends at once if its caller is already aborted", async () => {
  const [clock, caller] = [new SimClock(), new AbortSource()];
  caller.abort(CANCELED);
  for (const aborted of [caller, AbortSignal.abort()]) await waitFor(clock, 10, aborted);
  assert.equal(clock.timerCount, 0);
});

test("work is aborted with the reason of its deadline or of its caller", async () => {
  const [clock, caller] = [new SimClock(), new AbortSource()];
  const reasonOf = (work: Abortable) =>
    new Promise((resolve) => work.whenAborted(() => resolve(work.reason)));
  const run = () => withDeadline(clock, { ...DEADLINE, caller }, reasonOf);
  const expired = run();
  await clock.advance(10);
  const canceled = run();
  caller.abort(CANCELED);
  assert.deepEqual(await Promise.all([expired, canceled, run()]), [LATE, CANCELED, CANCELED]);
  assert.equal(clock.timerCount, 0);
});

test("work that has finished or failed leaves no timer, and is not aborted later", async () => {
  const [clock, caller] = [new SimClock(), new AbortSource()];
  const finished = await withDeadline(clock, { ...DEADLINE, caller }, async (work) => work);
  await assert.rejects(
    withDeadline(clock, DEADLINE, () => assert.fail("A bug")),
    /A bug/,
  );
  caller.abort(CANCELED);
  assert.deepEqual([clock.timerCount, finished.reason], [0, undefined]);
});
