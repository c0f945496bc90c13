/** Formats the results of `bench/archive.ts`. */
import type { Results } from "../compare/results.ts";
import { markdownTable, NOT_MEASURED } from "../compare/tables.ts";

export const ARCHIVE_RESULTS_PATH = "bench/archive.jsonl";

export function archiveTableOf({ measurements }: Results): string {
  // A peak of 0 means that the command uses no server, or that it ended before the first sample.
  const peak = ([mib]: readonly number[] = []) => (mib ? `${mib} MiB` : NOT_MEASURED);
  const hasImport = measurements.some(({ workload }) => workload === "produce");
  return markdownTable(
    [
      "Command",
      "Seconds",
      ...(hasImport ? ["Rate, to that of `produce`"] : []),
      "Peak memory of the command",
      "Peak memory of the server",
    ],
    measurements.map(({ workload, figures }) => [
      `\`${workload}\``,
      figures["seconds"]?.[0]?.toFixed(1) ?? NOT_MEASURED,
      ...(hasImport ? [figures["rateToImport"]?.[0]?.toFixed(2) ?? NOT_MEASURED] : []),
      peak(figures["commandMib"]),
      peak(figures["serverMib"]),
    ]),
  );
}
