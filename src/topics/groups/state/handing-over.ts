/* What a split does to a consumer group, and how the parent notes the outcomes of running jobs: see `handover.ts`. */

import { Handover } from "../handover.ts";
import { DEAD_LETTER, IN_FLIGHT, NO_DELIVERY } from "../open-record.ts";
import type { GroupData } from "./data.ts";

export function beginHandover(data: GroupData): void {
  // Otherwise the parent could accept a late settlement of a record that a child delivers again.
  for (const record of data.kept.values()) record.deliveryId = NO_DELIVERY;
  data.revision += 1;
  const handover = new Handover(data.counters.lastDeliveryId, data.nowMs);
  const running = data.openRecords().filter(({ status }) => status === IN_FLIGHT);
  for (const { offset, deliveryId } of running.sort((left, right) => left.offset - right.offset))
    handover.running.set(offset, {
      offset,
      deliveryId,
      foreign: undefined,
      forgetsIdAt: undefined,
    });
  data.handover = running.length > 0 ? handover : undefined;
}

/** Turns a copy of the parent's data into that of a child. The members and the past losses stay with the parent. */
export function becomeChild(data: GroupData): void {
  data.members.clear();
  data.leases.disown();
  data.overtaken = 0;
  data.packed.resetDiscardedCount();
  if (data.handover !== undefined) data.handover.isFrozen = true;
}

export function noteOutcomes(data: GroupData): void {
  const { handover, jobs } = data;
  if (handover === undefined || handover.isFrozen) return;
  for (const { offset, deliveryId, foreign, forgetsIdAt } of handover.running.values()) {
    if (data.recordAt(offset, deliveryId)?.status === IN_FLIGHT) continue;
    const record = data.kept.get(offset);
    const change = jobs.deferred.get(offset);
    const isCanceled =
      record === undefined
        ? jobs.endingAt(offset) === "canceled"
        : change !== undefined && change.dueMs === undefined;
    const openEnd = record?.status === DEAD_LETTER ? "dead-letter" : "waiting";
    const end = isCanceled ? "canceled" : record === undefined ? "done" : openEnd;
    const { attempts = 0, isPostponed = false, reason = "", readyMs = 0 } = record ?? {};
    handover.note({
      offset,
      end,
      attempts,
      isPostponed,
      reason,
      forgetsIdAt,
      readyMs: end === "waiting" ? readyMs : 0,
    });
    if (record === undefined) continue;
    if (foreign !== undefined) data.forget(record);
    else if (!handover.isMarked) record.deliveryId = NO_DELIVERY;
  }
}
