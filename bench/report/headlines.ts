/** The README's tables: a few workloads of each interface. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, versionOf } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";

export type Comparisons = Readonly<
  Record<"api" | "calls" | "keys" | "streams" | "jobs" | "kafka", Results>
>;

interface Group {
  readonly source: keyof Comparisons;
  readonly name: string;
  /** The title of a system that belongs in the other table. */
  readonly without?: string;
  /** How each system was run, by its title. A title without an entry gets no remark. */
  readonly conditions: Readonly<Record<string, string>>;
  readonly rows: readonly (readonly [label: string, workload: string, figure: string])[];
}

const JOB_ROWS: Group["rows"] = [
  ["Process, concurrency 16", "work-16", "perSecond"],
  ["Enqueue singly, one call in flight", "add-1", "perSecond"],
  ["Enqueue 1,000 per call", "add-bulk", "perSecond"],
];

/** The other systems do the same work as proglog. */
const ALIKE: readonly Group[] = [
  {
    source: "api",
    name: "Own API",
    conditions: { Redis: "synced", JetStream: "synced", Kafka: "synced" },
    rows: [
      ["Append batches of 100, 8 in flight", "batch-8", "recordsPerSecond"],
      ["Append batches of 100, three servers", "three-batch-8", "recordsPerSecond"],
      ["Append singly, one call in flight", "single", "recordsPerSecond"],
      ["Append singly, 64 connections", "connections", "recordsPerSecond"],
      ["Read from the start", "catch-up", "recordsPerSecond"],
    ],
  },
  { source: "jobs", name: "Job queue", without: "BullMQ", conditions: {}, rows: JOB_ROWS },
  {
    source: "streams",
    name: "HTTP streams",
    conditions: { Electric: "synced" },
    rows: [["Append singly to 1,000 streams", "post-1000", "perSecond"]],
  },
  {
    source: "kafka",
    name: "Kafka's protocol",
    conditions: {},
    rows: [["Consume with lz4, three servers", "3-lz4", "consume.recordsPerSecond"]],
  },
];

/** The other systems do less than proglog, as their conditions say. */
const UNLIKE: readonly Group[] = [
  {
    source: "jobs",
    name: "Job queue",
    without: "BullMQ, synced",
    conditions: { BullMQ: "no sync" },
    rows: JOB_ROWS,
  },
  {
    source: "kafka",
    name: "Kafka's protocol",
    conditions: { Kafka: "no sync" },
    rows: [
      ["Produce with lz4, three servers", "3-lz4", "produce.recordsPerSecond"],
      ["Produce without compression, three servers", "3-none", "produce.recordsPerSecond"],
    ],
  },
  {
    source: "calls",
    name: "JSON over HTTP/1.1",
    conditions: { proglog: "no sync", "connect-go": "stores nothing" },
    rows: [["Append singly, 16 in flight", "produce-1-json", "perSecond"]],
  },
  {
    source: "keys",
    name: "Reads by key",
    conditions: { proglog: "256 MiB, index on disk", JetStream: "index in memory" },
    rows: [["Look up one of a million keys, 16 in flight", "present-1000000", "perSecond"]],
  },
];

const SOLE_PEER_MARK = "†";

/** The medians of the systems that ran the workload, fastest first. */
function ratesOf(results: Results, workload: string, figure: string) {
  return results.run.systems
    .flatMap(({ name, title }) => {
      const rounds = roundsOf(results, workload, name, figure);
      return rounds.length === 0 ? [] : { title, value: median(rounds) };
    })
    .toSorted((a, b) => b.value - a.value);
}

function cellOf(value: number, ...remarks: readonly (string | undefined)[]): string {
  const text = remarks.filter((remark) => remark !== undefined).join(", ");
  return text === "" ? formatNumber(value) : `${formatNumber(value)} (${text})`;
}

function tableOf(all: Comparisons, groups: readonly Group[], peerHeading: string): string {
  const lines = groups.flatMap(({ source, name, without, conditions, rows }) =>
    rows.map(([label, workload, figure]) => {
      const rates = ratesOf(all[source], workload, figure).filter(({ title }) => title !== without);
      const own = rates.find(({ title }) => title === "proglog");
      const [peer, ...slower] = rates.filter(({ title }) => !title.startsWith("proglog"));
      if (own === undefined || peer === undefined)
        throw new Error(`The results have no comparison for "${label}"`);
      const mark = slower.length === 0 ? ` ${SOLE_PEER_MARK}` : "";
      const ratio = (own.value / peer.value).toFixed(2);
      return [
        name,
        label,
        cellOf(own.value, conditions[own.title]),
        cellOf(peer.value, peer.title, conditions[peer.title]) + mark,
        ratio,
      ];
    }),
  );
  const header = ["Interface", "Records or jobs per second", "proglog", peerHeading, "Ratio"];
  return markdownTable(header, lines);
}

/** @throws if a workload lacks the result of proglog, or those of all other systems */
export function headlineTablesOf(all: Comparisons): string {
  return [
    "In the first table, both systems sync every append to disk before they respond, or both only read.",
    tableOf(all, ALIKE, "Fastest comparable system"),
    "In the second, the other system does less. proglog still syncs, unless its result says otherwise.",
    tableOf(all, UNLIKE, "Other system"),
    `${SOLE_PEER_MARK} This is the only other system of its kind that was measured in this workload.`,
    originsOf(all),
  ].join("\n\n");
}

/** The version and the machine. While a version is in development, they can differ between the interfaces. */
function originsOf(all: Comparisons): string {
  const byOrigin = Map.groupBy([...ALIKE, ...UNLIKE], ({ source }) => {
    const [machine] = all[source].run.machine.split(", load");
    return `on proglog ${versionOf(all[source], "proglog")}. Servers and clients shared ${machine}.`;
  });
  return [...byOrigin]
    .map(([origin, groups]) => {
      const names = new Intl.ListFormat("en-GB").format(new Set(groups.map(({ name }) => name)));
      return byOrigin.size === 1 ? `Measured ${origin}` : `${names}: measured ${origin}`;
    })
    .join("\n");
}
