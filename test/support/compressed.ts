/** Builds LZ4, snappy and zstd input piece by piece, including input that no compressor would write. */
import assert from "node:assert/strict";
import { loadCodecs } from "../../src/platform/codecs/codec-module.ts";

/** A string stands for its bytes in Latin-1, and a number for one byte. */
export function join(...parts: readonly (string | number | Uint8Array)[]): Buffer {
  return Buffer.concat(
    parts.map((part) => {
      if (typeof part === "string") return Buffer.from(part, "latin1");
      return typeof part === "number" ? Buffer.of(part) : part;
    }),
  );
}

export function little(value: number, size: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes.subarray(0, size);
}

/** The frames of real clients in `clients/kafka/steps.ts` verify this hash. */
function xxh32(bytes: Uint8Array): Buffer {
  const { decoderAt, exports, heap } =
    loadCodecs().module ?? assert.fail("The codecs cannot be loaded");
  heap.set(bytes, decoderAt);
  return little(exports.xxh32(decoderAt, bytes.length) >>> 0, 4);
}

/** A block that is a string is not compressed. `content` provides the declared size and checksum. */
export function lz4Frame(
  blocks: readonly (Uint8Array | string)[],
  { flags = 0x60, sizeCode = 0x40, content = "" } = {},
): Buffer {
  const descriptor = join(flags, sizeCode, flags & 8 ? little(content.length, 8) : "");
  const framed = blocks.map((block) => {
    const header = little(block.length + (typeof block === "string" ? 2 ** 31 : 0), 4);
    return join(header, block, flags & 16 ? xxh32(join(block)) : "");
  });
  const header = join(little(0x184d2204, 4), descriptor, xxh32(descriptor).readUInt8(1));
  return join(header, ...framed, little(0, 4), flags & 4 ? xxh32(join(content)) : "");
}

export function xerial(blocks: readonly Uint8Array[], version = 1): Buffer {
  const framed = blocks.map((block) => join(little(block.length, 4).reverse(), block));
  return join("\x82SNAPPY\0", "\0\0\0", version, "\0\0\0\x01", ...framed);
}

/** A block that is a string is not compressed. The default header has only a window of 1 KiB. */
export function zstdFrame(blocks: readonly (Uint8Array | string)[], header = join(0, 0)): Buffer {
  const framed = blocks.map((block, at) => {
    const bits = (typeof block === "string" ? 0 : 4) + Number(at === blocks.length - 1);
    return join(little(8 * block.length + bits, 3), block);
  });
  return join(little(0xfd2fb528, 4), header, ...framed);
}
