// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import { crc32OfU64, crc32Range } from "../platform/crc32.ts";
import type { RecordBlock } from "./record-block.ts";

type Records = Omit<RecordBlock, "firstOffset" | "endOffset" | "isCompressed">;

/** The CRC-32 of a record's offset and append time, as 8 bytes each in little-endian order, followed by its bytes. */
export function checksumOfRecord(records: Records, at: number): number {
  const { bytes, starts, ends, offsets, appendTimesUs } = records;
  const seed = crc32OfU64(appendTimesUs[at]!, crc32OfU64(offsets[at]!));
  return crc32Range(bytes, starts[at]!, ends[at]!, seed);
}

/** Summarizes a sequence of records. The result does not depend on how they are divided into blocks. */
export class RecordSum {
  count = 0;
  /** The CRC-32 of the checksums of all records, as 8 bytes each in little-endian order. */
  checksum = 0;

  /** @param recordChecksum see {@link checksumOfRecord} */
  add(recordChecksum: number): void {
    this.count += 1;
    this.checksum = crc32OfU64(recordChecksum, this.checksum);
  }
}

/** Most offsets in a {@link SummedRange}. */
export const SUMMED_OFFSETS_MAX = 65_536;

/** The records that a range of offsets is expected to have. */
export interface SummedRange {
  readonly firstOffset: number;
  readonly endOffset: number;
  /** See {@link RecordSum}. */
  readonly checksum: number;
  /** A bit for each offset, the lowest bit first. Records at offsets whose bit is set do not count. It may end early. */
  readonly ignored: Uint8Array;
}

export function isIgnored({ firstOffset, ignored }: SummedRange, offset: number): boolean {
  const bit = offset - firstOffset;
  return ((ignored[bit >>> 3] ?? 0) & (1 << (bit & 7))) !== 0;
}
