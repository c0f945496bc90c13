/** Derives the published tables from the results. Every figure is the median of its rounds. */
import { readFileSync } from "node:fs";
import { fillSections } from "../compare/publish.ts";
import { encodeResults, formatNumber, type Results, roundsOf } from "../compare/results.ts";
import { markdownTable, NOT_MEASURED } from "../compare/tables.ts";
import { median } from "../rpc/rounds.ts";
import { WORKLOADS } from "./workloads.ts";

export const RESULTS_PATH = "bench/jobs/results.jsonl";
const PAGE_PATH = "docs/reference/benchmarks.md";

/** @returns the content of each published file, by its path */
export function publishedFiles(results: Results): Map<string, string> {
  return new Map([
    [RESULTS_PATH, encodeResults(results)],
    [PAGE_PATH, fillSections(readFileSync(PAGE_PATH, "utf8"), sectionsOf(results), "jobs-bench")],
  ]);
}

export function sectionsOf(results: Results) {
  const { date, machine, rounds, seconds, systems, notes = [] } = results.run;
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
  const method = [
    `${date}, ${machine}`,
    `Rounds: ${rounds}, with turns of about ${seconds} s. The figures are medians`,
    ...systems.map(({ title, version, configuration }) => `${title}: ${version}, ${configuration}`),
    ...notes,
  ];
  return {
    rates: tableOf("Jobs per second", "perSecond"),
    cpu: tableOf("CPU time per job in µs, server + client", "serverUs", "clientUs"),
    machine: method.map((line) => `- ${line}.`).join("\n"),
  };
}
