// Generated from src/base/pause.ts by "npm run generate". Do not edit.
import { onAbort } from "./abortable.js";
/** Resolves after `delayMs`. @throws the signal's reason, as soon as it is aborted */
export async function pause(clock, delayMs, signal) {
    await pauseUnlessAborted(clock, delayMs, signal);
    signal?.throwIfAborted();
}
/** Resolves after `delayMs`, or as soon as `caller` is aborted. */
export function pauseUnlessAborted(clock, delayMs, caller) {
    return new Promise((resolve) => {
        let leave = () => { };
        const end = () => {
            cancel();
            leave();
            resolve();
        };
        const cancel = clock.schedule(delayMs, end);
        if (caller === undefined)
            return;
        leave = "whenAborted" in caller ? caller.whenAborted(end) : onAbort(caller, end);
    });
}
