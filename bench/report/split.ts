/** Formats the output of `bench/split.ts`. */
import { readFileSync } from "node:fs";
import { markdownTable } from "../compare/tables.ts";

const RESULTS_PATH = "bench/split.jsonl";

type Figure = "topicBytes" | "partitions" | "pauseMs" | "beforeMs" | "seconds" | "writtenBytes";

type Line =
  | { what: "machine"; cpu: string; system: string; load: string; time: string }
  | ({ what: "split" } & Record<Figure, number>);

const megabytes = (bytes: number) => `${Math.round(bytes / 1e6).toLocaleString("en-US")} MB`;

export function splitSection(): string {
  const text = readFileSync(RESULTS_PATH, "utf8").trim();
  const lines = text.split("\n").map((line): Line => JSON.parse(line));
  const rows = lines
    .filter((line) => line.what === "split")
    .map((row) => [
      `${megabytes(row.topicBytes)} into ${row.partitions}`,
      `${row.pauseMs} ms`,
      `${row.beforeMs} ms`,
      `${row.seconds} s`,
      megabytes(row.writtenBytes),
    ]);
  const heads = [
    "Partition",
    "Longest append",
    "Before the split",
    "Finished",
    "Written per server",
  ];
  const runs = lines
    .filter((line) => line.what === "machine")
    .map(({ cpu, system, load, time }) => `${time.slice(0, 10)}, ${cpu}, ${system}, load ${load}`);
  return `${markdownTable(heads, rows)}\n\nMeasured once, on ${runs.join("; ")}.`;
}
