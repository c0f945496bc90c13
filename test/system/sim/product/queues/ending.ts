/** Checks a queue after the servers' faults have ended. The bad jobs are still there. */
import type { Admin } from "proglog/admin";
import type { ActorContext } from "../actor-context.ts";
import { GROUP, type Job, type Jobs, LEASE_MS, TOPIC } from "./jobs.ts";
import type { States } from "./states.ts";

/** A job with no bad one before it may wait for expiring leases, and for the isolation of the other suspects. */
const UNRELATED_MS_MAX = 9 * LEASE_MS;
/** The bad jobs of a key use up their attempts one after the other. */
const RELATED_MS_MAX = 400_000;

export const ENDING_COUNTS = ["job done behind a dead letter", "job done after the operator"];

export async function checkEnding(world: ActorContext, jobs: Jobs, states: States, admin: Admin) {
  const awaitEnds = async (awaited: readonly Job[], limitMs: number, when: string) => {
    const startUs = world.nowUs;
    for (const job of awaited) {
      while (job.reportedEnd === undefined) {
        const state = await states.get(job, 3);
        if (job.reportedEnd !== undefined) break;
        if (world.nowUs - startUs > limitMs * 1_000)
          throw new Error(`${limitMs} ms after ${when}, ${job} is still ${state}`);
        await world.sleep(100);
      }
    }
    world.trace(`waited ${world.nowUs - startUs} us after ${when}`);
  };
  await world.insist("release the delayed jobs", async () => {
    const { value } = await world.attempt(() => admin.listDelayed(TOPIC));
    return value?.length === 0 ? undefined : "some are still delayed";
  });
  const { stored } = jobs;

  const unrelated = stored.filter((job) => [job, ...job.earlier].every(({ isGood }) => isGood));
  await awaitEnds(unrelated, UNRELATED_MS_MAX, "the last fault");
  const isHeld = (job: Job) => job.earlier.some((one) => jobs.holdsKey(one));
  const free = stored.filter((job) => !isHeld(job) && (job.isGood || jobs.isDoomed(job)));
  await awaitEnds(free, RELATED_MS_MAX, "the unrelated jobs");
  for (const { hasSucceeded, earlier } of free)
    if (hasSucceeded && earlier.some(({ reportedEnd }) => reportedEnd === "DEAD_LETTER"))
      world.count("job done behind a dead letter");

  // Only now does an operator act. The latest jobs go first, so that no further bad one starts.
  const held = stored.filter((job) => job.isGood && !job.hasSucceeded);
  for (const job of stored.filter((one) => jobs.holdsKey(one)).reverse())
    await world.insist(`cancel ${job}`, async () => {
      const state = await states.cancel(job);
      return state === "CANCELED" ? undefined : `it is ${state}`;
    });
  await awaitEnds(stored, RELATED_MS_MAX, "the operator has canceled the bad jobs");
  for (const job of held) if (job.hasSucceeded) world.count("job done after the operator");

  await world.insist("account for all jobs", async () => {
    // A cancellation whose response was lost may have removed a dead letter.
    const isDead = ({ reportedEnd }: Job) => reportedEnd === "DEAD_LETTER";
    for (const job of stored.filter(isDead)) await states.get(job);
    const { value } = await world.attempt(() => admin.getGroup(TOPIC, GROUP));
    const { length } = stored.filter(isDead);
    if (value?.lag === 0 && value.deadLetters === length) return undefined;
    return `the lag is ${value?.lag}, with ${value?.deadLetters} of ${length} dead letters`;
  });
}
