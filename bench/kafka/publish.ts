/** Checks the results of a part before they replace the published ones. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import {
  decodeResults,
  encodeResults,
  type Results,
  roundsOf,
  withoutBaseline,
} from "../compare/results.ts";
import type { PartName } from "./options.ts";
import { PUBLISHED_ROWS, STEADY_ROWS } from "./tables.ts";

export const RESULTS_DIR = "bench/kafka";

export function resultsPath(dir: string, part: PartName): string {
  return join(dir, `${part}.jsonl`);
}

export function readPart(dir: string, part: PartName): Results {
  return decodeResults(readFileSync(resultsPath(dir, part), "utf8"));
}

/** @returns the content of each published file, by its path. @throws if a system lacks a published workload */
export function publishedFiles(part: PartName, measured: Results): Map<string, string> {
  if (part !== "defaults" && part !== "steady")
    throw new Error(`The part ${part} is not published`);
  const results = withoutBaseline(measured);
  // Each row of the steady load takes minutes, so a run may select some of them.
  const rows =
    part === "defaults"
      ? PUBLISHED_ROWS
      : STEADY_ROWS.filter((row) =>
          results.measurements.some((one) => one.workload === row.workload),
        );
  for (const { workload, label } of rows) {
    for (const system of ["proglog", "kafka"]) {
      // Every turn of every part has this figure.
      if (roundsOf(results, workload, system, "peakMb").length > 0) continue;
      throw new Error(
        `Cannot publish: ${system} has no result for "${label}". Run with --continue`,
      );
    }
  }
  return new Map([[resultsPath(RESULTS_DIR, part), encodeResults(results)]]);
}
