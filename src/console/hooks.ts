import { useCallback, useEffect, useState } from "preact/hooks";
import { enter, isGone, isRefused, messageOf } from "./session.ts";

export interface Polled<T> {
  readonly value: T | undefined;
  readonly error: string | undefined;
  /** When the value was read, if a later request has failed. */
  readonly oldSinceMs: number | undefined;
  readonly refresh: () => void;
}

/**
 * Polls with a pause between an answer and the next request, while the page is visible.
 * After a failure it keeps the last value, unless its subject is gone. Show the failure with `PollFailure`.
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
    const show = (value: T) => {
      if (!stop.signal.aborted) setState({ key, value, readMs: Date.now() });
    };
    const run = async () => {
      while (!stop.signal.aborted) {
        let value: T | undefined;
        if (!document.hidden) {
          try {
            value = await ask(stop.signal, show);
            show(value);
          } catch (thrown) {
            if (stop.signal.aborted) return;
            setState((before) => ({
              ...(before.key === key && !isGone(thrown) && before),
              key,
              error: messageOf(thrown),
            }));
            if (isRefused(thrown)) void enter().catch(() => {});
          }
        }
        await pause(typeof everyMs === "number" ? everyMs : everyMs(value), stop.signal);
      }
    };
    void run();
    return () => stop.abort();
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
