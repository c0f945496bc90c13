/** Derives the published tables from the results. Every figure is the median of its rounds. */
import { encodeResults, formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, methodOf, NOT_MEASURED } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";
import { WORKLOADS } from "./workloads.ts";

export const RESULTS_PATH = "bench/jobs/results.jsonl";

/** @returns the content of each published file, by its path */
export function publishedFiles(results: Results): Map<string, string> {
  return new Map([[RESULTS_PATH, encodeResults(results)]]);
}

export function sectionsOf(results: Results) {
  const { systems } = results.run;
  const cellOf = (workload: string, system: string, figures: readonly string[]) => {
    const values = figures.map((figure) => roundsOf(results, workload, system, figure));
    if (values.some(({ length }) => length === 0)) return NOT_MEASURED;
    return values.map((all) => formatNumber(median(all))).join(" + ");
  };
  const tableOf = (heading: string, ...figures: string[]) =>
    markdownTable(
      [heading, ...systems.map(({ title }) => title)],
      WORKLOADS.filter(({ id }) => results.measurements.some((one) => one.workload === id)).map(
        ({ id, label }) => [label, ...systems.map(({ name }) => cellOf(id, name, figures))],
      ),
    );
  return {
    rates: tableOf("Jobs per second", "perSecond"),
    cpu: tableOf("CPU time per job in µs, server + client", "serverUs", "clientUs"),
    method: methodOf(results),
  };
}
