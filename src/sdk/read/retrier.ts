import { Backoff } from "../../base/backoff.ts";
import { pause } from "../../base/pause.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";

/** The delays between attempts stay short, so that the last attempt is made shortly before the timeout. */
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 200;

export interface Caller {
  readonly calls: FetchCalls;
  readonly timeoutMs: number;
}

/**
 * Returns a function that repeats a read after retryable failures, until `timeoutMs` from now. The first read by key of a
 * topic may need several calls. The server keeps the index that each one has built.
 */
export function retrier(
  { calls, timeoutMs }: Caller,
  signal: AbortSignal,
): <T>(read: () => Promise<T>) => Promise<T> {
  const endMs = calls.clock.monotonicMs() + timeoutMs;
  return async (read) => {
    const backoff = new Backoff(calls.random, RETRY_MS_MIN, RETRY_MS_MAX);
    for (;;) {
      try {
        return await read();
      } catch (thrown) {
        signal.throwIfAborted();
        const { isRetryable } = calls.failureOf(thrown);
        const delayMs = backoff.nextDelayMs();
        if (!isRetryable || calls.clock.monotonicMs() + delayMs > endMs) throw thrown;
        await pause(calls.clock, delayMs, signal);
      }
    }
  };
}
