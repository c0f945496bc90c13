import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

/** The deadline only turns a hang into a message. It is long because tests run beside busy processes. */
const DEADLINE_MS = 60_000;
const POLL_MS = 2;
const ASYNC_POLL_MS_MIN = 10;
const ASYNC_POLL_MS_MAX = 100;
const EXPIRED = Symbol("expired");

/** The results by which a check says that its condition does not hold yet. */
type NotYet = false | undefined | Error;

interface Options {
  /** The value to wait for. Prefer it to a comparison in the check, because a failure then shows the actual value. */
  readonly is?: number | string;
  readonly deadlineMs?: number;
}

/**
 * Repeats `check` on real time until it returns something other than `false`, `undefined` or an error, and returns that.
 * An error that `check` throws ends the wait at once; wrap the work in {@link succeeds} to repeat it instead.
 *
 * @param what completes the sentence "Waited for ..."
 * @throws at the deadline, with the last value, even if a check is still running
 */
export async function eventually<T>(
  what: string,
  check: () => T | Promise<T>,
  { is, deadlineMs = DEADLINE_MS }: Options = {},
): Promise<Exclude<T, NotYet>> {
  // The error is created here so that its stack names the caller.
  const failure = new Error();
  const startMs = performance.now();
  const deadline = Promise.withResolvers<typeof EXPIRED>();
  const timer = setTimeout(() => deadline.resolve(EXPIRED), deadlineMs);
  let last = "The first check did not return.";
  try {
    for (;;) {
      const result = check();
      const value = await Promise.race([deadline.promise, result]);
      if (value === EXPIRED) break;
      if (is === undefined ? isReached(value) : value === is) return value as Exclude<T, NotYet>;
      last = `The last value was ${inspect(value)}${is === undefined ? "" : `, not ${inspect(is)}`}.`;
      // An asynchronous check usually calls a server, so it is repeated less often the longer the wait lasts.
      const backoffMs = ASYNC_POLL_MS_MIN + (performance.now() - startMs) / 10;
      await sleep(result instanceof Promise ? Math.min(backoffMs, ASYNC_POLL_MS_MAX) : POLL_MS);
    }
  } finally {
    clearTimeout(timer);
  }
  failure.message = `Waited ${deadlineMs} ms for ${what}. ${last}`;
  throw failure;
}

/** Returns a check that repeats `work` while it throws, and has its error as the last value. */
export function succeeds(work: () => unknown): () => Promise<true | Error> {
  return async () => {
    try {
      await work();
      return true;
    } catch (error) {
      return error instanceof Error ? error : new Error(String(error));
    }
  };
}

function isReached(value: unknown): boolean {
  return value !== false && value !== undefined && !(value instanceof Error);
}
