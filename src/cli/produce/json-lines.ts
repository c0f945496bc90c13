import { didYouMean } from "../../base/text.ts";
import type { RecordHeader } from "../../client-core/records.ts";
import { parseJson, toObject, wellFormed } from "../record-formats.ts";
import { LineError, LineSplitter } from "./line-splitter.ts";
import {
  atLine,
  decodeUtf8,
  type InputParser,
  type ParsedRecord,
  type ParserOutput,
} from "./parsed-record.ts";

/* The input formats with one JSON value on each line. Lines are strings in Latin-1, with one character for each byte. */

const EMPTY = Buffer.alloc(0);

/** Spaces, the byte-order marks of concatenated files, and the end-of-file character of DOS. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: see above
const PADDING = /^(?:[ \t\x1a]|\xef\xbb\xbf)+|(?<![ \t\x1a])[ \t\x1a]+$/g;

/** Splits the input at line ends of any kind, which a JSON string cannot contain, and skips blank lines. */
export function jsonLinesParser(
  parse: (line: string) => ParsedRecord,
  output: ParserOutput,
): InputParser {
  let number = 0;
  let isAfterReturn = false;
  const splitter = new LineSplitter((bytes, start, end) => {
    number += 1;
    const padded = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    const line = padded.toString("latin1").replaceAll(PADDING, "");
    if (line === "") return undefined;
    const record = atLine(number, output, () => parse(line));
    return output.add(record, number);
  });
  return {
    async push(chunk) {
      if (chunk.length === 0) return;
      const text = chunk.toString("latin1");
      const rest = isAfterReturn && text.startsWith("\n") ? text.slice(1) : text;
      isAfterReturn = text.endsWith("\r");
      await splitter.push(Buffer.from(rest.replaceAll(/\r\n?/g, "\n"), "latin1"));
    },
    end: () => splitter.end(),
  };
}

/** The line itself is the value. @throws {LineError} */
export function parseNdjsonLine(line: string, keyField: string | undefined): ParsedRecord {
  const value = Buffer.from(line, "latin1");
  const text = decodeUtf8(value);
  const parsed = parseJson(text);
  // An array of objects is usually a whole JSON export, which would become a single record.
  if (Array.isArray(parsed) && (keyField !== undefined || /^\[\s*\{/.test(text))) {
    throw new LineError(
      "it is an array. Put each element on its own line with jq -c '.[]', or use --input lines to append it as one record",
    );
  }
  if (keyField === undefined) return { value };
  const key = fieldOf(parsed, keyField) ?? "";
  if (typeof key === "object") {
    throw new LineError(`the field "${keyField}" is an object or an array, so it cannot be a key`);
  }
  const isRounded = typeof key === "number" && !Number.isSafeInteger(key);
  const exact = isRounded ? JSON.stringify(fieldOf(parseExactly(text), keyField)) : String(key);
  return { value, key: Buffer.from(wellFormed(exact, keyField)) };
}

/** Follows a path such as `customer.id`. A field whose own name contains the dots takes precedence. */
function fieldOf(value: unknown, path: string): unknown {
  const names = Object.hasOwn(toObject(value, "it"), path) ? [path] : path.split(".");
  return names.reduce((parent, name) => {
    const fields = (typeof parent === "object" ? (parent ?? {}) : {}) as Record<string, unknown>;
    if (Object.hasOwn(fields, name)) return fields[name];
    throw new LineError(`it has no field "${path}"${didYouMean(name, Object.keys(fields))}`);
  }, value);
}

/** Parses JSON so that `JSON.stringify` prints each number as it was written. */
function parseExactly(text: string): unknown {
  const { rawJSON } = JSON as unknown as { rawJSON(source: string | undefined): unknown };
  return JSON.parse(text, (_, value: unknown, context?: { readonly source: string }) =>
    typeof value === "number" ? rawJSON(context?.source) : value,
  );
}

/**
 * Reads an envelope of `kcat -J`. kcat copies the bytes of a record into JSON strings without decoding them, so the line
 * need not be UTF-8.
 *
 * @throws {LineError}
 */
export function parseKcatLine(line: string): ParsedRecord {
  const text = unescapeUnicode(line);
  const fields = toObject(parseJson(text), "it");
  if (!("payload" in fields)) {
    throw new LineError('it has no field "payload", so it is not the output of kcat -J');
  }
  const read = (name: "key" | "payload") => {
    const error = fields[`${name}_error`];
    if (error !== undefined) throw new LineError(`kcat could not decode its ${name}: ${error}`);
    const value = fields[name] ?? null;
    if (value === null || typeof value === "string") return bytesOf(value, name);
    // With a schema registry, kcat prints a decoded value as JSON.
    return bytesOf(JSON.stringify(fieldOf(parseExactly(text), name)), name);
  };
  const { ts = -1, payload, headers } = fields;
  if (typeof ts !== "number" || !Number.isSafeInteger(ts)) {
    throw new LineError('"ts" must be a whole number of milliseconds');
  }
  return {
    key: read("key"),
    value: read("payload"),
    headers: kcatHeaders(headers ?? []),
    ...(ts >= 0 && { clientTimeUs: BigInt(ts) * 1_000n }),
    isDeletion: payload === null,
    ...(payload === null && { erases: false }),
  };
}

/** Replaces escapes such as `\u00e9` with their bytes in UTF-8. kcat writes none, but a program that filters its output may. */
function unescapeUnicode(line: string): string {
  return line.replaceAll(/\\\\|(?:\\u(?!00[0-7])[\da-fA-F]{4})+/g, (escapes) => {
    if (escapes === "\\\\") return escapes;
    return Buffer.from(wellFormed(JSON.parse(`"${escapes}"`), escapes)).toString("latin1");
  });
}

function bytesOf(value: unknown, field: string): Buffer {
  if (value === null) return EMPTY;
  if (typeof value === "string") return Buffer.from(value, "latin1");
  throw new LineError(`"${field}" must contain only strings`);
}

/** kcat prints an array of alternating names and values, although its help describes an object. */
function kcatHeaders(value: unknown): RecordHeader[] {
  const items = Array.isArray(value) ? value : Object.entries(toObject(value, '"headers"')).flat();
  if (items.length % 2 !== 0) throw new LineError('"headers" has a name without a value');
  return Array.from({ length: items.length / 2 }, (_, at) => ({
    name: decodeUtf8(bytesOf(items[2 * at], "headers")),
    value: bytesOf(items[2 * at + 1], "headers"),
    isNull: items[2 * at + 1] === null,
  }));
}
