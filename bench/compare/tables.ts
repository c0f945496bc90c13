/** Formats the results of a comparison as Markdown. Every figure is the median of its rounds. */
import { median } from "../rpc/rounds.ts";
import { BASELINE, formatNumber, type Results, roundsOf } from "./results.ts";
import { CATCH_UP, ONE_SERVER, TAIL, THREE_SERVERS } from "./workloads.ts";

interface Row {
  readonly label: string;
  readonly workload: string;
  readonly figure: string;
  /** Reduces the rounds to one value. The default is the median. */
  readonly reduce?: (rounds: readonly number[]) => number;
  /** A second figure, which is shown in parentheses. */
  readonly aside?: string;
}

interface Table {
  readonly heading: string;
  /** Which value of a row is the best one. Without it, the table has no bold values and no ratios. */
  readonly best?: (...values: number[]) => number;
  readonly rows: readonly Row[];
}

const APPENDS = [...ONE_SERVER, ...THREE_SERVERS];
export const NOT_MEASURED = "–";

function latencyRows(workload: string, ...percentiles: string[]): Row[] {
  const label = [...APPENDS, TAIL].find(({ id }) => id === workload)?.label;
  return percentiles.map((p) => ({ label: `${label}, ${p}`, workload, figure: `${p}Ms` }));
}

const TABLES = {
  throughput: {
    heading: "Records per second",
    best: Math.max,
    rows: [...APPENDS, ...CATCH_UP].map(({ id, label }) => ({
      label,
      workload: id,
      figure: "recordsPerSecond",
    })),
  },
  latency: {
    heading: "Milliseconds",
    best: Math.min,
    rows: [
      ...latencyRows("single", "p50", "p99"),
      ...latencyRows("connections", "p50", "p99"),
      ...latencyRows("tail", "p50", "p99"),
      ...latencyRows("three-single", "p50", "p99"),
    ],
  },
  cpu: {
    heading: "Microseconds per call",
    best: Math.min,
    rows: [
      ...APPENDS,
      ...CATCH_UP.map(({ id, label }) => ({ id, label: `${label}, per 1,000 records` })),
    ].map(({ id, label }) => ({
      label,
      workload: id,
      figure: "serverCpuUs",
      aside: "generatorCpuUs",
    })),
  },
  recovery: {
    heading: "Milliseconds",
    best: Math.min,
    rows: [
      { label: "Failover, median", workload: "failover", figure: "gapMs" },
      {
        label: "Failover, worst",
        workload: "failover",
        figure: "gapMs",
        reduce: (rounds) => Math.max(...rounds),
      },
      { label: "Restart, first read", workload: "restart", figure: "firstReadMs" },
      { label: "Restart, first append", workload: "restart", figure: "firstWriteMs" },
    ],
  },
  copy: {
    heading: "Seconds",
    rows: [{ label: "A new server copies the log", workload: "copy", figure: "seconds" }],
  },
  syncs: {
    heading: "Responses per sync",
    rows: [
      { label: "One call in flight", workload: "syncs-1", figure: "responsesPerSync" },
      { label: "64 calls in flight", workload: "syncs-64", figure: "responsesPerSync" },
    ],
  },
} satisfies Record<string, Table>;

const HEADLINES = [
  ["One server, batches of 100 records, 8 calls in flight", "batch-8"],
  ["One server, single records, 64 calls in flight", "multiplexed"],
  ["One server, single records, one call in flight", "single"],
  ["Three servers, batches of 100 records, 8 calls in flight", "three-batch-8"],
  ["One reader catching up from the page cache", "catch-up"],
] as const;

const IDLE_SERVERS = [
  ["One server", "idle"],
  ["One server with 1,000 tailing readers", "idle-tails"],
  ["Three servers in total", "idle-three"],
  ["Three servers with 1,000 topics, in total", "idle-topics"],
] as const;

/** The generated sections by name. A section is empty if none of its workloads was measured. */
export function sectionsOf(results: Results): Record<string, string> {
  const tables = Object.entries(TABLES).map(([name, table]) => [name, tableOf(results, table)]);
  return {
    summary: summaryOf(results),
    method: methodOf(results),
    ...Object.fromEntries(tables),
    idle: idleTableOf(results),
  };
}

