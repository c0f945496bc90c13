/* Moves a consumer group other than by a delivery: by a seek, or because retention has removed records. */

import { DUE_MS_MAX } from "../../records/append-times.ts";
import { DEFERRED_MAX } from "../jobs/ledger.ts";
import { IN_FLIGHT, WAITING } from "../open-record.ts";
import type { GroupData } from "./data.ts";
import { noteOutcomes } from "./handing-over.ts";

export function moveIfIdle(data: GroupData): void {
  // This seek is not that of the children, so it must not change the outcomes that they get.
  noteOutcomes(data);
  if (data.moveTo < 0 || data.inFlight > 0) return;
  const target = data.isRewind ? Math.min(data.moveTo, data.position) : data.moveTo;
  const to = Math.max(target, data.firstKept);
  if (data.clockStartMs !== undefined) keepTimes(data, to, data.clockStartMs);
  if (data.isRewind) rewind(data, to);
  else skipTo(data, to);
  data.moveTo = -1;
  data.seekCount += 1;
  data.position = to;
  data.revision += 1;
  data.passed.reset();
}

/** A new record has no time, so the times of the waiting records from `to` on become deferred changes, as far as these fit. */
function keepTimes(data: GroupData, to: number, clockStartMs: number): void {
  const { jobs, nowMs } = data;
  const room = Math.max(0, DEFERRED_MAX - (data.counters.countDeferred?.() ?? 0));
  const timed = [...data.kept.values()]
    .filter(({ status, readyMs }) => status === WAITING && readyMs > nowMs)
    .filter(({ offset }) => offset >= to && !jobs.deferred.has(offset))
    .sort((left, right) => right.readyMs - left.readyMs || left.offset - right.offset);
  for (const { offset, lane, readyMs } of timed.slice(0, room))
    jobs.defer(offset, { lane, dueMs: Math.min(clockStartMs + readyMs, DUE_MS_MAX) });
}

/** Makes the records from `to` on new again. All earlier ones keep their states, attempts and delays. */
function rewind(data: GroupData, to: number): void {
  data.jobs.rewound(to);
  for (const record of [...data.kept.values()]) if (record.offset >= to) data.finish(record);
  for (const state of data.lanes.behind()) if (state.next >= to) data.lanes.setNext(state, -1);
  data.packed.truncate(to);
}

/** Makes the records from `to` on new again, and finishes all earlier ones except the dead letters. */
function skipTo(data: GroupData, to: number): void {
  const { startOffset } = data.passed.rangeBelow(data.position);
  const [retried] = data.packed.letters.list("retried", 0, 1);
  const waiting = [...data.kept.values()].filter(({ status }) => status === WAITING);
  data.jobs.moved(to, Math.min(startOffset, retried?.offset ?? to), waiting);
  for (const record of [...data.kept.values()]) {
    if (record.status === WAITING || record.offset >= to) data.finish(record);
  }
  for (const state of [...data.lanes.all()]) data.lanes.setNext(state, -1);
  data.packed.seek(to);
}

export function trim(data: GroupData, before: number, total?: number): void {
  data.lastTrimmedLetters = 0;
  if (before <= data.firstKept) return;
  const { deadLetterCount } = data;
  const { letterCount, laneCount } = data.packed.trim(before, data.position);
  let openCount = letterCount;
  let undeliveredMin = laneCount + Math.max(0, before - data.position);
  if (laneCount > 0) data.passed.reset();
  data.firstKept = before;
  data.jobs.trim(before);
  data.revision += 1;
  for (const record of [...data.kept.values()]) {
    if (record.offset >= before || record.status === IN_FLIGHT) continue;
    openCount += 1;
    data.finish(record);
  }
  for (const state of [...data.lanes.all()]) {
    if (state.next < 0 || state.next >= before) continue;
    undeliveredMin += 1;
    // Only the log knows where the lane continues. The leader searches it, and may find nothing.
    data.lanes.setNext(state, before < data.position ? before : -1);
    data.passed.reset();
  }
  data.lastTrimmedLetters = deadLetterCount - data.deadLetterCount;
  data.overtaken = Math.max(data.overtaken, total ?? data.overtaken + undeliveredMin) + openCount;
  data.position = Math.max(data.position, before);
}
