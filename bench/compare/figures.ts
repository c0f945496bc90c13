/** Formats tables that have a row for each workload and system. Every figure is the median of its rounds. */
import { median } from "../rpc/rounds.ts";
import { BASELINE, formatNumber, type Results, roundsOf } from "./results.ts";
import { markdownTable } from "./tables.ts";

/** @returns the text of a cell, which is empty if it was not measured */
export type Column = (results: Results, workload: string, system: string) => string;

/** By their headings. */
export type Columns = Readonly<Record<string, Column>>;

type Source = readonly [workload: string, system: string];

function mediansOf(results: Results, sources: readonly Source[], figure: string): number[] {
  return sources
    .map(([workload, system]) => roundsOf(results, workload, system, figure))
    .filter((rounds) => rounds.length > 0)
    .map(median);
}

export function figureColumn(figure: string): Column {
  return (results, ...own) => mediansOf(results, [own], figure).map(formatNumber).join("");
}

/** Divides a row's figure by the highest one of the measurements that `othersOf` names for it. */
export function ratioColumn(figure: string, othersOf: (...own: Source) => Source[]): Column {
  return (results, ...own) => {
    const [value] = mediansOf(results, [own], figure);
    const others = mediansOf(results, othersOf(...own), figure);
    if (value === undefined || others.length === 0) return "";
    const ratio = value / Math.max(...others);
    return ratio < 0.1 ? ratio.toPrecision(2) : ratio.toFixed(2);
  };
}

/** The baseline of `proglog-default` is `baseline-default`. */
const baselineOf = (workload: string, system: string): Source[] =>
  system.startsWith("proglog") ? [[workload, system.replace("proglog", BASELINE)]] : [];

export const TO_BASELINE: Columns = {
  "Rate, to the baseline's": ratioColumn("perSecond", baselineOf),
  "CPU time, to the baseline's": ratioColumn("serverUs", baselineOf),
};

/** Omits the rows that have no label, and empty columns. @returns the table, unless it has no row */
export function figureTable(
  results: Results,
  heading: string,
  columns: Columns,
  labelOf: (workload: string, title: string) => string | undefined,
): string[] {
  const titles = new Map(results.run.systems.map(({ name, title }) => [name, title]));
  const rows = results.measurements.flatMap(({ workload, system }) => {
    const label = labelOf(workload, titles.get(system) ?? system);
    if (label === undefined) return [];
    return [[label, ...Object.values(columns).map((cellOf) => cellOf(results, workload, system))]];
  });
  if (rows.length === 0) return [];
  const used = (cells: readonly string[]) => cells.filter((_, at) => rows.some((row) => row[at]));
  return [markdownTable(used([heading, ...Object.keys(columns)]), rows.map(used))];
}
