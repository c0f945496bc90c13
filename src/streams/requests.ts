// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { ProglogError } from "../base/errors.ts";
import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import { KIB, parseDuration } from "../base/units.ts";
import { fieldText, type HttpHeaders } from "../http/stream.ts";
import { idOfIdempotencyKey } from "../service/log/idempotency-key.ts";
import { fieldError } from "../service/request-errors.ts";
import type { RecordOptions } from "../topics/records/appends.ts";
import { STREAM_NAME_BYTES_MAX } from "../topics/records/stream-keys.ts";
import { isJson } from "./json-syntax.ts";
import { type ProducerPlace, STATE_PREFIX, type StreamPlace } from "./state.ts";
import { incompleteBytes } from "./text.ts";

/** Appended bytes of a stream become records of this size at most: below what every topic takes by default. */
const PIECE_BYTES = 512 * KIB;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const LINE_FEED = 0x0a;
const ARRAY = 0x5b;
const OBJECT = 0x7b;
const ARRAY_END = 0x5d;
const OBJECT_END = 0x7d;
/** JSON has no white space above it. */
const SPACE = 0x20;

/** Editors on Windows begin a file with this mark, which is no JSON. */
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf] as const;

/** The type without its parameters, in small letters: types that differ only in these are the same. */
export function mediaTypeOf(contentType: string): string {
  const end = contentType.indexOf(";");
  return (end < 0 ? contentType : contentType.slice(0, end)).trim().toLowerCase();
}

/** Streams of this type have messages, and are read as arrays. All others have bytes. */
export function isJsonType(contentType: string): boolean {
  return mediaTypeOf(contentType) === "application/json";
}

export function isLinesType(contentType: string): boolean {
  return /^application\/(?:x-)?(?:ndjson|jsonl|jsonlines)$/.test(mediaTypeOf(contentType));
}

/** True for an object or an array: a text may be a number by chance. */
export function looksLikeJson(bytes: Uint8Array): boolean {
  const first = bytes.find((byte) => byte > SPACE);
  return (first === OBJECT || first === ARRAY) && isJson(bytes);
}

/** The header of a message that was posted as JSON to a stream without a state, unless {@link looksLikeJson} shows that. */
export const JSON_LABEL = "stream-json";

/** The header that a valid message of JSON needs in such a stream. */
export function labelOfJson([first]: Uint8Array): string | undefined {
  return first === OBJECT || first === ARRAY ? undefined : JSON_LABEL;
}

/** Consecutive parts of a body, each the value of a record. They are kept as positions: a view takes 100 bytes. */
export class Messages {
  readonly #body: Uint8Array;
  /** The start and the end of each message. */
  readonly #bounds: number[] = [];

  constructor(body: Uint8Array) {
    this.#body = body;
  }

  get length(): number {
    return this.#bounds.length / 2;
  }

  /** @param message a view of the body */
  add(message: Uint8Array): this {
    const start = message.byteOffset - this.#body.byteOffset;
    this.#bounds.push(start, start + message.length);
    return this;
  }

  sizeAt(index: number): number {
    return this.#bounds[2 * index + 1]! - this.#bounds[2 * index]!;
  }

  slice(from = 0, to = this.length): Uint8Array[] {
    return Array.from({ length: to - from }, (_, at) =>
      this.#body.subarray(this.#bounds[2 * (from + at)], this.#bounds[2 * (from + at) + 1]),
    );
  }
}

/**
 * The messages of a body in JSON: the elements of an array, or the whole of it. They keep their text, so that large
 * numbers stay as they are.
 * @param countMax how many there may be
 * @throws MESSAGE_INVALID, BATCH_TOO_LARGE
 */
export function messagesOfJson(body: Uint8Array, countMax: number): Messages {
  const whole = trimmed(body, startOf(body), body.length);
  if (!isJson(whole)) throw notJson("the body");
  return whole[0] === ARRAY ? elementsOf(whole, countMax) : new Messages(whole).add(whole);
}

/**
 * One message for each line that is not empty.
 * @param countMax how many there may be
 * @throws MESSAGE_INVALID, BATCH_TOO_LARGE
 */
