import { gunzipSync, zstdDecompressSync } from "node:zlib";
import { platformCode } from "../../base/errors.ts";
import { decodeLz4 } from "./lz4.ts";
import { Lz77Output, OutputLimitError } from "./lz77.ts";
import { decodeSnappy } from "./snappy.ts";

export type CodecName = "gzip" | "snappy" | "lz4" | "zstd";

export interface OutputLimits {
  readonly bytesMax: number;
  /** The size of the result, if the caller knows it. It is only a hint. */
  readonly expectedBytes?: number;
}

export interface Decompressed {
  /** May be a view of reused memory, which is valid until the next call of any codec. */
  readonly bytes: Uint8Array;
  /** True only if every decoder of the format is known to produce the same bytes from the input. */
  readonly isStandard: boolean;
}

/**
 * @returns undefined if the result would exceed `bytesMax`
 * @throws {Error} if the input is malformed
 */
export function decompress(
  codec: CodecName,
  bytes: Uint8Array,
  { bytesMax, expectedBytes = 4 * bytes.length }: OutputLimits,
): Decompressed | undefined {
  try {
    if (codec === "gzip" || codec === "zstd") {
      const chunkSize = Math.max(1_024, Math.min(bytesMax, expectedBytes) + 1);
      const inflate = codec === "gzip" ? gunzipSync : zstdDecompressSync;
      return { bytes: inflate(bytes, { maxOutputLength: bytesMax, chunkSize }), isStandard: false };
    }
    const output = new Lz77Output(expectedBytes, bytesMax);
    (codec === "snappy" ? decodeSnappy : decodeLz4)(bytes, output);
    return { bytes: output.finish(), isStandard: false };
  } catch (thrown) {
    if (thrown instanceof OutputLimitError || platformCode(thrown) === "ERR_BUFFER_TOO_LARGE")
      return undefined;
    throw thrown;
  }
}