/** The measured version of a system, without its revision and runtime. */
export function versionOf({ run }: Results, system: string): string {
  return (
    run.systems.find(({ name }) => name === system)?.version?.split(" ")[0] ?? "(unknown version)"
  );
}

function summaryOf(results: Results): string {
  const row = (label: string, workload: string, figure: string, unit: string) => {
    const rounds = roundsOf(results, workload, "proglog", figure);
    return rounds.length === 0 ? [] : [[label, `${formatNumber(median(rounds))} ${unit}`]];
  };
  const table = markdownTable(
    ["Workload", "proglog"],
    [
      ...HEADLINES.flatMap(([label, id]) => row(label, id, "recordsPerSecond", "records/s")),
      ...row(`${TAIL.label}, median`, TAIL.id, "p50Ms", "ms"),
    ],
  );
  return (
    table &&
    `${table}\n\nMeasured on proglog ${versionOf(results, "proglog")}.\nThe servers shared one machine with the load generator: ${results.run.machine}.`
  );
}

function methodOf({ run }: Results): string {
  const systems = run.systems.map(({ title, version, configuration }) => [
    title,
    version ?? "Skipped, because it could not be installed",
    configuration,
  ]);
  return [
    `- Machine: ${run.machine}`,
    `- Date: ${run.date}`,
    `- Rounds: ${run.rounds}, with turns of ${run.seconds} s`,
    `- Warm-up: up to ${formatNumber(run.warmUpCalls ?? Infinity)} calls per workload`,
    "",
    markdownTable(["System", "Version", "Configuration"], systems),
  ].join("\n");
}

function tableOf(results: Results, { heading, best, rows }: Table): string {
  const { systems } = results.run;
  const lines = rows.flatMap(({ label, workload, figure, reduce = median, aside }) => {
    const cells = systems.map(({ name }) => {
      const rounds = roundsOf(results, workload, name, figure);
      return { name, value: rounds.length === 0 ? undefined : reduce(rounds) };
    });
    const valuesOf = (isIncluded: (name: string) => boolean) =>
      cells.filter(({ name }) => isIncluded(name)).flatMap(({ value }) => value ?? []);
    const all = valuesOf(() => true);
    if (all.length === 0) return [];
    const texts = cells.map(({ name, value }) => {
      if (value === undefined) return NOT_MEASURED;
      const text = value === best?.(...all) ? `**${formatNumber(value)}**` : formatNumber(value);
      if (aside === undefined) return text;
      return `${text} (${formatNumber(median(roundsOf(results, workload, name, aside)))})`;
    });
    if (best === undefined) return [[label, ...texts]];
    const [own] = valuesOf((name) => name === "proglog");
    const others = valuesOf((name) => !name.startsWith("proglog") && name !== BASELINE);
    const hasRatio = own !== undefined && others.length > 0;
    return [[label, ...texts, hasRatio ? (own / best(...others)).toFixed(2) : NOT_MEASURED]];
  });
  const titles = systems.map(({ title }) => title);
  return markdownTable([heading, ...titles, ...(best === undefined ? [] : ["Ratio"])], lines);
}

function idleTableOf(results: Results): string {
  const lines = IDLE_SERVERS.flatMap(([label, workload]) =>
    results.measurements
      .filter((measurement) => measurement.workload === workload)
      .map(({ system, figures }) => {
        const value = (figure: string) => median(figures[figure] ?? []);
        return [
          system === "proglog" ? label : `${label} (${system})`,
          `${Math.round(value("residentMb"))} MB`,
          `${Math.round(value("ownMb"))} MB`,
          `${Math.round(value("cpuPercent"))}%`,
        ];
      }),
  );
  return markdownTable(["Idle", "Resident memory", "Own memory", "Share of one core"], lines);
}

/** The first column holds labels. Without rows, the result is empty. */
export function markdownTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  if (rows.length === 0) return "";
  const lines = [header, header.map(() => "---"), ...rows];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
