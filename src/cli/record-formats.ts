import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { UsageError } from "../base/command-errors.ts";
import { didYouMean, isBase64 } from "../base/text.ts";
import { parseDuration, printDuration } from "../base/units.ts";
import { visibleLine } from "../base/visible-text.ts";
import {
  ConsumedRecord,
  clientTimeUsOf,
  isExpiry,
  ttlMsOf,
} from "../client-core/consumed-record.ts";
import { type RecordHeader, type RecordMeta, TTL_MS_MAX } from "../client-core/records.ts";
import {
  type ConsumedRecord as ConsumedRecordMessage,
  ConsumedRecordSchema,
  HeaderSchema,
  RecordSchema,
} from "../gen/proglog/v1/record_pb.ts";
import type { Decoded } from "../schemas/framing.ts";
import type { Output } from "./output.ts";
import { LineError } from "./produce/line-splitter.ts";
import { printTime } from "./time.ts";

/** Where a record was read. */
export interface RecordPlace {
  /** Undefined for a topic with one partition. */
  readonly partition?: number | undefined;
  /** The identity of the job, if a consumer group has delivered the record. */
  readonly job?: string;
  /** Makes the cursor that lies after the record. Absent where there is none to continue from. */
  readonly cursor?: () => string;
}

/** What a schema registry has made of a record. A part without a schema is undefined. */
export type DecodedParts = Readonly<Record<"key" | "value", Decoded | undefined>>;

export type RecordFormat = (
  record: ConsumedRecord,
  output: Output,
  place?: RecordPlace,
  decoded?: DecodedParts,
) => void;

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const LINE_FEED = 10;

/** Fills `record` from a decoded message. */
export function showMessage(record: ConsumedRecord, message: ConsumedRecordMessage): void {
  const bytes = toBinary(ConsumedRecordSchema, message);
  record.decode(bytes, 0, bytes.length);
}

/** A copy that stays valid when the reader goes on to the next record. */
export function copyOf(original: ConsumedRecord): ConsumedRecord {
  const { appendTimeUs, key, offset, value } = original;
  const record = {
    ...fromBinary(RecordSchema, original.otherFields()),
    key,
    value,
    headers: original.headers().map((header) => create(HeaderSchema, header)),
    deletion: original.isDeletion(),
  };
  const copy = new ConsumedRecord();
  showMessage(
    copy,
    create(ConsumedRecordSchema, {
      offset: BigInt(offset),
      appendTimeUnixUs: BigInt(appendTimeUs),
      record,
    }),
  );
  return copy;
}

/**
 * `text`, `json`, or a pattern.
 * @param hasCursors the places of the records will have cursors
 * @throws {UsageError} for a pattern that is none
 */
export function parseFormat(format: string, topic: string, hasCursors = false): RecordFormat {
  if (format === "text") return writeText;
  if (format === "json") return writeJson;
  if (!/[%\\]/.test(format)) {
    throw new UsageError(
      `Cannot read --format: unknown format "${format}", expected text, json or a pattern such as '%o %v\\n'`,
    );
  }
  if (!hasCursors && format.match(/[%\\][\s\S]/g)?.includes("%c")) {
    throw new UsageError("Cannot use %c in --format: only consume without --group has a cursor");
  }
  return parsePattern(format, topic);
}

/** Whether a format that {@link parseFormat} accepts prints values or their lengths. */
export function usesValues(format: string): boolean {
  // Only patterns have placeholders or escapes.
  return format.match(/[%\\][\s\S]/g)?.some((part) => part === "%v" || part === "%V") ?? true;
}

/** The value and a line feed. Values that contain line feeds cannot be told apart. */
function writeText(
  record: ConsumedRecord,
  output: Output,
  _place?: RecordPlace,
  decoded?: DecodedParts,
): void {
  writeValue(record, output, decoded);
  output.appendByte(LINE_FEED);
}

function writeValue(
  record: ConsumedRecord,
  output: Output,
  decoded: DecodedParts | undefined,
): void {
  if (decoded?.value === undefined)
    output.appendForeign(record.bytes, record.valueStart, record.valueEnd);
  else output.appendForeignText(decodedText(decoded.value, record.value));
}

