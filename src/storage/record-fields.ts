// biome-ignore-all lint/style/noNonNullAssertion: every index is compared with the end first, and this runs for each field
/**
 * Walks the protobuf fields of records and their headers. It allocates nothing, because it runs for every record: a
 * function returns the position that it has reached, and leaves its other results in {@link field}. It never reads past
 * `end`, and returns -1 for broken bytes. Requests are read by `WireReader`, which reports what is wrong with them.
 */

export const VARINT = 0;
const FIXED64 = 1;
export const LENGTH_DELIMITED = 2;
const FIXED32 = 5;

/** A varint of 64 bits has 9 bytes of 7 bits, and one bit in the tenth. */
const VARINT_BYTES_MAX = 10;

/** The tag of the last field that was read, and where its content begins. All calls are synchronous and share it. */
export const field = { tag: 0, start: 0 };

/** Reads the field at `at`, which is below `end`. @returns the position after it, or -1 */
export function readField(bytes: Uint8Array, at: number, end: number): number {
  const content = readTag(bytes, at, end);
  return content < 0 ? -1 : skipContent(bytes, content, end, field.tag & 7);
}

/** Sets `field.tag` from the tag at `at`, which is below `end`. @returns the position after the tag, or -1 */
export function readTag(bytes: Uint8Array, at: number, end: number): number {
  const first = bytes[at]!;
  if (first < 128) {
    field.tag = first;
    return at + 1;
  }
  const next = skipVarint(bytes, at, end);
  field.tag = varintValue(bytes, at, next);
  return next;
}

/** Sets `field.start` for the field whose tag ends at `at`. @returns the position after the field, or -1 */
export function skipContent(bytes: Uint8Array, at: number, end: number, wireType: number): number {
  let start = at;
  let next = -1; // groups and undefined wire types
  if (wireType === LENGTH_DELIMITED) {
    if (at < end && bytes[at]! < 128) {
      start = at + 1;
      next = start + bytes[at]!;
    } else if (at + 1 < end && bytes[at + 1]! < 128) {
      start = at + 2;
      next = start + ((bytes[at]! & 127) | (bytes[at + 1]! << 7));
    } else {
      start = skipVarint(bytes, at, end);
      const length = varintValue(bytes, at, start);
      if (start >= 0 && length <= end - start) next = start + length;
    }
  } else if (wireType === VARINT) next = skipVarint(bytes, at, end);
  else if (wireType === FIXED64) next = at + 8;
  else if (wireType === FIXED32) next = at + 4;
  field.start = start;
  return next > end ? -1 : next;
}

/** Returns the value of the varint in [start, end). It is rounded above 2^53. */
export function varintValue(bytes: Uint8Array, start: number, end: number): number {
  // Integers of 28 bits are several times faster than floating-point numbers.
  const low = read28Bits(bytes, start, end);
  if (end - start <= 4) return low;
  const high = read28Bits(bytes, start + 4, end) + read28Bits(bytes, start + 8, end) * 2 ** 28;
  return low + high * 2 ** 28;
}

/** Returns the bits of at most four bytes of a varint. */
function read28Bits(bytes: Uint8Array, at: number, end: number): number {
  let value = 0;
  if (at < end) value = bytes[at]! & 127;
  if (at + 1 < end) value |= (bytes[at + 1]! & 127) << 7;
  if (at + 2 < end) value |= (bytes[at + 2]! & 127) << 14;
  if (at + 3 < end) value |= (bytes[at + 3]! & 127) << 21;
  return value;
}

/** @returns the position after the varint at `at`, or -1 if it is not one of 64 bits */
function skipVarint(bytes: Uint8Array, at: number, end: number): number {
  for (let next = at; next < end && next < at + VARINT_BYTES_MAX; next += 1) {
    const byte = bytes[next]!;
    if (byte < 128) return next === at + VARINT_BYTES_MAX - 1 && byte > 1 ? -1 : next + 1;
  }
  return -1;
}
