/* Applies the settlements of a consumer group's members. */

import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_FAILED_PERMANENTLY,
  OUTCOME_POSTPONED,
  OUTCOME_RENEWED,
  type SettleCommand,
  type Settlement,
} from "../commands.ts";
import { ownLane } from "../lanes.ts";
import { NOTHING_SETTLED, type SettledCall } from "../members.ts";
import { DEAD_LETTER, DONE, IN_FLIGHT } from "../open-record.ts";
import { decideRetry } from "../retry-rules.ts";
import { type GroupData, NO_SINGLES } from "./data.ts";
import { cancelIfRequested, makeDeadLetter, takeBack } from "./returns.ts";

/** A response lists at most this many lost offsets, and only counts the others. */
export const LOST_MAX = 100;

export interface Settled extends SettledCall {
  /** When the first of the renewed leases expires, by the groups' clock. */
  readonly leaseEndMs: number | undefined;
}

export function settle(
  data: GroupData,
  { member: name, sequence, isReceive, settlements }: SettleCommand,
): Settled | undefined {
  const member = data.members.get(name);
  const last = (isReceive ? member?.settledByReceive : member?.settledBySettle) ?? NOTHING_SETTLED;
  if (sequence !== 0 && sequence < last.sequence) return undefined;
  const isRepeated = sequence !== 0 && sequence === last.sequence;
  const settled = isRepeated ? last : settleAll(data, sequence, settlements);
  if (!isRepeated && sequence !== 0) remember(data, name, isReceive, settled);
  return { ...settled, leaseEndMs: data.leases.renewedEnd(settlements) };
}

function settleAll(
  data: GroupData,
  sequence: number,
  settlements: readonly Settlement[],
): SettledCall {
  const lost: number[] = [];
  const { cancelRequests } = data;
  // Such a record is canceled as soon as an earlier one of its lane comes back. Giving it back afterwards is not late.
  const canceled =
    cancelRequests.size > 0 ? new Set(cancelRequests.offsetsIn(settlements)) : undefined;
  for (const settlement of settlements) {
    const { deliveryId, outcome } = settlement;
    if (data.handover?.freezes(deliveryId)) {
      for (const offset of settlement.offsets) lost.push(offset);
      continue;
    }
    if (outcome === OUTCOME_RENEWED && data.isRenewable(deliveryId))
      data.leases.renew(deliveryId, data.counters.nowMs + data.settings.leaseMs);
    if (outcome === OUTCOME_DONE) finishAll(data, settlement, lost);
    else {
      for (const offset of settlement.offsets) {
        if (settleOne(data, offset, settlement)) continue;
        if (outcome === OUTCOME_RENEWED || !canceled?.has(offset)) lost.push(offset);
      }
    }
  }
  const lostCount = lost.length;
  if (lostCount > 0) lost.sort((left, right) => left - right);
  return { sequence, lost: lostCount > LOST_MAX ? lost.slice(0, LOST_MAX) : lost, lostCount };
}

/** Finishes records that are done, and adds those that come too late to `lost`. This is the hot path. */
function finishAll(data: GroupData, { deliveryId, offsets }: Settlement, lost: number[]): void {
  const { records = [], singles = NO_SINGLES } = data.leases.get(deliveryId) ?? {};
  const lostBefore = lost.length;
  let atSingle = 0;
  let at = 0;
  let count = 0;
  for (const offset of offsets) {
    // The three lists are sorted, so one pass merges them.
    while ((singles.offsets[atSingle] ?? offset) < offset) atSingle += 1;
    if (singles.offsets[atSingle] === offset) {
      const lane = singles.lanes[atSingle] ?? ownLane(offset);
      const slot = data.lanes.slotOf(lane, deliveryId, offset);
      if (slot >= 0) {
        data.lanes.singles.removeAt(slot);
        count += 1;
        continue;
      }
    }
    while ((records[at]?.offset ?? offset) < offset) at += 1;
    let record = records[at];
    const isOwn = record?.offset === offset && record.deliveryId === deliveryId;
    if (!isOwn || record?.status !== IN_FLIGHT) record = data.kept.get(offset);
    const lane = record?.within;
    const isEarly = lane !== undefined && lane.open[0] !== record;
    if (record === undefined || record.deliveryId !== deliveryId || isEarly) {
      lost.push(offset);
    } else if (record.status === IN_FLIGHT) {
      data.suspects.clear(record);
      data.cancelRequests.take(record);
      // With this status it no longer counts in its delivery.
      record.status = DONE;
      count += 1;
      if (lane === undefined) continue;
      lane.open.shift();
      lane.busy -= 1;
      data.lanes.update(lane);
    } else data.finish(record);
  }
  data.leaveDelivery(deliveryId, count);
  data.outcomes.done += offsets.length - (lost.length - lostBefore);
}

function remember(data: GroupData, name: string, isReceive: boolean, settled: SettledCall): void {
  // If there is no room for the member, a retry of this call counts as a new call.
  const member = data.members.touch(name);
  if (member === undefined) return;
  if (isReceive) member.settledByReceive = settled;
  else member.settledBySettle = settled;
}

/** Whether a renewal of this record is in time, and is not refused. */
function canRenew(data: GroupData, offset: number, deliveryId: number): boolean {
  if (data.singleAt(offset, deliveryId) >= 0) return true;
  const record = data.kept.get(offset) ?? data.leases.recordAt(offset, deliveryId);
  if (record?.deliveryId !== deliveryId || record.status !== IN_FLIGHT) return false;
  // A member that does not know cancellations stops its work if a renewal is refused.
  return !data.cancelRequests.has(record) || data.isRenewable(deliveryId);
}

/** Applies any outcome but done to one record. @returns false if it comes too late */
function settleOne(data: GroupData, offset: number, settlement: Settlement): boolean {
  const { deliveryId, outcome, delayMs, reason } = settlement;
  if (outcome === OUTCOME_RENEWED) return canRenew(data, offset, deliveryId);
  data.openSingle(data.singleAt(offset, deliveryId));
  const record = data.kept.get(offset) ?? data.leases.recordAt(offset, deliveryId);
  if (record === undefined || record.deliveryId !== deliveryId) return false;
  const isHeld = record.status === IN_FLIGHT;
  if (data.isInTransaction(record)) return false;
  if (cancelIfRequested(data, record)) return true;
  const first = record.within?.open[0];
  // While an earlier record of its lane is open, this one must be delivered again after it.
  const isEarly = first !== undefined && first !== record;
  if (outcome === OUTCOME_DEAD_LETTER || outcome === OUTCOME_FAILED_PERMANENTLY) {
    if (isEarly) return false;
    if (isHeld) data.outcomes.failed += 1;
    if (isHeld && outcome === OUTCOME_FAILED_PERMANENTLY) record.attempts += 1;
    if (record.status !== DEAD_LETTER) makeDeadLetter(data, record, reason);
  } else if (isHeld) {
    // An early record was not attempted, so it has not failed. The attempt of an expired one is already counted.
    const hasFailed = outcome === OUTCOME_FAILED && !isEarly;
    const otherCause = outcome === OUTCOME_POSTPONED ? "postponed" : "released";
    if (hasFailed) {
      data.suspects.clear(record);
      data.outcomes.failed += 1;
    } else if (!isEarly && delayMs !== undefined) data.outcomes.postponed += 1;
    const cause = hasFailed ? "failed" : otherCause;
    takeBack(data, record, decideRetry(data, record, { cause, delayMs, reason }));
  }
  return true;
}
