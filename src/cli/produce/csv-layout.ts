import { CsvError, type Options, parse } from "csv-parse/sync";
import { LineError } from "./line-splitter.ts";

/* Finds the separator and the header of CSV from its first lines (ADR 5). */

export interface CsvOptions {
  /** Whether quotes enclose cells. Otherwise they are ordinary characters. */
  readonly hasQuoting: boolean;
  /** The user has chosen {@link hasQuoting}, so doubtful quotes are not reported. */
  readonly isQuotingExplicit: boolean;
  readonly keyColumn?: string | undefined;
  readonly separator?: string | undefined;
  readonly headerLine?: number | undefined;
  /** The names of the columns, if the input has no header. */
  readonly columns?: readonly string[] | undefined;
}

export interface CsvLayout {
  readonly separator: string;
  /** The line at which the table begins, counted from 1. */
  readonly line: number;
  /** The first row has spaces at all separators, so spaces around cells are not data. */
  readonly isPadded: boolean;
}

interface Row {
  readonly line: number;
  readonly cells: readonly string[];
}

const SEPARATORS = [",", ";", "\t", "|"];

export const LINE_END = /\r\n|\n|\r/g;

/** The callers check quotes and the lengths of rows themselves. */
export function dialectOf({ hasQuoting }: CsvOptions): Options {
  return {
    quote: hasQuoting,
    record_delimiter: ["\r\n", "\n", "\r"],
    relax_column_count: true,
    relax_quotes: true,
  };
}

/** The number of lines that a row spans. The library's own count is too high after a quoted CR LF. */
export function lineCountOf(cells: readonly string[]): number {
  return cells.reduce((count, cell) => count + (cell.match(LINE_END)?.length ?? 0), 1);
}

/** The number of cells, without the blank ones at the end. U+001A ends a file of DOS. */
export function widthOf(cells: readonly string[]): number {
  return cells.findLastIndex((cell) => cell.trim() !== "" && cell !== "\x1a") + 1;
}

/** The index of a column, or -1. If no name is equal, case and surrounding spaces are ignored. */
export function findColumn(names: readonly string[], wanted: string): number {
  if (names.includes(wanted)) return names.indexOf(wanted);
  const fold = (name: string) => name.trim().normalize().toLowerCase();
  return names.map(fold).indexOf(fold(wanted));
}

/** @param lines the first lines of the input, in UTF-8 @throws {LineError} if two separators fit equally well */
export function findLayout(lines: readonly string[], options: CsvOptions): CsvLayout {
  // Excel's way to declare the separator.
  const declared = /^"?sep=([^"])"?\1*\s*$/i.exec(lines[0] ?? "")?.[1];
  const firstLine = options.headerLine ?? (declared === undefined ? 1 : 2);
  const known = options.separator ?? declared;
  const text = lines.slice(firstLine - 1).join("");
  const candidates = (known === undefined ? SEPARATORS : [known]).flatMap((separator) => {
    const table = findTable(rowsOf(text, separator, firstLine, options), options);
    const [first] = table;
    if (first === undefined) return [];
    const width = options.columns?.length ?? widthOf(first.cells);
    const split = table.filter(({ cells }) => cells.length > 1);
    const fitting = split.filter(({ cells }) => cells.length >= width && widthOf(cells) <= width);
    const unquoted = (lines[first.line - 1] ?? "").trim().replaceAll(/"[^"]*"/g, "x");
    const isPadded = unquoted
      .split(separator)
      .every((cell, at, all) =>
        at === 0 ? all.length > 1 : cell.startsWith(" ") || all[at - 1]?.endsWith(" "),
      );
    const hasKey = hasKeyColumn(first, options);
    const score = (hasKey ? 2 * lines.length : 0) + split.length + fitting.length;
    return [{ separator, line: first.line, isPadded, score }];
  });
  const [best, second] = candidates.sort((left, right) => right.score - left.score);
  if (best === undefined) return { separator: known ?? ",", line: firstLine, isPadded: false };
  if (best.score !== second?.score) return best;
  const both = [best, second].map(({ separator }) => JSON.stringify(separator)).join(" or ");
  throw new LineError(`the separator could be ${both}. Specify it with --separator`);
}

