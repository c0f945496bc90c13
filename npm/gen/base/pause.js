// Generated from src/base/pause.ts by "npm run generate -- code". Do not edit.
import { onAbort } from "./abortable.js";
/**
 * Resolves after `delayMs`. Every other wait uses `wait.ts`, which the client's first bundle has no room for.
 * @throws the signal's reason, as soon as it is aborted
 */
export async function pause(clock, delayMs, signal) {
    await new Promise((resolve) => {
        let leave = () => { };
        const end = () => {
            cancel();
            leave();
            resolve();
        };
        const cancel = clock.schedule(delayMs, end);
        if (signal)
            leave = onAbort(signal, end);
    });
    signal?.throwIfAborted();
}
