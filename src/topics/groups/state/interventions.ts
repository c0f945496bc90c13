/* Retries, cancels and postpones records at the request of an operator or a program. */

import { awaitsRetry, DEAD_LETTER, isFollower, type OpenRecord, WAITING } from "../open-record.ts";
import type { GroupData } from "./data.ts";
import { endAsCanceled, takeBackBehind } from "./returns.ts";

export function release(
  data: GroupData,
  offsets: readonly number[],
  again: boolean,
  includesRetrying: boolean,
): number {
  let count = data.packed.release(offsets, again, (one) => data.jobs.end(one, "canceled"));
  for (const offset of offsets) {
    const record = data.kept.get(offset);
    if (record === undefined) continue;
    const isRetrying = includesRetrying && awaitsRetry(record, data.counters.nowMs);
    if (record.status !== DEAD_LETTER && !isRetrying) continue;
    count += 1;
    data.jobs.defer(offset, undefined);
    if (!again) cancel(data, offset, 0);
    else if (isRetrying) {
      record.readyMs = 0;
      data.setStatus(record, WAITING, record.isPostponed);
    } else retry(data, record);
  }
  return count;
}

export function cancel(data: GroupData, offset: number, deliveryId: number): void {
  const record = changeable(data, offset, deliveryId);
  if (record === undefined) return;
  if (isFollower(record)) postpone(data, offset, deliveryId, 0);
  endAsCanceled(data, record);
}

export function requestCancel(
  data: GroupData,
  { offset, deliveryId }: Readonly<OpenRecord>,
  forgetsIdAt: number,
): void {
  const record = changeable(data, offset, deliveryId);
  if (record !== undefined) data.cancelRequests.add(record, forgetsIdAt);
  data.handover?.update(offset, { forgetsIdAt });
}

export function postpone(
  data: GroupData,
  offset: number,
  deliveryId: number,
  delayMs: number,
): void {
  const record = changeable(data, offset, deliveryId);
  if (record === undefined) return;
  record.readyMs = data.counters.nowMs + delayMs;
  data.setStatus(record, WAITING, record.isPostponed || delayMs > 0);
  takeBackBehind(data, record);
}

function changeable(data: GroupData, offset: number, deliveryId: number): OpenRecord | undefined {
  data.openSingle(data.singleAt(offset, deliveryId));
  return data.kept.get(offset) ?? data.leases.recordAt(offset, deliveryId);
}

function retry(data: GroupData, record: OpenRecord): void {
  // Its lane has continued without it, so it is no longer ordered.
  if (record.within === undefined) record.lane = 0;
  record.attempts = 0;
  record.readyMs = 0;
  data.reasons.clear(record);
  data.setStatus(record, WAITING);
}
