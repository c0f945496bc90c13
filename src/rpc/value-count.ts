// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { ProglogError } from "../base/errors.ts";
import { NUMBER_BYTES, OBJECT_BYTES, VALUES_MAX } from "../service/limits.ts";
import { GROUP_DEPTH_MAX, malformed, WireReader } from "./protobuf.ts";

/*
 * A decoder makes an object of each field, and a field can take as little as two bytes. A message within the size
 * limit could therefore cost a hundred times its size in memory, and seconds of CPU time. These functions count the
 * values of a message without decoding it, and stop at the limit.
 */

export function tooManyValues(valuesMax: number): ProglogError {
  return new ProglogError(
    "MESSAGE_INVALID",
    `Cannot read the request: it has more than ${valuesMax} fields and list items`,
    { metadata: { valueCountMax: valuesMax } },
  );
}

/**
 * Whether a binary message has more than `valuesMax` fields and list items, including those of nested messages.
 * @throws MESSAGE_INVALID when a message that is large enough for that is malformed
 */
export function hasTooManyFields(desc: DescMessage, bytes: Uint8Array, valuesMax: number): boolean {
  return bytes.length > valuesMax && fieldCountOf(desc, bytes, valuesMax) > valuesMax;
}

/** Counts the fields and list items of a binary message, until there are more than `valuesMax`. @throws MESSAGE_INVALID */
export function fieldCountOf(desc: DescMessage, bytes: Uint8Array, valuesMax: number): number {
  const reader = new WireReader();
  reader.open(bytes);
  return countFields(desc, reader, bytes.length, valuesMax);
}

/** A smaller message decodes into less than the call itself is counted with. */
const COUNTED_BYTES_MIN = 128;

/** The memory of the objects into which a binary message is decoded. The message must be within its limits. */
export function decodedBytesOf(desc: DescMessage, bytes: Uint8Array): number {
  if (bytes.length < COUNTED_BYTES_MIN) return 0;
  const reader = new WireReader();
  reader.open(bytes);
  try {
    const count = countFields(desc, reader, bytes.length, VALUES_MAX, NUMBER_BYTES / OBJECT_BYTES);
    return count * OBJECT_BYTES;
  } catch {
    // The decoder has accepted a field with a wrong wire type.
    return Math.min(bytes.length, VALUES_MAX) * OBJECT_BYTES;
  }
}

const LENGTH_DELIMITED = 2;

/** @param packedWeight what a number in a packed list counts */
function countFields(
  desc: DescMessage,
  reader: WireReader,
  end: number,
  max: number,
  packedWeight = 1,
): number {
  let count = 0;
  while (reader.at < end && count <= max) {
    reader.readTag();
    count += 1;
    const field = desc.fields.find(({ number }) => number === reader.number);
    if (field === undefined) {
      reader.skip(GROUP_DEPTH_MAX);
      continue;
    }
    const wireType = wireTypeOf(field);
    const isPacked = field.fieldKind === "list" && wireType !== LENGTH_DELIMITED;
    if (isPacked && reader.wireType === LENGTH_DELIMITED) {
      count += packedWeight * countVarints(reader.readBytes());
    } else if (reader.wireType !== wireType) {
      // The decoder goes by the type of the field, so it would read other values than those counted here.
      throw malformed(`field ${field.name} has the wire type ${reader.wireType}`);
    } else if (field.message === undefined) {
      reader.skip(0);
    } else {
      count += countFields(field.message, reader, reader.enterSized(), max - count, packedWeight);
    }
  }
  return count;
}

const WIRE_TYPES: Readonly<Partial<Record<ScalarType, number>>> = {
  [ScalarType.DOUBLE]: 1,
  [ScalarType.FIXED64]: 1,
  [ScalarType.SFIXED64]: 1,
  [ScalarType.STRING]: LENGTH_DELIMITED,
  [ScalarType.BYTES]: LENGTH_DELIMITED,
  [ScalarType.FLOAT]: 5,
  [ScalarType.FIXED32]: 5,
  [ScalarType.SFIXED32]: 5,
};

function wireTypeOf({ message, scalar }: DescField): number {
  if (message !== undefined) return LENGTH_DELIMITED;
  return scalar === undefined ? 0 : (WIRE_TYPES[scalar] ?? 0);
}

function countVarints(bytes: Uint8Array): number {
  let count = 0;
  for (let at = 0; at < bytes.length; at += 1) if (bytes[at]! < 0x80) count += 1;
  return count;
}

const [QUOTE, COMMA, OPEN_ARRAY, BACKSLASH, OPEN_OBJECT] = [0x22, 0x2c, 0x5b, 0x5c, 0x7b];

/** Counts the values of a JSON text, until there are more than `valuesMax`. Each one follows a comma or an opening bracket. */
export function jsonValueCountOf(bytes: Uint8Array, valuesMax: number): number {
  let count = 0;
  for (let at = 0; at < bytes.length && count <= valuesMax; at += 1) {
    const byte = bytes[at];
    if (byte === QUOTE) at = closingQuoteOf(bytes, at);
    else if (byte === COMMA || byte === OPEN_ARRAY || byte === OPEN_OBJECT) count += 1;
  }
  return count;
}

/** The position of the quote that ends the string which begins at `start`, or else the end of the text. */
function closingQuoteOf(bytes: Uint8Array, start: number): number {
  for (let at = bytes.indexOf(QUOTE, start + 1); at >= 0; at = bytes.indexOf(QUOTE, at + 1)) {
    let backslashes = 0;
    while (bytes[at - 1 - backslashes] === BACKSLASH) backslashes += 1;
    if (backslashes % 2 === 0) return at;
  }
  return bytes.length;
}
