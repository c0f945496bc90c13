/** Derives the published files from the results of the parts. */
import { readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fillSections, PAGES } from "../compare/publish.ts";
import {
  decodeResults,
  encodeResults,
  type Results,
  roundsOf,
  withoutBaseline,
} from "../compare/results.ts";
import { chartOf } from "./chart.ts";
import type { MainPartName, PartName, SeparatePartName } from "./options.ts";
import {
  DEFAULTS_ROWS,
  defaultsSections,
  type Row,
  STEADY_ROWS,
  SYNCED_ROWS,
  steadySections,
  summaryOf,
  syncedSections,
  TRANSACTION_ROWS,
  transactionSections,
} from "./tables.ts";

export const RESULTS_DIR = "bench/kafka";
const PAGE_PATH = "docs/reference/benchmarks.md";
const CHART_PATH = "docs/images/kafka-benchmarks.svg";
const CHART_TEXT =
  "Records per second of proglog, of Kafka with its defaults, and of Kafka configured to sync";

export function resultsPath(dir: string, part: PartName): string {
  return join(dir, `${part}.jsonl`);
}

export function readResults(dir: string): Record<MainPartName, Results> {
  return { defaults: readPart(dir, "defaults"), synced: readPart(dir, "synced") };
}

export function readPart(dir: string, part: PartName): Results {
  return decodeResults(readFileSync(resultsPath(dir, part), "utf8"));
}

/** @returns the content of each published file, by its path. @throws if a workload was not measured */
export function publishedFiles(all: Record<MainPartName, Results>): Map<string, string> {
  const [defaults, synced] = [withoutBaseline(all.defaults), withoutBaseline(all.synced)];
  assertComplete(defaults, DEFAULTS_ROWS);
  assertComplete(synced, SYNCED_ROWS);
  const sections = {
    summary: summaryOf(defaults, synced),
    ...defaultsSections(defaults),
    ...syncedSections(synced),
  };
  const pages = PAGES.map((path) => {
    const chart = `![${CHART_TEXT}](${relative(dirname(path), CHART_PATH)})`;
    return [
      path,
      fillSections(readFileSync(path, "utf8"), { ...sections, chart }, "kafka-bench"),
    ] as const;
  });
  return new Map([
    [resultsPath(RESULTS_DIR, "defaults"), encodeResults(defaults)],
    [resultsPath(RESULTS_DIR, "synced"), encodeResults(synced)],
    [CHART_PATH, chartOf(defaults, synced)],
    ...pages,
  ]);
}

const SEPARATE_TABLES = {
  transactions: { rows: TRANSACTION_ROWS, sectionsOf: transactionSections },
  steady: { rows: STEADY_ROWS, sectionsOf: steadySections },
};

/** As {@link publishedFiles}, for a part that is published on its own. */
export function separateFiles(part: SeparatePartName, measured: Results): Map<string, string> {
  const { rows, sectionsOf } = SEPARATE_TABLES[part];
  const results = withoutBaseline(measured);
  assertComplete(results, rows);
  const page = readFileSync(PAGE_PATH, "utf8");
  return new Map([
    [resultsPath(RESULTS_DIR, part), encodeResults(results)],
    [PAGE_PATH, fillSections(page, sectionsOf(results), `${part}-bench`)],
  ]);
}

function assertComplete(results: Results, rows: readonly Row[]): void {
  for (const { workload, label } of rows) {
    for (const system of ["proglog", "kafka"]) {
      // Every turn of every part has this figure.
      if (roundsOf(results, workload, system, "peakMb").length > 0) continue;
      throw new Error(
        `Cannot publish: ${system} has no result for "${label}". Run with --continue`,
      );
    }
  }
}
