import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";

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
  const stalled = Promise.withResolvers<never>();
  let writes: readonly { readonly id: number | undefined; readonly checks: number }[] = [];
  let cancel = () => {};
  const check = () => {
    writes = inFlight().map((id, queue) => {
      const before = writes[queue];
      return { id, checks: id !== undefined && id === before?.id ? before.checks + 1 : 0 };
    });
    cancel = clock.schedule(CHECK_MS, check);
    if (writes.every(({ checks }) => checks < STALLED_CHECKS)) return;
    const message = "The disk has stalled. The next start will recover from the journal";
    stalled.reject(new ProglogError("DISK_FAILED", message));
  };
  check();
  await Promise.race([stopped, stalled.promise]).finally(() => cancel());
}
