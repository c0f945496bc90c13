import { promisify } from "node:util";
import { gunzip, gunzipSync, zstdDecompress, zstdDecompressSync } from "node:zlib";
import { platformCode } from "../../base/errors.ts";

const FORMATS = {
  gzip: { now: gunzipSync, later: promisify(gunzip) },
  zstd: { now: zstdDecompressSync, later: promisify(zstdDecompress) },
};

export type InflateFormat = keyof typeof FORMATS;

/**
 * Decompresses on the thread pool, or on the calling thread if `isInline` is set.
 * @returns undefined if the result would be larger than `bytesMax`
 * @throws {Error} if the bytes are not in that format
 */
export async function inflate(
  format: InflateFormat,
  bytes: Uint8Array,
  bytesMax: number,
  isInline: boolean,
): Promise<Uint8Array | undefined> {
  const { now, later } = FORMATS[format];
  // Each chunk costs a round trip to the thread pool, and a small input can have a large output.
  const expectedBytes = Math.max(4 * bytes.length, isInline ? 0 : 2 ** 19);
  const chunkSize = Math.max(1_024, Math.min(bytesMax, expectedBytes, 2 ** 20));
  const options = { maxOutputLength: bytesMax, chunkSize };
  try {
    return isInline ? now(bytes, options) : await later(bytes, options);
  } catch (error) {
    if (platformCode(error) === "ERR_BUFFER_TOO_LARGE") return undefined;
    throw error;
  }
}