function writeKey(record: ConsumedRecord, output: Output, decoded: DecodedParts | undefined): void {
  if (decoded?.key === undefined)
    output.appendForeign(record.bytes, record.keyStart, record.keyEnd);
  else output.appendForeignText(decodedText(decoded.key, record.key));
}

function decodedText({ json, error }: Decoded, bytes: Uint8Array): string {
  return json ?? `[undecodable: ${visibleLine(error)}] ${Buffer.from(bytes).toString("base64")}`;
}

/** Adds fields to a JSON object as text, because parsing them would round large numbers. */
function withDecoded(json: string, { key, value }: DecodedParts): string {
  const fields = Object.entries({
    decodedKey: key?.json,
    keyError: JSON.stringify(key?.error),
    decodedValue: value?.json,
    valueError: JSON.stringify(value?.error),
  }).map(([name, text]) => (text === undefined ? "" : `,"${name}":${text}`));
  return `${json.slice(0, -1)}${fields.join("")}}`;
}

/** One object a line, exact: what `produce --input json` reads. */
function writeJson(
  record: ConsumedRecord,
  output: Output,
  place?: RecordPlace,
  decoded?: DecodedParts,
): void {
  const partition = place?.partition;
  const stored = JSON.stringify(
    place?.job ? { ...toJson(record), job: place.job } : toJson(record),
  );
  const json = decoded === undefined ? stored : withDecoded(stored, decoded);
  output.appendForeignText(
    partition === undefined ? json : `{"partition":${partition},${json.slice(1)}`,
  );
  output.appendByte(LINE_FEED);
}

/** Text where bytes are valid UTF-8, base64 under another name where they are not. */
function toJson(record: ConsumedRecord): Record<string, unknown> {
  const json: Record<string, unknown> = {
    offset: record.offset,
    time: printTime(record.appendTimeUs),
  };
  if (record.keyEnd > record.keyStart) Object.assign(json, bytesToJson("key", record.key));
  Object.assign(json, bytesToJson("value", record.value));
  const headers = record.headers();
  if (headers.length > 0) {
    json["headers"] = headers.map(({ name, value, isNull }) => ({
      name,
      ...bytesToJson("value", value),
      isNull,
    }));
  }
  const clientTimeUs = clientTimeUsOf(record);
  if (clientTimeUs !== undefined) json["clientTimeUnixUs"] = String(clientTimeUs);
  if (record.isDeletion()) {
    Object.assign(json, { deletion: true, erases: record.erases() === true });
    if (isExpiry(record)) json["expired"] = true;
  }
  const ttl = printTtl(record);
  if (ttl !== undefined) Object.assign(json, { ttl, expiryTime: printExpiryTime(record) });
  return json;
}

function printTtl(record: ConsumedRecord): string | undefined {
  const ttlMs = ttlMsOf(record);
  return ttlMs === undefined ? undefined : printDuration(ttlMs);
}

/** When the key expires, unless it gets another record. Undefined if it never does. */
export function printExpiryTime(record: ConsumedRecord): string | undefined {
  const ttlMs = ttlMsOf(record);
  return ttlMs ? printTime(record.appendTimeUs + ttlMs * 1_000) : undefined;
}

function bytesToJson(name: string, bytes: Uint8Array): Record<string, string> {
  try {
    return { [name]: UTF8.decode(bytes) };
  } catch {
    return { [`${name}Base64`]: Buffer.from(bytes).toString("base64") };
  }
}

type Placeholder = (
  record: ConsumedRecord,
  output: Output,
  topic: string,
  place?: RecordPlace,
  decoded?: DecodedParts,
) => void;

