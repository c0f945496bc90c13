/* What a split does to the state of a parent, and the state with which each child begins (ADR 109). */

import { assert } from "../../base/errors.ts";
import { PARTITION_COUNT_MAX } from "../../base/partitions.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import { PARTITIONED_BY_KEY } from "../definitions/settings.ts";
import type { GroupCommand } from "../groups/commands.ts";
import { KafkaProducerTable } from "../producers/kafka-producers.ts";
import { ProducerTable } from "../producers/producers.ts";
import { DecisionTable } from "../transactions/decisions.ts";
import type { CommandOf } from "./commands.ts";
import { newPartitionData, type PartitionData } from "./partition-data.ts";

/** `isRepeated`: the partition had been split already, and nothing has changed. */
export type SplitOutcome = { readonly kind: "split"; readonly isRepeated: boolean } | Refusal;

/** Makes the partition the parent of a split. The children begin with the resulting state: see {@link childOf}. */
export function split(
  data: PartitionData,
  { partition, count, clockUs }: CommandOf<"split">,
  raftIndex: number,
  raftTerm: number,
): SplitOutcome {
  const countBefore = data.settings.partitions ?? 1;
  if (count <= countBefore) return { kind: "split", isRepeated: true };
  if (count % countBefore !== 0 || count > PARTITION_COUNT_MAX || partition >= countBefore)
    return refuse("FIELD_INVALID", { field: "partitions" });
  const splits = [...(data.lineage?.splits ?? []), { offset: data.nextOffset, countBefore, count }];
  data.lineage = { partition, splits, raftIndex, raftTerm, isPruned: false };
  data.splitTransactions.split(data.transactions.open(), countBefore, clockUs);
  data.groups.split();
  data.settings = {
    ...data.settings,
    ...(countBefore === 1 && { grownFromOne: "" }),
    partitions: count,
    partitioning: PARTITIONED_BY_KEY,
  };
  return { kind: "split", isRepeated: false };
}

/** Returns every field of a child. It reuses and changes the tables of `parent`, which is a copy of the state at the split. */
export function childOf(parent: PartitionData, partition: number): PartitionData {
  const { lineage } = parent;
  assert(lineage !== undefined, "A child would begin with a state from before its split");
  const unused = newPartitionData(parent);
  parent.groups.becomeChild();
  parent.delays.removedCount = 0;
  return {
    ...parent,
    lineage: { ...lineage, partition },
    // A producer numbers its batches for each partition.
    producers: new ProducerTable(),
    kafkaProducers: new KafkaProducerTable(),
    decisions: new DecisionTable(),
    splitTransactions: unused.splitTransactions,
    // Running jobs end in the parent, also in a transaction.
    staged: parent.staged.withoutHolds(),
    archived: unused.archived,
  };
}

/** Whether the command is a step of a handover that counts as a use by a transaction: see `groups/handover.ts`. */
export function concernsCuts(change: GroupCommand, hasTransactions: boolean): boolean {
  if (change.kind === "end-handover") return hasTransactions;
  return change.kind === "take-over" && change.outcomes.some((one) => one.isTransactional);
}
