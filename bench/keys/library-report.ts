/** Derives the published table of the libraries from the results. */
import { type Columns, figureColumn, figureTable, ratioColumn } from "../compare/figures.ts";
import type { Results } from "../compare/results.ts";

export const LIBRARIES_PATH = "bench/keys/libraries.jsonl";

const LABELS: Readonly<Record<string, string>> = {
  go: "Go",
  typescript: "TypeScript",
  asyncio: "Python with asyncio",
  threads: "Python with threads",
};

const COLUMNS: Columns = {
  "Per second": figureColumn("perSecond"),
  "Server's CPU time, µs": figureColumn("serverUs"),
  "Client's CPU time, µs": figureColumn("clientUs"),
  "Rate, to JetStream's": ratioColumn("perSecond", (workload, system) =>
    system === "nats" ? [] : [[workload.replace("threads", "asyncio"), "nats"]],
  ),
};

export function libraryTableOf(results: Results): string {
  const labelOf = (workload: string, title: string) => `${title}, ${LABELS[workload]}`;
  return figureTable(results, "64 concurrent look-ups", COLUMNS, labelOf).join("");
}