/** What a `%` and a letter stand for, and how it is written. */
const PLACEHOLDERS: Readonly<Record<string, readonly [string, Placeholder]>> = {
  o: ["offset", ({ offset }, output) => output.appendText(String(offset))],
  v: ["value", (record, output, _topic, _place, decoded) => writeValue(record, output, decoded)],
  k: ["key", (record, output, _topic, _place, decoded) => writeKey(record, output, decoded)],
  d: [
    "append time, RFC 3339 in UTC with microseconds",
    ({ appendTimeUs }, output) => output.appendText(printTime(appendTimeUs)),
  ],
  t: ["topic", (_, output, topic) => output.appendText(topic)],
  V: [
    "length of the value in bytes",
    ({ valueStart, valueEnd }, output) => output.appendText(String(valueEnd - valueStart)),
  ],
  D: [
    '"deleted" for a tombstone',
    (record, output) => output.appendText(record.isDeletion() ? "deleted" : ""),
  ],
  E: [
    '"expired" for the tombstone of an expiry',
    (record, output) => output.appendText(isExpiry(record) ? "expired" : ""),
  ],
  l: ["time to live, if any", (record, output) => output.appendText(printTtl(record) ?? "")],
  e: [
    "expiry time, if any, in the form of %d",
    (record, output) => output.appendText(printExpiryTime(record) ?? ""),
  ],
  h: ["headers as comma-separated name=value pairs", writeHeaders],
  p: ["partition", (_, output, _topic, place) => output.appendText(String(place?.partition ?? 0))],
  c: [
    "cursor that lies after the record",
    (_, output, _topic, place) => output.appendText(place?.cursor?.() ?? ""),
  ],
  "%": ["a percent sign", (_, output) => output.appendText("%")],
};

const ESCAPES: Readonly<Record<string, string>> = {
  n: "\n",
  t: "\t",
  r: "\r",
  "0": "\0",
  "\\": "\\",
};

/** What patterns know, for help: `%o offset`. */
export const PATTERN_HELP: readonly string[] = Object.entries(PLACEHOLDERS).map(
  ([letter, [says]]) => `%${letter} ${says}`,
);

function parsePattern(pattern: string, topic: string): RecordFormat {
  const writers: RecordFormat[] = [];
  for (const [part] of pattern.matchAll(/%[\s\S]?|\\[\s\S]?|[^%\\]+/g)) {
    if (part.startsWith("%")) {
      const [, write] = PLACEHOLDERS[part.slice(1)] ?? [];
      if (write === undefined) throw unknownPart(part, PATTERN_HELP.join(", "));
      writers.push((record, output, place, decoded) =>
        write(record, output, topic, place, decoded),
      );
    } else {
      const literal = part.startsWith("\\") ? ESCAPES[part.slice(1)] : part;
      if (literal === undefined) throw unknownPart(part, "\\n, \\t, \\r, \\0 and \\\\");
      const bytes = Buffer.from(literal);
      writers.push((_, output) => output.append(bytes));
    }
  }
  return (record, output, place, decoded) => {
    for (const write of writers) write(record, output, place, decoded);
  };
}

function unknownPart(part: string, known: string): UsageError {
  return new UsageError(
    `Cannot read --format: unknown sequence "${part}", expected one of ${known}`,
  );
}

function writeHeaders(record: ConsumedRecord, output: Output): void {
  for (const [place, { name, value }] of record.headers().entries()) {
    output.appendForeignText(`${place === 0 ? "" : ","}${name}=`);
    output.appendForeign(value);
  }
}

interface JsonRecord extends RecordMeta {
  readonly value: Uint8Array;
  readonly id?: string;
  readonly expiryMs?: number;
}

const RECORD_KEYS = [
  "key",
  "keyBase64",
  "value",
  "valueBase64",
  "headers",
  "clientTimeUnixUs",
  "deletion",
  "erases",
  "ttl",
  "expiryTime",
  "id",
];
/** Fields that `consume --format json` prints and that are not a part of a new record. */
const IGNORED_KEYS = [
  "partition",
  "offset",
  "job",
  "time",
  "expired",
  "decodedKey",
  "decodedValue",
  "keyError",
  "valueError",
];
const HEADER_KEYS = ["name", "value", "valueBase64", "isNull"];

/** For errors that arbitrary JSON causes. */
const PLAIN_JSON_HINT = "\nTo append each line of NDJSON as a value, omit --input json";

