import { MalformedBytesError } from "../../base/bytes.ts";
import type { RecordBlock } from "../../storage/record-block.ts";
import {
  type KeyErasure,
  NO_KEY_ERASURE,
  waitingRangeOf,
} from "../../topics/state/erasure-point.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import type { Lineage } from "../../topics/state/splits.ts";

/**
 * Compaction, or the erasure of deleted keys, had removed records from `first` on before the archive read them. The records
 * that superseded them are below `end`. So the archived records below an offset between the two may lack the latest record of a key.
 */
export type CompactedRange = readonly [first: number, end: number];

/** Each head has all ranges. Beyond this count the oldest ones are merged, which only makes restores stricter. */
const RANGES_MAX = 1_024;

/** Adds a range that begins after all others begin. */
export function withRange(
  ranges: readonly CompactedRange[],
  range: CompactedRange,
): readonly CompactedRange[] {
  const last = ranges.at(-1);
  if (last !== undefined && range[0] < last[1]) {
    return [...ranges.slice(0, -1), [last[0], Math.max(last[1], range[1])]];
  }
  const [oldest, second, ...others] = ranges;
  if (oldest === undefined || second === undefined || ranges.length < RANGES_MAX) {
    return [...ranges, range];
  }
  return [[oldest[0], second[1]], ...others, range];
}

/** The ranges to assume for records that an earlier release archived: it did not record any. */
export function assumedRanges(compactedTo: number): readonly CompactedRange[] {
  return compactedTo > 0 ? [[0, compactedTo]] : [];
}

/** The first offset of a block, from `from` on, whose record was removed; the block's end if there is none. */
export function firstRemoved({ offsets, firstOffset, endOffset }: RecordBlock, from = 0): number {
  let next = Math.max(from, firstOffset);
  for (const offset of offsets) {
    if (offset > next) break;
    if (offset === next) next += 1;
  }
  return Math.min(next, endOffset);
}

/** What a captured state says about the order of a topic's records. */
export interface RecordOrder {
  /** In the topic's own compaction, only records below this offset have superseded others. */
  readonly compactedTo: number;
  /** The topic was restored with gaps below `gapEnd`. Any restored record, up to `end`, may have superseded those. */
  readonly inherited?: { readonly gapEnd: number; readonly end: number };
  /** Tombstones below this offset may be removed. Undefined: the state cannot be read. */
  readonly marksBefore: number | undefined;
  /** Identifies the last erasure of copies of delayed records. Absent if there was none. */
  readonly erasureId?: number;
  /** Unlike compaction, it leaves the other keys their histories. */
  readonly keyErasure: KeyErasure;
  /** The offset after the last copy of a delayed record. */
  readonly copiesEnd: number;
  /** No tombstone below this offset has yet to erase its key. */
  readonly erasedEnd: number;
  /** Offsets at which append times were set back. Between them they never fall. */
  readonly timeResets: readonly number[];
  /** The topic was restored: its records may be older than the topic itself. */
  readonly isRestored: boolean;
  /** Until the next reset, no later record has an earlier time. Undefined: the state cannot be read. */
  readonly lastAppendTimeUs: number | undefined;
  /** Absent if the partition has not come from a split, or if the state cannot be read. */
  readonly lineage?: Lineage;
}

/** Only records below the returned offset have superseded those that are missing from `removed` on. */
export function supersededTo(order: RecordOrder, removed: number): number {
  const { compactedTo, keyErasure, inherited } = order;
  const isInherited = inherited !== undefined && removed < inherited.gapEnd;
  return Math.max(compactedTo, keyErasure.endOffset, isInherited ? inherited.end : 0);
}

/** Assumes the worst for a state that only a newer version can read, so that its topic can still be backed up. */
export function orderOf(state: Uint8Array, nextOffset: number): RecordOrder {
  try {
    const decoded = PartitionState.decode(state);
    const { compaction, delays, timeResets, restore, orphanErasure, keyErasure } = decoded;
    const { restoredEndMax, lastAppendTimeUs = 0 } = decoded;
    const compactedTo = compaction.endOffset;
    const marksBefore = Math.max(
      compaction.removedTombstonesEnd,
      decoded.tombstoneRemoval.removed.mark,
    );
    const isRestored = restore !== undefined;
    const erased = orphanErasure.id > 0 && { erasureId: orphanErasure.id };
    return {
      ...erased,
      ...(decoded.lineage && { lineage: decoded.lineage }),
      ...(restore && { inherited: { gapEnd: restore.gapEnd, end: restoredEndMax } }),
      compactedTo,
      marksBefore,
      keyErasure,
      copiesEnd: delays.copies.end,
      erasedEnd: Math.min(keyErasure.endOffset, waitingRangeOf(decoded)?.from ?? nextOffset),
      timeResets,
      isRestored,
      lastAppendTimeUs,
    };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    const unknown = { marksBefore: undefined, lastAppendTimeUs: undefined };
    return {
      compactedTo: nextOffset,
      keyErasure: NO_KEY_ERASURE,
      copiesEnd: nextOffset,
      erasedEnd: 0,
      timeResets: [],
      isRestored: true,
      ...unknown,
    };
  }
}
