/** Derives the published tables from the results. Every figure is the median of its rounds. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";

export const RESULTS_PATH = "bench/keys/results.jsonl";

/** The headings of columns, by the names of their figures. */
type Columns = Readonly<Record<string, string>>;

const LOOK_UP_COLUMNS: Columns = {
  perSecond: "Per second",
  serverUs: "CPU time, µs",
  readKib: "Read, KiB",
  memoryMb: "Memory, MB",
};

const CLUSTER_COLUMNS: Columns = {
  perSecond: "Records per second",
  serverUs: "CPU time per record, µs",
  ms: "Time, ms",
  readKib: "Read, KiB",
};

const CLUSTER_ROWS: Readonly<Record<string, string>> = {
  "append-plain": "Appends to a topic that is not read by key",
  "append-keyed": "Appends to a topic that is read by key",
  "after-failover": "The first look-up after a failover",
  "after-first": "The next look-up",
};

/** A workload is named like `present-1000000`. */
function labelOf(workload: string, title: string): string {
  const [kind, count] = workload.split("-");
  return `${title}, ${formatNumber(Number(count) / 1e6)} million keys, ${kind}`;
}

export function tablesOf(results: Results): string {
  const titles = new Map(results.run.systems.map(({ name, title }) => [name, title]));
  const tableOf = (heading: string, columns: Columns, isCluster: boolean) => {
    const rows = results.measurements.filter((one) => one.workload in CLUSTER_ROWS === isCluster);
    const cells = rows.map(({ workload, system }) => [
      CLUSTER_ROWS[workload] ?? labelOf(workload, titles.get(system) ?? system),
      ...Object.keys(columns).map((figure) => {
        const rounds = roundsOf(results, workload, system, figure);
        return rounds.length === 0 ? "" : formatNumber(median(rounds));
      }),
    ]);
    const headings = [heading, ...Object.values(columns)];
    return rows.length === 0 ? [] : [markdownTable(headings, cells)];
  };
  return [
    ...tableOf("Look-ups on one server", LOOK_UP_COLUMNS, false),
    ...tableOf("Three servers", CLUSTER_COLUMNS, true),
  ].join("\n\n");
}
