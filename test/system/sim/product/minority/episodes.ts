import { isRunning, type Machine } from "../../../../../src/testing/sim-machine.ts";
import { CLUSTER_TOPIC_NAME } from "../../../../../src/topics/definitions/names.ts";
import type { ActorContext } from "../actor-context.ts";
import type { FaultKind } from "./faults.ts";
import { READ_TOPICS, type Stage } from "./stage.ts";

/** Idle partitions quiesce within this time, and repaired servers catch up. */
const CALM_MS = 15_000;

/** Longer than the bound of every client, so that the repair cannot rescue one. */
export const FAULTY_MS = 35_000;

/** Makes as many servers faulty as the topics tolerate, and leaves them so. It ends the run after the last repair. */
export async function runEpisodes(
  { world, faults, replicationFactor }: Stage,
  kinds: readonly FaultKind[],
  episodeCount: number,
  faultyMs: number,
): Promise<void> {
  const { machines } = world.cluster;
  for (let episode = 0; episode < episodeCount; episode += 1) {
    await world.sleep(CALM_MS, CALM_MS + 2_000);
    let healthy = machines;
    for (let left = (replicationFactor - 1) / 2; left > 0; left -= 1) {
      const victim = pickVictim(world, healthy);
      healthy = healthy.filter((one) => one !== victim);
      faults.start(world.pick(kinds), victim, pickVictim(world, healthy));
      // The next fault comes at once, during the failover, or after it.
      if (left > 1) await world.sleep(0, world.pick([0, 3_000, 12_000]));
    }
    if (faults.kinds.length > 1) world.count("minority: two faults at once");
    await world.sleep(faultyMs);
    faults.repairAll();
    while (!machines.every(isRunning)) await world.sleep(100);
  }
  await world.sleep(3_000);
  world.isEnding = true;
}

/** Prefers the leaders of the catalogue and of the partitions that have readers. */
function pickVictim(world: ActorContext, candidates: readonly Machine[]): Machine {
  const partition = world.pick(world.witness.usableNamed(world.pick(READ_TOPICS)));
  const leader = world.cluster.leaderOf(world.pick([CLUSTER_TOPIC_NAME, partition.name]));
  return leader && candidates.includes(leader) && world.chance(0.75)
    ? leader
    : world.pick(candidates);
}
