// biome-ignore-all lint/style/noNonNullAssertion: the tables have an entry for every byte
/* CRCs are linear, so the checksum of joined bytes follows from those of the parts, without reading them again. */

/** The polynomials 1 and x^8, with the highest power in the lowest bit. */
const ONE = 0x80000000;
const X_8 = 0x00800000;

/** A length is divided into seven digits of 4 bits. */
const DIGIT_BITS = 4;
const DIGIT_VALUES = 1 << DIGIT_BITS;
export const SHIFT_BYTES_MAX = 2 ** 28 - 1;

/**
 * Returns the function for which `crc(a ‖ b)` equals `shift(crc(a), b.length) ^ crc(b)`. Its result is signed. It takes four
 * table lookups for each hexadecimal digit of the length, and throws RangeError above {@link SHIFT_BYTES_MAX}.
 */
export function crcShift(polynomial: number): (crc: number, byteCount: number) => number {
  /** One table of 4 KiB for each digit at each place, which is computed on first use. */
  const tables: (Int32Array | undefined)[] = [];
  return (crc, byteCount) => {
    let shifted = crc;
    let place = 0;
    for (let rest = byteCount; rest > 0; rest >>>= DIGIT_BITS, place += DIGIT_VALUES) {
      const digit = rest & (DIGIT_VALUES - 1);
      if (digit === 0) continue;
      let table = tables[place + digit];
      if (table === undefined) {
        table = makeTable(polynomial, digit * DIGIT_VALUES ** (place / DIGIT_VALUES));
        tables[place + digit] = table;
      }
      shifted =
        table[shifted & 255]! ^
        table[256 + ((shifted >>> 8) & 255)]! ^
        table[512 + ((shifted >>> 16) & 255)]! ^
        table[768 + (shifted >>> 24)]!;
    }
    return shifted;
  };
}

/** What each byte of a checksum becomes when `byteCount` bytes follow. */
function makeTable(polynomial: number, byteCount: number): Int32Array {
  if (byteCount > SHIFT_BYTES_MAX) throw new RangeError(`Cannot shift by ${byteCount} bytes`);
  let factor = ONE;
  for (let rest = byteCount, square = X_8; rest > 0; rest >>>= 1) {
    if ((rest & 1) === 1) factor = multiply(polynomial, factor, square);
    square = multiply(polynomial, square, square);
  }
  const table = new Int32Array(4 * 256);
  for (let byte = 0; byte < 4; byte += 1) {
    for (let value = 1; value < 256; value += 1) {
      table[byte * 256 + value] = multiply(polynomial, factor, value << (8 * byte));
    }
  }
  return table;
}

/** left * right modulo the polynomial. */
function multiply(polynomial: number, left: number, right: number): number {
  let product = 0;
  let factor = right;
  for (let bit = ONE; bit !== 0; bit >>>= 1) {
    if ((left & bit) !== 0) product ^= factor;
    factor = (factor & 1) === 1 ? (factor >>> 1) ^ polynomial : factor >>> 1;
  }
  return product;
}
