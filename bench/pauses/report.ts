/** The results, with one line of JSON for each row and system, and the tables that are derived from them. */
import { readFileSync } from "node:fs";
import { formatNumber } from "../compare/results.ts";
import { markdownTable } from "../compare/tables.ts";
import type { Elections } from "./elections.ts";
import { FAULTS } from "./faults.ts";
import type { Latency } from "./latency.ts";
import type { Pauses } from "./pauses.ts";
import type { Counts } from "./progress.ts";

export const RESULTS_PATH = "bench/pauses/results.jsonl";

export const ROWS = [...FAULTS.keys(), "slow-disk-latency", "cold-readers", "full-load"];
export const SYSTEMS = new Map([
  ["proglog", "proglog"],
  ["kafka", "Kafka"],
  ["nats", "JetStream"],
]);

const CLIENTS = {
  "native producer": "Append",
  "native tail": "Tail",
  "native worker": "Worker",
  "java producer": "Java producer",
  "java consumer": "Java consumer",
  "librdkafka producer": "librdkafka producer",
  "librdkafka consumer": "librdkafka consumer",
};

export interface Figures {
  readonly versions: string;
  readonly pauses?: Pauses;
  readonly latencies?: readonly Latency[];
  readonly elections?: Elections;
}

export interface Result extends Figures {
  readonly row: string;
  readonly system: string;
  readonly date: string;
  readonly machine: string;
  /** Of the minute before the row ended. */
  readonly loadAverage: number;
}

export function readResults(path: string): Result[] {
  const lines = readFileSync(path, "utf8").split("\n");
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line));
}

export function encodeResults(results: readonly Result[]): string {
  return results.map((result) => `${JSON.stringify(result)}\n`).join("");
}

/**
 * Keeps proglog's pauses with the versions and the machine of the last result. Other systems are not published, because
 * they run with other clients and do not take turns with proglog.
 *
 * @returns the content of each published file, by its path
 */
export function publishedFiles(results: readonly Result[]): Map<string, string> {
  const own = results.filter(({ system, row }) => system === "proglog" && FAULTS.has(row));
  const last = own.at(-1);
  const current = own.filter(
    (one) => one.versions === last?.versions && one.machine === last.machine,
  );
  return new Map([[RESULTS_PATH, encodeResults(latestOf(current))]]);
}

/** A later result replaces an earlier one of the same row and system. */
export function sectionsOf(all: readonly Result[]) {
  const results = latestOf(all);
  const isCompared = results.some(({ system }) => system !== "proglog");
  const labelOf = (row: string, system: string) =>
    `${FAULTS.get(row)?.title ?? row}${isCompared ? `, ${SYSTEMS.get(system)}` : ""}`;
  return {
    pauses: markdownTable(
      ["Leader", ...Object.values(CLIENTS), "Lost", "Duplicated", "Redelivered", "Failed"],
      results.flatMap(({ row, system, pauses }) =>
        pauses === undefined ? [] : [[labelOf(row, system), ...cellsOf(pauses)]],
      ),
    ),
    latency: markdownTable(
      ["Condition", "Median append before", "Median append", "Ratio"],
      results
        .flatMap(({ latencies = [] }) => latencies)
        .map(({ condition, normalMs, disturbedMs }) => [
          condition,
          `${formatNumber(normalMs)} ms`,
          `${formatNumber(disturbedMs)} ms`,
          (disturbedMs / normalMs).toFixed(1),
        ]),
    ),
    elections: markdownTable(
      ["Minutes of full load", "Records/s", "Leader changes"],
      results
        .flatMap(({ elections }) => elections ?? [])
        .map(({ minutes, recordsPerSecond, leaderChanges }) => [
          `${minutes}`,
          formatNumber(recordsPerSecond),
          `${leaderChanges}`,
        ]),
    ),
    machine: describeRuns(results),
  };
}

function latestOf(results: readonly Result[]): Result[] {
  return ROWS.flatMap((row) =>
    [...SYSTEMS.keys()].flatMap(
      (system) => results.findLast((one) => one.row === row && one.system === system) ?? [],
    ),
  );
}

function cellsOf({ pausesMs, counts, watchedSeconds }: Pauses): string[] {
  const pauses = Object.keys(CLIENTS).map((client) => {
    const ms = pausesMs[client];
    if (ms === undefined) return "–";
    return ms === null ? `no recovery in ${watchedSeconds} s` : (ms / 1_000).toFixed(1);
  });
  const totalOf = (name: keyof Counts) => {
    const values = Object.values(counts).map((one) => one[name]);
    const total = values.reduce<number>((sum, value) => sum + (value ?? 0), 0);
    if (total === 0) return values.includes(null) ? "unknown" : "0";
    const sources = Object.keys(counts).filter((_, at) => values[at]);
    const suffix = values.length > 1 ? ` (${sources.join(", ")})` : "";
    return `${values.includes(null) ? "at least " : ""}${total}${suffix}`;
  };
  return [...pauses, ...(["lost", "duplicated", "redelivered", "failed"] as const).map(totalOf)];
}

function describeRuns(results: readonly Result[]): string {
  const runs = Map.groupBy(
    results,
    ({ system, versions, date, machine }) =>
      `${SYSTEMS.get(system)} ${versions}: ${date}, ${machine}`,
  );
  const lines = [...runs].map(([run, rows]) => {
    const loads = rows.map(({ loadAverage }) => loadAverage);
    const range = new Set([Math.min(...loads), Math.max(...loads)]);
    return `- ${run}, load average ${[...range].join(" to ")}.`;
  });
  return lines.join("\n");
}