const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

const EMPTY = new Uint8Array(0);

/**
 * Reads one line:
 *
 *     {"key":"k","value":"v","headers":[{"name":"n","value":"v"}]}
 *
 * `keyBase64` and `valueBase64` stand for bytes that are no UTF-8.
 *
 * @throws {LineError}
 */
export function parseJsonRecord(line: Uint8Array): JsonRecord {
  const text = decodeLine(line);
  const parsed = parseJson(text);
  if (Array.isArray(parsed) && parsed.length > 0) {
    throw new LineError(
      "it is an array. Put each record on its own line, for example with jq -c '.[]'",
    );
  }
  const fields = toObject(parsed, "a record", PLAIN_JSON_HINT);
  if ("topic" in fields && "payload" in fields) {
    throw new LineError("it looks like the output of kcat -J. Use --input kcat");
  }
  checkKeys(fields, [...RECORD_KEYS, ...IGNORED_KEYS], PLAIN_JSON_HINT);
  if (countWrittenKeys(text) > countKeys(parsed)) {
    throw new LineError("an object has a duplicate field");
  }
  const clientTimeUs = readClientTime(fields["clientTimeUnixUs"]);
  const { deletion: isDeletion = false } = fields;
  if (typeof isDeletion !== "boolean") throw new LineError('"deletion" must be true or false');
  // A line with an offset or with this field is a copy, which erases nothing.
  const { id, erases = "offset" in fields ? false : undefined } = fields;
  if (erases !== undefined && typeof erases !== "boolean")
    throw new LineError('"erases" must be true or false');
  if (id !== undefined && (typeof id !== "string" || id === "")) {
    throw new LineError(`"id" must be a string that is not empty${PLAIN_JSON_HINT}`);
  }
  const ttlMs = readTtl(fields["ttl"]);
  const expiryMs = ttlMs ? readExpiryTime(fields["expiryTime"]) : undefined;
  return {
    ...(ttlMs !== undefined && { ttlMs }),
    ...(expiryMs !== undefined && { expiryMs }),
    ...(id !== undefined && { id: wellFormed(id, "id") }),
    key: readBytes(fields, "key"),
    value: readBytes(fields, "value"),
    headers: readHeaders(fields["headers"]),
    ...(clientTimeUs === undefined ? {} : { clientTimeUs }),
    ...(isDeletion && { isDeletion }),
    ...(isDeletion && erases !== undefined && { erases: false }),
  };
}

function decodeLine(line: Uint8Array): string {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(line);
  } catch {
    throw new LineError("it is not UTF-8");
  }
}

/** @throws {LineError} */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    const isOpen = /^\s*[[{]\s*$/.test(text);
    const isSeveral = /\}\r\s*\{/.test(text);
    const hint = isOpen
      ? ": each record must be on a single line, as jq -c prints it"
      : isSeveral
        ? ": its lines end with bare carriage returns. Convert them: tr '\\r' '\\n'"
        : "";
    throw new LineError(`it is not valid JSON${hint}`);
  }
}

function readHeaders(value: unknown): readonly RecordHeader[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw new LineError('"headers" must be an array');
  return value.map((item) => {
    const fields = toObject(item, "a header");
    checkKeys(fields, HEADER_KEYS);
    const { name, isNull = false } = fields;
    if (typeof name !== "string") throw new LineError('the "name" of a header must be a string');
    if (typeof isNull !== "boolean") throw new LineError('"isNull" must be true or false');
    return {
      name: wellFormed(name, "name"),
      value: readBytes(fields, "value"),
      ...(isNull && { isNull }),
    };
  });
}