export function messagesOfLines(body: Uint8Array, countMax: number): Messages {
  const messages = new Messages(body);
  let line = 0;
  for (let at = startOf(body); at < body.length;) {
    const found = body.indexOf(LINE_FEED, at);
    const end = found < 0 ? body.length : found;
    const message = trimmed(body, at, end);
    line += 1;
    at = end + 1;
    if (message.length === 0) continue;
    if (!isJson(message)) throw notJson(`line ${line}`);
    if (messages.length === countMax) throw tooMany(countMax);
    messages.add(message);
  }
  return messages;
}

/** At least as many as the messages of a body in JSON or in lines, without parsing it. */
export function messageCountBound(body: Uint8Array): number {
  let count = 1;
  for (let at = 0; at < body.length; at += 1) {
    if (body[at] === COMMA || body[at] === LINE_FEED) count += 1;
  }
  return count;
}

/** Cuts between UTF-8 characters, so that each record of a text can be decoded by itself. */
export function piecesOfBytes(body: Uint8Array): Messages {
  const pieces = new Messages(body);
  for (let at = 0; at < body.length;) {
    const piece = body.subarray(at, at + PIECE_BYTES);
    const isLast = at + piece.length === body.length;
    const length = piece.length - (isLast ? 0 : incompleteBytes(piece));
    pieces.add(piece.subarray(0, length));
    at += length;
  }
  return pieces;
}

/** @param array valid JSON, from bracket to bracket */
function elementsOf(array: Uint8Array, countMax: number): Messages {
  const elements = new Messages(array);
  let depth = 0;
  let start = 1;
  for (let at = 0; at < array.length; at += 1) {
    const byte = array[at];
    if (byte === QUOTE) at = endOfText(array, at);
    else if (byte === ARRAY || byte === OBJECT) depth += 1;
    else if (byte === ARRAY_END || byte === OBJECT_END) depth -= 1;
    const isEnd = depth === 0 || (depth === 1 && byte === COMMA);
    if (!isEnd) continue;
    const element = trimmed(array, start, at);
    start = at + 1;
    if (element.length === 0) continue;
    if (elements.length === countMax) throw tooMany(countMax);
    elements.add(element);
  }
  return elements;
}

/** @returns the place of the quote that ends the text which begins at `at` */
function endOfText(bytes: Uint8Array, at: number): number {
  let end = at + 1;
  while (bytes[end] !== QUOTE) end += bytes[end] === BACKSLASH ? 2 : 1;
  return end;
}

function startOf(body: Uint8Array): number {
  return BYTE_ORDER_MARK.every((byte, at) => body[at] === byte) ? BYTE_ORDER_MARK.length : 0;
}

function trimmed(bytes: Uint8Array, from: number, to: number): Uint8Array {
  let start = from;
  let end = to;
  while (start < end && bytes[start]! <= SPACE) start += 1;
  while (end > start && bytes[end - 1]! <= SPACE) end -= 1;
  return bytes.subarray(start, end);
}

function notJson(what: string): ProglogError {
  return new ProglogError("MESSAGE_INVALID", `Cannot append: ${what} is not valid JSON`);
}

/** Millions of small messages in one request would take gigabytes of memory before anybody counts them. */
function tooMany(countMax: number): ProglogError {
  const message = `Cannot append more than ${countMax} records at once: send them in several requests`;
  return new ProglogError("BATCH_TOO_LARGE", message, { metadata: { recordCountMax: countMax } });
}

/* Paths, queries and headers. */

export const STREAMS_PATH = "/streams/";

export const KEY_BYTES_MAX = STREAM_NAME_BYTES_MAX;
export const PRODUCER_ID_CHARACTERS_MAX = 256;
export const SEQ_CHARACTERS_MAX = 1_024;
export const TYPE_CHARACTERS_MAX = 256;

/** Written after an offset of the topic, with as many digits each, so that they sort as texts. */
const OFFSET_DIGITS = 16;

