/** Compares one server with one Kafka broker that syncs before it responds. */
import type { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { peakMbOf } from "./footprint.ts";
import type { Stage } from "./stage.ts";
import type { Workload } from "./synced-workloads.ts";

/** For each system. The first workload runs on servers that have compiled nothing yet. */
const WARM_UP_SECONDS = { first: 15, later: 3 };
const WARM_UP_TURN_SECONDS = 1.5;

export function syncedStage(workloads: readonly Workload[]): Stage {
  return {
    serverCount: 1,
    workloads: workloads.map((workload) => ({
      id: workload.id,
      measure(comparison, deployments, isFirst) {
        const seconds = WARM_UP_SECONDS[isFirst ? "first" : "later"] * comparison.settings.scale;
        return measureWorkload(comparison, deployments, workload, seconds);
      },
    })),
  };
}

async function measureWorkload(
  comparison: Comparison,
  deployments: readonly Deployment[],
  { id, prepare, run }: Workload,
  warmUpSeconds: number,
): Promise<void> {
  const warm = await comparison.prepare(`warm-up of ${id}`, deployments, async (deployment) => {
    await prepare(deployment);
    const endMs = performance.now() + warmUpSeconds * 1_000;
    do await run(deployment, Math.min(warmUpSeconds, WARM_UP_TURN_SECONDS));
    while (performance.now() < endMs);
  });
  await comparison.measure(id, warm, async (deployment) => ({
    ...(await run(deployment, comparison.settings.seconds)),
    peakMb: peakMbOf(deployment),
  }));
}
