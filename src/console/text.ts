import type { ConsumedRecord } from "../gen/proglog/v1/record_pb.ts";

/** How numbers, times and bytes are written on the page. */

const STRICT = { fatal: true, ignoreBOM: true };
const UTF8 = new TextDecoder("utf-8", STRICT);
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** What would be invisible, or change what stands around it: controls but line feed and tab, and marks of direction. */
const UNSEEN = /[\p{Cc}\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu;

import { describeTombstone, printTtl } from "./expiry.ts";

export type Form = "text" | "json" | "bytes";

/** Stands for a number that the servers did not report: 0 would read as a loss of data. */
export const UNKNOWN = "unknown";

/** JSON that is nested deeper continues on one line: its indentation would grow with the square of the depth. */
const INDENTED_DEPTH_MAX = 20;

export function orUnknown<T>(value: T | undefined, print: (known: T) => string): string {
  return value === undefined ? UNKNOWN : print(value);
}

export function count(value: number | bigint): string {
  return value.toLocaleString("en");
}

export function countOf(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

export function countRecords(value: number): string {
  return countOf(value, "record");
}

export function countDeadLetters(value: number): string {
  return countOf(value, "dead letter");
}

/** All searches ignore case. */
export function contains(text: string, wanted: string): boolean {
  return text.toLowerCase().includes(wanted.toLowerCase());
}

/** Searches the key, the value and the headers. */
export function recordContains({ record }: ConsumedRecord, wanted: string): boolean {
  if (record === undefined) return false;
  const has = (bytes: Uint8Array) => contains(textOf(bytes) ?? "", wanted);
  return (
    has(record.value) ||
    has(record.key) ||
    record.headers.some(({ name, value }) => contains(name, wanted) || has(value))
  );
}

/** Adds a full stop to a server message that has none, so that another sentence can follow it. */
export function asSentence(message: string): string {
  return /[.?!]$/.test(message) ? message : `${message}.`;
}

/** Three digits that matter: 0.52, 12.3, 1,234. */
export function rate(perSecond: number): string {
  if (perSecond === 0) return "0";
  if (perSecond < 0.01) return "< 0.01";
  const digits = perSecond < 1 ? 2 : perSecond < 100 ? 1 : 0;
  return perSecond.toLocaleString("en", { maximumFractionDigits: digits });
}

export function size(bytes: number | bigint): string {
  let value = Number(bytes);
  let unit = 0;
  while (value >= 1024 && unit < UNITS.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${value.toLocaleString("en", { maximumFractionDigits: value < 10 && unit > 0 ? 1 : 0 })} ${UNITS[unit]}`;
}

/** Three significant digits: 750 ms, 1.25 s. */
export function seconds(exact: number): string {
  const value = Number(exact.toPrecision(3));
  if (value < 1e-3) return `${Math.round(value * 1e6)} µs`;
  return value < 1 ? `${count(value * 1e3)} ms` : `${count(value)} s`;
}

/** A length of time, in one unit. */
export function age(ms: number, round = Math.floor): string {
  const left = Math.max(0, ms / 1_000);
  if (left < 60) return `${round(left)} s`;
  if (left < 3_600) return `${round(left / 60)} min`;
  if (left < 86_400) return `${round(left / 3_600)} h`;
  return `${round(left / 86_400)} d`;
}

/** How long ago a time was, or a dash if there is none. */
export function ago(unixUs: bigint | undefined): string {
  return unixUs === undefined ? "–" : `${age(Date.now() - Number(unixUs / 1_000n))} ago`;
}

/** In the time zone of the reader, down to milliseconds. */
export function clockTime(unixUs: bigint): string {
  const date = new Date(Number(unixUs / 1_000n));
  const pad = (value: number, length = 2) => `${value}`.padStart(length, "0");
  const day = `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}`;
  const time = `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}`;
  return `${day} ${time}.${pad(date.getMilliseconds(), 3)}`;
}

/** Undefined when these bytes are no UTF-8. */
export function textOf(bytes: Uint8Array): string | undefined {
  try {
    return UTF8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Undefined for binary data. Formats such as Avro are often valid UTF-8 by chance, but have zero bytes. */
function readableTextOf(bytes: Uint8Array): string | undefined {
  return bytes.includes(0) ? undefined : textOf(bytes);
}

/** One line for a list, with what is invisible shown. Binary data is written in hexadecimal. */
export function preview(
  bytes: Uint8Array,
  charactersMax = 300,
): { text: string; isHex: boolean; isCut: boolean } {
  // A character has up to 4 bytes. One that is cut in the middle is left out, as if more came.
  const part = bytes.subarray(0, charactersMax * 4);
  const asHex = () => {
    const shown = part.subarray(0, charactersMax / 3);
    return { text: hex(shown), isHex: true, isCut: shown.length < bytes.length };
  };
  if (part.includes(0)) return asHex();
  try {
    const text = new TextDecoder("utf-8", STRICT).decode(part, {
      stream: part.length < bytes.length,
    });
    const isCut = text.length > charactersMax || part.length < bytes.length;
    return { text: visible(text.slice(0, charactersMax)), isHex: false, isCut };
  } catch {
    return asHex();
  }
}

/** Shows control characters as their pictures, and marks of direction by their numbers. */
export function visible(text: string, keeps = ""): string {
  return text.replaceAll(UNSEEN, (character) => {
    if (keeps.includes(character)) return character;
    const code = character.charCodeAt(0);
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    return code === 0x7f ? "\u2421" : `<U+${code.toString(16).toUpperCase().padStart(4, "0")}>`;
  });
}

/** Shows the spaces that a page would swallow: those at both ends of a text, and several in a row. */
export function withVisibleSpaces(text: string): string {
  return text.replaceAll(/ {2,}|^ | $/g, (spaces) => "\u2423".repeat(spaces.length));
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** The form in which a value says most. */
export function formOf(bytes: Uint8Array): Form {
  const text = readableTextOf(bytes);
  if (text === undefined) return "bytes";
  return /^\s*[[{]/.test(text) && jsonOf(text) !== undefined ? "json" : "text";
}

/** Indented, or undefined when it is no JSON. Numbers stay as they are written. */
export function jsonOf(text: string): string | undefined {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  return indented(text);
}

/** JSON.stringify would round large numbers, and drop repeated names. */
function indented(json: string): string {
  let depth = 0;
  const line = (indent = depth) => (depth > INDENTED_DEPTH_MAX ? "" : `\n${"  ".repeat(indent)}`);
  return json.replaceAll(
    /"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|[^\s"[\]{},:]+|\s+/g,
    (token) => {
      if (/^\s/.test(token)) return "";
      if (/^[[{]\s*[\]}]$/.test(token)) return token.replaceAll(/\s/g, "");
      if (token === "{" || token === "[") {
        depth += 1;
        return `${token}${line()}`;
      }
      if (token === "}" || token === "]") {
        const before = line(depth - 1);
        depth -= 1;
        return `${before}${token}`;
      }
      if (token === ",") return `,${line()}`;
      return token === ":" ? ": " : token;
    },
  );
}

/** Offsets, hex and characters in lines of 16 bytes, as `hexdump -C` does. */
export function dump(bytes: Uint8Array, bytesMax = 64 * 1024): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, bytesMax); at += 16) {
    const part = bytes.subarray(at, at + 16);
    const characters = Array.from(part, (byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".",
    ).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(part).padEnd(47)}  ${characters}`);
  }
  if (bytes.length > bytesMax) lines.push(`… ${count(bytes.length - bytesMax)} more bytes`);
  return lines.join("\n");
}

