import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";

/** Checks are counted instead of time, so that a pause of the process does not look like a stalled disk. */
const CHECK_MS = 1_000;
const STALLED_CHECKS = 20;

/**
 * Waits for a graceful stop for as long as the disk makes progress. Giving up is as safe as a crash.
 *
 * @param inFlight for each queue of writes, identifies the oldest one in flight; undefined if the queue is idle
 * @throws DISK_FAILED if one write does not finish. `stopped` then continues by itself
 */
export async function unlessDiskStalls(
  stopped: Promise<void>,
  clock: Clock,
  inFlight: () => readonly (number | undefined)[],
): Promise<void> {
  const hasStopped = stopped.then(() => true);
  let writes: readonly { readonly id: number | undefined; readonly checks: number }[] = [];
  do {
    writes = inFlight().map((id, queue) => {
      const before = writes[queue];
      return { id, checks: id !== undefined && id === before?.id ? before.checks + 1 : 0 };
    });
    if (writes.some(({ checks }) => checks >= STALLED_CHECKS)) {
      const message = "The disk has stalled. The next start will recover from the journal";
      throw new ProglogError("DISK_FAILED", message);
    }
  } while (!(await waitFor(clock, CHECK_MS, hasStopped)));
}
