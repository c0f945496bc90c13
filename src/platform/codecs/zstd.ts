import { constants, zstdCompressSync } from "node:zlib";
import { KIB } from "../../base/units.ts";
import type { StrictDecoder } from "./codec-module.ts";

/** Decodes exactly one frame. */
export const decodeStandardZstd: StrictDecoder = ({ exports }, start, end, capacity) =>
  exports.decodeZstdFrame(start, end - start, end, capacity);

/** Compresses `bytes` into one frame at level 1. The caller owns the result. */
export function compressZstd(bytes: Uint8Array): Uint8Array {
  // Most results fit into one such chunk, which the runtime returns without a copy.
  const chunkSize = KIB + Math.floor(bytes.length / 2);
  return zstdCompressSync(bytes, { chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } });
}
