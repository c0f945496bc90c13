import { formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { median } from "../rpc/rounds.ts";
import type { Workload } from "./workloads.ts";

/** The highest ratio of proglog's peak memory to Kafka's that meets the target. */
const MEMORY_TARGET = 1 / 3;

/** Returns a Markdown table with the medians of the rounds. Ratios compare turns of the same round. */
export function report(results: Results, workloads: readonly Workload[]): string {
  const { machine, rounds, seconds, systems } = results.run;
  const hasKafka = systems.some(({ name }) => name === "kafka");
  const perSystem = (cell: (name: string, title: string) => string) =>
    systems.map(({ name, title }) => cell(name, title));

  const header = [
    "workload",
    ...perSystem((_, title) => `${title}, records/s`),
    ...(hasKafka ? ["ratio (range)", "target"] : []),
    ...perSystem((_, title) => `${title}, CPU µs/record`),
    ...perSystem((_, title) => `${title}, peak MB so far`),
  ];
  const rows = workloads.map(({ id, label, target }) => {
    const of = (system: string, figure: string) => roundsOf(results, id, system, figure);
    const kafka = of("kafka", "recordsPerSecond");
    const ratios = of("proglog", "recordsPerSecond").map((rate, at) => rate / (kafka[at] ?? NaN));
    const ratio = median(ratios);
    const range = `${format(Math.min(...ratios))} to ${format(Math.max(...ratios))}`;
    const comparison = [`${format(ratio)} (${range})`, `≥ ${target}: ${verdict(ratio - target)}`];
    return [
      label,
      ...perSystem((name) => format(median(of(name, "recordsPerSecond")))),
      ...(hasKafka ? comparison : []),
      ...perSystem((name) => format(median(of(name, "cpuUs")))),
      ...perSystem((name) => format(Math.max(...of(name, "peakMb")))),
    ];
  });
  const table = [header, header.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |`);

  const peakMb = (name: string) =>
    Math.max(...workloads.flatMap(({ id }) => roundsOf(results, id, name, "peakMb")));
  const peaks = perSystem((name, title) => `${title} ${format(peakMb(name))} MB`).join(", ");
  const memoryRatio = peakMb("proglog") / peakMb("kafka");
  const memoryVerdict = `≤ ${format(MEMORY_TARGET)}: ${verdict(MEMORY_TARGET - memoryRatio)}`;
  return [
    `${machine}. Rounds: ${rounds}, with ${seconds} s for each turn of a producer.`,
    ...systems.map(({ title, version, configuration }) => `${title} ${version}: ${configuration}.`),
    "",
    ...table,
    "",
    `Peak resident memory: ${peaks}.`,
    ...(hasKafka ? [`Ratio ${format(memoryRatio)}, target ${memoryVerdict}.`] : []),
    "",
  ].join("\n");
}

function format(value: number): string {
  return Number.isFinite(value) ? formatNumber(value) : "unknown";
}

function verdict(margin: number): string {
  if (!Number.isFinite(margin)) return "unknown";
  return margin >= 0 ? "met" : "missed";
}
