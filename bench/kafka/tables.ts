/** Formats the results as Markdown. A figure is the median of its rounds, and a ratio is that of two such figures. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, NOT_MEASURED, versionOf } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";
import { CODECS, SERVER_COUNTS, workloadOf } from "./defaults.ts";
import { steadyLoads, steadyRemarks, steadyWorkloadOf } from "./steady.ts";
import { TRANSACTION_CODECS } from "./transactions.ts";

export interface Row {
  readonly workload: string;
  readonly label: string;
}

export function serversLabel(serverCount: number): string {
  return serverCount === 1 ? "One server" : "Three servers";
}

function rowsOf(codecs: readonly string[]): readonly Row[] {
  return SERVER_COUNTS.flatMap((count) =>
    codecs.map((codec) => ({
      workload: workloadOf(count, codec),
      label: `${serversLabel(count)}, ${codec}`,
    })),
  );
}

export const DEFAULTS_ROWS = rowsOf(CODECS);
export const TRANSACTION_ROWS = rowsOf(TRANSACTION_CODECS);

export const STEADY_ROWS: readonly Row[] = SERVER_COUNTS.flatMap((count) =>
  steadyLoads().map((load) => ({
    workload: steadyWorkloadOf(count, load),
    label: [count, load.partitions, load.producers].map(formatNumber).join(" / "),
  })),
);

export const SYNCED_ROWS: readonly Row[] = [
  ["java-produce", "`kafka-producer-perf-test`"],
  ["go-produce", "franz-go producer"],
  ["java-consume", "`kafka-consumer-perf-test`"],
  ["go-consume", "franz-go consumer"],
].flatMap(([id, label]) => [
  { workload: `${id}-100`, label: `${label}, 100 B` },
  { workload: `${id}-1024`, label: `${label}, 1 KiB` },
]);

/** The codecs that the summary and the chart show. */
export const HEADLINE_CODECS = ["none", "lz4", "zstd"];

interface Column {
  readonly heading: string;
  readonly cell: (workload: string) => string;
}

/** The ratios of proglog to both configurations of Kafka. */
export function summaryOf(defaults: Results, synced: Results): string {
  const ratio = (results: Results, workload: string, figure: string) =>
    median(roundsOf(results, workload, "proglog", figure)) /
    median(roundsOf(results, workload, "kafka", figure));
  const lines = SERVER_COUNTS.flatMap((count) =>
    HEADLINE_CODECS.map((codec) => [
      "Defaults",
      `${serversLabel(count)}, ${codec === "none" ? "no compression" : codec}`,
      ...["produce.recordsPerSecond", "consume.recordsPerSecond", "storedPerByte"].map((figure) =>
        ratio(defaults, workloadOf(count, codec), figure).toFixed(2),
      ),
    ]),
  );
  const ranges = ["produce", "consume"].map((action) => {
    const rows = SYNCED_ROWS.filter(({ workload }) => workload.includes(action));
    return rangeOf(rows.map(({ workload }) => ratio(synced, workload, "recordsPerSecond")));
  });
  const table = markdownTable(
    ["Kafka's configuration", "Workload", "Produce rate", "Consume rate", "Size of topic files"],
    [...lines, ["Synced", "One server, one partition, no compression", ...ranges, NOT_MEASURED]],
  );
  const workloads = DEFAULTS_ROWS.map(({ workload }) => workload);
  const peak = (system: string) => formatNumber(peakOf(defaults, workloads, system, "peakMb"));
  const versions = (system: string) =>
    [...new Set([defaults, synced].map((results) => versionOf(results, system)))].join(" or ");
  return [
    `Each figure is the value of proglog ${versions("proglog")} divided by that of Kafka ${versions("kafka")}:`,
    table,
    `A server's memory peaked at ${peak("proglog")} MB for proglog, and at ${peak("kafka")} MB for Kafka with its defaults.\n` +
      `The servers shared one machine with the client: ${defaults.run.machine}.`,
  ].join("\n\n");
}

export function defaultsSections(results: Results): Record<string, string> {
  const table = (heading: string, ...columns: Column[][]) =>
    tableOf(heading, DEFAULTS_ROWS, columns.flat());
  const throughput = (heading: string, action: string) =>
    table(
      heading,
      figures(results, `${action}.recordsPerSecond`, "records/s"),
      ratios(results, `${action}.recordsPerSecond`),
      figures(results, `${action}.serverCpuUs`, "CPU µs/record", `${action}.clientCpuUs`),
    );
  const groups = SERVER_COUNTS.map((count) => ({
    label: serversLabel(count),
    workloads: CODECS.map((codec) => workloadOf(count, codec)),
  }));
  return {
    "defaults-method": methodOf(results),
    produce: throughput("Produce", "produce"),
    consume: throughput("Consume", "consume"),
    latency: table(
      "Latency",
      figures(results, "steady.p50Ms", "p50 ms"),
      figures(results, "steady.p99Ms", "p99 ms"),
    ),
    disk: table(
      "Topic files",
      figures(results, "storedPerByte", "bytes per byte"),
      ratios(results, "storedPerByte"),
    ),
    peaks: peaksOf(results, groups),
  };
}

export function syncedSections(results: Results): Record<string, string> {
  const workloads = SYNCED_ROWS.map(({ workload }) => workload);
  return {
    "synced-method": methodOf(results),
    synced: tableOf("Workload", SYNCED_ROWS, [
      ...figures(results, "recordsPerSecond", "records/s"),
      ...ratios(results, "recordsPerSecond"),
      ...figures(results, "cpuUs", "CPU µs/record"),
    ]),
    "synced-peaks": peaksOf(results, [{ label: serversLabel(1), workloads }]),
  };
}