function readBytes(fields: Readonly<Record<string, unknown>>, name: string): Uint8Array {
  // jq and databases write null for a missing key. A null value could mean a tombstone or an empty value.
  const read = (field: string) => (name === "key" ? (fields[field] ?? undefined) : fields[field]);
  const text = read(name);
  const base64 = read(`${name}Base64`);
  if (text !== undefined && base64 !== undefined) {
    throw new LineError(`it has both "${name}" and "${name}Base64"`);
  }
  if (typeof text === "string") return Buffer.from(wellFormed(text, name));
  if (text !== undefined) throw new LineError(`"${name}" must be a string${PLAIN_JSON_HINT}`);
  if (base64 === undefined) return EMPTY;
  if (typeof base64 !== "string" || !isBase64(base64)) {
    throw new LineError(`"${name}Base64" is not base64`);
  }
  return Buffer.from(base64, "base64");
}

/** Half a surrogate pair has no UTF-8: it would become U+FFFD silently. */
export function wellFormed(text: string, name: string): string {
  if (!/\p{Surrogate}/u.test(text)) return text;
  throw new LineError(`"${name}" contains an unpaired surrogate, which is not valid Unicode`);
}

function readTtl(value: unknown): number | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "string") throw new LineError('"ttl" must be a string, such as "30s"');
  let ttlMs: number;
  try {
    ttlMs = parseDuration(value);
  } catch (thrown) {
    throw new LineError(`"ttl" is invalid: ${(thrown as RangeError).message}`);
  }
  if (ttlMs > TTL_MS_MAX) throw new LineError(`"ttl" must be at most ${printDuration(TTL_MS_MAX)}`);
  return ttlMs;
}

function readExpiryTime(value: unknown): number | undefined {
  if (value === undefined || value === null) return undefined;
  const timeMs = typeof value === "string" ? Date.parse(value) : Number.NaN;
  if (!Number.isNaN(timeMs)) return timeMs;
  throw new LineError('"expiryTime" must be a time, such as "2027-01-09T12:00:00Z"');
}

function readClientTime(value: unknown): bigint | undefined {
  if (value === undefined) return undefined;
  const isText = typeof value === "string" && /^-?\d{1,19}$/.test(value);
  // JSON.parse has rounded a larger number already.
  const isSafe = typeof value === "number" && Number.isSafeInteger(value);
  if (typeof value === "number" && Number.isInteger(value) && !isSafe) {
    throw new LineError(
      '"clientTimeUnixUs" is 2^53 or more and would be rounded as a JSON number. Write it as a string',
    );
  }
  const number = isText || isSafe ? BigInt(value) : INT64_MAX + 1n;
  if (number < INT64_MIN || number > INT64_MAX) {
    throw new LineError('"clientTimeUnixUs" must be a 64-bit integer');
  }
  return number;
}

export function toObject(
  value: unknown,
  what: string,
  hint = "",
): Readonly<Record<string, unknown>> {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return value as Record<string, unknown>;
  }
  throw new LineError(`${what} is not an object${hint}`);
}

/** A misspelled key such as `vaule` would otherwise give an empty record. */
function checkKeys(
  fields: Readonly<Record<string, unknown>>,
  known: readonly string[],
  hint = "",
): void {
  const unknown = Object.keys(fields).find((key) => !known.includes(key));
  if (unknown !== undefined) {
    throw new LineError(`unknown field "${unknown}"${didYouMean(unknown, known)}${hint}`);
  }
}

/** Keys as they stand in valid JSON; `JSON.parse` keeps only the last of those that are the same. */
function countWrittenKeys(json: string): number {
  let count = 0;
  for (let at = json.indexOf('"'); at >= 0; at = json.indexOf('"', at)) {
    at = endOfString(json, at + 1);
    while (/\s/.test(json.charAt(at))) at += 1;
    if (json.charAt(at) === ":") count += 1;
  }
  return count;
}

/** The place after the text that begins at `start`. */
function endOfString(json: string, start: number): number {
  let end = json.indexOf('"', start);
  for (;;) {
    let backslashes = 0;
    while (json.charAt(end - 1 - backslashes) === "\\") backslashes += 1;
    if (backslashes % 2 === 0) return end + 1;
    end = json.indexOf('"', end + 1);
  }
}

function countKeys(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  const items = Object.values(value);
  const own = Array.isArray(value) ? 0 : items.length;
  return items.reduce<number>((sum, item) => sum + countKeys(item), own);
}
