import { promisify } from "node:util";
import { brotliCompress, brotliDecompressSync, constants, gunzipSync, gzip } from "node:zlib";

const DECOMPRESSORS = { gzip: gunzipSync, br: brotliDecompressSync };

export type CompressionName = keyof typeof DECOMPRESSORS;

export const COMPRESSION_NAMES = Object.keys(DECOMPRESSORS) as readonly CompressionName[];

/** Brotli's default quality, 11, takes seconds of CPU time for a megabyte. This one costs about as much as gzip. */
const BROTLI_OPTIONS = { params: { [constants.BROTLI_PARAM_QUALITY]: 4 } };

export function compress(
  name: CompressionName,
  bytes: Uint8Array,
): Promise<Uint8Array<ArrayBuffer>> {
  if (name === "gzip") return promisify(gzip)(bytes);
  return promisify(brotliCompress)(bytes, BROTLI_OPTIONS);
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
    return DECOMPRESSORS[name](bytes, { maxOutputLength: bytesMax });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") return undefined;
    throw error;
  }
}