export function transactionSections(results: Results): Record<string, string> {
  const table = (heading: string, ...columns: Column[][]) =>
    tableOf(heading, DEFAULTS_ROWS, columns.flat());
  const latency = (heading: string, load: string) =>
    table(
      heading,
      figures(results, `${load}.commitP50Ms`, "commit ms", `${load}.commitP90Ms`),
      figures(results, `${load}.endP50Ms`, "EndTxn ms", `${load}.endP90Ms`),
    );
  return {
    method: methodOf(results),
    rates: table(
      "Transactional (idempotent)",
      figures(results, "full.recordsPerSecond", "records/s", "idempotent.recordsPerSecond"),
      figures(results, "rateRatio", "ratio"),
      figures(results, "full.serverCpuUs", "CPU µs/record", "idempotent.serverCpuUs"),
    ),
    full: latency("Full speed, p50 (p90)", "full"),
    light: latency("Fixed rate, p50 (p90)", "light"),
  };
}

export function steadySections(results: Results): Record<string, string> {
  const remarks: Column = {
    heading: "Remarks",
    cell: (workload) =>
      results.run.systems
        .flatMap(({ name, title }) => {
          const found = steadyRemarks((figure) => roundsOf(results, workload, name, figure));
          return found.length === 0 ? [] : `${title}: ${found.join(", ")}`;
        })
        .join("; ") || NOT_MEASURED,
  };
  const table = (...columns: Column[][]) =>
    tableOf("Servers / partitions / producers", STEADY_ROWS, [...columns.flat(), remarks]);
  return {
    method: methodOf(results, "the load is measured"),
    latency: table(
      figures(results, "p50Ms", "p50 ms"),
      figures(results, "p99Ms", "p99 ms"),
      ratios(results, "p99Ms"),
      figures(results, "p999Ms", "p99.9 ms"),
    ),
    cpu: table(
      figures(results, "serverCpuUs", "CPU µs/record", "clientCpuUs"),
      ratios(results, "serverCpuUs"),
    ),
  };
}

/** Omits the rows that were not measured. */
function tableOf(heading: string, rows: readonly Row[], columns: readonly Column[]): string {
  const lines = rows.map(({ workload, label }) => [
    label,
    ...columns.map(({ cell }) => cell(workload)),
  ]);
  return markdownTable(
    [heading, ...columns.map((column) => column.heading)],
    lines.filter(isMeasured),
  );
}

function isMeasured([, ...cells]: readonly string[]): boolean {
  return cells.some((cell) => cell !== NOT_MEASURED);
}

/** One column for each system. @param aside a second figure, which is shown in parentheses */
function figures(results: Results, figure: string, unit: string, aside?: string): Column[] {
  return results.run.systems.map(({ name, title }) => ({
    heading: `${title}, ${unit}`,
    cell(workload) {
      if (roundsOf(results, workload, name, figure).length === 0) return NOT_MEASURED;
      const text = (one: string) => formatNumber(median(roundsOf(results, workload, name, one)));
      return aside === undefined ? text(figure) : `${text(figure)} (${text(aside)})`;
    },
  }));
}

/** One column for each system that proglog is compared with. The range compares turns of the same round. */
function ratios(results: Results, figure: string): Column[] {
  const others = results.run.systems.filter(({ name }) => name !== "proglog");
  return others.map(({ name, title }) => ({
    heading: `Ratio to ${title} (range)`,
    cell(workload) {
      const own = roundsOf(results, workload, "proglog", figure);
      const other = roundsOf(results, workload, name, figure);
      if (own.length === 0 || other.length === 0) return NOT_MEASURED;
      const range = rangeOf(own.map((value, round) => value / (other[round] ?? NaN)));
      return `${(median(own) / median(other)).toFixed(2)} (${range})`;
    },
  }));
}

function rangeOf(ratios: readonly number[]): string {
  const ends = [Math.min(...ratios), Math.max(...ratios)].map((ratio) => ratio.toFixed(2));
  return [...new Set(ends)].join(" to ");
}

/** @returns the highest value in any round of the workloads, or 0 */
function peakOf(
  results: Results,
  workloads: readonly string[],
  system: string,
  figure: string,
): number {
  return Math.max(
    0,
    ...workloads.flatMap((workload) => roundsOf(results, workload, system, figure)),
  );
}

function peaksOf(
  results: Results,
  groups: readonly { label: string; workloads: readonly string[] }[],
): string {
  const { systems } = results.run;
  const lines = Object.entries({ peakMb: "resident memory", journalMb: "journal on disk" }).flatMap(
    ([figure, subject]) =>
      groups.map(({ label, workloads }) => [
        `${label}, ${subject}`,
        ...systems
          .map(({ name }) => peakOf(results, workloads, name, figure))
          .map((peak) => (peak === 0 ? NOT_MEASURED : `${formatNumber(peak)} MB`)),
      ]),
  );
  return markdownTable(
    ["Peak per server", ...systems.map(({ title }) => title)],
    lines.filter(isMeasured),
  );
}

function methodOf({ run }: Results, activity = "a producer sends at full speed"): string {
  const systems = run.systems.map(({ title, version = "", configuration }) => [
    title,
    version,
    configuration,
  ]);
  return [
    `- Machine: ${run.machine}`,
    `- Date: ${run.date}`,
    `- Rounds: ${run.rounds}, in which ${activity} for ${run.seconds} s`,
    ...(run.notes ?? []).map((note) => `- ${note}`),
    "",
    markdownTable(["System", "Version", "Configuration"], systems),
  ].join("\n");
}
