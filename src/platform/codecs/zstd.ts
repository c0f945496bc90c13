import { constants, zstdCompressSync } from "node:zlib";

/** Compresses `bytes` into one frame at level 1. The caller owns the result. */
export function compressZstd(bytes: Uint8Array): Uint8Array {
  return zstdCompressSync(bytes, { params: { [constants.ZSTD_c_compressionLevel]: 1 } });
}
