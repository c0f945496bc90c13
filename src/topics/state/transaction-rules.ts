/* Applies the commands of transactions to a topic's state. Like all of `PartitionState.apply`, this is deterministic. */

import { assert } from "../../base/errors.ts";
import { type Refusal, refuse } from "../definitions/errors.ts";
import type { KafkaOffsetVerdict } from "../groups/kafka-offsets.ts";
import type { Enlistment, TransactionCommand } from "../transactions/commands.ts";
import { pending } from "../transactions/errors.ts";
import {
  addPartitions,
  decide,
  deleteId,
  forceAbort,
  type IdOutcome,
  initProducer,
} from "../transactions/kafka-rules.ts";
import { FETCHED_US_MAX } from "../transactions/split-transactions.ts";
import { type PartitionData, removableEndOf } from "./partition-data.ts";
import { splitOffsetOf } from "./splits.ts";
import { endEffects, hold, refusalOfSettlement } from "./transaction-effects.ts";

export type TransactionOutcome =
  | { readonly kind: "done" }
  | { readonly kind: "kafka-offset"; readonly verdict: KafkaOffsetVerdict }
  | IdOutcome;

const DONE = { kind: "done" } as const;

/** @param term that of the command's entry */
export function applyTransactionCommand(
  data: PartitionData,
  command: TransactionCommand,
  clockUs: number,
  term: number,
): TransactionOutcome {
  switch (command.kind) {
    case "end":
      endEffects(data, command);
      data.splitTransactions.end(command.key, command.isCommitted);
      for (const offset of data.transactions.end(command.key, command.isCommitted, clockUs)) {
        data.kafkaOffsets.commit(offset, clockUs);
        data.transactions.supersede(offset);
      }
      return DONE;
    case "passed-on":
      data.splitTransactions.forget(command.key);
      return DONE;
    case "stage-offset":
      return stageOffset(data, command, clockUs);
    case "hold":
      return hold(data, command, clockUs) ?? DONE;
    case "pack-producers":
      data.kafkaProducers.pack(command.countMax, data.transactions);
      return DONE;
    case "erase-aborted":
      return eraseAborted(data, command.endOffset);
    case "forget-aborted":
      return forgetAborted(data, command.endOffset);
    case "commit":
      // A leader in between may have told a participant that the transaction is aborted.
      if (command.term !== term) return pending("its coordinator has changed");
      return commit(data, command, clockUs);
    case "complete":
      data.decisions.complete(command.number);
      return DONE;
    case "barrier":
      return DONE;
    case "expire-ids":
      data.decisions.expire(command.beforeUs, clockUs);
      data.transactionalIds.expire(command.beforeUs);
      return DONE;
    case "keep-id": {
      const { id, number, replacesOldestId } = command;
      return data.decisions.keep({ id, number, timeUs: clockUs }, replacesOldestId) ?? DONE;
    }
    case "init-producer":
      return initProducer(data, command, clockUs);
    case "add-partitions":
      return addPartitions(data, command, clockUs);
    case "decide":
      return decide(data, command, clockUs);
    case "force-abort":
      return forceAbort(data, command, clockUs);
    case "delete-id":
      return deleteId(data, command.name);
  }
}

/** Why records cannot be appended in this transaction; undefined if they can. */
export function refusalOfAppend(data: PartitionData, enlistment: Enlistment): Refusal | undefined {
  // A transaction that has only staged an offset is open too, but holds up no reader yet.
  if (data.settings.transactions === 0 && !data.transactions.hasRecords(enlistment.key))
    return refuse("TRANSACTIONS_DISABLED", {});
  return data.transactions.refusalOfRecords(enlistment);
}

function stageOffset(
  data: PartitionData,
  { enlistment, pending: offset }: TransactionCommand<"stage-offset">,
  clockUs: number,
): TransactionOutcome {
  if (data.restore?.isDone === false) return refuse("TOPIC_RESTORING", {});
  const refusal = data.transactions.refusalOf(enlistment);
  if (refusal !== undefined) return refusal;
  const verdict = data.kafkaOffsets.judge({ ...offset, committed: offset });
  if (verdict !== undefined) return { kind: "kafka-offset", verdict };
  const mayHaveForeign = mayHaveFetchedForeign(data, offset.group, clockUs);
  if (mayHaveForeign && data.splitTransactions.mustRewind(offset.group, enlistment.key))
    return refuse("PARTITION_REQUIRED", {});
  return (
    data.transactions.stage(enlistment, offset, clockUs) ?? {
      kind: "kafka-offset",
      verdict: "done",
    }
  );
}

/** Whether a Kafka group may still have records that it has fetched from this parent before the split. */
export function mayHaveFetchedForeign(
  data: Readonly<
    Pick<PartitionData, "kafkaOffsets" | "lineage" | "splitTransactions" | "startOffset">
  >,
  group: string,
  clockUs: number,
): boolean {
  const { splitUs } = data.splitTransactions;
  if (splitUs === 0) return false;
  const { offset = data.startOffset, commitTimeUs = clockUs } = data.kafkaOffsets.get(group) ?? {};
  return offset < splitOffsetOf(data.lineage) && commitTimeUs - splitUs <= FETCHED_US_MAX;
}

function eraseAborted(data: PartitionData, endOffset: number): TransactionOutcome {
  if (endOffset > removableEndOf(data)) return refuse("OFFSET_OUT_OF_RANGE", { offset: endOffset });
  data.transactions.abortedErasedEnd = Math.max(data.transactions.abortedErasedEnd, endOffset);
  // Replicas erase at different times, so no condition may depend on these records any more.
  data.conflictFloor = Math.max(data.conflictFloor, endOffset);
  return DONE;
}

function forgetAborted({ transactions }: PartitionData, endOffset: number): TransactionOutcome {
  if (endOffset > transactions.abortedErasedEnd)
    return refuse("OFFSET_OUT_OF_RANGE", { offset: endOffset });
  transactions.forgottenEnd = Math.max(transactions.forgottenEnd, endOffset);
  assert(
    transactions.forgottenEnd <= transactions.abortedErasedEnd,
    "Aborted records are forgotten up to offset %s before they are erased",
    transactions.forgottenEnd,
  );
  transactions.forgetAborted(endOffset);
  return DONE;
}

/** The settlement and the decision are one step, so no lease has to be held for a transaction. */
function commit(data: PartitionData, command: TransactionCommand<"commit">, clockUs: number) {
  const { id, number, partitionIds, settlement } = command;
  if (data.restore?.isDone === false) return refuse("TOPIC_RESTORING", {});
  if (!data.decisions.mayCommit(id, number)) return pending("it was committed already");
  if (settlement !== undefined) {
    const refusal = refusalOfSettlement(data.staged, settlement) ?? data.groups.finish(settlement);
    if (refusal !== undefined) return refusal;
    data.transactions.lastUseUs = clockUs;
  }
  data.decisions.add({ number, isCommitted: true, partitionIds });
  data.decisions.remember({ id, number, timeUs: clockUs }, command.replacesOldestId);
  return DONE;
}
