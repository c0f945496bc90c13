import type { ArchivedBlock, CapturedPartition } from "../../storage/record-block.ts";

/** Where a partition is read from: a replica here, or a server that is called. */
export interface PartitionSource {
  capture(): Promise<CapturedPartition>;
  /** Some of the records from `firstOffset` on, all below `endOffset`. */
  read(firstOffset: number, endOffset: number): Promise<ArchivedBlock>;
  /** Is awaited before archived parts of this size are merged in memory. */
  beforeMerge?(bytes: number): Promise<void>;
}
