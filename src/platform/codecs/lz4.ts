import { REFUSED, type StrictDecoder } from "./codec-module.ts";

export const FRAME_MAGIC = 0x184d2204;

/** Bits of a frame's flags. */
export const HAS_DICTIONARY = 1;
export const HAS_CONTENT_CHECKSUM = 4;
export const HAS_CONTENT_SIZE = 8;
export const HAS_BLOCK_CHECKSUMS = 16;
const OPTIONAL_FLAGS = HAS_CONTENT_CHECKSUM | HAS_CONTENT_SIZE | HAS_BLOCK_CHECKSUMS;
/** Version 1 with independent blocks, which is all that Kafka's Java client reads. */
const REQUIRED_FLAGS = 0x60;

export const UNCOMPRESSED_BLOCK = 2 ** 31;

/** The largest block, by the byte that follows the flags. */
const BLOCK_BYTES_MAX = new Map([4, 5, 6, 7].map((code) => [code << 4, 256 << (2 * code)]));

/** Decodes exactly one frame, and verifies its checksums and sizes. */
export const decodeStandardLz4: StrictDecoder = ({ exports, heap }, start, end, capacity) => {
  if (end - start < 7 || heap.readUInt32LE(start) !== FRAME_MAGIC) return REFUSED;
  const flags = heap.readUInt8(start + 4);
  const blockBytesMax = BLOCK_BYTES_MAX.get(heap.readUInt8(start + 5));
  if ((flags & ~OPTIONAL_FLAGS) !== REQUIRED_FLAGS || blockBytesMax === undefined) return REFUSED;
  const descriptorBytes = flags & HAS_CONTENT_SIZE ? 10 : 2;
  const checksumBytes = flags & HAS_BLOCK_CHECKSUMS ? 4 : 0;
  const endMarkAt = end - (flags & HAS_CONTENT_CHECKSUM ? 8 : 4);
  let at = start + 4 + descriptorBytes + 1;
  if (at > endMarkAt || heap.readUInt32LE(endMarkAt) !== 0) return REFUSED;
  if (heap[at - 1] !== ((exports.xxh32(start + 4, descriptorBytes) >>> 8) & 255)) return REFUSED;

  let written = 0;
  while (at < endMarkAt) {
    const header = heap.readUInt32LE(at);
    const [blockAt, size] = [at + 4, header % UNCOMPRESSED_BLOCK];
    at = blockAt + size + checksumBytes;
    if (size > blockBytesMax || at > endMarkAt) return REFUSED;
    if (checksumBytes > 0 && heap.readInt32LE(at - 4) !== exports.xxh32(blockAt, size))
      return REFUSED;
    const room = Math.min(blockBytesMax, capacity - written);
    let added = REFUSED;
    if (header < UNCOMPRESSED_BLOCK)
      added = exports.decodeLz4Block(blockAt, size, end + written, room);
    else if (size <= room) added = heap.copy(heap, end + written, blockAt, blockAt + size);
    // Some decoders take an empty block for the end of the frame.
    if (added <= 0) return REFUSED;
    written += added;
  }
  if (flags & HAS_CONTENT_SIZE && heap.readBigUInt64LE(start + 6) !== BigInt(written))
    return REFUSED;
  if (flags & HAS_CONTENT_CHECKSUM && heap.readInt32LE(end - 4) !== exports.xxh32(end, written))
    return REFUSED;
  return written;
};
