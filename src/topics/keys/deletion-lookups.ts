/* The leader's search for the tombstones that have ended record IDs, but that `EndedIds` may lack (ADR 54). */

import { type RecordSpans, spansOf } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { type DeletionLookup, type FoundId, nameOfHash } from "../records/annotations.ts";
import { endableKeyOf, hashOfDeletedKey } from "../records/id-hashes.ts";
import { erasesKeys, erasingRangeOf } from "../state/erasure-point.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { restoredTombstonesEnd } from "../state/restore-point.ts";
import type { Tombstones } from "./tombstones.ts";

/** The state does not show whether an ID below this offset has ended. A restore has noted no tombstones. */
export function undecidedEndOf(state: PartitionState): number {
  return Math.max(state.endedIds.forgottenEnd, erasesKeys(state) ? state.restoredEndMax : 0);
}

/** Whether the state alone shows that the ID at `offset`, which the record at `index` repeats, has ended. */
export function isEndedInState(
  { endedIds }: PartitionState,
  records: RecordSpans,
  { index, offset }: Pick<FoundId, "index" | "offset">,
): boolean {
  const key = endedIds.isUnused ? undefined : endableKeyOf(records, index);
  return key !== undefined && endedIds.offsetOf(nameOfHash(hashOfDeletedKey(key))) > offset;
}

/** It waits for the key index. @param found the IDs that `records` repeat */
export async function lookUpDeletions(
  { state, tombstones }: { readonly state: PartitionState; readonly tombstones: Tombstones },
  records: RecordSpans,
  found: readonly FoundId[],
): Promise<DeletionLookup> {
  const endOffset = state.stableOffset;
  // The log may have lost a forgotten tombstone. An ID that wrongly counted would drop a record, so those IDs end early.
  const { startOffset, compaction, restore, tombstoneRemoval } = state;
  const removedEnd = Math.max(
    startOffset,
    compaction.removedTombstonesEnd,
    tombstoneRemoval.removed.before,
  );
  const forgottenEnd = Math.min(removedEnd, state.endedIds.forgottenEnd);
  const unknownEnd = Math.max(forgottenEnd, restoredTombstonesEnd(restore));
  const endedOffsets: number[] = [];
  const [keys, offsets] = [[] as Uint8Array[], [] as number[]];
  for (const id of found) {
    const key = endableKeyOf(records, id.index);
    if (key === undefined) continue;
    if (id.offset < unknownEnd || isEndedInState(state, records, id)) endedOffsets.push(id.offset);
    else {
      keys.push(key);
      offsets.push(id.offset);
    }
  }
  if (keys.length === 0) return { endOffset, endedOffsets };
  const from = offsets.reduce((lowest, offset) => Math.min(lowest, offset)) + 1;
  const range = { ...erasingRangeOf(state), from: Math.max(from, state.startOffset) };
  const follows = await tombstones.follow(spansOf(keys), offsets, range);
  const deleted = offsets.filter((_, at) => elementAt(follows, at));
  return { endOffset, endedOffsets: endedOffsets.concat(deleted) };
}
