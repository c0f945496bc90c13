/* Drops what a split has given to other partitions from a consumer group. `delivery/pruner.ts` finds it. */

import { type Decoded, FLAG, INTEGER, listOf, struct, TEXT } from "../../../base/codec.ts";
import { OFFSETS } from "../commands.ts";
import { FOREIGN_JOB, type ForeignJob } from "../handover.ts";
import type { Lane } from "../lane.ts";
import type { GroupData } from "./data.ts";

/** The fields of the partition's command `prune`. */
export const PRUNING = struct({
  /** The foreign records. */
  offsets: OFFSETS,
  /** Those of them that are in flight. */
  running: listOf(FOREIGN_JOB),
  /** The lanes of one consumer group whose passed records are all foreign. */
  group: TEXT,
  lanes: listOf(INTEGER),
  /** Sets `Lineage.isPruned`. */
  isLast: FLAG,
});

export type PruneCommand = Decoded<typeof PRUNING>;

/** The part of a command that concerns one consumer group. */
export interface Pruning {
  /** The foreign records. */
  readonly offsets: readonly number[];
  /** Those of them that were in flight when they were read, by offset. */
  readonly running: ReadonlyMap<number, ForeignJob>;
  /** The lanes whose passed records are all foreign. */
  readonly lanes: readonly Lane[];
  readonly isLast: boolean;
}

/** No record counts as lost, canceled or done. One in flight is only marked. */
export function prune(data: GroupData, { offsets, running, lanes, isLast }: Pruning): void {
  const { handover } = data;
  for (const lane of lanes) {
    const state = data.lanes.get(lane);
    if (state !== undefined) data.lanes.setNext(state, -1);
  }
  for (const offset of offsets) {
    const record = data.kept.get(offset);
    if (record === undefined) data.jobs.defer(offset, undefined);
    else data.forget(record);
  }
  for (const [offset, foreign] of running) handover?.update(offset, { foreign });
  data.packed.drop(offsets);
  if (handover !== undefined) handover.isMarked = isLast;
  data.revision += 1;
  data.passed.reset();
  data.tombstones = undefined;
}
