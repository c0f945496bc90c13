/*
 * A restore to a time between two backups takes its state from the earlier one, but also restores later tombstones. The
 * archive may still have the records that those have erased. So the state gets the erasure point of the later backup, and
 * the restored topic hides and erases these records as it does for any other restore (`topics/state/erasure-point.ts`).
 */

import { repeatedFrom } from "../../topics/state/erasure-point.ts";
import { decodePartitionData, encodePartitionData } from "../../topics/state/partition-data.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import type { ArchivedState } from "../format/heads.ts";

/** @param state is complete, or an outline. It is returned as it is if `later` erases nothing more below `endOffset` */
export function withLaterErasure(
  state: ArchivedState,
  later: ArchivedState,
  endOffset: number,
): ArchivedState {
  const { keyErasure } = orderOf(later.bytes, later.nextOffset);
  if (keyErasure.endOffset === 0) return state;
  const data = decodePartitionData(state.bytes);
  const isFurther = Math.min(keyErasure.endOffset, endOffset) > data.keyErasure.endOffset;
  if (!isFurther && repeatedFrom(data.keyErasure, keyErasure) >= endOffset) return state;
  return { ...state, bytes: encodePartitionData({ ...data, keyErasure }, "backup") };
}
