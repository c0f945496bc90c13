import { type Abortable, onAbort } from "./abortable.ts";
import type { Clock } from "./environment.ts";

/** Resolves after `delayMs`. @throws the signal's reason, as soon as it is aborted */
export async function pause(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  await pauseUnlessAborted(clock, delayMs, signal);
  signal?.throwIfAborted();
}

/** Resolves after `delayMs`, or as soon as `caller` is aborted. */
export function pauseUnlessAborted(
  clock: Clock,
  delayMs: number,
  caller: Abortable | AbortSignal | undefined,
): Promise<void> {
  return new Promise((resolve) => {
    let leave = () => {};
    const end = () => {
      cancel();
      leave();
      resolve();
    };
    const cancel = clock.schedule(delayMs, end);
    if (caller === undefined) return;
    leave = "whenAborted" in caller ? caller.whenAborted(end) : onAbort(caller, end);
  });
}
