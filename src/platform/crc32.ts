// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { crc32 as zlibCrc32 } from "node:zlib";
import { crcShift } from "./crc-shift.ts";
import { IS_BUN } from "./runtime.ts";

/** Of CRC-32, with the highest power in the lowest bit. */
const POLYNOMIAL = 0xedb88320;

/**
 * From this length on the built-in function is faster than the tables: it costs 35 ns a call
 * and next to nothing a byte on Bun 1.4.5, 100 ns and 0.5 ns a byte on Node 24.21; the tables
 * cost about 0.4 ns a byte on both (virtual machine with 2 cores).
 */
const TABLES_BYTES_MAX = IS_BUN ? 160 : 256;

/** Table `n` says what a byte does to the checksum when `n` bytes follow it. */
const [T0, T1, T2, T3, T4, T5, T6, T7, T8, T9, T10, T11, T12, T13, T14, T15] = makeTables();

/**
 * CRC-32 (ISO-HDLC, as in zip and PNG) of `bytes`, unsigned.
 *
 * @param seed CRC of the bytes before these; so `crc32(b, crc32(a))` is that of a and b joined.
 */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return zlibCrc32(bytes, seed);
}

/**
 * {@link crc32} of the bytes from `start` to `end`, with nothing allocated when they are few.
 *
 * Sixteen bytes a step: what one step waits for the one before is then the smaller part. Bytes,
 * not a DataView: its calls are not always compiled away on Bun.
 */
export function crc32Range(bytes: Uint8Array, start: number, end: number, seed = 0): number {
  if (end - start >= TABLES_BYTES_MAX) return zlibCrc32(bytes.subarray(start, end), seed);
  let crc = ~seed;
  let at = start;
  for (; at + 16 <= end; at += 16) {
    crc =
      T15[bytes[at]! ^ (crc & 255)]! ^
      T14[bytes[at + 1]! ^ ((crc >>> 8) & 255)]! ^
      T13[bytes[at + 2]! ^ ((crc >>> 16) & 255)]! ^
      T12[bytes[at + 3]! ^ (crc >>> 24)]! ^
      T11[bytes[at + 4]!]! ^
      T10[bytes[at + 5]!]! ^
      T9[bytes[at + 6]!]! ^
      T8[bytes[at + 7]!]! ^
      ofLastEight(bytes, at + 8);
  }
  if (at + 8 <= end) {
    crc =
      T7[bytes[at]! ^ (crc & 255)]! ^
      T6[bytes[at + 1]! ^ ((crc >>> 8) & 255)]! ^
      T5[bytes[at + 2]! ^ ((crc >>> 16) & 255)]! ^
      T4[bytes[at + 3]! ^ (crc >>> 24)]! ^
      ofLastFour(bytes, at + 4);
    at += 8;
  }
  for (; at < end; at += 1) {
    crc = T0[(bytes[at]! ^ crc) & 255]! ^ (crc >>> 8);
  }
  return ~crc >>> 0;
}

function ofLastEight(bytes: Uint8Array, at: number): number {
  return (
    T7[bytes[at]!]! ^
    T6[bytes[at + 1]!]! ^
    T5[bytes[at + 2]!]! ^
    T4[bytes[at + 3]!]! ^
    ofLastFour(bytes, at + 4)
  );
}

function ofLastFour(bytes: Uint8Array, at: number): number {
  return T3[bytes[at]!]! ^ T2[bytes[at + 1]!]! ^ T1[bytes[at + 2]!]! ^ T0[bytes[at + 3]!]!;
}

/** {@link crc32} of the 8 bytes of `value`, a safe integer of 0 or more, little-endian. */
export function crc32OfU64(value: number, seed = 0): number {
  const low = ~seed ^ value;
  const high = Math.floor(value / 2 ** 32);
  const crc =
    T7[low & 255]! ^
    T6[(low >>> 8) & 255]! ^
    T5[(low >>> 16) & 255]! ^
    T4[low >>> 24]! ^
    T3[high & 255]! ^
    T2[(high >>> 8) & 255]! ^
    T1[(high >>> 16) & 255]! ^
    T0[high >>> 24]!;
  return ~crc >>> 0;
}

/** {@link crc32} of the 8 bytes of two numbers of 32 bits, little-endian, with 4 zeros between them. */
export function crc32OfPair(first: number, second: number, seed = 0): number {
  const low = ~seed ^ first;
  const crc =
    T11[low & 255]! ^
    T10[(low >>> 8) & 255]! ^
    T9[(low >>> 16) & 255]! ^
    T8[low >>> 24]! ^
    T3[second & 255]! ^
    T2[(second >>> 8) & 255]! ^
    T1[(second >>> 16) & 255]! ^
    T0[second >>> 24]!;
  return ~crc >>> 0;
}

type FourTables = readonly [Int32Array, Int32Array, Int32Array, Int32Array];

function makeTables(): readonly [...FourTables, ...FourTables, ...FourTables, ...FourTables] {
  const first = new Int32Array(256);
  for (let byte = 0; byte < 256; byte += 1) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ ((crc & 1) * POLYNOMIAL);
    first[byte] = crc;
  }
  const next = (table: Int32Array) => table.map((crc) => first[crc & 255]! ^ (crc >>> 8));
  const four = (table: Int32Array): FourTables => {
    const second = next(table);
    const third = next(second);
    return [table, second, third, next(third)];
  };
  const low = four(first);
  const middle = four(next(low[3]));
  const high = four(next(middle[3]));
  return [...low, ...middle, ...high, ...four(next(high[3]))];
}

/** See {@link crcShift}. */
export const crc32Shift = crcShift(POLYNOMIAL);
