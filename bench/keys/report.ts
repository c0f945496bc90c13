/** Derives the published tables from the results. */
import {
  type Columns,
  figureColumn,
  figureTable,
  ratioColumn,
  TO_BASELINE,
} from "../compare/figures.ts";
import { BASELINE, formatNumber, type Results } from "../compare/results.ts";

export const RESULTS_PATH = "bench/keys/results.jsonl";
export const PREFIXES_PATH = "bench/keys/prefixes.jsonl";
export const EXPIRY_PATH = "bench/keys/expiry.jsonl";

const READ_COLUMNS: Columns = {
  "Per second": figureColumn("perSecond"),
  "CPU time, µs": figureColumn("serverUs"),
  "Read, KiB": figureColumn("readKib"),
  "Memory, MB": figureColumn("memoryMb"),
  // JetStream has two ways to look up many keys, and the faster one counts.
  "Rate, to JetStream's": ratioColumn("perSecond", (workload, system) =>
    system === "nats"
      ? []
      : [workload, workload.replace(/^many/, "pipelined")].map((way) => [way, "nats"]),
  ),
  ...TO_BASELINE,
};

const APPEND_COLUMNS: Columns = {
  "Records per second": figureColumn("perSecond"),
  "CPU time per record, µs": figureColumn("serverUs"),
  ...TO_BASELINE,
};

const CLUSTER_COLUMNS: Columns = {
  ...APPEND_COLUMNS,
  "Time, ms": figureColumn("ms"),
  "Read, KiB": figureColumn("readKib"),
};

const CLUSTER_ROWS: Readonly<Record<string, string>> = {
  "append-plain": "Appends to a topic that is not read by key",
  "append-keyed": "Appends to a topic that is read by key",
  "after-failover": "The first look-up after a failover",
  "after-first": "The next look-up",
};

const LOOK_UP_KINDS: Readonly<Record<string, string>> = {
  present: "present",
  hot: "hot",
  absent: "absent",
  many: "100 per call",
  pipelined: "100 pipelined calls",
};

const millions = (count: number) => `${formatNumber(count / 1e6)} million`;

/** A workload is named like `present-1000000` or `present-1000000-separate`. */
function lookUpLabelOf(workload: string, title: string): string | undefined {
  const [kind = "", count, separate] = workload.split("-");
  const connections = separate === undefined ? "" : ", separate connections";
  const label = LOOK_UP_KINDS[kind];
  return label && `${title}, ${millions(Number(count))} keys, ${label}${connections}`;
}

function clusterLabelOf(workload: string, title: string): string | undefined {
  const label = CLUSTER_ROWS[workload];
  return label && (title === BASELINE ? `${label} (${title})` : label);
}

export function tablesOf(results: Results): string {
  return [
    ...figureTable(results, "Look-ups on one server", READ_COLUMNS, lookUpLabelOf),
    ...figureTable(results, "Three servers", CLUSTER_COLUMNS, clusterLabelOf),
  ].join("\n\n");
}

const HISTORY_COLUMNS: Columns = {
  ...READ_COLUMNS,
  "CPU time, to that with 10 each": ratioColumn("serverUs", (workload, system) =>
    workload.startsWith("deep") ? [["shallow", system]] : [],
  ),
};

const ERASURE_COLUMNS: Columns = {
  "Read, MB": figureColumn("readMb"),
  "Written, MB": figureColumn("writtenMb"),
};

const EXPIRY_COLUMNS: Columns = {
  "Per second": figureColumn("perSecond"),
  "CPU time, µs": figureColumn("serverUs"),
  "CPU time, to that without": ratioColumn("serverUs", (workload, system) =>
    workload.startsWith("renew") ? [[workload.replace("renew", "untimed"), system]] : [],
  ),
  "Memory, MB": figureColumn("memoryMb"),
};

/** Labels the workloads of some kinds. A workload is named like `tails`, `last-10000000` or `renew-1000000-10`. */
function labelsOf(kinds: Readonly<Record<string, (count: number, batch: number) => string>>) {
  return (workload: string, title: string) => {
    const [kind = "", count, batch] = workload.split("-");
    const label = kinds[kind]?.(Number(count), Number(batch));
    return label && `${title}, ${label}`;
  };
}

export function prefixTablesOf(results: Results): string {
  const size = (count: number) => `${millions(count)} records`;
  const tables = [
    ["The last 100 records of a prefix", READ_COLUMNS, { last: size }],
    [
      "The list of a prefix",
      READ_COLUMNS,
      { list: size, sorted: (count: number) => `${size(count)}, in the order of the keys` },
    ],
    [
      "Long histories",
      HISTORY_COLUMNS,
      {
        shallow: () => "list 20 keys with 10 records each",
        deep: (count: number) => `list 20 keys with ${formatNumber(count)} records each`,
        long: (count: number) => `read ${formatNumber(count)} records of one key`,
      },
    ],
    [
      "Appends",
      APPEND_COLUMNS,
      {
        prefixed: () => "with prefixes",
        erasing: () => "with prefixes and erasure",
        tails: () => "with prefixes and 1,000 waiting tails",
        ids: (count: number) => `with IDs, after ${millions(count)} IDs`,
        id: (count: number) => `singly with an ID, after ${millions(count)} IDs`,
      },
    ],
    ["Deleting one key", ERASURE_COLUMNS, { erase: size }],
  ] as const;
  return tables
    .flatMap(([heading, columns, kinds]) => figureTable(results, heading, columns, labelsOf(kinds)))
    .join("\n\n");
}

export function expiryTableOf(results: Results): string {
  const appends = (kind: string) => (count: number, batch: number) =>
    `${formatNumber(count)} ${kind}, ${formatNumber(batch)} per call`;
  const labelOf = labelsOf({
    untimed: appends("records without one"),
    renew: appends("renewals"),
    expire: (count) => `${millions(count)} keys expire at once`,
    hold: (count) => `${millions(count)} keys are appended and held`,
  });
  return figureTable(results, "Keys with a time to live", EXPIRY_COLUMNS, labelOf).join("");
}
