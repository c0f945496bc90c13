/** Formats the output of one or more runs of `bench/erasure.ts`. */
import { readFileSync } from "node:fs";
import { markdownTable } from "../compare/tables.ts";

const RESULTS_PATH = "bench/erasure.jsonl";

interface Cost {
  readonly readPerStored: number;
  readonly writtenPerStored: number;
}

type Line =
  | { what: "machine"; cpu: string; system: string; command: string; load: string; time: string }
  | { what: "user"; topicBytes: number; valueBytes: number; writtenBytes: number }
  | { what: "daily"; writtenPerStored: number }
  | { what: "many"; keys: number; erasure: Cost }
  | { what: "appends"; beside: keyof typeof BESIDE; writtenPerAppended: number }
  | { what: "list"; keys: number; order: string; ratio: number };

const BESIDE = {
  nothing: "without deletions",
  topics: "beside deletions of topics",
  keys: "beside deletions of keys",
  waiting: "beside callers that wait for erasures",
};

const count = (value: number) => Math.round(value).toLocaleString("en-US");

const costOf = ({ readPerStored, writtenPerStored }: Cost) =>
  `${writtenPerStored} bytes written and ${readPerStored} read per stored byte`;

function rowsOf(line: Line): [work: string, cost: string][] {
  switch (line.what) {
    case "machine":
      return [];
    case "user": {
      const work = `Erase 20 records of ${count(line.valueBytes / 1e3)} KB from ${count(line.topicBytes / 1e9)} GB`;
      return [[work, `${count(line.writtenBytes / 1e3)} KB written`]];
    }
    case "daily": {
      const work = "Delete 0.1% of the users daily, with their tombstones and index entries";
      return [[work, `${line.writtenPerStored} bytes written per stored byte and day`]];
    }
    case "many":
      return [
        [`Erase ${count(line.keys)} keys, which are half of their topic`, costOf(line.erasure)],
      ];
    case "appends":
      return [
        [`Append ${BESIDE[line.beside]}`, `${line.writtenPerAppended} bytes written per byte`],
      ];
    case "list": {
      const order = line.order === "ASCENDING" ? "by key" : "newest first";
      const work = `List 20 keys ${order}, after ${count(line.keys)} others have expired and left`;
      return [[work, `${line.ratio} times the CPU time without them`]];
    }
  }
}

export function erasureSection(): string {
  const text = readFileSync(RESULTS_PATH, "utf8").trim();
  const lines = text.split("\n").map((line): Line => JSON.parse(line));
  const runs = lines.filter((line) => line.what === "machine");
  const machines = runs.map(({ cpu, system, time }) => `${time.slice(0, 10)}, ${cpu}, ${system}`);
  const commands = runs.map(({ command, load }) => `\`${command}\` (${load})`);
  return [
    markdownTable(["Work", "Cost"], lines.flatMap(rowsOf)),
    "",
    `- Measured once, on ${[...new Set(machines)].join("; ")}.`,
    `- The commands, with the load average before each: ${commands.join(", ")}.`,
  ].join("\n");
}
