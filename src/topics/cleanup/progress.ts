import type { Log } from "../../storage/log.ts";
import { type CompactedExtent, NOT_COMPACTED } from "../../storage/log-types.ts";

/** The log's next checkpoint saves this progress. */
export function noteProgress(log: Pick<Log, "compacted">, changes: Partial<CompactedExtent>): void {
  log.compacted = { ...(log.compacted ?? NOT_COMPACTED), ...changes };
}

/** Which tombstones of a topic have gone. */
export interface TombstoneBounds {
  /** No record here is deleted by a tombstone below this offset. */
  readonly cleanOffset: number;
  /** Those below this one have gone, or will soon. */
  readonly removedTombstonesEnd: number;
  /** A reader needs this `cleanOffset` to pass below `removedTombstonesEnd`, which is the default. See `RemovalStep.mark`. */
  readonly cleanOffsetMin?: number;
}

/** How far the replica here is compacted. */
export interface CompactionProgress extends CompactedExtent {
  /** Older records of a key may be gone below this offset, here or at another replica. */
  readonly endOffset: number;
  /** Bytes of the records that are not compacted yet. */
  readonly pendingBytes: number;
  /** The replica may still have copies of delayed records that are to be erased. */
  readonly isErasing?: boolean;
}
