import { useCallback, useEffect, useState } from "preact/hooks";
import { enter, isGone, isRefused, messageOf } from "./session.ts";

/** How long a response may take before the last value counts as old. A server waits less for a partition that is down. */
const LATE_MS = 5_000;
/** The same for a value that is old already, because the page was hidden or the computer was asleep. */
const RESUMED_LATE_MS = 1_000;
const LATE = "The server has not responded yet.";

export interface Polled<T> {
  readonly value: T | undefined;
  readonly error: string | undefined;
  /** When the value was read, if a later request has failed or is late. */
  readonly oldSinceMs: number | undefined;
  readonly refresh: () => void;
}

/**
 * Polls with a pause between an answer and the next request, while the page is visible.
 * After a failure it keeps the last value, unless its subject is gone. A late response counts as a failure until it
 * arrives. Show the failure with `PollFailure`.
 * @param ask can `show` a partial result before it returns
 * @param everyMs the pause, or a function of the last result that returns it
 * @param key identifies the request: a new key starts anew
 */
export function usePolled<T>(
  ask: (signal: AbortSignal, show: (partial: T) => void) => Promise<T>,
  everyMs: number | ((last: T | undefined) => number),
  key: string,
): Polled<T> {
  const [state, setState] = useState<{ key: string; value?: T; readMs?: number; error?: string }>({
    key,
  });
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    let lateTimer: ReturnType<typeof setTimeout> | undefined;
    let [readMs, tookMs, pauseMs] = [Date.now(), 0, 0];
    const show = (value: T) => {
      clearTimeout(lateTimer);
      readMs = Date.now();
      if (!stop.signal.aborted) setState({ key, value, readMs });
    };
    const markLate = () =>
      setState((before) =>
        before.key === key && before.value !== undefined && before.error === undefined
          ? { ...before, error: LATE }
          : before,
      );
    const run = async () => {
      while (!stop.signal.aborted) {
        let value: T | undefined;
        if (!document.hidden) {
          const startMs = Date.now();
          // A request that is always slow must not be called late in every round.
          const lateAtMs = readMs + pauseMs + Math.max(LATE_MS, 2 * tookMs);
          lateTimer = setTimeout(markLate, Math.max(RESUMED_LATE_MS, lateAtMs - startMs));
          try {
            value = await ask(stop.signal, show);
            tookMs = Date.now() - startMs;
            show(value);
          } catch (thrown) {
            clearTimeout(lateTimer);
            if (stop.signal.aborted) return;
            setState((before) => ({
              ...(before.key === key && !isGone(thrown) && before),
              key,
              error: messageOf(thrown),
            }));
            if (isRefused(thrown)) void enter().catch(() => {});
          }
        }
        pauseMs = typeof everyMs === "number" ? everyMs : everyMs(value);
        await pause(pauseMs, stop.signal);
      }
    };
    void run();
    return () => {
      stop.abort();
      clearTimeout(lateTimer);
    };
  }, [key, turn]);
  const refresh = useCallback(() => setTurn((before) => before + 1), []);
  const isCurrent = state.key === key;
  return {
    value: isCurrent ? state.value : undefined,
    error: isCurrent ? state.error : undefined,
    oldSinceMs: isCurrent && state.error !== undefined ? state.readMs : undefined,
    refresh,
  };
}

/** A state that is reset for each owner, before anything is rendered for it. */
export function useStateOf<T>(owner: object, initial: T): readonly [T, (value: T) => void] {
  const [state, setState] = useState({ owner, value: initial });
  return [state.owner === owner ? state.value : initial, (value) => setState({ owner, value })];
}

/** Ends early when the signal does, or when the page is looked at again. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      document.removeEventListener("visibilitychange", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end);
    document.addEventListener("visibilitychange", end);
  });
}

export function placeOf(...parts: string[]): string {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}
