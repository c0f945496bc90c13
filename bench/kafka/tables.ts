/** Formats the results as Markdown. A figure is the median of its rounds, and a ratio is that of two such figures. */
import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, methodOf, NOT_MEASURED } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";
import { CODECS, DISK_WORKLOAD, SERVER_COUNTS, workloadOf } from "./defaults.ts";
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

const SYNCED_ROWS: readonly Row[] = [
  ["java-produce", "`kafka-producer-perf-test`"],
  ["go-produce", "franz-go producer"],
  ["java-consume", "`kafka-consumer-perf-test`"],
  ["go-consume", "franz-go consumer"],
].flatMap(([id, label]) => [
  { workload: `${id}-100`, label: `${label}, 100 B` },
  { workload: `${id}-1024`, label: `${label}, 1 KiB` },
]);

export const PUBLISHED_CODECS = ["none", "lz4", "zstd"];
export const PUBLISHED_ROWS = rowsOf(PUBLISHED_CODECS);

const DISK_ROW: Row = { workload: DISK_WORKLOAD, label: `${serversLabel(1)}, none` };

interface Column {
  readonly heading: string;
  readonly cell: (workload: string) => string;
}

/** The published form of the part `defaults`: one table for both actions, followed by the plain write and the use of memory and disk. */
export function overviewOf(results: Results): string {
  const columnsOf = (action: string) => [
    ...figures(
      results,
      `${action}.recordsPerSecond`,
      "records/s (CPU µs)",
      `${action}.serverCpuUs`,
    ),
    ...ratios(results, `${action}.recordsPerSecond`),
  ];
  const linesOf = (action: string) =>
    PUBLISHED_ROWS.map(({ workload, label }) => [
      `${label}, ${action}`,
      ...columnsOf(action).map(({ cell }) => cell(workload)),
    ]);
  const flushed = [
    `${DISK_ROW.label}, produce until on disk`,
    ...flushedColumns(results).map(({ cell }) => cell(DISK_WORKLOAD)),
  ];
  const table = markdownTable(
    ["Servers, codec, action", ...columnsOf("produce").map(({ heading }) => heading)],
    [...linesOf("produce"), flushed, ...linesOf("consume")].filter(isMeasured),
  );
  const workloads = PUBLISHED_ROWS.map(({ workload }) => workload);
  const peak = (system: string, figure: string) =>
    `${formatNumber(peakOf(results, workloads, system, figure))} MB`;
  const stored = (workload: string, system: string) =>
    median(roundsOf(results, workload, system, "storedPerByte"));
  const sizes = rangeOf(workloads.map((one) => stored(one, "proglog") / stored(one, "kafka")));
  return [
    `${table}\n`,
    ...plainWriteOf(results),
    `A server's resident memory peaked at ${peak("proglog", "peakMb")} for proglog, and at ${peak("kafka", "peakMb")} for Kafka with its default heap of 1 GiB.`,
    `proglog's topic files had ${sizes} times the size of Kafka's. Its journal, which all topics share, took up to ${peak("proglog", "journalMb")} more.`,
  ].join("\n");
}

function flushedColumns(results: Results): Column[] {
  const figure = "flushed.recordsPerSecond";
  return [...figures(results, figure, "records/s"), ...ratios(results, figure)];
}

/** A sentence about the plain write, if it was measured. */
function plainWriteOf(results: Results): string[] {
  const [rates = [], parts = []] = ["plain.mbPerSecond", "plain.ratio"].map((figure) =>
    roundsOf(results, DISK_WORKLOAD, "proglog", figure),
  );
  if (rates.length === 0) return [];
  return [
    `A plain synced write of the same bytes reached ${formatNumber(median(rates))} MB/s. One proglog server stored uncompressed records at ${withRange(median(parts), parts)} times that rate.`,
  ];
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
    flushed: tableOf("Produce until on disk", [DISK_ROW], flushedColumns(results)),
    plain: tableOf(
      "Produce beside a plain synced write",
      [DISK_ROW],
      [...figures(results, "plain.ratio", "ratio (MB/s of the write)", "plain.mbPerSecond")],
    ),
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
    method: methodOf(results),
    latency: table(
      figures(results, "p50Ms", "p50 ms"),
      figures(results, "p99Ms", "p99 ms"),
      ratios(results, "p99Ms"),
      figures(results, "p999Ms", "p99.9 ms"),
      // Kafka has no event loop.
      figures(results, "loopP99Ms", "event loop delay, p99 (max) ms", "loopMaxMs").filter(
        ({ cell }) => STEADY_ROWS.some(({ workload }) => cell(workload) !== NOT_MEASURED),
      ),
    ),
    tail: table(figures(results, "p999Ms", "p99.9 ms"), ratios(results, "p999Ms")),
    cpu: table(
      figures(results, "serverCpuUs", "CPU µs/record", "clientCpuUs"),
      ratios(results, "serverCpuUs"),
    ),
    peaks: peaksOf(
      results,
      STEADY_ROWS.map(({ workload, label }) => ({ label, workloads: [workload] })),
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
    heading: `Ratio to ${title}${results.run.rounds > 1 ? " (range)" : ""}`,
    cell(workload) {
      const own = roundsOf(results, workload, "proglog", figure);
      const other = roundsOf(results, workload, name, figure);
      if (own.length === 0 || other.length === 0) return NOT_MEASURED;
      const ofRounds = own.map((value, round) => value / (other[round] ?? NaN));
      return withRange(median(own) / median(other), ofRounds);
    },
  }));
}

function withRange(ratio: number, ofRounds: readonly number[]): string {
  const [text, range] = [ratio.toFixed(2), rangeOf(ofRounds)];
  return range === text ? text : `${text} (${range})`;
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
