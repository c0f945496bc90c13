import { onAbort } from "./abortable.ts";
import type { Clock } from "./environment.ts";

/**
 * Resolves after `delayMs`. Every other wait uses `wait.ts`, which the client's first bundle has no room for.
 * @throws the signal's reason, as soon as it is aborted
 */
export async function pause(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  await new Promise<void>((resolve) => {
    let leave = () => {};
    const end = () => {
      cancel();
      leave();
      resolve();
    };
    const cancel = clock.schedule(delayMs, end);
    if (signal) leave = onAbort(signal, end);
  });
  signal?.throwIfAborted();
}
