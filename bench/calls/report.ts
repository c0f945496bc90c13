/** Derives the published tables from the results. Every figure is the median of its rounds. */
import { BASELINE, formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, NOT_MEASURED } from "../compare/tables.ts";
import type { Workload } from "../compare/workloads.ts";
import { median } from "../rpc/rounds.ts";
import { OTHER_RUNTIMES, REFERENCE } from "./systems.ts";
import { CALLS, TAILS } from "./workloads.ts";

export const RESULTS_PATH = "bench/calls/results.jsonl";

/** A row for the executable, followed by one for each other runtime that was measured. */
function rowsOf(results: Results, { id, label }: Workload, others: readonly string[]): string[][] {
  const medianOf = (system: string, figure: string) => {
    const rounds = roundsOf(results, id, system, figure);
    return rounds.length === 0 ? undefined : median(rounds);
  };
  const cellOf = (system: string) => {
    const [cpu, rate] = [medianOf(system, "serverUs"), medianOf(system, "perSecond")];
    if (cpu === undefined || rate === undefined) return NOT_MEASURED;
    return `${formatNumber(cpu)} (${formatNumber(rate)})`;
  };
  return [{ name: "proglog", title: "proglog" }, ...OTHER_RUNTIMES].flatMap(({ name, title }) => {
    const own = medianOf(name, "serverUs");
    if (own === undefined) return [];
    const comparisons = others.flatMap((other) => {
      // The baseline is an executable, so it says nothing about another runtime.
      const cpu =
        other === BASELINE && name !== "proglog" ? undefined : medianOf(other, "serverUs");
      if (cpu === undefined) return [NOT_MEASURED, NOT_MEASURED];
      return [cellOf(other), (own / cpu).toFixed(2)];
    });
    return [[title.replace("proglog", label), cellOf(name), ...comparisons]];
  });
}

export function tablesOf(results: Results): string {
  const hasBaseline = results.run.systems.some(({ name }) => name === BASELINE);
  const others = [...(hasBaseline ? [BASELINE] : []), REFERENCE.name];
  const tableOf = (heading: string, workloads: readonly Workload[]) => {
    const header = [heading, "proglog", ...others.flatMap((name) => [name, "CPU ratio"])];
    const rows = workloads.flatMap((workload) => rowsOf(results, workload, others));
    return rows.length === 0 ? [] : [markdownTable(header, rows)];
  };
  return [
    ...tableOf("CPU µs per call (calls per second)", CALLS),
    ...tableOf("500 tails: CPU µs per delivery (deliveries per second)", TAILS),
  ].join("\n\n");
}
