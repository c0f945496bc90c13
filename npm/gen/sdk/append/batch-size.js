// Generated from src/sdk/append/batch-size.ts by "npm run generate". Do not edit.
import { BATCH_BYTES_MAX } from "../../client-core/append/record-router.js";
import { nextWindow } from "../../client-core/link-window.js";
/** Lets the batches of single appends grow with the link. */
export function batchSizing(clock) {
    return (queue) => {
        const { bytesMax, inFlight } = queue;
        const startMs = clock.monotonicMs();
        // This size remains if the batch fails.
        queue.bytesMax = BATCH_BYTES_MAX;
        return () => {
            const usedBytes = inFlight.reduce((sum, { bytes }) => sum + bytes.length, 0);
            queue.bytesMax = nextWindow(bytesMax, usedBytes, clock.monotonicMs() - startMs, BATCH_BYTES_MAX);
        };
    };
}