/** Spreadsheets run what begins like this as a formula, also behind spaces. */
const FORMULA = /^\s*[=+\-@\t\r＝＋－＠]/u;
/** A spreadsheet whose locale separates with semicolons ignores our quotes, and begins a cell after each one and in each line. */
const INNER_FORMULA = /(?<=[;\r\n])(?=(?:[^\S\r\n]|")*[=+\-@＝＋－＠])/gu;

/** A table of records that spreadsheets read: UTF-8 with a mark, so that Excel sees it. @param hasTitles false continues a table */
export function toCsv(
  records: readonly (ConsumedRecord & { readonly partition?: number | undefined })[],
  hasTitles = true,
): string {
  const first = records[0]?.partition === undefined ? [] : ["partition"];
  const lines = hasTitles ? [[...first, "offset", "time", "key", "value", "headers", "notes"]] : [];
  for (const { partition, offset, appendTimeUnixUs, record } of records) {
    const headers = record?.headers.map(({ name, value }) => `${name}: ${cellOf(value)}`) ?? [];
    lines.push([
      ...first.map(() => `${partition}`),
      `${offset}`,
      new Date(Number(appendTimeUnixUs / 1_000n)).toISOString(),
      ...[cellOf(record?.key), cellOf(record?.value), headers.join("\n"), notesOf(record)],
    ]);
  }
  const rows = lines.map((cells) => `${cells.map(quoted).join(",")}\r\n`);
  return (hasTitles ? "\ufeff" : "") + rows.join("");
}

/** What the other cells of a row cannot show. */
function notesOf(record: ConsumedRecord["record"]): string {
  if (record === undefined) return "";
  const ifHex = (what: string, bytes: Uint8Array) =>
    readableTextOf(bytes) === undefined ? [`${what} in hex`] : [];
  return [
    ...(record.deletion ? [describeTombstone(record)] : []),
    ...(record.ttl ? [`time to live ${printTtl(record)}`] : []),
    ...ifHex("key", record.key),
    ...ifHex("value", record.value),
    ...record.headers.flatMap(({ name, value, isNull }) =>
      isNull && value.length === 0 ? [`header ${name} is null`] : ifHex(`header ${name}`, value),
    ),
  ].join("; ");
}

function cellOf(bytes: Uint8Array | undefined): string {
  if (bytes === undefined) return "";
  return readableTextOf(bytes) ?? hex(bytes);
}

function quoted(cell: string): string {
  // An apostrophe makes it a text. Numbers stay numbers, negative ones too.
  const isFormula = FORMULA.test(cell) && !/^-?\d+(\.\d+)?$/.test(cell);
  const text = (isFormula ? `'${cell}` : cell).replace(INNER_FORMULA, "'");
  return `"${text.replaceAll('"', '""')}"`;
}
