// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte, and check their bounds before they read
import { MalformedBytesError } from "../../../base/bytes.ts";
import {
  FRAME_MAGIC,
  HAS_BLOCK_CHECKSUMS,
  HAS_CONTENT_CHECKSUM,
  HAS_CONTENT_SIZE,
  HAS_DICTIONARY,
  UNCOMPRESSED_BLOCK,
} from "../lz4.ts";
import { type Lz77Output, readLittleEndian } from "./lz77.ts";

const MATCH_BYTES_MIN = 4;
/** A length with this value continues in the following bytes. */
const LENGTH_CONTINUES = 15;

/**
 * Decodes LZ4 frames. Their checksums are not verified, because that of the batch covers the same bytes.
 * @throws MalformedBytesError
 */
export function decodeLz4(source: Uint8Array, output: Lz77Output): void {
  const { length } = source;
  for (let at = 0; at < length;) {
    if (readLittleEndian(source, at, 4, length) !== FRAME_MAGIC)
      throw new MalformedBytesError("A frame has the wrong magic number");
    const flags = readLittleEndian(source, at + 4, 1, length);
    if (flags >>> 6 !== 1 || flags & HAS_DICTIONARY)
      throw new MalformedBytesError("A frame has an unknown version, or needs a dictionary");
    // The magic number, the flags, the block size, perhaps the content size, and the header's checksum.
    at += flags & HAS_CONTENT_SIZE ? 15 : 7;
    for (;;) {
      const header = readLittleEndian(source, at, 4, length);
      at += 4;
      if (header === 0) break;
      const size = header % UNCOMPRESSED_BLOCK;
      if (size > length - at) throw new MalformedBytesError("A block is truncated");
      if (header >= UNCOMPRESSED_BLOCK) output.literal(source, at, size, length);
      else decodeBlock(source, at, at + size, output);
      at += flags & HAS_BLOCK_CHECKSUMS ? size + 4 : size;
    }
    if (flags & HAS_CONTENT_CHECKSUM) at += 4;
  }
}

function decodeBlock(source: Uint8Array, start: number, end: number, output: Lz77Output): void {
  let at = start;
  const lengthFrom = (first: number): number => {
    let length = first;
    for (let more = first === LENGTH_CONTINUES; more; at += 1) {
      const byte = readLittleEndian(source, at, 1, end);
      length += byte;
      more = byte === 255;
    }
    return length;
  };
  while (at < end) {
    const token = source[at++]!;
    const literalLength = lengthFrom(token >>> 4);
    output.literal(source, at, literalLength, end);
    at += literalLength;
    // The last sequence has no match.
    if (at === end) return;
    const distance = readLittleEndian(source, at, 2, end);
    at += 2;
    output.match(distance, MATCH_BYTES_MIN + lengthFrom(token & 15));
  }
}