/** The stream of `/streams/TOPIC/KEY`. An empty key: the path names a topic only. @throws FIELD_INVALID */
export function readPlace(path: string): StreamPlace {
  const rest = path.slice(STREAMS_PATH.length);
  const slash = rest.indexOf("/");
  const topic = decodePart(slash < 0 ? rest : rest.slice(0, slash));
  const key = slash < 0 ? "" : decodePart(rest.slice(slash + 1));
  if (Buffer.byteLength(key) > KEY_BYTES_MAX) {
    throw fieldError("the path", `the stream name is longer than ${KEY_BYTES_MAX} bytes`);
  }
  if (key.startsWith(STATE_PREFIX)) {
    throw fieldError(
      "the path",
      `stream names that begin with "${STATE_PREFIX}" are reserved for the server`,
    );
  }
  return { topic, key };
}

/** The protocol reserves these paths for subscriptions. A stream that already has such a name can be read and deleted. @throws UNIMPLEMENTED */
export function checkNotReserved({ key }: StreamPlace): void {
  if (!key.startsWith("__ds/")) return;
  throw new ProglogError(
    "UNIMPLEMENTED",
    'Cannot serve the request: names that begin with "__ds/" are reserved for subscriptions, which this server does not support. Use "proglog consume --post" instead',
  );
}

function decodePart(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw fieldError("the path", "it is not valid percent-encoded UTF-8");
  }
}

/** How a stream is to be created. */
export type NewStream = ReturnType<typeof readNewStream>;

/** @throws FIELD_INVALID, UNIMPLEMENTED */
export function readNewStream(headers: HttpHeaders) {
  if (headers["stream-forked-from"] !== undefined) {
    throw new ProglogError(
      "UNIMPLEMENTED",
      "Cannot fork a stream: this server does not support forks",
    );
  }
  if (readDue(headers) !== undefined) {
    const field = headers["proglog-delay"] === undefined ? "Proglog-Not-Before" : "Proglog-Delay";
    throw fieldError(field, "only the records of a POST can be delayed");
  }
  const ttl = fieldText(headers, "stream-ttl");
  const expires = fieldText(headers, "stream-expires-at");
  if (ttl !== undefined && expires !== undefined) {
    throw fieldError("Stream-TTL", "it cannot be combined with Stream-Expires-At");
  }
  if (ttl !== undefined && !/^(?:0|[1-9]\d{0,9})$/.test(ttl)) {
    throw fieldError("Stream-TTL", "it must be a whole number of seconds");
  }
  if (expires !== undefined && !isTimestamp(expires)) {
    throw fieldError("Stream-Expires-At", "it must be a timestamp such as 2026-12-31T23:59:59Z");
  }
  return {
    type: typeOf(headers) ?? "application/octet-stream",
    ttl: ttl === undefined ? undefined : Number(ttl),
    expires,
    isClosed: isTrue(headers, "stream-closed"),
  };
}

function isTimestamp(text: string): boolean {
  const form = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)$/i;
  return form.test(text) && Number.isFinite(Date.parse(text));
}

/** An append, without its body. */
export type AppendRequest = ReturnType<typeof readAppend>;

/** @throws FIELD_INVALID */
export function readAppend(headers: HttpHeaders) {
  const seq = fieldText(headers, "stream-seq");
  if ((seq?.length ?? 0) > SEQ_CHARACTERS_MAX) {
    throw fieldError("Stream-Seq", `it has more than ${SEQ_CHARACTERS_MAX} characters`);
  }
  const closes = isTrue(headers, "stream-closed");
  const id = idOfIdempotencyKey(fieldText(headers, "idempotency-key"));
  return {
    type: typeOf(headers),
    closes,
    seq,
    id,
    due: readDue(headers),
    producer: readProducer(headers),
  };
}

