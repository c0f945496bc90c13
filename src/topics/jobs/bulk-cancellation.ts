/*
 * SkipAside and CancelDelayed cancel many jobs with commands that leave their record IDs in use, so that a replacement would
 * be dropped as a duplicate. These functions free the IDs before the call returns. They also do so for jobs that were
 * canceled earlier, so a repeated call completes an interrupted one.
 */
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { appendedOffsetOf, hasCancellation } from "../delivery/job-locator.ts";
import type { LedGroups } from "../delivery/led-groups.ts";
import type { Releaser } from "../delivery/releaser.ts";
import type { JobCaller, SkipCall } from "../groups/jobs/job.ts";
import { isCanceled } from "../groups/jobs/progress.ts";

/** The consumer groups of a partition on its leader, with their method of `PartitionGroups` that skips records. */
export interface SkippingGroups {
  readonly led: LedGroups;
  skipDeadLetters(
    group: string,
    offsets: readonly number[],
    includesRetrying?: boolean,
  ): Promise<number>;
}

/** Forgetting an ID searches all older ones, so only this many share an entry. */
const IDS_AT_ONCE = 50;

/** An offset at which no ID can be forgotten. Without any, a request to stop a job would free the ID at the job's own offset. */
const NO_RECORD = Number.MAX_SAFE_INTEGER;

/** The `forgetsIdAt` of the cancellation of the job that was appended at this offset. */
export function forgottenIdOf({ replica }: LedGroups, appended: number): number {
  return replica.state.keepsIdAt(appended) ? NO_RECORD : appended;
}

export async function skipJobs(
  groups: SkippingGroups,
  delays: Releaser,
  { group, offsets, includesRetrying }: SkipCall,
  caller: JobCaller,
): Promise<number> {
  const { led } = groups;
  const { state } = led.group(group);
  const open = new Set(offsets.filter((offset) => state.recordAt(offset) !== undefined));
  const count = await groups.skipDeadLetters(group, offsets, includesRetrying);
  const canceled = offsets.filter((offset) => {
    if (isCanceled(state, offset)) return true;
    const ending = state.jobs.endingAt(offset);
    // A full ledger drops the ending of an old job at once.
    if (ending === "not-recorded") return open.has(offset) && state.recordAt(offset) === undefined;
    return ending === "canceled";
  });
  await freeIds(led, delays, canceled, caller, (offset) => appendedOffsetOf(led.replica, offset));
  return count;
}

export async function cancelDelayedJobs(
  led: LedGroups,
  delays: Releaser,
  offsets: readonly number[],
  caller: JobCaller,
): Promise<number> {
  const { replica } = led;
  const count = await delays.cancel(offsets);
  const withIds = offsets.filter((offset) => replica.state.hasIdAt(offset));
  await freeIds(led, delays, withIds, caller, async (offset) =>
    count === offsets.length || (await hasCancellation(replica, offset, caller))
      ? offset
      : undefined,
  );
  return count;
}

/** @param find returns the offset of the record whose ID must be freed for this job, if there is one */
async function freeIds(
  { replica }: LedGroups,
  delays: Releaser,
  offsets: readonly number[],
  caller: JobCaller,
  find: (offset: number) => Promise<number | undefined>,
): Promise<void> {
  if (replica.state.newestIdTimeUs === 0) return;
  try {
    for (let at = 0; at < offsets.length; at += IDS_AT_ONCE) {
      const found: number[] = [];
      await caller.reserving(async () => {
        for (const offset of offsets.slice(at, at + IDS_AT_ONCE)) {
          const appended = await find(offset);
          if (appended !== undefined) found.push(appended);
        }
      });
      await Promise.all(found.map((offset) => delays.forgetId(offset)));
    }
  } catch (error) {
    // The jobs are canceled, so the call must not claim that it had no effect.
    throw error instanceof ProglogError ? withOutcome(error, "unknown") : error;
  }
}
