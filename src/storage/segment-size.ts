import { batchFrameOf } from "./batches/batch-frame.ts";
import { UNCOMPRESSED } from "./batches/kafka-format.ts";
import { decodedBytesOf } from "./batches/stored-batch.ts";
import { type FrameBatch, sizeOfFrames } from "./frame.ts";
import type { SegmentExtent } from "./log-types.ts";
import type { StoreSize } from "./segment-index.ts";

export const EMPTY: StoreSize = { records: 0, bytes: 0 };

/** The size of a new segment that may get batch frames and runs. */
export const EMPTY_WITH_BATCHES: StoreSize = {
  ...EMPTY,
  batches: { frames: 0, decodedBytes: 0, uncompressedBytes: 0 },
};

export function sizeOfExtent({ batches, records, storeBytes }: SegmentExtent): StoreSize {
  return { records, bytes: storeBytes, ...(batches && { batches }) };
}

/** Whether the segment has batch frames, and not only the ability to take them, which a copy with runs has too. */
export function hasBatchFrames({ batches, bytes }: StoreSize): boolean {
  return batches !== undefined && batches.decodedBytes !== bytes;
}

/** @param isFinal compression has considered these frames, so they do not count as uncompressed */
export function grownBy(size: StoreSize, added: FrameBatch, isFinal = false): StoreSize {
  const length = sizeOfFrames(added);
  const [records, bytes] = [size.records + added.count, size.bytes + length];
  if (size.batches === undefined) return { records, bytes };
  const batch = added.isBatch
    ? batchFrameOf(added.bytes, added.firstOffset, added.body)?.batch
    : undefined;
  const isCompressed = isFinal || (batch !== undefined && batch.codec !== UNCOMPRESSED);
  const batches = {
    frames: size.batches.frames + added.ends.length,
    decodedBytes:
      size.batches.decodedBytes + (batch === undefined ? length : decodedBytesOf(batch)),
    uncompressedBytes: size.batches.uncompressedBytes + (isCompressed ? 0 : length),
  };
  return { records, bytes, batches };
}
