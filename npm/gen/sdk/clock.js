// Generated from src/sdk/clock.ts by "npm run generate -- code". Do not edit.
/** Longest delay of a timer, 24 days; longer ones, also infinite ones, fire at once on every runtime. */
const DELAY_MS_MAX = 2 ** 31 - 1;
/** The time of every runtime that has `fetch`. */
export const CLOCK = {
    monotonicMs: () => performance.now(),
    wallUs: () => Date.now() * 1_000,
    schedule(delayMs, callback) {
        const timer = setTimeout(callback, Math.min(delayMs, DELAY_MS_MAX));
        return () => clearTimeout(timer);
    },
};
