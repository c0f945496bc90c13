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
  readonly hasCpuRatio?: true;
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
    hasCpuRatio: true,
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

/** Describes the machine, the rounds and the systems of a run. */
export function methodOf({ run }: Results): string {
  const rounds = run.rounds === 1 ? "One round" : `Medians of ${run.rounds} rounds`;
  const turns = run.seconds > 0 ? `, with turns of ${run.seconds} s` : "";
  const warmUp =
    run.warmUpCalls === undefined
      ? []
      : [`Warm-up: up to ${formatNumber(run.warmUpCalls)} calls per workload`];
  const lines = [
    `Measured on ${run.date}, with ${run.machine}`,
    [rounds + turns, ...warmUp, ...(run.notes ?? [])].join(". "),
    ...run.systems.map(({ title, version, configuration }) =>
      version === undefined
        ? `${title}: Skipped, because it could not be installed`
        : `${title}: ${version}. ${configuration.charAt(0).toUpperCase()}${configuration.slice(1)}`,
    ),
  ];
  return lines.map((line) => `- ${line}.`).join("\n");
}

/** Divides proglog's CPU time by the lowest one of the other systems. */
function cpuRatioOf(results: Results, workload: string): string {
  const timesOf = (system: string) => {
    const rounds = roundsOf(results, workload, system, "serverCpuUs");
    return rounds.length === 0 ? [] : [median(rounds)];
  };
  const others = results.run.systems
    .map(({ name }) => name)
    .filter(isPeer)
    .flatMap(timesOf);
  return ratioOf(timesOf("proglog"), others, Math.min);
}

function ratioOf(
  [own]: readonly number[],
  others: readonly number[],
  best: typeof Math.min,
): string {
  return own === undefined || others.length === 0
    ? NOT_MEASURED
    : (own / best(...others)).toFixed(2);
}

function isPeer(system: string): boolean {
  return !system.startsWith("proglog") && system !== BASELINE;
}

function tableOf(results: Results, { heading, best, hasCpuRatio, rows }: Table): string {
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
    const ratio = ratioOf(
      valuesOf((name) => name === "proglog"),
      valuesOf(isPeer),
      best,
    );
    return [[label, ...texts, ratio, ...(hasCpuRatio ? [cpuRatioOf(results, workload)] : [])]];
  });
  const titles = systems.map(({ title }) => title);
  const ratios = [...(best === undefined ? [] : ["Ratio"]), ...(hasCpuRatio ? ["CPU ratio"] : [])];
  return markdownTable([heading, ...titles, ...ratios], lines);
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