/** Up to four words, which may have a unit in parentheses. */
const COLUMN_NAME = /^[\p{L}_#][\p{L}\p{N}_.#/()%$€£-]*(?: [\p{L}\p{N}_.#/()%$€£-]+){0,3}$/u;
/** A number, an amount or a date. */
const FIGURE = /^[-+($€£]*\d[\d\s.,:/'TZ+-]*[)%€]?$/u;

/**
 * Whether the first lines of an input are evidently a table: a row of distinct names is followed only by rows of the same
 * width, and a column has figures in all of them. Sentences with commas are not.
 */
export function hasHeader(lines: readonly string[]): boolean {
  const options = { hasQuoting: true, isQuotingExplicit: false };
  const text = lines.join("");
  return SEPARATORS.some((separator) => {
    const [header, ...rows] = findTable(rowsOf(text, separator, 1, options), options);
    const names = header?.cells.slice(0, widthOf(header.cells)).map((cell) => cell.trim()) ?? [];
    // The input may have been cut within its last row.
    if (rows.length > 1 && !/[\r\n]$/.test(text)) rows.pop();
    const hasFigures = (_: string, at: number) => {
      const cells = rows.map((row) => row.cells[at]?.trim()).filter(Boolean);
      return cells.length > 0 && cells.every((cell) => FIGURE.test(cell ?? ""));
    };
    return (
      new Set(names).size === names.length &&
      names.every((name, at) => COLUMN_NAME.test(name) || (at === 0 && name === "")) &&
      rows.every(({ cells }) => cells.length >= names.length && widthOf(cells) <= names.length) &&
      names.some(hasFigures)
    );
  });
}

function hasKeyColumn({ cells }: Row, { keyColumn }: CsvOptions): boolean {
  return keyColumn !== undefined && findColumn(cells, keyColumn) >= 0;
}

/** The index of the first row with the key column's name, or -1. Below a row that is as full, that name is only data. */
function findNamedHeader(rows: readonly Row[], options: CsvOptions): number {
  const counts = rows.map(({ cells }) => cells.filter((cell) => cell.trim() !== "").length);
  return rows.findIndex(
    (row, at) => hasKeyColumn(row, options) && (counts[at] ?? 0) > Math.max(...counts.slice(0, at)),
  );
}

/** The rows from the header on; none unless they have several columns. */
function findTable(rows: readonly Row[], options: CsvOptions): readonly Row[] {
  const isFixed = options.headerLine !== undefined || options.columns !== undefined;
  const named = isFixed ? 0 : findNamedHeader(rows, options);
  const start = named >= 0 ? named : rows.findIndex(({ cells }) => widthOf(cells) > 1);
  if ((rows[start]?.cells.length ?? 0) < 2) return [];
  // One line with a separator in a list of single values is not the header of a table.
  const isStray = named < 0 && start > 0 && (rows[start + 1]?.cells.length ?? 0) < 2;
  return isStray ? [] : rows.slice(start);
}

/** The rows that are not blank, up to the first error: the text may end within quotes. */
function rowsOf(text: string, delimiter: string, firstLine: number, options: CsvOptions): Row[] {
  const rows: Row[] = [];
  let line = firstLine;
  const add = (cells: string[]): undefined => {
    if (widthOf(cells) > 0) rows.push({ line, cells });
    line += lineCountOf(cells);
  };
  try {
    parse(text, { ...dialectOf(options), delimiter, ltrim: true, on_record: add });
  } catch (thrown) {
    if (!(thrown instanceof CsvError)) throw thrown;
  }
  return rows;
}
