import { crc32 } from "../crc32.ts";
import type { Inflated } from "./zlib.ts";

/** The magic number, the method "deflate", and no optional fields. */
const HEADER_START = 0x1f8b0800;
const HEADER_BYTES = 10;
const TRAILER_BYTES = 8;

/** A gzip input, on the assumption that it is exactly one member. */
export interface GzipMember {
  /** The stream between the header and the trailer. */
  readonly deflated: Uint8Array;
  readonly checksum: number;
  readonly size: number;
}

/** @returns undefined unless the input has the plain header that Kafka's clients write */
export function gzipMemberOf(input: Uint8Array): GzipMember | undefined {
  const bytes = Buffer.from(input.buffer, input.byteOffset, input.length);
  const trailerAt = bytes.length - TRAILER_BYTES;
  if (trailerAt <= HEADER_BYTES || bytes.readUInt32BE(0) !== HEADER_START) return undefined;
  return {
    deflated: bytes.subarray(HEADER_BYTES, trailerAt),
    checksum: bytes.readUInt32LE(trailerAt),
    size: bytes.readUInt32LE(trailerAt + 4),
  };
}

/** Whether the stream has ended exactly at the trailer, with the content that the trailer describes. */
export function isWholeMember(
  { checksum, deflated, size }: GzipMember,
  { bytes, readBytes }: Inflated,
): boolean {
  return (
    readBytes === deflated.length && size > 0 && bytes.length === size && crc32(bytes) === checksum
  );
}
