// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte, and check their bounds before they read
import { MalformedBytesError } from "../../../base/bytes.ts";
import { copyBytes } from "../../copy-bytes.ts";

/** Up to this length a loop is faster than a call of the runtime. */
const LOOP_BYTES_MAX = 32;

/** Thrown when the output would exceed its limit. */
export class OutputLimitError extends Error {}

/** The bounded output of snappy and LZ4, which both consist of literals and copies of earlier output. */
export class Lz77Output {
  readonly #bytesMax: number;
  #bytes: Uint8Array;
  size = 0;

  constructor(expectedBytes: number, bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#bytes = Buffer.allocUnsafe(Math.min(expectedBytes, bytesMax));
  }

  /** Appends `source[start, start + length)`, which must lie before `sourceEnd`. */
  literal(source: Uint8Array, start: number, length: number, sourceEnd: number): void {
    if (length > sourceEnd - start) throw new MalformedBytesError("A literal is truncated");
    const bytes = this.#reserve(length);
    const at = this.size;
    if (length > LOOP_BYTES_MAX) copyBytes(source, start, start + length, bytes, at);
    else for (let next = 0; next < length; next += 1) bytes[at + next] = source[start + next]!;
    this.size = at + length;
  }

  /** Appends `length` bytes that begin `distance` bytes before the end. They may overlap what they append. */
  match(distance: number, length: number): void {
    const start = this.size - distance;
    if (distance <= 0 || start < 0)
      throw new MalformedBytesError("A match lies outside the output");
    const bytes = this.#reserve(length);
    const end = this.size + length;
    if (length <= LOOP_BYTES_MAX) {
      for (let at = this.size; at < end; at += 1) bytes[at] = bytes[at - distance]!;
    } else {
      // Each step copies whole periods, and doubles what the next one can copy.
      for (let at = this.size; at < end; at += at - start)
        bytes.copyWithin(at, start, start + Math.min(at - start, end - at));
    }
    this.size = end;
  }

  finish(): Uint8Array {
    return this.#bytes.subarray(0, this.size);
  }

  #reserve(length: number): Uint8Array {
    const needed = this.size + length;
    if (needed <= this.#bytes.length) return this.#bytes;
    if (needed > this.#bytesMax) throw new OutputLimitError();
    const grown = Buffer.allocUnsafe(Math.min(2 * needed, this.#bytesMax));
    copyBytes(this.#bytes, 0, this.size, grown, 0);
    this.#bytes = grown;
    return grown;
  }
}

/** The little-endian integer in `source[at, at + size)`, which must lie before `end`. */
export function readLittleEndian(
  source: Uint8Array,
  at: number,
  size: number,
  end: number,
): number {
  if (at + size > end) throw new MalformedBytesError("A number is truncated");
  let value = 0;
  for (let next = at + size - 1; next >= at; next -= 1) value = value * 256 + source[next]!;
  return value;
}
