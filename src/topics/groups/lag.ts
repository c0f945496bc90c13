/* Figures that describe a consumer group's progress. They are derived from its state, and change nothing. */

import { listDeadLetters } from "./dead-letters/listing.ts";
import { countCanceled, isCanceled } from "./jobs/progress.ts";
import { DEAD_LETTER, isFollower, type OpenRecord, WAITING } from "./open-record.ts";
import type { GroupState } from "./state.ts";

/** The records that a consumer group still has to process. Dead letters do not count, nor do records that are not due. */
export interface Lag {
  /** While `blockedRecords` is unknown, each lane that is behind counts as one record. */
  readonly lagRecords: number;
  /** Those of them that wait for an earlier record of their lane. It is undefined while the lag is an estimate. */
  readonly blockedRecords: number | undefined;
}

/** See `PartitionState`. */
interface CountedTopic {
  countDeliverable(offset: number): number;
  isCountedFrom?(offset: number): boolean;
}

/** Counts the records from the position up to `end`, without the tombstones that are known to be skipped. */
export function countNew(state: GroupState, topic: CountedTopic, end?: number): number {
  const { position, tombstones } = state;
  const laterCount = end === undefined ? 0 : topic.countDeliverable(end);
  const skippedCount = tombstones?.offsets.countBetween(position, end ?? tombstones.end) ?? 0;
  return Math.max(0, topic.countDeliverable(position) - laterCount - skippedCount);
}

export function lagOf(state: GroupState, topic: CountedTopic): Lag {
  const { count } = state.passed;
  const canceled = countCanceled(state);
  const counted =
    countNew(state, topic) + state.running + state.waiting + state.packed.retriedCount;
  const others = Math.max(0, counted - (canceled.all - canceled.passed));
  if (count === undefined || topic.isCountedFrom?.(state.position) === false) {
    return { lagRecords: others + (count ?? keysBehindOf(state)), blockedRecords: undefined };
  }
  const passedRecords = Math.max(0, count - canceled.passed);
  let blockedRecords = passedRecords;
  for (const record of state.keptRecords()) {
    if (record.status === WAITING && isFollower(record) && !isCanceled(state, record.offset))
      blockedRecords += 1;
  }
  return { lagRecords: others + passedRecords, blockedRecords };
}

/** Counts the lanes that are behind, including those that are exempt from the limit. */
export function keysBehindOf({ behind, packed }: GroupState): number {
  return behind + packed.lanes.totals.behindCount;
}

/** Returns the offset below which all records are finished. It is at most the position. */
export function oldestOpenOf(state: GroupState): number {
  return Math.min(oldestOf(state, state.openRecords()), state.packed.letters.firstOffset);
}

/** As {@link oldestOpenOf}, but it passes the records that are known not to be jobs. */
export function oldestJobOf(
  state: GroupState,
  topic: { skipHidden(offset: number, hidden: "originals"): number },
): number {
  for (let oldest = oldestOpenOf(state); ;) {
    const visible = topic.skipHidden(oldest, "originals");
    oldest =
      visible < state.position ? visible : (state.tombstones?.offsets.skip(visible) ?? visible);
    if (oldest === visible) return oldest;
  }
}

/** Returns the first offset that counts in the lag. It is at most the position. */
export function oldestLaggingOf(state: GroupState): number {
  const lagging = state.openRecords().filter(({ status }) => status !== DEAD_LETTER);
  return oldestOf(state, [...lagging, ...state.packed.letters.list("retried", 0, 1)]);
}

/** Returns the lowest offset among `records`, the passed records, and the position. */
function oldestOf(state: GroupState, records: readonly Pick<OpenRecord, "offset">[]): number {
  let oldest = Math.min(state.position, state.packed.lanes.oldestNext);
  for (const { offset } of records) oldest = Math.min(oldest, offset);
  for (const { next } of state.lanes.behind()) oldest = Math.min(oldest, next);
  return oldest;
}

/** Returns the record that must be settled, retried or skipped before a halted consumer group continues. */
export function blockingOffsetOf(state: GroupState, halt = state.halt): number | undefined {
  if (halt === undefined || halt === "paused") return undefined;
  if (halt === "keys") return oldestOf(state, state.openRecords());
  if (halt === "dead-letters") return listDeadLetters(state, 0, 1)[0]?.offset;
  let oldest = Number.POSITIVE_INFINITY;
  for (const record of state.openRecords()) {
    if (record.status === DEAD_LETTER) continue;
    // Nothing can be done about a record that waits behind a dead letter, so the first of its lane counts.
    oldest = Math.min(oldest, (record.within?.open[0] ?? record).offset);
  }
  return oldest === Number.POSITIVE_INFINITY ? undefined : oldest;
}
