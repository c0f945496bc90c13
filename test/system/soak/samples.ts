/** Measures the resources of a server that runs with `probe.ts`. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";

const MIB = 2 ** 20;

export type Figures = Readonly<Record<string, number>>;

/** Files may disappear meanwhile. */
export function directoryMib(path: string): number {
  try {
    const stats = statSync(path);
    if (!stats.isDirectory()) return stats.size / MIB;
    return readdirSync(path).reduce((sum, name) => sum + directoryMib(join(path, name)), 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return 0;
    throw error;
  }
}

export async function sampleServer(node: ClusterNode, dir: string) {
  const response = await fetch(`http://${node.address}/metrics`, {
    headers: { authorization: `Bearer ${node.adminToken}` },
    signal: AbortSignal.timeout(30_000),
  });
  const series = (await response.text()).split("\n").filter((line) => /^\w/.test(line));
  const linesOf = (name: string) => series.filter((line) => line.startsWith(name));
  const total = (name: string) => {
    if (linesOf(name).length === 0) throw new Error(`${node.name} does not report ${name}`);
    return linesOf(name).reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  };
  const probe = JSON.parse(readFileSync(join(dir, `probe-${node.pid}.json`), "utf8"));
  const figures: Figures = {
    "RSS (MiB)": total("process_memory_usage_bytes") / MIB,
    "heap (MiB)": (probe.heapSize - probe.extraMemorySize) / MIB,
    "external (MiB)": probe.extraMemorySize / MIB,
    "objects (1,000)": probe.objectCount / 1_000,
    "budgets (MiB)": total("proglog_memory_budget_used_bytes") / MIB,
    descriptors: total("process_open_fds"),
    "metric series": series.length,
    "disk (MiB)": directoryMib(node.place.dataDir),
    "CPU time (s)": total("process_cpu_time_seconds_total"),
  };
  const budgets = linesOf("proglog_memory_budget_used_bytes");
  return { figures, details: { budgets, objects: probe.objectTypeCounts } };
}
