/** Decides which steps run at the same time, and on which machine. */
import type { Step } from "./step.ts";

/** More steps than this gain little, because the longest one then decides the duration. */
const CONCURRENCY_MAX = 6;

/**
 * Runs the builds, the busy steps, the steps with real timers, and the steps that run alone. Each of these phases begins
 * when the previous one has ended. Nothing runs after a failed build.
 *
 * Steps with real timers mostly wait, so the background steps run beside them at the lowest priority. Without such steps, they are
 * busy steps like the others.
 *
 * @param run resolves to whether the step has passed
 */
export async function runInPhases(
  steps: readonly Step[],
  cores: number,
  run: (step: Step, yields: boolean) => Promise<boolean>,
): Promise<void> {
  let hasFailed = false;
  const hasTimers = steps.some(({ schedule }) => schedule === "real-timers");
  const runPhase = async (concurrency: number, ...schedules: Step["schedule"][]) => {
    const queue = steps.filter(({ schedule }) => schedules.includes(schedule)).values();
    const work = async () => {
      for (const step of queue)
        if (!(await run(step, hasTimers && step.schedule === "background"))) hasFailed = true;
    };
    await Promise.all(Array.from({ length: Math.min(concurrency, CONCURRENCY_MAX) }, work));
  };
  await runPhase(cores, "build");
  if (hasFailed) return;
  // These steps also wait for disks and child processes, so one for each core would leave cores idle.
  if (hasTimers) {
    await runPhase(cores + 2, "shared", "own-process");
    await Promise.all([runPhase(cores, "real-timers"), runPhase(cores, "background")]);
  } else await runPhase(cores + 2, "shared", "own-process", "background");
  await runPhase(1, "alone");
}

/** One of the parts into which a tier is divided for several machines. The first has the number 1. */
export interface Shard {
  readonly number: number;
  readonly count: number;
}

export function parseShard(text: string): Shard {
  const [number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.slice(1).map(Number) ?? [];
  if (number < 1 || number > count) throw new Error(`Expected a shard such as 2/4, got "${text}"`);
  return { number, count };
}

/** Deals the steps out in turn, phase by phase, so that each shard gets a similar part of every phase. */
export function stepsOfShard(steps: readonly Step[], { number, count }: Shard): readonly Step[] {
  const byPhase = steps.toSorted((left, right) =>
    left.schedule.localeCompare(right.schedule, "en"),
  );
  return steps.filter((step) => byPhase.indexOf(step) % count === number - 1);
}
