import { REFUSED, type StrictDecoder } from "./codec-module.ts";

/** Begins the framing of snappy-java: eight magic bytes, its version, and the oldest version that can read it. */
export const XERIAL_HEADER = Buffer.from("\x82SNAPPY\0\0\0\0\x01\0\0\0\x01", "latin1");

/** Decodes one raw block, or independent blocks in the framing of snappy-java. */
export const decodeStandardSnappy: StrictDecoder = ({ exports, heap }, start, end, capacity) => {
  let at = start + XERIAL_HEADER.length;
  // With other versions, the header is refused as a raw block, because that would begin with a match.
  if (at > end || XERIAL_HEADER.compare(heap, start, at) !== 0)
    return exports.decodeSnappyBlock(start, end - start, end, capacity);
  let written = 0;
  while (at < end) {
    if (at + 4 > end) return REFUSED;
    const [blockAt, size] = [at + 4, heap.readUInt32BE(at)];
    at = blockAt + size;
    if (at > end) return REFUSED;
    const added = exports.decodeSnappyBlock(blockAt, size, end + written, capacity - written);
    if (added <= 0) return REFUSED;
    written += added;
  }
  return written;
};
