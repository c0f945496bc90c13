/** Derives the published files from the results of a comparison. */
import { readFileSync, writeFileSync } from "node:fs";
import { chartOf } from "./chart.ts";
import { encodeResults, type Results, withoutBaseline } from "./results.ts";
import { sectionsOf } from "./tables.ts";

export const RESULTS_PATH = "bench/compare/results.jsonl";
const CHART_PATH = "docs/images/benchmarks.svg";
export const PAGES = ["docs/reference/benchmarks.md", "README.md"];

/** @returns the content of each published file, by its path */
export function publishedFiles(all: Results): Map<string, string> {
  const results = withoutBaseline(all);
  const sections = sectionsOf(results);
  return new Map([
    [RESULTS_PATH, encodeResults(results)],
    [CHART_PATH, chartOf(results)],
    ...PAGES.map((path) => [path, fillSections(readFileSync(path, "utf8"), sections)] as const),
  ]);
}

export function writeFiles(files: ReadonlyMap<string, string>): void {
  for (const [path, content] of files) {
    writeFileSync(path, content);
    process.stderr.write(`Wrote ${path}\n`);
  }
}

/**
 * Replaces the text between each `<!-- MARKER:NAME -->` and the following `<!-- /MARKER -->`.
 *
 * @throws if a marker is not closed, or if the results have nothing for its section
 */
export function fillSections(
  page: string,
  sections: Readonly<Record<string, string>>,
  marker = "bench",
): string {
  const section = new RegExp(
    `<!-- ${marker}:(\\S+) -->(?:(?!<!-- ).)*(<!-- /${marker} -->)?`,
    "gs",
  );
  return page.replaceAll(section, (_, name: string, end: string | undefined) => {
    if (end === undefined) throw new Error(`The section ${name} has no end marker`);
    if (!sections[name]) throw new Error(`The results have nothing for the section ${name}`);
    return `<!-- ${marker}:${name} -->\n\n${sections[name]}\n\n${end}`;
  });
}
