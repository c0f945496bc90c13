import { useCallback, useEffect, useState } from "preact/hooks";
import { enter, isRefused, messageOf } from "./session.ts";

interface Polled<T> {
  readonly value: T | undefined;
  readonly error: string | undefined;
  readonly refresh: () => void;
}

/**
 * Polls with a pause between an answer and the next request, while the page is visible.
 * @param ask can `show` a partial result before it returns
 * @param everyMs the pause, or a function of the last result that returns it
 * @param key identifies the request: a new key starts anew
 */
export function usePolled<T>(
  ask: (signal: AbortSignal, show: (partial: T) => void) => Promise<T>,
  everyMs: number | ((last: T | undefined) => number),
  key: string,
): Polled<T> {
  const [state, setState] = useState<{ key: string; value?: T; error?: string }>({ key });
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    const show = (value: T) => {
      if (!stop.signal.aborted) setState({ key, value });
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
              ...(before.key === key && before),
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
    refresh,
  };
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

/** The page's address: what stands behind "#/", and behind a "?" there. */
export function usePlace(): { readonly parts: readonly string[]; readonly query: string } {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split("?", 2);
  const parts = path.split("/").filter((part) => part !== "");
  return { parts: parts.map(decode), query };
}

/** An address that was typed may have invalid escapes. */
function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export function placeOf(...parts: string[]): string {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}