/** When consumer groups may receive the records of an append. @throws FIELD_INVALID */
function readDue(headers: HttpHeaders): Pick<RecordOptions, "delayMs" | "notBeforeUs"> | undefined {
  const delay = fieldText(headers, "proglog-delay");
  const notBefore = fieldText(headers, "proglog-not-before");
  if (notBefore !== undefined) {
    if (delay !== undefined) {
      throw fieldError("Proglog-Delay", "it cannot be combined with Proglog-Not-Before");
    }
    const timeMs = isTimestamp(notBefore) ? Date.parse(notBefore) : Number.NaN;
    // `Date` drops the digits after the milliseconds, which must not make a record early.
    const notBeforeUs = Math.max(0, timeMs + Number(/\.\d{3}0*[1-9]/.test(notBefore))) * 1_000;
    if (Number.isSafeInteger(notBeforeUs)) return { notBeforeUs };
    throw fieldError("Proglog-Not-Before", "it must be a timestamp such as 2026-12-31T23:59:59Z");
  }
  if (delay === undefined) return undefined;
  try {
    const delayMs = parseDuration(delay);
    if (delayMs <= TOPIC_SETTINGS.maxDelayMs.max) return { delayMs };
  } catch (thrown) {
    if (!(thrown instanceof RangeError)) throw thrown;
  }
  throw fieldError("Proglog-Delay", "it must be a duration with a unit, such as 90s, 10m or 2d");
}

function readProducer(headers: HttpHeaders): ProducerPlace | undefined {
  const id = fieldText(headers, "producer-id");
  const epoch = fieldText(headers, "producer-epoch");
  const seq = fieldText(headers, "producer-seq");
  if (id === undefined && epoch === undefined && seq === undefined) return undefined;
  if (id === undefined || epoch === undefined || seq === undefined) {
    throw fieldError(
      "Producer-Id",
      "Producer-Id, Producer-Epoch and Producer-Seq must be sent together",
    );
  }
  if (id === "" || id.length > PRODUCER_ID_CHARACTERS_MAX) {
    throw fieldError("Producer-Id", `it must have 1 to ${PRODUCER_ID_CHARACTERS_MAX} characters`);
  }
  return { id, epoch: toInteger(epoch, "Producer-Epoch"), seq: toInteger(seq, "Producer-Seq") };
}

function toInteger(text: string, field: string): number {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw fieldError(field, "it must be a whole number from 0 to 2^53-1");
}

export type ReadRequest = ReturnType<typeof readQuery>;

/** @param query without its question mark @throws FIELD_INVALID */
export function readQuery(query: string, headers: HttpHeaders) {
  const parameters = new URLSearchParams(query);
  const live = parameters.get("live");
  const offsets = parameters.getAll("offset");
  if (live !== null && live !== "long-poll" && live !== "sse") {
    throw fieldError("live", "it must be long-poll or sse");
  }
  if (offsets.length > 1) throw fieldError("offset", "the parameter appears more than once");
  if (live !== null && offsets.length === 0)
    throw fieldError("offset", `the parameter is required with live=${live}`);
  const cursor = parameters.get("cursor") ?? "";
  const lastEvent = live === "sse" ? fieldText(headers, "last-event-id") : undefined;
  return {
    from: toPlace(lastEvent ?? offsets[0] ?? "-1"),
    /** The request is from an EventSource that continues after its last event. */
    isResumed: lastEvent !== undefined,
    live: live ?? undefined,
    cursor: /^\d{1,15}$/.test(cursor) ? Number(cursor) : undefined,
  };
}

function toPlace(offset: string): "start" | "end" | number {
  if (offset === "-1") return "start";
  if (offset === "now") return "end";
  const value = /^\d{16}$/.test(offset) ? Number(offset) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw fieldError("offset", "it must be -1, now, or the value of a Stream-Next-Offset header");
}

/** An offset as clients get it. */
export function printOffset(offset: number): string {
  return `${offset}`.padStart(OFFSET_DIGITS, "0");
}

function typeOf(headers: HttpHeaders): string | undefined {
  const type = fieldText(headers, "content-type");
  if ((type?.length ?? 0) <= TYPE_CHARACTERS_MAX) return type === "" ? undefined : type;
  throw fieldError("Content-Type", `it has more than ${TYPE_CHARACTERS_MAX} characters`);
}

function isTrue(headers: HttpHeaders, name: string): boolean {
  return fieldText(headers, name)?.toLowerCase() === "true";
}
