import type { TestContext } from "node:test";

const TICK_MS = 4;
/** Of the time between two readings of the clock, no more than this counts. */
const GAP_MS_MAX = 8;
/** Longer timers outlast a stall, and are left alone. */
const SHORT_MS_MAX = 5_000;

/**
 * Until the test ends, `performance.now`, `Date.now` and new timers of the global `setTimeout` do not count the time in
 * which this process is stalled. Use it when a test needs a short timeout that must not fire early. It does not cover
 * waits for the disk or for other processes, nor the timers of `node:timers/promises`.
 */
export function ignoreStalls(t: TestContext): void {
  const real = { now: performance.now, dateNow: Date.now, setTimeout };
  let readMs = performance.now();
  let stalledMs = 0;
  const now = () => {
    const nowMs = real.now.call(performance);
    stalledMs += Math.max(0, nowMs - readMs - GAP_MS_MAX);
    readMs = nowMs;
    return nowMs - stalledMs;
  };
  const ticks = setInterval(now, TICK_MS).unref();

  // The timer checks the clock at each tick. It stays one object, so that `clearTimeout` and `unref` work.
  const schedule = (callback: (...args: unknown[]) => void, delayMs = 0, ...args: unknown[]) => {
    if (delayMs <= TICK_MS || delayMs > SHORT_MS_MAX)
      return real.setTimeout(callback, delayMs, ...args);
    let dueMs = now() + delayMs;
    const timer = real.setTimeout(() => {
      if (now() < dueMs) checkAgain();
      else callback(...args);
    }, TICK_MS);
    const checkAgain = timer.refresh.bind(timer);
    const refresh = () => {
      dueMs = now() + delayMs;
      return checkAgain();
    };
    return Object.defineProperty(timer, "refresh", { value: refresh });
  };

  performance.now = now;
  Date.now = () => {
    now();
    return real.dateNow() - Math.round(stalledMs);
  };
  globalThis.setTimeout = schedule as typeof setTimeout;
  t.after(() => {
    clearInterval(ticks);
    performance.now = real.now;
    Date.now = real.dateNow;
    globalThis.setTimeout = real.setTimeout;
  });
}
