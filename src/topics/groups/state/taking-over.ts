/* Applies the parent's outcomes to the frozen records of a child: see `handover.ts`. */

import type { JobOutcome } from "../handover.ts";
import { DEAD_LETTER, NO_DELIVERY, type OpenRecord, WAITING } from "../open-record.ts";
import type { GroupData } from "./data.ts";
import { returnCanceled } from "./returns.ts";

export function takeOver(data: GroupData, outcomes: readonly JobOutcome[]): void {
  const { handover } = data;
  if (!handover?.isFrozen) return;
  for (const outcome of outcomes) {
    const { offset } = outcome;
    const job = handover.running.get(offset);
    if (job === undefined) continue;
    handover.running.delete(offset);
    data.openSingle(data.singleAt(offset, job.deliveryId));
    const record = data.leases.recordAt(offset, job.deliveryId);
    if (record === undefined) continue;
    if (job.foreign === undefined && outcome.end !== "done") comeBack(data, record, outcome);
    else data.forget(record);
    record.deliveryId = NO_DELIVERY;
  }
  if (handover.running.size === 0) data.handover = undefined;
}

/** The later records of its lane have outcomes of their own. */
function comeBack(data: GroupData, record: OpenRecord, outcome: JobOutcome): void {
  const { end, attempts, delayMs, forgetsIdAt, isPostponed, reason } = outcome;
  if (forgetsIdAt !== undefined) data.cancelRequests.add(record, forgetsIdAt);
  if (end === "canceled" || data.cancelRequests.has(record)) {
    returnCanceled(data, record);
    return;
  }
  data.suspects.clear(record);
  record.attempts = Math.max(record.attempts, attempts);
  record.readyMs = delayMs > 0 ? data.nowMs + delayMs : 0;
  record.reason = reason;
  data.reasons.add(record);
  if (end === "waiting") {
    data.setStatus(record, WAITING, isPostponed);
    return;
  }
  data.setStatus(record, DEAD_LETTER);
  if (data.settings.continuesPastDeadLetters === 1) data.lanes.leave(record);
}
