import type { Clock } from "../../base/environment.ts";
import { BATCH_BYTES_MAX } from "../../client-core/append/record-router.ts";
import { nextWindow } from "../../client-core/link-window.ts";

interface SizedQueue {
  bytesMax: number;
  readonly inFlight: readonly { readonly bytes: Uint8Array }[];
}

/** Call it when a queue sends a batch. @returns a function to call if the batch is appended */
export type SizeBatch = (queue: SizedQueue) => () => void;

/** Lets the batches of single appends grow with the link. */
export function batchSizing(clock: Clock): SizeBatch {
  return (queue) => {
    const { bytesMax, inFlight } = queue;
    const startMs = clock.monotonicMs();
    // This size remains if the batch fails.
    queue.bytesMax = BATCH_BYTES_MAX;
    return () => {
      const usedBytes = inFlight.reduce((sum, { bytes }) => sum + bytes.length, 0);
      queue.bytesMax = nextWindow(
        bytesMax,
        usedBytes,
        clock.monotonicMs() - startMs,
        BATCH_BYTES_MAX,
      );
    };
  };
}
