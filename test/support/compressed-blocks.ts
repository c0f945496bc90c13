import { ByteWriter, concat, writeU32 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/platform/crc32.ts";
import { blockHeader, decompressBlock } from "../../src/storage/record-block.ts";

/** The same records as a block of version 2 from another writer. @param declared replaces fields of its header */
export function compressedBy(
  block: Uint8Array,
  compress: (content: Uint8Array) => Uint8Array,
  declared: Partial<ReturnType<typeof blockHeader>> = {},
): Uint8Array {
  const plain = decompressBlock(block);
  const { firstOffset, endOffset, count, contentBytes, contentStart } = {
    ...blockHeader(plain),
    ...declared,
  };
  const header = new ByteWriter().u32(0).u8(2);
  for (const field of [firstOffset, endOffset - firstOffset, count, contentBytes])
    header.varint(field);
  const bytes = concat([header.finish(), compress(plain.subarray(contentStart))]);
  writeU32(bytes, 0, crc32(bytes.subarray(4)));
  return bytes;
}
