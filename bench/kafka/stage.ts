/** Runs workloads on servers that are started once, and saves the results after each workload. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import type { Comparison } from "../compare/comparison.ts";
import type { Deployment } from "../compare/deployment.ts";
import { decodeResults, encodeResults, type Measurement, type Run } from "../compare/results.ts";

/** Workloads that share one deployment of each system. */
export interface Stage {
  readonly serverCount: number;
  readonly workloads: readonly {
    readonly id: string;
    /** @param isFirst whether the servers have had no load yet */
    measure(
      comparison: Comparison,
      deployments: readonly Deployment[],
      isFirst: boolean,
    ): Promise<void>;
  }[];
}

/** Measures the workloads for which the comparison has no results yet. */
export async function runStage(
  comparison: Comparison,
  { serverCount, workloads }: Stage,
  run: Run,
  path: string,
): Promise<void> {
  const { measurements } = comparison;
  const missing = workloads.filter(
    ({ id }) => !measurements.some(({ workload }) => workload === id),
  );
  if (missing.length === 0) return;
  await comparison.deploy({ serverCount, isSynced: true }, async (deployments) => {
    for (const [index, workload] of missing.entries()) {
      await workload.measure(comparison, deployments, index === 0);
      writeFileSync(path, encodeResults({ run, measurements }));
    }
    // A profiler writes its output only if the server exits normally.
    const own = deployments.filter(({ system }) => system.name === "proglog");
    await Promise.all(
      own.flatMap(({ servers }) => servers.map((server) => server.kill("SIGTERM"))),
    );
  });
}

/**
 * Returns the saved measurements of the workloads that all systems completed. The others must be repeated on every
 * system, because only turns that alternated are comparable.
 *
 * @throws if the saved run had other programs or settings
 */
export function completedMeasurements(path: string, run: Run): Measurement[] {
  if (!existsSync(path)) return [];
  const saved = decodeResults(readFileSync(path, "utf8"));
  if (!isDeepStrictEqual({ ...saved.run, date: run.date }, run)) {
    throw new Error(`Cannot continue ${path}: it was measured with other programs or options`);
  }
  const groups = Map.groupBy(saved.measurements, ({ workload }) => workload);
  return [...groups.values()].filter(({ length }) => length === run.systems.length).flat();
}
