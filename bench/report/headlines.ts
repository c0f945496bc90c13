/** The README's table: a few workloads of proglog's own API, of job queues and of Kafka's protocol. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, versionOf } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";

export type Comparisons = Readonly<Record<"api" | "calls" | "keys" | "jobs" | "kafka", Results>>;

interface Group {
  readonly source: keyof Comparisons;
  readonly name: string;
  /** How each system was run, by its title. A title without an entry gets no remark. */
  readonly conditions: Readonly<Record<string, string>>;
  readonly rows: readonly (readonly [label: string, workload: string, figure: string])[];
}

const GROUPS: readonly Group[] = [
  {
    source: "api",
    name: "Own API",
    conditions: { Redis: "synced", JetStream: "synced", Kafka: "synced" },
    rows: [
      ["Append batches of 100, 8 in flight", "batch-8", "recordsPerSecond"],
      ["Append singly, 64 connections", "connections", "recordsPerSecond"],
      ["Append batches of 100, three servers", "three-batch-8", "recordsPerSecond"],
      ["Read from the start", "catch-up", "recordsPerSecond"],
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
    conditions: { JetStream: "keys in memory" },
    rows: [["Look up one of a million keys, 16 in flight", "present-1000000", "perSecond"]],
  },
  {
    source: "jobs",
    name: "Job queue",
    conditions: { BullMQ: "no sync" },
    rows: [
      ["Process, concurrency 16", "work-16", "perSecond"],
      ["Enqueue singly, one call in flight", "add-1", "perSecond"],
      ["Enqueue 1,000 per call", "add-bulk", "perSecond"],
    ],
  },
  {
    source: "kafka",
    name: "Kafka's protocol",
    conditions: { Kafka: "no sync" },
    rows: [
      ["Produce with lz4, three servers", "3-lz4", "produce.recordsPerSecond"],
      ["Consume with lz4, three servers", "3-lz4", "consume.recordsPerSecond"],
      ["Produce without compression, three servers", "3-none", "produce.recordsPerSecond"],
    ],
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

/** @throws if a workload lacks the result of proglog, or those of all other systems */
export function headlineTableOf(all: Comparisons): string {
  const lines = GROUPS.flatMap(({ source, name, conditions, rows }) =>
    rows.map(([label, workload, figure]) => {
      const rates = ratesOf(all[source], workload, figure);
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
  const header = [
    "Interface",
    "Records or jobs per second",
    "proglog",
    "Fastest other system measured",
    "Ratio",
  ];
  const footnote = `${SOLE_PEER_MARK} This is the only other system that was measured in this workload.`;
  return [markdownTable(header, lines), footnote, originsOf(all)].join("\n\n");
}

/** The version and the machine. While a version is in development, they can differ between the interfaces. */
function originsOf(all: Comparisons): string {
  const byOrigin = Map.groupBy(GROUPS, ({ source }) => {
    const [machine] = all[source].run.machine.split(", load");
    return `on proglog ${versionOf(all[source], "proglog")}. Servers and clients shared ${machine}.`;
  });
  return [...byOrigin]
    .map(([origin, groups]) => {
      const names = new Intl.ListFormat("en-GB").format(groups.map(({ name }) => name));
      return byOrigin.size === 1 ? `Measured ${origin}` : `${names}: measured ${origin}`;
    })
    .join("\n");
}
