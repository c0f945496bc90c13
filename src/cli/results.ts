import { type DescMessage, type MessageShape, toJsonString } from "@bufbuild/protobuf";
import { visibleLine } from "../base/visible-text.ts";
import { printRoughly } from "./time.ts";

/** Spaces between two columns of a table. */
const GAP = 2;

/** Least width of a column that is cut to fit. */
const FIRST_WIDTH_MIN = 8;

const SIZES = ["KiB", "MiB", "GiB", "TiB", "PiB"];

/** A message in the API's own JSON on one line, with the fields that are 0 or empty too; empty for none. */
export function protoJson<D extends DescMessage>(
  schema: D,
  message: MessageShape<D> | undefined,
): string {
  if (message === undefined) return "";
  return toJsonString(schema, message, { alwaysEmitImplicit: true });
}

/** The same for several, a line each. */
export function protoLines<D extends DescMessage>(
  schema: D,
  messages: readonly MessageShape<D>[],
): string {
  return messages.map((message) => protoJson(schema, message)).join("\n");
}

/** A cell of a table. Undefined is shown as `-`. */
export type Cell = string | number | bigint | undefined;

/** A table for people: a head in capitals, then the rows. */
export function table(head: readonly string[], rows: readonly (readonly Cell[])[]): string {
  return columns([head, ...rows]);
}

/**
 * As {@link table}, for a terminal of so many columns: cells of the first column are cut when a line would not fit,
 * as far as some letters are left.
 */
export function fittedTable(
  head: readonly string[],
  rows: readonly (readonly Cell[])[],
  width: number,
): string {
  const others = head.slice(1).map((title, place) => {
    return GAP + Math.max(title.length, ...rows.map((row) => print(row[place + 1]).length));
  });
  const room = Math.max(FIRST_WIDTH_MIN, width - others.reduce((sum, one) => sum + one, 0));
  const fitted = rows.map(([first, ...rest]) => {
    const name = print(first);
    return [name.length > room ? `${name.slice(0, room - 1)}…` : name, ...rest];
  });
  return table(head, fitted);
}

/** Cells may hold text of other callers, which must not add rows or control the terminal. */
function print(cell: Cell): string {
  return visibleLine(String(cell ?? "-"));
}

/** A size at a glance: `512B`, `1.5MiB`, `20GiB`. */
export function printSizeRoughly(bytes: number): string {
  if (bytes < 1_024) return `${bytes}B`;
  const power = Math.min(SIZES.length, Math.floor(Math.log2(bytes) / 10));
  const value = bytes / 2 ** (10 * power);
  return `${value < 10 ? value.toFixed(1) : Math.round(value)}${SIZES[power - 1]}`;
}

/** Rows with their cells one below the other, such as names and values. The last column is not padded. */
export function columns(rows: readonly (readonly Cell[])[]): string {
  const texts = rows.map((row) => row.map(print));
  const widths: number[] = [];
  for (const row of texts) {
    for (const [place, cell] of row.slice(0, -1).entries()) {
      widths[place] = Math.max(widths[place] ?? 0, cell.length);
    }
  }
  const lines = texts.map((row) => {
    const padded = row.map((cell, place) =>
      place === row.length - 1 ? cell : cell.padEnd((widths[place] ?? 0) + GAP),
    );
    return `${padded.join("").trimEnd()}\n`;
  });
  return lines.join("");
}

/** `1 segment`, `2 segments`. */
export function plural(count: number | bigint, one: string, many = `${one}s`): string {
  return `${count} ${Number(count) === 1 ? one : many}`;
}

export function countRecords(records: number | bigint): string {
  return plural(records, "record");
}

/** The rate is measured over the last seconds, so that a standstill shows. */
const WINDOW_MS = 5_000;

/** The time left is estimated from a longer period, so that it is steady but forgets an earlier standstill. */
const ESTIMATE_WINDOW_MS = 30_000;

/** Before that there is no estimate of the time left. */
const GUESS_AFTER_MS = 1_000;

/** Says how far a command is. @param share of the whole, 0 to 1; undefined when nobody knows how much there is */
export type Progress = (count: number, share?: number, nowMs?: number) => string;

interface ProgressOptions {
  /** What was already done at the start, and says nothing about the rate. */
  readonly count?: number;
  readonly share?: number | undefined;
  /** Writes a count, or a rate. */
  readonly print?: ((count: number) => string) | undefined;
}

/**
 * Measures a long command, for lines such as `120000 records checked, 40000/s, 25%, 9s left`.
 * @param what is counted, behind its number: `records checked`
 */
export function progressOf(
  what: string,
  startMs = performance.now(),
  { count: startCount = 0, share: startShare = 0, print = String }: ProgressOptions = {},
): Progress {
  const countRate = rateMeter(WINDOW_MS, startMs, startCount);
  const shareRate = rateMeter(ESTIMATE_WINDOW_MS, startMs, startShare);
  return (count, share, nowMs = performance.now()) => {
    const parts = [`${print(count)} ${what}`];
    const countPerMs = countRate(count, nowMs);
    if (countPerMs !== undefined) parts.push(`${print(Math.round(countPerMs * 1_000))}/s`);
    if (share !== undefined) {
      const part = Math.min(1, Math.max(0, share));
      parts.push(`${Math.floor(part * 100)}%`);
      const partPerMs = shareRate(part, nowMs) ?? 0;
      if (partPerMs > 0 && nowMs - startMs >= GUESS_AFTER_MS)
        parts.push(`${printRoughly(Math.round((1 - part) / partPerMs))} left`);
    }
    return parts.join(", ");
  };
}

/** @returns a function that notes a value, and returns its growth per millisecond over about `windowMs` */
function rateMeter(windowMs: number, startMs: number, startValue: number) {
  const seen = [{ atMs: startMs, value: startValue }];
  return (value: number, nowMs: number): number | undefined => {
    while ((seen[1]?.atMs ?? nowMs) <= nowMs - windowMs) seen.shift();
    const [first = { atMs: nowMs, value }] = seen;
    seen.push({ atMs: nowMs, value });
    return nowMs > first.atMs ? (value - first.value) / (nowMs - first.atMs) : undefined;
  };
}
