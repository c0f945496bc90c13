/*
 * Waits with a deadline and cancellation. These functions own the timer and the listeners, and remove them afterwards.
 *
 * | To | Use |
 * | --- | --- |
 * | wait for a promise or an event, but only for a time | {@link waitFor} |
 * | abort work that takes too long | {@link withDeadline} |
 * | keep one deadline across the rounds of a loop | {@link onDeadline} |
 */
import { type Abortable, AbortSource, onAbort } from "./abortable.ts";
import type { Clock } from "./environment.ts";
import type { ProglogError } from "./errors.ts";

/** Adds a listener, and may call it at once. @returns a function that removes it */
type Subscribe = (listener: () => void) => () => void;

/** What ends a wait early: a cancellation, or any other event with listeners. Undefined never occurs. */
type WaitEvent = Abortable | AbortSignal | Subscribe | undefined;

/**
 * Calls `listener` after `timeoutMs`, and at each of the events. It is called at once for what is already aborted.
 * @returns a function that removes the timer and the listeners. The caller must call it
 */
export function onDeadline(
  clock: Clock,
  timeoutMs: number,
  events: readonly WaitEvent[],
  listener: () => void,
): () => void {
  const cancels = [clock.schedule(timeoutMs, listener)];
  for (const event of events) if (event) cancels.push(subscribe(event, listener));
  return () => {
    for (const cancel of cancels) cancel();
  };
}

function subscribe(event: NonNullable<WaitEvent>, listener: () => void): () => void {
  if (typeof event === "function") return event(listener);
  return "whenAborted" in event ? event.whenAborted(listener) : onAbort(event, listener);
}

/**
 * Waits for the first of the events, or for `timeoutMs`. If the first is a promise, this settles as that does. Otherwise
 * it resolves with undefined: the work behind a promise then continues, and its outcome is ignored.
 *
 * A pending promise retains every wait for it, so a loop should wait for an event with listeners instead.
 */
export function waitFor<T = void>(
  clock: Clock,
  timeoutMs: number,
  ...events: readonly (WaitEvent | Promise<T>)[]
): Promise<T | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<T | undefined>();
  const others = events.map((event) =>
    event && "then" in event ? void event.then(resolve, reject) : event,
  );
  const cancel = onDeadline(clock, timeoutMs, others, () => resolve(undefined));
  promise.then(cancel, cancel);
  return promise;
}

interface Deadline {
  readonly timeoutMs: number;
  /** Creates the reason for the timeout. */
  readonly late: () => ProglogError;
  /** Aborts the work earlier, with its own reason. */
  readonly caller?: Abortable | undefined;
}

/** Runs `work` with an {@link Abortable} that is aborted at the deadline. Settles as `work` does, and not before. */
export async function withDeadline<T>(
  clock: Clock,
  { timeoutMs, late, caller }: Deadline,
  work: (caller: Abortable) => Promise<T>,
): Promise<T> {
  const source = new AbortSource();
  const abort = () => source.abort(caller?.reason ?? late());
  const cancel = onDeadline(clock, timeoutMs, [caller], abort);
  try {
    return await work(source);
  } finally {
    cancel();
  }
}
