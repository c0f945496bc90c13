import { promisify } from "node:util";
import { brotliCompress, brotliDecompressSync, constants, gunzipSync, gzip } from "node:zlib";
import { QUOTAS } from "./thread-pool.ts";

const DECOMPRESSORS = { gzip: gunzipSync, br: brotliDecompressSync };

export type CompressionName = keyof typeof DECOMPRESSORS;

export const COMPRESSION_NAMES = Object.keys(DECOMPRESSORS) as readonly CompressionName[];

/** Brotli's default quality, 11, takes seconds of CPU time for a megabyte. This one costs about as much as gzip. */
const BROTLI_OPTIONS = { params: { [constants.BROTLI_PARAM_QUALITY]: 4 } };

export function compress(
  name: CompressionName,
  bytes: Uint8Array,
): Promise<Uint8Array<ArrayBuffer>> {
  return QUOTAS.computation.run("compression", () =>
    name === "gzip" ? promisify(gzip)(bytes) : promisify(brotliCompress)(bytes, BROTLI_OPTIONS),
  );
}

/**
 * Decompresses synchronously, so that the caller can count the result before another one is produced.
 * @returns undefined when the result would be larger than `bytesMax`
 * @throws {Error} when the bytes are not in that format
 */
export function decompress(
  name: CompressionName,
  bytes: Uint8Array,
  bytesMax: number,
): Uint8Array<ArrayBuffer> | undefined {
  if (bytes.length === 0) return new Uint8Array(0);
  try {
    return DECOMPRESSORS[name](name === "br" ? narrowed(bytes, bytesMax) : bytes, {
      maxOutputLength: bytesMax,
    });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") return undefined;
    throw error;
  }
}

/**
 * A Brotli stream with a window that is no larger than `bytesMax` needs. The decoder fills its whole window, of up to
 * 16 MiB, before it emits a byte that could exceed the limit. An output that fits into both windows is the same with
 * either of them.
 */
function narrowed(bytes: Uint8Array, bytesMax: number): Uint8Array {
  // RFC 7932, section 9.1: a set bit, and then three bits n > 0, mean a window of 2^(17 + n) - 16 bytes.
  const [first = 0] = bytes;
  const needed = Math.max(1, Math.ceil(Math.log2(bytesMax + 16)) - 17);
  if ((first & 1) === 0 || ((first >> 1) & 7) <= needed) return bytes;
  const copy = new Uint8Array(bytes);
  copy[0] = (first & 0xf1) | (needed << 1);
  return copy;
}
