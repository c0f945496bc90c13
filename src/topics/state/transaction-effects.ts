/* Stages the effects of a native transaction in a participant, and carries them out at its commit. This is deterministic. */

import { type Refusal, refuse } from "../definitions/errors.ts";
import type { TransactionSettlement } from "../groups/commands.ts";
import { planHold } from "../groups/strict-settlement.ts";
import { RECORD_IDS_MAX } from "../producers/record-ids.ts";
import { type BatchAnnotations, forEachAppended } from "../records/annotations.ts";
import type { DuplicateRecord } from "../records/appends.ts";
import type { TransactionCommand, TransactionKey } from "../transactions/commands.ts";
import { exceeded, pending } from "../transactions/errors.ts";
import type { Effects, StagedEffects } from "../transactions/staged.ts";
import type { PartitionData } from "./partition-data.ts";

/** Whether a record repeats the ID of an open one depends on the outcome of that one's transaction. */
export function refusalOfIds(
  staged: StagedEffects,
  { ids }: BatchAnnotations,
  isInTransaction: boolean,
): Refusal | undefined {
  if (staged.hasAnyId(ids)) {
    const why = "an open transaction has a record with the same ID";
    return refuse("TRANSACTION_PENDING", { why, outcome: "none" });
  }
  if (isInTransaction && staged.idCount + ids.length > RECORD_IDS_MAX)
    return exceeded("record IDs in open transactions", RECORD_IDS_MAX);
  return undefined;
}

interface AnnotatedAppend {
  readonly annotations: BatchAnnotations;
  readonly firstOffset: number;
  readonly duplicates: readonly DuplicateRecord[] | undefined;
  /** The time of its IDs. */
  readonly timeUs: number;
}

/** Stages the IDs and due times of a batch that was appended in a transaction. */
export function stageAnnotations(
  staged: StagedEffects,
  key: TransactionKey,
  { annotations, firstOffset, duplicates, timeUs }: AnnotatedAppend,
): void {
  const ids: Effects["ids"][number][] = [];
  const delays: Effects["delays"][number][] = [];
  // The hash must not refer to the entry's buffer, which is reused.
  forEachAppended(annotations.ids, firstOffset, duplicates, ({ hash }, offset) =>
    ids.push({ hash: Uint8Array.from(hash), offset, timeUs, owner: annotations.owner }),
  );
  forEachAppended(annotations.dueTimes, firstOffset, duplicates, ({ dueUs }, offset) =>
    delays.push({ offset, dueUs }),
  );
  if (ids.length + delays.length > 0) staged.stage(key, { ids, delays });
}

/** At most one transaction may settle a record, so a second one must wait for the outcome of the first. */
export function refusalOfSettlement(
  staged: StagedEffects,
  { deliveries }: TransactionSettlement,
): Refusal | undefined {
  const isHeld = deliveries.some(({ deliveryId, offsets }) =>
    offsets.some((offset) => staged.isHeld(offset, deliveryId)),
  );
  return isHeld ? pending("an open transaction settles the same record") : undefined;
}

/** Keeps delivered records in flight until their transaction ends, so that its commit is certain to finish them. */
export function hold(
  data: PartitionData,
  { enlistment, settlement }: TransactionCommand<"hold">,
  clockUs: number,
): Refusal | undefined {
  if (data.restore?.isDone === false) return refuse("TOPIC_RESTORING", {});
  if (data.staged.of(enlistment.key)?.held !== undefined) return undefined;
  const { group } = settlement;
  const found = data.groups.get(group);
  if (found === undefined) return refuse("GROUP_NOT_FOUND", { group });
  const deliveries = planHold(found.state, settlement);
  if (!Array.isArray(deliveries)) return refuse("LEASE_LOST", { group, ...deliveries });
  const refusal =
    refusalOfSettlement(data.staged, settlement) ??
    data.transactions.refusalOf(enlistment) ??
    data.transactions.join(enlistment, clockUs);
  if (refusal !== undefined) return refusal;
  data.groups.resume(found, deliveries);
  data.staged.stage(enlistment.key, { held: { group, deliveries } });
  return undefined;
}

export function endEffects(
  data: PartitionData,
  { key, isCommitted }: TransactionCommand<"end">,
): void {
  data.endedIds.endTransaction(key, isCommitted);
  const effects = data.staged.take(key);
  if (effects === undefined || !isCommitted) return;
  const { delays, held, ids } = effects;
  for (const { offset, dueUs } of delays) data.delays.insert(offset, dueUs);
  data.ids.insert(ids);
  if (held === undefined) return;
  // No record is required, because its member may have settled it as done meanwhile. The group may have been deleted too.
  const deliveries = held.deliveries.map(({ deliveryId, offsets }) => ({
    deliveryId,
    offsets: [],
    earlierOffsets: offsets,
  }));
  data.groups.finish({ group: held.group, deliveries });
}
