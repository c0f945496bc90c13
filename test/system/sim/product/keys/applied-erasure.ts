import { ERASE_OFF, ERASE_ON } from "../../../../../src/base/setting-definitions.ts";
import { markedEndOf, unmarkedEndOf } from "../../../../../src/topics/state/erasure-point.ts";
import type { PartitionState } from "../../../../../src/topics/state/partition-state.ts";

/** The fields of a `Moment` about the erasure of keys, as one replica has applied them. */
export function erasureOf({
  keyErasure,
  settings: { eraseDeletedKeys = ERASE_OFF },
}: PartitionState) {
  return {
    erasesKeys: eraseDeletedKeys !== ERASE_OFF,
    erasesAll: eraseDeletedKeys === ERASE_ON,
    erasedTo: keyErasure.endOffset,
    markedTo: markedEndOf(keyErasure),
    unmarkedTo: unmarkedEndOf(keyErasure),
    postponed: keyErasure.postponed ?? [],
  };
}
