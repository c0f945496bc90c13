import { Backoff } from "../../base/backoff.ts";
import { pause } from "../../base/pause.ts";
import { warningOnce } from "../../base/warnings.ts";
import type { CallFailure } from "../../client-core/servers.ts";
import { type LogError, toReport } from "../log-error.ts";
import type { FetchCalls } from "./fetch-calls.ts";

/**
 * Makes a call until it succeeds, with backoff.
 * @param timeoutMs no attempt begins after this time @param mayRetry decides about each retryable error
 * @throws the last error, or the signal's reason
 */
export async function withRetries<T>(
  { clock, random, failureOf }: FetchCalls,
  timeoutMs: number,
  signal: AbortSignal,
  mayRetry: (error: LogError) => boolean,
  call: () => Promise<T>,
): Promise<T> {
  const endMs = clock.monotonicMs() + timeoutMs;
  const backoff = new Backoff(random);
  let reported: LogError | undefined;
  for (;;) {
    try {
      return await call();
    } catch (thrown) {
      const error = failureOf(thrown);
      reported = toReport(error, reported);
      const last = reported === error ? thrown : reported;
      if (!error.isRetryable || !mayRetry(error)) throw last;
      const delayMs = backoff.nextDelayMs();
      if (clock.monotonicMs() + delayMs > endMs) throw last;
      await pause(clock, delayMs, signal);
    }
  }
}

const warnOnce = /* @__PURE__ */ warningOnce();

/** Workers and followers retry indefinitely, so a limit would otherwise stall them silently. */
export function warnOfLimit({ reason, message }: CallFailure): void {
  if (reason === "RATE_LIMITED" || reason === "GROUP_MEMBERS_FULL")
    warnOnce(`a worker or a read is retrying after ${reason}. `, message);
}
