import { constants, zstdCompressSync } from "node:zlib";
import { KIB } from "../../base/units.ts";
import type { StrictDecoder } from "./codec-module.ts";

const EMPTY_FRAME = Buffer.from("28b52ffd2000010000", "hex");

/** @returns undefined unless the last bytes are those of an empty frame. They may also be data of the only frame */
export function withoutEmptyFrame(bytes: Uint8Array): Uint8Array | undefined {
  const { length } = EMPTY_FRAME;
  return EMPTY_FRAME.equals(bytes.subarray(-length)) ? bytes.subarray(0, -length) : undefined;
}

/** Decodes exactly one frame. */
export const decodeStandardZstd: StrictDecoder = ({ exports }, start, end, capacity) =>
  exports.decodeZstdFrame(start, end - start, end, capacity);

/** Compresses `bytes` into one frame. The caller owns the result. */
export function compressZstd(bytes: Uint8Array, level = 1): Uint8Array {
  // The runtimes append an empty frame to a result that exactly fills a chunk, so the chunk is larger than any result.
  const chunkSize = KIB + bytes.length + Math.floor(bytes.length / 128);
  return zstdCompressSync(bytes, {
    chunkSize,
    params: { [constants.ZSTD_c_compressionLevel]: level },
  });
}
