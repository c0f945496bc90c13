/** Derives the published tables from the results. Every figure is the median of its rounds. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";

export const RESULTS_PATH = "bench/keys/results.jsonl";
export const PREFIXES_PATH = "bench/keys/prefixes.jsonl";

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

/** A workload is named like `present-1000000` or `present-1000000-separate`. */
function labelOf(workload: string, title: string): string {
  const [kind, count, separate] = workload.split("-");
  const connections = separate === undefined ? "" : ", separate connections";
  return `${title}, ${formatNumber(Number(count) / 1e6)} million keys, ${kind}${connections}`;
}

function tableOf(
  results: Results,
  heading: string,
  columns: Columns,
  labelOfRow: (workload: string, title: string) => string | undefined,
): string[] {
  const titles = new Map(results.run.systems.map(({ name, title }) => [name, title]));
  const rows = results.measurements.flatMap(({ workload, system }) => {
    const label = labelOfRow(workload, titles.get(system) ?? system);
    const figures = Object.keys(columns).map((figure) => {
      const rounds = roundsOf(results, workload, system, figure);
      return rounds.length === 0 ? "" : formatNumber(median(rounds));
    });
    return label === undefined ? [] : [[label, ...figures]];
  });
  return rows.length === 0 ? [] : [markdownTable([heading, ...Object.values(columns)], rows)];
}

export function tablesOf(results: Results): string {
  return [
    ...tableOf(results, "Look-ups on one server", LOOK_UP_COLUMNS, (workload, title) =>
      workload in CLUSTER_ROWS ? undefined : labelOf(workload, title),
    ),
    ...tableOf(results, "Three servers", CLUSTER_COLUMNS, (workload) => CLUSTER_ROWS[workload]),
  ].join("\n\n");
}

const APPEND_COLUMNS: Columns = {
  perSecond: "Records per second",
  serverUs: "CPU time per record, µs",
};

const ERASURE_COLUMNS: Columns = { readMb: "Read, MB", writtenMb: "Written, MB" };

const APPEND_ROWS: Readonly<Record<string, string>> = {
  keyed: "with the key index",
  prefixed: "with prefixes",
  erasing: "with prefixes and erasure",
  tails: "with prefixes and 1,000 waiting tails",
};

export function prefixTablesOf(results: Results): string {
  const bySize = (kind: string) => (workload: string, title: string) => {
    const [own, count] = workload.split("-");
    return own === kind
      ? `${title}, ${formatNumber(Number(count) / 1e6)} million records`
      : undefined;
  };
  return [
    ...tableOf(results, "The last 100 records of a prefix", LOOK_UP_COLUMNS, bySize("last")),
    ...tableOf(results, "The list of a prefix", LOOK_UP_COLUMNS, bySize("list")),
    ...tableOf(results, "Appends", APPEND_COLUMNS, (workload, title) =>
      workload in APPEND_ROWS ? `${title}, ${APPEND_ROWS[workload]}` : undefined,
    ),
    ...tableOf(results, "Deleting one key", ERASURE_COLUMNS, bySize("erase")),
  ].join("\n\n");
}
