import type { ActorContext } from "../actor-context.ts";
import type { SplitTopic } from "./topics.ts";

const POLL_MS = 20;

/** Runs `step` whenever a split has just been requested, and otherwise every `meanMs` on average. */
export function aroundSplits(
  world: ActorContext,
  { timesMs }: SplitTopic,
  meanMs: number,
  step: () => Promise<void>,
): Promise<void> {
  let splitCount = 0;
  return world.repeat(0, 2 * POLL_MS, async () => {
    if (timesMs.size === splitCount && !world.chance(POLL_MS / meanMs)) return;
    splitCount = timesMs.size;
    await step();
  });
}
