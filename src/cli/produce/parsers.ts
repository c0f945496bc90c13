import { UsageError } from "../../base/command-errors.ts";
import { choice, integer } from "../../base/setting-types.ts";
import { type CommandInput, flag } from "../command.ts";
import { CsvParser } from "./csv.ts";
import { jsonLinesParser, parseKcatLine, parseNdjsonLine } from "./json-lines.ts";
import type { InputParser, ParserOutput } from "./parsed-record.ts";

/* The flags that describe the input of `produce`, and the parser that they select. */

const HEADER_LINE = integer({ min: 1, max: 1_000 });

export const INPUT_FLAGS = [
  flag(
    "--input lines|json|ndjson|csv|tsv|kcat",
    "Input format: a value on each line, the output of `consume --format json`, a JSON value on each line, CSV, TSV without quoting, or the output of `kcat -J`.",
    { fallback: "lines", type: choice("lines", "json", "ndjson", "csv", "tsv", "kcat") },
  ),
  flag(
    "--key-field NAME",
    "Take each key from this field of NDJSON, such as id or customer.id. Implies --input ndjson.",
  ),
  flag(
    "--key-column NAME",
    "Take each key from this column of CSV or TSV. Without --input, it implies csv.",
  ),
  flag(
    "--separator CHARACTER",
    "Separator of CSV. Write \\t for a tab. By default, a comma, semicolon, tab or vertical bar is detected.",
  ),
  flag(
    "--quoting on|off",
    "Whether double quotes enclose cells, or are ordinary characters. By default, it is on for CSV and off for TSV, and doubtful quotes are reported.",
    { type: choice("on", "off") },
  ),
  flag("--header-line N", "Line of CSV that names the columns. Earlier lines are skipped."),
  flag("--columns NAME,...", "Names of the columns, for CSV that has no header."),
  flag(
    "--encoding NAME",
    "Convert the input from this encoding, such as windows-1252, to UTF-8. A byte-order mark takes precedence.",
  ),
];

/** The formats to which a flag applies. Other flags apply to all formats. */
const FORMATS_OF_FLAG: Readonly<Record<string, readonly string[]>> = {
  "key-separator": ["lines"],
  delete: ["lines"],
  key: ["lines", "ndjson", "csv", "tsv"],
  header: ["lines", "ndjson", "csv", "tsv"],
  "key-field": ["ndjson"],
  "key-column": ["csv", "tsv"],
  separator: ["csv", "tsv"],
  quoting: ["csv", "tsv"],
  "header-line": ["csv", "tsv"],
  columns: ["csv", "tsv"],
};

const EXCLUSIVE_FLAGS = [
  ["key", "key-field"],
  ["key", "key-column"],
  ["columns", "header-line"],
  ["encoding", "message"],
] as const;

export type ParserFactory = (output: ParserOutput) => InputParser;

/** @returns undefined for the formats `lines` and `json`, which are split only at line feeds @throws {UsageError} */
export function readParser(input: CommandInput): ParserFactory | undefined {
  const keyFlag = ["key-column", "key-field"].find(input.has);
  const implied = keyFlag === undefined ? "lines" : keyFlag === "key-column" ? "csv" : "ndjson";
  const format = input.value("input") ?? implied;
  for (const [name, formats] of Object.entries(FORMATS_OF_FLAG)) {
    if (!input.has(name) || formats.includes(format)) continue;
    const scope = `it applies to --input ${formats.join(" or ")}`;
    if (input.has("input"))
      throw new UsageError(`Cannot use --${name} with --input ${format}: ${scope}`);
    throw new UsageError(
      keyFlag === undefined
        ? `Cannot use --${name} alone: ${scope}. Add --input ${formats[0]}`
        : `Cannot use --${name} with --${keyFlag}, which implies --input ${format}: ${scope}`,
    );
  }
  const both = EXCLUSIVE_FLAGS.find((names) => names.every(input.has));
  if (both !== undefined) {
    throw new UsageError(`Cannot use --${both[0]} with --${both[1]}: specify only one of them`);
  }
  const empty = ["key-field", "key-column", "columns"].find(
    (name) => input.value(name)?.trim() === "",
  );
  if (empty !== undefined) throw new UsageError(`Cannot use --${empty}: it is empty`);
  if (format === "kcat") return (output) => jsonLinesParser(parseKcatLine, output);
  if (format === "ndjson") {
    const keyField = input.value("key-field");
    return (output) => jsonLinesParser((line) => parseNdjsonLine(line, keyField), output);
  }
  if (format !== "csv" && format !== "tsv") return undefined;
  const quoting = input.value("quoting");
  const options = {
    hasQuoting: quoting === undefined ? format === "csv" : quoting === "on",
    isQuotingExplicit: quoting !== undefined,
    keyColumn: input.value("key-column"),
    separator: readSeparator(input) ?? (format === "tsv" ? "\t" : undefined),
    headerLine: input.read("header-line", HEADER_LINE),
    columns: input.value("columns")?.split(","),
  };
  return (output) => new CsvParser(options, output);
}

function readSeparator(input: CommandInput): string | undefined {
  const separator = input.value("separator")?.replace("\\t", "\t");
  if (separator === undefined || /^[^"\r\n]$/u.test(separator)) return separator;
  throw new UsageError(
    `Cannot read --separator: expected one character other than a quote or a line end, got "${separator}"`,
  );
}

/** The standard name of the encoding that `--encoding` selects. @throws {UsageError} */
export function readEncoding(input: CommandInput): string | undefined {
  const label = input.value("encoding");
  if (label === undefined) return undefined;
  try {
    return new TextDecoder(label).encoding;
  } catch {
    throw new UsageError(
      `Cannot read --encoding: unknown encoding "${label}", expected a name such as windows-1252, macintosh, shift_jis or utf-16le`,
    );
  }
}
