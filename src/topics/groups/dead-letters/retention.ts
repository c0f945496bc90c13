import { parseFailure } from "../failures.ts";
import { oldestLaggingOf, oldestOpenOf } from "../lag.ts";
import { DEAD_LETTER, type LaneState } from "../open-record.ts";
import type { GroupState } from "../state.ts";

/**
 * Returns the offset from which a consumer group that holds retention needs the records. A dead letter that blocks no lane
 * is needed only for `deadLetterHoldMs` after its failure. One from below feature level 14 has no time, and counts as old.
 */
export function neededFrom(state: GroupState, nowUs: number): number {
  const { packed, settings, unpackedLetters } = state;
  if (settings.deadLetterHoldMs === 0) return oldestOpenOf(state);
  const sinceUs = nowUs - settings.deadLetterHoldMs * 1_000;
  let from = Math.min(oldestLaggingOf(state), packed.letters.firstFailedSince(sinceUs));
  for (const { offset, reason, within } of unpackedLetters) {
    const { failTimeUs = 0 } = parseFailure(reason);
    if (within !== undefined || failTimeUs >= sinceUs) from = Math.min(from, offset);
  }
  for (const row of packed.blockingCount > 0 ? packed.letters.rows() : []) {
    if (row.offset >= from || packed.blockedBy(row)) return Math.min(from, row.offset);
  }
  return from;
}

/** Returns the offset below which every unfinished job is a dead letter or waits for one. It is at most the position. */
export function runnableFrom(state: GroupState): number {
  const { packed, position } = state;
  if (state.isMoving) return 0;
  const isBlocked = (lane: LaneState | undefined) => lane?.open[0]?.status === DEAD_LETTER;
  // Retried letters and freed lanes are unpacked soon, and then count below.
  let from =
    packed.pendingCount > 0
      ? Math.min(position, packed.letters.firstOffset, packed.lanes.oldestNext)
      : position;
  for (const { offset, status, within } of state.openRecords())
    if (status !== DEAD_LETTER && !isBlocked(within)) from = Math.min(from, offset);
  for (const lane of state.lanes.behind()) if (!isBlocked(lane)) from = Math.min(from, lane.next);
  return from;
}

/** Returns a lower bound on the offsets of the passed records, or the position if there are none. */
export function oldestPassedOf({ lanes, packed, position }: GroupState): number {
  let oldest = Math.min(position, packed.lanes.oldestNext);
  for (const { next } of lanes.behind()) oldest = Math.min(oldest, next);
  return oldest;
}

/** Returns the offsets from `from` on of all open records, and of the packed dead letters up to the first one from `end` on. */
export function listedFrom(state: GroupState, from: number, end = from): number[] {
  const offsets = state.openRecords().flatMap(({ offset }) => (offset >= from ? offset : []));
  for (const { offset } of state.packed.letters.rows(from)) {
    offsets.push(offset);
    if (offset >= end) break;
  }
  return offsets;
}

/** No unfinished job lies between `from` and the result. */
export function firstUnfinishedFrom(state: GroupState, from: number): number {
  let first = Math.max(from, oldestPassedOf(state));
  for (const offset of listedFrom(state, from)) first = Math.min(first, offset);
  return first;
}
