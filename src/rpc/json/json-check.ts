import {
  type DescEnum,
  type DescField,
  type DescMessage,
  type JsonObject,
  type JsonValue,
  ScalarType,
} from "@bufbuild/protobuf";
import { base64Encode } from "@bufbuild/protobuf/wire";
import { encodeText } from "../../base/bytes.ts";
import { messageOf, type ProglogError } from "../../base/errors.ts";
import { isBase64 } from "../../base/text.ts";
import { parseDuration } from "../../base/units.ts";
import { fieldError } from "../../service/request-errors.ts";
import { unknownFieldError, unreadableError } from "../fields.ts";

/*
 * People write JSON by hand, and protobuf-es misreads some mistakes: it skips invalid base64, drops unknown names of
 * enum values, reads `5sec` as five seconds, and accepts numbers that JSON has rounded. These are refused here, with
 * their place. So are those for which the library's message would not say what to send instead.
 */

const DURATION = /^-?\d{1,12}(?:\.\d{1,9})?s$/;

/** A request that has passed the checks. */
export interface CheckedJson {
  readonly text: string;
  readonly value: JsonValue;
  /** False if no object in the text has a key twice. */
  readonly mayRepeatKeys: boolean;
}

/** The state of the check of one message. */
interface Walk {
  keyCount: number;
}

/**
 * Parses and checks a request. An unknown field is refused, because it could be a misspelled condition or filter.
 * @throws FIELD_INVALID, FIELD_UNKNOWN, MESSAGE_INVALID
 */
export function checkedJson(desc: DescMessage, bytes: Uint8Array): CheckedJson {
  const text = toText(bytes);
  const value = parse(text);
  const walk = { keyCount: 0 };
  checkJson(desc, value, "", walk);
  // A colon follows each key of the text, and the value has a repeated key only once.
  return { text, value, mayRepeatKeys: hasMoreColons(text, walk.keyCount) };
}

function hasMoreColons(text: string, count: number): boolean {
  let at = text.indexOf(":");
  for (let left = count; left > 0 && at >= 0; left -= 1) at = text.indexOf(":", at + 1);
  return at >= 0;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true });

function toText(bytes: Uint8Array): string {
  try {
    return UTF8.decode(bytes);
  } catch {
    throw unreadableError("the message is not valid UTF-8; if it is a file, save it as UTF-8");
  }
}

function parse(text: string): JsonValue {
  if (text === "") throw unreadableError("the message is empty; send a JSON object, at least {}");
  try {
    return JSON.parse(text);
  } catch (thrown) {
    // The text shows what a shell has done to the quotes.
    const why = text.includes("\n") ? "; a string must not contain a line break" : "";
    throw unreadableError(`expected JSON, got ${quote(text)} (${messageOf(thrown)})${why}`);
  }
}

/** Checks the message `value`, which is at `path`. */
function checkJson(desc: DescMessage, value: JsonValue, path: string, walk: Walk): void {
  if (desc.typeName === "google.protobuf.Duration") {
    const expected = 'a duration in seconds such as "1.5s"';
    if (typeof value !== "string") throw typeError(path, expected, value);
    if (!DURATION.test(value)) {
      throw fieldError(path, `expected ${expected}, got ${quote(value)}${durationAdvice(value)}`);
    }
  } else if (desc.typeName === "google.protobuf.FieldMask") checkMask(value, path);
  if (desc.typeName.startsWith("google.protobuf.")) return;
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw typeError(path, `an object with the fields ${namesOf(desc)}`, value);
  }
  const fields = fieldsOf(desc);
  const prefix = path && `${path}.`;
  for (const key of Object.keys(value)) {
    const content = value[key] ?? null;
    walk.keyCount += 1;
    const field = fields.get(key);
    const place = prefix + (field?.name ?? shortened(key));
    if (field === undefined) throw unknownFieldError(place, namesOf(desc));
    if (field.fieldKind !== "list") {
      checkValue(field, content, place, walk);
    } else if (Array.isArray(content)) {
      for (const [index, item] of content.entries()) {
        checkValue(field, item, `${place}[${index}]`, walk);
      }
    } else if (content !== null) {
      const items = field.message && ` of objects with the fields ${namesOf(field.message)}`;
      throw typeError(place, `a list${items ?? ""}`, content);
    }
  }
  const filters = FILTERS.get(desc.typeName);
  if (filters !== undefined) checkFilters(filters, value, prefix);
}

/** The fields without which a request selects the records of all keys, by both of their names. */
const FILTERS: ReadonlyMap<string, readonly string[]> = new Map([
  ["proglog.v1.ConsumeRequest", ["key"]],
  ["proglog.v1.ConsumeStreamRequest", ["key"]],
  ["proglog.v1.ListKeysRequest", ["key", "key_prefix", "keyPrefix"]],
]);

