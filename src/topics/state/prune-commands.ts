/* Step 6 of a split (ADR 109): drops the foreign records from the state, and holds back the commands that would use them. */

import { partitionOfKey } from "../../base/partitions.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import type { GroupCommand } from "../groups/commands.ts";
import type { PruneCommand } from "../groups/state/pruning.ts";
import { keyOfSchedule } from "../schedules/occurrences.ts";
import type { PartitionData } from "./partition-data.ts";
import type { Lineage } from "./splits.ts";

/** The service tries again after this reason. */
export const NOT_PRUNED: Refusal = refuse("NOT_LEADER", {});

export function prune(data: PartitionData, command: PruneCommand): { readonly kind: "pruned" } {
  const { delays, groups, lineage, schedules } = data;
  if (lineage?.isPruned !== false) return { kind: "pruned" };
  const { offsets, group, lanes, isLast } = command;
  const running = new Map(command.running.map((job) => [job.offset, job]));
  groups.prune((name) => ({ offsets, running, lanes: name === group ? lanes : [], isLast }));
  for (const offset of offsets) delays.waiting.remove(offset);
  if (isLast) {
    schedules.drop((name) => isForeignSchedule(lineage, name));
    data.lineage = { ...lineage, isPruned: true };
  }
  return { kind: "pruned" };
}

/** A schedule belongs to the partition of its occurrences. */
export function isForeignSchedule(lineage: Lineage | undefined, name: string): boolean {
  const count = lineage?.splits.at(-1)?.count;
  return count !== undefined && partitionOfKey(keyOfSchedule(name), count) !== lineage?.partition;
}

/** Whether a command of a consumer group may be applied while the state still lists foreign records. */
export function precedesPruning(command: GroupCommand, { settings }: PartitionData): boolean {
  switch (command.kind) {
    case "tick":
    case "settle":
      return true;
    case "create-group":
    case "update-group":
    case "delete-group":
    case "move-group":
    case "rewind-group":
      // A request from before the split would miss the children.
      return command.partitionCount === settings.partitions;
    default:
      return false;
  }
}
