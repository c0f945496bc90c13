/** Measures appends, tailing and catch-up reads. */
import type { Comparison } from "./comparison.ts";
import type { Deployment } from "./deployment.ts";
import { duration } from "./generator.ts";
import { CATCH_UP, ONE_SERVER, TAIL, THREE_SERVERS, type Workload } from "./workloads.ts";

export const WARM_UP_CALLS = 30_000;
/** The first workload has one call in flight, so it needs the longest time for its calls. */
const WARM_UP_SECONDS_MAX = { first: 40, later: 4, withoutJit: 0.3 };
const WARM_UP_TAIL_RATE = 1_000;
const WARM_UP_SCANS = 3;

/** The rows of the parts `one` and `three`, in the order in which they are measured. */
export const APPEND_ROWS = [...ONE_SERVER.toSpliced(1, 0, TAIL), ...THREE_SERVERS];

/** Measures those of the rows that have this number of servers. */
export async function measureAppends(
  comparison: Comparison,
  serverCount: 1 | 3,
  rows: readonly Workload[],
): Promise<void> {
  const own = rows.filter((row) => THREE_SERVERS.includes(row) === (serverCount === 3));
  if (own.length === 0) return;
  await comparison.deploy({ serverCount, isSynced: true }, (deployments) =>
    measureInOrder(comparison, deployments, own),
  );
}

async function measureInOrder(
  comparison: Comparison,
  deployments: readonly Deployment[],
  workloads: readonly Workload[],
): Promise<void> {
  const { seconds, scale } = comparison.settings;
  for (const [index, { id, flags }] of workloads.entries()) {
    const warm = await comparison.prepare(`warm-up of ${id}`, deployments, (deployment) => {
      const { first, later, withoutJit } = WARM_UP_SECONDS_MAX;
      const withJit = (index === 0 ? first : later) * scale;
      return deployment.load({
        ...flags,
        calls: Math.ceil(WARM_UP_CALLS * scale),
        warm: "0s",
        dur: duration(deployment.system.hasJit ? withJit : withoutJit),
        rate: WARM_UP_TAIL_RATE,
      });
    });
    await comparison.measure(id, warm, (one) => one.load({ ...flags, dur: duration(seconds) }));
  }
}

export async function measureCatchUp(comparison: Comparison): Promise<void> {
  for (const { id, size, records: all } of CATCH_UP) {
    const records = Math.ceil(all * comparison.settings.scale);
    const scan = (deployment: Deployment) => deployment.load({ mode: "scan", records, size });
    const options = { serverCount: 1, isSynced: false, recordBytes: size };
    await comparison.deploy(options, async (deployments) => {
      const filled = await comparison.prepare(`fill for ${id}`, deployments, async (deployment) => {
        await deployment.fill(records, size);
        const scanCount = deployment.system.hasJit ? WARM_UP_SCANS : 0;
        for (let count = 0; count < scanCount; count += 1) await scan(deployment);
      });
      await comparison.measure(id, filled, scan);
    });
  }
}