/** A filter that is present but empty usually comes from a variable without a value. Only JSON can show the difference. */
function checkFilters(filters: readonly string[], value: JsonObject, prefix: string): void {
  const given = filters.filter((name) => Object.hasOwn(value, name));
  if (given.length === 0 || given.some((name) => value[name])) return;
  throw fieldError(prefix + given[0], "it is empty; to select all keys, omit the field");
}

/** Errors about settings print durations as the command line takes them, such as `7d`. */
function durationAdvice(value: string): string {
  if (value.length > QUOTED_CHARACTERS_MAX) return "";
  try {
    const seconds = `${parseDuration(value) / 1000}s`;
    return DURATION.test(seconds) ? `; send "${seconds}"` : "";
  } catch {
    return "";
  }
}

/** Errors and comments name fields as the proto files do, which a mask in JSON does not allow. */
function checkMask(value: JsonValue, path: string): void {
  if (typeof value !== "string") {
    throw typeError(path, "a string of field names with commas between them", value);
  }
  const name = value.split(",").find((one) => one.includes("_"));
  if (name === undefined) return;
  const meant = name.replaceAll(/_+(.?)/g, (_, letter: string) => letter.toUpperCase());
  throw unreadableError(`${path} has the name ${quote(name)}; in JSON, send ${quote(meant)}`);
}

function typeError(path: string, expected: string, value: JsonValue): ProglogError {
  return unreadableError(`${path || "the message"} must be ${expected}, not ${quote(value)}`);
}

function namesOf({ fields }: DescMessage): string {
  return fields.map(({ jsonName }) => jsonName).join(", ");
}

function checkValue(
  { enum: values, fieldKind, message, scalar }: DescField,
  value: JsonValue,
  path: string,
  walk: Walk,
): void {
  // A field may be null, an item of a list may not.
  if (fieldKind === "map" || (value === null && fieldKind !== "list")) return;
  if (message !== undefined) checkJson(message, value, path, walk);
  else if (values !== undefined) checkEnum(values, value, path);
  else if (typeof value === "number" && INTEGERS_64.has(scalar) && isRounded(value)) {
    const why = "JSON numbers of 2^53 or more lose precision; send the value as a string";
    throw fieldError(path, why);
  } else if (typeof value === "string" && INTEGERS_64.has(scalar) && value.length > DIGITS_MAX) {
    throw fieldError(path, `a number of ${value.length} characters does not fit in 64 bits`);
  } else if (scalar === ScalarType.BYTES && !(typeof value === "string" && isBase64(value))) {
    const problem = `expected base64 (the JSON encoding of bytes), got ${quote(value)}`;
    throw fieldError(path, `${problem}; ${base64Advice(value)}`);
  }
}

function base64Advice(value: JsonValue): string {
  if (typeof value === "string" && value.length <= QUOTED_CHARACTERS_MAX && value.isWellFormed()) {
    return `for this text, send "${base64Encode(encodeText(value))}"`;
  }
  return "encode it as a string, for example with: printf %s 'TEXT' | base64 -w0";
}

/** Converting a much longer number takes time that grows with the square of its length. */
const DIGITS_MAX = 64;

const INTEGERS_64: ReadonlySet<ScalarType | undefined> = new Set([
  ScalarType.INT64,
  ScalarType.UINT64,
  ScalarType.SINT64,
  ScalarType.FIXED64,
  ScalarType.SFIXED64,
]);

function isRounded(value: number): boolean {
  return Number.isInteger(value) && !Number.isSafeInteger(value);
}

function checkEnum({ values }: DescEnum, value: JsonValue, path: string): void {
  if (typeof value !== "string" || values.some(({ name }) => name === value)) return;
  const names = values.map(({ name }) => name).join(", ");
  throw fieldError(path, `expected one of ${names}, got ${quote(value)}`);
}

const QUOTED_CHARACTERS_MAX = 40;

function quote(value: JsonValue): string {
  if (Array.isArray(value)) return "a list";
  if (typeof value === "object" && value !== null) return "an object";
  if (typeof value !== "string") return `${value}`;
  return JSON.stringify(shortened(value));
}

function shortened(text: string): string {
  const isLong = text.length > QUOTED_CHARACTERS_MAX;
  return (isLong ? `${text.slice(0, QUOTED_CHARACTERS_MAX)}...` : text).toWellFormed();
}

const knownFields = new WeakMap<DescMessage, ReadonlyMap<string, DescField>>();

/** By both names of a field in JSON. */
function fieldsOf(desc: DescMessage): ReadonlyMap<string, DescField> {
  let fields = knownFields.get(desc);
  if (fields === undefined) {
    fields = new Map(
      desc.fields.flatMap((field) => [
        [field.name, field],
        [field.jsonName, field],
      ]),
    );
    knownFields.set(desc, fields);
  }
  return fields;
}
