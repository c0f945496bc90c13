/**
 * Decompresses the formats of Kafka's batches. A strict decoder gets the input first, and accepts it only if it is
 * standard (ADR 69). A lenient decoder decides about all other input, and explains what is wrong with it.
 * Where the strict decoders cannot be loaded, the lenient ones get all input.
 */
import { DECODER_BYTES, loadCodecs } from "./codec-module.ts";
import { gzipMemberOf, isWholeMember } from "./gzip.ts";
import { decodeLz4 } from "./lenient/lz4.ts";
import { Lz77Output, OutputLimitError } from "./lenient/lz77.ts";
import { decodeSnappy } from "./lenient/snappy.ts";
import { decodeStandardLz4 } from "./lz4.ts";
import { decodeStandardSnappy } from "./snappy.ts";
import { inflate, inflateInBackground } from "./zlib.ts";
import { decodeStandardZstd } from "./zstd.ts";

export type CodecName = "gzip" | "snappy" | "lz4" | "zstd";

export interface OutputLimits {
  readonly bytesMax: number;
  /** The size of the result, if the caller knows it. It is only a hint. */
  readonly expectedBytes?: number;
}

export interface Decompressed {
  /** May be a view of reused memory, which is valid until this thread decompresses anything else. */
  readonly bytes: Uint8Array;
  /** Whether Kafka's clients, and servers on every runtime, can be relied on to decode the input to the same bytes. */
  readonly isStandard: boolean;
}

const STRICT_DECODERS = {
  snappy: decodeStandardSnappy,
  lz4: decodeStandardLz4,
  zstd: decodeStandardZstd,
};

/** The first guess of how much an input has been compressed. */
const USUAL_RATIO = 4;

/**
 * @returns undefined if the result would exceed `bytesMax`
 * @throws {Error} if the input is malformed
 */
export function decompress(
  codec: CodecName,
  bytes: Uint8Array,
  { bytesMax, expectedBytes = USUAL_RATIO * bytes.length }: OutputLimits,
): Decompressed | undefined {
  const standard = decompressStandard(codec, bytes, bytesMax);
  if (standard !== undefined) return standard;
  const output = decodeLeniently(codec, bytes, bytesMax, expectedBytes);
  return output && { bytes: output, isStandard: false };
}

/** @returns undefined if the input is not known to be standard, or if the result would exceed `bytesMax` */
export function decompressStandard(
  codec: CodecName,
  bytes: Uint8Array,
  bytesMax: number,
): Decompressed | undefined {
  if (codec === "gzip") return decompressMember(bytes, bytesMax);
  const capacity = Math.min(bytesMax, DECODER_BYTES - bytes.length);
  if (capacity <= 0) return undefined;
  const { module } = loadCodecs();
  if (module === undefined) return undefined;
  const { decoderAt, heap } = module;
  const end = decoderAt + bytes.length;
  heap.set(bytes, decoderAt);
  const size = STRICT_DECODERS[codec](module, decoderAt, end, capacity);
  return size > 0 ? { bytes: heap.subarray(end, end + size), isStandard: true } : undefined;
}

/**
 * Decodes a frame that `compressZstd` has written.
 * @returns undefined if it is malformed, or if the result would exceed `bytesMax`
 */
export function decompressOwnZstd(bytes: Uint8Array, bytesMax: number): Uint8Array | undefined {
  if (loadCodecs().module !== undefined) return decompressStandard("zstd", bytes, bytesMax)?.bytes;
  try {
    const inflated = inflate("zstd", bytes, bytesMax, bytesMax);
    return inflated?.readBytes === bytes.length ? inflated.bytes : undefined;
  } catch {
    return undefined;
  }
}

/** As {@link decompress}, on the thread pool. The caller owns the result. It recognizes only gzip as standard. */
export async function decompressInBackground(
  codec: "gzip" | "zstd",
  bytes: Uint8Array,
  bytesMax: number,
): Promise<Decompressed | undefined> {
  const member = codec === "gzip" ? gzipMemberOf(bytes) : undefined;
  if (member !== undefined && member.size <= bytesMax) {
    const { deflated, size } = member;
    const inflated = await inflateInBackground("deflate", deflated, size, size).catch(
      () => undefined,
    );
    if (inflated && isWholeMember(member, inflated))
      return { bytes: inflated.bytes, isStandard: true };
  }
  const inflated = await inflateInBackground(codec, bytes, bytesMax, USUAL_RATIO * bytes.length);
  return inflated && { bytes: inflated.bytes, isStandard: false };
}

function decompressMember(bytes: Uint8Array, bytesMax: number): Decompressed | undefined {
  const member = gzipMemberOf(bytes);
  if (member === undefined || member.size > bytesMax) return undefined;
  try {
    const inflated = inflate("deflate", member.deflated, member.size, member.size);
    return inflated && isWholeMember(member, inflated)
      ? { bytes: inflated.bytes, isStandard: true }
      : undefined;
  } catch {
    return undefined;
  }
}

function decodeLeniently(
  codec: CodecName,
  bytes: Uint8Array,
  bytesMax: number,
  expectedBytes: number,
) {
  if (codec === "gzip" || codec === "zstd")
    return inflate(codec, bytes, bytesMax, expectedBytes)?.bytes;
  try {
    const output = new Lz77Output(expectedBytes, bytesMax);
    (codec === "snappy" ? decodeSnappy : decodeLz4)(bytes, output);
    return output.finish();
  } catch (thrown) {
    if (thrown instanceof OutputLimitError) return undefined;
    throw thrown;
  }
}
