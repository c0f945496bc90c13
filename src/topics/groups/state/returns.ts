/* Takes unfinished records back from their members. `retry-rules.ts` decides what becomes of them. */

import {
  DEAD_LETTER,
  DONE,
  IN_FLIGHT,
  isFollower,
  type OpenRecord,
  WAITING,
} from "../open-record.ts";
import {
  decideRetry,
  decideSuspectRetry,
  LEASE_EXPIRY,
  RELEASE,
  type RetryDecision,
} from "../retry-rules.ts";
import type { GroupData } from "./data.ts";
import { moveIfIdle } from "./positions.ts";

export function endLeases(data: GroupData): void {
  const { nowMs } = data.counters;
  if (nowMs < data.leases.soonestEndMs) return;
  data.leases.expire(nowMs, (id, { singles, countsExpiry }) => {
    for (const offset of singles.offsets) data.openSingle(data.singleAt(offset, id));
    // The lease continues for the lanes that a transaction holds. It ends with the last record that is taken back.
    data.leases.renew(id, nowMs + data.settings.leaseMs);
    if (data.handover?.freezes(id)) return;
    const records = data
      .inFlightOf(id)
      .filter((record) => !data.isInTransaction(record.within?.open[0] ?? record));
    // With one attempt, a record that may have been processed is never delivered again.
    const mayRepeat = data.settings.attemptsMax > 1;
    const areSuspects = data.hasQueueRules && !countsExpiry && mayRepeat;
    // If the member was not allowed to renew this lease, its expiry costs the other records no attempt.
    // They still become suspects, because one of them may have crashed the member.
    const isExcused = mayRepeat && !data.isRenewable(id);
    for (const record of records) {
      if (areSuspects) data.suspects.expired(record);
      else data.suspects.clear(record);
    }
    for (const record of records) {
      // It may have come back already, together with an earlier record of its lane.
      if (record.status !== IN_FLIGHT || cancelIfRequested(data, record)) continue;
      const decision = areSuspects
        ? decideSuspectRetry(data, record, data.suspects.of(record))
        : decideRetry(data, record, LEASE_EXPIRY);
      if (isExcused) {
        const { delayMs } = decision;
        takeBack(data, record, decideRetry(data, record, { ...RELEASE, delayMs }));
        continue;
      }
      data.outcomes.expired += 1;
      takeBack(data, record, decision);
    }
  });
  moveIfIdle(data);
}

/** Takes an unfinished record back from its member, together with the later records of its lane. */
export function takeBack(data: GroupData, record: OpenRecord, decision: RetryDecision): void {
  record.attempts = decision.attempts;
  record.isOverdue = decision.isOverdue;
  if (decision.isDeadLetter) {
    makeDeadLetter(data, record, decision.reason ?? "");
    return;
  }
  if (decision.reason !== undefined) storeReason(data, record, decision.reason, false);
  record.readyMs = data.counters.nowMs + decision.delayMs;
  data.setStatus(record, WAITING, decision.isPostponed);
  takeBackBehind(data, record);
}

/**
 * Takes back a record in flight as {@link takeBack} does, and cancels it, if that was requested.
 * @returns false if it was not, and nothing has changed
 */
export function cancelIfRequested(data: GroupData, record: OpenRecord): boolean {
  if (!data.cancelRequests.has(record)) return false;
  takeBackBehind(data, record);
  returnCanceled(data, record);
  return true;
}

export function returnCanceled(data: GroupData, record: OpenRecord): void {
  data.counters.ids?.forgetAt(data.cancelRequests.take(record) ?? record.offset);
  data.suspects.clear(record);
  record.readyMs = 0;
  if (isFollower(record)) data.setStatus(record, WAITING);
  endAsCanceled(data, record);
}

/** Finishes a record, or defers that if it is a follower, which must be waiting. */
export function endAsCanceled(data: GroupData, record: OpenRecord): void {
  // Retention may have removed it while it was in flight.
  if (record.status === DONE) return;
  if (!isFollower(record)) {
    data.finish(record);
    data.jobs.end(record.offset, "canceled");
    return;
  }
  // If an earlier follower became a passed record, the lane would continue there and deliver this record again.
  data.jobs.defer(record.offset, { lane: record.lane, dueMs: undefined });
  // It must neither count as retrying nor accept a late settlement.
  record.attempts = 0;
  record.deliveryId = 0;
}

function storeReason(
  data: GroupData,
  record: OpenRecord,
  reason: string,
  isDeadLetter: boolean,
): void {
  const member = data.leases.get(record.deliveryId)?.member ?? "";
  data.reasons.store(record, { reason, member }, isDeadLetter, data.counters.failures);
}

export function takeBackBehind(data: GroupData, { lane, offset, isPostponed }: OpenRecord): void {
  // Another member may get the next records, and needs a higher fencing token.
  data.tokenHolder = "";
  // The list is copied, because a record that retention has removed leaves it at once.
  for (const later of [...(data.lanes.get(lane)?.open ?? [])]) {
    const joins =
      data.hasQueueRules && isPostponed && later.status === WAITING && !later.isPostponed;
    if (later.offset <= offset || (later.status !== IN_FLIGHT && !joins)) continue;
    if (!joins) later.readyMs = 0;
    if (data.cancelRequests.has(later)) returnCanceled(data, later);
    else data.setStatus(later, WAITING, isPostponed);
  }
}

export function makeDeadLetter(data: GroupData, record: OpenRecord, reason: string): void {
  data.suspects.clear(record);
  storeReason(data, record, reason, true);
  data.setStatus(record, DEAD_LETTER);
  data.outcomes.deadLettered += 1;
  takeBackBehind(data, record);
  if (data.settings.continuesPastDeadLetters === 1) data.lanes.leave(record);
  if (record.within !== undefined) data.lastLetter = record;
}
