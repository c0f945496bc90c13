/** Saves the results from which `npm run bench -- publish` generates the manual's figures. */
import { writeFileSync } from "node:fs";
import { encodeResults, type Results, withoutBaseline } from "./results.ts";

export const RESULTS_PATH = "bench/compare/results.jsonl";

/** @returns the content of each published file, by its path */
export function publishedFiles(results: Results): Map<string, string> {
  return new Map([[RESULTS_PATH, encodeResults(withoutBaseline(results))]]);
}

export function writeFiles(files: ReadonlyMap<string, string>): void {
  for (const [path, content] of files) {
    writeFileSync(path, content);
    process.stderr.write(`Wrote ${path}. Run "npm run bench -- publish" to update the manual.\n`);
  }
}
