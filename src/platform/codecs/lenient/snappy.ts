// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte, and check their bounds before they read
import { MalformedBytesError, readVarint, type Varint, viewOf } from "../../../base/bytes.ts";
import { XERIAL_HEADER } from "../snappy.ts";
import { type Lz77Output, readLittleEndian } from "./lz77.ts";

const XERIAL_MAGIC = XERIAL_HEADER.subarray(0, 8);

const LITERAL = 0;
const NEAR_MATCH = 1;
/** The length of a literal from this value on is the number of bytes that hold the real length, plus 59. */
const LONG_LITERAL = 60;

/** Decodes one raw block, or blocks with the lengths of snappy-java before them. @throws MalformedBytesError */
export function decodeSnappy(source: Uint8Array, output: Lz77Output): void {
  if (!XERIAL_MAGIC.every((byte, at) => source[at] === byte)) {
    decodeBlock(source, 0, source.length, output);
    return;
  }
  const view = viewOf(source);
  for (let at = XERIAL_HEADER.length; at < source.length;) {
    const start = at + 4;
    at = start + (start > source.length ? 0 : view.getUint32(at));
    if (at > source.length) throw new MalformedBytesError("A block is truncated");
    decodeBlock(source, start, at, output);
  }
}

function decodeBlock(source: Uint8Array, start: number, end: number, output: Lz77Output): void {
  const declared: Varint = { value: 0, next: -1 };
  readVarint(source, start, declared);
  if (declared.next < 0 || declared.next > end)
    throw new MalformedBytesError("A block has no length");
  const expectedSize = output.size + declared.value;
  for (let at = declared.next; at < end;) {
    const tag = source[at++]!;
    const [kind, upper] = [tag & 3, tag >>> 2];
    if (kind === LITERAL) {
      const size = Math.max(0, upper - LONG_LITERAL + 1);
      const length = 1 + (size === 0 ? upper : readLittleEndian(source, at, size, end));
      output.literal(source, at + size, length, end);
      at += size + length;
    } else if (kind === NEAR_MATCH) {
      output.match(((tag >>> 5) << 8) | readLittleEndian(source, at, 1, end), 4 + (upper & 7));
      at += 1;
    } else {
      const size = 2 * (kind - 1);
      output.match(readLittleEndian(source, at, size, end), 1 + upper);
      at += size;
    }
  }
  if (output.size !== expectedSize)
    throw new MalformedBytesError("A block does not have the length that it declares");
}
